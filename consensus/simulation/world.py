"""A simulated bank: nodes with disks and clocks, clients and the network, all driven by one event queue.

A run is fully determined by its :class:`Config`. An event is a callback with one argument, due at a virtual
time. A node's events carry its count of starts (``SimNode.life``), so that a new process ignores old ones.
"""

from collections.abc import Callable, Iterable
from hashlib import blake2b
from heapq import heappop, heappush
from itertools import count
from struct import Struct
from typing import Any, Final, NamedTuple

from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import (
    Cut,
    Disconnected,
    Input,
    InputGroup,
    Move,
    Persisted,
    Receive,
    ReplyTo,
    Requests,
    Wake,
)
from consensus.protocol.codec import encode
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import PreVote
from consensus.protocol.topology import Cluster
from consensus.protocol.types import SESSIONS_MAX, NodeId
from consensus.simulation.client import SimClient
from consensus.simulation.config import Config
from consensus.simulation.disk import Disk
from consensus.simulation.faults import Injector
from consensus.simulation.invariants import Checker
from consensus.simulation.network import FromReplacement, Network, decoded, life_in
from consensus.simulation.node import FAR_US, Clock, Idle, SimNode
from consensus.simulation.old_messages import Copy
from consensus.simulation.schedule import Fault
from consensus.simulation.seeded_random import SeededRandom
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES
from consensus.simulation.storms import Storms
from consensus.simulation.tracing import Tracer
from consensus.simulation.wait_die import WaitDie
from consensus.simulation.whole_bank import WholeBank

POLL_INTERVAL_US: Final = 20_000
STORMY_TICK_US: Final = 3_000
STEPS_MAX: Final = 1 << 60
PLAN: Final = b"moves of the run"
"""The id of the redistribution plan that all migrations of a run belong to."""
_STEP_HASH_FORMAT: Final = Struct("<qii")
"""What each step adds to the run's hash: the time, the node, and the number of records to persist."""
_HASH_BUFFER_BYTES: Final = 1 << 16
_ALL_SENDERS: Final = 0
_WAKE: Final = Wake()


class Moment(NamedTuple):
    """An instant at which the simulator calls its hook.

    ``act`` is "send", "receive" or "persist", and ``phase`` "before", "after" or (for "persist") "during".
    ``about`` is the message or the list of records, and ``other`` the peer.
    """

    act: str
    phase: str
    node: NodeId
    about: Any
    other: NodeId = 0


