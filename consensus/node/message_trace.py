"""Trace events of the messages between a node and its peers.

A *watcher* is an operator connection that receives telemetry; its *level* (0 to 2) selects the detail. A
*kept* transaction is always traced, whether or not it is in the sample. A *tag* is the number that identifies
a message's type, and is the second byte of the encoded message.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

import msgspec

from consensus.node.sampling import kept_in
from consensus.protocol import codec
from consensus.protocol.messages import migration, paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.types import KEPT_PREFIX, NodeId
from consensus.trace.electiontrace import ElectionTrace
from consensus.trace.message_summary import ELECTION_KINDS, ELECTION_TAGS
from consensus.trace.slottrace import SlotTrace

_NAME_BY_TYPE: Final = {**paxos.TRACE_NAMES, **txn.TRACE_NAMES, **migration.TRACE_NAMES}
_NAME_BY_TAG: Final[dict[Any, str]] = {
    kind.__struct_config__.tag: name for kind, name in _NAME_BY_TYPE.items()
}
_TWO_PHASE_BY_TAG: Final = {
    kind.__struct_config__.tag: kind for kind in (txn.TxPrepare, txn.TxVote, txn.TxDecision, txn.TxAck)
}
_TWO_PHASE_KINDS: Final = frozenset(_TWO_PHASE_BY_TAG.values())
_INSPECTED_TAGS: Final = ELECTION_TAGS | _TWO_PHASE_BY_TAG.keys()
_INSPECTED_KINDS: Final = ELECTION_KINDS | _TWO_PHASE_KINDS
"""Messages that are inspected one by one, even in heavy traffic."""
_HEARTBEAT_TAGS: Final = bytes(tag for tag, name in _NAME_BY_TAG.items() if name == "heartbeat")
_two_phase_decoder: Final = msgspec.msgpack.Decoder(txn.TxnMessage)


class MessageTrace:
    """Counts messages, and records those of elections, traced slots and kept transactions.

    At level 2, it records every message.

    Args:
        node: this node.
        note: records an event, given its kind, the minimum watcher level, and its fields.
        admit_kept: returns whether the rate limit allows another event of a kept transaction.
        slots, elections: record the messages of traced slots and of elections.

    Attributes:
        level: the highest level of a watcher, -1 without watchers.
    """

    def __init__(
        self,
        node: NodeId,
        note: Callable[[str, int, Mapping[str, Any]], int],
        admit_kept: Callable[[str], bool],
        slots: SlotTrace,
        elections: ElectionTrace,
    ) -> None:
        self.level = -1
        self._node = node
        self._note = note
        self._admit_kept = admit_kept
        self._slots = slots
        self._elections = elections
        self._tags: dict[NodeId, bytearray] = {}
        """Tags of the messages since the last :meth:`take_counts`, by receiver."""

    @property
    def has_counts(self) -> bool:
        """Whether messages were sent since the last :meth:`take_counts`."""
        return bool(self._tags)

    @property
    def only_heartbeats(self) -> bool:
        """Whether all messages sent since the last :meth:`take_counts` are heartbeats."""
        # translate() deletes the heartbeats' tags; anything that remains is another message.
        return not any(tags.translate(None, _HEARTBEAT_TAGS) for tags in self._tags.values())

    def take_counts(self) -> dict[str, dict[str, int]]:
        """Counts of the messages sent since the last call, by link and message name."""
        links: dict[str, dict[str, int]] = {}
        for to, tags in self._tags.items():
            by_name: Counter[str] = Counter()
            for tag, count in Counter(tags).items():
                by_name[_NAME_BY_TAG.get(tag, "other")] += count
            links[f"{self._node}>{to}"] = dict(by_name)
        self._tags.clear()
        return links

    def sent(self, to: NodeId, connection: str, messages: list[bytes], first: int) -> None:
        """Trace a frame sent to ``to``. ``first`` is the index of its first message on ``connection``."""
        tags = bytes([message[1] for message in messages])
        if self.level >= 1:
            self._tags.setdefault(to, bytearray()).extend(tags)
        recorded = (
            () if _INSPECTED_TAGS.isdisjoint(tags) else self._inspect_sent(to, connection, messages, first)
        )
        self._slots.sent(to, connection, messages, first)
        if self.level >= 2:
            for index, message in enumerate(messages, first):
                if index not in recorded:
                    self._record_at_level_2("msg.send", self._sent_fields(to, connection, index, message))

    def _inspect_sent(
        self, to: NodeId, connection: str, messages: list[bytes], first: int
    ) -> Collection[int]:
        """Record sent election messages and 2PC messages of kept transactions; returns their indices."""
        recorded = set()
        for index, message in enumerate(messages, first):
            tag = message[1]
            if tag in ELECTION_TAGS:
                self._elections.sent(to, f"{connection}.{self._node}.{to}.{index}", message)
                recorded.add(index)
            elif tag in _TWO_PHASE_BY_TAG and KEPT_PREFIX in message:
                fields = self._sent_fields(to, connection, index, message)
                self._record_kept("msg.send", kept_in(_two_phase_decoder.decode(message)), fields)
                recorded.add(index)
        return recorded

    def _sent_fields(self, to: NodeId, connection: str, index: int, message: bytes) -> dict[str, Any]:
        message_id = f"{connection}.{self._node}.{to}.{index}"
        return {"mid": message_id, "to": to, "m": _NAME_BY_TAG.get(message[1], ""), "bytes": len(message)}

    def received(self, sender: NodeId, connection: str, messages: list[Message], first: int) -> None:
        """Trace a frame from ``sender``. ``first`` is the index of its first message on ``connection``."""
        needs_inspection = not _INSPECTED_KINDS.isdisjoint(map(type, messages))
        recorded = self._inspect_received(sender, connection, messages, first) if needs_inspection else ()
        self._slots.received(sender, connection, messages, first)
        if self.level >= 2:
            for index, message in enumerate(messages, first):
                if index not in recorded:
                    self._record_at_level_2(
                        "msg.recv", self._received_fields(sender, connection, index, message)
                    )

    def _inspect_received(
        self, sender: NodeId, connection: str, messages: list[Message], first: int
    ) -> Collection[int]:
        """Record received election messages and 2PC messages of kept transactions; returns their indices."""
        recorded = set()
        for index, message in enumerate(messages, first):
            kind = type(message)
            if kind in ELECTION_KINDS:
                self._elections.received(sender, f"{connection}.{sender}.{self._node}.{index}", message)
                recorded.add(index)
            elif kind in _TWO_PHASE_KINDS and (kept := kept_in(message)):
                self._record_kept("msg.recv", kept, self._received_fields(sender, connection, index, message))
                recorded.add(index)
        return recorded

    def _received_fields(
        self, sender: NodeId, connection: str, index: int, message: Message
    ) -> dict[str, Any]:
        message_id = f"{connection}.{sender}.{self._node}.{index}"
        size = len(codec.encode(message))
        return {
            "n": sender,
            "mid": message_id,
            "to": self._node,
            "m": _NAME_BY_TYPE.get(type(message), ""),
            "bytes": size,
        }

    def _record_kept(self, kind: str, kept: list[str], fields: dict[str, Any]) -> None:
        """Record a message once for each kept transaction in it."""
        for tx in kept:
            if self._admit_kept(tx):
                self._note(kind, 0, {**fields, "tx": tx})

    def _record_at_level_2(self, kind: str, fields: dict[str, Any]) -> None:
        """Record a message for watchers of level 2, unless it is in the trace already."""
        has_trace_name = fields["m"] != ""
        if has_trace_name and not self._slots.was_traced(fields["mid"]):
            self._note(kind, 2, fields)

    def lost(self, to: NodeId, message: bytes, why: str) -> None:
        """Trace a message to ``to`` that a simulated link fault has dropped."""
        if self.level < 0:
            return
        if message[1] in ELECTION_TAGS:
            self._elections.lost(to, message, why)
        elif not self._slots.lost(to, message, why) and self.level >= 2:
            name = _NAME_BY_TAG.get(message[1])
            if name is not None:
                self._note("msg.drop", 2, {"mid": "", "to": to, "m": name, "bytes": len(message), "why": why})
