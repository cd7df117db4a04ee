"""Visits every state of a small system breadth first, so that it finds a shortest path to a violation."""

from abc import ABC, abstractmethod
from array import array
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from typing import Final, NamedTuple

import msgspec

from consensus.protocol.messages.base import Message
from consensus.protocol.types import NodeId

PROGRESS_EVERY: Final = 10_000


class Found(msgspec.Struct):
    """The result of a search. ``violation`` is the broken invariant, if any; ``way`` is the path to it."""

    scope: str
    states: int = 0
    transitions: int = 0
    node_states: int = 0
    messages: int = 0
    chosen: int = 0
    """A statistic: how many distinct sets of votes had a slot whose value was chosen in two ballots.

    That is legal, and shows that the search has covered a new leader that proposes a chosen value again.
    """
    violation: str = ""
    way: list[str] = []


class Step(NamedTuple):
    """One step of a node.

    ``event`` is the id of an arriving message, or the name of what the node does, such as "restart". If
    ``crash`` is set, the node crashes before the step's records reach its disk.
    """

    node: NodeId
    event: int | str
    crash: bool


class Event(NamedTuple):
    """A :class:`Step` on the path to a violation. For an arrival, it has the message and its sender."""

    node: NodeId
    name: str
    crash: bool
    source: NodeId = 0
    message: Message | None = None

    def __str__(self) -> str:
        text = self.name
        if self.message is not None:
            text = f"{type(self.message).__name__} from node {self.source}: {self.message}"
        return f"node {self.node}: {text}{', then crashes before syncing its disk' if self.crash else ''}"


class BreadthFirstSearch[State: Hashable](ABC):
    """Base class for a breadth-first search of all states of a system, which looks for a broken invariant.

    ``on_progress`` is called with the result so far, every :data:`PROGRESS_EVERY` states.
    """

    _violation: type[Exception]
    """What :meth:`_after` and :meth:`_check` raise for a broken invariant."""

    def __init__(self, name: str, on_progress: Callable[[Found], None]) -> None:
        self.found = Found(name)
        self.way: list[Event] = []
        self._on_progress = on_progress
        self._messages: list[tuple[NodeId, NodeId, Message]] = []
        """The source, target and content of each message, by its id."""

    @abstractmethod
    def _first_state(self) -> State: ...

    @abstractmethod
    def _possible_steps(self, state: State) -> Iterator[Step]: ...

    @abstractmethod
    def _after(self, state: State, step: Step) -> State | None:
        """The state after ``step``; None if the step changes nothing."""

    @abstractmethod
    def _check(self, state: State, node: NodeId) -> None:
        """Check a new state, to which a step of ``node`` has led."""

    def _key(self, state: State) -> Hashable:
        """The key under which ``state`` is remembered as visited. States with equal keys count as one."""
        return state

    def run(self) -> Found:
        found, first = self.found, self._first_state()
        seen, queue = {self._key(first)}, deque([first])
        # For each state, in the order of visits: its predecessor, and the id of the step between the two.
        predecessors, arrivals = array("L", [0]), array("L", [0])
        step_ids: dict[Step, int] = {}
        while queue:
            state, visit = queue.popleft(), found.states
            found.states += 1
            for step in self._possible_steps(state):
                try:
                    if (then := self._after(state, step)) is None:
                        continue
                    found.transitions += 1
                    if (key := self._key(then)) in seen:
                        continue
                    self._check(then, step.node)
                except (self._violation, AssertionError) as error:
                    found.violation = str(error) or "an assertion of the core"
                    self.way, steps = [self._as_event(step)], list(step_ids)
                    while visit:
                        self.way.insert(0, self._as_event(steps[arrivals[visit]]))
                        visit = predecessors[visit]
                    found.way = list(map(str, self.way))
                    return found
                seen.add(key)
                predecessors.append(visit)
                arrivals.append(step_ids.setdefault(step, len(step_ids)))
                queue.append(then)
            if found.states % PROGRESS_EVERY == 0:
                self._on_progress(found)
        return found

    def _as_event(self, step: Step) -> Event:
        if isinstance(step.event, int):
            source, _, message = self._messages[step.event]
            return Event(step.node, "message", step.crash, source, message)
        return Event(step.node, step.event, step.crash)


def bits(mask: int) -> Iterator[int]:
    while mask:
        bit = mask & -mask  # the lowest bit that is set
        mask ^= bit
        yield bit.bit_length() - 1
