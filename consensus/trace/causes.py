"""Sets the ``cause`` field of trace events to the order number (``q``) of the event that led to them.

A node does not know order numbers, because they are assigned when the events of all nodes are merged. So a
node numbers its own events in the field ``ns``, and names a cause by putting that cause's ``ns`` in the field
``by``. The cause of a received message is its send event, if that was reported earlier.
"""

from __future__ import annotations

from typing import Any, Final

REMEMBERED_MIN: Final = 4_000
"""At least this many recent events are remembered as possible causes, and at most twice as many.

That is enough because a cause precedes its effect by milliseconds, and nodes report within a second.
"""


class Causes:
    """Remembers the order numbers of recent events. It tolerates events that are not validated yet."""

    def __init__(self) -> None:
        self._numbers: dict[tuple[Any, ...], int] = {}
        self._older: dict[tuple[Any, ...], int] = {}
        """The previous ``_numbers``.

        Replacing a whole dict is faster than deleting its oldest entries one by one.
        """

    def link(self, event: dict[str, Any]) -> None:
        """Remove the event's ``by`` field, and set ``cause`` if the cause is known.

        The event must have ``q``.
        """
        kind = event.get("k")
        by, mid, node_number = event.pop("by", None), event.get("mid"), event.get("ns")
        cause = None
        if type(by) is int:
            cause = self._number_of(_event_key(event, by))
        elif kind == "msg.recv" and type(mid) is str:
            cause = self._number_of((mid,))
        if cause is not None:
            event["cause"] = cause
        if type(node_number) is int and kind != "agg":
            self._remember(_event_key(event, node_number), event["q"])
        if kind == "msg.send" and type(mid) is str:
            self._remember((mid,), event["q"])

    def _number_of(self, name: tuple[Any, ...]) -> int | None:
        number = self._numbers.get(name)
        return self._older.get(name) if number is None else number

    def _remember(self, name: tuple[Any, ...], number: int) -> None:
        if len(self._numbers) >= REMEMBERED_MIN:
            self._older, self._numbers = self._numbers, {}
        self._numbers[name] = number


def _event_key(event: dict[str, Any], number: int) -> tuple[Any, ...]:
    """A key for an event: the reporting node, the bank's incarnation, and the event's ``ns``."""
    reporter = event.get("to") if event.get("k") == "msg.recv" else event.get("n")
    return str(reporter), str(event.get("inc")), number
