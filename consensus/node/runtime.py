"""A node: the engine with its replica, and the connections to peers, clients, operators and sites.

Everything runs on one event loop, and a *turn* is one iteration of that loop. At the end of each turn, the
replica processes all messages that arrived in it, the connections are flushed, and the journal starts to
write. So all messages of a turn share one step, one frame per connection, and one disk sync.

An *incarnation* is the period between two resets of the bank. A node's *life* is its generation number, which
increases when its machine is replaced; a ``Place`` holds a life and an address. *Idle messages* are the
heartbeats and acknowledgements of a cluster without traffic, which are buffered and processed late.
"""

from __future__ import annotations

import asyncio
import gc
import logging
import secrets
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from consensus.core.step_io import Disconnected, Event, Freeze, Receive, ReplyTo, Requests, Wake
from consensus.net.control import Control
from consensus.net.lamport import LamportClock
from consensus.net.peers import Peers
from consensus.net.reconnect import Target
from consensus.net.server import Server
from consensus.net.wire import ALIVE_CHECK_S, Wire
from consensus.node import reachability
from consensus.node.access_stats import AccessCounts
from consensus.node.clock import read_us
from consensus.node.engine import STOP_TIMEOUT_S, Engine, wall_offset_us
from consensus.node.faults import Faults
from consensus.node.heat import Heat
from consensus.node.latency import Latencies
from consensus.node.operator import CommandHandler
from consensus.node.operator_actions import EXIT_STOPPED, NOT_FORMED, OperatorActions
from consensus.node.telemetry import Telemetry
from consensus.protocol.codec import encode
from consensus.protocol.messages.client import Read, Refused, Replies, Submit
from consensus.protocol.messages.control import Place
from consensus.protocol.messages.paxos import PreVote
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId, Slot
from consensus.storage.errors import StorageError
from consensus.storage.folder import UNKNOWN, NodeFolder, Opened

EXIT_REPLICA_FAILED: Final = 1
EXIT_CONFIG: Final = 2
EXIT_DISK: Final = 3
GC_THRESHOLDS: Final = (50_000, 20, 50)
"""High, so that the garbage collector runs rarely. It does not track messages, and cycles are rare."""

_log = logging.getLogger(__name__)


