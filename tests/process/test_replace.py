"""Replaces a permanently lost node with a successor that has the same id but another address.

A node's *life* is its generation number: it starts at 0, and each replacement adds 1.
"""

import asyncio
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from consensus.cli.replace import with_node_replaced
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.protocol.topology import Topology
from consensus.protocol.topology_file import dump
from consensus.protocol.types import NodeId
from consensus.supervisor import ports
from consensus.supervisor.temporary_bank import private_bank
from tests.process.small_bank import small_topology

pytestmark = pytest.mark.process
WAIT_S = 60


@asynccontextmanager
async def run_node_process(
    topology: Topology, node: NodeId, folder: Path, secret: str
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run a node as if it were started by hand on another machine, with its own folder and topology file."""
    folder.mkdir(exist_ok=True)
    topology_path = folder / "nodes.yaml"
    topology_path.write_text(dump(topology), encoding="utf-8")
    command = [
        "-m",
        "consensus.node",
        "--node",
        str(node),
        "--topology",
        str(topology_path),
        "--data-dir",
        str(folder),
    ]
    process = await asyncio.create_subprocess_exec(
        sys.executable, *command, env={**os.environ, "PAXOS_BANK_SECRET": secret}, stderr=subprocess.PIPE
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


async def test_successor_votes_and_the_replaced_process_exits(tmp_path: Path) -> None:
    """The old process exits even if restarted with its disk. Outdated clients find the successor."""
    topology = small_topology(clusters=2, nodes=3, accounts=20, balance=100)
    (port,) = ports.free_ports(1)
    new_topology = with_node_replaced(topology, 3, port=port)
    async with (
        private_bank(topology) as bank,
        BankClient(topology, bank.secret) as client,
        AdminClient(new_topology, bank.secret) as admin,
    ):
        assert (await client.transfer(1, 11, 5)).outcome == "committed"
        async with run_node_process(new_topology, 3, tmp_path / "new", bank.secret) as successor:
            old_process = bank.children[3]
            async with asyncio.timeout(WAIT_S):
                await admin.wait(
                    [3], lambda statuses: 3 in statuses and statuses[3]["role"] == "follower", WAIT_S
                )
                await old_process.wait()
            assert (
                old_process.exit_status == 2
                and "another process has its id now" in old_process.exit_reason_from_log()
            )

            # The cluster now needs the successor's vote, and the client needs its address.
            bank.children[2].kill()
            assert (await client.transfer(1, 11, 5, deadline_s=WAIT_S)).outcome == "committed"
            bank.children[1].kill()
            bank.restart(2)
            assert (await client.transfer(1, 11, 5, deadline_s=WAIT_S)).outcome == "committed"
            await admin.wait(
                [2, 3], lambda statuses: statuses[2]["applied"] == statuses[3]["applied"], WAIT_S
            )
            bodies = await admin.ask([2, 3], "accounts", ids=[1])
            # Each reply has one row, which starts with (account, balance).
            assert {node: body["accounts"][0][1] for node, body in bodies.items()} == {2: 85, 3: 85}

            bank.restart(3)
            async with asyncio.timeout(WAIT_S):
                await bank.children[3].wait()
            assert bank.children[3].exit_status == 2
            assert successor.returncode is None

        # The successor's folder belongs to life 1. A node started with the old topology may use this folder,
        # but a second successor (life 2) must refuse it.
        life_2_topology = with_node_replaced(new_topology, 3)
        async with run_node_process(life_2_topology, 3, tmp_path / "new", bank.secret) as refused_process:
            _, stderr = await asyncio.wait_for(refused_process.communicate(), WAIT_S)
        assert refused_process.returncode == 2 and b"delete it" in stderr


def test_each_replacement_increments_the_life_of_that_node_only() -> None:
    topology = small_topology(clusters=1, nodes=3, accounts=10, balance=1)
    new_topology = with_node_replaced(with_node_replaced(topology, 2, "10.0.0.9"), 2, port=7_000)
    node = new_topology.nodes[2]
    assert (node.host, node.port, node.life) == ("10.0.0.9", 7_000, 2)
    assert [new_topology.nodes[i] for i in (1, 3)] == [topology.nodes[i] for i in (1, 3)]
