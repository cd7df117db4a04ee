"""A simulated bank that is stepped by hand: the caller triggers every message, sync and timer.

It has the same nodes, disks and checkers as :mod:`consensus.simulation.world`, but no randomness. Tests use
it to play one exact scenario. Messages wait in the order in which they were sent, until
:meth:`ManualCluster.run_due_events` or :meth:`ManualCluster.deliver` delivers them. A link that is *cut*
drops its messages; a link that is *held* keeps them for later.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import Disconnected, Input, Receive, Requests, Wake
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Refused, Replies
from consensus.protocol.topology import Cluster, Limits, Topology
from consensus.protocol.types import NodeId, SessionId
from consensus.simulation.config import topology_of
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
    """A bank of one or several clusters.

    Without a ``topology``, it is one cluster of ``nodes`` nodes. Time stands still, except in :meth:`run`,
    :meth:`run_until` and :meth:`pass_time`.
    """

    policy: type[Scheduler] = Scheduler

    def __init__(
        self,
        nodes: int = 3,
        limits: Limits | None = None,
        topology: Topology | None = None,
        segment_bytes: int = 16_384,
    ) -> None:
        self.topology = topology or topology_of(nodes, accounts=10, balance=100, limits=limits)
        self.now_us = 1_000_000
        self.in_flight: list[Flight] = []
        self.dropped: list[Flight] = []
        """Messages dropped by cut links, for tests that deliver them later."""
        self.answers: dict[int, list[Message]] = {}
        self.watch: Callable[[Note], None] = lambda note: None
        self.intercept: Callable[[Flight], bool] = lambda flight: True
        """Called for each message that is sent. If it returns False, the message is dropped."""
        self.stuck: set[NodeId] = set()
        self.stuck_checkpoints: set[NodeId] = set()
        self.stopped: set[NodeId] = set()
        self._cut_links: set[tuple[NodeId, NodeId]] = set()
        self._held_links: set[tuple[NodeId, NodeId]] = set()
        self.whole = WholeBank(self.topology)
        self.checkers: dict[int, Checker] = {}
        self.nodes: dict[NodeId, SimNode] = {}
        for cluster in self.topology.clusters:
            checker = self.checkers[cluster.id] = self.make_checker(self.topology, cluster)
            for member in cluster.members:
                disk = Disk(seed=member, node=member, segment_bytes=segment_bytes)
                node = SimNode(
                    seed=1,
                    node=member,
                    topology=self.topology,
                    disk=disk,
                    clock=Clock(),
                    checker=checker,
                    policy=self.policy,
                )
                self.nodes[member] = node
                node.format()
                node.boot(bootstrap=True)
                self._run_first_step(node)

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

    @property
    def leaders(self) -> list[NodeId]:
        """The nodes that believe they are leaders, including deposed leaders that have not noticed yet."""
        return [
            node_id for node_id, node in self.nodes.items() if node.replica is not None and node.replica.leads
        ]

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

    def refusals(self, connection: int) -> list[Refused]:
        return self.replies(connection, Refused)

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
        if (flight.source, flight.target) in self._cut_links or not self.intercept(flight):
            self.dropped.append(flight)
        else:
            self.in_flight.append(flight)

    def request(self, node: NodeId, *messages: Message, connection: int = 1) -> None:
        if self._can_receive(node):
            self.step(node, Requests(connection, list(messages)))

    def disconnect(self, node: NodeId, connection: int) -> None:
        self.step(node, Disconnected(connection))

    def arrive(self, flight: Flight) -> None:
        """Deliver a message now. It may come from ``in_flight`` or ``dropped``, or be built by a test."""
        if self._can_receive(flight.target):
            self.step(flight.target, Receive(flight.source, [flight.message]))

    def _can_receive(self, node: NodeId) -> bool:
        return self.nodes[node].up and not self.nodes[node].frozen

    def deliver(self, source: NodeId, target: NodeId, count: int = 0) -> int:
        """Deliver the messages on one link, even if the link is held. Returns their number.

        A nonzero ``count`` limits the delivery to the first ``count`` messages.
        """
        flights = [flight for flight in self.in_flight if (flight.source, flight.target) == (source, target)]
        flights = flights[:count] if count else flights
        for flight in flights:
            self.in_flight.remove(flight)
            self.arrive(flight)
        return len(flights)

    def drop(self, source: NodeId, target: NodeId) -> int:
        flights = [flight for flight in self.in_flight if (flight.source, flight.target) == (source, target)]
        self.in_flight = [
            flight for flight in self.in_flight if (flight.source, flight.target) != (source, target)
        ]
        self.dropped.extend(flights)
        return len(flights)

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

    def campaign(self, node: NodeId) -> None:
        """Expire the election timeout of ``node`` now.

        The other nodes will grant its pre-vote even if they have a leader.
        """
        for other in self.nodes.values():
            if other.replica is not None:
                other.replica.paxos.timer.leader_seen_us = -FAR_US  # long ago
        self.replica(node).paxos.timer.deadline_us = self.now_us
        self.replica(node).wake_at_us = self.now_us

    # --- time --------------------------------------------------------------------------

    def pass_time(self, ms: float) -> None:
        self.now_us += int(ms * 1000)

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

    def run_until(self, condition: Callable[[], bool], within_ms: float = 10_000) -> None:
        end_us = self.now_us + int(within_ms * 1000)
        self.run_due_events()
        while not condition():
            assert self.now_us < end_us, f"the condition did not come true within {within_ms} ms"
            self.run(5)

    # --- faults ------------------------------------------------------------------------

    def cut(self, source: NodeId, target: NodeId, both: bool = True) -> None:
        self._cut_links.add((source, target))
        if both:
            self._cut_links.add((target, source))

    def isolate(self, node: NodeId) -> None:
        for other in self.nodes:
            if other != node:
                self.cut(node, other)

    def hold(self, source: NodeId, target: NodeId) -> None:
        """Keep messages on this link until :meth:`deliver` or :meth:`heal`."""
        self._held_links.add((source, target))

    def heal(self) -> None:
        self._cut_links.clear()
        self._held_links.clear()
        self.stuck.clear()
        self.stuck_checkpoints.clear()
        self.stopped.clear()

    def crash(self, node: NodeId) -> None:
        self.nodes[node].crash()

    def restart(self, node: NodeId) -> None:
        self.nodes[node].boot()
        self._run_first_step(self.nodes[node])

    def _run_first_step(self, node: SimNode) -> None:
        self.step(node.id, Wake())

    def lose_disk(self, node: NodeId) -> None:
        if self.nodes[node].up:
            self.crash(node)
        self.nodes[node].disk.wipe()
        self.nodes[node].checker.lost(node)

    def fail(self, node: NodeId) -> None:
        """Freeze the node: it keeps its state, but sends and receives nothing."""
        self.step(node, self.nodes[node].freeze())

    def recover(self, node: NodeId) -> None:
        self.step(node, self.nodes[node].thaw())
