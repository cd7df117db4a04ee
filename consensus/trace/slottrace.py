"""Traces selected log slots at one node, called *open* slots, with their messages and each event's cause.

The trace goes to subscribers, called *watchers*. Each watcher asks for a level of detail, and receives the
events whose minimum level is at most that level. Users' transactions have the minimum level 0. A sample of
the other transactions is also traced, with the minimum level 1.

A slot is *open* while its events and messages are recorded. A slot opens when this node accepts it, if one of
these conditions holds:

* The leader has flagged the Accept as traced, because the slot contains a user's transaction or a sampled
  one. The flag makes all nodes of a cluster record the same slots.
* Traffic is light, and a watcher wants every transaction.

Each recorded event gets a number. A later event names its cause by that number, in the field ``by``.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from consensus.protocol import codec
from consensus.protocol.messages.base import Message
from consensus.protocol.types import NodeId, Slot
from consensus.trace.clock import SYSTEM, Clock
from consensus.trace.message_summary import SLOT_KINDS, SLOT_TAGS, Head, head_of
from consensus.trace.slot_summary import slot_fields

OPEN_MAX: Final = 64
OPEN_S: Final = 5.0
"""Maximum time for which a slot is traced while it has not been applied."""
OPEN_AFTER_APPLY_S: Final = 0.5
"""Maximum time for which an applied slot is still traced, to catch the last messages about it."""
SLOTS_PER_S: Final = 50
"""Traffic counts as *light* up to this many slots per second.

In light traffic, the node records when it accepts, learns and applies any slot. In heavier traffic, it does
so only for the slots that were selected for tracing (*open* slots). Messages are recorded only for open
slots, whatever the traffic.
"""
EVENTS_PER_S: Final = 1_500
"""The most events about slots that a node records in one second. Further ones are dropped."""
MIDS_MAX: Final = 1_024
"""How many message ids are remembered, so that no message is recorded twice."""


class EventReporter(Protocol):
    """Records one event for watchers of level ``min_level`` or above.

    Returns the event's number, or 0 if there is no such watcher.
    """

    def __call__(self, kind: str, min_level: int, fields: Mapping[str, Any], ts: int) -> int: ...


class Frame(NamedTuple):
    """A batch of messages that was sent to ``peer`` (if ``sent`` is true) or received from it.

    The messages on a connection are numbered. ``first`` is the number of this frame's first message.
    """

    ts: int
    sent: bool
    peer: NodeId
    connection: str
    messages: Sequence[Message | bytes]
    first: int

    def heads(self) -> list[tuple[int, Head]]:
        """The summaries of the messages about slots, with their index in the frame."""
        return [
            (index, head_of(message))
            for index, message in enumerate(self.messages)
            if _is_slot_message(message)
        ]


def _is_slot_message(message: Message | bytes) -> bool:
    # Byte 1 of an encoded message is its type tag.
    return message[1] in SLOT_TAGS if isinstance(message, bytes) else type(message) in SLOT_KINDS


class OpenSlot(msgspec.Struct):
    """A log slot that is being traced. Keeps its events' numbers, so that later events can name a cause."""

    min_level: int
    """The lowest level of detail at which a subscriber of the trace receives this slot's events."""
    until_s: float
    """The time on the steady clock at which the slot expires and is closed."""
    accept_received_event: int = 0
    chosen_by: int = 0
    """The number of the trace event to name as the cause when this node learns that the slot is chosen.

    That event is the arrival of the latest acceptance, or of a message that says that the slot is chosen.
    """
    accepted: int = 0
    chosen: int = 0
    applied: bool = False
    outstanding_messages: set[tuple[str, NodeId]] = set()
    """The messages about this slot that are still expected, so that its tracing does not end before them.

    ("accepted", peer) is an Accepted that is yet to be sent to that peer or received from it. ("commit",
    peer) is the notice that the slot is chosen, which is yet to be sent to that peer.
    """


