"""``python -m tests.kubernetes.strain KIND CLUSTER``: loads that provoke alerts. Run it beside ``hosts/``.

``slots`` fills more slots than a node may lag. ``queue`` keeps a leader's queue long, until the file
``enough`` exists.
"""

import asyncio
import sys
from pathlib import Path

from consensus.client.bank import BankClient
from consensus.net.secret import shared_secret
from consensus.protocol import topology_file

TOPOLOGY = Path("hosts/client/nodes.yaml")
SLOTS = 10_500
WAITING_PER_CLIENT = 8_000
"""Of the requests of three clients, up to 8,192 are proposed, and the others wait in the queue."""


async def strain(kind: str, cluster: int) -> None:
    topology = topology_file.load(TOPOLOGY)
    async with BankClient(topology, shared_secret(TOPOLOGY)) as client:
        await client.balances(range(1, topology.accounts + 1))  # teaches the client which accounts have moved
        one, other, *_ = (a for a in range(1, topology.accounts + 1) if client.owner_of(a) == cluster)
        if kind == "slots":
            for _ in range(SLOTS):
                await client.transfer(one, other, 1)
                one, other = other, one
            return

        def submit(_result: object = None) -> None:
            if not is_enough:
                client.submit_nowait((one, -1, other, 1), submit, deadline_s=60)

        is_enough = False
        for _ in range(WAITING_PER_CLIENT):
            submit()
        while not is_enough:
            await asyncio.sleep(0.5)
            is_enough = Path("enough").exists()


async def main(kind: str, cluster: str) -> None:
    await asyncio.gather(*(strain(kind, int(cluster)) for _ in range({"slots": 1, "queue": 3}[kind])))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
