"""A simulated bank that is stepped by hand: the caller triggers every message, sync and timer.

It has the same nodes, disks and checkers as :mod:`consensus.simulation.world`, but no randomness. Messages
wait in the order in which they were sent, until :meth:`ManualCluster.run_due_events` delivers them.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import Input, Receive, Requests, Wake
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Replies
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import NodeId, SessionId
from consensus.simulation.disk import Disk
from consensus.simulation.invariants import Checker
from consensus.simulation.node import FAR_US, Clock, SimNode
from consensus.simulation.whole_bank import WholeBank

ROUNDS_MAX = 100_000
"""If this many events run without the clock advancing, the nodes are assumed to be in an infinite loop."""


class Flight(NamedTuple):
    source: NodeId
    target: NodeId
    message: Message


class Note(NamedTuple):
    """An event that is passed to the ``ManualCluster.watch`` callback.

    ``kind`` is, for example, "input", "persist" or "send", and ``what`` is the input, record or message.
    """

    kind: str
    node: NodeId
    what: Any


class ManualCluster:
    """A bank of one or several clusters. Time stands still, except in :meth:`run`."""

    policy: type[Scheduler] = Scheduler

    def __init__(self, topology: Topology, segment_bytes: int = 16_384) -> None:
        self.topology = topology
        self.now_us = 1_000_000
        self.in_flight: list[Flight] = []
        self.answers: dict[int, list[Message]] = {}
        self.watch: Callable[[Note], None] = lambda note: None
        self.stuck: set[NodeId] = set()
        self.stuck_checkpoints: set[NodeId] = set()
        self.stopped: set[NodeId] = set()
        self._held_links: set[tuple[NodeId, NodeId]] = set()
        self.whole = WholeBank(self.topology)
        self.checkers: dict[int, Checker] = {}
        self.nodes: dict[NodeId, SimNode] = {}
        for cluster in self.topology.clusters:
            checker = self.checkers[cluster.id] = self.make_checker(self.topology, cluster)
            for member in cluster.members:
                disk = Disk(seed=member, node=member, segment_bytes=segment_bytes)
                node = SimNode(1, member, self.topology, disk, Clock(), checker, self.policy)
                self.nodes[member] = node
                node.format()
                node.boot(bootstrap=True)
                self.step(member, Wake())

    def make_checker(self, topology: Topology, cluster: Cluster) -> Checker:
        return Checker(topology, cluster, self.whole)

    # --- inspection ------------------------------------------------------------------

    @property
    def checker(self) -> Checker:
        return next(iter(self.checkers.values()))

    def replica(self, node: NodeId) -> Any:
        """The replica of ``node``; typed Any, so that tests may use private attributes."""
        replica = self.nodes[node].replica
        assert replica is not None, f"n{node} is down"
        return replica

    def replies(self, connection: int, kind: type[Message]) -> list[Any]:
        return [message for message in self.answers.get(connection, []) if type(message) is kind]

    def outcomes(self, connection: int, session: SessionId) -> dict[int, int]:
        """The status of each transaction of ``session`` that was answered on ``connection``, by number."""
        return {
            number: outcome.status
            for reply in self.replies(connection, Replies)
            if reply.session == session
            for number, outcome in zip(reply.numbers, reply.outcomes, strict=True)
        }

    # --- single events -----------------------------------------------------------------

    def step(self, node: NodeId, input: Input) -> None:
        sim_node = self.nodes[node]
        watch = self.watch
        watch(Note("input", node, input))
        outputs, sends = sim_node.step(self.now_us, input)
        for append in outputs.persist:
            watch(Note("persist", node, append.record))
        for send in sends:
            watch(Note("send", node, send))
            for target in send.to:
                self._send(Flight(node, target, send.message))
        for reply in outputs.replies:
            if not sim_node.frozen:
                watch(Note("reply", node, reply))
                self.answers.setdefault(reply.connection, []).append(reply.message)
        for event in outputs.events:
            watch(Note("event", node, event))
        if outputs.checkpoint is not None:
            watch(Note("capture", node, outputs.checkpoint))

    def _send(self, flight: Flight) -> None:
        self.in_flight.append(flight)

    def request(self, node: NodeId, *messages: Message, connection: int = 1) -> None:
        if self._can_receive(node):
            self.step(node, Requests(connection, list(messages)))

    def arrive(self, flight: Flight) -> None:
        if self._can_receive(flight.target):
            self.step(flight.target, Receive(flight.source, [flight.message]))

    def _can_receive(self, node: NodeId) -> bool:
        return self.nodes[node].up and not self.nodes[node].frozen

    def sync(self, node: NodeId) -> bool:
        sim_node = self.nodes[node]
        sim_node.disk.start_write()
        if sim_node.disk.writing is None:
            return False
        persisted = sim_node.finish_sync()
        self.watch(Note("synced", node, persisted))
        self.step(node, persisted)
        return True

    def checkpoint(self, node: NodeId, rows: int = 1_000) -> bool:
        """Write the next ``rows`` rows of the checkpoint of ``node``.

        Returns False if the node is not writing a checkpoint.
        """
        sim_node = self.nodes[node]
        if sim_node.capture is None:
            return False
        checkpoint_done = sim_node.write_checkpoint(rows)
        if checkpoint_done is not None:
            self.watch(Note("checkpoint", node, checkpoint_done))
            self.step(node, checkpoint_done)
        return True

    # --- time --------------------------------------------------------------------------

    def wake(self, node: NodeId) -> bool:
        sim_node = self.nodes[node]
        replica = sim_node.replica
        if replica is None or node in self.stopped or replica.wake_at_us > self.now_us:
            return False
        self.step(node, Wake())
        return True

    def run_due_events(self) -> None:
        for _ in range(ROUNDS_MAX):
            if not self._run_one_event():
                return
        raise AssertionError(f"infinite loop at {self.now_us} µs")

    def _run_one_event(self) -> bool:
        # Crash tests call this hundreds of thousands of times. So the loop checks cheap conditions first,
        # although ``sync``, ``wake`` and ``checkpoint`` would find out themselves that nothing is due.
        for node, sim_node in self.nodes.items():
            replica = sim_node.replica
            if replica is None or node in self.stopped:
                continue
            if sim_node.disk.dirty and node not in self.stuck and self.sync(node):
                return True
            if replica.wake_at_us <= self.now_us and self.wake(node):
                return True
            if sim_node.capture is not None and node not in self.stuck_checkpoints and self.checkpoint(node):
                return True
        for i, flight in enumerate(self.in_flight):
            if (flight.source, flight.target) not in self._held_links and flight.target not in self.stopped:
                del self.in_flight[i]
                self.arrive(flight)
                return True
        return False

    def run(self, ms: float) -> None:
        """Let ``ms`` milliseconds pass, and run each event when it is due. Messages arrive without delay."""
        end_us = self.now_us + int(ms * 1000)
        self.run_due_events()
        while True:
            wake_times = [
                node.replica.wake_at_us
                for node_id, node in self.nodes.items()
                if node.replica is not None and node_id not in self.stopped
            ]
            next_wake_us = min(wake_times, default=FAR_US)
            if next_wake_us > end_us:
                break
            self.now_us = max(self.now_us, next_wake_us)
            self.run_due_events()
        self.now_us = end_us
        self.run_due_events()

    # --- faults ------------------------------------------------------------------------

    def crash(self, node: NodeId) -> None:
        self.nodes[node].crash()

    def restart(self, node: NodeId) -> None:
        self.nodes[node].boot()
        self.step(node, Wake())

    def lose_disk(self, node: NodeId) -> None:
        if self.nodes[node].up:
            self.crash(node)
        self.nodes[node].disk.wipe()
        self.nodes[node].checker.lost(node)
