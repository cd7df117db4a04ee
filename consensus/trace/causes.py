"""Sets ``cause`` of events: the order number of the event that led to them.

A node refers to the cause of an event by the ``ns`` of one of its own earlier events (field ``by``). The
cause of a received message is its send event, if that was reported earlier.
"""

from __future__ import annotations

from typing import Any, Final

REMEMBERED_MIN: Final = 4_000
"""Minimum number of events that can be causes of later ones; up to twice as many are kept. A cause is
milliseconds old, and nodes report within a second."""


class Causes:
    """Maps the last events to their order numbers. It accepts events that were not validated yet."""

    def __init__(self) -> None:
        self._numbers: dict[tuple[Any, ...], int] = {}
        self._older: dict[tuple[Any, ...], int] = {}
        """The previous dict. Replacing a whole dict is faster than deleting its oldest entries one by one."""

    def link(self, event: dict[str, Any]) -> None:
        """Replace ``by`` of a numbered event by ``cause``, if the cause is known."""
        kind = event.get("k")
        by, mid, own = event.pop("by", None), event.get("mid"), event.get("ns")
        cause = None
        if type(by) is int:
            cause = self._number_of(_name(event, by))
        elif kind == "msg.recv" and type(mid) is str:
            cause = self._number_of((mid,))
        if cause is not None:
            event["cause"] = cause
        if type(own) is int and kind != "agg":
            self._remember(_name(event, own), event["q"])
        if kind == "msg.send" and type(mid) is str:
            self._remember((mid,), event["q"])

    def _number_of(self, name: tuple[Any, ...]) -> int | None:
        number = self._numbers.get(name)
        return self._older.get(name) if number is None else number

    def _remember(self, name: tuple[Any, ...], number: int) -> None:
        if len(self._numbers) >= REMEMBERED_MIN:
            self._older, self._numbers = self._numbers, {}
        self._numbers[name] = number


def _name(event: dict[str, Any], number: int) -> tuple[Any, ...]:
    """The key of an event: the node that reports it, the incarnation and the node's own number."""
    reporter = event.get("to") if event.get("k") == "msg.recv" else event.get("n")
    return str(reporter), str(event.get("inc")), number
