"""A node that is lost for good gets a successor at another address, under load."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from consensus.cli.replace_command import with_node_replaced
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
async def process_of(
    topology: Topology, node: NodeId, folder: Path, secret: str
) -> AsyncIterator[asyncio.subprocess.Process]:
    """A node that somebody starts by hand on another machine: another folder, its own topology file."""
    folder.mkdir(exist_ok=True)
    file = folder / "nodes.yaml"
    file.write_text(dump(topology), encoding="utf-8")
    command = [
        "-m",
        "consensus.node",
        "--node",
        str(node),
        "--topology",
        str(file),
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


async def test_a_successor_votes_and_the_old_process_no_longer_counts(tmp_path: Path) -> None:
    """The old process comes back with its disk; clients with the old topology find the successor."""
    topology = small_topology(clusters=2, nodes=3, accounts=20, balance=100)
    (port,) = ports.free_ports(1)
    changed = with_node_replaced(topology, 3, port=port)
    async with (
        private_bank(topology) as bank,
        BankClient(topology, bank.secret) as client,
        AdminClient(changed, bank.secret) as fleet,
    ):
        assert (await client.transfer(1, 11, 5)).outcome == "committed"
        async with process_of(changed, 3, tmp_path / "new", bank.secret) as successor:
            old = bank.children[3]
            async with asyncio.timeout(WAIT_S):
                await fleet.wait([3], lambda found: 3 in found and found[3]["role"] == "follower", WAIT_S)
                await old.wait()
            assert old.exit_status == 2 and "another process has its id now" in old.exit_reason_from_log()

            # The cluster now needs the successor's vote, and the client its address.
            bank.children[2].kill()
            assert (await client.transfer(1, 11, 5, deadline_s=WAIT_S)).outcome == "committed"
            bank.children[1].kill()
            bank.restart(2)
            assert (await client.transfer(1, 11, 5, deadline_s=WAIT_S)).outcome == "committed"
            await fleet.wait([2, 3], lambda found: found[2]["applied"] == found[3]["applied"], WAIT_S)
            balances = await fleet.ask([2, 3], "accounts", ids=[1])
            assert {node: body["accounts"][0][1] for node, body in balances.items()} == {2: 85, 3: 85}

            bank.restart(3)
            async with asyncio.timeout(WAIT_S):
                await bank.children[3].wait()
            assert bank.children[3].exit_status == 2
            assert successor.returncode is None

        # Its folder is that of life 1: the node of the old topology may go on with it, a life 2 may not.
        again = with_node_replaced(changed, 3)
        async with process_of(again, 3, tmp_path / "new", bank.secret) as refused:
            _, words = await asyncio.wait_for(refused.communicate(), WAIT_S)
        assert refused.returncode == 2 and b"delete it" in words


def test_a_node_gets_the_next_life() -> None:
    topology = small_topology(clusters=1, nodes=3, accounts=10, balance=1)
    changed = with_node_replaced(with_node_replaced(topology, 2, "10.0.0.9"), 2, port=7_000)
    node = changed.nodes[2]
    assert (node.host, node.port, node.life) == ("10.0.0.9", 7_000, 2)
    assert [changed.nodes[other] for other in (1, 3)] == [topology.nodes[other] for other in (1, 3)]
