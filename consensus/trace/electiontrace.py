"""Traces the messages and events of elections at one node, and links each to its cause.

Elections are rare, so they are not sampled. A node numbers its events, and an event's ``by`` field holds
the number of the event that caused it. :mod:`consensus.trace.events` explains the other fields.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus.protocol import codec
from consensus.protocol.messages.base import Message
from consensus.protocol.types import NodeId
from consensus.trace.clock import SYSTEM, Clock
from consensus.trace.message_summary import Head, head_of
from consensus.trace.slottrace import EventReporter

EVENTS_PER_S: Final = 300
"""The rate limit: further election events in the same second are dropped."""
REMEMBERED_MAX: Final = 32
"""Maximum number of recent events that are remembered as possible causes."""
KINDS: Final = frozenset(("paxos.ballot", "paxos.leader", "timer.fire"))
"""The kinds of election events, other than messages."""
_ALL_WATCHERS: Final = 0


class ElectionTrace:
    """Records one node's part in elections.

    Args:
        tell: called to record an event; it returns the event's number.
        drop: called to count an event that exceeds the rate limit, with that event's level of detail.
        clock: the clock for timestamps and for the rate limit.
    """

    def __init__(
        self, me: NodeId, tell: EventReporter, drop: Callable[[int], None], clock: Clock = SYSTEM
    ) -> None:
        self._clock = clock
        self._me = me
        self._record_event = tell
        self._count_dropped = drop
        self._event_numbers: dict[tuple[str, tuple[int, ...]], int] = {}
        """The numbers of recent events, by (name, ballot), for use as causes.

        The name is "timer" for a timeout, "ballot" for a new ballot, and "leader" for a new leader. A
        received message has a name like "got prepare".
        """
        self._current_second = 0
        self._events_this_second = 0

    def sent(self, peer: NodeId, mid: str, message: bytes) -> None:
        head = head_of(message)  # the message's name, ballot and other traced fields
        cause_names_by_message = {
            "prevote": ("got prevote", "timer"),
            "prepare": ("ballot",),
            "promise": ("ballot", "got prepare"),
            "newview": ("leader",),
        }
        fields = self._message_fields(mid, self._me, peer, head, len(message))
        cause_number = self._find_cause(cause_names_by_message.get(head.name, ()), tuple(head.ballot))
        self._record_within_limit("msg.send", {**fields, "by": cause_number})

    def received(self, peer: NodeId, mid: str, message: Message) -> None:
        head = head_of(message)
        fields = self._message_fields(mid, peer, self._me, head, len(codec.encode(message)))
        number = self._record_within_limit("msg.recv", fields)
        self._remember(f"got {head.name}", tuple(head.ballot), number)

    def lost(self, peer: NodeId, message: bytes, why: str) -> None:
        head = head_of(message)
        fields = self._message_fields("", self._me, peer, head, len(message))
        self._record_within_limit("msg.drop", {**fields, "why": why})

    def on_event(self, kind: str, fields: Mapping[str, Any]) -> None:
        name = kind.partition(".")[2]
        ballot = tuple(fields.get("b", ()))
        cause_number = None
        if kind == "paxos.ballot":
            is_own_ballot = ballot[1] == self._me  # a ballot is (round, node)
            cause_names = ("got prevote", "timer") if is_own_ballot else ("got prepare",)
            cause_number = self._find_cause(cause_names, ballot)
        elif kind == "paxos.leader":
            cause_number = self._find_cause(("got promise", "got newview"), ballot)
        number = self._record_within_limit(kind, {**fields, "by": cause_number})
        if kind == "timer.fire":
            self._remember("timer", (), number)
        else:
            self._remember(name, ballot, number)

    @staticmethod
    def _message_fields(
        mid: str, sender: NodeId, receiver: NodeId, head: Head, size_bytes: int
    ) -> dict[str, Any]:
        return {"mid": mid, "n": sender, "to": receiver, "m": head.name, "bytes": size_bytes, **head.fields()}

    def _find_cause(self, cause_names: tuple[str, ...], ballot: tuple[int, ...]) -> int | None:
        """Try ``cause_names`` in order, and return the number of the first remembered event for ``ballot``.

        A timeout has no ballot, so it matches every ballot.
        """
        for name in cause_names:
            number = self._event_numbers.get((name, () if name == "timer" else ballot))
            if number:
                return number
        return None

    def _remember(self, name: str, ballot: tuple[int, ...], number: int) -> None:
        self._event_numbers.pop((name, ballot), None)  # so that the entry becomes the newest
        self._event_numbers[name, ballot] = number
        if len(self._event_numbers) > REMEMBERED_MAX:
            del self._event_numbers[next(iter(self._event_numbers))]

    def _record_within_limit(self, kind: str, fields: Mapping[str, Any]) -> int:
        """Record an event and return its number, or 0 if it exceeds the rate limit."""
        second = int(self._clock.steady_s())
        if second != self._current_second:
            self._current_second, self._events_this_second = second, 0
        self._events_this_second += 1
        if self._events_this_second > EVENTS_PER_S:
            self._count_dropped(_ALL_WATCHERS)
            return 0
        return self._record_event(kind, _ALL_WATCHERS, fields, self._clock.wall_us())
