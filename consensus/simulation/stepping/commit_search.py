"""Exhaustive search of every way that a payment between two clusters can run, with the real replica code.

Each cluster has one node, so that only two-phase commit is searched; :mod:`consensus.simulation.exhaustive`
searches Paxos. Messages arrive in any order, late, twice or never. Timeouts expire and processes crash at any
time, within the bounds of :class:`Budget`. The search is breadth first, so it finds a shortest path to a
violation: a state in which one cluster commits the payment and the other cannot.

A node's state depends only on its own events, so each event's effect on it is computed once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from consensus.protocol.codec import encode
from consensus.protocol.types import NodeId
from consensus.simulation.exhaustive import PROGRESS_EVERY, Event, Found
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.small_world import UNHEARD
from consensus.simulation.stepping.cluster import BrokenError
from consensus.simulation.stepping.two_clusters import TwoClusters, check_payment

NAME: Final = "two-clusters"
NODES: Final = (1, 2)


class Budget(NamedTuple):
    """The number of waits and restarts per node. A wait lets ten seconds pass, so that timers expire."""

    waits: int = 1
    restarts: int = 1


BUDGET: Final = Budget()


class Local(NamedTuple):
    """A state of one node.

    ``history`` is the sequence of events by which the search first reached it. ``used`` counts the node's
    waits and restarts. ``payment`` is "open", "prepared" or "committed".
    """

    node: NodeId
    history: tuple[Event, ...]
    used: Budget
    payment: str


class Step(NamedTuple):
    """A transition of one node: the index of its new state, and a bit set of the messages that it sends."""

    local: int
    sent: int


State = tuple[int, int, int]
"""Indexes of both nodes' states, and the sent messages as a bit set."""


class CommitSearch:
    """One search. ``on_progress`` is called with the result so far, every :data:`PROGRESS_EVERY` states."""

    def __init__(
        self, on_progress: Callable[[Found], None] = lambda found: None, budget: Budget = BUDGET
    ) -> None:
        self.found = Found(NAME)
        self.way: list[Event] = []
        """The shortest path to a violation."""
        self._on_progress = on_progress
        self._budget = budget
        self._node_states: list[Local] = []
        self._local_ids: dict[object, int] = {}
        self._step_cache: dict[tuple[int, str, int, bool], Step] = {}
        """Cached transitions, keyed by (node state, event, message, crash)."""
        self._messages: list[Flight] = []
        self._message_ids: dict[tuple[NodeId, NodeId, bytes], int] = {}

    def run(self) -> Found:
        found = self.found
        one, two = (self._intern(node, (), Budget(0, 0)) for node in NODES)
        first: State = (one.local, two.local, one.sent | two.sent)
        predecessors: dict[State, tuple[State, Event] | None] = {first: None}
        queue = deque([first])
        while queue:
            state = queue.popleft()
            found.states += 1
            for message_id, event in self._events(state):
                try:
                    after = self._after(state, message_id, event)
                    found.transitions += after != state
                    if after in predecessors:
                        continue
                    check_payment(*(self._node_states[local_id].payment for local_id in after[:2]))
                except (BrokenError, AssertionError) as error:
                    found.violation = str(error) or "an assertion of the core"
                    self.way = [*_path_to(predecessors, state), event]
                    found.way = list(map(_describe, self.way))
                    return self._summary()
                predecessors[after] = (state, event)
                queue.append(after)
            if found.states % PROGRESS_EVERY == 0:
                self._on_progress(self._summary())
        return self._summary()

    def _summary(self) -> Found:
        self.found.node_states = len(self._node_states)
        self.found.messages = len(self._messages)
        return self.found

    def _events(self, state: State) -> Iterator[tuple[int, Event]]:
        """All events that are possible in a state, each with the index of its message (-1 if it has none)."""
        sent = state[2]
        for local_id in state[:2]:
            node, _, used, _ = self._node_states[local_id]
            may_restart = used.restarts < self._budget.restarts
            crashes = (False, True) if may_restart else (False,)
            for message_id, (source, target, message) in enumerate(self._messages):
                if target == node and (sent >> message_id) & 1:
                    for crash in crashes:
                        yield message_id, Event(node, "message", crash, source, message)
            if used.waits < self._budget.waits:
                yield -1, Event(node, "wait", False)
            if may_restart:
                yield -1, Event(node, "restart", False)

    def _after(self, state: State, message_id: int, event: Event) -> State:
        """The state after ``event``."""
        one, two, sent = state
        local_id = one if event.node == 1 else two
        key = (local_id, event.name, message_id, event.crash)
        step = self._step_cache.get(key)
        if step is None:
            _, history, used, _ = self._node_states[local_id]
            is_restart = event.crash or event.name == "restart"
            used = Budget(used.waits + (event.name == "wait"), used.restarts + is_restart)
            step = self._step_cache[key] = self._intern(event.node, (*history, event), used)
        sent |= step.sent
        return (step.local, two, sent) if event.node == 1 else (one, step.local, sent)

    def _intern(self, node: NodeId, history: tuple[Event, ...], used: Budget) -> Step:
        """Replay ``history`` on ``node``.

        Assign indexes to the resulting state and the last event's messages.
        """
        cluster = _OneNode(node)
        for event in history:
            cluster.leaving = []
            cluster.make(event)
        local_id = self._local_ids.setdefault((node, used, cluster.key()), len(self._node_states))
        if local_id == len(self._node_states):
            self._node_states.append(Local(node, history, used, cluster.payment_state(node)))
        sent = 0
        for flight in cluster.leaving:
            message_key = (flight.source, flight.target, encode(flight.message))
            message_id = self._message_ids.setdefault(message_key, len(self._messages))
            if message_id == len(self._messages):
                self._messages.append(flight)
            sent |= 1 << message_id
        return Step(local_id, sent)


