"""A simulated run in which a member is replaced while its old process keeps running.

This is worse than a real network: both processes receive everything that is sent to their id, the old one is
never told to stop, and some clients keep using it. The two processes differ in their *life*, a number that
increases with each replacement of the member.
"""

from collections.abc import Callable
from typing import Any

from consensus.core.replica.replica import Replica
from consensus.core.step_io import Input, Receive, Requests
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.records import AcceptedValue, Record
from consensus.protocol.types import NodeId
from consensus.simulation.client_requests import Habits
from consensus.simulation.config import Config, topology_of
from consensus.simulation.disk import Disk
from consensus.simulation.invariants import Checker, Watched
from consensus.simulation.node import Clock, SimNode
from consensus.simulation.world import World

HABITS = Habits(window=1, tick_min_us=15_000, tick_max_us=30_000, retry_us=60_000, reads=0.3, odd=0)


class OldProcessChecker:
    """Passes the old process's events to the cluster's invariant checker, under the negated node id.

    The checker can thus track the old process and its replacement separately.
    """

    def __init__(self, world: World, checker: Checker, node: NodeId) -> None:
        self._world, self._checker = world, checker
        # Move what the checker knows about the node to the negated id, and start afresh for the replacement.
        checker._watched[-node], checker._watched[node] = checker._watched[node], Watched()
        checker._synced_accepts[-node], checker._synced_accepts[node] = checker._synced_accepts[node], {}
        checker._watched[node].sent_promise = checker._watched[-node].sent_promise
        checker.lost(node)
        self.appended = checker.appended

    def booted(self, node: NodeId, replica: Replica) -> None:
        self._checker.booted(-node, replica)

    def stepped(self, node: NodeId, life: int, replica: Replica) -> None:
        self._checker.stepped(-node, life, replica)

    def leaving(self, node: NodeId, replica: Replica, message: Message) -> None:
        self._checker.leaving(-node, replica, message)

    def is_marked(self, node: NodeId) -> bool:
        return self._checker.is_marked(-node)

    def synced(self, node: NodeId, records: list[Record]) -> None:
        """A value that the old process accepts counts as a vote, unless the proposer ignores that process."""
        for record in records:
            if isinstance(record, AcceptedValue) and self._is_ignored(node, record):
                self._checker._synced_accepts[-node][record.slot] = record
            else:
                self._checker.synced(-node, [record])

    def _is_ignored(self, node: NodeId, record: AcceptedValue) -> bool:
        """Whether the proposer is another node that is down or knows that ``node`` was replaced."""
        proposer = self._world.nodes[record.ballot.node].replica
        return record.ballot.node != node and (proposer is None or node in proposer.lives.known)


class ReplacingWorld(World):
    """A simulated cluster in which one member can be replaced.

    Attributes:
        old_process: the replaced process, which keeps running.
        isolated_processes: the processes on one side of a network partition. They can reach only each other.
    """

    old_process: SimNode | None = None
    isolated_processes: tuple[SimNode, ...] = ()
    _stepping: SimNode

    def __init__(self, seed: int, nodes: int = 3) -> None:
        super().__init__(
            Config(
                seed, topology_of(nodes, accounts=12, balance=100), habits=HABITS, clients=2, hash_every=50
            )
        )

    def replace(self, member: NodeId) -> SimNode:
        """Start and return a new process for ``member``, with an empty disk and the next life number."""
        config, checker = self.config, self.checkers[1]
        self.old_process = self.nodes[member]
        self.old_process.checker = OldProcessChecker(self, checker, member)
        disk = Disk(config.seed + 1, member, config.segment_bytes)
        disk.wipe(life=1)
        new_process = self.nodes[member] = SimNode(
            config.seed + 1, member, config.topology, disk, Clock(), checker
        )
        self.boot(new_process)
        return new_process

    @property
    def current_process(self) -> SimNode:
        """The process for which the hook is being called. A node id alone may match two processes."""
        return self._stepping

    def _crashed_by_hook(self, act: str, phase: str, node: SimNode, about: Any, other: NodeId = 0) -> bool:
        self._stepping = node
        return super()._crashed_by_hook(act, phase, node, about, other)

    def step(self, node: SimNode, input: Input) -> None:
        self._stepping = node
        super().step(node, input)

    def push(self, at_us: int, act: Callable[[Any], None], argument: Any) -> None:
        """Schedule an event. Message deliveries are redirected to :meth:`_deliver_to_both_processes`."""
        if act == self._deliver:
            _, target, message, _ = argument
            sender = self._stepping
            act = self._deliver_to_both_processes
            argument = (sender, sender.replica.lives.own_life, target, message)
        super().push(at_us, act, argument)

    def _deliver_to_both_processes(self, argument: tuple[SimNode, int, NodeId, Message]) -> None:
        sender, life, target, message = argument
        for node in (self.nodes[target], self.old_process):
            is_on_same_side = (node in self.isolated_processes) == (sender in self.isolated_processes)
            if node and node.id == target and node.up and is_on_same_side:
                self.step(node, Receive(sender.id, [message], life=life))

    def _request(self, argument: tuple[NodeId, int, list[Message]]) -> None:
        """Deliver a client's requests. Client 1 keeps using the old process while that process is up."""
        target, connection, messages = argument
        if (
            self.old_process
            and self.old_process.up
            and self.old_process.id == target
            and self.client_of(connection) == 1
        ):
            self.step(self.old_process, Requests(connection, messages))
        else:
            super()._request(argument)
