"""Banks of stand-in workers: what starts, watches and ends processes is tested without the bank in them."""

from __future__ import annotations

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

STAND_IN = Path(__file__).with_name("stand_in.py")
ROOT = Path(__file__).parents[2]

IDLE_MAX_S = 1.5
COMPUTE = """
import time
for _ in range(4):
    until = time.process_time() + 0.12
    while time.process_time() < until: pass
    time.sleep(0.4)
"""
"""A start that takes longer than ``IDLE_MAX_S``. Each burst uses enough CPU time to count as progress."""


def command_of(topology: Topology) -> Callable[[Node, Path, Path, bool], list[str]]:
    """The command lines of stand-ins for the nodes of ``topology``."""

    def command(node: Node, _config: Path, data: Path, bootstrap: bool) -> list[str]:
        leads = topology.cluster_by_node[node.id].first_leader == node.id
        told = [str(node.id), node.host, str(node.port), str(data), "leader" if leads else "follower"]
        # Without the installed packages, an interpreter starts in a third of the time.
        return [sys.executable, "-I", "-S", str(STAND_IN), *told, *(["--bootstrap"] if bootstrap else [])]

    return command


async def probe(node: Node, _secret: str) -> dict[str, Any]:
    reader, writer = await asyncio.open_connection(node.host, node.port)
    try:
        line = await reader.readline()
    finally:
        writer.close()
    if not line:
        raise ConnectionResetError
    answer: dict[str, Any] = json.loads(line)
    return answer


def small_topology(clusters: int = 1, nodes: int = 3) -> Topology:
    return topology_file.with_ports(generate_small(clusters, nodes, 30), ports.free_ports(clusters * nodes))


@pytest.fixture
def small_journals(monkeypatch: pytest.MonkeyPatch) -> None:
    """Topologies that are generated in this process have small journal segments."""
    monkeypatch.setattr(topology_file, "generate", generate_small)


@pytest.fixture
def make_bank(tmp_path: Path) -> Callable[..., LocalBank]:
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
    async with make_bank() as running:
        yield running


def lives(pid: int) -> bool:
    """Whether the process runs (a zombie does not)."""
    try:
        state = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()[0]
    except OSError:
        return False
    return state not in "ZX"
