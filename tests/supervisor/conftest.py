"""Fixtures for testing how processes are started, watched and stopped.

The banks here do not run real nodes. Each node is a *stand-in*: the small program ``stand_in.py``.
"""

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from consensus.protocol import topology_file
from consensus.protocol.topology import Node, Topology
from consensus.supervisor import ports
from consensus.supervisor.launcher import LocalBank
from tests.supervisor.small_journals import generate_small

STAND_IN_PATH = Path(__file__).with_name("stand_in.py")
ROOT = Path(__file__).parents[2]

IDLE_MAX_S = 1.5
"""A short limit on how long a starting process may go without progress."""
SLOW_START_PROGRAM = """
import time
for _ in range(4):
    until = time.process_time() + 0.12
    while time.process_time() < until: pass
    time.sleep(0.4)
"""
"""A program that imitates a slow start, which takes longer than ``IDLE_MAX_S``.

It computes in four bursts, and each burst uses enough CPU time to count as progress.
"""


def command_of(topology: Topology) -> Callable[[Node, Path, Path, bool], list[str]]:
    """Return a function that builds the command line of the stand-in for a node of ``topology``."""

    def command(node: Node, _config: Path, data: Path, bootstrap: bool) -> list[str]:
        is_leader = topology.cluster_by_node[node.id].first_leader == node.id
        arguments = [
            str(node.id),
            node.host,
            str(node.port),
            str(data),
            "leader" if is_leader else "follower",
        ]
        # -I and -S skip the installed packages, so the interpreter starts in a third of the time.
        return [
            sys.executable,
            "-I",
            "-S",
            str(STAND_IN_PATH),
            *arguments,
            *(["--bootstrap"] if bootstrap else []),
        ]

    return command


async def probe(node: Node, _secret: str) -> dict[str, Any]:
    """Ask a stand-in for its status."""
    reader, writer = await asyncio.open_connection(node.host, node.port)
    try:
        line = await reader.readline()
    finally:
        writer.close()
    if not line:
        raise ConnectionResetError
    status: dict[str, Any] = json.loads(line)
    return status


def small_topology(clusters: int = 1, nodes: int = 3) -> Topology:
    """A topology on free ports, with 30 accounts and ``nodes`` nodes per cluster."""
    return topology_file.with_ports(generate_small(clusters, nodes, 30), ports.free_ports(clusters * nodes))


@pytest.fixture
def small_journals(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give small journal segments to all topologies that are generated in this process."""
    monkeypatch.setattr(topology_file, "generate", generate_small)


@pytest.fixture
def make_bank(tmp_path: Path) -> Callable[..., LocalBank]:
    """A factory for banks that are not yet started. ``mode`` makes them misbehave; see ``stand_in.py``."""

    def make(topology: Topology | None = None, mode: str = "", **options: Any) -> LocalBank:
        environment = {**os.environ, "STAND_IN": mode}
        environment.pop("PAXOS_BANK_SECRET", None)
        topology = topology or small_topology()
        return LocalBank(
            topology,
            tmp_path / "a bank",
            environment=environment,
            command=command_of(topology),
            probe=probe,
            **options,
        )

    return make


@pytest.fixture
async def bank(make_bank: Callable[..., LocalBank]) -> AsyncIterator[LocalBank]:
    async with make_bank() as running_bank:
        yield running_bank


def is_process_alive(pid: int) -> bool:
    """Whether the process is alive. A zombie counts as dead."""
    try:
        # The state is the first field after the program's name, which is in parentheses.
        state = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()[0]
    except OSError:
        return False
    return state not in "ZX"  # Z: zombie, X: dead
