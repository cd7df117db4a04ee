"""Runs transfers and reads against a new bank, and checks their history as the ``verify`` command does.

Usage: ``python -m tests.process.checked_load TOPOLOGY RESULT``

One client sends the load until SIGTERM, and never reloads the topology file. Then the program reads every
account. Finally, it writes the checker's verdict and the gaps between commits to the JSON file RESULT.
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
from consensus.verification.nemesis.outcome import Probe
from consensus.verification.nemesis.recorder import Recorder

CONCURRENT_TASKS = 8
PAUSE_S = 0.02


async def send_transfers(recorder: Recorder, accounts: range, random: Random, stop: asyncio.Event) -> None:
    while not stop.is_set():
        sender, receiver = random.sample(accounts, 2)
        await recorder.transfer(sender, receiver, random.randint(1, 3))
        await recorder.read([receiver])
        await asyncio.sleep(PAUSE_S)


async def main(topology_path: Path, result_path: Path) -> None:
    topology = topology_file.load(topology_path)
    all_accounts = range(1, topology.accounts + 1)
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with BankClient(topology, shared_secret(topology_path)) as client:
        assert await client.ready(60)
        recorder = Recorder(client, dict.fromkeys(all_accounts, topology.initial_balance))
        # A probe keeps sending transfers within one cluster, and records the gaps between its commits.
        probes = [
            Probe(cluster.id, recorder, (cluster.first_account, cluster.first_account + 1))
            for cluster in topology.clusters
        ]
        every_tenth_account = all_accounts[9::10]
        print("the load runs", flush=True)
        await asyncio.gather(
            *(probe.run(stop) for probe in probes),
            *(
                send_transfers(recorder, every_tenth_account, Random(seed), stop)
                for seed in range(CONCURRENT_TASKS)
            ),
        )
        for account in all_accounts:
            assert await recorder.read([account]), f"account {account} cannot be read"
        owners = [client.owner_of(account) for account in all_accounts]
    verdict = judge(collect(enumerate(recorder.events)))
    report = {
        "outcomes": verdict.outcomes,
        "anomalies": [str(anomaly) for anomaly in verdict.anomalies],
        "gaps": [gap for probe in probes for gap in probe.gaps],
        "accounts": {owner: owners.count(owner) for owner in set(owners)},
    }
    result_path.write_text(json.dumps(report))
    print("the history is judged", flush=True)


if __name__ == "__main__":
    asyncio.run(main(*map(Path, sys.argv[1:])))
