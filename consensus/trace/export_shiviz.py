"""Exports a trace recording as a log for ShiViz, a viewer that draws space-time diagrams.

Each event takes two lines: first its description, then its host and vector clock. The hosts are the nodes
and the Django site.

The vector clocks are derived from the recorded messages, not from the nodes' clocks. Without recorded
messages, the events of different hosts are concurrent.
"""

import json
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from typing import Any, Final

from consensus.trace.copy_on_write import State
from consensus.trace.events import TraceError, TraceEvent, node_names
from consensus.trace.narrate import narrate

EVENTS_MAX: Final = 50_000
"""Maximum number of events: ShiViz draws each of them, and this module holds all of them in memory."""
_PREAMBLE: Final = r"(?<event>.*)\n(?<host>\S*) (?<clock>{.*})" + "\n\n"
"""The first two lines of the exported log, which tell ShiViz how to parse the rest.

The first is the regular expression for one event. The second would separate several executions, and is empty.
The expression is ShiViz's default, so the log also works if it is pasted instead of uploaded.
"""
_OMITTED_KINDS: Final = frozenset(("agg", "gap", "ambient", "check"))
"""The kinds of event that the export leaves out, such as aggregated counts.

ShiViz draws each event on the time line of one process, and these belong to no single process.
"""


def export(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    """Yield the entries of the log.

    Raises:
        TraceError: there are no events, or too many for ShiViz.
    """
    exported_events = [event for event in events if event["k"] not in _OMITTED_KINDS]
    if not exported_events:
        raise TraceError("this section has no node events")
    if len(exported_events) > EVENTS_MAX:
        raise TraceError(
            f"{len(exported_events)} events are too many for ShiViz; narrow it down to {EVENTS_MAX}"
        )
    yield _PREAMBLE
    clock_by_host: dict[str, dict[str, int]] = defaultdict(dict)
    clocks_at_send: dict[str, dict[str, int]] = {}
    name_by_node = node_names(header)
    for event in sort_causally(exported_events):
        host = host_of(event, name_by_node)
        clock = clock_by_host[host]
        if event["k"] == "msg.recv":
            for other_host, count in clocks_at_send.get(_message_key(event), {}).items():
                clock[other_host] = max(clock.get(other_host, 0), count)
        clock[host] = clock.get(host, 0) + 1
        if event["k"] == "msg.send":
            clocks_at_send[_message_key(event)] = dict(clock)
        sentence = " ".join((narrate(event) or _fallback_text(event)).split())
        yield f"{sentence}\n{host} {json.dumps(clock)}\n"


def host_of(event: TraceEvent, names: dict[int, str] | None = None) -> str:
    """The name of the host at which an event happened. ``names`` overrides the default names of nodes.

    The host is normally the node ``n``. In a ``msg.recv`` event, however, ``n`` is the sender, and the host
    is the receiver ``to``.
    """
    node = event["to"] if event["k"] == "msg.recv" else event.get("n", 0)
    return (names or {}).get(node) or (f"n{node}" if node else "site")


def sort_causally(events: list[TraceEvent]) -> Iterator[TraceEvent]:
    """Sort the events causally: keep each host's order, and put every send before its receive."""
    queue_by_host: dict[str, deque[TraceEvent]] = defaultdict(deque)
    for event in events:
        queue_by_host[host_of(event)].append(event)
    unsent_keys = {_message_key(event) for event in events if event["k"] == "msg.send"}
    while queue_by_host:
        ready_hosts = [
            host for host, queue in queue_by_host.items() if not _waits_for_send(queue[0], unsent_keys)
        ]
        # Take the earliest event of a ready host. If no host is ready, all hosts wait for each other because
        # events were recorded out of order. In that case, take the earliest event of any host.
        host = min(
            ready_hosts or queue_by_host,
            key=lambda host: (queue_by_host[host][0]["ts"], queue_by_host[host][0]["q"]),
        )
        event = queue_by_host[host].popleft()
        if event["k"] == "msg.send":
            unsent_keys.discard(_message_key(event))
        yield event
        if not queue_by_host[host]:
            del queue_by_host[host]


def _waits_for_send(event: TraceEvent, unsent_keys: set[str]) -> bool:
    return event["k"] == "msg.recv" and _message_key(event) in unsent_keys


def _message_key(event: TraceEvent) -> str:
    """A key that matches a send event with its receive event.

    The message id is not enough, because a message has one send event per traced transaction that it carries.
    """
    return f"{event['mid']} {event.get('tx', '')}"


def _fallback_text(event: TraceEvent) -> str:
    parts = [event["k"]]
    parts += [f"{name} {event[name]}" for name in ("m", "name", "s", "tx") if name in event]
    return " ".join(parts)
