"""Runs transfers and reads against a new bank, and checks their history as the ``verify`` command does.

Usage: ``python -m tests.process.checked_load TOPOLOGY RESULT [full|light]``

One client sends the load until SIGTERM, and never reloads the topology file. Then the program reads every
account. Finally, it writes the checker's verdict and the gaps between commits to the JSON file RESULT.
"""

import asyncio
import json
import signal
import sys
from pathlib import Path
from random import Random
from typing import NamedTuple

from consensus.client.bank import BankClient
from consensus.net.secret import shared_secret
from consensus.protocol import topology_file
from consensus.verification.checker.history import collect
from consensus.verification.checker.judge import judge
from consensus.verification.nemesis.outcome import Probe
from consensus.verification.nemesis.recorder import Recorder

CONCURRENT_TASKS = 8
READS_AT_ONCE = 100


class Pace(NamedTuple):
    task_pause_s: float
    probe_pause_s: float
    account_step: int
    """A slower load uses fewer accounts, so that the planner soon has seen them all."""


PACES = {"full": Pace(0.02, 0.01, 10), "light": Pace(0.3, 0.1, 50)}


async def send_transfers(
    recorder: Recorder, accounts: range, random: Random, stop: asyncio.Event, pause_s: float
) -> None:
    while not stop.is_set():
        sender, receiver = random.sample(accounts, 2)
        await recorder.transfer(sender, receiver, random.randint(1, 3))
        await recorder.read([receiver])
        await asyncio.sleep(pause_s)


async def main(topology_path: Path, result_path: Path, pace_name: str = "full") -> None:
    pace = PACES[pace_name]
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
        used_accounts = all_accounts[9 :: pace.account_step]
        print("the load runs", flush=True)
        await asyncio.gather(
            *(probe.run(stop, pace.probe_pause_s) for probe in probes),
            *(
                send_transfers(recorder, used_accounts, Random(seed), stop, pace.task_pause_s)
                for seed in range(CONCURRENT_TASKS)
            ),
        )
        for start in range(0, len(all_accounts), READS_AT_ONCE):
            some = all_accounts[start : start + READS_AT_ONCE]
            answered = await asyncio.gather(*(recorder.read([account]) for account in some))
            assert all(answered), f"account {some[answered.index(False)]} cannot be read"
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
    asyncio.run(main(*map(Path, sys.argv[1:3]), *sys.argv[3:]))
