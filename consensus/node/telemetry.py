"""A node's telemetry: its status, its trace events, and its traffic counts per time window.

A *watcher* is an operator connection that has subscribed with the ``watch`` command. Its *level* (0 to 2)
selects the detail. Without watchers, the node records, counts and encodes nothing. With watchers, the cost is
bounded: each has a buffer of limited size, and events that do not fit are only counted.

Transactions are sampled by a hash of their ids, so that all nodes of a cluster trace the same ones. *Kept*
transactions, which are marked by a prefix of their session id, are traced regardless of the sample.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from consensus.core.step_io import Event
from consensus.net.lamport import LamportClock
from consensus.net.wire import Wire
from consensus.node.heat import Heat
from consensus.node.message_trace import MessageTrace
from consensus.node.reply_trace import ReplyTrace
from consensus.node.sampling import ClassLimits, KeptLimit, Sampler, class_of, is_kept
from consensus.protocol import codec
from consensus.protocol.messages.control import Telemetry as TelemetryMessage
from consensus.protocol.types import ClusterId, NodeId, parse_tx_id
from consensus.trace.electiontrace import KINDS as ELECTION_EVENTS
from consensus.trace.electiontrace import ElectionTrace
from consensus.trace.events import HEAT_WINDOW_US
from consensus.trace.slottrace import SlotTrace

HZ_MAX: Final = 50.0
BUFFER_EVENTS_MAX: Final = 2_000
"""Maximum number of events that wait for a watcher's next message."""
MESSAGE_EVENTS_MAX: Final = 200
"""Maximum number of events in one telemetry message; about 40 KB."""
BUSY_PERIOD_S: Final = 0.2
"""Minimum time between two messages to a watcher while transactions are sampled."""
WINDOW_MS: Final = 100
IDLE_WINDOWS: Final = 5
"""Number of windows that are merged while a node sends only heartbeats."""
_SLOT_EVENTS: Final = frozenset(("paxos.accepted", "paxos.chosen", "paxos.applied"))
_TRANSACTION_EVENTS: Final = frozenset(
    ("tx.submit", "tx.lock", "tx.vote", "tx.decide", "tx.apply", "tx.reply")
)


class Watcher:
    """An operator connection that receives telemetry, with its rate, level and buffer."""

    def __init__(self, wire: Wire, hz: float, level: int) -> None:
        self.wire = wire
        self.period_s = 1.0 / hz
        self.level = level
        self.events: list[dict[str, Any]] = []
        self.dropped = 0
        self.seq = 0
        self.timer: asyncio.TimerHandle | None = None


