"""Traces the messages and events of elections at one node, and links each to its cause.

Elections are rare, so all of them are traced. A node numbers its events, and an event's ``by`` field holds
the number of the event that caused it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus.protocol import codec
from consensus.protocol.messages.base import Message
from consensus.protocol.types import NodeId
from consensus.trace.clock import SYSTEM, Clock
from consensus.trace.message_summary import Head, head_of
from consensus.trace.slottrace import Tell

EVENTS_PER_S: Final = 300
REMEMBERED_MAX: Final = 32
KINDS: Final = frozenset(("paxos.ballot", "paxos.leader", "timer.fire"))


class ElectionTrace:
    """Records one node's part in elections.

    ``me`` is the node. ``tell`` records an event. ``drop`` counts an event that exceeds the rate limit.
    """

    def __init__(self, me: NodeId, tell: Tell, drop: Callable[[int], None], clock: Clock = SYSTEM) -> None:
        self._clock = clock
        self._me = me
        self._record_event = tell
        self._count_dropped = drop
        self._event_numbers: dict[tuple[str, tuple[int, ...]], int] = {}
        """The numbers of recent events, by (name, ballot), for use as causes.

        A received message has a name like "got prepare".
        """
        self._second = 0
        self._events_this_second = 0

    def sent(self, peer: NodeId, mid: str, message: bytes) -> None:
        """Record an election message that was sent to ``peer``. ``mid`` is its id in the trace."""
        head = head_of(message)  # the message's name, ballot and other traced fields
        causes_by_message = {
            "prevote": ("got prevote", "timer"),
            "prepare": ("ballot",),
            "promise": ("ballot", "got prepare"),
            "newview": ("leader",),
        }
        fields = self._message_fields(mid, self._me, peer, head, len(message))
        by = self._find_cause(head, *causes_by_message.get(head.name, ()))
        self._record("msg.send", {**fields, "by": by})

    def received(self, peer: NodeId, mid: str, message: Message) -> None:
        """Record an election message from ``peer``, before the node processes it."""
        head = head_of(message)
        fields = self._message_fields(mid, peer, self._me, head, len(codec.encode(message)))
        number = self._record("msg.recv", fields)
        self._remember(f"got {head.name}", tuple(head.ballot), number)

    def lost(self, peer: NodeId, message: bytes, why: str) -> None:
        """Record an election message that an injected fault dropped."""
        head = head_of(message)
        self._record("msg.drop", {**self._message_fields("", self._me, peer, head, len(message)), "why": why})

    def on_event(self, kind: str, fields: Mapping[str, Any]) -> None:
        """Record an event of :data:`KINDS`."""
        name = kind.partition(".")[2]
        ballot = tuple(fields.get("b", ()))
        by = None
        if kind == "paxos.ballot":
            is_own_ballot = ballot[1] == self._me
            by = self._find(("got prevote", "timer") if is_own_ballot else ("got prepare",), ballot)
        elif kind == "paxos.leader":
            by = self._find(("got promise", "got newview"), ballot)
        number = self._record(kind, {**fields, "by": by})
        if kind == "timer.fire":
            self._remember("timer", (), number)
        else:
            self._remember(name, ballot, number)

    happened = on_event  # its name in the first release

    @staticmethod
    def _message_fields(mid: str, sender: NodeId, to: NodeId, head: Head, size: int) -> dict[str, Any]:
        return {"mid": mid, "n": sender, "to": to, "m": head.name, "bytes": size, **head.fields()}

    def _find_cause(self, head: Head, *names: str) -> int | None:
        return self._find(names, tuple(head.ballot))

    def _find(self, names: tuple[str, ...], ballot: tuple[int, ...]) -> int | None:
        """The number of the latest event for ``ballot`` with one of ``names``, which are tried in order."""
        for name in names:
            number = self._event_numbers.get((name, () if name == "timer" else ballot))
            if number:
                return number
        return None

    def _remember(self, name: str, ballot: tuple[int, ...], number: int) -> None:
        self._event_numbers.pop((name, ballot), None)  # so that the entry becomes the newest
        self._event_numbers[name, ballot] = number
        if len(self._event_numbers) > REMEMBERED_MAX:
            del self._event_numbers[next(iter(self._event_numbers))]

    def _record(self, kind: str, fields: Mapping[str, Any]) -> int:
        """Record an event and return its number, or 0 if it exceeds the rate limit."""
        second = int(self._clock.steady_s())
        if second != self._second:
            self._second, self._events_this_second = second, 0
        self._events_this_second += 1
        if self._events_this_second > EVENTS_PER_S:
            self._count_dropped(0)
            return 0
        return self._record_event(kind, 0, fields, self._clock.wall_us())
