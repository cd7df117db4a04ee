"""Exhaustive search of every way that a payment between two clusters can run, with the real replica code.

Each cluster has one node, so that only two-phase commit is searched; :mod:`consensus.simulation.exhaustive`
searches Paxos. Messages arrive in any order, late, twice or never. Timeouts expire and processes crash at any
time, within the bounds of :class:`Budget`. The search is breadth first, so it finds a shortest path to a
violation: a state in which one cluster has committed the payment and the other can no longer commit it.

A node's state depends only on the events at that node. So the effect of an event on a node state is computed
once and cached. Node states and messages are numbered in the order of their discovery.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from consensus.protocol.codec import encode
from consensus.protocol.types import NodeId
from consensus.sandbox.boards.cluster import BrokenError
from consensus.sandbox.boards.two_clusters import TwoClusters, check_payment
from consensus.sandbox.boards.unwritten_votes import unwritten_votes
from consensus.simulation.breadth_first import BreadthFirstSearch, Event, Found, Step, bits
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.small_world import OMITTED_MESSAGE_TYPES

NAME: Final = "two-clusters"
NODES: Final = (1, 2)


class Budget(NamedTuple):
    """A number of waits and of restarts: either the search's limit for each node, or what a node has used.

    A *wait* lets ten seconds pass at the node, so that its timers expire.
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


class Transition(NamedTuple):
    """A transition of one node: the id of its new state, and a bit mask of the messages that it sends."""

    node_state_id: int
    sent_mask: int


State = tuple[int, int, int]
"""A state of the whole system: the ids of both nodes' states, and a bit mask of all messages sent so far."""


class CommitSearch(BreadthFirstSearch[State]):
    _violation = BrokenError

    def __init__(self, on_progress: Callable[[Found], None] = lambda result: None) -> None:
        super().__init__(NAME, on_progress)
        self._node_states: list[NodeState] = []
        self._node_state_ids: dict[object, int] = {}
        self._transitions: dict[tuple[int, Step], Transition] = {}
        self._message_ids: dict[tuple[NodeId, NodeId, bytes], int] = {}

    def _first_state(self) -> State:
        start_1, start_2 = (self._replay_and_number(node, (), Budget(waits=0, restarts=0)) for node in NODES)
        return start_1.node_state_id, start_2.node_state_id, start_1.sent_mask | start_2.sent_mask

    def _check(self, state: State, node: NodeId) -> None:
        check_payment(self._node_states[state[0]].payment, self._node_states[state[1]].payment)

    def _possible_steps(self, state: State) -> Iterator[Step]:
        *node_state_ids, sent_mask = state
        for node_state_id in node_state_ids:
            node, _, used, _ = self._node_states[node_state_id]
            may_restart = used.restarts < BUDGET.restarts
            for message_id in bits(sent_mask):
                _, target, _ = self._messages[message_id]
                if target == node:
                    for crash in (False, True) if may_restart else (False,):
                        yield Step(node, message_id, crash)
            if used.waits < BUDGET.waits:
                yield Step(node, "wait", crash=False)
            if may_restart:
                yield Step(node, "restart", crash=False)

    def _after(self, state: State, step: Step) -> State | None:
        state_id_1, state_id_2, sent_mask = state
        key = (state[step.node - 1], step)
        if key not in self._transitions:
            node, history, used, _ = self._node_states[state[step.node - 1]]
            is_restart = step.crash or step.event == "restart"
            used = Budget(used.waits + (step.event == "wait"), used.restarts + is_restart)
            self._transitions[key] = self._replay_and_number(node, (*history, self._as_event(step)), used)
        new_id, sent = self._transitions[key]
        node_state_ids = (new_id, state_id_2) if step.node == 1 else (state_id_1, new_id)
        then = (*node_state_ids, sent_mask | sent)
        return None if then == state else then

    def _replay_and_number(self, node: NodeId, history: tuple[Event, ...], used: Budget) -> Transition:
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
        self.found.node_states, self.found.messages = len(self._node_states), len(self._messages)
        return Transition(node_state_id, sent_mask)


class _OneNode(TwoClusters):
    """Simulates one of the search's two nodes alone, to compute how an event changes that node's state.

    The messages that the node sends are collected in ``outgoing``, and are not delivered.
    """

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
        """Skip the check after each step: the search finds violations by comparing both nodes' states."""

    def key(self) -> tuple[Any, ...]:
        """A key by which the search recognizes a state of the node that it has seen before.

        The key covers the node's log and its progress in two-phase commit, but not its clock.
        """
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
