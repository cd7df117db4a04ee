"""A node's telemetry: its status, its trace events, and its traffic counts per time window.

A *watcher* is a connection, usually from the Django site, that has subscribed with the ``watch`` command. Its
*level* (0 to 2) selects how much detail it receives. Without watchers, the node records, counts and encodes
nothing. With watchers, the cost is bounded: each watcher has a buffer of limited size, and events that do not
fit are only counted.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from consensus.core.step_io import Event
from consensus.net.wire import LamportClock, Wire
from consensus.node.access_stats import Heat
from consensus.node.held_trace import HeldTrace
from consensus.node.message_trace import MessageTrace
from consensus.node.reply_trace import ReplyTrace
from consensus.node.sampling import SAMPLE_LEVEL, ClassLimits, KeptLimit, Sampler, class_of, is_kept, level_of
from consensus.protocol import codec
from consensus.protocol.messages.control import Telemetry as TelemetryMessage
from consensus.protocol.types import ClusterId, NodeId, parse_tx_id
from consensus.trace.electiontrace import KINDS as ELECTION_EVENTS
from consensus.trace.electiontrace import ElectionTrace
from consensus.trace.events import HEAT_WINDOW_US, SAMPLED_PER_S
from consensus.trace.slottrace import SlotTrace

HZ_MAX: Final = 50.0
BUFFER_EVENTS_MAX: Final = 2_000
"""Maximum number of events that wait for a watcher's next message."""
MESSAGE_EVENTS_MAX: Final = 200
"""Maximum number of events in one telemetry message; about 40 KB."""
BUSY_PERIOD_S: Final = 0.2
"""Minimum time between two messages to a watcher while traffic is too heavy to trace everything."""
ROUTINE_PERIOD_S: Final = 0.5
"""The minimum time between reports to a watcher under load, while no event is urgent.

It applies if the watchers have asked for only a small sample of the transactions. The site's pages redraw
such data only about once a second.
"""
WINDOW_MS: Final = 100
"""Length of a *window*: the period whose traffic counts are reported together in one event."""
IDLE_WINDOWS: Final = 5
"""The most time windows of traffic counts that are merged into one report while there is no transaction."""
_SLOT_EVENTS: Final = frozenset(("paxos.accepted", "paxos.chosen", "paxos.applied"))
_TRANSACTION_EVENTS: Final = frozenset(
    ("tx.submit", "tx.lock", "tx.vote", "tx.decide", "tx.apply", "tx.reply")
)
_SAMPLE_NAMES: Final = _SLOT_EVENTS | _TRANSACTION_EVENTS | {"accept", "accepted", "commit", "heartbeat"}
"""The events and messages that a sampled transaction causes."""


