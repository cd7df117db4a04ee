"""Connects the sans-I/O replica to its journal, its checkpoints, its timer and the network.

An engine lasts for one incarnation. A *turn* is one iteration of the event loop. All messages that arrive in
a turn become one input of :meth:`Replica.step`.

The engine executes the replica's outputs immediately: it appends records to the journal, sends messages to
peers, and sends replies to clients. A message that depends on an unsynced record waits in the :class:`Gate`
until the journal is synced. Every message passes through this code, so the engine does no other work.
"""

import asyncio
import logging
import os
import time
from bisect import insort
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from operator import itemgetter
from typing import Any, Final, Protocol

from consensus.core.replica.replica import Replica
from consensus.core.step_io import CheckpointDone, Event, Input, InputGroup, Persisted, ReplyTo, Send, Wake
from consensus.node.clock import read_us
from consensus.node.history import History
from consensus.node.thrift import Thrift
from consensus.protocol.codec import encode
from consensus.protocol.messages.paxos import Accept, Heartbeat, HeartbeatAck, StateChunk
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId, Position, Slot
from consensus.storage import stamp
from consensus.storage.checkpoint import CheckpointWriter
from consensus.storage.errors import StorageError
from consensus.storage.files import Files
from consensus.storage.folder import OpenedIncarnation
from consensus.storage.journal import Journal

STOP_TIMEOUT_S: Final = 5.0
APPLY_GROUP_SLOTS: Final = 16
_NEVER: Final = float("inf")
_NO_DEADLINE_US: Final = 1 << 61
"""The *deadline* is the time of the replica's next timeout. A deadline later than this needs no timer."""
_REARM_WITHIN_US: Final = 80_000
"""If the replica postpones its deadline, the timer is not re-armed until it is this close to firing.

A leader's messages arrive at shorter intervals, so a follower normally re-arms its timer before it fires.
"""
_URGENT_TYPES: Final = frozenset((Heartbeat, HeartbeatAck))
type HeldMessage = tuple[Position, tuple[NodeId, ...], bytes]
"""A waiting message: the journal position that it waits for, its destinations, and its encoded bytes."""
_awaited_position: Final = itemgetter(0)

_log = logging.getLogger(__name__)


