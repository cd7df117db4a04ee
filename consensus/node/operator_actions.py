"""The operator commands that act on a node: faults, elections, resets, audits, migrations, measurements.

:mod:`consensus.node.operator` defines their names and arguments. An *incarnation* is the period between two
resets of the bank. *Formation* is the first start of a bank on several hosts: its nodes wait without data
until the ``init`` command has checked that all of them are empty.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from typing import Any, Final

import msgspec

from consensus import project
from consensus.core.replica import inspect
from consensus.core.replica.replica import Replica
from consensus.core.replica.transfer import StateReader
from consensus.core.step_io import Cut, Freeze, Hold, Move, Thaw
from consensus.net.peers import Peers
from consensus.net.server import Server
from consensus.net.wire import Wire
from consensus.node.access_stats import AccessCounts
from consensus.node.clock import read_us
from consensus.node.engine import Engine, wall_offset_us
from consensus.node.engine import describe as journal_status
from consensus.node.faults import Faults
from consensus.node.latency import Latencies
from consensus.node.telemetry import Telemetry
from consensus.protocol import topology_hosts
from consensus.protocol.faults import LinkFault
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.storage.breakable_files import BreakableFiles
from consensus.storage.errors import StorageError
from consensus.storage.folder import UNKNOWN, NodeFolder

EXIT_STOPPED: Final = 0
FIRST_INCARNATION: Final = 1
NOT_FORMED: Final = (
    f"this node has no data and has found no bank; once all nodes run, `{project.command('init')}` forms it"
)


class CommandError(Exception):
    """The node cannot carry out the command; the text says why."""


class OperatorActions:
    """The command methods of :class:`consensus.node.runtime.Node`, which sets the attributes below."""

    me: NodeId
    topology: Topology
    incarnation: int
    faults: Faults
    access: AccessCounts
    _engine: Engine
    _folder: NodeFolder
    _peers: Peers
    _server: Server
    _telemetry: Telemetry
    _node_counters: Counter[str]
    """Counters of connections and frames. The replica has separate counters."""
    _latencies: Latencies
    _started_s: float
    _skew_us: int
    _exit_status: asyncio.Future[int]
    _restoring: StateReader | None = None
    _exposed: bool
    """Whether other machines can reach this node without TLS."""
    _process_name: str
    """A random name, which distinguishes this process from a later one."""

    @property
    def replica(self) -> Replica:
        return self._engine.replica

    def stop(self) -> None:
        """Stop the process with status 0 after this event-loop iteration."""
        self._exit(EXIT_STOPPED)

    def _exit(self, status: int) -> None:
        if not self._exit_status.done():
            self._exit_status.set_result(status)

    @property
    def waits_for_formation(self) -> bool:
        """Whether this node has no data and has found no bank to join."""
        return self.topology.init and self.incarnation == UNKNOWN

    def formation(self) -> dict[str, Any]:
        """The node status that the ``init`` command needs before it forms the bank."""
        return {
            "waits": self.waits_for_formation,
            "incarnation": self.incarnation,
            "destinations": sorted(self.replica.shards.destinations()),
            "process": self._process_name,
            "members": topology_hosts.fingerprint(self.topology),
        }

    def allow_formation(self, process: str) -> None:
        """Record that the whole bank was empty, so that this node may vote as soon as the bank is formed.

        ``process`` is the process name that :meth:`formation` returned. If it differs, the node has restarted
        and may have lost its disk, so the command is refused.
        """
        if not self.waits_for_formation:
            raise CommandError("this node belongs to a bank already")
        if process != self._process_name:
            raise CommandError("this node has been restarted during formation")
        try:
            self._folder.allow_begin()
        except StorageError as error:
            raise CommandError(str(error)) from error

    def form(self, incarnation: int) -> None:
        """Form the bank or an added cluster, after :meth:`allow_formation` has run on all its nodes."""
        if self.waits_for_formation:
            if not self._folder.may_begin():  # allow_formation has not run on this node
                raise CommandError("not every node is known to be empty")
            self._switch_incarnation(incarnation, learner=False)

    def status(self) -> dict[str, Any]:
        """The reply to the ``status`` command; docs/protocol/operator-commands.md lists its fields."""
        return {
            **inspect.status(self.replica),
            **({"note": NOT_FORMED} if self.waits_for_formation else {}),
            **journal_status(self._engine),
            "counters": self.counters(reset=False),
            "uptime_s": round(time.monotonic() - self._started_s, 3),
            "exposed": self._exposed,
            "clusters": len(self.topology.clusters),
            "formed": not self.waits_for_formation,
            "links": {str(to): msgspec.structs.asdict(fault) for to, fault in self.faults.links.items()},
        }

    def counters(self, reset: bool) -> dict[str, float]:
        """The values of all counters; ``reset`` then sets them to zero."""
        replica_counters = self.replica.ctx.counters
        values: dict[str, float] = {**replica_counters, **self._node_counters}
        values["uptime_s"] = round(time.monotonic() - self._started_s, 3)
        if reset:
            for name in replica_counters:
                replica_counters[name] = 0
            self._node_counters.clear()
            self._latencies = Latencies()
        return values

    def latency(self) -> dict[str, Any]:
        """The throughput and latency measured while this node was leading, since the last counter reset."""
        seconds = time.monotonic() - self._latencies.since
        committed = self.replica.ctx.counters["transactions_committed"]
        return {
            "throughput_tps": round(committed / max(seconds, 0.001), 1),
            "latency_ms": self._latencies.figures(),
            "since_s": round(seconds, 3),
        }

    def break_disk(self, kind: str, span_ms: float) -> bool:
        """Simulate a disk fault (:class:`BreakableFiles`). Returns False if disk faults are disabled."""
        files = self._folder.files
        if not isinstance(files, BreakableFiles):
            return False
        files.break_(kind, span_ms)
        return True

    def skew_clock(self, offset_ms: float) -> bool:
        """Shift the wall clock by ``offset_ms``. Returns False if clock faults are disabled."""
        if not isinstance(self._folder.files, BreakableFiles):  # one setting enables disk and clock faults
            return False
        self._skew_us = int(offset_ms * 1_000)
        self.replica.ctx.wall_offset_us = wall_offset_us() + self._skew_us
        return True

    def cut(self, number: int) -> None:
        """Start this cluster's part of an audit cut (a consistent snapshot). Only the leader acts on it."""
        self._engine.step(Cut(number))

    def move(self, move: Move) -> None:
        """Start to migrate a part of a plan. It has no effect unless this node leads its cluster."""
        self._engine.step(move)

    def watch(self, wire: Wire, hz: float, level: int) -> None:
        self._telemetry.watch(wire, hz, level)

    def fail(self) -> None:
        """Act as if disconnected from peers and clients (``F`` in a test set)."""
        if not self.faults.failed:
            self._engine.step(Freeze())
            self.faults.failed = self._server.silent = True
            self._engine.clear_gate()
            self._peers.discard()
            self._server.discard()

    def recover(self) -> None:
        """Undo :meth:`fail` (``R`` in a test set)."""
        if self.faults.failed:
            self.process_idle()  # drops the heartbeats that were buffered during the failure
            self.faults.failed = False
            self._engine.step(Thaw())
            self._server.resume()

    def hold(self, span_ms: float) -> None:
        """Suspend elections for this long; 0 resumes them."""
        self._engine.step(Hold(int(span_ms * 1_000)))

    def set_link(self, to: NodeId, fault: LinkFault) -> None:
        """Make the link to a node faulty, or heal it."""
        if to == self.me or to not in self.topology.nodes:
            raise CommandError(f"node {self.me} has no link to node {to}")
        self.faults.set_link(to, fault)
        if to in self.faults.links:
            self._telemetry.note(
                "link.cut", a=self.me, b=to, delay=fault.delay_ms, loss=fault.loss, what=str(fault)
            )
        else:
            self._telemetry.note("link.heal", a=self.me, b=to)

    def heal(self) -> None:
        """Remove every link fault of this node."""
        for to in list(self.faults.links):
            self.set_link(to, LinkFault())

    def reset(self, incarnation: int) -> None:
        """Start a new incarnation. It has no effect if the node is in that incarnation already."""
        if incarnation < self.incarnation:
            raise CommandError(f"the node is in incarnation {self.incarnation} already")
        if self.waits_for_formation and incarnation == FIRST_INCARNATION:
            raise CommandError(f"not formed: {NOT_FORMED}")
        if incarnation > self.incarnation:
            self._switch_incarnation(incarnation, learner=False)

    def expect_snapshot(self, number: int) -> None:
        """Capture this cluster's state before audit cut ``number``; 0 drops the last capture."""
        self.replica.snapshot.expect(number, read_us())

    def snapshot_rows(self, index: int) -> dict[str, Any]:
        """Chunk ``index`` of the captured state. ``rows`` is null until the state has been captured."""
        chunk = self.replica.snapshot.chunk(index, read_us())
        if chunk is None:
            return {"rows": None}
        return {"slot": chunk.slot, "rows": chunk.rows, "last": chunk.last}

    def restore(self, incarnation: int, index: int, last: bool, data: bytes) -> None:
        """Receive a chunk of the initial state of ``incarnation``; store the state after the last chunk."""
        if incarnation <= self.incarnation:
            raise CommandError(f"the node is in incarnation {self.incarnation} already")
        if index == 0:
            self._restoring = StateReader()
        reader = self._restoring
        if reader is None or reader.chunks != index:
            raise CommandError("a part of the state is missing; start again")
        try:
            reader.add(data)
            if last:
                self._restoring = None
                reader.finish()
                self._folder.restore(incarnation, reader.rows)
        except ValueError as error:
            raise CommandError(f"the state is damaged: {error}") from error
        except StorageError as error:
            raise CommandError(str(error)) from error

    def process_idle(self) -> None:
        raise NotImplementedError

    def _switch_incarnation(self, incarnation: int, learner: bool) -> None:
        raise NotImplementedError