class Watcher:
    """A connection (``wire``) that receives telemetry ``hz`` times per second, and its buffered events."""

    def __init__(self, wire: Wire, hz: float, level: int, sample: int = SAMPLED_PER_S) -> None:
        self.wire = wire
        self.period_s = 1.0 / hz
        self.level = level
        self.sample = sample
        """How many transactions per second this watcher wants to have traced while the node is under load."""
        self.events: list[dict[str, Any]] = []
        self.dropped = 0
        """Number of events dropped since the last message."""
        self.seq = 0
        self.timer: asyncio.TimerHandle | None = None
        self.is_put_off = False
        """Whether this watcher's next report waits for ``ROUTINE_PERIOD_S``, unless an event is urgent."""

    def send(self, status: dict[str, Any], events: list[dict[str, Any]], dropped: int) -> None:
        """Send one message, or several if the events exceed a frame, as those of large migrations can."""
        frame = codec.encode(TelemetryMessage(self.seq + 1, status, events, dropped))
        if len(frame) > codec.FRAME_BYTES_MAX and (half := len(events) // 2):
            self.send(status, events[:half], dropped)
            self.send(status, events[half:], 0)
        else:
            self.seq += 1
            self.wire.send(frame)


class Telemetry:
    """The telemetry of one node.

    Args:
        counts: returns running totals of transactions. Each window reports their increase as ``tx``.
        on_level: called with the new :attr:`level` when it changes.
        applied: returns the number of transaction outcomes applied so far.
        slot: returns the last applied slot.
        on_sample: called with the values of :attr:`sample` when they change; see
            :meth:`consensus.core.replica.replica.Replica.sample`.

    Attributes:
        level: the highest level among the watchers:

            * -1: there are no watchers;
            * 0: status, windows, elections and kept transactions;
            * 1: also slots, message counts, a sample of transactions, and the messages about their slots;
            * 2: also every message.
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
        on_sample: Callable[[int, bool, bool], None],
        heat: Heat,
    ) -> None:
        self.level = -1
        self.incarnation = 0
        self._node = node
        self._cluster = cluster
        self._clock = clock
        self._read_status = status
        self._read_totals = counts
        self._on_level = on_level
        self._watchers: dict[Wire, Watcher] = {}
        self._event_count = 0

        self._latency_histogram: Counter[int] = Counter()
        self._totals_at_window_start: dict[str, float] = {}
        self._window_timer: asyncio.TimerHandle | None = None
        self._window_started_s = 0.0
        self._on_sample = on_sample
        self._heat = heat
        self._read_applied_slot = slot
        self._measured_slot = 0
        """The last applied slot when the traffic was last measured."""
        self._sampler = Sampler(applied, lambda every: on_sample(*self.sample))
        self._kept_limit = KeptLimit()
        self._class_limits = ClassLimits()
        self.held = HeldTrace(node, others)
        self._slot_trace = SlotTrace(node, others, self._record_event, self._count_dropped)
        self._election_trace = ElectionTrace(node, self._record_event, self._count_dropped)
        self.replies = ReplyTrace(self._sampler, self._class_limits, self._record_event, self._count_dropped)
        self.messages = MessageTrace(
            node, self._record_event, self._admit_kept, self._slot_trace, self._election_trace, self.held
        )

    # --- watchers ------------------------------------------------------------------

    def watch(self, wire: Wire, hz: float, level: int, sample: int = SAMPLED_PER_S) -> None:
        """Start or change the telemetry on ``wire``; with ``hz`` 0, stop it.

        The site changes its subscription when a browser page opens or closes. Buffered events survive such
        a change, so that none is lost.
        """
        old_watcher = self._remove_watcher(wire)
        if hz > 0:
            watcher = Watcher(wire, min(hz, HZ_MAX), level, sample)
            if old_watcher is not None:
                watcher.events = old_watcher.events
                watcher.dropped = old_watcher.dropped
                watcher.seq = old_watcher.seq
            self._watchers[wire] = watcher
        self._update_sample()
        if hz > 0:
            self._send_report(watcher)
        self._update_level()

    @property
    def sample(self) -> tuple[int, bool, bool]:
        """What the replica is to trace, as three values.

        The first is N, where one transaction in N is traced. The others say whether all slots are traced too,
        and whether all aborts are.
        """
        is_full = not self._sampler.is_thin
        return self._sampler.every, is_full and self._slot_trace.light_traffic, is_full

    def set_incarnation(self, incarnation: int) -> None:
        self.incarnation = incarnation
        self.held.clear()
        self._slot_trace.forget()

    def forget(self, wire: Wire) -> None:
        if self._remove_watcher(wire) is not None:
            self._update_sample()
            self._update_level()

    def _remove_watcher(self, wire: Wire) -> Watcher | None:
        watcher = self._watchers.pop(wire, None)
        if watcher is not None and watcher.timer is not None:
            watcher.timer.cancel()
        return watcher

    def _update_sample(self) -> None:
        wishes = (watcher.sample for watcher in self._watchers.values() if watcher.level >= SAMPLE_LEVEL)
        per_s = max(wishes, default=SAMPLED_PER_S)
        if per_s != self._sampler.per_s:
            self._sampler.per_s = per_s
            self.replies.slow.forget()
            self._sampler.adapt_to_traffic()
            self._on_sample(*self.sample)

    def _update_level(self) -> None:
        old_level = self.level
        level = max((watcher.level for watcher in self._watchers.values()), default=-1)
        if level == old_level:
            return
        self.level = self.messages.level = self.replies.level = level
        self._on_level(level)
        self._slot_trace.set_watcher_level(level)
        if old_level < 0:  # the first watcher: start all counts from zero
            self._totals_at_window_start = dict(self._read_totals())
            self.messages.take_counts()  # resets the message counts
            self._latency_histogram.clear()
            self._heat.restart()
        if level < 1:
            self.replies.slow.forget()
        if level >= 0 and self._window_timer is None:
            self._start_window()

    def _send_report(self, watcher: Watcher) -> None:
        loop = asyncio.get_running_loop()
        period_s = watcher.period_s if self._sampler.includes_all() else max(watcher.period_s, BUSY_PERIOD_S)
        watcher.is_put_off = self._sampler.is_thin and period_s < ROUTINE_PERIOD_S
        delay_s = _aligned_delay_s(ROUTINE_PERIOD_S if watcher.is_put_off else period_s)
        watcher.timer = loop.call_later(delay_s, self._send_report, watcher)
        if self.level >= 0 and self._window_timer is None:
            self._catch_up_window()
        events, watcher.events = watcher.events, []
        dropped, watcher.dropped = watcher.dropped, 0
        status = self._read_status()
        # At least one message is sent, because it carries the status.
        for start in range(0, max(1, len(events)), MESSAGE_EVENTS_MAX):
            watcher.send(status, events[start : start + MESSAGE_EVENTS_MAX], dropped)
            dropped = 0

    def report_now(self, wire: Wire) -> None:
        """If ``wire`` has subscribed to telemetry, send its next report now instead of at its timer."""
        watcher = self._watchers.get(wire)
        if watcher is not None and watcher.timer is not None:
            watcher.timer.cancel()
            self._send_report(watcher)

    def held_page(self, move: str, span_ms: float, after: int) -> dict[str, Any]:
        events, next_after = self.held.page(move, span_ms, after)
        own = {"n": self._node, "cl": self._cluster, "inc": self.incarnation}
        whole = [own | {name: value for name, value in each.items() if value is not None} for each in events]
        return {"events": whole, "next": next_after}

    def _report_on_time(self, watcher: Watcher) -> None:
        assert watcher.timer is not None
        watcher.timer.cancel()
        watcher.is_put_off = False
        period_s = max(watcher.period_s, BUSY_PERIOD_S)
        delay_s = period_s - time.time() % period_s
        watcher.timer = asyncio.get_running_loop().call_later(delay_s, self._send_report, watcher)

    # --- events ----------------------------------------------------------------------

    def record(self, events: Sequence[Event]) -> None:
        """Record the events of the replica, within the rate limits."""
        if self.level < 0:
            return
        self._adapt_sampling()
        includes_all = self._sampler.includes_all()
        for event in events:
            kind, fields = event.kind, event.fields
            if kind in _SLOT_EVENTS:
                self._slot_trace.on_event(kind, fields, includes_all)
            elif kind in ELECTION_EVENTS:
                self._election_trace.on_event(kind, fields)
            elif kind in _TRANSACTION_EVENTS:
                self._record_transaction_event(kind, fields)
            else:
                self.note(kind, **fields)

    def _adapt_sampling(self) -> None:
        """Adapt the share of transactions and slots that are traced to the node's current total traffic."""
        was_light, slot = self._slot_trace.light_traffic, self._read_applied_slot()
        self._sampler.adapt_to_traffic()
        self._slot_trace.count_slots(max(0, slot - self._measured_slot))
        self._measured_slot = slot
        if self._slot_trace.light_traffic is not was_light:
            self._on_sample(*self.sample)

    def _record_transaction_event(self, kind: str, fields: Mapping[str, Any]) -> None:
        tx: str = fields["tx"]
        is_admitted = self._admit_kept(tx) if is_kept(tx) else self._admit_ordinary(tx, class_of(fields))
        if not is_admitted:
            return
        min_level = level_of(tx)
        if kind == "tx.submit":
            self.replies.expect(parse_tx_id(tx))
        elif kind in ("tx.apply", "tx.lock"):
            self._slot_trace.note_traced_transaction(fields["s"], min_level)  # "s" is the slot
        self._record_event(kind, min_level, fields)

    def _admit_ordinary(self, tx: str, class_name: str) -> bool:
        """Whether to record a trace event of the transaction ``tx``, which is not a kept transaction.

        Events of sampled transactions are always recorded. Others, such as aborts, are recorded only within
        the rate limit of their class, ``class_name``.
        """
        if (
            not class_name
            or self._sampler.includes_all()
            or self._class_limits.admits(class_name)
            or self._sampler.includes(tx)
        ):
            return True
        self._count_dropped(min_level=1)
        return False

    def _admit_kept(self, tx: str) -> bool:
        if self._kept_limit.admits(tx):
            return True
        self._count_dropped(min_level=0)
        return False

    def _count_dropped(self, min_level: int) -> None:
        for watcher in self._watchers.values():
            if watcher.level >= min_level:
                watcher.dropped += 1

    def note(self, kind: str, **fields: Any) -> None:
        """Record one event. Message events go to watchers of level 2 only, other events to all watchers."""
        self._record_event(kind, 2 if kind.startswith("msg.") else 0, fields)

    def _record_event(self, kind: str, min_level: int, fields: Mapping[str, Any], ts: int = 0) -> int:
        """Record one event for watchers of level ``min_level`` or above.

        ``ts`` is the event's wall-clock timestamp in microseconds; 0 means now. Returns the event's sequence
        number, or 0 if no watcher has such a level.
        """
        if self.level < min_level:
            return 0
        self._event_count += 1
        event = {
            "k": kind,
            "n": self._node,
            "cl": self._cluster,
            "inc": self.incarnation,
            "ns": self._event_count,  # the event's sequence number on this node
            "lc": self._clock.tick(),  # Lamport clock
            "ts": ts or time.time_ns() // 1_000,
            **{name: value for name, value in fields.items() if value is not None},
        }
        for watcher in self._watchers.values():
            if watcher.level < min_level:
                continue
            if watcher.is_put_off and not _is_routine(fields.get("m", kind), min_level):
                self._report_on_time(watcher)
            if len(watcher.events) < BUFFER_EVENTS_MAX:
                watcher.events.append(event)
            else:
                watcher.dropped += 1
        return self._event_count

    def count_latency(self, bucket: int) -> None:
        if self.level < 0:
            return
        self._latency_histogram[bucket] += 1
        if self.level > 0 and not self._sampler.is_thin:
            self.replies.slow.add_sample(bucket)
        if self._window_timer is None:
            self._start_window()

    # --- windows -------------------------------------------------------------------------

    def _start_window(self) -> None:
        self._window_started_s = time.monotonic()
        self._schedule_window_close()

    def _catch_up_window(self) -> None:
        """Report the traffic that was counted while no timer was running to end the current time window.

        An idle node stops that timer, and a reply whose latency is measured starts it again. But some
        traffic, such as bulks, is not measured. Its counts would otherwise pile up and be reported in a later
        window.
        """
        if self._read_totals() == self._totals_at_window_start and not self.replies.turned_away:
            self._window_started_s = time.monotonic()
        else:
            self._close_window()

    def _schedule_window_close(self) -> None:
        delay_s = _aligned_delay_s(WINDOW_MS / 1e3)
        self._window_timer = asyncio.get_running_loop().call_later(delay_s, self._close_window)

    def _close_window(self) -> None:
        """End the current time window: record its traffic counts as an "agg" event, and start the next.

        A window without transactions is extended instead, up to ``IDLE_WINDOWS`` times its normal length, if
        it has only heartbeats or if the watchers have asked for a reduced sample.
        """
        self._window_timer = None
        if self.level < 0:
            return
        self._adapt_sampling()
        totals = dict(self._read_totals())
        tx_counts = {
            name: round(_counter_increase(self._totals_at_window_start.get(name, 0), value))
            for name, value in totals.items()
        }
        has_transactions = bool(
            self._latency_histogram or self.replies.turned_away or any(tx_counts.values())
        )
        has_traffic = has_transactions or self.messages.has_counts
        # Account usage has its own, longer window, which is closed early when the traffic stops.
        account_usage = self._heat.collect(time.time_ns() // 1_000, ending=not has_traffic)
        if account_usage is not None:
            self._record_event("agg", 0, {"window": HEAT_WINDOW_US // 1_000, **account_usage})
        window_number = round(time.time() * 1e3 / WINDOW_MS)
        may_extend = has_traffic and not has_transactions and window_number % IDLE_WINDOWS != 0
        if may_extend and (self._sampler.is_thin or self.messages.only_heartbeats):
            self._schedule_window_close()
            return
        self._totals_at_window_start = totals
        if has_traffic:
            self._record_window(tx_counts)
        elif self.level < 1:
            # At level 0, an idle node runs no timer. The next reply or report starts a new window.
            return
        self._start_window()

    def _record_window(self, tx_counts: Mapping[str, int]) -> None:
        link_counts = self.messages.take_counts()
        histogram = {str(bucket): count for bucket, count in sorted(self._latency_histogram.items())}
        self._latency_histogram.clear()
        window_ms = max(1, round(1e3 * (time.monotonic() - self._window_started_s)))
        counts = {"links": link_counts or None, "tx": tx_counts, "hist": histogram}
        self._record_event(
            "agg", 0, {"window": window_ms, **counts, "turned": self.replies.take_turned_away()}
        )


def _is_routine(name: str, min_level: int) -> bool:
    """Whether this event or message is routine. Those of kept transactions and elections are urgent."""
    return name == "agg" or (min_level == SAMPLE_LEVEL and name in _SAMPLE_NAMES)


def _aligned_delay_s(period_s: float) -> float:
    """Seconds until the wall clock is at a multiple of ``period_s``, but at least half a period.

    All nodes of a machine then report at the same moments, so that a browser redraws once for all of them.
    """
    delay_s = period_s - time.time() % period_s
    return delay_s if delay_s > period_s / 2 else delay_s + period_s


def _counter_increase(old_value: float, new_value: float) -> float:
    """The increase of a counter. If the value has fallen, the counter was reset and started from zero."""
    return new_value - old_value if new_value >= old_value else new_value
