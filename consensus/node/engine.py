"""Connects the sans-I/O replica to its journal, its checkpoints, its timer and the network.

An engine lasts for one *incarnation*, the period between two resets of the bank. A *turn* is one iteration of
the event loop. All messages that arrive in a turn become one input of :meth:`Replica.step`.

The engine executes the outputs immediately: it appends records to the journal, sends messages to peers, and
sends replies to clients. A message that depends on an unsynced record waits in the :class:`Gate` until the
journal is synced. This is the hot path of every message, so the engine does no other work.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from typing import Any, Final, Protocol

from consensus.core.replica.replica import Replica
from consensus.core.step_io import CheckpointDone, Event, Input, InputGroup, Persisted, ReplyTo, Wake
from consensus.node.clock import read_us
from consensus.node.gate import Gate
from consensus.protocol.codec import encode
from consensus.protocol.messages.paxos import Heartbeat, HeartbeatAck
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId, Position, Slot
from consensus.storage.checkpoint import CheckpointWriter
from consensus.storage.errors import StorageError
from consensus.storage.files import Files
from consensus.storage.folder import Opened
from consensus.storage.journal import Journal

STOP_TIMEOUT_S: Final = 5.0
_NEVER: Final = float("inf")
_NO_DEADLINE_US: Final = 1 << 61
"""A replica whose next deadline is later than this needs no timer."""
_REARM_WITHIN_US: Final = 80_000
"""An outdated timer is re-armed when it is this close to firing.

