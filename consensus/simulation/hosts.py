"""The machines of a simulated run: nodes with disks and clocks, clients, the network, and the event queue.

:class:`~consensus.simulation.world.World` adds faults and runs the queue. This module uses three terms:

* ``life`` counts a node's process starts. Events carry it, so that events for a crashed process are ignored.
* A *turn* is one iteration of a node's event loop. Inputs that arrive in one turn are processed together.
* An *idle message* only shows that its sender is alive. The receiver may defer it until it has other work.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from hashlib import blake2b
from heapq import heappush
from itertools import count
from struct import Struct as Packing
from typing import Any, Final

from consensus.core.step_io import (
    Disconnected,
    Input,
    InputGroup,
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
from consensus.simulation.clock import Clock
from consensus.simulation.config import Config
from consensus.simulation.crash_points import Moment
from consensus.simulation.disk import Disk
from consensus.simulation.invariants import Checker
from consensus.simulation.network import Network, decoded
from consensus.simulation.node import FAR_US, Idle, SimNode
from consensus.simulation.seeded_random import SeededRandom
from consensus.simulation.small_limits import SESSION_NAMES
from consensus.simulation.tracing import Tracer
from consensus.simulation.whole_bank import WholeBank

_STEP: Final = Packing("<qii")
"""What each step adds to the run's hash: the time, the node, and the number of records to persist."""
_WAKE: Final = Wake()


