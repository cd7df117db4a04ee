"""Injects the faults of a schedule into a simulated run, and clears them afterwards.

Each kind of fault is implemented by the method of the same name: ``crash`` by ``_crash``, and so on. The
method returns whether the fault was possible. A kind with the suffix ``_leader``, such as ``crash_leader``,
applies the same fault to the cluster's current leader.

``node.life`` counts how often a node's process has started. The event that ends a crash or a freeze compares
this count with its value at the start of the fault. That way, the event leaves a newer process alone.
"""

from collections import Counter
from collections.abc import Callable
from typing import Any, Final, Protocol

from msgspec.structs import replace

from consensus.core.step_io import Input
from consensus.protocol.quorums import quorums_of
from consensus.protocol.types import NodeId
from consensus.simulation.client import SimClient
from consensus.simulation.config import Config
from consensus.simulation.invariants import Checker
from consensus.simulation.network import Network
from consensus.simulation.node import SimNode
from consensus.simulation.schedule import Fault

SLOW_LINK_US: Final = 200_000
"""Delay of a slow link if ``Fault.strength`` is 1."""
SLOW_DISK_FACTOR: Final = 200
"""Slowdown of a slow disk if ``Fault.strength`` is 1."""


class FaultyWorld(Protocol):
    config: Config
    now_us: int
    network: Network
    nodes: dict[NodeId, SimNode]
    clients: dict[int, SimClient]
    checkers: dict[int, Checker]

    def push(self, at_us: int, act: Callable[[Any], None], argument: Any) -> None: ...
    def step(self, node: SimNode, input: Input) -> None: ...
    def boot(self, node: SimNode) -> None: ...
    def start_write(self, node: SimNode) -> None: ...
    def reset_connection(self, client: int, node: NodeId) -> None: ...


