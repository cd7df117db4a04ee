r"""Exports to a ShiViz log: two lines per event, with its vector clock.

The log matches ShiViz's default expression, ``(?<event>.*)\n(?<host>\S*) (?<clock>{.*})``. The hosts are the
nodes and ``site``. The vector clocks are derived from the recorded messages, not from the nodes' clocks.
Without recorded messages, the events of different hosts are concurrent.
"""

from __future__ import annotations

import json
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from typing import Any, Final

from consensus.trace.copy_on_write import State
from consensus.trace.events import TraceError, TraceEvent, node_names
from consensus.trace.narrate import narrate

EVENTS_MAX: Final = 50_000
"""Maximum number of events: ShiViz draws each of them, and this module holds all of them in memory."""
_OMITTED_KINDS: Final = frozenset(("agg", "gap", "ambient", "check"))
"""Kinds that are left out, because they do not happen at one host."""


def export(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    """Yield the entries of the log.

    Raises:
        TraceError: there are no events, or too many for ShiViz.
    """
    exported = [event for event in events if event["k"] not in _OMITTED_KINDS]
    if not exported:
        raise TraceError("this section has no node events")
    if len(exported) > EVENTS_MAX:
        raise TraceError(f"{len(exported)} events are too many for ShiViz; narrow it down to {EVENTS_MAX}")
    clocks: dict[str, dict[str, int]] = defaultdict(dict)
    clocks_at_send: dict[str, dict[str, int]] = {}
    names = node_names(header)
    for event in causally(exported):
        host = host_of(event, names)
        clock = clocks[host]
        if event["k"] == "msg.recv":
            for other_host, count in clocks_at_send.get(_message_key(event), {}).items():
                clock[other_host] = max(clock.get(other_host, 0), count)
        clock[host] = clock.get(host, 0) + 1
        if event["k"] == "msg.send":
            clocks_at_send[_message_key(event)] = dict(clock)
        sentence = " ".join((narrate(event) or _fallback_text(event)).split())
        yield f"{sentence}\n{host} {json.dumps(clock)}\n"


def host_of(event: TraceEvent, names: dict[int, str] | None = None) -> str:
    """The host of an event. For ``msg.recv``, that is the receiver, although ``n`` is the sender."""
    node = event["to"] if event["k"] == "msg.recv" else event.get("n", 0)
    return (names or {}).get(node) or (f"n{node}" if node else "site")


def causally(events: list[TraceEvent]) -> Iterator[TraceEvent]:
    """Sort the events causally: keep each host's order, and put every send before its receive."""
    queues: dict[str, deque[TraceEvent]] = defaultdict(deque)
    for event in events:
        queues[host_of(event)].append(event)
    unsent = {_message_key(event) for event in events if event["k"] == "msg.send"}
    while queues:
        ready = [host for host, queue in queues.items() if not _waits_for_send(queue[0], unsent)]
        # If all hosts wait for each other, events were recorded out of order; the earliest one goes first.
        host = min(ready or queues, key=lambda host: (queues[host][0]["ts"], queues[host][0]["q"]))
        event = queues[host].popleft()
        if event["k"] == "msg.send":
            unsent.discard(_message_key(event))
        yield event
        if not queues[host]:
            del queues[host]


def _waits_for_send(event: TraceEvent, unsent: set[str]) -> bool:
    return event["k"] == "msg.recv" and _message_key(event) in unsent


def _message_key(event: TraceEvent) -> str:
    """A key that matches a send with its receive. A message has one event per traced transaction in it."""
    return f"{event['mid']} {event.get('tx', '')}"


def _fallback_text(event: TraceEvent) -> str:
    parts = [event["k"]]
    parts += [f"{name} {event[name]}" for name in ("m", "name", "s", "tx") if name in event]
    return " ".join(parts)
