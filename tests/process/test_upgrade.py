"""A bank of an earlier release ends in the middle of a load, and this release goes on with its folders."""

import asyncio
import json
import os
import re
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace

from consensus.client import BankClient
from consensus.protocol import topology_file
from consensus.protocol.topology import Timings
from consensus.storage import checkpoint
from consensus.supervisor.launcher import LocalBank
from tests.process.load import SETTLE_S, check_replicas_agree
from tests.process.releases import COMMITS, unpack_release
from tests.process.small_bank import small_topology
from tests.storage.test_label import contents

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]
ACCOUNTS, BALANCE = 60, 1_000
CHECKPOINTING = (2, 5)
"""These keep the state that the earlier release has computed. The others compute it anew, from their logs."""
LAGGING = (3, 6)
NEWEST = list(COMMITS)[-2:]
PATIENT = Timings(heartbeat_ms=200, election_min_ms=1_000, election_max_ms=1_500)
ENVIRONMENT = os.environ | {"PYTHONPATH": ".", "PAXOS_BANK_SECRET": "shared"}


def node_command(topology, node, folder):
    limits = replace(topology.limits, checkpoint_slots=7 if node in CHECKPOINTING else 100_000)
    path = folder.parent / f"nodes-{node}.yaml"
    path.write_text(re.sub(r".*history_bytes.*", "", topology_file.dump(replace(topology, limits=limits))))
    return [sys.executable, "-m", "consensus.node", "--node", str(node), "--config", path, "--data", folder]


@contextmanager
def running(command, checkout, **options):
    with subprocess.Popen(command, cwd=checkout, env=ENVIRONMENT, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def end_under_load(checkout, topology, folder, ending):
    """Returns (account, version, balance) of each change that was acknowledged."""
    with ExitStack() as stack:
        nodes = {
            node: stack.enter_context(
                running([*node_command(topology, node, folder), "--bootstrap"], checkout)
            )
            for node in topology.nodes
        }
        program = [
            sys.executable,
            Path(__file__).with_name("released_load.py"),
            folder.parent / "nodes-1.yaml",
        ]
        load = stack.enter_context(running(program, checkout, stdout=subprocess.PIPE))
        lines = [load.stdout.readline() for _ in range(600)]
        for node in LAGGING:
            nodes[node].kill()
        lines += [load.stdout.readline() for _ in range(400)]
        for process in nodes.values():
            process.send_signal(ending)
        for process in nodes.values():
            process.wait(SETTLE_S)
        load.kill()
        lines += [line for line in load.stdout if line.endswith(b"\n")]
    changes = [change for line in lines for change in json.loads(line).items()]
    return [(int(account), values["version"], values["balance"]) for account, values in changes]


async def check_whole(bank, acknowledged):
    async with BankClient(bank.topology, bank.secret) as client:
        accounts = range(1, ACCOUNTS + 1)
        assert (
            await client.transfer_many(accounts[1:], accounts[:-1], [1] * (ACCOUNTS - 1), deadline_s=SETTLE_S)
        ).complete
        assert sum((await client.balances(accounts, deadline_s=SETTLE_S)).values()) == ACCOUNTS * BALANCE
        assert client.directory.owner(2) == 2, "the first move is lost"
        for cluster in bank.topology.clusters:
            await check_replicas_agree(bank, cluster.members)
        statements = {
            account: await client.statement(account, limit=10_000, deadline_s=SETTLE_S)
            for account in accounts
        }
    stated = {
        (account, line.version, line.balance) for account, each in statements.items() for line in each.results
    }
    assert set(acknowledged) - stated == set()


def journals_and_states(folder):
    states = [checkpoint.load(path) for path in sorted(folder.glob("incarnation-*/checkpoint.sqlite3"))]
    return states, {
        path: data
        for path, data in contents(folder).items()
        if path.name != "lock" and "sqlite3" not in path.name
    }


@pytest.mark.parametrize("ending", [signal.SIGKILL, signal.SIGTERM], ids=["killed", "stopped"])
@pytest.mark.parametrize(
    "release", [pytest.param(name, marks=[] if name in NEWEST else pytest.mark.deep) for name in COMMITS]
)
async def test_the_folders_open_whole_and_the_release_then_refuses_them(release, ending, tmp_path):
    checkout, folder = unpack_release(COMMITS[release], tmp_path), tmp_path / "bank"
    topology = replace(small_topology(2, 3, ACCOUNTS, BALANCE), timings=PATIENT)
    acknowledged = await asyncio.to_thread(end_under_load, checkout, topology, folder, ending)
    for node in CHECKPOINTING:
        assert checkpoint.slot_in(journals_and_states(folder / f"node-{node}")[0][0]) > 50
    async with LocalBank(topology, folder) as bank:
        await check_whole(bank, acknowledged)

    before = journals_and_states(folder / "node-2")
    with running(node_command(topology, 2, folder), checkout, stderr=subprocess.PIPE, text=True) as node:
        complaint = (await asyncio.to_thread(node.communicate, timeout=SETTLE_S))[1]
    assert node.returncode in (2, 3) and re.search("newer release|needs-release|Is a directory", complaint), (
        complaint
    )
    assert journals_and_states(folder / "node-2") == before
