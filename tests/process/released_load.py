"""``python released_load.py TOPOLOGY``: pays until it is killed, and prints each commit that it is told of.

It runs in the checkout of an earlier release, and so uses the names of 0.1, which later ones accept.
"""

import asyncio
import json
import os
import random
import sys
from contextlib import suppress
from itertools import count, cycle

from consensus.client.bank import BankClient
from consensus.client.operator import Operator

try:
    from consensus.protocol import topology_file
except ImportError:  # up to 0.10
    from consensus import topology_file

HUB = 1
"""Half of the transfers pay it, so that they form convoys."""


async def pay(client, accounts):
    while True:
        sender, receiver = random.sample(range(2, accounts + 1), 2)
        result = await client.transfer(sender, random.choice([HUB, receiver]), random.choice([1, 2, 10**6]))
        if result.outcome == "committed":
            print(json.dumps(result.accounts), flush=True)


async def pay_bulks(client, accounts):
    while hasattr(client, "transfer_many"):
        senders, receivers = zip(*(random.sample(range(2, accounts + 1), 2) for _ in range(20)), strict=True)
        await client.transfer_many(senders, receivers, [1] * 20)
        await asyncio.sleep(0.05)


async def move(operators, parts):
    """One account after the other, from the first cluster to the second. One of its nodes leads."""
    for part in parts:
        batch = {"plan": "ab" * 16, "part": part, "to": 2, "accounts": [2 + part % 15]}
        for operator in cycle(operators):
            await asyncio.sleep(0.05)
            with suppress(TimeoutError, ConnectionError):
                if (await operator.call("move", timeout_s=0.5, **batch))["over"]:
                    break


async def main(topology, secret):
    async with BankClient(topology, secret) as client:
        await client.ready(60)
        operators = [Operator(node.host, node.port, secret) for node in topology.clusters[0].nodes]
        await move(operators, range(3))
        payers = [pay(client, topology.accounts) for _ in range(12)]
        await asyncio.gather(*payers, pay_bulks(client, topology.accounts), move(operators, count(3)))


if __name__ == "__main__":
    asyncio.run(main(topology_file.load(sys.argv[1]), os.environ["PAXOS_BANK_SECRET"]))