class _OneNode(TwoClusters):
    """Two clusters of which only one node acts. ``leaving`` collects the messages that it sends."""

    def __init__(self, node: NodeId) -> None:
        self.leaving: list[Flight] = []
        self._node = node
        super().__init__(checked=False)

    def make(self, event: Event) -> None:
        if event.message is not None:
            self.receive(Flight(event.source, event.node, event.message), event.crash)
        else:
            getattr(self, event.name)(event.node)

    def _send(self, flight: Flight) -> None:
        if not self._clocks:  # still in the setup
            super()._send(flight)
        elif flight.source == self._node and type(flight.message) not in UNHEARD:
            self.leaving.append(flight)

    def _check(self, node: NodeId) -> None:
        """Do nothing: the search itself compares the two nodes."""

    def key(self) -> tuple[Any, ...]:
        """Identifies the node's state, without clocks."""
        replica = self.replica(self._node)
        log, coordinator, participant = replica.acceptor.log, replica.coordinator, replica.participant
        return (
            replica.acceptor.promised,
            tuple(entry.value for slot in range(log.floor + 1, log.last + 1) if (entry := log.get(slot))),
            replica.machine.state.slot,
            replica.queue.pending,
            tuple(
                (tx, open_tx.attempt_slot, tuple(open_tx.votes)) for tx, open_tx in coordinator._open.items()
            ),
            tuple((tx, tuple(unacked.waiting)) for tx, unacked in coordinator._unacked.items()),
            tuple(participant._proposed.items()),
            tuple(sorted(participant._deciding)),
        )


def _path_to(predecessors: dict[State, tuple[State, Event] | None], state: State) -> list[Event]:
    """The events that lead to ``state``."""
    events: list[Event] = []
    while (predecessor := predecessors[state]) is not None:
        state, event = predecessor
        events.append(event)
    return events[::-1]


def _describe(event: Event) -> str:
    what = event.name
    if event.message is not None:
        what = f"{type(event.message).__name__} from node {event.source}: {event.message}"
    return f"node {event.node}: {what}" + (", then crashes before syncing its disk" if event.crash else "")
