"""Keeps cheap notes on recent migrations, from which the operator command ``held`` makes trace events.

The site wants to show the slowest batch of a redistribution. That batch is known only at the end, so all
batches must be recorded. But full tracing would slow them down. So the node only takes short *notes*, and
turns them into events for the few batches that the site asks for.
"""

import time
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from itertools import count, islice, takewhile
from typing import Any, Final

from msgspec import Struct

from consensus.core.tracing import slot_contents
from consensus.protocol import codec
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import HELD, Accept, Accepted
from consensus.protocol.types import Ballot, NodeId, Slot
from consensus.trace.message_summary import SLOT_KINDS, SLOT_TAGS, decode_head, head_of
from consensus.trace.slot_summary import slot_fields

BYTES_MAX: Final = 8 << 20
NOTE_BYTES: Final = 600
"""The estimated memory size of one note about a migration, not counting any log value that it holds."""
SLOTS_MAX: Final = 2_000
PAGE_EVENTS: Final = 200
"""The most trace events in one reply to the command ``held``, so that the reply fits into a frame."""

type Fields = Mapping[str, Any]


class Note(Struct, gc=False):
    number: int
    time_ns: int
    kind: str
    about: Collection[Slot | str]
    """What the note concerns: some slots, or a migration's batch, as "<source cluster>.<batch number>"."""
    fields: Callable[[], Fields]
    size: int