class Telemetry:
    """The telemetry of one node.

    Args:
        node, cluster: stamped on events.
        others: the other members of the cluster.
        clock: the node's logical clock, which stamps events.
        status: returns the status document.
        counts: returns running totals; their differences are the ``tx`` part of a window.
        on_level: called with the new :attr:`level` when it changes.
        applied: returns the number of transaction outcomes applied so far.
        slot: returns the last applied slot.
        on_sample: called with the new sample when it changes, see
            :meth:`consensus.core.replica.replica.Replica.sample`.
        heat: counts the uses of accounts.

    Attributes:
        level: the highest level of a watcher:

            * -1: there are no watchers;
            * 0: status, windows, elections and kept transactions;
            * 1: also slots, a sample of transactions with the messages of their slots, and message counts;
            * 2: also every message.
        messages: the trace of messages between nodes.
        replies: the trace of replies to clients.
    """

    def __init__(
        self,
        node: NodeId,
        cluster: ClusterId,
        others: tuple[NodeId, ...],
        clock: LamportClock,
        status: Callable[[], dict[str, Any]],
        counts: Callable[[], Mapping[str, float]],
        on_level: Callable[[int], None],
        applied: Callable[[], int],
        slot: Callable[[], int],
        on_sample: Callable[[int, bool], None],
        heat: Heat,
    ) -> None:
        self.level = -1
        self.incarnation = 0
        self._node = node
        self._cluster = cluster
        self._clock = clock
        self._status = status
        self._read_totals = counts
        self._on_level = on_level
        self._watchers: dict[Wire, Watcher] = {}
        self._event_count = 0

        self._latencies: Counter[int] = Counter()
        self._totals_at_window_start: dict[str, float] = {}
        """The running totals at the start of the current window."""
        self._window_timer: asyncio.TimerHandle | None = None
        self._window_started_s = 0.0
        self._on_sample = on_sample
        self._heat = heat
        self._read_applied_slot = slot
        self._measured_slot = 0
        """The last applied slot when the traffic was last measured."""
        self._sampler = Sampler(applied, lambda every: on_sample(every, self._slots.light_traffic))
        self._kept_limit = KeptLimit()
        self._class_limits = ClassLimits()
        self._slots = SlotTrace(node, others, self._note, self._drop)
        self._elections = ElectionTrace(node, self._note, self._drop)
        self.replies = ReplyTrace(self._sampler, self._class_limits, self._note, self._drop)
        self.messages = MessageTrace(node, self._note, self._admit_kept, self._slots, self._elections)

    # --- watchers ------------------------------------------------------------------

    def watch(self, wire: Wire, hz: float, level: int) -> None:
        """Start or change the telemetry on ``wire``; with ``hz`` 0, stop it.

        Buffered events survive a change, so that none is lost when a page opens or closes.
        """
        previous = self._remove(wire)
        if hz > 0:
            watcher = Watcher(wire, min(hz, HZ_MAX), level)
            if previous is not None:
                watcher.events, watcher.dropped, watcher.seq = previous.events, previous.dropped, previous.seq
            self._watchers[wire] = watcher
            self._report(watcher)
        self._update_level()

    @property
    def sample(self) -> tuple[int, bool]:
        """The current sample: (trace one transaction in this many, whether traffic is light)."""
        return self._sampler.every, self._slots.light_traffic

    def set_incarnation(self, incarnation: int) -> None:
        """Called when the node has switched to another incarnation, after a reset of the bank."""
        self.incarnation = incarnation
        self._slots.forget()

    def forget(self, wire: Wire) -> None:
        """Remove the watcher of ``wire``, which has closed."""
        if self._remove(wire) is not None:
            self._update_level()

    def _remove(self, wire: Wire) -> Watcher | None:
        watcher = self._watchers.pop(wire, None)
        if watcher is not None and watcher.timer is not None:
            watcher.timer.cancel()
        return watcher

    def _update_level(self) -> None:
        old_level = self.level
        level = max((watcher.level for watcher in self._watchers.values()), default=-1)
        if level == old_level:
            return
        self.level = self.messages.level = self.replies.level = level
        self._on_level(level)
        self._slots.watched(level)
        if old_level < 0:  # the first watcher: start all counts from zero
            self._totals_at_window_start = dict(self._read_totals())
            self.messages.take_counts()
            self._latencies.clear()
            self._heat.restart()
        if level < 1:
            self.replies.slow.forget()
        if level >= 0 and self._window_timer is None:
            self._start_window()

    def _report(self, watcher: Watcher) -> None:
        """Send the status and the buffered events to a watcher."""
        loop = asyncio.get_running_loop()
        period_s = watcher.period_s if self._sampler.includes_all() else max(watcher.period_s, BUSY_PERIOD_S)
        watcher.timer = loop.call_later(_aligned_delay_s(period_s), self._report, watcher)
        events, watcher.events = watcher.events, []
        dropped, watcher.dropped = watcher.dropped, 0
        status = self._status()
        # At least one message is sent, because it carries the status.
        for start in range(0, max(1, len(events)), MESSAGE_EVENTS_MAX):
            watcher.seq += 1
            chunk = events[start : start + MESSAGE_EVENTS_MAX]
            watcher.wire.send(codec.encode(TelemetryMessage(watcher.seq, status, chunk, dropped)))
            dropped = 0

    # --- events ----------------------------------------------------------------------

    def record(self, events: Sequence[Event]) -> None:
        """Record events of the replica. Events that concern a single transaction are sampled."""
        if self.level < 0:
            return
        self._measure_traffic()
        includes_all = self._sampler.includes_all()
        for event in events:
            kind, fields = event.kind, event.fields
            if kind in _SLOT_EVENTS:
                self._slots.on_event(kind, fields, includes_all)
            elif kind in ELECTION_EVENTS:
                self._elections.on_event(kind, fields)
            elif kind in _TRANSACTION_EVENTS:
                self._record_step(kind, fields)
            else:
                self.note(kind, **fields)

    def _measure_traffic(self) -> None:
        """Adapt the samples of transactions and slots to the traffic, including untraced traffic."""
        was_light, slot = self._slots.light_traffic, self._read_applied_slot()
        self._sampler.roll()
        self._slots.passed(max(0, slot - self._measured_slot))
        self._measured_slot = slot
        if self._slots.light_traffic is not was_light:
            self._on_sample(*self.sample)

    def _record_step(self, kind: str, fields: Mapping[str, Any]) -> None:
        """Record a step of a transaction if the transaction is kept or sampled."""
        tx: str = fields["tx"]
        kept = is_kept(tx)
        admitted = self._admit_kept(tx) if kept else self._admit_step(tx, class_of(fields))
        if not admitted:
            return
        min_level = 0 if kept else 1
        if kind == "tx.submit":
            self.replies.expect(parse_tx_id(tx))
        elif kind in ("tx.apply", "tx.lock"):
            self._slots.touched(fields["s"], min_level)  # "s" is the slot
        self._note(kind, min_level, fields)

    def _admit_step(self, tx: str, class_name: str) -> bool:
        """Whether to record a step of a transaction that is not kept.

        ``class_name`` is "abort", "timeout" or empty. Steps without a class were already sampled by the
        replica. A step with a class is recorded if it is within the rate limit of its class or in the sample;
        otherwise it counts as dropped.
        """
        if (
            not class_name
            or self._sampler.includes_all()
            or self._class_limits.admits(class_name)
            or self._sampler.includes(tx)
        ):
            return True
        self._drop(1)
        return False

    def _admit_kept(self, tx: str) -> bool:
        """Whether to record another event of a kept transaction; if not, it counts as dropped."""
        if self._kept_limit.admits(tx):
            return True
        self._drop(0)
        return False

    def _drop(self, min_level: int) -> None:
        """Count a rate-limited event as dropped, for watchers of level ``min_level`` or above."""
        for watcher in self._watchers.values():
            if watcher.level >= min_level:
                watcher.dropped += 1

    def note(self, kind: str, **fields: Any) -> None:
        """Record one event. Message events go to watchers of level 2 only, other events to all watchers."""
        self._note(kind, 2 if kind.startswith("msg.") else 0, fields)

    def _note(self, kind: str, min_level: int, fields: Mapping[str, Any], ts: int = 0) -> int:
        """Record one event for watchers of level ``min_level`` or above.

        ``ts`` is its wall-clock time in microseconds, or 0 for the current time. Returns the event's sequence
        number, or 0 if there is no such watcher.
        """
        if self.level < min_level:
            return 0
        self._event_count += 1
        # The keys are kind, node, cluster, incarnation, the node's sequence number, Lamport clock and time.
        event = {
            "k": kind,
            "n": self._node,
            "cl": self._cluster,
            "inc": self.incarnation,
            "ns": self._event_count,
            "lc": self._clock.tick(),
            "ts": ts or time.time_ns() // 1_000,
            **{name: value for name, value in fields.items() if value is not None},
        }
        for watcher in self._watchers.values():
            if watcher.level < min_level:
                continue
            if len(watcher.events) < BUFFER_EVENTS_MAX:
                watcher.events.append(event)
            else:
                watcher.dropped += 1
        return self._event_count

    def latency(self, bucket: int) -> None:
        """Count a reply's latency. ``bucket`` comes from :func:`consensus.trace.events.hist_index`."""
        if self.level < 0:
            return
        self._latencies[bucket] += 1
        if self.level > 0:
            self.replies.slow.add_sample(bucket)
        if self._window_timer is None:
            self._start_window()

    # --- windows -------------------------------------------------------------------------

    def _start_window(self) -> None:
        self._window_started_s = time.monotonic()
        self._arm_window()

    def _arm_window(self) -> None:
        delay_s = _aligned_delay_s(WINDOW_MS / 1e3)
        self._window_timer = asyncio.get_running_loop().call_later(delay_s, self._close_window)

    def _close_window(self) -> None:
        """Record the counts of the window and start the next one, or extend the window of an idle node."""
        self._window_timer = None
        if self.level < 0:
            return
        self._measure_traffic()
        totals = dict(self._read_totals())
        tx_counts = {
            name: round(_growth(self._totals_at_window_start.get(name, 0), value))
            for name, value in totals.items()
        }
        answered = bool(self._latencies or any(tx_counts.values()))
        busy = answered or self.messages.has_counts
        heat = self._heat.collect(time.time_ns() // 1_000, ending=not busy)
        if heat is not None:
            self._note("agg", 0, {"window": HEAT_WINDOW_US // 1_000, **heat})
        window_number = round(time.time() * 1e3 / WINDOW_MS)
        may_extend = window_number % IDLE_WINDOWS != 0
        if busy and not answered and may_extend and self.messages.only_heartbeats:
            self._arm_window()
            return
        self._totals_at_window_start = totals
        if busy:
            self._record_window(tx_counts)
        elif self.level < 1:
            # An idle node has no timer; the next reply starts a window.
            return
        self._start_window()

    def _record_window(self, tx_counts: Mapping[str, int]) -> None:
        links = self.messages.take_counts()
        hist = {str(bucket): count for bucket, count in sorted(self._latencies.items())}
        self._latencies.clear()
        window_ms = max(1, round(1e3 * (time.monotonic() - self._window_started_s)))
        self._note("agg", 0, {"window": window_ms, "links": links or None, "tx": tx_counts, "hist": hist})


def _aligned_delay_s(period_s: float) -> float:
    """Seconds until the wall clock is at a multiple of ``period_s``, but at least half a period.

    All nodes of a machine then report at the same moments, so that a page redraws once for all of them.
    """
    left_s = period_s - time.time() % period_s
    return left_s if left_s > period_s / 2 else left_s + period_s


def _growth(before: float, now: float) -> float:
    """The increase of a counter. After a reset it has started from zero again."""
    return now - before if now >= before else now
