"""Injects *storms*: bursts of faults in one cluster that are timed by what its nodes do, with calm between.

Faults at fixed times rarely hit the few milliseconds in which a protocol is vulnerable. And under constant
faults, a bank never gets to delete its old records, so bugs in that cleanup stay hidden. Therefore:

* A storm has a few *strikes*. Each is a fault that hits a node just as it sends a message or writes a record,
  the rarer kinds by preference. Meanwhile some types of messages are lost or late.
* A *sleeper* is a leader that is cut off from its peers, and whose timers do not fire. So it goes on
  answering and proposing from its old state, while its peers elect others. Its clock runs on.
* Old messages are delivered again, during storms and between them (``old_messages.py``).
* Some storms are followed by a *rest*: all faults are healed, and nobody asks for anything. Every node must
  then catch up and vote, without the help of new slots.

Nothing here knows a rule of the protocols.

Storms leave some cases to directed tests. A storm never strikes several clusters or disturbs an answer to a
client. It never keeps a replaced process running, or damages the files of its replacement. In a run that
evicts sessions, it repeats no client's request.
"""

from collections import Counter
from collections.abc import Callable, Hashable
from typing import Any, Final, Protocol

from msgspec.structs import replace

from consensus.core.step_io import Outputs, Send
from consensus.protocol.messages.births import BirthsMessage
from consensus.protocol.messages.migration import MigrationMessage
from consensus.protocol.messages.txn import TxnMessage
from consensus.protocol.quorums import quorums_of
from consensus.protocol.types import NodeId
from consensus.simulation.client import SimClient
from consensus.simulation.config import Weather
from consensus.simulation.faults import FaultyWorld, Injector
from consensus.simulation.invariants import Violation
from consensus.simulation.node import SimNode
from consensus.simulation.old_messages import Copy, OldMessages, shape_of
from consensus.simulation.schedule import Fault
from consensus.simulation.seeded_random import SeededRandom

MS: Final = 1_000
STORM_MAX_US: Final = 1_500 * MS
REST_MAX_US: Final = 20_000 * MS
LOOK_US: Final = 20 * MS
RUSH_GAP_US: Final = 2 * MS
DREAM_GAP_US: Final = 200 * MS
"""The interval at which old messages from and to a cut-off leader are delivered again."""
STRIKE_CHANCE_MAX: Final = 0.4
DOWN_US: Final = (1 * MS, 30 * MS, 300 * MS)
LOST: Final = -1
LAGS_US: Final = (LOST, LOST, 60 * MS, 200 * MS)
"""The extra delays from which a storm picks one for a type of message. ``LOST`` drops the messages."""
HINDRANCE_SPANS_US: Final = (60 * MS, 200 * MS, 600 * MS)
_LOSSES: Final[dict[str, Callable[[SimNode], bool]]] = {
    "lose_journal_file": lambda node: node.disk.lose_journal_file(),
    "spoil_journal_file": lambda node: node.disk.spoil_journal_file(),
    "lose_checkpoint": lambda node: node.disk.lose_checkpoint(),
}


class StormyWorld(FaultyWorld, Protocol):
    injector: Injector

    def set_timer(self, node: SimNode) -> None: ...
    def hurry(self, client: SimClient) -> None: ...