class Node(OperatorActions):
    """One node of one cluster.

    It implements ``ServerOwner``, ``PeersOwner`` and ``ControlOwner`` for its connections, and ``Host`` for
    its engine; these protocols describe the methods.

    Args:
        me: the node's id.
        topology: the bank.
        folder: the node's locked folder.
        bootstrap: whether an empty folder may start incarnation 1.
        secret: the cluster secret.
        sites: the addresses of the sites that the node reports to.

    Raises:
        StorageError: the folder cannot be used.
    """

    def __init__(
        self,
        me: NodeId,
        topology: Topology,
        folder: NodeFolder,
        bootstrap: bool,
        secret: str,
        sites: Sequence[Target] = (),
    ) -> None:
        self.me = me
        self.topology = topology
        self.incarnation = 0
        self.faults = Faults()
        self._loop = asyncio.get_running_loop()
        self._exit_status: asyncio.Future[int] = self._loop.create_future()
        self._started_s = time.monotonic()
        self._folder = folder
        self._node_counters: Counter[str] = Counter()
        self._latencies = Latencies()
        self.access = AccessCounts()
        self._process_name = secrets.token_hex(8)
        self._exposed = False
        self._skew_us = 0
        """Simulated error of the wall clock."""
        self._unflushed: list[Wire] = []
        self._end_turn_pending = False
        limits = topology.limits
        others = [node for node in topology.nodes.values() if node.id != me]
        self.clock = LamportClock()
        opened = folder.start(bootstrap and not topology.init, topology.nodes[me].life)
        self._places = {
            node.id: Place(node.id, node.life, node.host, node.port) for node in others if node.life
        }
        life, own_node = opened.life_of(me), topology.nodes[me]
        if life:
            self._places[me] = Place(me, life, own_node.host, own_node.port)
        place = self._places.get(me)
        self._peers = Peers(
            me, others, secret, self, self._node_counters, limits.peer_queue_bytes, topology.lease, place
        )
        self._server = Server(own_node, topology, secret, self, self._node_counters, limits.peer_queue_bytes)
        self._sites = [Control(site, secret, me, self, place) for site in sites]
        self._site_hosts = [site.host for site in sites]
        self._command_handler = CommandHandler(self)
        self._telemetry = Telemetry(
            me,
            topology.cluster_by_node[me].id,
            tuple(node for node in topology.cluster_by_node[me].members if node != me),
            self.clock,
            self.status,
            self._window_counts,
            self._level_changed,
            self._outcomes_applied,
            self._slot_applied,
            self._sample_changed,
            Heat(lambda: self.access, topology.accounts),
        )
        # Cached for the hot path, which then needs one attribute lookup instead of two.
        self._peer_wires = self._peers.wires
        self._clients = self._server.clients
        if topology.init and opened.recovered.incarnation == UNKNOWN:
            opened = opened._replace(loss="")  # before the bank is formed, an empty folder is no data loss
            _log.warning("not formed: %s", NOT_FORMED)
        self._engine = self._start_engine(opened)

    def _start_engine(self, opened: Opened) -> Engine:
        """Run the incarnation that ``opened`` contains."""
        engine = Engine(self.me, self.topology, self._folder.files, opened, self)
        self.incarnation = opened.recovered.incarnation
        self._telemetry.set_incarnation(self.incarnation)
        engine.replica.trace_level = self._telemetry.level
        engine.replica.sample(*self._telemetry.sample)
        slot = engine.replica.machine.state.slot
        _log.info("incarnation %d, checkpoint of slot %d", self.incarnation, slot)
        return engine

    # --- start and stop --------------------------------------------------------------

    async def run(self) -> int:
        """Serve until :meth:`stop` is called or the disk fails; returns the exit status.

        Raises:
            OSError: the node cannot listen on its address.
        """
        await self._server.start()
        self._peers.start()
        for site in self._sites:
            site.start()
        self._loop.call_later(ALIVE_CHECK_S, self._check_alive)
        self._engine.step(Wake())
        gc.collect()
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        me = self.topology.nodes[self.me]
        _log.info("serving on %s:%d", me.bind, me.port)
        hosts = [node.host for node in self.topology.nodes.values()] + self._site_hosts
        self._exposed = reachability.is_exposed(me, self._server.addresses)
        reachability_check = self._loop.create_task(reachability.warn(me, self._server.addresses, hosts))
        status = await self._exit_status
        reachability_check.cancel()
        await self._server.stop()
        await self._peers.stop()
        for site in self._sites:
            await site.stop()
        closed_in_time = await asyncio.to_thread(self._engine.close)
        if not closed_in_time and status == EXIT_STOPPED:
            _log.critical("the disk did not finish writing within %g s", STOP_TIMEOUT_S)
            return EXIT_DISK
        _log.info("stopped")
        return status

    def disk_failed(self, error: StorageError) -> None:
        _log.critical("%s", error)
        self._exit(EXIT_DISK)

    def replica_failed(self) -> None:
        self._exit(EXIT_REPLICA_FAILED)

    def _check_alive(self) -> None:
        self._loop.call_later(ALIVE_CHECK_S, self._check_alive)
        self.replica.ctx.wall_offset_us = wall_offset_us() + self._skew_us
        self._server.check_alive()
        self._peers.check_alive()
        for site in self._sites:
            site.check_alive()

    # --- turns of the event loop -----------------------------------------------------

    def wire_dirty(self, wire: Wire) -> None:
        self._unflushed.append(wire)
        if not self._end_turn_pending:
            self._end_turn_pending = True
            self._loop.call_soon(self.end_turn)

    def end_turn_soon(self) -> None:
        if not self._end_turn_pending:
            self._end_turn_pending = True
            self._loop.call_soon(self.end_turn)

    def end_turn(self) -> None:
        """Process the inputs of this turn, flush the connections, then start to write the journal.

        The connections come first, so that followers write at the same time as the leader.
        """
        self._end_turn_pending = True  # so that the two steps below do not schedule another call
        self._engine.process_queued()
        self._engine.wake_if_due()
        unflushed, self._unflushed = self._unflushed, []
        self._end_turn_pending = False
        for wire in unflushed:
            wire.flush()
        self._engine.flush_journal()

    # --- out -------------------------------------------------------------------------

    def transmit(
        self, to: tuple[NodeId, ...], data: bytes, urgent: bool = False, is_idle: bool = False
    ) -> None:
        faults = self.faults
        if faults.failed:
            return
        wires = self._peer_wires
        for node in to:
            if faults.links and node in faults.links:
                self._transmit_with_fault(node, data)
                continue
            wire = wires.get(node)
            if wire is not None:
                if is_idle:
                    wire.send_idle(data)
                elif urgent:
                    wire.send_urgent(data)
                else:
                    wire.send(data)

    def _transmit_with_fault(self, node: NodeId, data: bytes) -> None:
        loss_reason, delay_s = self.faults.decide(node, len(data))
        if loss_reason:
            self._telemetry.messages.lost(node, data, loss_reason)
        elif delay_s:
            self.faults.delayed_bytes += len(data)
            self._loop.call_later(delay_s, self._transmit_delayed, node, data, self.incarnation)
        else:
            self._peers.send(node, data)

    def _transmit_delayed(self, node: NodeId, data: bytes, incarnation: int) -> None:
        self.faults.delayed_bytes -= len(data)
        if incarnation == self.incarnation and not self.faults.failed:
            self._peers.send(node, data)

    def reply(self, replies: list[ReplyTo], now_us: int) -> None:
        clients = self._clients
        for reply in replies:
            connection, message = reply.connection, reply.message
            wire = clients.get(connection)
            if wire is None or (reply.until_us and read_us() >= reply.until_us):
                continue  # the client has disconnected, or the lease has expired and the client will retry
            wire.send(encode(message))
            if type(message) is Replies:
                if self._telemetry.level >= 0:
                    self._telemetry.replies.replied(message, now_us)
                bucket = self._latencies.replied(connection, message, now_us)
                if bucket >= 0:
                    self._telemetry.latency(bucket)
            elif type(message) is Refused:
                self._latencies.refused(connection, message)
                self._telemetry.replies.refused(message)

    def record(self, events: list[Event]) -> None:
        for event in events:
            if event.kind == "paxos.leader":
                ballot, leader = tuple(event.fields["b"]), event.fields["leader"]
                _log.info("ballot %s: node %s leads", ballot, leader or "unknown")
        self._telemetry.record(events)

    # --- in: other nodes -------------------------------------------------------------

    def peer_incarnation(self, node: NodeId, incarnation: int) -> None:
        """Switch to the incarnation that ``node`` has reported, if it is newer than this node's.

        A learner (a node that does not vote because it may have lost data) stays a learner: it may have voted
        in the new incarnation and forgotten it. Only the command ``allow_formation`` rules that out. Before
        that command, a node without data accepts an incarnation only from its own cluster, because the whole
        cluster may be new and must then wait to be formed.
        """
        if incarnation > self.incarnation and not self.faults.failed:
            learner = self.replica.acceptor.learner and not self._folder.may_begin()
            if learner and self.waits_for_formation and node not in self.replica.ctx.others:
                return
            self._switch_incarnation(incarnation, learner)

    @property
    def places(self) -> tuple[Place, ...]:
        return tuple(self._places.values())

    def life_of(self, node: NodeId) -> int:
        return max(self._life_with_address(node), self.replica.lives.known.get(node, 0))

    def learn_places(self, places: Iterable[Place]) -> None:
        """Dial replaced members at their new addresses, and announce these addresses to clients."""
        updates = [
            place
            for place in places
            if place.node in self.topology.nodes
            and place.node != self.me
            and place.life > self._life_with_address(place.node)
        ]
        for place in updates:
            _log.info("node %d was replaced; it is at %s:%d now", place.node, place.host, place.port)
            self._places[place.node] = place
            self._peers.move(place)
        if updates:
            self._server.announce_places()

    def _life_with_address(self, node: NodeId) -> int:
        """The latest life of ``node`` for which an address is known."""
        known = self._places.get(node)
        return known.life if known is not None else 0

    def was_replaced(self, reason: str) -> None:
        _log.critical("%s; this process stops", reason or "this node was replaced")
        self._exit(EXIT_CONFIG)

    def process_idle(self) -> None:
        for _, wire in list(self._server.peers.values()):
            wire.process_idle()

    def peer_connected(self, node: NodeId, name: str, wire: Wire) -> None:
        self._trace_sent(node, name, wire)

    def peer_frame(self, node: NodeId, incarnation: int, messages: list[Any]) -> None:
        if self.faults.failed:
            return
        if incarnation != self.incarnation:
            if incarnation < self.incarnation:
                self._node_counters["frames_stale"] += 1
                return
            self.peer_incarnation(node, incarnation)
            if incarnation != self.incarnation:  # this node has not switched
                return
        name, wire = self._server.peers[node]
        if self._telemetry.level >= 0:
            self._telemetry.messages.received(node, name, messages, wire.received - len(messages))
        arrived_us = 0
        if wire.idle_arrived_s:
            buffered_us = int(1e6 * (time.monotonic() - wire.idle_arrived_s))
            arrived_us = read_us() - buffered_us
        elif PreVote in map(type, messages):
            self.process_idle()  # idle messages may show that the leader is alive
        self._engine.enqueue(Receive(node, messages, arrived_us, wire.life))

    # --- in: clients -----------------------------------------------------------------

    def client_frame(self, connection: int, incarnation: int, messages: list[Any]) -> None:
        if self.faults.failed:
            return
        leads = self.replica.leads
        if not leads:
            self.process_idle()  # buffered heartbeats show how fresh a follower's state is
        if incarnation not in (self.incarnation, 0):  # a frame stamped with 0 is always accepted
            self._node_counters["frames_stale"] += 1
            self._server.send_incarnation(connection)
            return
        now_us = read_us()
        for message in messages:
            if type(message) is Submit:
                self._latencies.submitted(connection, message, now_us)
                self._telemetry.replies.submitted(message, now_us)
                if leads:
                    self.access.submitted(message.items, now_us)
            elif type(message) is Read:
                self.access.read(message.items, now_us)
        self._engine.enqueue(Requests(connection, messages))

    def client_lost(self, connection: int) -> None:
        self._latencies.forget(connection)
        self._engine.step(Disconnected(connection))

    # --- in: operators ---------------------------------------------------------------

    def operator_frame(self, wire: Wire, messages: list[Any]) -> None:
        self._command_handler.execute(wire, messages)

    def operator_lost(self, wire: Wire) -> None:
        self._telemetry.forget(wire)

    # --- incarnations, levels --------------------------------------------------------

    def _switch_incarnation(self, incarnation: int, learner: bool) -> None:
        """Discard the state, start ``incarnation`` durably and announce it on every connection.

        This blocks the event loop for about 20 ms, but the node could do no other work then anyway.
        """
        _log.info("leaving incarnation %d for %d", self.incarnation, incarnation)
        self._engine.close()
        lives = self.replica.lives.known
        try:
            self._engine = self._start_engine(self._folder.begin(incarnation, learner, lives))
        except StorageError as error:
            self.disk_failed(error)
            return
        self.access = AccessCounts()
        self._latencies = Latencies()
        self._peers.set_incarnation(incarnation)
        self._server.set_incarnation(incarnation)
        for site in self._sites:
            site.set_incarnation(incarnation)
        if self.faults.failed:
            self._engine.step(Freeze())
        self._engine.step(Wake())

    def _window_counts(self) -> Mapping[str, float]:
        counters = self.replica.ctx.counters
        return {
            "committed": counters["transactions_committed"],
            "aborted": counters["transactions_failed"],
        }

    def _outcomes_applied(self) -> int:
        return self.replica.ctx.outcomes_applied

    def _slot_applied(self) -> Slot:
        return self.replica.machine.state.slot

    def _sample_changed(self, every: int, slots: bool) -> None:
        self.replica.sample(every, slots)

    def _level_changed(self, level: int) -> None:
        self.replica.trace_level = level
        for node, (name, wire) in self._peers.connections.items():
            self._trace_sent(node, name, wire)

    def _trace_sent(self, node: NodeId, name: str, wire: Wire) -> None:
        """Trace the frames sent to ``node``, as long as an operator watches this node."""
        watched = self._telemetry.level >= 0
        wire.on_sent = partial(self._telemetry.messages.sent, node, name) if watched else None