class Host(Protocol):
    """The interface that the engine needs from the node."""

    def transmit(
        self, to: tuple[NodeId, ...], data: bytes, urgent: bool = False, is_idle: bool = False
    ) -> None:
        """Send an encoded message to other nodes.

        An ``urgent`` message overtakes those that are queued for a slow peer. A message that ``is_idle`` only
        shows that this node is alive, so the receiver may handle it late.
        """

    def process_idle(self) -> None:
        """Pass the buffered heartbeats and acknowledgements (*idle* messages) to :meth:`Engine.enqueue`."""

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
    """Runs the replica of one incarnation until :meth:`close`.

    ``opened`` holds the incarnation's files and the state that was recovered from them. Other code may read
    the attributes ``replica`` and ``journal``, but must not change their state.
    """

    def __init__(
        self, me: NodeId, topology: Topology, files: Files, opened: OpenedIncarnation, host: Host
    ) -> None:
        self._host = host
        self._gate = Gate()
        self._is_closed = False
        self._queued_inputs: list[Input] = []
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
            self._on_disk_failed,
            self._loop.call_soon,
        )
        self._checkpoints = CheckpointWriter(
            opened.checkpoint_path, post_to_loop, self._on_checkpoint_done, self._on_disk_failed
        )
        self._renew_stamp = partial(stamp.renew, files, opened.checkpoint_path.parent.parent)
        seed = int.from_bytes(os.urandom(8), "big")
        self.replica = Replica(me, topology, opened.recovered, seed, wall_offset_us())
        self.replica.apply_group_slots = APPLY_GROUP_SLOTS
        self.history = History(self.replica, files, opened.checkpoint_path.parent, opened.recovered.bootstrap)
        self._thrift = Thrift(self.replica, host.transmit)
        for data_loss in filter(None, (opened.loss, self.replica.damage)):
            _log.error("this node does not vote until it has caught up: %s", data_loss)

    def enqueue(self, input: Input) -> None:
        self._queued_inputs.append(input)
        if len(self._queued_inputs) == 1:
            self._host.end_turn_soon()

    def process_queued(self) -> None:
        inputs, self._queued_inputs = self._queued_inputs, []
        if inputs:
            self._step_or_fail(InputGroup(inputs))

    def step(self, input: Input) -> None:
        """Step the replica immediately, with all queued inputs followed by ``input``."""
        inputs, self._queued_inputs = self._queued_inputs, []
        self._step_or_fail(InputGroup([*inputs, input]) if inputs else input)

    def apply_deferred(self) -> None:
        """Apply the chosen slots that the replica has deferred. Call this before reading its state."""
        if self.replica.is_apply_deferred:
            self.step(InputGroup([]))

    def _step_or_fail(self, input: Input) -> None:
        """Step the replica and execute its outputs. Report any exception to the host.

        After an exception, the replica's state is undefined, so it is never stepped again.
        """
        if self._is_closed:
            return
        try:
            self._step_and_execute(input)
        except Exception:
            _log.critical("the replica failed on %.500r", input, exc_info=True)
            self._is_closed = True
            self.clear_gate()
            self._host.replica_failed()

    def _step_and_execute(self, input: Input) -> None:
        now_us = read_us()
        replica = self.replica
        outputs = replica.step(now_us, input)
        host = self._host
        if outputs.persist:
            append = self.journal.append
            for journal_write in outputs.persist:
                append(journal_write.record, journal_write.slot)
            host.end_turn_soon()
        if outputs.sends:
            self._send(outputs.sends)
        if outputs.events:
            host.record(outputs.events)
        if outputs.replies:
            host.reply(outputs.replies, now_us)
        if outputs.checkpoint is not None:
            self._checkpoints.begin(outputs.checkpoint, partial(self._precede, self.history.prepare_write()))
        if outputs.truncate_to:
            self.journal.drop_below(outputs.truncate_to)
        deadline_us = replica.wake_at_us
        if deadline_us <= now_us:
            host.end_turn_soon()
        elif deadline_us < self._timer_due_us or self._timer_is_stale(deadline_us, now_us):
            self._arm_timer(deadline_us, now_us)

    def _send(self, sends: list[Send]) -> None:
        transmit, members = self._host.transmit, self.replica.ctx.others
        for send in sends:
            to, message = send.to, send.message
            data = encode(message)
            if send.after > self.journal.synced:
                self._gate.hold(send.after, to, data)
            elif type(message) is Accept:
                self._thrift.send(to, message, data)
            else:
                if to and to[0] in members:
                    self._thrift.release()
                    if type(message) is StateChunk and message.slot and not message.index:
                        self.history.write_soon()
                transmit(to, data, urgent=type(message) in _URGENT_TYPES, is_idle=send.is_idle)

    def _timer_is_stale(self, deadline_us: int, now_us: int) -> bool:
        """Whether the timer would fire soon although the replica has postponed its deadline.

        Nearly every message postpones the deadline. Re-arming the timer each time would cost too much under
        load, but re-arming it occasionally is cheaper than a needless wakeup. So a timer counts as stale only
        if it would fire within ``_REARM_WITHIN_US``, and within three quarters of the time to the deadline.
        """
        until_timer_us = self._timer_due_us - now_us
        until_deadline_us = deadline_us - now_us
        return until_timer_us < min(_REARM_WITHIN_US, until_deadline_us * 3 // 4)

    def wake_if_due(self) -> None:
        """Let the replica handle its next timeout, if that is due.

        Buffered heartbeats are processed first, since they may postpone the timeout.
        """
        if self.replica.wake_at_us <= read_us():
            self._host.process_idle()
            self.step(Wake())

    def flush_journal(self) -> None:
        """Write the appended records to the disk.

        A follower may block the event loop during the write, because the cluster can do without one follower
        for a moment. A leader never does: if the disk stalled, the followers would miss its heartbeats.
        """
        if self._is_closed:
            return
        now_us = read_us()
        may_block = self.replica.leader is None  # ``leader`` is set only while this node leads
        self.journal.flush(now_us, at_once=may_block)
        if self.replica.wake_at_us <= now_us:
            self._host.end_turn_soon()

    def clear_gate(self) -> None:
        """Drop all messages that are held back."""
        self._gate.clear()
        self._thrift.clear()

    def close(self) -> bool:
        """Stop the replica, sync the journal and join the writer threads. Blocks.

        Returns False if the disk did not finish in time.
        """
        self._is_closed = self.history.files.is_closed = True
        self.clear_gate()
        if self._timer is not None:
            self._timer.cancel()
        checkpoints_stopped = self._checkpoints.stop(STOP_TIMEOUT_S)
        return self.journal.close(STOP_TIMEOUT_S) and checkpoints_stopped

    # --- callbacks -------------------------------------------------------------------

    def _on_synced(self, position: Position) -> None:
        """Handle a journal sync: send the messages that waited for it, and then inform the replica."""
        if self._is_closed:
            return
        transmit = self._host.transmit
        for _, to, data in self._gate.release(position):
            transmit(to, data)
        self.step(Persisted(position))
        self._host.end_turn()

    def _precede(self, write_history: Callable[[], object]) -> None:
        """Do what must precede each checkpoint: rename the folder's stamp file, and write the history.

        This runs on the thread that writes the checkpoint.
        """
        self._renew_stamp()
        write_history()

    def _on_checkpoint_done(self, slot: Slot) -> None:
        self.history.on_checkpoint_done(slot)
        self.step(CheckpointDone(slot))

    def _on_disk_failed(self, error: StorageError) -> None:
        if not self._is_closed:
            self._is_closed = True
            self.clear_gate()
            self._host.disk_failed(error)

    def _arm_timer(self, deadline_us: float, now_us: int) -> None:
        """Set the timer to fire at ``deadline_us``, the time of the replica's next timeout.

        If the replica has postponed that timeout when the timer fires, :meth:`_on_timer` sets the timer
        again.
        """
        if self._timer is not None:
            self._timer.cancel()
        self._timer_due_us = deadline_us
        # Round up, because the loop's clock truncates to milliseconds. A timer that fired early would have
        # to be set again.
        deadline_ms = -(-deadline_us // 1_000)
        wait_ms = max(1, deadline_ms - now_us // 1_000)
        self._timer = self._loop.call_later(wait_ms / 1e3, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._timer_due_us = _NEVER
        now_us = read_us()
        deadline_us = self.replica.wake_at_us
        if self._is_closed:
            return
        if deadline_us <= now_us:
            self._host.end_turn()
        elif deadline_us < _NO_DEADLINE_US:
            self._arm_timer(deadline_us, now_us)


class Gate:
    """The messages that wait for the journal to be synced, ordered by position and then by arrival."""

    def __init__(self) -> None:
        self._queue: deque[HeldMessage] = deque()

    def __len__(self) -> int:
        return len(self._queue)

    def hold(self, after: Position, to: tuple[NodeId, ...], message: bytes) -> None:
        queue = self._queue
        if queue and queue[-1][0] > after:
            insort(queue, (after, to, message), key=_awaited_position)
        else:
            queue.append((after, to, message))

    def release(self, synced: Position) -> Iterator[HeldMessage]:
        queue = self._queue
        while queue and queue[0][0] <= synced:
            yield queue.popleft()

    def clear(self) -> None:
        self._queue.clear()


def wall_offset_us() -> int:
    return time.time_ns() // 1_000 - read_us()


def describe_journal(engine: Engine) -> dict[str, Any]:
    waited_us = engine.journal.oldest_unsynced_age_us(read_us())
    return {"journal_bytes": engine.journal.bytes_used, "disk_wait_ms": waited_us / 1e3}
