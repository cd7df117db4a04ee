"""Records trace events for the messages between a node and its peers.

Outgoing messages are already encoded when they get here. Their type is identified by their *tag*, which is
the second byte of the encoding. Incoming messages are already decoded, so their class identifies them.
"""

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final, get_args

import msgspec

from consensus.core.tracing import is_traced_batch
from consensus.node.held_trace import HeldTrace
from consensus.node.sampling import kept_ids_in
from consensus.protocol import codec
from consensus.protocol.messages import migration, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.types import KEPT_PREFIX, NodeId
from consensus.protocol.vocabulary import TRACED_NAMES
from consensus.trace.electiontrace import ElectionTrace
from consensus.trace.message_summary import ELECTION_KINDS, ELECTION_TAGS, batch_fields
from consensus.trace.readtrace import ReadTrace
from consensus.trace.slottrace import SlotTrace

_NAME_BY_TAG: Final[dict[Any, str]] = {
    message_type.__struct_config__.tag: name for message_type, name in TRACED_NAMES.items()
}
_TWO_PHASE_BY_TAG: Final = {
    message_type.__struct_config__.tag: message_type
    for message_type in (txn.TxPrepare, txn.TxVote, txn.TxDecision, txn.TxAck)
}
_TWO_PHASE_KINDS: Final = frozenset(_TWO_PHASE_BY_TAG.values())
_MOVE_KINDS: Final = frozenset(get_args(migration.MigrationMessage)) - {migration.MapNews}
_MOVE_TAGS: Final = frozenset(kind.__struct_config__.tag for kind in _MOVE_KINDS)
_INSPECTED_TAGS: Final = ELECTION_TAGS | _TWO_PHASE_BY_TAG.keys() | _MOVE_TAGS
_INSPECTED_KINDS: Final = ELECTION_KINDS | _TWO_PHASE_KINDS | _MOVE_KINDS
"""The classes of the messages that are inspected one by one, even in heavy traffic."""
_HEARTBEAT_TAGS: Final = bytes(tag for tag, name in _NAME_BY_TAG.items() if name == "heartbeat")
_two_phase_decoder: Final = msgspec.msgpack.Decoder(txn.TxnMessage)
_move_decoder: Final = msgspec.msgpack.Decoder(migration.MigrationMessage)


