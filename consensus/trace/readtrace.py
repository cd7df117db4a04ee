"""Traces a sample of the reads at one node, and the heartbeats and other messages that those reads wait for.

A read has no log slot and no session, so the other nodes cannot tell which messages belong to a traced read.
Each node therefore records the first few reads and the first few such messages of each second. While reads
are rare, that covers all of them.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from consensus.protocol import codec
from consensus.protocol.messages import paxos
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Level, Read, ReadRefused, ReadReplies, Refusal, Status
from consensus.protocol.types import NodeId
from consensus.protocol.vocabulary import MESSAGES, READ_MESSAGES
from consensus.trace.clock import SYSTEM
from consensus.trace.slottrace import EventReporter

READS_PER_S: Final = 5
MESSAGES_PER_S: Final = 60
ACCOUNTS_MAX: Final = 8
WAITING_MAX: Final = 64
"""Maximum number of unanswered reads that are remembered; the oldest is forgotten first.

A limit is needed because a read whose client has gone is never answered.
"""
_LEVEL: Final = 1
_NAMES: Final[dict[type[Message], str]] = {
    **{kind: words.type for kind, words in READ_MESSAGES.items()},
    **{kind: MESSAGES[kind].type for kind in (paxos.IndexQuery, paxos.IndexReply)},
}
_TAGS: Final = frozenset(kind.__struct_config__.tag for kind in _NAMES)
_decode: Final = msgspec.msgpack.Decoder(
    paxos.Heartbeat | paxos.HeartbeatAck | paxos.IndexQuery | paxos.IndexReply
).decode
_LEVEL_NAMES: Final = {int(level): level.name.lower() for level in Level}


class ReadTrace:
    """Records one node's reads and their messages.

    Use it only while a subscriber of the trace asks for detail level 1 or above.
    """

    def __init__(self, me: NodeId, tell: EventReporter) -> None:
        self._me = me
        self._tell = tell
        self._waiting: dict[tuple[int, int], tuple[str, int]] = {}
        """The id and arrival time of each unanswered read, by connection and request."""
        self._urgent_round = 0
        """The number of the last round of heartbeats that the leader sent because reads were waiting.

        Heartbeats of other rounds, and their acknowledgements, are not traced here.
        """
        self._second = 0
        self._counts: Counter[str] = Counter()

    def asked(self, connection: int, message: Read) -> None:
        for item in message.items[: self._room("reads", READS_PER_S)]:
            key = (connection, item.request)
            if key in self._waiting or item.level not in _LEVEL_NAMES:
                continue
            if len(self._waiting) >= WAITING_MAX:
                del self._waiting[next(iter(self._waiting))]
            self._counts["reads"] += 1
            read, now_us = f"{self._me}.{connection}.{item.request}", SYSTEM.wall_us()
            self._waiting[key] = (read, now_us)
            accounts = list(item.accounts[:ACCOUNTS_MAX])
            fields = {"read": read, "accounts": accounts, "level": _LEVEL_NAMES[item.level]}
            self._tell("read.ask", _LEVEL, fields, now_us)

    def answered(self, connection: int, message: ReadReplies | ReadRefused) -> None:
        if not self._waiting:
            return
        if isinstance(message, ReadRefused):
            reason = Refusal(message.reason) if message.reason > 0 else Status(-message.reason)
            for request in message.requests:
                self._reply((connection, request), outcome="refused", why=reason.name.lower())
            return
        for result in message.results:
            if (key := (connection, result.request)) in self._waiting:
                balances = list(result.values[1::2][:ACCOUNTS_MAX])
                self._reply(key, outcome="answered", balances=balances, applied=result.slot)

    def _reply(self, key: tuple[int, int], **fields: Any) -> None:
        if key in self._waiting:
            (read, asked_us), now_us = self._waiting.pop(key), SYSTEM.wall_us()
            self._tell(
                "read.reply", _LEVEL, {"read": read, "ms": (now_us - asked_us) / 1e3, **fields}, now_us
            )

    def passed(
        self, sender: NodeId, to: NodeId, connection: str, messages: Sequence[Message | bytes], first: int
    ) -> None:
        """Record those of ``messages`` that confirm a read, such as a heartbeat that a read waits for.

        Sent messages are given as bytes, and received ones decoded. ``first`` is the first one's sequence
        number.
        """
        for index, given in enumerate(messages, first):
            if not (given[1] in _TAGS if isinstance(given, bytes) else type(given) in _NAMES):
                continue
            if not self._room("messages", MESSAGES_PER_S):
                return
            message = _decode(given) if isinstance(given, bytes) else given
            fields: dict[str, Any] = {"n": sender, "to": to, "m": _NAMES[type(message)]}
            if isinstance(message, paxos.Heartbeat) and message.ask and message.urgent:
                self._urgent_round = message.round
            if isinstance(message, paxos.Heartbeat | paxos.HeartbeatAck):
                if message.round != self._urgent_round:
                    continue
                fields["round"] = message.round
            self._counts["messages"] += 1
            # The same heartbeat may be recorded for a slot too, so this record has an id of its own.
            fields |= {"mid": f"{connection}.{sender}.{to}.{index}.read", "bytes": len(codec.encode(message))}
            self._tell("msg.send" if sender == self._me else "msg.recv", _LEVEL, fields, 0)

    def _room(self, name: str, limit: int) -> int:
        second = int(SYSTEM.steady_s())
        if second != self._second:
            self._second = second
            self._counts.clear()
        return max(0, limit - self._counts[name])
