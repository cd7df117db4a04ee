"""Records a bank that runs without the Django site.

The recorder subscribes to the telemetry of every node and writes the events to a trace file (docs/trace.md).
The site plays that file, also while it grows.
"""

import asyncio
import contextlib
import zlib
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any, Final, Self

from consensus.client.connection import NodeLink
from consensus.client.errors import OperatorError
from consensus.client.operator import Operator
from consensus.protocol.messages.control import Telemetry
from consensus.protocol.topology import Node, Topology
from consensus.protocol.types import NodeId
from consensus.trace import events as trace
from consensus.trace.blocks import LineWriter
from consensus.trace.clock import SYSTEM
from consensus.trace.convoys import MemberSteps
from consensus.trace.recorder import lines_of, write_recording

HZ: Final = 10.0
LEVEL: Final = 1
EVENTS_MAX: Final = 100_000
"""Events beyond this limit are left out; a final event says how many."""
FINAL_REPORTS_WAIT_S: Final = 0.5
APPEND_S: Final = 0.25


class Watcher(ABC):
    """A context manager that receives the telemetry of every node."""

    def __init__(self, topology: Topology, secret: str, name: str, hz: float, level: int) -> None:
        self._tasks: set[asyncio.Task[None]] = set()
        self._connections = [
            TelemetryConnection(self, node, secret, name, hz, level) for node in topology.nodes.values()
        ]

    async def __aenter__(self) -> Self:
        await asyncio.gather(*(connection.watch() for connection in self._connections))
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.gather(*(connection.close() for connection in self._connections))
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def start(self, work: Any) -> None:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    @abstractmethod
    def add_event(self, kind: str, **fields: Any) -> None:
        """Add an event that no node reported, such as a lost connection. Its field ``n`` names a node."""

    @abstractmethod
    def add_report(self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]]) -> None: ...


class TelemetryConnection(Operator):
    """An admin connection to one node. It passes the node's telemetry to a :class:`Watcher`.

    It subscribes again after each reconnect.
    """

    def __init__(self, watcher: Watcher, node: Node, secret: str, name: str, hz: float, level: int) -> None:
        super().__init__(node.host, node.port, secret, on_telemetry=self._on_telemetry, name=name)
        self._watcher = watcher
        self._node_id = node.id
        self._watch_arguments = {"hz": hz, "level": level}

    def link_up(self, link: NodeLink, incarnation: int) -> None:
        super().link_up(link, incarnation)
        self._watcher.start(self.watch())
        self._watcher.add_event("node.up", n=self._node_id)

    def link_lost(self, link: NodeLink) -> None:
        super().link_lost(link)
        self._watcher.add_event("node.down", n=self._node_id, why="its connection ended")

    async def watch(self) -> None:
        """Subscribe to the node's telemetry. Errors are ignored, because each reconnect subscribes again."""
        with contextlib.suppress(OperatorError, TimeoutError, ConnectionError):
            await self.call("watch", **self._watch_arguments)

    def _on_telemetry(self, telemetry: Telemetry) -> None:
        self._watcher.add_report(self._node_id, telemetry.status, telemetry.events)


class BankRecording(Watcher):
    """A context manager that records a running bank.

    Events are appended to the file as they arrive (see :func:`lines_so_far`), and sorted by time on exit.

    Args:
        path: the file to write; its content is gzipped.
        run: name of the recording.
    """

    def __init__(self, topology: Topology, secret: str, path: Path, run: str) -> None:
        super().__init__(topology, secret, "recording", HZ, LEVEL)
        plain_topology = trace.plain_topology(topology.clusters)
        self._header = trace.header(run=run, source="live", t0=SYSTEM.wall_us(), topology=plain_topology)
        self._path = path
        self._events: list[dict[str, Any]] = []
        self._left_out_count = 0
        self._member_steps = MemberSteps()
        self._last_status_by_node: dict[NodeId, dict[str, Any]] = {}
        self._has_ended = asyncio.Event()

    async def __aenter__(self) -> Self:
        await super().__aenter__()
        self._appender = asyncio.create_task(self._append_until_ended())
        return self

    async def _append_until_ended(self) -> None:
        numbering = trace.Numbering()
        await asyncio.to_thread(write_recording, self._path, self._header, [])
        while not self._has_ended.is_set():
            new_events = sorted(self._events[numbering.last :], key=lambda event: event["ts"])
            if new_events:
                await asyncio.to_thread(self._append, list(map(numbering.number, new_events)))
            await asyncio.sleep(APPEND_S)

    async def __aexit__(self, *_: object) -> None:
        await asyncio.sleep(FINAL_REPORTS_WAIT_S)
        # Take the events now. Any later ones would only report that we closed the connections.
        events, self._events = self._events, []
        self._has_ended.set()
        await super().__aexit__()
        await self._appender
        await asyncio.to_thread(self._write, events)

    def add_event(self, kind: str, **fields: Any) -> None:
        self._append_if_room({"k": kind, "ts": SYSTEM.wall_us(), **fields})
        if kind == "node.up":  # the faults of its links have ended with its last process
            links = (event for event in self._events if event["k"].startswith("link."))
            last_kinds = {event["b"]: event["k"] for event in links if event["a"] == fields["n"]}
            for target, last_kind in last_kinds.items():
                if last_kind == "link.cut":
                    self.add_event("link.heal", a=fields["n"], b=target)

    def add_report(self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]]) -> None:
        for event in self._member_steps.added_to(events):
            if event["k"].startswith("node."):
                self._backdate_statuses(node, event["ts"])
            self._append_if_room(event)
        traced_status: dict[str, Any] = {name: status[name] for name in trace.NODE_STATUS if name in status}
        if traced_status != self._last_status_by_node.get(node):
            self._last_status_by_node[node] = traced_status
            incarnation = int(status.get("incarnation") or 0)
            interval_ms = round(1e3 / HZ)
            self.add_event("agg", n=0, inc=incarnation, window=interval_ms, nodes={str(node): traced_status})

    def _backdate_statuses(self, node: NodeId, changed_us: int) -> None:
        """Move the node's statuses that arrived after ``changed_us`` back to that time.

        A status is dated on arrival, so one that was sent before a fault could otherwise be sorted after it.
        """
        for event in self._events:
            if event["ts"] > changed_us and event["k"] == "agg" and str(node) in event.get("nodes", ()):
                event["ts"] = changed_us

    def _append_if_room(self, event: dict[str, Any]) -> None:
        if len(self._events) < EVENTS_MAX:
            self._events.append(event)
        else:
            self._left_out_count += 1

    def _write(self, events: list[dict[str, Any]]) -> None:
        """Sort the events by time and write them. All nodes run on this machine, so they share one clock."""
        events.sort(key=lambda event: event["ts"])
        write_recording(self._path, self._header, events, self._left_out_count)

    def _append(self, events: list[dict[str, Any]]) -> None:
        with self._path.open("ab") as file, LineWriter(file) as writer:
            writer.write(lines_of(events))


def lines_so_far(path: Path) -> list[bytes]:
    """The header and the events of a file that a :class:`BankRecording` may still be writing.

    Raises:
        OSError: the file cannot be read.
    """
    rest = path.read_bytes()
    lines: list[bytes] = []
    while rest:
        member = zlib.decompressobj(zlib.MAX_WBITS | 16)  # one gzip member
        text = member.decompress(rest)
        if not member.eof:
            break
        lines += text.splitlines()
        rest = member.unused_data
    return lines
