"""Exhaustive search of every way that a payment between two clusters can run, with the real replica code.

Each cluster has one node, so that only two-phase commit is searched; :mod:`consensus.simulation.exhaustive`
searches Paxos. Messages arrive in any order, late, twice or never. Timeouts expire and processes crash at any
time, within the bounds of :class:`Budget`. The search is breadth first, so it finds a shortest path to a
violation: a state in which one cluster has committed the payment and the other can no longer commit it.

A node's state depends only on the events at that node. So the effect of an event on a node state is computed
once and cached. Node states and messages are numbered in the order of their discovery.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from consensus.protocol.codec import encode
from consensus.protocol.types import NodeId
from consensus.sandbox.boards.cluster import BrokenError
from consensus.sandbox.boards.two_clusters import TwoClusters, check_payment
from consensus.sandbox.boards.unwritten_votes import unwritten_votes
from consensus.simulation.exhaustive import PROGRESS_EVERY, Event, Found
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.small_world import OMITTED_MESSAGE_TYPES

NAME: Final = "two-clusters"
NODES: Final = (1, 2)


class Budget(NamedTuple):
    """The waits and restarts that one node may use, or has used.

    A wait lets ten seconds pass, so that timers expire.
    """

    waits: int = 1
    restarts: int = 1


BUDGET: Final = Budget()


class NodeState(NamedTuple):
    """A state of one node.

    ``history`` is the sequence of events that first led the search to this state. ``used`` counts the node's
    waits and restarts. ``payment`` is the result of :meth:`TwoClusters.payment_state`.
    """

    node: NodeId
    history: tuple[Event, ...]
    used: Budget
    payment: str


class Step(NamedTuple):
    """A transition of one node: the id of its new state, and a bit mask of the messages that it sends."""

    node_state_id: int
    sent_mask: int


State = tuple[int, int, int]
"""A state of the whole system: the ids of both nodes' states, and a bit mask of all messages sent so far."""
_NO_MESSAGE: Final = -1
"""The message id of an event that is not the arrival of a message."""


class CommitSearch:
    """One search. ``on_progress`` is called with the result so far, every :data:`PROGRESS_EVERY` states."""

    def __init__(
        self, on_progress: Callable[[Found], None] = lambda result: None, budget: Budget = BUDGET
    ) -> None:
        self.found = Found(NAME)
        self.way: list[Event] = []
        self._on_progress = on_progress
        self._budget = budget
        self._node_states: list[NodeState] = []
        self._node_state_ids: dict[object, int] = {}
        self._step_cache: dict[tuple[int, str, int, bool], Step] = {}
        self._messages: list[Flight] = []
        self._message_ids: dict[tuple[NodeId, NodeId, bytes], int] = {}

    def run(self) -> Found:
        result = self.found
        start_1, start_2 = (self._replay_and_number(node, (), Budget(waits=0, restarts=0)) for node in NODES)
        initial_state: State = (
            start_1.node_state_id,
            start_2.node_state_id,
            start_1.sent_mask | start_2.sent_mask,
        )
        predecessors: dict[State, tuple[State, Event] | None] = {initial_state: None}
        queue = deque([initial_state])
        while queue:
            state = queue.popleft()
            result.states += 1
            for message_id, event in self._possible_events(state):
                try:
                    next_state = self._apply_event(state, message_id, event)
                    if next_state != state:
                        result.transitions += 1
                    if next_state in predecessors:
                        continue
                    state_id_1, state_id_2, _ = next_state
                    check_payment(
                        self._node_states[state_id_1].payment, self._node_states[state_id_2].payment
                    )
                except (BrokenError, AssertionError) as error:
                    result.violation = str(error) or "an assertion of the core"
                    self.way = [*_path_to(predecessors, state), event]
                    result.way = list(map(_describe, self.way))
                    return self._update_result()
                predecessors[next_state] = (state, event)
                queue.append(next_state)
            if result.states % PROGRESS_EVERY == 0:
                self._on_progress(self._update_result())
        return self._update_result()

    def _update_result(self) -> Found:
        self.found.node_states = len(self._node_states)
        self.found.messages = len(self._messages)
        return self.found

    def _possible_events(self, state: State) -> Iterator[tuple[int, Event]]:
        state_id_1, state_id_2, sent_mask = state
        for node_state_id in (state_id_1, state_id_2):
            node, _, used, _ = self._node_states[node_state_id]
            may_restart = used.restarts < self._budget.restarts
            crash_choices = (False, True) if may_restart else (False,)
            for message_id, (source, target, message) in enumerate(self._messages):
                if target == node and (sent_mask >> message_id) & 1:
                    for crash in crash_choices:
                        yield message_id, Event(node, "message", crash, source, message)
            if used.waits < self._budget.waits:
                yield _NO_MESSAGE, Event(node, "wait", crash=False)
            if may_restart:
                yield _NO_MESSAGE, Event(node, "restart", crash=False)

    def _apply_event(self, state: State, message_id: int, event: Event) -> State:
        state_id_1, state_id_2, sent_mask = state
        node_state_id = state_id_1 if event.node == 1 else state_id_2
        cache_key = (node_state_id, event.name, message_id, event.crash)
        step = self._step_cache.get(cache_key)
        if step is None:
            _, history, used, _ = self._node_states[node_state_id]
            is_restart = event.crash or event.name == "restart"
            is_wait = event.name == "wait"
            used = Budget(used.waits + is_wait, used.restarts + is_restart)
            step = self._step_cache[cache_key] = self._replay_and_number(event.node, (*history, event), used)
        sent_mask |= step.sent_mask
        if event.node == 1:
            return (step.node_state_id, state_id_2, sent_mask)
        return (state_id_1, step.node_state_id, sent_mask)

    def _replay_and_number(self, node: NodeId, history: tuple[Event, ...], used: Budget) -> Step:
        """Replay ``history`` on ``node``, and return the transition that the last event makes.

        The resulting state and the last event's messages get ids if they are new.
        """
        cluster = _OneNode(node)
        for event in history:
            cluster.outgoing = []
            cluster.apply(event)
        node_state_id = self._node_state_ids.setdefault((node, used, cluster.key()), len(self._node_states))
        if node_state_id == len(self._node_states):  # a new state
            self._node_states.append(NodeState(node, history, used, cluster.payment_state(node)))
        sent_mask = 0
        for flight in cluster.outgoing:
            message_key = (flight.source, flight.target, encode(flight.message))
            message_id = self._message_ids.setdefault(message_key, len(self._messages))
            if message_id == len(self._messages):  # a new message
                self._messages.append(flight)
            sent_mask |= 1 << message_id
        return Step(node_state_id, sent_mask)


