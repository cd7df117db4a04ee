"""A cluster with the same initial state and checks as the exhaustive search for Paxos violations.

On it, a visitor of the stepping page replays the moves that the search found, and gets the same violation.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from consensus.protocol.messages.client import Open
from consensus.protocol.messages.paxos import Heartbeat
from consensus.protocol.messages.records import AcceptedValue, Record
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, Ballot, NodeId, Slot
from consensus.sandbox.boards.cluster import BrokenError, MoveError, SteppedCluster, Unchecked
from consensus.simulation.invariants import Checker
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.small_world import (
    ViolationError,
    Vote,
    check_chosen,
    check_node,
    find_chosen_values,
)


class NodeState(NamedTuple):
    node: NodeId
    promised: Ballot
    chosen: dict[Slot, bytes]


class SearchChecker(Unchecked):
    """A checker that applies the invariants of the exhaustive Paxos search, once after each move.

    For :meth:`check_move`, it collects *votes*: accepted values that a node has synced to its disk.
    """

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._checked_votes: list[Vote] = []
        self._new_votes: list[Vote] = []
        self._node_states: dict[NodeId, NodeState] = {}

    def record_initial_state(self, replicas: Mapping[NodeId, Any]) -> None:
        self._checked_votes, self._new_votes = self._new_votes, []
        for node, replica in replicas.items():
            self.record_state(node, replica)

    def synced(self, node: NodeId, records: list[Record]) -> None:
        super().synced(node, records)
        self._new_votes += [
            Vote(node, record.slot, record.ballot, record.value)
            for record in records
            if isinstance(record, AcceptedValue)
        ]

    def record_state(self, node: NodeId, replica: Any) -> NodeState:
        log = replica.acceptor.log
        entries = {slot: log.get(slot) for slot in range(log.truncated + 1, log.last + 1)}
        chosen = {slot: entry.value for slot, entry in entries.items() if entry is not None and entry.chosen}
        state = self._node_states[node] = NodeState(node, replica.acceptor.promised, chosen)
        return state

    def check_move(self, node: NodeId, replica: Any, restarted: bool) -> None:
        state_before = self._node_states[node]
        state_after = self.record_state(node, replica)
        new_votes, self._new_votes = self._new_votes, []
        self._checked_votes += new_votes
        check_node(state_before, state_after, new_votes, restarted)
        chosen_by_majority, _ = find_chosen_values(self._checked_votes, self.majority)
        check_chosen(state_after, chosen_by_majority)


class SearchedCluster(SteppedCluster):
    """A cluster in the initial state of the exhaustive Paxos search.

    Node 1 leads, has sent heartbeats, and has proposed values for ``asks`` slots.
    """

    def __init__(self, asks: int, filmed: bool = False) -> None:
        self._slot_count = asks
        self._setup_heartbeats: dict[NodeId, Flight] = {}
        """The last heartbeat that was sent to each node during the setup, before the first move."""
        super().__init__(checked=False, filmed=filmed)

    def make_checker(self, topology: Topology, cluster: Any) -> Checker:
        self._search_checker = SearchChecker(topology, cluster, self.whole)
        return self._search_checker

    def _open_session(self) -> None:
        """Do nothing: the search makes no payments, so it needs no session for them."""

    def _begin_payment(self) -> None:
        """Set up the exhaustive search's initial state, instead of the payment that other boards begin with.

        The last heartbeats of the setup are sent again, so that moves can deliver them. Then the leader is
        asked to open some sessions, only so that it has a value to propose in each slot.
        """
        for flight in self._setup_heartbeats.values():
            self._send(flight)
        for number in range(self._slot_count):
            leader = self.replica(1).leader
            slot = leader.next_slot
            session_id = bytes([number]) * 16
            self.request(1, Open(session_id))
            self._wake_until(1, lambda leader=leader, slot=slot: leader.next_slot > slot)
        self._search_checker.record_initial_state({node: self.replica(node) for node in self.nodes})

    def _send(self, flight: Flight) -> None:
        is_in_setup = not self._clocks  # the nodes get separate clocks when the setup is over
        if is_in_setup and isinstance(flight.message, Heartbeat):
            self._setup_heartbeats[flight.target] = flight
        super()._send(flight)

    def moves(self, node: NodeId) -> list[str]:
        """The usual moves except ``retry``, because there is no payment to retry."""
        return [move for move in super().moves(node) if not move.startswith("retry")]

    def pay(self, node: NodeId, payer: AccountId, payee: AccountId, amount: int) -> None:
        raise MoveError("The exhaustive search has no payments")

    def end_move(self) -> None:
        node, restarted = self.acting
        try:
            self._search_checker.check_move(node, self.replica(node), restarted)
        except ViolationError as error:
            text = str(error)
            raise BrokenError(f"{text[0].upper()}{text[1:]}.") from error
