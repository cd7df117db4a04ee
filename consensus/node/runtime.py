"""A node: a replica, its engine, and the connections to peers, clients, operators and Django sites.

Everything runs on one event loop. A turn of the loop costs one step of the replica, one frame per connection
and one disk sync (:meth:`Node.end_turn`).
"""

import asyncio
import gc
import logging
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from consensus import project
from consensus.client.history import Replicas, Source
from consensus.client.operator import Operator
from consensus.core.replica import inspect
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Disconnected, Event, Freeze, Receive, ReplyTo, Requests, Thaw, Wake
from consensus.net.control import Control
from consensus.net.peers import Peers
from consensus.net.reconnect import Target
from consensus.net.server import Server
from consensus.net.wire import ALIVE_CHECK_S, LamportClock, Wire
from consensus.node import reachability
from consensus.node.access_stats import AccessRecords, Heat
from consensus.node.clock import read_us
from consensus.node.engine import STOP_TIMEOUT_S, Engine, describe_journal, wall_offset_us
from consensus.node.faults import Faults
from consensus.node.history_filling import Filling
from consensus.node.inheritance import Inheritance
from consensus.node.latency import Latencies
from consensus.node.membership import Membership
from consensus.node.missed_moves import MissedMoves
from consensus.node.operator import NOT_FORMED, CommandHandler
from consensus.node.telemetry import Telemetry
from consensus.protocol.cluster_list import ClusterList, merged
from consensus.protocol.codec import encode
from consensus.protocol.messages.bulk import AnyBulk
from consensus.protocol.messages.client import (
    Read,
    ReadRefused,
    ReadReplies,
    Refusal,
    Refused,
    Replies,
    Submit,
)
from consensus.protocol.messages.control import Place, Welcome
from consensus.protocol.messages.paxos import LearnerReply, PreVote
from consensus.protocol.seals import Role, Seal, Standing, role_in, with_withdrawal
from consensus.protocol.topology import Node as Address
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId, NodeId
from consensus.storage.errors import StorageError
from consensus.storage.folder import UNKNOWN_INCARNATION, NodeFolder, OpenedIncarnation
from consensus.storage.label import Label

EXIT_STOPPED: Final = 0
EXIT_REPLICA_FAILED: Final = 1
EXIT_CONFIG: Final = 2
EXIT_DISK: Final = 3
GC_THRESHOLDS: Final = (50_000, 20, 50)
"""The thresholds of Python's garbage collector in a node.

They are high, so that the collector runs rarely. That wastes little memory, because reference cycles are
rare.
"""

_log = logging.getLogger(__name__)


