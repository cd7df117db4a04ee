"""Measures the *floor*: what the bank's messages and disk writes cost without any protocol logic.

The floor is a stripped-down imitation of the bank. It has the same processes, frames, batches and disk syncs,
but no elections, locks, sessions, recovery, telemetry or validation. A *group* of its processes stands for
one cluster.

Absolute figures can vary by a factor of two, depending on what else the machine is running. So measure the
bank and the floor in turns on the same machine, and report the bank's throughput as a share of the floor's.
``bench --against-floor`` does that.
"""

import asyncio
import random
import sys
import tempfile
import time
from typing import Any, Final

import msgspec
from websockets.asyncio.client import connect

from consensus.benchmark.floor_node import ACCOUNTS, M_READS, M_TRANSFERS, Layout, decode, encoder
from consensus.benchmark.generator import LoadError
from consensus.supervisor.ports import free_ports

START_TIMEOUT_S: Final = 30.0


class FloorOptions(msgspec.Struct, frozen=True):
    """The load on the floor. The clients share ``connections`` sockets; 0 means one per group."""

    clients: int
    connections: int
    duration_s: float
    warmup_s: float
    cross_pct: float
    read_pct: float
    clusters: int
    nodes: int


class FloorResult(msgspec.Struct, frozen=True):
    tps: int
    p50_ms: float
    p99_ms: float


class _LoadConnection:
    """One connection with ``clients`` operations in flight; each answer starts another operation."""

    def __init__(self, options: FloorOptions, group: int, clients: int, seed: int) -> None:
        self._options = options
        self._group = group
        self._clients = clients
        self._accounts_per_group = ACCOUNTS // options.clusters
        self._random = random.Random(seed)
        self._sent_at: dict[int, float] = {}
        self._last_request_id = 0
        self.latencies_s: list[float] = []

    def _new_requests(self, count: int) -> bytes:
        options, rng = self._options, self._random
        first_account = self._group * self._accounts_per_group + 1
        now = time.perf_counter()
        transfers: list[Any] = []
        reads: list[Any] = []
        for _ in range(count):
            self._last_request_id += 1
            self._sent_at[self._last_request_id] = now
            sender = first_account + rng.randrange(self._accounts_per_group)
            if rng.random() * 100 < options.read_pct:
                reads.append((self._last_request_id, sender))
                continue
            receiver_first_account = first_account
            if rng.random() * 100 < options.cross_pct and options.clusters > 1:
                other_group = (self._group + rng.randrange(1, options.clusters)) % options.clusters
                receiver_first_account = other_group * self._accounts_per_group + 1
            receiver = receiver_first_account + rng.randrange(self._accounts_per_group)
            transfers.append((self._last_request_id, sender, receiver, 1))  # the amount is always 1
        messages = ((M_TRANSFERS, transfers), (M_READS, reads))
        # The second element of a message is its list of operations. Empty messages are not sent.
        return encoder.encode([message for message in messages if message[1]])

    async def run(self, port: int, start_s: float, end_s: float) -> None:
        """Keep the operations in flight until ``end_s``; only replies after ``start_s`` are measured."""
        url = f"ws://127.0.0.1:{port}"
        async with connect(url, compression=None, max_size=None) as socket:
            await socket.send(self._new_requests(self._clients))
            async for frame in socket:
                now = time.perf_counter()
                answer_count = 0
                for _, rows in decode(frame):
                    for request_id, _ in rows:
                        sent_at = self._sent_at.pop(request_id)
                        answer_count += 1
                        if start_s <= now < end_s:
                            self.latencies_s.append(now - sent_at)
                if now >= end_s:
                    return
                await socket.send(self._new_requests(answer_count))


async def _start_node(
    options: FloorOptions, node: int, ports: list[int], folder: str
) -> asyncio.subprocess.Process:
    layout = Layout(node, options.clusters, options.nodes, ports, folder, bool(options.cross_pct))
    return await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "consensus.benchmark.floor_node",
        msgspec.json.encode(layout),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
    )


async def _wait_ready(processes: list[asyncio.subprocess.Process]) -> None:
    async with asyncio.timeout(START_TIMEOUT_S):
        for node, process in enumerate(processes, 1):
            assert process.stdout is not None
            if await process.stdout.readline() != b"ready\n":
                raise RuntimeError(f"floor process {node} ended with status {await process.wait()}")


async def run_floor(options: FloorOptions) -> FloorResult:
    node_count = options.clusters * options.nodes
    connections = options.connections or min(options.clusters, options.clients)
    if not 1 <= connections <= options.clients:
        raise LoadError(f"connections: {connections} sockets cannot share {options.clients} clients")
    ports = free_ports(node_count)
    with tempfile.TemporaryDirectory(prefix="floor-") as folder:
        processes: list[asyncio.subprocess.Process] = []
        try:
            # Append one by one, so that "finally" kills the earlier processes if a later one fails to start.
            for node in range(1, node_count + 1):
                processes.append(await _start_node(options, node, ports, folder))  # noqa: PERF401
            await _wait_ready(processes)
            latencies_s = await _measure_latencies(options, connections, ports)
        finally:
            for process in processes:
                if process.returncode is None:
                    process.kill()
            await asyncio.gather(*(process.wait() for process in processes))
    latencies_s.sort()
    p50_ms, p99_ms = [
        latencies_s[int(len(latencies_s) * quantile)] * 1e3 if latencies_s else 0.0
        for quantile in (0.5, 0.99)
    ]
    return FloorResult(round(len(latencies_s) / options.duration_s), round(p50_ms, 2), round(p99_ms, 2))


async def _measure_latencies(options: FloorOptions, connections: int, ports: list[int]) -> list[float]:
    start_s = time.perf_counter() + options.warmup_s
    # Spread the sockets evenly over the groups, and the clients evenly over the sockets.
    sockets = [
        _LoadConnection(
            options, group=i % options.clusters, clients=len(range(i, options.clients, connections)), seed=i
        )
        for i in range(connections)
    ]
    leader_ports = ports[:: options.nodes]  # the first node of each group is its leader
    await asyncio.gather(
        *(
            socket.run(leader_ports[i % options.clusters], start_s, start_s + options.duration_s)
            for i, socket in enumerate(sockets)
        )
    )
    return [latency for socket in sockets for latency in socket.latencies_s]
