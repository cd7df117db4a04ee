"""``python -m tests.process.checked_load TOPOLOGY RESULT``: the load of ``verify`` on any new bank.

One client runs until SIGTERM, with the topology that it started with. Then it reads every account, and writes
the checker's verdict and the times without an answer into RESULT.
"""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from pathlib import Path
from random import Random

from consensus.client.bank import BankClient
from consensus.net.secret import shared_secret
from consensus.protocol import topology_file
from consensus.verification.checker.history import collect
from consensus.verification.checker.judge import judge
from consensus.verification.nemesis.probe import Probe
from consensus.verification.nemesis.recorder import Recorder

CLIENTS = 8
PAUSE_S = 0.02


async def load(recorder: Recorder, accounts: range, random: Random, stop: asyncio.Event) -> None:
    while not stop.is_set():
        sender, receiver = random.sample(accounts, 2)
        await recorder.transfer(sender, receiver, random.randint(1, 3))
        await recorder.read([receiver])
        await asyncio.sleep(PAUSE_S)


async def main(path: Path, result: Path) -> None:
    topology = topology_file.load(path)
    everybody = range(1, topology.accounts + 1)
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with BankClient(topology, shared_secret(path)) as client:
        assert await client.ready(60)
        recorder = Recorder(client, dict.fromkeys(everybody, topology.initial_balance))
        probes = [Probe(c.id, recorder, (c.first_account, c.first_account + 1)) for c in topology.clusters]
        print("the load runs", flush=True)
        await asyncio.gather(
            *(probe.run(stop) for probe in probes),
            *(load(recorder, everybody[9::10], Random(seed), stop) for seed in range(CLIENTS)),
        )
        for account in everybody:
            assert await recorder.read([account]), f"account {account} cannot be read"
        owners = [client.owner_of(account) for account in everybody]
    verdict = judge(collect(enumerate(recorder.events)))
    found = {
        "outcomes": verdict.outcomes,
        "anomalies": [str(anomaly) for anomaly in verdict.anomalies],
        "gaps": [gap for probe in probes for gap in probe.gaps],
        "accounts": {owner: owners.count(owner) for owner in set(owners)},
    }
    result.write_text(json.dumps(found))
    print("the history is judged", flush=True)


if __name__ == "__main__":
    asyncio.run(main(*map(Path, sys.argv[1:])))