A follower hears from its leader more often than this, so its timer is normally re-armed before it fires.
"""
_URGENT_TYPES: Final = frozenset((Heartbeat, HeartbeatAck))

_log = logging.getLogger(__name__)


class Host(Protocol):
    """The interface that the engine needs from the node."""

    def transmit(
        self, to: tuple[NodeId, ...], data: bytes, urgent: bool = False, is_idle: bool = False
    ) -> None:
        """Send an encoded message to other nodes. An ``urgent`` one skips the queue for a slow peer."""

    def process_idle(self) -> None:
        """Enqueue the idle messages (heartbeats and acknowledgements) that the connections have buffered."""

    def reply(self, replies: list[ReplyTo], now_us: int) -> None: ...

    def record(self, events: list[Event]) -> None: ...

    def end_turn_soon(self) -> None:
        """Schedule :meth:`end_turn` for the end of this turn."""

    def end_turn(self) -> None:
        """Call ``process_queued``, ``wake_if_due`` and ``flush_journal`` of the engine now."""

    def replica_failed(self) -> None:
        """The replica has raised an exception and is not used any more. Called once."""

    def disk_failed(self, error: StorageError) -> None:
        """The journal or the checkpoint cannot be written, so the node must not vote. Called once."""


class Engine:
    """Runs the incarnation in ``opened`` until :meth:`close`.

    Attributes:
        replica, journal: for reading their state only.
    """

    def __init__(self, me: NodeId, topology: Topology, files: Files, opened: Opened, host: Host) -> None:
        self._host = host
        self._gate = Gate()
        self._closed = False
        self._queued: list[Input] = []
        """The inputs of this turn."""
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due_us: float = _NEVER
        self._loop = asyncio.get_running_loop()
        post_to_loop = self._loop.call_soon_threadsafe
        self.journal = Journal(
            files,
            opened.journal_folder,
            opened.journal,
            topology.limits.segment_bytes,
            post_to_loop,
            self._on_synced,
            self._disk_failed,
            self._loop.call_soon,
        )
        self._checkpoints = CheckpointWriter(
            opened.checkpoint_path, post_to_loop, self._checkpoint_done, self._disk_failed
        )
        seed = int.from_bytes(os.urandom(8), "big")
        self.replica = Replica(me, topology, opened.recovered, seed, wall_offset_us())
        for loss in filter(None, (opened.loss, self.replica.damage)):
            _log.error("this node does not vote until it has caught up: %s", loss)

    def enqueue(self, input: Input) -> None:
        """Queue an input for the end of this turn."""
        self._queued.append(input)
        if len(self._queued) == 1:
            self._host.end_turn_soon()

    def process_queued(self) -> None:
        """Step the replica with all queued inputs together."""
        queued, self._queued = self._queued, []
        if queued:
            self._execute(InputGroup(queued))

    def step(self, input: Input) -> None:
        """Step the replica immediately, with all queued inputs followed by ``input``."""
        queued, self._queued = self._queued, []
        self._execute(InputGroup([*queued, input]) if queued else input)

    def _execute(self, input: Input) -> None:
        """Step the replica and execute its outputs.

        After an exception, the replica's state is undefined, so it is never stepped again.
        """
        if self._closed:
            return
        try:
            self._step(input)
        except Exception:
            _log.critical("the replica failed on %.500r", input, exc_info=True)
            self._closed = True
            self._gate.clear()
            self._host.replica_failed()

    def _step(self, input: Input) -> None:
        now_us = read_us()
        replica = self.replica
        out = replica.step(now_us, input)
        host = self._host
        if out.persist:
            append = self.journal.append
            for appended in out.persist:
                append(appended.record, appended.slot)
            host.end_turn_soon()
        if out.sends:
            synced = self.journal.synced
            transmit = host.transmit
            for send in out.sends:
                to, message = send.to, send.message
                data = encode(message)
                if send.after > synced:
                    self._gate.hold(send.after, to, data)
                elif type(message) in _URGENT_TYPES:
                    transmit(to, data, urgent=True, is_idle=send.is_idle)
                else:
                    transmit(to, data)
        if out.events:
            host.record(out.events)
        if out.replies:
            host.reply(out.replies, now_us)
        if out.checkpoint is not None:
            self._checkpoints.begin(out.checkpoint)
        if out.truncate_to:
            self.journal.drop_below(out.truncate_to)
        wake_us = replica.wake_at_us
        if wake_us <= now_us:
            host.end_turn_soon()
        elif wake_us < self._timer_due_us or self._timer_is_stale(wake_us, now_us):
            self._arm_timer(wake_us, now_us)

    def _timer_is_stale(self, wake_us: int, now_us: int) -> bool:
        """Whether the timer would fire soon although the deadline has moved.

        Nearly every message moves the deadline. Re-arming the timer each time would cost too much under load,
        but re-arming it occasionally is cheaper than a needless wakeup.
        """
        until_timer_us = self._timer_due_us - now_us
        until_deadline_us = wake_us - now_us
        return until_timer_us < min(_REARM_WITHIN_US, until_deadline_us * 3 // 4)

    def wake_if_due(self) -> None:
        """Step the replica if its deadline has passed.

        Buffered heartbeats, which may postpone the deadline, are processed first.
        """
        if self.replica.wake_at_us <= read_us():
            self._host.process_idle()
            self.step(Wake())

    def flush_journal(self) -> None:
        """Write the appended records to the disk.

        A follower may block the event loop during the write, because the cluster can do without one follower
        for a moment. A leader never does: if the disk stalled, the followers would miss its heartbeats.
        """
        if self._closed:
            return
        now_us = read_us()
        may_block = self.replica.leader is None  # ``leader`` is set only while this node leads
        self.journal.flush(now_us, at_once=may_block)
        if self.replica.wake_at_us <= now_us:
            self._host.end_turn_soon()

    def clear_gate(self) -> None:
        """Drop the messages that wait for a sync."""
        self._gate.clear()

    def close(self) -> bool:
        """Stop the replica, sync the journal and join the writer threads. Blocks.

        Returns False if the disk did not finish in time.
        """
        self._closed = True
        self._gate.clear()
        if self._timer is not None:
            self._timer.cancel()
        checkpoints_stopped = self._checkpoints.stop(STOP_TIMEOUT_S)
        return self.journal.close(STOP_TIMEOUT_S) and checkpoints_stopped

    # --- callbacks -------------------------------------------------------------------

    def _on_synced(self, position: Position) -> None:
        """Called after a journal sync. Sends the messages that waited for it, then steps the replica."""
        if self._closed:
            return
        transmit = self._host.transmit
        for _, to, data in self._gate.release(position):
            transmit(to, data)
        self.step(Persisted(position))
        self._host.end_turn()

    def _checkpoint_done(self, slot: Slot) -> None:
        self.step(CheckpointDone(slot))

    def _disk_failed(self, error: StorageError) -> None:
        if not self._closed:
            self._closed = True
            self._gate.clear()
            self._host.disk_failed(error)

    def _arm_timer(self, wake_us: float, now_us: int) -> None:
        """Set the timer to ``wake_us``. If it fires before the replica's deadline, it is set again."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer_due_us = wake_us
        # Round up: the loop's clock truncates to milliseconds, and a timer that fires early fires twice.
        wake_ms = -(-wake_us // 1_000)
        wait_ms = max(1, wake_ms - now_us // 1_000)
        self._timer = self._loop.call_later(wait_ms / 1e3, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._timer_due_us = _NEVER
        now_us = read_us()
        wake_us = self.replica.wake_at_us
        if self._closed:
            return
        if wake_us <= now_us:
            self._host.end_turn()
        elif wake_us < _NO_DEADLINE_US:
            self._arm_timer(wake_us, now_us)


def wall_offset_us() -> int:
    """Wall clock (UTC) minus the node's clock, microseconds."""
    return time.time_ns() // 1_000 - read_us()


def describe(engine: Engine) -> dict[str, Any]:
    """The journal's fields of a status document."""
    waited_us = engine.journal.oldest_unsynced_us(read_us())
    return {"journal_bytes": engine.journal.bytes_used, "disk_wait_ms": waited_us / 1e3}
