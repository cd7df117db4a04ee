"""A node refuses connections for which it has no file descriptors, and keeps working."""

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
HARD_LIMIT = 256


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[tuple[Topology, subprocess.Popen[bytes]]]:
    """A single-node bank in a subprocess, with a soft limit of 64 descriptors that the node must raise."""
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
        preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (64, HARD_LIMIT)),  # noqa: PLW1509
    )
    yield topology, process
    process.send_signal(signal.SIGTERM)
    assert process.wait(20) == 0


async def connect(port: int, role: Role, close_reasons: list[str]) -> Wire:
    async with asyncio.timeout(20):
        wire = await dial("127.0.0.1", port, SECRET, lambda *_: None, close_reasons.append, role=role)
    wire.send(codec.encode(Hello(PROTOCOL_VERSION, role, 0, 0, "one of many")))
    return wire


@pytest.mark.long
async def test_clients_beyond_the_limit_are_refused_and_the_node_keeps_working(
    node: tuple[Topology, subprocess.Popen[bytes]], tmp_path: Path
) -> None:
    topology, process = node
    port = topology.nodes[1].port
    async with BankClient(topology, SECRET) as client:
        assert await client.ready(20)
        close_reasons: list[str] = []
        wires = []
        refusal_messages = set()
        for _ in range(HARD_LIMIT):
            try:
                wires.append(await connect(port, Role.CLIENT, close_reasons))
            except DialError as error:
                refusal_messages.add(str(error))
        assert len(wires) == HARD_LIMIT - server.RESERVED_DESCRIPTORS - 1, (
            "the BankClient uses one connection"
        )
        assert refusal_messages == {
            "refused with status 503: 64 connections are open; close some, or raise the limit (ulimit -n)"
        }
        wires.append(await connect(port, Role.OPERATOR, close_reasons))
        plain_tcp_connections = [await asyncio.open_connection("127.0.0.1", port) for _ in range(HARD_LIMIT)]
        journal = tmp_path / "node-1" / "incarnation-1" / "journal"
        # Each new journal segment needs a descriptor, so transfer until the node has opened more segments.
        while not (journal / "00000003.segment").exists():
            results = await asyncio.gather(*(client.transfer(1 + i % 20, 21, 1) for i in range(500)))
            assert {result.outcome for result in results} == {"committed"}
        assert process.poll() is None
        assert close_reasons == []
        for _, writer in plain_tcp_connections:
            writer.close()
        for wire in wires:
            wire.abort("the end")


def test_the_soft_limit_is_raised_to_the_hard_one() -> None:
    code = (
        "import resource as r; from consensus.net import descriptors as d;"
        "r.setrlimit(r.RLIMIT_NOFILE, (100, 300)); print(d.limit(), d.raise_limit(), d.limit())"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert result.stdout.split() == ["100", "300", "300"]


def test_limit_is_raised_as_far_as_the_kernel_allows(monkeypatch: pytest.MonkeyPatch) -> None:
    """macOS reports an infinite hard limit, but refuses a soft limit above 10,240."""
    limits = [256, resource.RLIM_INFINITY]

    def setrlimit(_: int, new_limits: tuple[int, int]) -> None:
        if not 0 <= new_limits[0] <= 10_240:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = new_limits

    monkeypatch.setattr(resource, "getrlimit", lambda _: tuple(limits))
    monkeypatch.setattr(resource, "setrlimit", setrlimit)
    assert descriptors.raise_limit() == 10_240
