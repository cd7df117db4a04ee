"""Extracts from a Paxos message the fields that a trace shows: ballot, slot and watermark.

The sending node has the message as encoded bytes, and reads the fields from them without copying the proposed
value. The receiving node reads the fields from the decoded message.
"""

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final, NamedTuple

import msgspec

from consensus.protocol.messages import migration, paxos
from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot, Slot
from consensus.protocol.vocabulary import TRACED_NAMES

AGAIN_MAX: Final = 32
"""Maximum number of slots in the field ``again`` of a promise's trace event.

The field lists the slots that the sender has accepted but does not know to be chosen.
"""
_NO_MORE: Final[Mapping[str, Any]] = MappingProxyType({})
type _Summary = tuple[Ballot, Slot, Slot, Mapping[str, Any]]
"""A message's ballot, slot, watermark and further fields: a :class:`Head` without its type's name."""


class Head(NamedTuple):
    """The summary of a message: the fields that a trace shows.

    Attributes:
        name: the type of the message, such as "accept".
        slot: 0 if the message is not about a single slot.
        watermark: 0 if the message reports no chosen slots.
        more: the fields that only this type of message has.
    """

    name: str
    ballot: Ballot
    slot: Slot
    watermark: Slot
    more: Mapping[str, Any] = _NO_MORE

    def fields(self) -> dict[str, Any]:
        """The fields for ``msg.*`` events. For a commit or a heartbeat, the watermark serves as the slot."""
        slot = self.slot or (self.watermark if self.name in WATERMARK_ONLY_MESSAGES else 0)
        ballot = None if self.name in ("catchup", "snapshot") else list(self.ballot)
        common_fields = {"b": ballot, "s": slot or None, "w": self.watermark or None}
        return {**common_fields, **self.more}


class AcceptHead(Message, frozen=True, tag=6):
    """The first fields of an :class:`~consensus.protocol.messages.paxos.Accept`, without its value.

    It has the same type tag as ``Accept``, so an encoded ``Accept`` can be decoded as this class.
    """

    ballot: Ballot
    slot: Slot
    watermark: Slot


decode_head: Final = msgspec.msgpack.Decoder(
    AcceptHead
    | paxos.Accepted
    | paxos.Commit
    | paxos.Heartbeat
    | paxos.PreVote
    | paxos.PreVoteReply
    | paxos.Prepare
    | paxos.Promise
    | paxos.NewViewNotice
    | paxos.Nack
    | paxos.Fetch
    | paxos.Chosen
    | paxos.StateRequest
    | paxos.StateChunk
).decode

WATERMARK_ONLY_MESSAGES: Final = frozenset(("commit", "heartbeat"))
"""Messages that have no slot field, and only report how far the log is chosen."""


def _summarize_promise(message: paxos.Promise) -> _Summary:
    unchosen_slots = [entry.slot for entry in message.entries if not entry.chosen][:AGAIN_MAX]
    return (message.ballot, 0, message.watermark, {"again": unchosen_slots or None})


def _summarize_chosen(message: paxos.Chosen) -> _Summary:
    slots = (
        {"first": message.entries[0].slot, "last": message.entries[-1].slot}
        if message.entries
        else {"checkpoint": message.checkpoint or None}
    )
    return (Ballot(0, 0), 0, message.watermark, slots)


_SLOT_SUMMARIZERS: Final[dict[type[Message], Callable[[Any], _Summary]]] = {
    paxos.Accept: lambda m: (m.ballot, m.slot, m.watermark, _NO_MORE),
    AcceptHead: lambda m: (m.ballot, m.slot, m.watermark, _NO_MORE),
    paxos.Accepted: lambda m: (m.ballot, m.slot, 0, _NO_MORE),
    paxos.Commit: lambda m: (m.ballot, 0, m.watermark, _NO_MORE),
    paxos.Heartbeat: lambda m: (m.ballot, 0, m.watermark, _NO_MORE),
}
_ELECTION_SUMMARIZERS: Final[dict[type[Message], Callable[[Any], _Summary]]] = {
    paxos.PreVote: lambda m: (m.ballot, 0, m.watermark, _NO_MORE),
    paxos.PreVoteReply: lambda m: (m.ballot, 0, 0, {"granted": m.granted}),
    paxos.Prepare: lambda m: (m.ballot, 0, m.watermark, _NO_MORE),
    paxos.Promise: _summarize_promise,
    paxos.NewViewNotice: lambda m: (m.ballot, 0, m.watermark, {"first": m.first, "last": m.last}),
    paxos.Nack: lambda m: (m.ballot, 0, 0, _NO_MORE),
    # Catching up is as rare as an election, and is traced like one. Only the answer has a watermark.
    paxos.Fetch: lambda m: (Ballot(0, 0), 0, 0, {"first": m.first, "last": m.last}),
    paxos.Chosen: _summarize_chosen,
    paxos.StateRequest: lambda m: (Ballot(0, 0), 0, 0, {"chunk": m.index}),
    paxos.StateChunk: lambda m: (Ballot(0, 0), 0, m.slot, {"chunk": m.index, "done": m.last}),
}
_SUMMARIZERS: Final = {**_SLOT_SUMMARIZERS, **_ELECTION_SUMMARIZERS}
_NAMES: Final[dict[type[Message], str]] = {**TRACED_NAMES, AcceptHead: TRACED_NAMES[paxos.Accept]}
SLOT_KINDS: Final = frozenset(_SLOT_SUMMARIZERS)
ELECTION_KINDS: Final = frozenset(_ELECTION_SUMMARIZERS)
# A tag is the number that identifies the class of an encoded message.
SLOT_TAGS: Final = frozenset(kind.__struct_config__.tag for kind in SLOT_KINDS)
ELECTION_TAGS: Final = frozenset(kind.__struct_config__.tag for kind in ELECTION_KINDS)


def batch_fields(message: Message) -> dict[int, dict[str, str]]:
    """The trace fields for a message about migration, by the number of each batch that it concerns.

    They name the batch and, for a reply, the step that it reports. The result is empty for other messages.
    """
    if not isinstance(message, migration.MigrationMessage) or isinstance(message, migration.MapNews):
        return {}
    numbers = message.numbers if isinstance(message, migration.MoveResolve) else [message.number]
    step = migration.STEP_NAMES.get(message.step) if isinstance(message, migration.MoveReply) else None
    return {
        number: {"move": f"{message.source}.{number}", **({"step": step} if step else {})}
        for number in numbers
    }


def head_of(message: Message | bytes) -> Head:
    """Summarize a message of ``SLOT_KINDS`` or ``ELECTION_KINDS``, given decoded or as bytes."""
    decoded = decode_head(message) if isinstance(message, bytes) else message
    return Head(_NAMES[type(decoded)], *_SUMMARIZERS[type(decoded)](decoded))