class MessageTrace:
    """Counts messages, and records those that belong to elections, traced slots or kept transactions.

    If a watcher has level 2, every message is recorded.

    Args:
        node: this node's id.
        note: records an event, given its kind, the minimum watcher level, and its fields.
        admit_kept: returns whether the rate limit allows another event of a kept transaction.

    Attributes:
        level: the highest level among the watchers, or -1 if there are none.
        reads: records reads, and the messages that confirm them.
    """

    def __init__(
        self,
        node: NodeId,
        note: Callable[[str, int, Mapping[str, Any]], int],
        admit_kept: Callable[[str], bool],
        slots: SlotTrace,
        elections: ElectionTrace,
        held: HeldTrace,
    ) -> None:
        self.level = -1
        self._node = node
        self._record_event = note
        self._admit_kept = admit_kept
        self._slot_trace = slots
        self._election_trace = elections
        self._held = held
        self.reads = ReadTrace(node, lambda kind, min_level, fields, ts: note(kind, min_level, fields))
        self._tags_by_receiver: dict[NodeId, bytearray] = {}
        """The tags of the messages sent since the last :meth:`take_counts`."""

    @property
    def has_counts(self) -> bool:
        return bool(self._tags_by_receiver)

    @property
    def only_heartbeats(self) -> bool:
        """Whether all messages sent since the last :meth:`take_counts` are heartbeats."""
        # translate() deletes the heartbeats' tags; anything that remains is another message.
        return not any(tags.translate(None, _HEARTBEAT_TAGS) for tags in self._tags_by_receiver.values())

    def take_counts(self) -> dict[str, dict[str, int]]:
        """Counts of the messages sent since the last call, by link ("sender>receiver") and message name."""
        counts_by_link: dict[str, dict[str, int]] = {}
        for to, tags in self._tags_by_receiver.items():
            count_by_name: Counter[str] = Counter()
            for tag, count in Counter(tags).items():
                count_by_name[_NAME_BY_TAG.get(tag, "other")] += count
            counts_by_link[f"{self._node}>{to}"] = dict(count_by_name)
        self._tags_by_receiver.clear()
        return counts_by_link

    def sent(self, to: NodeId, connection: str, messages: list[bytes], first: int) -> None:
        """Trace the messages of one frame that is sent to node ``to``.

        The messages on a connection are numbered consecutively; ``first`` is the index of ``messages[0]``.
        """
        tags = bytes([message[1] for message in messages])
        if self.level >= 1:
            self._tags_by_receiver.setdefault(to, bytearray()).extend(tags)
            self.reads.passed(self._node, to, connection, messages, first)
        needs_inspection = not _INSPECTED_TAGS.isdisjoint(tags)
        recorded_indices = self._inspect_sent(to, connection, messages, first) if needs_inspection else ()
        self._slot_trace.sent(to, connection, messages, first)
        self._held.sent(to, connection, messages, first)
        if self.level >= 2:
            for index, message in enumerate(messages, first):
                if index not in recorded_indices:
                    self._record_at_level_2("msg.send", self._sent_fields(to, connection, index, message))

    def _inspect_sent(
        self, to: NodeId, connection: str, messages: list[bytes], first_index: int
    ) -> Collection[int]:
        """Record the election messages, and kept transactions' 2PC messages. Returns their indices."""
        recorded_indices = set()
        for index, message in enumerate(messages, first_index):
            tag = message[1]
            if tag in ELECTION_TAGS:
                message_id = f"{connection}.{self._node}.{to}.{index}"
                self._election_trace.sent(to, message_id, message)
                recorded_indices.add(index)
            elif tag in _TWO_PHASE_BY_TAG and KEPT_PREFIX in message:
                # A kept transaction's session id starts with KEPT_PREFIX. Searching the encoded bytes for
                # that prefix avoids decoding the other 2PC messages.
                fields = self._sent_fields(to, connection, index, message)
                self._record_for_kept_txs("msg.send", kept_ids_in(_two_phase_decoder.decode(message)), fields)
                recorded_indices.add(index)
            elif tag in _MOVE_TAGS:
                fields = self._sent_fields(to, connection, index, message)
                self._record_for_batches("msg.send", _move_decoder.decode(message), fields)
                recorded_indices.add(index)
        return recorded_indices

    def _sent_fields(self, to: NodeId, connection: str, index: int, message: bytes) -> dict[str, Any]:
        """The trace fields of a sent message. ``mid`` is the message's id and ``m`` is its name."""
        message_id = f"{connection}.{self._node}.{to}.{index}"
        return {"mid": message_id, "to": to, "m": _NAME_BY_TAG.get(message[1], ""), "bytes": len(message)}

    def received(self, sender: NodeId, connection: str, messages: list[Message], first: int) -> None:
        """Trace the messages of one frame from node ``sender``. ``first`` is as in :meth:`sent`."""
        if self.level >= 1:
            self.reads.passed(sender, self._node, connection, messages, first)
        needs_inspection = not _INSPECTED_KINDS.isdisjoint(map(type, messages))
        recorded_indices = (
            self._inspect_received(sender, connection, messages, first) if needs_inspection else ()
        )
        self._slot_trace.received(sender, connection, messages, first)
        self._held.received(sender, connection, messages, first)
        if self.level >= 2:
            for index, message in enumerate(messages, first):
                if index not in recorded_indices:
                    self._record_at_level_2(
                        "msg.recv", self._received_fields(sender, connection, index, message)
                    )

    def _inspect_received(
        self, sender: NodeId, connection: str, messages: list[Message], first_index: int
    ) -> Collection[int]:
        recorded_indices = set()
        for index, message in enumerate(messages, first_index):
            message_type = type(message)
            if message_type in ELECTION_KINDS:
                message_id = f"{connection}.{sender}.{self._node}.{index}"
                self._election_trace.received(sender, message_id, message)
                recorded_indices.add(index)
            elif message_type in _TWO_PHASE_KINDS and (kept_txs := kept_ids_in(message)):
                self._record_for_kept_txs(
                    "msg.recv", kept_txs, self._received_fields(sender, connection, index, message)
                )
                recorded_indices.add(index)
            elif message_type in _MOVE_KINDS:
                fields = self._received_fields(sender, connection, index, message)
                self._record_for_batches("msg.recv", message, fields)
                recorded_indices.add(index)
        return recorded_indices

    def _received_fields(
        self, sender: NodeId, connection: str, index: int, message: Message
    ) -> dict[str, Any]:
        message_id = f"{connection}.{sender}.{self._node}.{index}"
        size_bytes = len(codec.encode(message))
        return {
            "n": sender,
            "mid": message_id,
            "to": self._node,
            "m": TRACED_NAMES.get(type(message), ""),
            "bytes": size_bytes,
        }

    def _record_for_kept_txs(self, event_kind: str, kept_txs: list[str], fields: dict[str, Any]) -> None:
        for tx in kept_txs:
            if self._admit_kept(tx):
                self._record_event(event_kind, 0, {**fields, "tx": tx})

    def _record_for_batches(self, event_kind: str, message: Message, fields: dict[str, Any]) -> None:
        for number, own_fields in batch_fields(message).items():
            is_rollback = isinstance(message, migration.MoveRollback) or own_fields.get("step") == "dropped"
            is_traced = is_rollback or self._slot_trace.light_traffic or is_traced_batch(number)
            event = fields | own_fields
            self._record_event(event_kind, 1 if is_traced else 2, event)
            self._held.note(event_kind, (event["move"],), event.copy)

    def _record_at_level_2(self, event_kind: str, fields: dict[str, Any]) -> None:
        """Record a message for watchers of level 2, unless it is in the trace already."""
        has_trace_name = fields["m"] != ""
        if has_trace_name and not self._slot_trace.was_traced(fields["mid"]):
            self._record_event(event_kind, 2, fields)

    def lost(self, to: NodeId, message: bytes, why: str) -> None:
        """Trace a message to node ``to`` that a simulated link fault has dropped."""
        if self.level < 0:
            return
        self._held.lost(to, message, why)
        tag = message[1]
        fields = {"mid": "", "to": to, "m": _NAME_BY_TAG.get(tag), "bytes": len(message), "why": why}
        if tag in ELECTION_TAGS:
            self._election_trace.lost(to, message, why)
        elif tag in _TWO_PHASE_BY_TAG and KEPT_PREFIX in message:
            self._record_for_kept_txs("msg.drop", kept_ids_in(_two_phase_decoder.decode(message)), fields)
        elif tag in _MOVE_TAGS:
            self._record_for_batches("msg.drop", _move_decoder.decode(message), fields)
        elif not self._slot_trace.lost(to, message, why) and self.level >= 2 and tag in _NAME_BY_TAG:
            self._record_event("msg.drop", 2, fields)