class World:
    """Runs the steps of nodes, and schedules the resulting messages, disk writes and timers.

    ``steps`` counts ``Replica.step`` calls. ``now_us`` is the virtual time. ``checkers`` check the invariants
    of each cluster, and ``whole`` checks those of the whole bank.
    """

    def __init__(self, config: Config) -> None:
        self.config = config
        self.now_us = 0
        self.steps = 0
        self.hook: Callable[[Moment], None] | None = None
        """Called before and after every message and write; it may crash nodes."""
        self.tracer: Tracer | None = None
        self.network = Network(config.seed, config.profile)
        self.whole = WholeBank(config.topology, is_strict=config.weather is not None)
        self.checkers: dict[int, Checker] = {}
        self.nodes: dict[NodeId, SimNode] = {}
        self.clients: dict[int, SimClient] = {}
        self._queue: list[tuple[int, int, Callable[[Any], None], Any]] = []
        self._event_numbers = count()
        self._disk_rngs: dict[NodeId, SeededRandom] = {}
        self._timer_rngs: dict[NodeId, SeededRandom] = {}
        self._turn_rngs: dict[NodeId, SeededRandom] = {}
        self._connections: dict[tuple[int, NodeId], int] = {}
        self._client_by_connection: dict[int, int] = {}
        self._connection_ids = count(1)
        self._hash = blake2b(digest_size=16)
        """A fingerprint of the run. Its input is buffered in ``_pending_hash``."""
        self._pending_hash = bytearray()
        for cluster in config.topology.clusters:
            self._build_cluster(cluster)
        self.injector = Injector(self)
        self.storms = Storms(self, config.weather) if config.weather else None
        self.events = 0
        """Number of queue events processed so far, including the current one."""
        self._faults = iter(config.schedule)
        self._queue_next_fault()
        if config.audit_every_us:
            self.push(config.audit_every_us, self._audit, 1)
        self._migration_rng = SeededRandom(config.seed, "mover")
        if config.move_every_us:
            self.push(config.move_every_us, self._move, 1)

    def _build_cluster(self, cluster: Cluster) -> None:
        config = self.config
        sessions_max = config.tight.get(SESSION_LIMIT_NAMES[0], SESSIONS_MAX)
        checker = Checker(config.topology, cluster, self.whole, config.hash_every, sessions_max)
        self.checkers[cluster.id] = checker
        for member in cluster.members:
            rng = SeededRandom(config.seed, "clock", member)
            clock = Clock(
                offset_us=rng.below(1 << 40), drift_ppm=rng.between(-config.drift_ppm, config.drift_ppm)
            )
            disk = Disk(config.seed, member, config.segment_bytes)
            policy = Scheduler if config.has_convoys else WaitDie
            node = SimNode(config.seed, member, config.topology, disk, clock, checker, policy)
            self.nodes[member] = node
            self._disk_rngs[member] = SeededRandom(config.seed, "sync", member)
            self._timer_rngs[member] = SeededRandom(config.seed, "timer", member)
            self._turn_rngs[member] = SeededRandom(config.seed, "turn", member)
            node.format()
            node.boot(bootstrap=True)
            self.push(0, self._wake, (node, node.life, 0))
        other_clusters = tuple(other for other in config.topology.clusters if other is not cluster)
        for _ in range(config.clients):
            if config.habits.alone and self.clients:
                break
            number = len(self.clients) + 1
            client = SimClient(config.seed, number, cluster, config.habits, self.checkers, other_clusters)
            client.counts_refusals = not (config.profile.duplicate or config.weather)
            self.add(client)

    def add(self, client: SimClient) -> None:
        assert client.number not in self.clients
        self.clients[client.number] = client
        self.push(self.now_us, self._tick, client)

    @property
    def committed(self) -> int:
        """Number of committed transactions, according to the replies that clients received."""
        return sum(client.committed for client in self.clients.values())

    @property
    def trace_hash(self) -> str:
        """Hash of all inputs and outputs of the replicas so far."""
        self._hash.update(self._pending_hash)
        self._pending_hash.clear()
        return self._hash.hexdigest()

    # --- running ---------------------------------------------------------------------

    def push(self, at_us: int, act: Callable[[Any], None], argument: Any) -> None:
        """Schedule ``act(argument)`` at ``at_us``. Simultaneous events run in the order scheduled."""
        heappush(self._queue, (at_us, next(self._event_numbers), act, argument))

    def run(self, steps: int, end_us: int = FAR_US) -> None:
        queue = self._queue  # a heap; queue[0][0] is the due time of the next event
        while self.steps < steps and queue[0][0] <= end_us:
            self.events += 1
            due_us, _, action, argument = heappop(queue)
            if due_us > self.now_us:
                self.now_us = due_us
            action(argument)

    def run_until(
        self, condition: Callable[[], bool], within_us: int, look_us: int = POLL_INTERVAL_US
    ) -> bool:
        """Process events until ``condition`` holds, polling it every ``look_us``.

        Returns False if it does not hold within ``within_us``.
        """
        end_us = self.now_us + within_us
        while not condition():
            if self.now_us >= end_us:
                return False
            self.run_for(look_us)
        return True

    def run_for(self, duration_us: int) -> None:
        end_us = self.now_us + duration_us
        self.run(STEPS_MAX, end_us)
        self.now_us = end_us

    # --- nodes -----------------------------------------------------------------------

    def step(self, node: SimNode, input: Input) -> None:
        now_us = self.now_us
        replica = node.replica
        assert replica is not None
        outputs, sends = node.step(now_us, input)
        self.steps += 1
        tracer, storms = self.tracer, self.storms
        if tracer is not None:
            tracer.stepped(self, node, outputs.events)
        if storms is not None:
            storms.stepped(node, outputs, sends)
        hash_input = self._pending_hash
        hash_input += _STEP_HASH_FORMAT.pack(now_us, node.id, len(outputs.persist))
        has_hook = self.hook is not None
        if has_hook and outputs.persist:
            records = [append.record for append in outputs.persist]
            if self._crashed_by_hook("persist", "before", node, records):
                return
        push = self.push
        draw_delays = self.network.delays
        sends_bytes = self.config.wire
        defers_idle = self.config.lazy
        for send in sends:
            data = encode(send.message)
            hash_input += data
            message: Any = data if sends_bytes else send.message
            if node.replacements:
                message = FromReplacement(message, node.replacements)
            deliver = self._store_idle if defers_idle and send.is_idle else self._deliver
            for target in send.to:
                if has_hook and self._crashed_by_hook("send", "before", node, send.message, target):
                    return
                delays_us = draw_delays(node.id, target)  # one per copy; none if the message is lost
                if storms is not None:
                    copy = Copy(self._deliver, (node.id, target, message, 0))
                    delays_us = storms.delays(node.id, target, send.message, delays_us, copy)
                trace_number = 0
                if tracer is not None:
                    trace_number = tracer.sent(self, node.id, target, data, send.message, lost=not delays_us)
                for delay_us in delays_us:
                    push(now_us + delay_us, deliver, (node.id, target, message, trace_number))
                    trace_number = 0  # a duplicate is not traced
                if has_hook and self._crashed_by_hook("send", "after", node, send.message, target):
                    return
        for reply in outputs.replies:
            hash_input += encode(reply.message)
            if not replica.frozen:  # a frozen node simulates a disconnection
                if tracer is not None:
                    tracer.replied(self, node.id, reply.message)
                self._send_reply(node, reply)
        if outputs.checkpoint is not None:
            hash_input += outputs.checkpoint.state_hash
            push(now_us + self._draw_sync_us(node), self._checkpoint, (node, node.life))
        if outputs.persist or type(input) is Persisted:
            self.start_write(node)
        if replica.wake_at_us < node.wake_due_us:  # otherwise an earlier timer is pending
            self._schedule_wake(node, replica.wake_at_us)
        if len(hash_input) > _HASH_BUFFER_BYTES:
            self._hash.update(hash_input)
            hash_input.clear()

    def _add_input(self, node: SimNode, input: Input, idle_inputs: Iterable[Input] = ()) -> None:
        """Queue inputs for the node, which handles all that arrive within up to ``turn_us`` in one step.

        If ``turn_us`` is 0, the node is stepped immediately.
        """
        if not self.config.turn_us:
            node.inbox += idle_inputs
            self.step(node, input)
            return
        starts_turn = not node.inbox
        node.inbox += (*idle_inputs, input)
        if starts_turn:
            turn_duration_us = self._turn_rngs[node.id].below(self.config.turn_us)
            self.push(self.now_us + turn_duration_us, self._end_turn, (node, node.life))

    def _end_turn(self, argument: tuple[SimNode, int]) -> None:
        node, life = argument
        if self._can_run(node, life, self._end_turn, argument) and node.inbox:
            inputs, node.inbox = node.inbox, []
            self.step(node, InputGroup(inputs))

    def _crashed_by_hook(self, act: str, phase: str, node: SimNode, subject: Any, other: NodeId = 0) -> bool:
        assert self.hook is not None
        life = node.life
        self.hook(Moment(act, phase, node.id, subject, other))
        return node.replica is None or node.life != life

    def start_write(self, node: SimNode) -> None:
        if not node.disk_stuck and node.disk.start_write():
            self.push(self.now_us + self._draw_sync_us(node), self._synced, (node, node.life))

    def _draw_sync_us(self, node: SimNode) -> int:
        rng = self._disk_rngs[node.id]
        duration_us = self.config.sync_us + rng.below(self.config.sync_us)
        if rng.chance(0.02):  # an occasional slow sync
            duration_us += rng.below(20_000)
        return duration_us * node.disk_slowdown

    def _schedule_wake(self, node: SimNode, wake_at_us: int) -> None:
        """Schedule a timer for when the node's clock shows ``wake_at_us``.

        Like a real timer, it fires slightly late. Call this only if no earlier timer is scheduled.
        """
        clock = node.clock
        now_us = self.now_us
        fires_at_us = max(now_us, clock.world(wake_at_us)) if wake_at_us > clock.local(now_us) else now_us
        if fires_at_us < node.wake_us:
            node.wake_us, node.wake_due_us = fires_at_us, wake_at_us
            rng = self._timer_rngs[node.id]
            lateness_us = rng.below(60_000) if rng.chance(0.002) else rng.below(40)
            self.push(fires_at_us + lateness_us, self._wake, (node, node.life, fires_at_us))

    def _can_run(self, node: SimNode, life: int, callback: Callable[[Any], None], argument: Any) -> bool:
        """Whether an event may run now: the node's process number ``life`` is still up, and is not paused.

        If the process is paused, the event is rescheduled for the end of the pause.
        """
        is_alive = node.life == life and node.replica is not None
        return is_alive and not self._defer_if_paused(node, callback, argument)

    def _defer_if_paused(self, node: SimNode, callback: Callable[[Any], None], argument: Any) -> bool:
        """If the node's process is paused, reschedule the event for the end of the pause and return True."""
        paused_until_us = node.clock.paused_until_us
        if paused_until_us > self.now_us:
            self.push(paused_until_us, callback, argument)
            return True
        return False

    def _wake(self, argument: tuple[SimNode, int, int]) -> None:
        node, life, fires_at_us = argument
        if node.sleeps or not self._can_run(node, life, self._wake, argument):
            return
        if node.wake_us == fires_at_us:  # this was the earliest timer, so record that none is scheduled
            node.wake_us = node.wake_due_us = FAR_US
        assert node.replica is not None
        due_us = node.replica.wake_at_us
        if node.clock.local(self.now_us) >= due_us:
            node.inbox += self._take_idle_inputs(node)
            self.step(node, _WAKE)
        elif due_us < node.wake_due_us:
            self._schedule_wake(node, due_us)

    def _deliver(self, argument: tuple[NodeId, NodeId, Any, int]) -> None:
        source, target, message, trace_number = argument
        node = self.nodes[target]
        if node.replica is None:
            self._trace_undelivered(argument, "down")
            return
        if self._defer_if_paused(node, self._deliver, argument):
            return
        messages = decoded(message)
        if node.replica.frozen:
            self._trace_undelivered(argument, "failed")
            return
        if self.storms is not None and self.storms.is_unheard(source, target, messages[0]):
            self._trace_undelivered(argument, "cut")
            return
        has_hook = self.hook is not None
        if has_hook and self._crashed_by_hook("receive", "before", node, messages[0], source):
            return
        if self.tracer is not None and trace_number:
            self.tracer.received(self, source, target, messages[0], trace_number)
        # Before a PreVote, process the idle messages of all senders: they may show that the leader is alive.
        only_from = _ALL_SENDERS if type(messages[0]) is PreVote else source
        received = Receive(source, messages, life=life_in(message))
        self._add_input(node, received, self._take_idle_inputs(node, only_from))
        if has_hook and node.replica is not None:
            self._crashed_by_hook("receive", "after", node, messages[0], source)

    def _store_idle(self, argument: tuple[NodeId, NodeId, Any, int]) -> None:
        """Store an arriving idle message until the receiver has other work, as a real node does."""
        _, target, _, _ = argument
        node = self.nodes[target]
        if node.replica is None or node.replica.frozen:
            self._deliver(argument)
        elif not self._defer_if_paused(node, self._store_idle, argument):
            node.idle.append(Idle(*argument, node.clock.local(self.now_us)))

    def _take_idle_inputs(self, node: SimNode, only_from: NodeId = _ALL_SENDERS) -> list[Input]:
        inputs: list[Input] = []
        if not node.idle:
            return inputs
        idle_messages, node.idle = node.idle, []
        for idle in idle_messages:
            if only_from != _ALL_SENDERS and idle.source != only_from:
                node.idle.append(idle)
                continue
            messages = decoded(idle.message)
            if self.tracer is not None and idle.number:
                self.tracer.received(self, idle.source, node.id, messages[0], idle.number)
            inputs.append(Receive(idle.source, messages, idle.arrived_us, life_in(idle.message)))
        return inputs

    def _trace_undelivered(self, argument: tuple[NodeId, NodeId, Any, int], reason: str) -> None:
        source, target, message, trace_number = argument
        if self.tracer is not None and trace_number:
            data = message if type(message) is bytes else encode(decoded(message)[0])
            self.tracer.lost(self, source, target, data, decoded(data)[0], trace_number, reason)

    def _synced(self, argument: tuple[SimNode, int]) -> None:
        node, life = argument
        if not self._can_run(node, life, self._synced, argument):
            return
        if node.disk_stuck:
            self.push(self.now_us + 10_000, self._synced, argument)
            return
        records = node.disk.writing.records if node.disk.writing is not None else []
        has_hook = self.hook is not None
        if has_hook and self._crashed_by_hook("persist", "during", node, records):
            return
        persisted_input = node.finish_sync()
        if not (has_hook and self._crashed_by_hook("persist", "after", node, records)):
            self.step(node, persisted_input)

    def _checkpoint(self, argument: tuple[SimNode, int]) -> None:
        node, life = argument
        if not self._can_run(node, life, self._checkpoint, argument):
            return
        completion = node.write_checkpoint(self.config.checkpoint_rows)
        if completion is None:
            self.push(self.now_us + self._draw_sync_us(node), self._checkpoint, argument)
        else:
            self.push(self.now_us + self._draw_sync_us(node), self._checkpoint_done, (node, life, completion))

    def _checkpoint_done(self, argument: tuple[SimNode, int, Input]) -> None:
        node, life, completion = argument
        if self._can_run(node, life, self._checkpoint_done, argument):
            self.step(node, completion)

    def boot(self, node: SimNode) -> None:
        if node.replica is None:
            node.clock.paused_until_us = 0
            node.boot()
            self.set_timer(node)

    def set_timer(self, node: SimNode) -> None:
        """Restart the timers of a node that has none pending: wake it now, so that it sets its next timer."""
        node.wake_us = node.wake_due_us = FAR_US
        self.push(self.now_us, self._wake, (node, node.life, self.now_us))

    def end_faults(self) -> None:
        if self.storms is not None and not self.injector.ended:
            self.storms.end()
        self.injector.end_all()

    @property
    def _is_idle(self) -> bool:
        return self.storms is not None and self.storms.is_idle

    # --- clients ---------------------------------------------------------------------

    def connection(self, client: int, node: NodeId) -> int:
        """The id of the client's connection to the node. After a reset, a new connection is made."""
        connection = self._connections.get((client, node))
        if connection is None:
            connection = self._connections[client, node] = next(self._connection_ids)
            self._client_by_connection[connection] = client
        return connection

    def client_of(self, connection: int) -> int:
        """The number of the client that owns the connection; 0 if the connection was reset."""
        return self._client_by_connection.get(connection, 0)

    def reset_connection(self, client: int, node: NodeId) -> None:
        """Break a connection and notify the node. Requests in transit are lost; the client reconnects."""
        connection = self._connections.pop((client, node), None)
        if connection is None:
            return
        del self._client_by_connection[connection]
        target = self.nodes[node]
        self.push(self.now_us, self._disconnect, (target, target.life, connection))

    def _disconnect(self, argument: tuple[SimNode, int, int]) -> None:
        node, life, connection = argument
        if self._can_run(node, life, self._disconnect, argument):
            self.step(node, Disconnected(connection))

    def _tick(self, client: SimClient) -> None:
        if self._is_idle:
            self.push(self.now_us + client.habits.tick_max_us, self._tick, client)
            return
        frames, wait_us = client.tick(self.now_us)
        if frames:
            self._send_frames(client, frames)
        has_finished = client.draining and client.idle
        if not has_finished:
            self.push(self.now_us + wait_us, self._tick, client)

    def hurry(self, client: SimClient) -> None:
        """Run an extra tick, without scheduling the next one."""
        if not self._is_idle:
            frames, _ = client.tick(self.now_us)
            self._send_frames(client, frames)

    def _send_frames(self, client: SimClient, frames: list[tuple[NodeId, list[Message]]]) -> None:
        for target, messages in frames:
            connection = self.connection(client.number, target)
            # On the network, a client's address is its negated number.
            delays_us, request = self.network.delays(-client.number, target), (target, connection, messages)
            if self.storms is not None:
                copy = Copy(self._request, request)
                delays_us = self.storms.delays(-client.number, target, messages[0], delays_us, copy)
            for delay_us in delays_us:
                self.push(self.now_us + delay_us, self._request, request)

    def _request(self, argument: tuple[NodeId, int, list[Message]]) -> None:
        target, connection, messages = argument
        node = self.nodes[target]
        if node.replica is None or connection not in self._client_by_connection:
            return
        if not self._defer_if_paused(node, self._request, argument) and not node.replica.frozen:
            idle_inputs = () if node.replica.leads else self._take_idle_inputs(node)
            self._add_input(node, Requests(connection, messages), idle_inputs)

    def _send_reply(self, node: SimNode, reply: ReplyTo) -> None:
        client_number = self._client_by_connection.get(reply.connection)
        if client_number is None:
            return
        for delay_us in self.network.delays(node.id, -client_number):
            self.push(self.now_us + delay_us, self._reply, (client_number, node.id, reply.message))

    def _reply(self, argument: tuple[int, NodeId, Message]) -> None:
        client_number, node, message = argument
        client = self.clients[client_number]
        needs_tick = client.receive(self.now_us, node, message)
        if needs_tick:
            # Two nodes that name each other as the leader would otherwise multiply a client's requests.
            wait_us = -self.now_us % STORMY_TICK_US if self.storms is not None else 0
            self.push(self.now_us + wait_us, self.hurry, client)

    # --- faults, audits and migrations -------------------------------------------------

    def _queue_next_fault(self) -> None:
        """Queue the next fault of the schedule. Queuing one fault at a time keeps the queue short."""
        fault = next(self._faults, None)
        if fault is not None:
            self.push(fault.at_us, self._inject, fault)

    def _inject(self, fault: Fault) -> None:
        self._queue_next_fault()
        self.injector.inject(fault)

    def _audit(self, number: int) -> None:
        """Start audit ``number`` at one cluster. The others join when they receive its messages."""
        if self.injector.ended:
            return
        clusters = self.config.topology.clusters
        cluster = clusters[number % len(clusters)]
        for member in () if self._is_idle else cluster.members:
            replica = self.nodes[member].replica
            if replica is not None and replica.leads and not replica.frozen:
                self.step(self.nodes[member], Cut(number))
        self.push(self.now_us + self.config.audit_every_us, self._audit, number + 1)

    def _move(self, part: int) -> None:
        """Migrate a few accounts between two random clusters, and schedule the next migration.

        ``part`` numbers this migration within :data:`PLAN`. Migrations normally stop when the faults end. If
        none has completed by then, they continue until one does, or until the clients stop. In that phase, a
        migration waits for the previous one, as in a real bank. Otherwise all of them could time out on a
        slow cluster.
        """
        if self.injector.ended and (
            self.whole.moved or all(client.draining for client in self.clients.values())
        ):
            return
        large_every = self.config.large_move_every
        if large_every and part % large_every == 0 and not self.injector.ended:
            self._move_everything(part)
        rng, clusters = self._migration_rng, self.config.topology.clusters
        source, destination = rng.pick(clusters), rng.pick(clusters)
        # If the same cluster was picked twice, nothing migrates this time.
        source_members = source.members if source is not destination and not self._is_idle else ()
        for member in source_members:
            replica = self.nodes[member].replica
            if replica is None or not replica.leads or replica.frozen:
                continue
            if self.nodes[member].sleeps and rng.chance(0.7):  # or it would get every request
                continue
            if self.injector.ended and (replica.machine.state.moves.batches or replica.queue.control_count):
                break
            owned_accounts = sorted(replica.machine.state.accounts)
            if owned_accounts:
                draws = rng.between(1, self.config.move_accounts_max)
                accounts_to_move = {rng.pick(owned_accounts) for _ in range(draws)}
                if self.config.habits.openings and rng.chance(0.5):
                    accounts_to_move.add(self.config.topology.accounts)  # whose owner opens accounts
                self.step(
                    self.nodes[member], Move(PLAN, part, destination.id, tuple(sorted(accounts_to_move)))
                )
                break
        self.push(self.now_us + self.config.move_every_us, self._move, part + 1)

    def _move_everything(self, part: int) -> None:
        """Make each leader migrate all its accounts at once, each to a random other cluster."""
        for node in self.nodes.values():
            replica = node.replica
            if replica is None or not replica.leads or replica.frozen:
                continue
            others = [each.id for each in self.config.topology.clusters if each.id != replica.ctx.cluster.id]
            dealt: dict[int, list[int]] = {}
            for account in sorted(replica.machine.state.accounts):
                dealt.setdefault(self._migration_rng.pick(others), []).append(account)
            for destination, accounts in dealt.items():
                if node.replica is replica:  # a step may crash it
                    self.step(node, Move(PLAN + bytes([destination]), part, destination, tuple(accounts)))
