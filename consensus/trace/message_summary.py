"""Extracts from a Paxos message the fields that a trace shows: ballot, slot and watermark.

A watermark is the slot up to which the log is known to be chosen. The sender reads the fields from the
encoded bytes, without copying the proposed value. The receiver reads them from the decoded message.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final, NamedTuple

import msgspec

from consensus.protocol.messages import paxos
from consensus.protocol.messages.base import Message
from consensus.protocol.types import Ballot, Slot

AGAIN_MAX: Final = 32
"""Maximum number of slots that a promise's event lists in ``again`` (accepted, but not known as chosen)."""


class Head(NamedTuple):
    """The trace fields of a message.

    ``slot`` is 0 if the message is not about a single slot. ``watermark`` is 0 if the message reports no
    chosen slots. ``more`` holds the fields that only this type of message has.
    """

    name: str
    ballot: Ballot
    slot: Slot
    watermark: Slot
    more: Mapping[str, Any] = MappingProxyType({})

    def fields(self) -> dict[str, Any]:
        """The fields for ``msg.*`` events. The slot of a commit is its watermark."""
        slot = self.slot or (self.watermark if self.name in TELLS_CHOSEN else 0)
        common = {"b": list(self.ballot), "s": slot or None, "w": self.watermark or None}
        return {**common, **self.more}


class AcceptHead(Message, frozen=True, tag=6):
    """The first fields of an :class:`~consensus.protocol.messages.paxos.Accept`, without its value."""

    ballot: Ballot
    slot: Slot
    watermark: Slot


_decode: Final = msgspec.msgpack.Decoder(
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
).decode

TELLS_CHOSEN: Final = frozenset(("commit", "heartbeat"))
"""Messages that have no slot field, and only report how far the log is chosen."""


def _promise(message: paxos.Promise) -> Head:
    unchosen_slots = [value.slot for value in message.entries if not value.chosen][:AGAIN_MAX]
    return Head("promise", message.ballot, 0, message.watermark, {"again": unchosen_slots or None})


def _new_view(message: paxos.NewViewNotice) -> Head:
    more = {"first": message.first, "last": message.last}
    return Head("newview", message.ballot, 0, message.watermark, more)


_SLOT_SUMMARIZERS: Final[dict[type[Message], Callable[[Any], Head]]] = {
    paxos.Accept: lambda m: Head("accept", m.ballot, m.slot, m.watermark),
    AcceptHead: lambda m: Head("accept", m.ballot, m.slot, m.watermark),
    paxos.Accepted: lambda m: Head("accepted", m.ballot, m.slot, 0),
    paxos.Commit: lambda m: Head("commit", m.ballot, 0, m.watermark),
    paxos.Heartbeat: lambda m: Head("heartbeat", m.ballot, 0, m.watermark),
}
_ELECTION_SUMMARIZERS: Final[dict[type[Message], Callable[[Any], Head]]] = {
    paxos.PreVote: lambda m: Head("prevote", m.ballot, 0, m.watermark),
    paxos.PreVoteReply: lambda m: Head("prevote", m.ballot, 0, 0, {"granted": m.granted}),
    paxos.Prepare: lambda m: Head("prepare", m.ballot, 0, m.watermark),
    paxos.Promise: _promise,
    paxos.NewViewNotice: _new_view,
    paxos.Nack: lambda m: Head("nack", m.ballot, 0, 0),
}
_SUMMARIZERS: Final = {**_SLOT_SUMMARIZERS, **_ELECTION_SUMMARIZERS}
SLOT_KINDS: Final = frozenset(_SLOT_SUMMARIZERS)
ELECTION_KINDS: Final = frozenset(_ELECTION_SUMMARIZERS)
SLOT_TAGS: Final = frozenset(kind.__struct_config__.tag for kind in SLOT_KINDS)
ELECTION_TAGS: Final = frozenset(kind.__struct_config__.tag for kind in ELECTION_KINDS)


def head_of(message: Message | bytes) -> Head:
    """Summarize a message of ``SLOT_KINDS`` or ``ELECTION_KINDS``, given decoded or as bytes."""
    decoded = _decode(message) if isinstance(message, bytes) else message
    return _SUMMARIZERS[type(decoded)](decoded)