class HeldTrace:
    def __init__(self, node: NodeId, others: Sequence[NodeId]) -> None:
        self._node, self._others = node, others
        self._numbers = count(1)
        self.clear()

    def clear(self) -> None:
        self._notes: deque[Note] = deque()
        self._size = 0
        self._slots: dict[Slot, Collection[str]] = {}
        """The slots on which notes are taken, in ascending order.

        Each maps to the batches of migrating accounts that made progress when the slot was applied.
        """
        self._last: Slot = 0
        self._watermark: Slot = 0
        self._accepted_with = dict.fromkeys(self._others, 0)
        self._chosen_with = dict.fromkeys(self._others, 0)
        """For each other node, the highest watermark in a noted message between it and this node.

        ``_accepted_with`` likewise has the highest slot of an Accepted message.
        """
        self._awaited: set[NodeId] = set()
        """The peers whose messages must still be examined, since they may concern a slot of a migration.

        A peer stays here until its messages show the last such slot as accepted and as chosen.
        """

    def note(
        self, kind: str, about: Collection[Slot | str], fields: Callable[[], Fields], value_bytes: int = 0
    ) -> None:
        size = NOTE_BYTES + value_bytes
        self._notes.append(Note(next(self._numbers), time.time_ns(), kind, about, fields, size))
        self._size += size
        while self._size > BYTES_MAX:
            self._size -= self._notes.popleft().size

    def page(self, move: str, span_ms: float, after: int) -> tuple[list[dict[str, Any]], int | None]:
        """One page of trace events about the batch ``move``, from the last ``span_ms``.

        The events of recorded slots that cannot be attributed to any batch are included. The second value
        returned is the ``after`` of the next page, or None on the last page.
        """
        wanted = {move, *(slot for slot, moves in self._slots.items() if move in moves or not moves)}
        since_ns = time.time_ns() - 1e6 * span_ms
        recent = takewhile(
            lambda note: note.number > after and note.time_ns >= since_ns, reversed(self._notes)
        )
        own = [note for note in recent if not wanted.isdisjoint(note.about)]
        notes = list(islice(reversed(own), PAGE_EVENTS))
        events = [{"k": note.kind, "ts": note.time_ns // 1_000, **note.fields()} for note in notes]
        return events, notes[-1].number if len(own) > PAGE_EVENTS else None

    # --- slots (``tracing.Holder``) ----------------------------------------------------------

    def accepted(self, slot: Slot, ballot: Ballot, value: bytes) -> None:
        self._hold(slot)
        self.note("paxos.accepted", (slot,), partial(_accepted, slot, ballot, value), len(value))

    def chosen(self, watermark: Slot, ballot: Ballot) -> None:
        if slots := self._slots_between(self._watermark, watermark):
            self.note("paxos.chosen", slots, partial(dict, s=watermark, b=list(ballot)))
        self._watermark = watermark

    def applied(self, slot: Slot, value: bytes, batches: Mapping[str, str]) -> None:
        if slot in self._slots:
            self._slots[slot] = batches
            self.note("paxos.applied", (slot,), partial(_applied, slot, value, batches))

    def _hold(self, slot: Slot) -> None:
        if slot < self._last and slot not in self._slots:
            self._slots = dict(sorted({**self._slots, slot: ()}.items()))
        self._slots.setdefault(slot, ())
        self._last = max(self._last, slot)
        self._awaited.update(self._others)
        if len(self._slots) > SLOTS_MAX:
            del self._slots[next(iter(self._slots))]

    def _slots_between(self, after: Slot, last: Slot) -> list[Slot]:
        return [*filter(last.__ge__, takewhile(after.__lt__, reversed(self._slots)))]

    # --- the messages about them -------------------------------------------------------------

    def sent(self, to: NodeId, connection: str, messages: Sequence[bytes], first: int) -> None:
        if to in self._awaited:
            for index, data in enumerate(messages, first):
                if data[1] in SLOT_TAGS and (slots := self._slots_of(head := decode_head(data), to)):
                    fields = partial(_message, connection, self._node, to, index, head, len(data))
                    self.note("msg.send", slots, fields)

    def received(self, sender: NodeId, connection: str, messages: Sequence[Message], first: int) -> None:
        for message in messages:
            if type(message) is Accept and message.traced & HELD:
                self._hold(message.slot)
        if sender in self._awaited:
            for index, message in enumerate(messages, first):
                if type(message) in SLOT_KINDS and (slots := self._slots_of(message, sender)):
                    fields = partial(_message, connection, sender, self._node, index, message)
                    self.note("msg.recv", slots, fields, len(message.value) if type(message) is Accept else 0)

    def lost(self, to: NodeId, data: bytes, why: str) -> None:
        if to in self._awaited and data[1] in SLOT_TAGS and (head := head_of(data)).slot in self._slots:
            fields = {"mid": "", "to": to, "m": head.name, "bytes": len(data), "why": why, **head.fields()}
            self.note("msg.drop", (head.slot,), fields.copy)

    def _slots_of(self, message: Message, peer: NodeId) -> list[Slot]:
        """Which of the recorded slots ``message``, sent to or received from ``peer``, is about.

        A message is about the slot that it names. It is also about the slots that its watermark announces as
        chosen for the first time between these two nodes.
        """
        slot, watermark = getattr(message, "slot", 0), getattr(message, "watermark", 0)
        slots = [slot] if slot in self._slots else []
        if type(message) is Accepted:
            self._accepted_with[peer] = slot
        elif watermark > self._chosen_with[peer]:
            slots += self._slots_between(self._chosen_with[peer], watermark)
            self._chosen_with[peer] = watermark
        if self._accepted_with[peer] >= self._last <= self._chosen_with[peer]:
            self._awaited.discard(peer)
        return slots


def _accepted(slot: Slot, ballot: Ballot, value: bytes) -> Fields:
    return {"s": slot, "b": list(ballot), **slot_fields(value)}


def _applied(slot: Slot, value: bytes, batches: Mapping[str, str]) -> Fields:
    batch = codec.decode_batch(value)
    return {"s": slot, **slot_contents(batch), **slot_fields(batch), "batches": batches or None}


def _message(
    connection: str, sender: NodeId, to: NodeId, index: int, message: Message, size: int = 0
) -> Fields:
    mid, head, size = (
        f"{connection}.{sender}.{to}.{index}",
        head_of(message),
        size or len(codec.encode(message)),
    )
    return {"mid": mid, "n": sender, "to": to, "m": head.name, "bytes": size, **head.fields()}