class Hosts:
    """Steps nodes and schedules the effects of their outputs.

    ``steps`` counts ``Replica.step`` calls; ``now_us`` is virtual time.
    """

    def __init__(self, config: Config) -> None:
        self.config = config
        self.now_us = 0
        self.steps = 0
        self.hook: Callable[[Moment], None] | None = None
        """Called before and after every message and write; it may crash nodes."""
        self.tracer: Tracer | None = None
        """Records every step, without affecting the run."""
        self.network = Network(config.seed, config.profile)
        self.whole = WholeBank(config.topology)
        self.checkers: dict[int, Checker] = {}
        self.nodes: dict[NodeId, SimNode] = {}
        self.clients: dict[int, SimClient] = {}
        self._queue: list[tuple[int, int, Callable[[Any], None], Any]] = []
        self._order = count()
        self._disk_rngs: dict[NodeId, SeededRandom] = {}
        self._timer_rngs: dict[NodeId, SeededRandom] = {}
        self._turn_rngs: dict[NodeId, SeededRandom] = {}
        self._connections: dict[tuple[int, NodeId], int] = {}
        self._client_by_connection: dict[int, int] = {}
        self._connection_ids = count(1)
        self._hash = blake2b(digest_size=16)
        self._pending_hash = bytearray()
        for cluster in config.topology.clusters:
            self._build(cluster)

    def _build(self, cluster: Cluster) -> None:
        config = self.config
        # A run may lower the limit on sessions, and the checker's model must use the same value.
        sessions_max = config.tight.get(SESSION_NAMES[0], SESSIONS_MAX)
        checker = Checker(config.topology, cluster, self.whole, config.hash_every, sessions_max)
        self.checkers[cluster.id] = checker
        for member in cluster.members:
            rng = SeededRandom(config.seed, "clock", member)
            clock = Clock(
                offset_us=rng.below(1 << 40), drift_ppm=rng.between(-config.drift_ppm, config.drift_ppm)
            )
            disk = Disk(config.seed, member, config.segment_bytes)
            node = SimNode(config.seed, member, config.topology, disk, clock, checker)
            self.nodes[member] = node
            self._disk_rngs[member] = SeededRandom(config.seed, "sync", member)
            self._timer_rngs[member] = SeededRandom(config.seed, "timer", member)
            self._turn_rngs[member] = SeededRandom(config.seed, "turn", member)
            node.format()
            node.boot(bootstrap=True)
            self.push(0, self._wake, (node, node.life, 0))
        others = tuple(other for other in config.topology.clusters if other is not cluster)
        for _ in range(config.clients):
            number = len(self.clients) + 1
            self.add(SimClient(config.seed, number, cluster, config.habits, self.checkers, others))

    def add(self, client: SimClient) -> None:
        """Start a client, whose number must be unused."""
        assert client.number not in self.clients
        self.clients[client.number] = client
        self.push(self.now_us, self._tick, client)

    def push(self, at_us: int, act: Callable[[Any], None], argument: Any) -> None:
        """Schedule ``act(argument)`` at ``at_us``. Simultaneous events run in the order scheduled."""
        heappush(self._queue, (at_us, next(self._order), act, argument))

    # --- nodes -----------------------------------------------------------------------

    def step(self, node: SimNode, input: Input) -> None:
        """Step a node and schedule the effects of its outputs."""
        now = self.now_us
        replica = node.replica
        assert replica is not None
        out, sends = node.step(now, input)
        self.steps += 1
        tracer = self.tracer
        if tracer is not None:
            tracer.stepped(self, node, out.events)
        hash_input = self._pending_hash
        hash_input += _STEP.pack(now, node.id, len(out.persist))
        hooked = self.hook is not None
        if hooked and out.persist:
            records = [append.record for append in out.persist]
            if self._crashed_by_hook("persist", "before", node, records):
                return
        push = self.push
        delays = self.network.delays
        sends_bytes = self.config.wire
        defers_idle = self.config.lazy
        for send in sends:
            data = encode(send.message)
            hash_input += data
            message = data if sends_bytes else send.message
            deliver = self._store_idle if defers_idle and send.is_idle else self._deliver
            for to in send.to:
                if hooked and self._crashed_by_hook("send", "before", node, send.message, to):
                    return
                arrivals = delays(node.id, to)
                trace_number = 0
                if tracer is not None:
                    trace_number = tracer.sent(self, node.id, to, data, send.message, lost=not arrivals)
                for delay in arrivals:
                    push(now + delay, deliver, (node.id, to, message, trace_number))
                    trace_number = 0  # a duplicate is not traced
                if hooked and self._crashed_by_hook("send", "after", node, send.message, to):
                    return
        for reply in out.replies:
            hash_input += encode(reply.message)
            if not replica.frozen:
                if tracer is not None:
                    tracer.replied(self, node.id, reply.message)
                self._send_reply(node, reply)
        if out.checkpoint is not None:
            hash_input += out.checkpoint.state_hash
            push(now + self._sync_us(node), self._checkpoint, (node, node.life))
        if out.persist or type(input) is Persisted:
            self.start_write(node)
        if replica.wake_at_us < node.wake_due_us:  # otherwise an earlier timer is pending
            self._schedule_wake(node, replica.wake_at_us)
        if len(hash_input) > 1 << 16:
            self._hash.update(hash_input)
            hash_input.clear()

    def _add_input(self, node: SimNode, input: Input, idle_inputs: Iterable[Input] = ()) -> None:
        """Add inputs to the node's current turn. If ``turn_us`` is 0, step the node immediately."""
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
        if node.life != life or node.replica is None or self._deferred(node, self._end_turn, argument):
            return
        if node.inbox:
            inputs, node.inbox = node.inbox, []
            self.step(node, InputGroup(inputs))

    def _crashed_by_hook(self, act: str, phase: str, node: SimNode, subject: Any, other: NodeId = 0) -> bool:
        """Call the hook, which must be set. Returns whether it crashed the node."""
        assert self.hook is not None
        life = node.life
        self.hook(Moment(act, phase, node.id, subject, other))
        return node.replica is None or node.life != life

    def start_write(self, node: SimNode) -> None:
        """Start to write appended records, unless a write is in flight or the disk is stuck."""
        if not node.disk_stuck and node.disk.start_write():
            self.push(self.now_us + self._sync_us(node), self._synced, (node, node.life))

    def _sync_us(self, node: SimNode) -> int:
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
        now = self.now_us
        fires_at_us = max(now, clock.world(wake_at_us)) if wake_at_us > clock.local(now) else now
        if fires_at_us < node.wake_us:
            node.wake_us, node.wake_due_us = fires_at_us, wake_at_us
            rng = self._timer_rngs[node.id]
            lateness_us = rng.below(60_000) if rng.chance(0.002) else rng.below(40)
            self.push(fires_at_us + lateness_us, self._wake, (node, node.life, fires_at_us))

    def _deferred(self, node: SimNode, act: Callable[[Any], None], argument: Any) -> bool:
        """If the node's process is paused, reschedule the event for the end of the pause and return True."""
        until = node.clock.paused_until_us
        if until > self.now_us:
            self.push(until, act, argument)
            return True
        return False

    def _wake(self, argument: tuple[SimNode, int, int]) -> None:
        node, life, fires_at_us = argument
        if node.life != life or node.replica is None or self._deferred(node, self._wake, argument):
            return
        if node.wake_us == fires_at_us:
            node.wake_us = node.wake_due_us = FAR_US
        due_us = node.replica.wake_at_us
        if node.clock.local(self.now_us) >= due_us:
            node.inbox += self._idle_inputs(node)
            self.step(node, _WAKE)
        elif due_us < node.wake_due_us:
            self._schedule_wake(node, due_us)

    def _deliver(self, argument: tuple[NodeId, NodeId, Any, int]) -> None:
        """Deliver a message. ``argument`` is (source, target, message, its number in the trace or 0)."""
        source, target, message, trace_number = argument
        node = self.nodes[target]
        if node.replica is None:
            self._undelivered(argument, "down")
            return
        if self._deferred(node, self._deliver, argument):
            return
        messages = decoded(message)
        if node.replica.frozen:
            self._undelivered(argument, "failed")
            return
        hooked = self.hook is not None
        if hooked and self._crashed_by_hook("receive", "before", node, messages[0], source):
            return
        if self.tracer is not None and trace_number:
            self.tracer.received(self, source, target, messages[0], trace_number)
        # Before a PreVote, process the idle messages of all senders: they may show that the leader is alive.
        idle = self._idle_inputs(node, 0 if type(messages[0]) is PreVote else source)
        self._add_input(node, Receive(source, messages), idle)
        if hooked and node.replica is not None:
            self._crashed_by_hook("receive", "after", node, messages[0], source)

    def _store_idle(self, argument: tuple[NodeId, NodeId, Any, int]) -> None:
        """An idle message arrives. Like a real node, the receiver defers it until it has other work."""
        node = self.nodes[argument[1]]
        if node.replica is None or node.replica.frozen:
            self._deliver(argument)
        elif not self._deferred(node, self._store_idle, argument):
            node.idle.append(Idle(*argument, node.clock.local(self.now_us)))

    def _idle_inputs(self, node: SimNode, only_from: NodeId = 0) -> list[Input]:
        """Dequeue the idle messages of sender ``only_from`` (0: of all senders) for the node's next step."""
        inputs: list[Input] = []
        if not node.idle:
            return inputs
        waiting, node.idle = node.idle, []
        for idle in waiting:
            if only_from and idle.source != only_from:
                node.idle.append(idle)
                continue
            messages = decoded(idle.message)
            if self.tracer is not None and idle.number:
                self.tracer.received(self, idle.source, node.id, messages[0], idle.number)
            inputs.append(Receive(idle.source, messages, idle.arrived_us))
        return inputs

    def _undelivered(self, argument: tuple[NodeId, NodeId, Any, int], why: str) -> None:
        """Trace a message that arrives at a node that has crashed or is simulating a disconnection."""
        source, target, message, trace_number = argument
        if self.tracer is not None and trace_number:
            data = message if type(message) is bytes else encode(message)
            self.tracer.lost(self, source, target, data, decoded(data)[0], trace_number, why)

    def _synced(self, argument: tuple[SimNode, int]) -> None:
        node, life = argument
        if node.life != life or node.replica is None or self._deferred(node, self._synced, argument):
            return
        if node.disk_stuck:
            self.push(self.now_us + 10_000, self._synced, argument)
            return
        records = node.disk.writing.records if node.disk.writing is not None else []
        hooked = self.hook is not None
        if hooked and self._crashed_by_hook("persist", "during", node, records):
            return
        persisted = node.synced()
        if not (hooked and self._crashed_by_hook("persist", "after", node, records)):
            self.step(node, persisted)

    def _checkpoint(self, argument: tuple[SimNode, int]) -> None:
        node, life = argument
        if node.life != life or node.replica is None or self._deferred(node, self._checkpoint, argument):
            return
        done = node.write_checkpoint(self.config.checkpoint_rows)
        if done is None:
            self.push(self.now_us + self._sync_us(node), self._checkpoint, argument)
        else:
            self.push(self.now_us + self._sync_us(node), self._checkpoint_done, (node, life, done))

    def _checkpoint_done(self, argument: tuple[SimNode, int, Input]) -> None:
        node, life, done = argument
        if node.life != life or node.replica is None or self._deferred(node, self._checkpoint_done, argument):
            return
        self.step(node, done)

    def boot(self, node: SimNode) -> None:
        """Restart a node's process, unless it is already running."""
        if node.replica is None:
            node.clock.paused_until_us = 0
            node.boot()
            self.push(self.now_us, self._wake, (node, node.life, self.now_us))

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
        """Break a connection: its frames are lost, the node is notified, the client connects again."""
        broken = self._connections.pop((client, node), None)
        if broken is None:
            return
        del self._client_by_connection[broken]
        target = self.nodes[node]
        self.push(self.now_us, self._disconnect, (target, target.life, broken))

    def _disconnect(self, argument: tuple[SimNode, int, int]) -> None:
        node, life, connection = argument
        if node.life != life or node.replica is None or self._deferred(node, self._disconnect, argument):
            return
        self.step(node, Disconnected(connection))

    def _tick(self, client: SimClient) -> None:
        frames, wait_us = client.tick(self.now_us)
        if frames:
            self._send_frames(client, frames)
        if not client.draining or not client.idle:
            self.push(self.now_us + wait_us, self._tick, client)

    def _tick_once(self, client: SimClient) -> None:
        """Run an extra tick after a reply, without scheduling the next tick."""
        frames, _ = client.tick(self.now_us)
        self._send_frames(client, frames)

    def _send_frames(self, client: SimClient, frames: list[tuple[NodeId, list[Message]]]) -> None:
        for target, messages in frames:
            connection = self.connection(client.number, target)
            # On the network, a client's address is its negated number.
            for delay in self.network.delays(-client.number, target):
                self.push(self.now_us + delay, self._request, (target, connection, messages))

    def _request(self, argument: tuple[NodeId, int, list[Message]]) -> None:
        target, connection, messages = argument
        node = self.nodes[target]
        if node.replica is None or connection not in self._client_by_connection:
            return
        if not self._deferred(node, self._request, argument) and not node.replica.frozen:
            idle = () if node.replica.leads else self._idle_inputs(node)
            self._add_input(node, Requests(connection, messages), idle)

    def _send_reply(self, node: SimNode, reply: ReplyTo) -> None:
        client = self._client_by_connection.get(reply.connection)
        if client is None:
            return
        for delay in self.network.delays(node.id, -client):
            self.push(self.now_us + delay, self._reply, (client, node.id, reply.message))

    def _reply(self, argument: tuple[int, NodeId, Message]) -> None:
        client_id, node, message = argument
        client = self.clients[client_id]
        if client.receive(self.now_us, node, message):
            self.push(self.now_us, self._tick_once, client)
