"""The leadership of a replica, from election to step-down, and its replies to clients.

A new leader proposes the recovered values again, followed by a NEW-VIEW entry that marks the start of its
term (its *view*). Once that entry is applied, the view is *established* and the leader serves requests.

The *watermark* is the slot up to which the log is complete and chosen. Trace events use short field names:
``b`` for a ballot and ``w`` for the watermark.
"""

from __future__ import annotations

from typing import Any, Final

from consensus.core.paxos.election import Elected
from consensus.core.paxos.leader import Leader
from consensus.core.replica.apply import Applier, Work
from consensus.core.replica.parts import Parts
from consensus.core.replica.tracing import is_traced
from consensus.core.step_io import (
    Recovered,
    ReplyTo,
    Requests,
)
from consensus.protocol.codec import encode_batch
from consensus.protocol.messages.client import (
    Leads,
    Open,
    Read,
    Refusal,
    Refused,
    ResolveRequest,
    Submit,
    WhoLeads,
)
from consensus.protocol.messages.entries import Batch, CrossPrepare, NewView, ViewSlot
from consensus.protocol.topology import Topology
from consensus.protocol.types import Ballot, NodeId

EARLY_REQUESTS_MAX: Final = 2_000
"""Maximum request frames that a new leader buffers until its view is established."""
TRACED_SLOTS_MAX: Final = 32
"""Maximum number of re-proposed slots that a new leader lists in the trace, lowest first."""
FAR_US: Final = 1 << 62
"""A time that is never reached, which stands for "no deadline"."""


