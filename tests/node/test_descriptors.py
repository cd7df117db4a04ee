"""A node refuses connections for which it has no file descriptors, and keeps working."""

from __future__ import annotations

import asyncio
import os
import resource
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest

from consensus.client.bank import BankClient
from consensus.net import descriptors, server
from consensus.net.dial import DialError, dial
from consensus.net.wire import Wire
from consensus.protocol import codec, topology_file
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Role
from consensus.protocol.topology import Limits, Topology
from consensus.supervisor import ports

SECRET = "open sesame"
DESCRIPTORS = 256


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[tuple[Topology, subprocess.Popen[bytes]]]:
    """A bank of one node, a process that may have few descriptors, and fewer until it asks for them."""
    topology = topology_file.with_ports(topology_file.generate(1, 1, 30, 1_000_000), ports.free_ports(1))
    limits = Limits(segment_bytes=1 << 16, batch_bytes=1 << 14)
    topology = msgspec.structs.replace(topology, limits=limits)
    config = tmp_path / "nodes.yaml"
    config.write_text(topology_file.dump(topology))
    command = [sys.executable, "-m", "consensus.node", "--node", "1", "--config", str(config), "--bootstrap"]
    process = subprocess.Popen(
        [*command, "--data", str(tmp_path)],
        env={**os.environ, "PAXOS_BANK_SECRET": SECRET},
        stderr=subprocess.DEVNULL,
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (64, DESCRIPTORS)),  # noqa: PLW1509
    )
    yield topology, process
    process.send_signal(signal.SIGTERM)
    assert process.wait(20) == 0


async def connect(port: int, role: Role, lost: list[str]) -> Wire:
    async with asyncio.timeout(20):
        wire = await dial("127.0.0.1", port, SECRET, lambda *_: None, lost.append, role=role)
    wire.send(codec.encode(Hello(PROTOCOL_VERSION, role, 0, 0, "one of many")))
    return wire


@pytest.mark.long
async def test_clients_beyond_the_limit_are_told_and_the_node_goes_on(
    node: tuple[Topology, subprocess.Popen[bytes]], tmp_path: Path
) -> None:
    topology, process = node
    port = topology.nodes[1].port
    async with BankClient(topology, SECRET) as bank:
        assert await bank.ready(20)
        lost: list[str] = []
        wires = []
        refused = set()
        for _ in range(DESCRIPTORS):
            try:
                wires.append(await connect(port, Role.CLIENT, lost))
            except DialError as error:
                refused.add(str(error))
        assert len(wires) == DESCRIPTORS - server.RESERVED_DESCRIPTORS - 1, "the bank's client has one"
        assert refused == {
            "refused with status 503: 64 connections are open; close some, or raise the limit (ulimit -n)"
        }
        wires.append(await connect(port, Role.OPERATOR, lost))
        strangers = [await asyncio.open_connection("127.0.0.1", port) for _ in range(DESCRIPTORS)]
        journal = tmp_path / "node-1" / "incarnation-1" / "journal"
        while not (journal / "00000003.segment").exists():  # each segment takes a descriptor
            results = await asyncio.gather(*(bank.transfer(1 + i % 20, 21, 1) for i in range(500)))
            assert {result.outcome for result in results} == {"committed"}
        assert process.poll() is None
        assert lost == []
        for _, writer in strangers:
            writer.close()
        for wire in wires:
            wire.abort("the end")


def test_the_soft_limit_is_raised_to_the_hard_one() -> None:
    code = (
        "import resource as r; from consensus.net import descriptors as d;"
        "r.setrlimit(r.RLIMIT_NOFILE, (100, 300)); print(d.limit(), d.raise_limit(), d.limit())"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["100", "300", "300"]


def test_a_kernel_that_grants_less_than_it_says_is_lived_with(monkeypatch: pytest.MonkeyPatch) -> None:
    """macOS calls its hard limit infinite and refuses more than 10,240."""
    limits = [256, resource.RLIM_INFINITY]

    def setrlimit(_: int, wanted: tuple[int, int]) -> None:
        if not 0 <= wanted[0] <= 10_240:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = wanted

    monkeypatch.setattr(resource, "getrlimit", lambda _: tuple(limits))
    monkeypatch.setattr(resource, "setrlimit", setrlimit)
    assert descriptors.raise_limit() == 10_240
