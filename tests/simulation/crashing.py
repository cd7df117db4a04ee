"""Simulates one or two cross-cluster transactions, and crashes nodes at a chosen point of two-phase commit.

After the crash, the clusters must elect leaders and finish the transactions within a time limit.
"""

from collections.abc import Iterable
from typing import NamedTuple

from consensus.protocol.messages.client import Outcome
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import NodeId
from consensus.simulation.client import SimClient, Transaction
from consensus.simulation.client_requests import Habits
from consensus.simulation.config import Config, topology_of
from consensus.simulation.run import settle, unrest_reason
from consensus.simulation.world import World
from tests.simulation.crash_points import CrashPoints, Point

ACCOUNTS_PER_CLUSTER = 4
BALANCE = 100
SUBMIT_AT_US = 20_000
"""When the clients submit their transactions. By then, their sessions are open."""
POLL_INTERVAL_US = 1_000
QUICK_RESTART_US = 10_000
"""A downtime so short that the other nodes do not notice the crash."""
ELECTION_LIMIT_US = 1_000_000
"""A cluster with a majority must have a leader again within this time, even if messages were lost."""
TWO_PHASE_DEADLINE_US = 500_000
HABITS = Habits(
    window=1, tick_min_us=500, tick_max_us=1_000, retry_us=40_000, deadline_us=3_000_000, reads=0, odd=0
)


class PlannedTransaction(NamedTuple):
    """A transaction to submit, and the cluster whose client submits it.

    ``legs`` alternates between an account and the change to its balance.
    """

    cluster: int
    legs: tuple[int, ...]


class SingleTransactionClient(SimClient):
    """Submits one transaction at :data:`SUBMIT_AT_US`, and remembers its outcome."""

    wish: PlannedTransaction
    outcome: Outcome | None = None

    def _begin(self, now_us: int) -> list[Transaction]:
        if self._next_number or now_us < SUBMIT_AT_US:
            return []
        self._next_number = 1
        tx = self._open_by_number[0] = Transaction(Item(0, self.wish.legs), now_us, now_us, self._home)
        return [tx]

    def _outcome(self, now_us: int, number: int, outcome: Outcome) -> None:
        super()._outcome(now_us, number, outcome)
        self.outcome = outcome

    @property
    def idle(self) -> bool:
        return self.outcome is not None and super().idle


RESTART_TIMES = ("soon", "led", "over")
"""The times at which crashed nodes can restart.

* "soon": before the other nodes notice the crash.
* "led": once every cluster has a leader again.
* "over": after the transactions have finished.
"""


class Crash(NamedTuple):
    """A crash of ``nodes`` at ``point``. ``back`` says when they restart, and is one of
    :data:`RESTART_TIMES`.
    """

    point: Point
    nodes: tuple[NodeId, ...]
    back: str


class CrashRun:
    """One simulated run, with a separate client for each transaction in ``wishes``."""

    def __init__(
        self,
        wishes: tuple[PlannedTransaction, ...],
        clusters: int = 2,
        crash: Crash | None = None,
        seed: int = 1,
    ) -> None:
        topology = topology_of(3, ACCOUNTS_PER_CLUSTER, BALANCE, clusters=clusters)
        self.world = World(Config(seed=seed, topology=topology, habits=HABITS, clients=0, hash_every=1_000))
        self.points: list[Point] = []
        self.crash = crash
        self.crashed_at_us = -1
        self.crashed_nodes: set[NodeId] = set()
        cluster_id_by_node = {node: cluster.id for node, cluster in topology.cluster_by_node.items()}
        self.world.hook = CrashPoints(cluster_id_by_node, self._on_point).moment
        self.clients: list[SingleTransactionClient] = []
        for number, wish in enumerate(wishes, 1):
            cluster = topology.cluster_by_id[wish.cluster]
            client = SingleTransactionClient(seed, number, cluster, HABITS, self.world.checkers)
            client.wish = wish
            client.draining = True
            self.clients.append(client)
            self.world.add(client)

    def _on_point(self, point: Point) -> None:
        if self.crash is None:
            self.points.append(point)
        elif point == self.crash.point and self.crashed_at_us < 0:
            self.crashed_at_us = self.world.now_us
            for node in self.crash.nodes:
                self.world.nodes[node].crash()
                self.crashed_nodes.add(node)

    # --- running ---------------------------------------------------------------------

    def run_without_crash(self) -> list[Point]:
        """Run without a crash, and return all the crash points that the run passed."""
        assert self.world.run_until(self.is_finished, 2_000_000, POLL_INTERVAL_US), unrest_reason(self.world)
        settle(self.world)
        return self.points

    def run(self) -> None:
        """Run with the crash, and check that nothing is blocked for longer than the protocol allows."""
        world = self.world
        assert self.crash is not None
        assert world.run_until(lambda: self.crashed_at_us >= 0, 2_000_000, POLL_INTERVAL_US), (
            "the crash point was never reached"
        )
        if self.crash.back == "soon":
            world.run_for(QUICK_RESTART_US)
            self._restart(self.crashed_nodes)
        assert world.run_until(self.all_clusters_have_leaders, ELECTION_LIMIT_US, POLL_INTERVAL_US), (
            "no leader"
        )
        if self.crash.back == "led":
            self._restart(self.crashed_nodes)
        assert world.run_until(self.is_finished, 2 * TWO_PHASE_DEADLINE_US, POLL_INTERVAL_US), (
            f"blocked: {self.unfinished_work()}"
        )
        settle(world)

    def _restart(self, nodes: Iterable[NodeId]) -> None:
        for node in sorted(nodes):
            self.world.boot(self.world.nodes[node])
        self.crashed_nodes = set()

    # --- inspecting --------------------------------------------------------------------

    def leader(self, cluster: int) -> NodeId | None:
        """The running, established leader of ``cluster``. If there are several, the highest ballot wins."""
        members = self.world.config.topology.cluster_by_id[cluster].members
        ballots_and_leaders = [
            (replica.leader.ballot, member)
            for member in members
            if (replica := self.world.nodes[member].replica) and replica.leads and replica.leader
        ]
        return max(ballots_and_leaders)[1] if ballots_and_leaders else None

    def all_clusters_have_leaders(self) -> bool:
        return all(self.leader(cluster.id) for cluster in self.world.config.topology.clusters)

    def is_finished(self) -> bool:
        return not self.unfinished_work()

    def unfinished_work(self) -> str:
        """Describe one piece of unfinished work, or return "" if there is none.

        It may be an unanswered client, a missing leader, a lock, an undo record or an unapplied decision.
        """
        for client in self.clients:
            if not client.idle:
                return f"client {client.number} waits for {client.open_numbers}"
        for cluster in self.world.config.topology.clusters:
            node = self.leader(cluster.id)
            if node is None:
                return f"cluster {cluster.id} has no leader"
            replica = self.world.nodes[node].replica
            assert replica is not None
            cross_state = replica.machine.state.cross
            if cross_state.prepared or cross_state.locks or cross_state.undo or cross_state.unfinished:
                return f"n{node}: {cross_state.prepared}, {cross_state.unfinished}"
        return ""

    @property
    def statuses(self) -> tuple[int, ...]:
        """The status of each answered transaction, in the order of ``wishes``."""
        return tuple(client.outcome.status for client in self.clients if client.outcome is not None)

    def balances(self) -> dict[int, int]:
        """The balance of every account, according to the clusters' logs."""
        return {
            account: balance
            for checker in self.world.checkers.values()
            for account, balance in checker.bank.balances.items()
        }
