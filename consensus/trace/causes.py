"""Sets the ``cause`` field of trace events to the order number (``q``) of the event that led to them.

A node does not know order numbers, because they are assigned when the events of all nodes are merged. So a
node numbers its own events in the field ``ns``, and it stores the ``ns`` of an event's cause in the field
``by``. This module translates ``by`` into ``cause``.

An event for a received message needs no ``by``. Its cause is the send event with the same message id
(``mid``), provided that the send event was reported first.
"""

from typing import Any, Final

REMEMBERED_MIN: Final = 4_000
"""At least this many recent events are remembered as possible causes, and at most twice as many.

That is enough because a cause precedes its effect by milliseconds, and nodes report within a second.
"""


class Causes:
    def __init__(self) -> None:
        self._recent_orders: dict[tuple[Any, ...], int] = {}
        self._older_orders: dict[tuple[Any, ...], int] = {}
        """The older half of the remembered events: what ``_recent_orders`` held when it was last full.

        With two dicts, old events are forgotten by dropping a whole dict, which is faster than deleting them
        one by one.
        """

    def link(self, event: dict[str, Any]) -> None:
        """Remove the event's ``by`` field, and set ``cause`` if the cause is known.

        The event must have ``q``. Its other fields may be invalid, because validation may come later.
        """
        kind = event.get("k")
        cause_ns, message_id, own_ns = event.pop("by", None), event.get("mid"), event.get("ns")
        cause = None
        if type(cause_ns) is int:
            cause = self._order_of(_event_key(event, cause_ns))
        elif kind == "msg.recv" and type(message_id) is str:
            cause = self._order_of((message_id,))
        if cause is not None:
            event["cause"] = cause
        if type(own_ns) is int and kind != "agg":
            self._remember(_event_key(event, own_ns), event["q"])
        if kind == "msg.send" and type(message_id) is str:
            self._remember((message_id,), event["q"])

    def _order_of(self, key: tuple[Any, ...]) -> int | None:
        order = self._recent_orders.get(key)
        return self._older_orders.get(key) if order is None else order

    def _remember(self, key: tuple[Any, ...], order: int) -> None:
        if len(self._recent_orders) >= REMEMBERED_MIN:
            self._older_orders, self._recent_orders = self._recent_orders, {}
        self._recent_orders[key] = order


def _event_key(event: dict[str, Any], ns: int) -> tuple[Any, ...]:
    """A key for the event that has the number ``ns`` at the node that reported ``event``.

    Each node numbers its own events, so the key also holds the node and the incarnation.
    """
    reporter = event.get("to") if event.get("k") == "msg.recv" else event.get("n")
    return str(reporter), str(event.get("inc")), ns