class Leadership(Parts):
    """Starts, runs and ends this node's leadership."""

    def __init__(
        self, node: NodeId, topology: Topology, recovered: Recovered, seed: int, wall_offset_us: int = 0
    ) -> None:
        super().__init__(node, topology, recovered, seed, wall_offset_us)
        self.applier = Applier(self)
        self._may_propose_finishes = False
        """Whether the next flush may spend a slot on Finish rows alone. Each timer tick sets this.

        A Finish row records that all participants have acknowledged a two-phase-commit decision. It normally
        waits to join a batch of other entries.
        """
        self._early_requests: list[Requests] = []
        """Requests that arrived before the view was established."""
        self._client_connections: set[int] = set()

    def on_elected(self, won: Elected | None) -> None:
        """Start to lead: re-propose the values that may have been chosen, then propose a NEW-VIEW entry.

        ``won`` is the result of the election, or None if this node has not won it.
        """
        if won is None or won.ballot != self.acceptor.promised:
            return
        self.ctx.counters["elections_won"] += 1
        log = self.acceptor.log
        view_slots: list[ViewSlot] = []
        traced_slots = sorted(won.values)[:TRACED_SLOTS_MAX]
        leader = self._lead(won.ballot, quorum=list(won.quorum), again=traced_slots or None)
        first_slot = leader.next_slot
        last_slot = max(won.values, default=first_slot - 1)
        leader.announce(first_slot, last_slot)
        noop = encode_batch(Batch(won.ballot, self._wall_time_us(), []))
        for slot in range(first_slot, last_slot + 1):
            recovered = won.values.get(slot)
            if recovered is None:
                view_slots.append(ViewSlot(slot, Ballot(0, 0), 0))
                leader.propose(noop, traced=True)
            else:
                view_slots.append(ViewSlot(slot, recovered.ballot, len(recovered.value)))
                leader.propose(recovered.value, traced=True)
        new_view = NewView(won.ballot, log.watermark, view_slots, self.checkpoint)
        leader.view_slot = leader.propose(
            encode_batch(Batch(won.ballot, self._wall_time_us(), [new_view])), traced=True
        )

    def _lead(self, ballot: Ballot, **trace_fields: Any) -> Leader:
        """Become the leader of ``ballot``, and announce that to the followers and the clients."""
        # Refuse reads queued while this node was a follower: they wait for an answer from the old leader.
        self.reads.clear(self.ctx.me)
        leader = self.leader = Leader(self.ctx, self.acceptor, ballot)
        self.election.deadline_us = FAR_US
        # Stop any state transfer: it could truncate the slots that this leader is about to propose again.
        self.transfer.stop()
        self.catchup.stop()
        watermark = self.acceptor.log.watermark
        self.ctx.event("paxos.leader", b=list(ballot), leader=self.ctx.me, w=watermark, **trace_fields)
        leader.beat()  # send the first heartbeat
        self.notify_clients()
        return leader

    def step_down(self) -> None:
        """Stop leading, and refuse the requests that were not proposed yet.

        Requests that were already proposed are answered by the next leader.
        """
        assert self.leader is not None
        self.leader = None
        self.established = False
        if self.acceptor.leader == self.ctx.me:
            self.acceptor.leader = 0
        self.election.stopped_leading()
        leader_hint = self.acceptor.leader
        self.admission.clear(leader_hint)
        self.coordinator.clear()
        self._accounts_to_recheck.clear()
        self.participant.clear()
        self.source.clear()
        self.destination.clear()
        self.reads.clear(leader_hint)
        early_requests, self._early_requests = self._early_requests, []
        for requests in early_requests:
            self._refuse_all(requests)
        self.ctx.event(
            "paxos.leader", b=list(self.acceptor.promised), leader=leader_hint, w=self.acceptor.log.watermark
        )
        self.notify_clients()

    def follow(self, sender: NodeId, ballot: Ballot) -> None:
        """Recognize ``sender`` as the leader of ``ballot``. This node has already promised that ballot."""
        if self.leader is not None and ballot > self.leader.ballot:
            self.step_down()
        if not self.acceptor.learner:
            self.election.on_leader_message(sender)
        if self.acceptor.leader != sender:
            self.acceptor.leader = sender
            self.ctx.event("paxos.leader", b=list(ballot), leader=sender, w=self.acceptor.log.watermark)
            self.notify_clients()

    def notify_clients(self) -> None:
        """Tell all clients who leads now, so that they stop waiting for replies from a deposed leader."""
        message = self._leads_message()
        self.ctx.out.replies.extend(
            ReplyTo(connection, message) for connection in sorted(self._client_connections)
        )

    def _leads_message(self) -> Leads:
        """The message that tells a client who leads.

        If this node knows no leader and cannot reach a majority, the message lists the members it can reach.
        """
        leader = self.acceptor.leader
        minority = () if leader else self.election.quorum.minority
        return Leads(self.ctx.cluster.id, self.acceptor.promised, leader, minority)

    def _wall_time_us(self) -> int:
        return self.ctx.now_us + self.ctx.wall_offset_us

    @property
    def _batch_delay_us(self) -> int:
        return int(self.topology.timings.batch_delay_ms * 1000)

    # --- proposing -------------------------------------------------------------------------

    def _flush(self) -> None:
        """Propose the queued entries that are due, and start a heartbeat round for waiting reads."""
        leader = self.leader
        assert leader is not None
        if not self.leads:
            return
        if not self.established:
            self._establish()
        while self._accounts_to_recheck:
            accounts, self._accounts_to_recheck = self._accounts_to_recheck, []
            self.resume_waiters(accounts)
        queue = self.queue
        while queue.pending and len(leader.in_flight) < self.ctx.limits.window_slots:
            is_delay_over = self.ctx.now_us - queue.oldest_us >= self._batch_delay_us
            if leader.in_flight and not queue.full and not is_delay_over:
                break
            self._propose(leader)
        if self._may_propose_finishes and queue.finish_count and not leader.in_flight:
            self._propose(leader)
        self._may_propose_finishes = False
        self.coordinator.flush()
        self.participant.flush()
        if self.reads.index.waiting and not self.reads.index.round_open:
            self.reads.index.start(leader.beat())
            self.reads.answer(self.machine.state, leader.confirmed)

    def _propose(self, leader: Leader) -> None:
        """Propose the next batch of entries, and start two-phase commit for its cross-cluster prepares."""
        entries, groups = self.queue.next_batch(self.ctx.now_us)
        batch = Batch(leader.ballot, self._wall_time_us(), entries)
        slot = leader.propose(encode_batch(batch), Work(batch, groups), traced=is_traced(self.ctx, batch))
        for entry in entries:
            if type(entry) is CrossPrepare:
                for item in entry.items:
                    self.coordinator.begin(entry.session, item, slot)

    def _establish(self) -> None:
        """Called once NEW-VIEW is applied: resume open transactions and migrations, serve early requests."""
        self.established = True
        self.coordinator.adopt()
        self.participant.adopt()
        assert self.leader is not None
        self.source.adopt(self.leader.ballot)
        self.destination.adopt()
        early_requests, self._early_requests = self._early_requests, []
        for requests in early_requests:
            self._serve(requests)

    # --- clients ---------------------------------------------------------------------------

    def _serve(self, requests: Requests) -> None:
        connection = requests.connection
        state = self.machine.state
        leads = self.leads
        for message in requests.messages:
            kind = type(message)
            if kind is Read:
                leader_hint = self.acceptor.leader
                watermark = self.acceptor.log.watermark
                self.reads.on_read(state, connection, message, leads, leader_hint, watermark)
            elif kind is WhoLeads:
                self.ctx.out.replies.append(ReplyTo(connection, self._leads_message()))
            elif not leads:
                self._refuse(connection, message)
            elif kind is Submit:
                self.admission.submit(state, connection, message)
            elif kind is Open:
                self.admission.open(state, connection, message)
            elif kind is ResolveRequest:
                self.admission.resolve(state, connection, message)

    def _refuse(self, connection: int, message: Any) -> None:
        tx_numbers = [item.number for item in message.items] if type(message) is Submit else []
        if type(message) is ResolveRequest:
            tx_numbers = message.numbers
        leader_hint = self.acceptor.leader
        if type(message) in (Submit, Open, ResolveRequest):
            refusal = Refused(message.session, tx_numbers, Refusal.NOT_LEADER, leader_hint)
            self.ctx.out.replies.append(ReplyTo(connection, refusal))

    def _refuse_all(self, requests: Requests) -> None:
        for message in requests.messages:
            self._refuse(requests.connection, message)
