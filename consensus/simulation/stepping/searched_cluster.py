"""A cluster for the stepping page, with the same initial state and checks as the exhaustive search.

A visitor can therefore replay a path that the search found, and gets the same violation.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from consensus.protocol.messages.client import Open
from consensus.protocol.messages.paxos import Heartbeat
from consensus.protocol.messages.records import AcceptedValue, Record
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, Ballot, NodeId, Slot
from consensus.simulation.invariants import Checker
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.small_invariants import ViolationError, check_chosen, check_node, decide
from consensus.simulation.small_world import Vote
from consensus.simulation.stepping.cluster import BrokenError, MoveError, SteppedCluster
from consensus.simulation.stepping.unchecked import Unchecked


class NodeState(NamedTuple):
    """A node's promise and the values that it considers chosen, after a move."""

    node: NodeId
    promised: Ballot
    chosen: dict[Slot, bytes]


class SearchChecker(Unchecked):
    """Collects votes (synced accepted values). :meth:`moved` checks them after each move."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._votes: list[Vote] = []
        """Votes before the current move."""
        self._new_votes: list[Vote] = []
        self._node_states: dict[NodeId, NodeState] = {}

    def begin(self, replicas: Mapping[NodeId, Any]) -> None:
        """Record the initial votes and node states, before the first move."""
        self._votes, self._new_votes = self._new_votes, []
        for node, replica in replicas.items():
            self.record_state(node, replica)

    def synced(self, node: NodeId, records: list[Record]) -> None:
        self._new_votes += [
            Vote(node, record.slot, record.ballot, record.value)
            for record in records
            if isinstance(record, AcceptedValue)
        ]

    def record_state(self, node: NodeId, replica: Any) -> NodeState:
        """Remember the state of ``node``."""
        log = replica.acceptor.log
        entries = {slot: log.get(slot) for slot in range(log.floor + 1, log.last + 1)}
        chosen = {slot: entry.value for slot, entry in entries.items() if entry is not None and entry.chosen}
        state = self._node_states[node] = NodeState(node, replica.acceptor.promised, chosen)
        return state

    def moved(self, node: NodeId, replica: Any, restarted: bool) -> None:
        """Check the invariants after a move by ``node``.

        Raises:
            ViolationError: it breaks an invariant.
        """
        before, after = self._node_states[node], self.record_state(node, replica)
        new_votes, self._new_votes = self._new_votes, []
        self._votes += new_votes
        check_node(before, after, new_votes, restarted)
        chosen, _ = decide(self._votes, self.majority)
        check_chosen(after, chosen)


class SearchedCluster(SteppedCluster):
    """Begins as the search does: n1 leads, has sent a heartbeat, and has proposed ``asks`` slots."""

    def __init__(self, asks: int, filmed: bool = False) -> None:
        self._slot_count = asks
        self._heartbeats: dict[NodeId, Flight] = {}
        """The last heartbeats before the first move, by target."""
        super().__init__(checked=False, filmed=filmed)

    def make_checker(self, topology: Topology, cluster: Any) -> Checker:
        self._invariants = SearchChecker(topology, cluster, self.whole)
        return self._invariants

    def _open_session(self) -> None:
        """Do nothing: the search makes no payments, so it needs no session for them."""

    def _begin_payment(self) -> None:
        """Make no payment. Like the search, send the heartbeats and fill each slot by opening a session."""
        for flight in self._heartbeats.values():
            self._send(flight)
        for number in range(self._slot_count):
            leader = self.replica(1).leader
            slot = leader.next_slot
            self.request(1, Open(bytes([number]) * 16))
            self._wake_until(1, lambda leader=leader, slot=slot: leader.next_slot > slot)
        self._invariants.begin({node: self.replica(node) for node in self.nodes})

    def _send(self, flight: Flight) -> None:
        in_setup = not self._clocks
        if in_setup and isinstance(flight.message, Heartbeat):
            self._heartbeats[flight.target] = flight
        super()._send(flight)

    def moves(self, node: NodeId) -> list[str]:
        return [move for move in super().moves(node) if not move.startswith("retry")]

    def pay(self, node: NodeId, payer: AccountId, payee: AccountId, amount: int) -> None:
        raise MoveError("The exhaustive search has no payments")

    def end_move(self) -> None:
        node, restarted = self.acting
        try:
            self._invariants.moved(node, self.replica(node), restarted)
        except ViolationError as error:
            text = str(error)
            raise BrokenError(f"{text[0].upper()}{text[1:]}.") from error
