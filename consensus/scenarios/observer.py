"""Collects the nodes' trace events while a scenario runs.

:mod:`consensus.scenarios.questions` uses the events about elections, votes and decisions to explain answers.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final

from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId
from consensus.scenarios.recording import Watcher
from consensus.trace.narrate import narrate

HZ: Final = 20.0
LEVEL: Final = 0
"""The telemetry level. Level 0 reports elections, and transactions for which the client requests a trace."""
EVENTS_MAX: Final = 5_000
POLL_S: Final = 0.02

type Event = dict[str, Any]


class ScenarioObserver(Watcher):
    def __init__(self, topology: Topology, secret: str) -> None:
        super().__init__(topology, secret, "observer", HZ, LEVEL)
        self._events: deque[Event] = deque(maxlen=EVENTS_MAX)

    def add_event(self, kind: str, **fields: Any) -> None:
        """Ignore the report that a connection to a node has opened or closed. No explanation needs it."""

    def add_report(self, node: NodeId, status: dict[str, Any], events: list[Event]) -> None:
        self._events.extend(events)

    async def until(self, since_us: int, predicate: Callable[[Event], bool], timeout_s: float) -> list[Event]:
        """Wait until an event satisfies ``predicate``, or time out. Returns all events since ``since_us``."""
        deadline = asyncio.get_running_loop().time() + timeout_s
        while True:
            events = [event for event in self._events if event["ts"] >= since_us]
            if any(map(predicate, events)) or asyncio.get_running_loop().time() > deadline:
                return sorted(events, key=lambda event: event["ts"])
            await asyncio.sleep(POLL_S)


def sentences(events: Iterable[Event]) -> str:
    distinct_sentences = dict.fromkeys(sentence for event in events if (sentence := narrate(event)))
    return " ".join(f"{sentence}." for sentence in distinct_sentences)