class Storms:
    """Runs the storms of one simulated run.

    ``seen`` counts the faults that only storms can cause. The world's fault injector counts the ordinary
    ones.
    """

    def __init__(self, world: StormyWorld, weather: Weather) -> None:
        seed, topology = world.config.seed, world.config.topology
        self.seen: Counter[str] = Counter()
        self.is_idle = False
        """Whether the simulated clients and operators have stopped sending new requests.

        They stop for the quiet period after some storms, and may do so before the storm's faults are healed.
        """
        self.is_resting = False
        self.old = OldMessages(SeededRandom(seed, "old messages"), world.push, weather.repeats)
        self._world, self._weather, self._rng = world, weather, SeededRandom(seed, "storms")
        self._cluster_of = {node: cluster.id for node, cluster in topology.cluster_by_node.items()}
        self._members = topology.clusters[0].members
        self._is_stormy = self._hinders_single_nodes = self._ends_in_rest = False
        self._strikes_left = 0
        self._ends_us = 0
        self._last_struck = self._members[0]
        self._last_seen_us: dict[Hashable, int] = {}
        self._hindrances: dict[Hashable, tuple[int, int]] = {}
        """The current storm's delays, as (end time, extra delay) for each type of message and receiver."""
        self._is_weak: dict[Hashable, bool] = {}
        """For each type of message and receiver: whether most storms of this run delay or drop it."""
        self._sleeps: dict[NodeId, Fault] = {}
        self._mute: set[NodeId] = set()
        """The sleepers (cut-off leaders) whose messages to other clusters are lost too."""
        self._dozing: set[NodeId] = set()
        """The cut-off old leaders that still exchange some messages with their peers: those without a ballot.

        A message with a ballot could tell such a leader that it has a successor.
        """
        self._roles: dict[NodeId, Hashable] = {}
        self._strike_by_name: dict[str, Callable[[SimNode], bool]] = {
            "sleep": self._sleep,
            "isolate": self._isolate,
            "crash": self._crash,
            "stall": self._stall,
            "damage": self._damage,
            "replace": self._replace,
        }
        self._after(weather.calm_us, self._begin_storm)

    def _after(self, span_us: int, act: Callable[[], None]) -> None:
        self._world.push(self._world.now_us + span_us, self._storm, act)

    def _storm(self, act: Callable[[], None]) -> None:
        if not self._world.injector.ended:
            act()

    def counts(self) -> dict[str, int]:
        return {**self.seen, "old_messages": self.old.repeated}

    def end(self) -> None:
        """Stop the storms for good: wake the cut-off leaders, and let the clients send many requests at once.

        The ordinary faults are healed by the world's fault injector.
        """
        self._check_disks()
        self._is_stormy = self.is_idle = False
        for node in list(self._sleeps):
            self._wake(node)
        for client in self._world.clients.values():
            client.habits = replace(client.habits, window=24)

    # --- storm, calm and rest ------------------------------------------------------------

    def _check_disks(self) -> None:
        """Check that each node would be safe if it lost its checkpoint now.

        Trying that loss on a copy of each disk finds bugs that would otherwise need one more rare event.
        """
        for member in self._members:
            self._world.nodes[member].check_journal_alone()

    def _begin_storm(self) -> None:
        self._check_disks()
        self.seen["storms"] += 1
        self._is_stormy, self._hindrances = True, {}
        self._hinders_single_nodes = self._rng.chance(0.5)
        self._ends_in_rest = self._rng.chance(self._weather.rests)
        self._strikes_left = self._rng.between(2, self._weather.strikes_max)
        self._ends_us = self._world.now_us + STORM_MAX_US
        self._watch_storm()

    def _watch_storm(self) -> None:
        if self._world.now_us < self._ends_us:
            self._after(LOOK_US, self._watch_storm)
            return
        if self._sleeps and self._rng.chance(self._weather.aftershocks):
            node = self._world.nodes[self._rng.pick(list(self._sleeps))]
            self._wake(node.id)
            self._strikes_left, self._ends_us = 2, self._world.now_us + STORM_MAX_US // 5
            self._strike(node)
            self._after(LOOK_US, self._watch_storm)
            return
        self._is_stormy, self._strikes_left = False, 0
        if self._ends_in_rest:
            self._begin_rest()
        else:
            self._after(self._rng.below(2 * self._weather.calm_us), self._begin_storm)

    def _begin_rest(self) -> None:
        self.seen["rests"] += 1
        for node in list(self._sleeps):
            self._wake(node)
        self._world.injector.heal_all()
        self.is_idle = self.is_resting = True
        self._ends_us = self._world.now_us + REST_MAX_US
        self._watch_rest()

    def _watch_rest(self) -> None:
        if not (laggard := self._laggard()):
            self.is_idle = self.is_resting = False
            self._after(self._rng.below(self._weather.calm_us), self._begin_storm)
        elif self._world.now_us < self._ends_us:
            self._after(LOOK_US, self._watch_rest)
        else:
            raise Violation("liveness", f"after {REST_MAX_US // 10**6} s without faults or load, {laggard}")

    def _laggard(self) -> str:
        for node in self._world.nodes.values():
            replica = node.replica
            if replica is None:
                return f"n{node.id} is down"
            if replica.acceptor.learner:
                return f"n{node.id} is a learner: {replica.learner.reason}"
            if replica.applied < node.checker.max_chosen_slot:
                return f"n{node.id} has applied {replica.applied} of {node.checker.max_chosen_slot}"
        return ""

    # --- what the world reports ------------------------------------------------------------

    def stepped(self, node: SimNode, outputs: Outputs, sends: list[Send]) -> None:
        """React to a step of ``node``: perhaps repeat old messages, or inject a fault at that node.

        Call this before the step's messages are sent.
        """
        world, replica = self._world, node.replica
        assert replica is not None
        if world.injector.ended:
            return
        role = (node.life, replica.acceptor.learner, replica.leads)
        if self._roles.get(node.id, role) != role:
            self.old.on_change(world.now_us, node.id)
        self._roles[node.id] = role
        if replica.established:
            self.old.on_applied(world.now_us, self._cluster_of[node.id], replica.machine.state)
        if node.id not in self._members or node.id in self._sleeps:
            return
        rarity_us = 0
        for thing in (*[send.message for send in sends], *[append.record for append in outputs.persist]):
            shape = shape_of(thing)
            rarity_us = max(rarity_us, world.now_us - self._last_seen_us.get(shape, -STORM_MAX_US))
            self._last_seen_us[shape] = world.now_us
        chance = STRIKE_CHANCE_MAX * min(1, rarity_us / self._weather.rare_us)
        if self._strikes_left and self._rng.chance(chance):
            self._strike(node)

    def delays(
        self, source: NodeId, target: NodeId, message: Any, delays_us: tuple[int, ...], copy: Copy
    ) -> tuple[int, ...]:
        """Apply the storm to a message, and return the delay of each copy that arrives; none if it is lost.

        ``delays_us`` is what the network alone would do. The message is also stored, to be repeated later.
        """
        if self._world.injector.ended:
            return delays_us
        cluster = self._cluster_of[target]
        if self._cluster_of.get(source) == cluster:
            is_cut = self._is_cut_off(source, message) or self._is_cut_off(target, message)
        else:
            is_cut = source in self._mute
        lag_us = LOST if is_cut else self._lag_us(target, message) if self._is_stormy and source > 0 else 0
        if not lag_us and self._has_rival(source, target):
            lag_us = self._weather.head_start_us
        if lag_us:
            delays_us = () if lag_us == LOST else tuple([delay_us + lag_us for delay_us in delays_us])
        # The bank assumes that no session is evicted while one of its requests is under way.
        if source > 0 or not self._weather.evicts:
            self.old.note(source, target, cluster, message, copy._replace(was_lost=not delays_us))
        return delays_us

    def _has_rival(self, source: NodeId, target: NodeId) -> bool:
        """Whether ``target`` gets a message from another cluster that a cut-off old leader could answer."""
        is_from_afar = source > 0 and source not in self._members and target in self._members
        return is_from_afar and target not in self._sleeps and len(self._sleeps) > len(self._mute)

    def _is_cut_off(self, node: NodeId, message: Any) -> bool:
        return node in self._sleeps and (node not in self._dozing or hasattr(message, "ballot"))

    def is_unheard(self, source: NodeId, target: NodeId, message: Any) -> bool:
        """Whether a message within the cluster must be dropped, because ``target`` is a cut-off leader."""
        return source in self._members and self._is_cut_off(target, message)

    def _lag_us(self, target: NodeId, message: Any) -> int:
        """The extra delay that the storm gives to a message for ``target``.

        A message from another cluster gets the same delay at all nodes but a cut-off old leader. If only the
        leader's copy were late, a follower would forward its own copy to the leader, and the delay would have
        no effect.
        """
        rng, now_us, cluster = self._rng, self._world.now_us, self._cluster_of[target]
        if isinstance(message, TxnMessage | MigrationMessage | BirthsMessage):
            key, share = (type(message), cluster, target in self._sleeps), self._weather.hinders_far
        else:
            receiver = target if self._hinders_single_nodes else 0
            key, share = (type(message), receiver, False), self._weather.hinders_near
        until_us, lag_us = self._hindrances.get(key, (0, 0))
        if now_us >= until_us:
            if key not in self._is_weak:
                self._is_weak[key] = rng.chance(share)
            lag_us = rng.pick(LAGS_US) if rng.chance(0.8 if self._is_weak[key] else share / 4) else 0
            self._hindrances[key] = now_us + rng.pick(HINDRANCE_SPANS_US), lag_us
        return lag_us

    # --- strikes -----------------------------------------------------------------------------

    def _strike(self, node: SimNode) -> None:
        if self._strike_by_name[self._rng.pick(self._weather.strikes)](node):
            self._rush()
            if self._ends_in_rest and self._rng.chance(0.4):
                self._after(self._rng.below(60 * MS), self._stop_load)
            self._strikes_left -= 1
            if not self._strikes_left:
                self._ends_us = self._world.now_us + self._rng.below(self._weather.calm_us * 2)

    def _stop_load(self) -> None:
        self.is_idle = self.is_idle or (self._is_stormy and self._ends_in_rest)

    def _fault(self, kind: str, node: SimNode, spans_us: tuple[int, ...] = DOWN_US) -> Fault:
        return Fault(self._world.now_us, kind, node.id, for_us=self._rng.pick(spans_us))

    def _sleep(self, node: SimNode) -> bool:
        """Cut a leader off from its peers and stop its timers, so that it goes on believing that it leads.

        If the cluster would be left without a quorum, another such leader is reconnected first.
        """
        if node.replica is None or not node.replica.established or node.sleeps:
            return False
        others = list(self._sleeps)
        can_be_spared = len(self._members) - max(quorums_of(len(self._members)))
        if others and (len(others) >= can_be_spared or self._rng.chance(0.5)):
            self._wake(self._rng.pick(others))
        sleep = self._sleeps[node.id] = self._fault(
            "isolate_leader", node, (400 * MS, 2_000 * MS, 3_000 * MS)
        )
        node.sleeps = True
        if self._rng.chance(0.4):
            self._mute.add(node.id)
        if self._rng.chance(0.4):
            self._dozing.add(node.id)
        self._dream(node.id, sleep)
        self._after(sleep.for_us, lambda: self._wake(node.id) if self._sleeps.get(node.id) is sleep else None)
        return True

    def _dream(self, node: NodeId, sleep: Fault) -> None:
        if self._sleeps.get(node) is sleep:
            self.old.on_change(self._world.now_us, node)
            self._after(DREAM_GAP_US, lambda: self._dream(node, sleep))

    def _wake(self, node_id: NodeId) -> None:
        """Reconnect a leader that a storm has cut off, and deliver old messages to and from it.

        Its timers start again a little later, so it handles the first messages in its outdated state.
        """
        world, node, sleep = self._world, self._world.nodes[node_id], self._sleeps.pop(node_id)
        self._mute.discard(node_id)
        self._dozing.discard(node_id)
        world.injector.note(replace(sleep, for_us=world.now_us - sleep.at_us))
        self.old.on_change(world.now_us, node_id)
        world.push(world.now_us + self._rng.below(10 * MS), self._set_timer, node)

    def _set_timer(self, node: SimNode) -> None:
        if node.id not in self._sleeps:
            node.sleeps = False
            self._world.set_timer(node)

    def _rush(self) -> None:
        """For a moment, a client begins one transaction after another without waiting for the answers."""
        clients = list(self._world.clients.values())
        client = clients[0] if self._rng.chance(0.7) else self._rng.pick(clients)

        def begin_some() -> None:
            habits = client.habits
            client.habits = replace(habits, window=len(client.unfinished_items) + 2)
            self._world.hurry(client)
            client.habits = habits

        if len(client.open_numbers) < self._weather.rush:
            for turn in range(self._rng.between(0, self._weather.rush)):
                self._after(turn * RUSH_GAP_US, begin_some)

    def _isolate(self, node: SimNode) -> bool:
        """Cut the node's links to its peers, usually except the link to the node that crashed last."""
        cut = self._fault("cut", node, HINDRANCE_SPANS_US)
        spared = self._last_struck if self._rng.chance(0.7) else node.id
        for peer in self._members:
            if peer not in (node.id, spared):
                self._world.injector.inject(replace(cut, other=peer))
        return True

    def _crash(self, node: SimNode, after_us: int = 0) -> bool:
        def crash() -> None:
            if node.up and self._is_stormy:
                self._world.injector.inject(self._fault("crash", node))
                self._kill_during_starts(node)

        self._after(after_us, crash)
        return True

    def _stall(self, node: SimNode) -> bool:
        """Make the node's disk writes hang, and crash the node before they finish.

        Half of the time, its links are cut as well.
        """
        if self._rng.chance(0.5):
            self._isolate(node)
        stall = self._fault("slow_disk", node, (30 * MS, 90 * MS))
        self._world.injector.note(stall)
        node.disk_stuck = True
        self._crash(node, stall.for_us)
        self._after(stall.for_us, lambda: self._world.injector.unstick_disk(node))
        return True

    def _damage(self, node: SimNode) -> bool:
        """Damage the disk of ``node`` or, half of the time, of the node that was damaged or crashed last."""
        victim = self._world.nodes[self._last_struck] if self._rng.chance(0.5) else node
        kind = self._weather.damage

        def damage() -> None:
            if victim.replica is None:
                return
            injector = self._world.injector
            if lose := _LOSSES.get(kind):
                self.seen["files_lost"] += injector.crash_and_damage(
                    victim, self._fault("crash", victim), lose
                )
            else:
                injector.inject(self._fault(kind, victim))
            if not victim.up:
                self._kill_during_starts(victim)

        self._after(0, damage)
        return True

    def _replace(self, node: SimNode) -> bool:
        """A new machine takes the node's place. The old one's messages stay in the network."""

        def bring_new_machine(old: SimNode) -> bool:
            old.replacements += 1
            old.disk.wipe(old.replacements)
            return True

        def swap() -> None:
            crash = self._fault("crash", node)
            self.seen["replacements"] += self._world.injector.crash_and_damage(node, crash, bring_new_machine)

        self._after(0, swap)
        return True

    def _kill_during_starts(self, node: SimNode) -> None:
        self._last_struck = node.id
        while self._rng.chance(0.4):
            self.seen["starts_killed"] += node.disk.interrupt_recovery()
