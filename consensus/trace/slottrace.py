"""Traces selected log slots at one node, with their messages, and links each event to its cause.

A slot is *open* while its events and messages are recorded. When this node accepts a slot, the slot opens in
two cases: its Accept is flagged as traced, or traffic is light and a watcher wants every transaction. The
leader flags a slot that contains a user's transaction or a sampled one, so all nodes of a cluster record the
same slots. Other slots cost nothing.

A *watcher* is a subscriber to the node's trace. Each watcher asks for a level of detail, and receives the
events whose minimum level is at or below that level. A *watermark* is the slot up to which the log is chosen.
``mid`` is a message's id. An event's field ``by`` is the number of the event that caused it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol

from consensus.protocol import codec
from consensus.protocol.messages.base import Message
from consensus.protocol.types import NodeId, Slot
from consensus.trace.clock import SYSTEM, Clock
from consensus.trace.message_summary import SLOT_KINDS, SLOT_TAGS, Head, head_of

OPEN_MAX: Final = 64
OPEN_S: Final = 5.0
"""Maximum time that a slot stays open before it is applied."""
AFTER_S: Final = 0.5
"""Maximum time that a slot stays open after it is applied, while messages about it are outstanding."""
SLOTS_PER_S: Final = 50
"""Traffic is light up to this many slots per second.

In light traffic, every slot's events are recorded, but messages only for open slots. In heavier traffic, only
open slots are recorded.
"""
EVENTS_PER_S: Final = 1_500
MIDS_MAX: Final = 1_024


class Tell(Protocol):
    """Records one event for watchers of level ``min_level`` or above.

    Returns the event's number, or 0 if there is no such watcher.
    """

    def __call__(self, kind: str, min_level: int, fields: Mapping[str, Any], ts: int) -> int: ...


class Frame(NamedTuple):
    """Messages that were sent to ``peer`` (if ``sent``) or received from it.

    ``first`` is the number of the first message on the connection.
    """

    ts: int
    sent: bool
    peer: NodeId
    connection: str
    messages: Sequence[Message | bytes]
    first: int

    def heads(self) -> list[tuple[int, Head]]:
        """The summaries of the messages about slots, with their index in the frame."""
        return [(i, head_of(m)) for i, m in enumerate(self.messages) if _is_slot_message(m)]


def _is_slot_message(message: Message | bytes) -> bool:
    # Byte 1 of an encoded message is its type tag.
    return message[1] in SLOT_TAGS if isinstance(message, bytes) else type(message) in SLOT_KINDS


class Open:
    """An open slot. It stores the numbers of its events, which later events may cite as their cause."""

    __slots__ = ("accepted", "applied", "chosen", "chosen_by", "got", "least", "owed", "until_s")

    def __init__(self, least: int, until_s: float) -> None:
        self.least = least
        """The minimum level that a watcher needs in order to receive this slot's events."""
        self.until_s = until_s
        self.got = 0
        """The number of the event in which the Accept was received."""
        self.chosen_by = 0
        """The number of the last receive event that contributed to the slot being chosen."""
        self.accepted = 0
        """The number of the event in which this node accepted the slot."""
        self.chosen = 0
        """The number of the event in which this node learned that the slot is chosen."""
        self.applied = False
        self.owed: set[tuple[str, NodeId]] = set()
        """The messages that a leader has yet to receive, ("accepted", peer), or to send, ("commit", peer)."""

    @property
    def heard(self) -> int:
        """The name of ``chosen_by`` in an earlier release."""
        return self.chosen_by