class Node:
    """One node of one cluster.

    Most methods are callbacks. They are documented in the protocols that this class implements:
    ``ServerOwner``, ``PeersOwner`` and ``ControlOwner`` for the connections, ``Host`` for the engine,
    ``Member`` for its membership, and ``Operated`` for the commands of operators.

    Args:
        folder: the node's data folder, already locked by this process.
        bootstrap: whether the node may start a new bank (incarnation 1) if its folder is empty.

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
        self.file = topology
        self.incarnation = 0
        self.faults = Faults()
        self._loop = asyncio.get_running_loop()
        self._exit_status: asyncio.Future[int] = self._loop.create_future()
        self._started_s = time.monotonic()
        self.folder = folder
        self._secret = secret
        self.ticket = ""
        """A token that a command, such as a reset, must present to seal this node.

        Each command that asks for the node's incarnation and seals gets a new ticket, which voids the one
        before. The ticket is also void once the facts in that answer change.
        """
        self._is_halted = False
        """Whether the node ignores messages, because it is sealed or simulates a failure."""
        self._node_counters: Counter[str] = Counter()
        """Counters of connections and frames. The replica has its own."""
        self._latencies = Latencies()
        self.access = AccessRecords()
        self._exposed = False
        """Whether other machines can reach this node without TLS."""
        self._skew_us = 0
        """Simulated error of the wall clock."""
        self._unflushed_wires: list[Wire] = []
        self._end_turn_pending = False
        limits = topology.limits
        self.clock = LamportClock()
        own_node = topology.listed_nodes[me]
        stored_state = folder.start(bootstrap and not topology.init, own_node.life, topology)
        topology = self.topology = self._topology_by_list()
        other_nodes = self._nodes_to_dial()
        self._stored_changes: ClusterList = ()
        """The added and retired clusters in the replica's state, as last written to the node's folder."""
        self.membership = Membership(me, topology, self)
        self._places = {
            node.id: Place(node.id, node.life, node.host, node.port) for node in other_nodes if node.life
        }
        own_life = stored_state.life_of(me)
        if own_life:
            self._places[me] = Place(me, own_life, own_node.host, own_node.port)
        place = self._places.get(me)
        self._peers = Peers(
            me, other_nodes, secret, self, self._node_counters, limits.peer_queue_bytes, topology.lease, place
        )
        self._server = Server(own_node, topology, secret, self, self._node_counters, limits.peer_queue_bytes)
        self._sites = [Control(site, secret, me, self, place) for site in sites]
        self._site_hosts = [site.host for site in sites]
        self._command_handler = CommandHandler(self)
        self.telemetry = Telemetry(
            me,
            topology.cluster_by_node[me].id,
            tuple(node for node in topology.cluster_by_node[me].members if node != me),
            self.clock,
            status=self.status,
            counts=self._transaction_totals,
            on_level=self._set_trace_level,
            applied=lambda: self.replica.ctx.trace.outcomes_applied,
            slot=lambda: self.replica.machine.state.slot,
            on_sample=self._set_sampling,
            heat=Heat(lambda: self.access, topology.accounts),
        )
        # Cached for the hot path, which then needs one attribute lookup instead of two.
        self._peer_wires = self._peers.wires
        self._clients = self._server.clients
        if topology.init and stored_state.recovered.incarnation == UNKNOWN_INCARNATION:
            # The ``init`` command has yet to form (bootstrap) the bank, so an empty folder is not data loss.
            stored_state = stored_state._replace(loss="")
            _log.warning("not formed: %s", NOT_FORMED)
        self.engine = self._start_engine(stored_state)

    def _start_engine(self, stored_state: OpenedIncarnation) -> Engine:
        engine = Engine(self.me, self.topology, self.folder.files, stored_state, self)
        self.incarnation = stored_state.recovered.incarnation
        self._has_first_state = stored_state.recovered.bootstrap
        replica, context = engine.replica, engine.replica.ctx
        replica.paxos.learner.withdrawn = self.withdrawn
        members = partial(self._history_peers, context.cluster.id, context.others)
        self._filling = Filling(engine.history, context.others, members)
        self.inheritance = Inheritance(replica, engine.history, self.folder.files, self._history_peers)
        self._missed_moves = MissedMoves(engine.replica, self._peer_wires, self._dial, self._is_of_this_bank)
        self.telemetry.set_incarnation(self.incarnation)
        engine.replica.trace_level = self.telemetry.level
        engine.replica.ctx.trace.holder = self.telemetry.held
        engine.replica.sample(*self.telemetry.sample)
        slot = engine.replica.machine.state.slot
        _log.info("incarnation %d, checkpoint of slot %d", self.incarnation, slot)
        return engine

    @property
    def replica(self) -> Replica:
        return self.engine.replica

    def has_placeholder_state(self) -> bool:
        """Whether the node's state only stands in for the real one, which it has yet to get.

        This happens to a node that missed a restore. It begins the new incarnation with the initial balances,
        and gets the restored ones from its peers later.
        """
        return not (self.replica.applied or self._has_first_state)

    def is_sure_of_origin(self) -> bool:
        """Whether this node has its cluster's origin, which tells the site what payments were undone."""
        return not (self.replica.acceptor.learner or self.has_placeholder_state())

    @property
    def waits_for_formation(self) -> bool:
        """Whether this node has no data and has found no bank to join."""
        return self.topology.init and self.incarnation == UNKNOWN_INCARNATION

    # --- start and stop --------------------------------------------------------------

    async def run(self) -> int:
        """Serve until :meth:`stop` is called or the disk fails; returns the exit status.

        Raises:
            OSError: the node cannot listen on its address.
        """
        self.membership.review()
        self._halt_or_resume()
        await self._server.start()
        self._peers.start()
        for site in self._sites:
            site.start()
        self._loop.call_later(ALIVE_CHECK_S, self._check_alive)
        self.engine.step(Wake())
        gc.collect()
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        own_node = self.file.listed_nodes[self.me]
        _log.info("serving on %s:%d", own_node.bind, own_node.port)
        hosts = [node.host for node in self.topology.nodes.values()] + self._site_hosts
        self._exposed = reachability.is_exposed(own_node, self._server.addresses)
        warning_task = self._loop.create_task(
            reachability.warn_if_unreachable(own_node, self._server.addresses, hosts)
        )
        exit_status = await self._exit_status
        warning_task.cancel()
        self._filling.stop()
        self.inheritance.stop()
        self._missed_moves.stop()
        await self._server.stop()
        await self._peers.stop()
        for site in self._sites:
            await site.stop()
        closed_in_time = await asyncio.to_thread(self.engine.close)
        if not closed_in_time and exit_status == EXIT_STOPPED:
            _log.critical("the disk did not finish writing within %g s", STOP_TIMEOUT_S)
            return EXIT_DISK
        _log.info("stopped")
        return exit_status

    def stop(self) -> None:
        """Stop the process with status 0 after this event-loop iteration."""
        self._exit(EXIT_STOPPED)

    def _exit(self, status: int) -> None:
        if not self._exit_status.done():
            self._exit_status.set_result(status)

    def disk_failed(self, error: StorageError) -> None:
        _log.critical("%s", error)
        self._exit(EXIT_DISK)

    def replica_failed(self) -> None:
        self._exit(EXIT_REPLICA_FAILED)

    def _check_alive(self) -> None:
        self._loop.call_later(ALIVE_CHECK_S, self._check_alive)
        self.replica.ctx.wall_offset_us = wall_offset_us() + self._skew_us  # follow the wall clock
        self.inheritance.review()
        self._server.check_alive()
        self._peers.check_alive()
        for site in self._sites:
            site.check_alive()

    # --- turns of the event loop -----------------------------------------------------

    def wire_dirty(self, wire: Wire) -> None:
        self._unflushed_wires.append(wire)
        if not self._end_turn_pending:
            self._end_turn_pending = True
            self._loop.call_soon(self._end_pending_turn)

    def end_turn_soon(self) -> None:
        if not self._end_turn_pending:
            self._end_turn_pending = True
            self._loop.call_soon(self._end_pending_turn)

    def _end_pending_turn(self) -> None:
        self._end_turn_pending = False
        self.end_turn()

    def end_turn(self) -> None:
        """Process the inputs of this turn, flush the connections, then start to write the journal.

        The connections are flushed first, so that the followers' disk writes overlap with the leader's.
        """
        was_pending = self._end_turn_pending  # the engine also calls this directly
        self._end_turn_pending = True  # keeps the next two calls from scheduling end_turn again
        self.engine.process_queued()
        self.engine.wake_if_due()
        self._store_applied_changes()  # before the journal can record that a learner has caught up
        wires, self._unflushed_wires = self._unflushed_wires, []
        self._end_turn_pending = was_pending
        for wire in wires:
            wire.flush()
        self.engine.flush_journal()

    # --- outgoing messages and trace events ------------------------------------------

    def transmit(
        self, to: tuple[NodeId, ...], data: bytes, urgent: bool = False, is_idle: bool = False
    ) -> None:
        faults = self.faults
        if self._is_halted:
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
            self.telemetry.messages.lost(node, data, loss_reason)
        elif delay_s:
            self.faults.delayed_bytes += len(data)
            self._loop.call_later(delay_s, self._transmit_delayed, node, data, self.incarnation)
        else:
            self._peers.send(node, data)

    def _transmit_delayed(self, node: NodeId, data: bytes, incarnation: int) -> None:
        self.faults.delayed_bytes -= len(data)
        if incarnation == self.incarnation and not self._is_halted:
            self._peers.send(node, data)

    def reply(self, replies: list[ReplyTo], now_us: int) -> None:
        clients = self._clients
        for reply in replies:
            connection, message = reply.connection, reply.message
            wire = clients.get(connection)
            if wire is None or (reply.until_us and read_us() >= reply.until_us):
                continue  # the client is gone, or the reply's lease has expired (the client will retry)
            wire.send(encode(message))
            if type(message) is Replies:
                self.access.answered(connection, message, now_us, is_repeat=reply.is_repeat)
                if self.telemetry.level >= 0:  # an operator is watching
                    self.telemetry.replies.replied(message, now_us)
                bucket = self._latencies.replied(connection, message, now_us)
                if bucket >= 0:  # a histogram bucket; -1 if none of these transactions was timed
                    self.telemetry.count_latency(bucket)
            elif type(message) is Refused:
                self.access.answered(connection, message, now_us)
                self._latencies.refused(connection, message)
                self.telemetry.replies.refused(message)
            elif isinstance(message, (ReadReplies, ReadRefused)):
                self.telemetry.messages.reads.answered(connection, message)

    def record(self, events: list[Event]) -> None:
        for event in events:
            if event.kind == "paxos.leader":
                ballot, leader = tuple(event.fields["b"]), event.fields["leader"]
                _log.info("ballot %s: node %s leads", ballot, leader or "unknown")
        self.telemetry.record(events)

    # --- membership ------------------------------------------------------------------

    @property
    def label(self) -> Label:
        return self.folder.label

    def relabel(self, label: Label) -> None:
        try:
            self.folder.relabel(label)
        except StorageError as error:
            self.disk_failed(error)
            return
        self._server.close_strangers()
        self._peers.close_strangers()
        self._server.announce()

    def _seeks_its_bank(self) -> bool:
        """Whether this node has no data, and cannot tell yet whether its peers are the right ones."""
        return not (self.incarnation or self.membership.has_found_bank or self.folder.seals)

    # --- the list of clusters --------------------------------------------------------

    def _topology_by_list(self) -> Topology:
        return self.file.with_list(self.folder.clusters) if self.folder.clusters else self.file

    def _store_applied_changes(self) -> None:
        changes = self.replica.machine.state.clusters
        if changes is not self._stored_changes and not self.folder.seals:
            self._stored_changes = changes
            self._store_list(changes)
            self.inheritance.review()

    def _store_list(self, theirs: ClusterList) -> None:
        """Merge ``theirs`` into this node's list of clusters, and store and adopt the result.

        A sealed node ignores ``theirs``, because its seal has fixed the list for the next incarnation.
        """
        clusters = merged(self.folder.clusters, theirs)
        if clusters == self.folder.clusters or self.folder.seals:
            return
        self.ticket = ""
        try:
            self.folder.store_clusters(clusters)
        except StorageError as error:
            self.disk_failed(error)
            return
        self._follow_list()
        self.replica.follow(self.topology)
        self._missed_moves.stop()
        self._missed_moves = MissedMoves(self.replica, self._peer_wires, self._dial, self._is_of_this_bank)
        self._server.announce()
        _log.info("the bank has the clusters %s", list(self.topology.cluster_by_id))

    def _follow_list(self) -> None:
        topology = self.topology = self._topology_by_list()
        self.membership.follow(topology)
        self._server.follow(topology)
        self._peers.follow(self._nodes_to_dial())

    def _nodes_to_dial(self) -> list[Address]:
        """All other nodes of the clusters that are in service, and the other members of this node's cluster.

        The latter matter if the cluster has retired, since a reset may bring it back.
        """
        own = self.topology.cluster_by_node[self.me]
        nodes = self.topology.nodes | {node.id: node for node in own.nodes}
        return [node for node in nodes.values() if node.id != self.me]

    # --- input from peers ------------------------------------------------------------

    def follow(self, welcome: Welcome) -> None:
        if not self.faults.failed and not self._seeks_its_bank():
            for id, number in welcome.withdrawn.items():
                self.withdraw(id, number)
            is_from_member = welcome.node in self.replica.ctx.others
            lives = welcome.lives if is_from_member else None
            self.hear_of(welcome.incarnation, welcome.begun_by, lives, welcome.clusters)
            # No seal reaches a retired node, which must still show the way to the present clusters.
            is_retired = any(each.retired_into and self.me in each.members for each in welcome.clusters)
            is_later = is_retired and self.incarnation < welcome.incarnation
            if self.incarnation and (self.incarnation == welcome.incarnation or is_later):
                self._store_list(welcome.clusters)

    @property
    def lives(self) -> dict[NodeId, int] | None:
        return None if self.replica.acceptor.learner else self.replica.lives.known

    @property
    def places(self) -> tuple[Place, ...]:
        return tuple(self._places.values())

    def life_of(self, node: NodeId) -> int:
        return max(self._life_with_address(node), self.replica.lives.known.get(node, 0))

    def learn_places(self, places: Iterable[Place]) -> None:
        """Dial replaced members at their new addresses, and announce these addresses to clients."""
        if self._seeks_its_bank():
            return
        newer_places = [
            place
            for place in places
            if place.node in self.topology.listed_nodes
            and place.node != self.me
            and place.life > self._life_with_address(place.node)
        ]
        for place in newer_places:
            _log.info("node %d was replaced; it is at %s:%d now", place.node, place.host, place.port)
            self._places[place.node] = place
            self._peers.move(place)
        if newer_places:
            self._server.announce()

    def _life_with_address(self, node: NodeId) -> int:
        """The latest life of ``node`` for which an address is known."""
        place = self._places.get(node)
        return place.life if place is not None else 0

    def was_replaced(self, reason: str) -> None:
        _log.critical("%s; this process stops", reason or "this node was replaced")
        self._exit(EXIT_CONFIG)

    def process_idle(self) -> None:
        for _, wire in list(self._server.peers.values()):
            wire.process_idle()

    def peer_connected(self, node: NodeId, name: str, wire: Wire) -> None:
        self._update_send_tracing(node, name, wire)
        if node in self.replica.ctx.others:
            self._filling.ask_again(node)

    def peer_frame(self, node: NodeId, incarnation: int, messages: list[Any]) -> None:
        if self._is_halted or (not incarnation and self._seeks_its_bank()):
            return
        if self.replica.acceptor.learner:  # it stores withdrawals before an answer lets it vote again
            for answer in (each for each in messages if type(each) is LearnerReply):
                for id, number in answer.withdrawn.items():
                    self.withdraw(id, number)
        if incarnation != self.incarnation:  # if it is higher, the sender's Welcome says what to do
            self._node_counters["frames_stale"] += 1
            return
        connection_name, wire = self._server.peers[node]
        if self.telemetry.level >= 0:
            first_index = wire.received - len(messages)
            self.telemetry.messages.received(node, connection_name, messages, first_index)
        arrived_us = 0
        if wire.idle_arrived_s:  # a buffered idle message: pass on the time at which it really arrived
            buffered_us = int(1e6 * (time.monotonic() - wire.idle_arrived_s))
            arrived_us = read_us() - buffered_us
        elif PreVote in map(type, messages):
            self.process_idle()  # a buffered heartbeat may show that the leader is still alive
        self.engine.enqueue(Receive(node, messages, arrived_us, wire.life))

    # --- input from clients ----------------------------------------------------------

    def client_frame(self, connection: int, incarnation: int, messages: list[Any]) -> None:
        if self._is_halted:
            return
        is_leader = self.replica.leads
        if not is_leader:
            self.process_idle()  # buffered heartbeats show how fresh a follower's state is
        if incarnation not in (self.incarnation, 0):  # a frame stamped with 0 is always accepted
            self._node_counters["frames_stale"] += 1
            self._server.send_incarnation(connection)
            return
        now_us = read_us()
        if not is_leader and self.has_placeholder_state():
            messages = self._refuse_reads(connection, messages, now_us)
        for message in messages:
            if type(message) is Submit:
                self._latencies.submitted(connection, message, now_us)
                self.telemetry.replies.submitted(message, now_us)
                if is_leader:
                    self.access.expect(connection, message.session, message.items)
            elif isinstance(message, AnyBulk) and is_leader:
                self.access.expect(connection, message.session, (message,))
            elif type(message) is Read:
                self.access.read(message.items, now_us)
                if self.telemetry.level >= 1:
                    self.telemetry.messages.reads.asked(connection, message)
        self.engine.enqueue(Requests(connection, messages))

    def _refuse_reads(self, connection: int, messages: list[Any], now_us: int) -> list[Any]:
        """Refuse the reads among ``messages`` with ``NOT_LEADER``, and return the other messages."""
        requests = [item.request for each in messages if type(each) is Read for item in each.items]
        if requests:
            refusal = ReadRefused(requests, Refusal.NOT_LEADER, self.replica.acceptor.leader)
            self.reply([ReplyTo(connection, refusal)], now_us)
        return [each for each in messages if type(each) is not Read]

    def client_lost(self, connection: int) -> None:
        self._latencies.forget(connection)
        self.access.forget(connection)
        self.engine.step(Disconnected(connection))

    # --- input from operators --------------------------------------------------------

    def operator_frame(self, wire: Wire, messages: list[Any]) -> None:
        self.engine.apply_deferred()
        self._store_applied_changes()
        self._command_handler.execute(wire, messages)

    def operator_lost(self, wire: Wire) -> None:
        self.telemetry.forget(wire)
        self._command_handler.forget(wire)

    def status(self) -> dict[str, Any]:
        """The reply to the ``status`` command; docs/protocol/operator-commands.md lists its fields."""
        self.engine.apply_deferred()
        trouble = self.membership.trouble
        lacks_state = self.replica.acceptor.learner or self.has_placeholder_state()
        history = self._filling.status(lacks_state or self.replica.is_receiving_state)
        return {
            **inspect.status(self.replica),
            **({"note": NOT_FORMED} if self.waits_for_formation else {}),
            **({"note": trouble} if trouble else {}),
            **self._status_of_seals(),
            "bank": self.label.bank,
            "shut_out": bool(trouble),
            **describe_journal(self.engine),
            "history": self.inheritance.add_to_status(history),
            "last_commit": self.engine.history.last_commit,
            "counters": self.counters(reset=False),
            "uptime_s": round(time.monotonic() - self._started_s, 3),
            "exposed": self._exposed,
            "serving": list(self.topology.cluster_by_id),
            "formed": not self.waits_for_formation,
            "one_way": [
                node
                for node in self.replica.ctx.others
                if node in self._peer_wires and node not in self._server.peers
            ],
            "links": {str(to): msgspec.structs.asdict(fault) for to, fault in self.faults.links.items()},
        }

    def _status_of_seals(self) -> dict[str, Any]:
        if not self.folder.seals:
            return {"sealed": ""}
        title = max(self.folder.seals).title
        remedy = f"If that command has ended, `{project.command('unseal')}` frees the node"
        state = "failed" if self.faults.failed else "up"
        return {
            "sealed": title,
            "note": f"{title} has sealed this node, which still has its data. {remedy}",
            "state": state,
            "role": "learner",
            "established": False,
            "leader": 0,
        }

    def counters(self, reset: bool) -> dict[str, float]:
        replica_counters = self.replica.ctx.counters
        values: dict[str, float] = {**replica_counters, **self._node_counters}
        values["uptime_s"] = round(time.monotonic() - self._started_s, 3)
        if reset:
            for name in replica_counters:
                replica_counters[name] = 0
            self._node_counters.clear()
            self._latencies = Latencies()
        return values

    def latency(self) -> dict[str, Any]:
        """The throughput and latency measured while this node was leading, since the last counter reset."""
        elapsed_s = time.monotonic() - self._latencies.since
        committed_count = self.replica.ctx.counters["transactions_committed"]
        return {
            "throughput_tps": round(committed_count / max(elapsed_s, 0.001), 1),
            "latency_ms": self._latencies.figures(),
            "since_s": round(elapsed_s, 3),
        }

    def skew_clock(self, offset_ms: float) -> None:
        self._skew_us = int(offset_ms * 1_000)
        self.replica.ctx.wall_offset_us = wall_offset_us() + self._skew_us

    def fail(self) -> None:
        """Act as if disconnected from peers and clients, and drop all unsent messages."""
        if not self.faults.failed:
            self.engine.step(Freeze())
            self.faults.failed = self._server.silent = True
            self._halt_or_resume(is_fault=True)
            self._server.discard()

    def recover(self) -> None:
        if self.faults.failed:
            self.faults.failed = False
            self._halt_or_resume(is_fault=True)
            self._server.resume()

    def _halt_or_resume(self, is_fault: bool = False) -> None:
        was_halted = self._is_halted
        if was_halted:
            self.process_idle()  # discards the heartbeats that were buffered meanwhile
        self._is_halted = self.faults.failed or bool(self.folder.seals)
        if self._is_halted:
            self.engine.step(Freeze(is_fault))
            self.engine.clear_gate()
            self._peers.discard()
        elif was_halted:
            self.engine.step(Thaw(is_fault))
        self._peers.repeat_welcomes()

    # --- incarnations and tracing ----------------------------------------------------

    @property
    def begun_by(self) -> str:
        return self.folder.begun_by

    @property
    def standing(self) -> Standing:
        folder, votes = self.folder, not self.replica.acceptor.learner
        return Standing(
            self.incarnation, votes, folder.seals, folder.clusters, folder.seal_votes, folder.begun_by
        )

    @property
    def withdrawn(self) -> dict[str, int]:
        return {vote.id: vote.number for vote in self.folder.seal_votes if vote.is_withdrawn}

    def withdraw(self, id: str, number: int) -> None:
        """Store that the seal ``id`` is withdrawn, drop it and its upload, and tell the peers."""
        before = self.standing
        if (after := with_withdrawal(before, id, number)) != before:
            self.store_seals(after)
            self._server.announce()
            if before.seal(id):
                self.folder.discard_uploads()

    def store_seals(self, new: Standing) -> None:
        """Store the seals of ``new`` and its votes on seals, and halt or resume the replica accordingly.

        After a StorageError the node stops, since it no longer knows which seals are on its disk.
        """
        self.ticket = ""
        try:
            self.folder.store_seals(new.seals, new.seal_votes)
        except StorageError as error:
            self.disk_failed(error)
            raise
        self.replica.paxos.learner.withdrawn = self.withdrawn
        self._halt_or_resume()

    def hear_of(
        self, incarnation: int, id: str, lives: Mapping[NodeId, int] | None = None, listed: ClusterList = ()
    ) -> None:
        """Switch to ``incarnation``, which has begun elsewhere, if :func:`role_in` allows it.

        ``id`` identifies the reset or restore that began it. ``lives``, the members' lives, is given only if
        the news comes from a voter of this cluster.
        """
        role = role_in(self.standing, incarnation, id, is_from_own_voter=lives is not None)
        if role is None:
            return
        seal = self.standing.seal(id) or Seal(
            incarnation, id, lives=tuple((lives or {}).items()), listed=listed
        )
        if role == "latecomer":
            self.folder.discard_uploads()  # without the seal, an upload may be incomplete
        lacks_state = seal.has_upload and not self.folder.has_upload(id)
        self._switch_incarnation(seal, "learner" if lacks_state else role)

    def _dial(self, node: NodeId) -> Operator:
        address = self._places.get(node) or self.topology.listed_nodes[node]
        return Operator(
            address.host, address.port, self._secret, name=f"node {self.me}", tls=self.topology.tls
        )

    def _is_of_this_bank(self, operator: Operator) -> bool:
        return (operator.bank, operator.answered_in) == (self.label.bank, self.incarnation)

    def _history_peers(self, cluster: ClusterId, nodes: Sequence[NodeId]) -> Replicas | None:
        source = Source(self.label.bank, self.incarnation, cluster)
        return None if self.faults.failed else Replicas(source, nodes, self._dial)

    def _switch_incarnation(self, seal: Seal, role: Role) -> None:
        """Discard the state, record the new incarnation on disk and announce it on every connection.

        This blocks the event loop for about 20 ms, but the node can do no other work during a switch anyway.
        """
        incarnation, self.ticket = seal.number, ""
        _log.info("leaving incarnation %d for %d", self.incarnation, incarnation)
        self._filling.stop()
        self.inheritance.stop()
        self._missed_moves.stop()
        self.engine.close()
        lives = dict(self.replica.lives.known)
        lives |= {
            node: life
            for node, life in seal.lives
            if node in self.replica.ctx.others and life > lives.get(node, 0)
        }
        try:
            listed = seal.listed or self.topology.listed  # a seal of release 0.11 has none
            opened = self.folder.begin(incarnation, role == "learner", lives, seal.id, listed)
            opened.recovered.bootstrap = role == "voter"  # a latecomer lacks the state to lead with
            self._follow_list()
            self.engine = self._start_engine(opened)
        except StorageError as error:
            self.disk_failed(error)
            return
        self.access = AccessRecords()
        self._latencies = Latencies()
        self._peers.set_incarnation(incarnation)
        self._server.set_incarnation(incarnation)
        for site in self._sites:
            site.set_incarnation(incarnation)
        self._is_halted = self.faults.failed
        if self.faults.failed:
            self.engine.step(Freeze())  # the injected fault also applies to the new replica
        self.engine.step(Wake())
        self.membership.review()
        self._peers.repeat_welcomes()  # their lists may be ahead of the seal's

    def _transaction_totals(self) -> Mapping[str, float]:
        counters = self.replica.ctx.counters
        committed, aborted = counters["transactions_committed"], counters["transactions_failed"]
        return {"committed": committed, "aborted": aborted}

    def _set_sampling(self, one_in: int, all_slots: bool, all_aborts: bool) -> None:
        self.replica.sample(one_in, all_slots, all_aborts)

    def _set_trace_level(self, level: int) -> None:
        self.replica.trace_level = level
        for node, (name, wire) in self._peers.connections.items():
            self._update_send_tracing(node, name, wire)

    def _update_send_tracing(self, node: NodeId, name: str, wire: Wire) -> None:
        is_watched = self.telemetry.level >= 0
        wire.on_sent = partial(self.telemetry.messages.sent, node, name) if is_watched else None