class Injector:
    """Injects the faults of one run. ``left_out`` counts by kind those that were impossible."""

    def __init__(self, world: FaultyWorld) -> None:
        self.world = world
        self.done: Counter[str] = Counter()
        self.left_out: Counter[str] = Counter()
        self.injected: list[Fault] = []
        """The faults that were possible, each with the node that it hit."""
        self.crashes = 0
        self.ended = False
        self.ended_us = 0

    def inject(self, fault: Fault) -> None:
        if self.ended:
            return
        kind = fault.kind
        node = self.world.nodes[fault.node]
        if kind.endswith("_leader"):
            leader = self._find_leader(node)
            kind = kind.removesuffix("_leader")
            if leader is None:
                self.left_out[fault.kind] += 1
                return
            node = leader
        apply_fault: Callable[[SimNode, Fault], bool] = getattr(self, f"_{kind}")
        if apply_fault(node, fault):
            self.note(replace(fault, node=node.id))
        else:
            self.left_out[fault.kind] += 1

    def note(self, fault: Fault) -> None:
        self.done[fault.kind] += 1
        self.injected.append(fault)

    def end_all(self) -> None:
        self.ended, self.ended_us = True, self.ended_us or self.world.now_us
        self.heal_all()

    def heal_all(self) -> None:
        world = self.world
        world.network.heal_all()
        for node in world.nodes.values():
            if node.disk_stuck:
                self.unstick_disk(node)
            node.disk_slowdown = 1
            if node.replica is None:
                world.boot(node)
            node.clock.paused_until_us = min(node.clock.paused_until_us, world.now_us)
            if node.frozen:
                self._thaw((node, node.life))

    def take_minorities_down(self) -> None:
        """Crash a minority of each cluster, including its leader.

        A cluster is left alone while one of its nodes is rebuilding lost data, since that node needs answers
        from every other member.
        """
        world = self.world
        for cluster in world.config.topology.clusters:
            nodes = [world.nodes[member] for member in cluster.members]
            largest_minority = len(nodes) - max(quorums_of(len(nodes)))
            crash_count = 0 if world.checkers[cluster.id].damaged() else largest_minority
            leader = self._find_leader(nodes[0])
            leader_first = sorted(nodes, key=lambda node: (node is not leader, node.id))
            for node in leader_first[:crash_count]:
                node.crash()
                self.crashes += 1

    def start_all(self) -> None:
        for node in self.world.nodes.values():
            self.world.boot(node)

    def _find_leader(self, node: SimNode) -> SimNode | None:
        """The leader of the node's cluster; if several nodes lead, the one with the highest ballot."""
        ballot_by_leader = {
            member: member.replica.leader.ballot
            for member in self._members(node)
            if member.replica and member.replica.leader is not None
        }
        return max(ballot_by_leader, key=lambda leader: (ballot_by_leader[leader], leader.id), default=None)

    def _schedule_end(self, fault: Fault, callback: Callable[[Any], None], argument: Any) -> None:
        self.world.push(self.world.now_us + max(1, fault.for_us), callback, argument)

    def _members(self, node: SimNode) -> list[SimNode]:
        members = self.world.config.topology.cluster_by_node[node.id].members
        return [self.world.nodes[member] for member in members]

    def _peers(self, node: SimNode) -> list[int]:
        return [member.id for member in self._members(node) if member.id != node.id]

    # --- processes -------------------------------------------------------------------

    def _crash(self, node: SimNode, fault: Fault) -> bool:
        if not node.up:
            return False
        node.crash()
        self.crashes += 1
        self._schedule_end(fault, self._restart, (node, node.life))
        return True

    def _restart(self, argument: tuple[SimNode, int]) -> None:
        node, life = argument
        if node.life == life:
            self.world.boot(node)

    def _crash_all(self, node: SimNode, fault: Fault) -> bool:
        crash_results = [self._crash(member, fault) for member in self._members(node)]
        return any(crash_results)

    def _pause(self, node: SimNode, fault: Fault) -> bool:
        if not node.up:
            return False
        node.clock.pause(self.world.now_us + fault.for_us)
        return True

    def _fail(self, node: SimNode, fault: Fault) -> bool:
        if not node.up or node.frozen:
            return False
        self.world.step(node, node.freeze())
        self._schedule_end(fault, self._thaw, (node, node.life))
        return True

    def _thaw(self, argument: tuple[SimNode, int]) -> None:
        node, life = argument
        if node.life == life and node.frozen:
            self.world.step(node, node.thaw())

    # --- links -------------------------------------------------------------------------

    def _cut(self, node: SimNode, fault: Fault) -> bool:
        return self._cut_links([(node.id, fault.other), (fault.other, node.id)], fault)

    def _cut_one_way(self, node: SimNode, fault: Fault) -> bool:
        return self._cut_links([(node.id, fault.other)], fault)

    def _isolate(self, node: SimNode, fault: Fault) -> bool:
        peers = self._peers(node)
        outgoing = [(node.id, peer) for peer in peers]
        incoming = [(peer, node.id) for peer in peers]
        return self._cut_links(outgoing + incoming, fault)

    def _deaf(self, node: SimNode, fault: Fault) -> bool:
        """Drop all messages to the node; it can still send."""
        return self._cut_links([(peer, node.id) for peer in self._peers(node)], fault)

    def _cut_links(self, links: list[tuple[int, int]], fault: Fault) -> bool:
        links = [link for link in links if link[0] != link[1]]
        for source, target in links:
            self.world.network.cut(source, target)
        self._schedule_end(fault, self._heal, links)
        return bool(links)

    def _heal(self, links: list[tuple[int, int]]) -> None:
        for source, target in links:
            self.world.network.heal(source, target)

    def _slow_link(self, node: SimNode, fault: Fault) -> bool:
        if node.id == fault.other:
            return False
        self.world.network.link(node.id, fault.other).delay_us = int(fault.strength * SLOW_LINK_US)
        self._schedule_end(fault, self._heal, [(node.id, fault.other)])
        return True

    def _lossy_link(self, node: SimNode, fault: Fault) -> bool:
        if node.id == fault.other:
            return False
        self.world.network.link(node.id, fault.other).loss = fault.strength
        self._schedule_end(fault, self._heal, [(node.id, fault.other)])
        return True

    def _reset_connections(self, node: SimNode, fault: Fault) -> bool:
        for client in self.world.clients:
            self.world.reset_connection(client, node.id)
        return True

    # --- disks ---------------------------------------------------------------------------

    def _slow_disk(self, node: SimNode, fault: Fault) -> bool:
        node.disk_slowdown = max(2, int(fault.strength * SLOW_DISK_FACTOR))
        self._schedule_end(fault, self._restore_disk_speed, node)
        return True

    def _restore_disk_speed(self, node: SimNode) -> None:
        node.disk_slowdown = 1

    def _stuck_disk(self, node: SimNode, fault: Fault) -> bool:
        node.disk_stuck = True
        self._schedule_end(fault, self.unstick_disk, node)
        return True

    def unstick_disk(self, node: SimNode) -> None:
        node.disk_stuck = False
        self.world.start_write(node)

    def _lose_disk(self, node: SimNode, fault: Fault) -> bool:
        return self.crash_and_damage(node, fault, self._wipe)

    def _flip_bit(self, node: SimNode, fault: Fault) -> bool:
        return self.crash_and_damage(node, fault, lambda victim: victim.disk.flip_bit())

    def _damage_checkpoint(self, node: SimNode, fault: Fault) -> bool:
        return self.crash_and_damage(node, fault, lambda victim: victim.disk.damage_checkpoint())

    def _wipe(self, node: SimNode) -> bool:
        node.disk.wipe(node.replacements)
        return True

    def crash_and_damage(self, node: SimNode, fault: Fault, damage_disk: Callable[[SimNode], bool]) -> bool:
        """Crash the node, damage its disk, and restart it later.

        The fault is skipped unless a majority of the cluster stays undamaged.
        """
        damaged_nodes = set(node.checker.damaged()) | {node.id}
        cluster_size = len(self._members(node))
        largest_minority = cluster_size - max(quorums_of(cluster_size))
        if len(damaged_nodes) > largest_minority:
            return False
        self._crash(node, fault)
        if not damage_disk(node):
            return False
        node.checker.lost(node.id)
        return True