class SlotTrace:
    """Records the events and messages of one node's open slots.

    Args:
        me, others: this node and the other members of its cluster.
        tell: records an event.
        drop: counts an event above the rate limit; its argument is the event's level.
        clock: the clock for time stamps and limits.
    """

    def __init__(
        self,
        me: NodeId,
        others: tuple[NodeId, ...],
        tell: Tell,
        drop: Callable[[int], None],
        clock: Clock = SYSTEM,
    ) -> None:
        self._clock = clock
        self._wall_us = clock.wall_us
        self.level = -1
        self.open: dict[Slot, Open] = {}
        self._me = me
        self._others = frozenset(others)
        self._report_event = tell
        self._drop = drop
        self._last_frame: tuple[Any, ...] | None = None
        """The last received frame: sender, connection, messages, index of the first one."""
        self._mids: dict[str, int] = {}
        """The ids of recently recorded messages, with the numbers of their events."""
        self._peer_watermark: dict[NodeId, Slot] = dict.fromkeys(others, 0)
        """By peer: the highest watermark in a message from or to it."""
        self._highest_opened: Slot = 0
        self._recorded_watermark: Slot = 0
        """The highest watermark in a recorded event."""
        self._second = 0
        self._slots_this_second = 0
        self._events_this_second = 0
        self.light_traffic = True
        """Whether traffic is light, so that every slot is recorded."""
        self._last_expiry_s = 0.0

    def watched(self, level: int) -> None:
        """Set the highest level among the watchers; -1 means that there is no watcher."""
        self.level = level
        if level < 0:
            self.forget()

    def forget(self) -> None:
        """Close all slots. Call this when the bank is reset or the last watcher has left."""
        self.open.clear()
        self._last_frame = None
        self._mids.clear()
        self._peer_watermark = dict.fromkeys(self._others, 0)
        self._highest_opened = self._recorded_watermark = 0

    # --- messages ------------------------------------------------------------------------

    def sent(self, to: NodeId, connection: str, messages: list[bytes], first: int) -> None:
        """Record the relevant messages of a frame that was sent to ``to``."""
        if self.open and to in self._others:
            self._record_frame(Frame(self._wall_us(), True, to, connection, messages, first))

    def received(self, sender: NodeId, connection: str, messages: list[Message], first: int) -> None:
        """Record the relevant messages of a frame from ``sender``, before the node processes it."""
        self._last_frame = (sender, connection, messages, first)
        if self.open and sender in self._others:
            self._record_frame(Frame(self._wall_us(), False, sender, connection, messages, first))

    def _record_frame(self, frame: Frame) -> None:
        self._close_expired()
        for index, head in frame.heads():
            if self._is_relevant(head, frame.peer):
                self._record_message(frame, index, head)

    def _is_relevant(self, head: Head, peer: NodeId) -> bool:
        """Whether a message is about an open slot, or is the first on this link to report one as chosen."""
        previous = self._peer_watermark[peer]
        reports_open_slot_chosen = False
        if head.watermark > previous:
            self._peer_watermark[peer] = head.watermark
            reports_open_slot_chosen = self._highest_opened > previous and any(
                previous < slot <= head.watermark for slot in self.open
            )
        return reports_open_slot_chosen or head.slot in self.open

    def lost(self, to: NodeId, message: bytes, why: str) -> bool:
        """Record a message that a fault dropped. Returns False if it is not about an open slot."""
        if not self.open or message[1] not in SLOT_TAGS:
            return False
        head = head_of(message)
        entry = self.open.get(head.slot)
        if entry is None:
            return False
        fields = {"mid": "", "to": to, "m": head.name, "bytes": len(message), "why": why, **head.fields()}
        self._record_limited("msg.drop", entry.least, fields, self._clock.wall_us())
        return True

    def was_traced(self, mid: str) -> bool:
        """Whether the message was recorded already."""
        return mid in self._mids

    was_told = was_traced  # its name in the first release

    def _record_message(self, frame: Frame, index: int, head: Head) -> None:
        sent = frame.sent
        sender, receiver = (self._me, frame.peer) if sent else (frame.peer, self._me)
        mid = f"{frame.connection}.{sender}.{receiver}.{frame.first + index}"
        chosen_slots = [entry for slot, entry in self.open.items() if slot <= head.watermark]
        number = self._mids.get(mid)
        if number is None:
            message = frame.messages[index]
            size = len(message) if isinstance(message, bytes) else len(codec.encode(message))
            fields = {"mid": mid, "n": sender, "to": receiver, "m": head.name, "bytes": size, **head.fields()}
            if sent:
                fields["by"] = self._cause_of_sending(head, chosen_slots)
            own_slot = self.open.get(head.slot)
            min_level = min(
                (entry.least for entry in [own_slot, *chosen_slots] if entry is not None), default=1
            )
            number = self._record_limited("msg.send" if sent else "msg.recv", min_level, fields, frame.ts)
            self._mids[mid] = number
            if len(self._mids) > MIDS_MAX:
                del self._mids[next(iter(self._mids))]
        if not sent:
            self._note_causes(frame.peer, head, chosen_slots, number)
        elif head.name == "accept" and head.slot in self.open:
            self.open[head.slot].owed |= {("accepted", frame.peer), ("commit", frame.peer)}
        if sent and chosen_slots:
            for slot in [slot for slot in self.open if slot <= head.watermark]:
                self._close_if_done(slot, ("commit", frame.peer))

    def _note_causes(self, peer: NodeId, head: Head, chosen_slots: list[Open], number: int) -> None:
        """Remember a received message as the cause of later events."""
        for entry in chosen_slots:
            entry.chosen_by = number
        own_slot = self.open.get(head.slot)
        if own_slot is not None and head.name == "accept":
            own_slot.got = number
        elif own_slot is not None:
            own_slot.chosen_by = number
            if head.name == "accepted":
                self._close_if_done(head.slot, ("accepted", peer))

    def _close_if_done(self, slot: Slot, completed: tuple[str, NodeId] | None = None) -> None:
        """Check off the message ``completed``.

        Close the slot if it is applied and no message is outstanding.
        """
        entry = self.open[slot]
        if completed is not None:
            entry.owed.discard(completed)
        if entry.applied and not entry.owed:
            del self.open[slot]

    def _cause_of_sending(self, head: Head, chosen_slots: list[Open]) -> int | None:
        if head.slot in self.open:
            return self.open[head.slot].accepted or None
        return max((entry.chosen for entry in chosen_slots), default=0) or None

    # --- events ------------------------------------------------------------------------------

    def passed(self, slots: int) -> None:
        """Count ``slots`` accepted or applied slots towards the traffic rate."""
        self._slots_this_second += slots
        self._advance_second()

    def on_event(self, kind: str, fields: Mapping[str, Any], everything: bool) -> None:
        """Handle an event in which this node accepted, chose or applied a slot.

        ``everything`` is true if the watchers want every transaction recorded.
        """
        self._advance_second()
        slot: Slot = fields["s"]
        if kind == "paxos.accepted":
            if fields.get("keep"):
                self._open_slot(slot, min_level=0)
            elif self.level > 0 and (fields.get("traced") or (everything and self.light_traffic)):
                self._open_slot(slot, min_level=1)
        if self.light_traffic or self.open:
            self._record_event(kind, fields)

    happened = on_event  # its name in the first release

    def touched(self, slot: Slot, least: int) -> None:
        """Note that ``slot``, which is being applied, contains a transaction traced at level ``least``."""
        entry = self.open.get(slot)
        if entry is not None:
            entry.least = min(entry.least, least)
            entry.until_s = self._clock.steady_s() + AFTER_S

    def _open_slot(self, slot: Slot, min_level: int) -> None:
        """Open ``slot``, and record any messages about it (such as its Accept) in the last frame received."""
        entry = self.open.get(slot)
        if entry is not None:
            entry.least = min(entry.least, min_level)
            return
        self._close_expired()
        if len(self.open) >= OPEN_MAX:
            del self.open[next(iter(self.open))]
        self.open[slot] = Open(min_level, self._clock.steady_s() + OPEN_S)
        self._highest_opened = max(self._highest_opened, slot)
        if self._last_frame is not None and self._last_frame[0] in self._others:
            frame = Frame(self._wall_us(), False, *self._last_frame)
            for index, head in frame.heads():
                if head.slot == slot or head.watermark >= slot:
                    self._record_message(frame, index, head)

    def _record_event(self, kind: str, fields: Mapping[str, Any]) -> None:
        """Record an event if its slot is open or traffic is light."""
        slot: Slot = fields["s"]
        if kind == "paxos.chosen":
            self._record_chosen(slot, fields)
            return
        entry = self.open.get(slot)
        if entry is None and not self.light_traffic:
            return
        cause = None
        if entry is not None:
            cause = (entry.got if kind == "paxos.accepted" else entry.chosen) or None
        event = {**fields, "by": cause, "traced": None}
        number = self._record_limited(kind, entry.least if entry else 1, event, self._wall_us())
        if entry is not None and kind == "paxos.accepted":
            entry.accepted = number
        elif entry is not None:
            entry.until_s = min(entry.until_s, self._clock.steady_s() + AFTER_S)
            entry.applied = True
            self._close_if_done(slot)

    def _record_chosen(self, slot: Slot, fields: Mapping[str, Any]) -> None:
        if slot <= self._recorded_watermark:
            return
        chosen_slots = [entry for s, entry in self.open.items() if self._recorded_watermark < s <= slot]
        if not chosen_slots and not self.light_traffic:
            return
        self._recorded_watermark = slot
        cause = max((entry.chosen_by for entry in chosen_slots), default=0) or None
        min_level = min((entry.least for entry in chosen_slots), default=1)
        number = self._record_limited("paxos.chosen", min_level, {**fields, "by": cause}, self._wall_us())
        for entry in chosen_slots:
            entry.chosen = number

    # --- limits ------------------------------------------------------------------------------

    def _record_limited(self, kind: str, min_level: int, fields: Mapping[str, Any], ts: int) -> int:
        self._advance_second()
        self._events_this_second += 1
        if self._events_this_second > EVENTS_PER_S:
            self._drop(min_level)
            return 0
        return self._report_event(kind, min_level, fields, ts)

    def _advance_second(self) -> None:
        """When a new second has begun, reassess whether traffic is light, and reset the counters."""
        second = int(self._clock.steady_s())
        if second != self._second:
            self.light_traffic = self._slots_this_second <= SLOTS_PER_S * max(1, second - self._second)
            self._slots_this_second = self._events_this_second = 0
            self._second = second

    def _close_expired(self) -> None:
        """Close expired slots, a few times a second."""
        now_s = self._clock.steady_s()
        if now_s - self._last_expiry_s < AFTER_S / 2:
            return
        self._last_expiry_s = now_s
        for slot in [slot for slot, entry in self.open.items() if entry.until_s <= now_s]:
            del self.open[slot]