class _OneNode(TwoClusters):
    """Two clusters of which only one node acts. ``outgoing`` collects the messages that it sends."""

    def __init__(self, node: NodeId) -> None:
        self.outgoing: list[Flight] = []
        self._node = node
        super().__init__(checked=False)

    def apply(self, event: Event) -> None:
        if event.message is not None:
            self.receive(Flight(event.source, event.node, event.message), event.crash)
        else:
            getattr(self, event.name)(event.node)  # calls wait() or restart()

    def _send(self, flight: Flight) -> None:
        if not self._clocks:  # still in the setup
            super()._send(flight)
        elif flight.source == self._node and type(flight.message) not in OMITTED_MESSAGE_TYPES:
            self.outgoing.append(flight)

    def _check(self, node: NodeId) -> None:
        """Do nothing: the search itself compares the two nodes."""

    def key(self) -> tuple[Any, ...]:
        """Identifies the node's state, without clocks: its log and its progress in two-phase commit."""
        replica = self.replica(self._node)
        log, coordinator, participant = replica.acceptor.log, replica.coordinator, replica.participant
        return (
            replica.acceptor.promised,
            tuple(entry.value for slot in range(log.truncated + 1, log.last + 1) if (entry := log.get(slot))),
            replica.machine.state.slot,
            replica.queue.pending,
            tuple(
                (tx, open_tx.attempt_slot, tuple(open_tx.votes)) for tx, open_tx in coordinator._open.items()
            ),
            tuple((tx, tuple(unacked.waiting)) for tx, unacked in coordinator._unacked.items()),
            tuple(participant._proposed.items()),
            tuple(sorted(participant._deciding)),
            tuple(unwritten_votes(participant)),
        )


def _path_to(predecessors: dict[State, tuple[State, Event] | None], state: State) -> list[Event]:
    events: list[Event] = []
    while (predecessor := predecessors[state]) is not None:
        state, event = predecessor
        events.append(event)
    return events[::-1]


def _describe(event: Event) -> str:
    description = event.name
    if event.message is not None:
        description = f"{type(event.message).__name__} from node {event.source}: {event.message}"
    if event.crash:
        description += ", then crashes before syncing its disk"
    return f"node {event.node}: {description}"