class SlotTrace:
    """Records the events and messages of one node's open slots.

    Args:
        me, others: this node and the other members of its cluster.
        tell: records an event.
        drop: counts an event that was dropped by the rate limit. Its argument is the event's minimum level.
    """

    def __init__(
        self,
        me: NodeId,
        others: tuple[NodeId, ...],
        tell: EventReporter,
        drop: Callable[[int], None],
        clock: Clock = SYSTEM,
    ) -> None:
        self._clock = clock
        self._wall_us = clock.wall_us
        self.level = -1
        """The highest level of detail that any subscriber of the trace wants; -1 if there is none."""
        self.open: dict[Slot, OpenSlot] = {}
        self._me = me
        self._others = frozenset(others)
        self._report_event = tell
        self._count_dropped = drop
        self._last_frame: tuple[Any, ...] | None = None
        """The last received frame: (sender, connection, messages, number of the first message)."""
        self._event_number_by_mid: dict[str, int] = {}
        """The event number of each recently recorded message."""
        self._peer_watermark: dict[NodeId, Slot] = dict.fromkeys(others, 0)
        """For each other node, the highest watermark in any message that was exchanged with it."""
        self._highest_opened_slot: Slot = 0
        self._recorded_watermark: Slot = 0
        """The highest slot that this node has recorded as chosen. Lower ones are not recorded again."""
        self._current_second = 0
        self._slots_this_second = 0
        self._events_this_second = 0
        self.light_traffic = True
        """Whether traffic is light, so that every slot is recorded."""
        self._last_expiry_check_s = 0.0

    def set_watcher_level(self, level: int) -> None:
        """Set the highest level of detail that any subscriber of the trace wants; -1 if there is none."""
        self.level = level
        if level < 0:
            self.forget()

    def forget(self) -> None:
        """Stop tracing all slots. Call this when the bank is reset, or the last subscriber has left."""
        self.open.clear()
        self._last_frame = None
        self._event_number_by_mid.clear()
        self._peer_watermark = dict.fromkeys(self._others, 0)
        self._highest_opened_slot = self._recorded_watermark = 0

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
        """Whether to record a message that was exchanged with ``peer``. Also updates the peer's watermark.

        A message is relevant if it is about an open slot. It is also relevant if its watermark covers an open
        slot that no earlier message between the two nodes has reported as chosen.
        """
        previous_watermark = self._peer_watermark[peer]
        reports_open_slot_chosen = False
        if head.watermark > previous_watermark:
            self._peer_watermark[peer] = head.watermark
            reports_open_slot_chosen = self._highest_opened_slot > previous_watermark and any(
                previous_watermark < slot <= head.watermark for slot in self.open
            )
        return reports_open_slot_chosen or head.slot in self.open

    def lost(self, to: NodeId, message: bytes, why: str) -> bool:
        """Record a message that an injected fault dropped. Returns False if it is not about an open slot."""
        if not self.open or message[1] not in SLOT_TAGS:
            return False
        head = head_of(message)
        open_slot = self.open.get(head.slot)
        if open_slot is None:
            return False
        fields = {"mid": "", "to": to, "m": head.name, "bytes": len(message), "why": why, **head.fields()}
        self._record_within_rate_limit("msg.drop", open_slot.min_level, fields, self._clock.wall_us())
        return True

    def was_traced(self, mid: str) -> bool:
        """Whether the message with the id ``mid`` is among those that were recently recorded in the trace."""
        return mid in self._event_number_by_mid

    def _record_message(self, frame: Frame, index: int, head: Head) -> None:
        """Record message ``index`` of the frame unless it is recorded already, and update the open slots."""
        is_sent = frame.sent
        sender, receiver = (self._me, frame.peer) if is_sent else (frame.peer, self._me)
        mid = f"{frame.connection}.{sender}.{receiver}.{frame.first + index}"
        chosen_slots = [open_slot for slot, open_slot in self.open.items() if slot <= head.watermark]
        event_number = self._event_number_by_mid.get(mid)
        if event_number is None:
            message = frame.messages[index]
            size = len(message) if isinstance(message, bytes) else len(codec.encode(message))
            fields = {"mid": mid, "n": sender, "to": receiver, "m": head.name, "bytes": size, **head.fields()}
            if is_sent:
                fields["by"] = self._cause_of_sending(head, chosen_slots)
            message_slot = self.open.get(head.slot)
            min_level = min(
                (open_slot.min_level for open_slot in [message_slot, *chosen_slots] if open_slot is not None),
                default=1,
            )
            event_number = self._record_within_rate_limit(
                "msg.send" if is_sent else "msg.recv", min_level, fields, frame.ts
            )
            self._event_number_by_mid[mid] = event_number
            if len(self._event_number_by_mid) > MIDS_MAX:
                del self._event_number_by_mid[next(iter(self._event_number_by_mid))]
        if not is_sent:
            self._note_causes(frame.peer, head, chosen_slots, event_number)
        elif head.name == "accept" and head.slot in self.open:
            self.open[head.slot].outstanding_messages |= {("accepted", frame.peer), ("commit", frame.peer)}
        elif head.name == "accepted" and head.slot in self.open:
            self._close_if_done(head.slot, ("accepted", frame.peer))
        if is_sent and chosen_slots:
            for slot in [slot for slot in self.open if slot <= head.watermark]:
                self._close_if_done(slot, ("commit", frame.peer))

    def _note_causes(self, peer: NodeId, head: Head, chosen_slots: list[OpenSlot], event_number: int) -> None:
        """Store the number of the event in which a message arrived, in the traced slots that it concerns.

        Later events of those slots, such as accepting a value or learning that it is chosen, name it as their
        cause.
        """
        for open_slot in chosen_slots:
            open_slot.chosen_by = event_number
        message_slot = self.open.get(head.slot)
        if message_slot is not None and head.name == "accept":
            message_slot.accept_received_event = event_number
            message_slot.outstanding_messages.add(("accepted", peer))  # a slow disk answers after the commit
        elif message_slot is not None:
            message_slot.chosen_by = event_number
            if head.name == "accepted":
                self._close_if_done(head.slot, ("accepted", peer))

    def _close_if_done(self, slot: Slot, completed_message: tuple[str, NodeId] | None = None) -> None:
        """Close the slot if it is applied and no message about it is outstanding.

        ``completed_message``, if given, is first removed from the outstanding messages.
        """
        open_slot = self.open[slot]
        if completed_message is not None:
            open_slot.outstanding_messages.discard(completed_message)
        if open_slot.applied and not open_slot.outstanding_messages:
            del self.open[slot]

    def _cause_of_sending(self, head: Head, chosen_slots: list[OpenSlot]) -> int | None:
        """The number of the event that caused this node to send a message; None if it is not known."""
        if head.slot in self.open:
            return self.open[head.slot].accepted or None
        return max((open_slot.chosen for open_slot in chosen_slots), default=0) or None

    # --- events ------------------------------------------------------------------------------

    def count_slots(self, slots: int) -> None:
        """Add newly accepted or applied ``slots`` to this second's count.

        The count decides whether traffic is light enough to trace every slot.
        """
        self._slots_this_second += slots
        self._advance_second()

    def on_event(self, kind: str, fields: Mapping[str, Any], everything: bool) -> None:
        """Handle an event in which this node accepted, chose or applied a slot.

        ``everything`` is true if the watchers want every transaction recorded.
        """
        self._advance_second()
        slot: Slot = fields["s"]
        if kind == "paxos.accepted":
            if fields.get("keep"):  # the slot contains a user's transaction
                self._open_slot(slot, min_level=0)
            elif self.level > 0 and (fields.get("traced") or (everything and self.light_traffic)):
                self._open_slot(slot, min_level=1)
        if self.light_traffic or self.open:
            self._record_event(kind, fields)

    def note_traced_transaction(self, slot: Slot, least: int) -> None:
        """Note that a slot that is being applied contains a traced transaction.

        ``least`` is the lowest level of detail at which subscribers receive that transaction's events. They
        then receive the slot's events at that level too.
        """
        open_slot = self.open.get(slot)
        if open_slot is not None:
            open_slot.min_level = min(open_slot.min_level, least)
            open_slot.until_s = self._clock.steady_s() + OPEN_AFTER_APPLY_S

    def _open_slot(self, slot: Slot, min_level: int) -> None:
        """Open ``slot``, and record the messages about it that arrived in the last frame.

        These messages, such as the slot's Accept, were skipped on arrival because the slot was not open yet.
        """
        open_slot = self.open.get(slot)
        if open_slot is not None:
            open_slot.min_level = min(open_slot.min_level, min_level)
            return
        self._close_expired()
        if len(self.open) >= OPEN_MAX:
            del self.open[next(iter(self.open))]  # the slot that was opened first
        self.open[slot] = OpenSlot(min_level, self._clock.steady_s() + OPEN_S)
        self._highest_opened_slot = max(self._highest_opened_slot, slot)
        if self._last_frame is None:
            return
        sender, connection, messages, first_number = self._last_frame
        if sender in self._others:
            frame = Frame(self._wall_us(), False, sender, connection, messages, first_number)
            for index, head in frame.heads():
                if head.slot == slot or head.watermark >= slot:
                    self._record_message(frame, index, head)

    def _record_event(self, kind: str, fields: Mapping[str, Any]) -> None:
        """Record that a slot was accepted, chosen or applied, if it is being traced or traffic is light."""
        slot: Slot = fields["s"]
        if kind == "paxos.chosen":
            self._record_chosen(slot, fields)
            return
        open_slot = self.open.get(slot)
        if open_slot is None and not self.light_traffic:
            return
        cause = None
        if open_slot is not None:
            cause = (
                open_slot.accept_received_event if kind == "paxos.accepted" else open_slot.chosen
            ) or None
        event = {**fields, "by": cause, "traced": None}  # the flag "traced" is internal, so clear it
        if (batch := event.pop("batch", None)) is not None:
            event |= slot_fields(batch)
        min_level = open_slot.min_level if open_slot else 1
        event_number = self._record_within_rate_limit(kind, min_level, event, self._wall_us())
        if open_slot is not None and kind == "paxos.accepted":
            open_slot.accepted = event_number
        elif open_slot is not None:  # the kind is "paxos.applied"
            open_slot.until_s = min(open_slot.until_s, self._clock.steady_s() + OPEN_AFTER_APPLY_S)
            open_slot.applied = True
            self._close_if_done(slot)

    def _record_chosen(self, slot: Slot, fields: Mapping[str, Any]) -> None:
        """Record that all slots up to ``slot`` are chosen, if one of them is open or traffic is light."""
        if slot <= self._recorded_watermark:
            return
        chosen_slots = [
            open_slot for s, open_slot in self.open.items() if self._recorded_watermark < s <= slot
        ]
        if not chosen_slots and not self.light_traffic:
            return
        self._recorded_watermark = slot
        cause = max((open_slot.chosen_by for open_slot in chosen_slots), default=0) or None
        min_level = min((open_slot.min_level for open_slot in chosen_slots), default=1)
        event_number = self._record_within_rate_limit(
            "paxos.chosen", min_level, {**fields, "by": cause}, self._wall_us()
        )
        for open_slot in chosen_slots:
            open_slot.chosen = event_number

    # --- limits ------------------------------------------------------------------------------

    def _record_within_rate_limit(self, kind: str, min_level: int, fields: Mapping[str, Any], ts: int) -> int:
        self._advance_second()
        self._events_this_second += 1
        if self._events_this_second > EVENTS_PER_S:
            self._count_dropped(min_level)
            return 0
        return self._report_event(kind, min_level, fields, ts)

    def _advance_second(self) -> None:
        """If a new second has begun, decide from the count of slots whether traffic is light.

        The counts of slots and events then start again from 0.
        """
        second = int(self._clock.steady_s())
        if second != self._current_second:
            elapsed_s = max(1, second - self._current_second)
            self.light_traffic = self._slots_this_second <= SLOTS_PER_S * elapsed_s
            self._slots_this_second = self._events_this_second = 0
            self._current_second = second

    def _close_expired(self) -> None:
        """Stop tracing the slots whose time limit has passed. This checks at most a few times per second."""
        now_s = self._clock.steady_s()
        if now_s - self._last_expiry_check_s < OPEN_AFTER_APPLY_S / 2:
            return
        self._last_expiry_check_s = now_s
        for slot in [slot for slot, open_slot in self.open.items() if open_slot.until_s <= now_s]:
            del self.open[slot]
