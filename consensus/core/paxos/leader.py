"""The leader of one ballot: proposes values, counts acceptances, and announces which slots are chosen.

A ballot never proposes two values for one slot, because each ballot has its own :class:`Leader` object and
only :meth:`Leader.propose` assigns slots. A slot is chosen when a majority of all members, whether up or
down, have synced their acceptance to disk. The leader's own acceptance also counts only once it is synced.
The leader announces chosen slots by sending its *watermark*, the slot up to which its log is complete and
chosen.

Each heartbeat starts a numbered *round* (unrelated to the round of a ballot). A round is *confirmed* when a
majority has acknowledged it, which proves that this node was still the leader when it sent the heartbeat.
"""

from __future__ import annotations

from collections import deque
from typing import Any, Final

from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.context import Context
from consensus.protocol.messages.paxos import Accept, Accepted, Commit, Heartbeat, HeartbeatAck, NewViewNotice
from consensus.protocol.types import Ballot, NodeId, Position, Slot

HEARTBEATS_PER_ACK_REQUEST: Final = 3
"""Only one in this many heartbeats requests acknowledgements, which makes an idle cluster much cheaper.

If no majority has responded for this many heartbeat intervals, every heartbeat requests them.
"""
UNCONFIRMED_ROUNDS_MAX: Final = 512
"""How many unconfirmed rounds are remembered. A leader steps down long before it has this many."""


class Proposal:
    """A proposed value that is not applied yet. :meth:`Leader.propose` explains ``work`` and ``traced``."""

    __slots__ = ("accepted_by", "proposed_us", "sent_us", "traced", "value", "work")

    def __init__(self, value: bytes, work: Any, now_us: int, traced: bool) -> None:
        self.value = value
        self.work = work
        self.traced = traced
        self.accepted_by: set[NodeId] = set()
        self.proposed_us = now_us
        self.sent_us = now_us
        """When the Accept was last sent."""


class Peer:
    """A follower's state according to its latest messages."""

    __slots__ = ("applied", "mark", "round", "seen_us", "watermark")

    def __init__(self, now_us: int) -> None:
        self.seen_us = now_us
        """When the follower's last message arrived."""
        self.mark = 0
        """The sequence number that the follower put on its newest heartbeat acknowledgement."""
        self.round = 0
        """The highest round that the follower has acknowledged."""
        self.watermark: Slot = 0
        self.applied: Slot = 0


class Leader:
    """One term of a leader: created when a majority has promised ``ballot``, and dropped at step-down."""

    def __init__(self, ctx: Context, acceptor: Acceptor, ballot: Ballot) -> None:
        assert ballot.node == ctx.me and ballot == acceptor.promised
        self.ctx = ctx
        self.acceptor = acceptor
        self.ballot = ballot
        self.next_slot: Slot = max(acceptor.log.watermark, acceptor.log.floor) + 1
        self.in_flight: dict[Slot, Proposal] = {}
        self.peers = {node: Peer(ctx.now_us) for node in ctx.others}
        self.round = 0
        """The round of the last heartbeat that was sent."""
        self.confirmed = 0
        """Highest heartbeat round that a majority acknowledged."""
        self.confirmed_us: int | None = None
        """When that round was sent."""
        self.confirmed_slot: Slot = 0
        """The watermark when that round was sent."""
        self.next_heartbeat_us = ctx.now_us
        """When the next heartbeat is due."""
        self._next_upkeep_us = ctx.now_us
        """When the next *upkeep* is due. An upkeep checks whether to step down, and resends Accepts."""
        self._is_step_down_deferred = False
        self.commit_due_us = 0
        """When to send a Commit with the new watermark; 0 if the followers already have the watermark."""
        self.view_slot: Slot = 0
        """The slot of NEW-VIEW, the log entry that opens this term. Requests wait until it is applied."""
        self._unsynced: deque[tuple[Position, Slot, int]] = deque()
        """This node's unsynced acceptances, each as (journal position, slot, time of the proposal)."""
        self._unconfirmed_rounds: deque[tuple[int, int, Slot]] = deque(maxlen=UNCONFIRMED_ROUNDS_MAX)
        """Unconfirmed rounds, each as (number, time when it was sent, watermark at that time)."""
        # Acknowledgements renew the lease, so with leases every heartbeat requests them.
        heartbeats_per_request = 1 if ctx.lease_us else HEARTBEATS_PER_ACK_REQUEST
        self._ack_request_interval_us = heartbeats_per_request * ctx.heartbeat_us
        self._ask_us = ctx.now_us
        """When the next heartbeat that asks for acknowledgements is due."""
        self._announced_watermark: Slot = acceptor.log.watermark
        acceptor.leader = ctx.me

    # --- proposing ---------------------------------------------------------------

    def announce(self, first: Slot, last: Slot) -> None:
        """Send the followers this ballot and the range ``first..last`` of slots to be proposed again."""
        notice = NewViewNotice(self.ballot, self.acceptor.log.watermark, first, last)
        self.ctx.send(self.ctx.others, notice)

    def propose(self, value: bytes, work: Any = None, traced: bool = False) -> Slot:
        """Propose ``value`` for the next slot.

        ``work`` is any data that the caller wants back from :meth:`pop_proposal` when the slot is applied.
        ``traced`` means that the value holds a traced transaction, so all nodes trace the slot.
        """
        ctx = self.ctx
        slot = self.next_slot
        self.next_slot += 1
        proposal = Proposal(value, work, ctx.now_us, traced)
        self.in_flight[slot] = proposal
        watermark = self.acceptor.log.watermark
        self._announced_watermark = watermark
        self.commit_due_us = 0
        position = self.acceptor.accept(self.ballot, slot, value, traced)
        self._unsynced.append((position, slot, ctx.now_us))
        if ctx.others:
            ctx.send(ctx.others, Accept(self.ballot, slot, watermark, value, traced))
            # Followers treat an Accept as a heartbeat that needs no acknowledgement. So postpone the next
            # heartbeat, but not beyond the one that must ask for acknowledgements.
            self.next_heartbeat_us = min(
                ctx.now_us + ctx.heartbeat_us, max(self._ask_us, self.next_heartbeat_us)
            )
        ctx.counters["proposals_made"] += 1
        return slot

    def pop_proposal(self, slot: Slot) -> Proposal | None:
        """Remove and return the proposal for a slot being applied; None if another leader proposed it."""
        return self.in_flight.pop(slot, None)

    # --- counting ----------------------------------------------------------------

    def on_persisted(self) -> bool:
        """Count this node's synced acceptances. Returns whether the watermark advanced."""
        unsynced = self._unsynced
        synced_position = self.ctx.synced
        while unsynced:
            position, slot, _ = unsynced[0]
            if position > synced_position:
                break
            unsynced.popleft()
            self._count_acceptance(slot, self.ctx.me)
        return self._advance_watermark()

    def on_accepted(self, sender: NodeId, message: Accepted) -> bool:
        """Count a follower's acceptance. Returns whether the watermark advanced."""
        peer = self.peers.get(sender)
        if peer is None or message.ballot != self.ballot:
            return False
        peer.seen_us = self.ctx.now_us
        self._count_acceptance(message.slot, sender)
        return self._advance_watermark()

    def _count_acceptance(self, slot: Slot, node: NodeId) -> None:
        proposal = self.in_flight.get(slot)
        if proposal is None:
            return
        proposal.accepted_by.add(node)
        if len(proposal.accepted_by) >= self.ctx.majority:
            entry = self.acceptor.log.get(slot)
            assert entry is not None and entry.value == proposal.value
            if not entry.chosen:
                entry.chosen = True
                self.ctx.counters["proposals_accepted"] += 1

    def _advance_watermark(self) -> bool:
        if not self.acceptor.log.advance():
            return False
        self.acceptor.on_watermark_moved()
        if not self.commit_due_us:
            self.commit_due_us = self.ctx.now_us + int(self.ctx.topology.timings.commit_delay_ms * 1000)
        return True

    # --- heartbeats ----------------------------------------------------------------

    def beat(self, ask: bool = True, urgent: bool = True) -> int:
        """Send a heartbeat and return its round.

        Followers acknowledge it only if ``ask`` is set. ``urgent`` means that reads depend on the
        acknowledgements, so these must not be deferred.
        """
        ctx = self.ctx
        self.round += 1
        watermark = self.acceptor.log.watermark
        # An idle heartbeat only shows that the leader is alive, so its receiver may handle it later.
        is_idle = not ask and watermark == self._announced_watermark
        self._announced_watermark = watermark
        self.commit_due_us = 0
        # Align to the next multiple of the interval, so that all leaders on a machine send at the same time.
        # Leaders and followers then run with warm CPU caches, and the CPU sleeps in between.
        self.next_heartbeat_us = (ctx.now_us // ctx.heartbeat_us + 1) * ctx.heartbeat_us
        if ask:
            interval_start_us = self.next_heartbeat_us - ctx.heartbeat_us
            self._ask_us = interval_start_us + self._ack_request_interval_us
            self._unconfirmed_rounds.append((self.round, ctx.now_us, watermark))
        if ctx.others:
            last_slot = self.next_slot - 1
            echoes = self._marks_to_echo()
            heartbeat = Heartbeat(
                self.ballot, self.round, self.confirmed, watermark, last_slot, ask, echoes, urgent
            )
            ctx.send(ctx.others, heartbeat, is_idle=is_idle)
        if ctx.majority == 1:
            self._confirm(self.round)
        return self.round

    def _marks_to_echo(self) -> tuple[int, ...]:
        """The newest :attr:`Peer.mark` of each member, which the heartbeat echoes.

        A follower uses the echo to bound the age of its state (:mod:`consensus.core.paxos.freshness`).

        The result is empty until this leader's NEW-VIEW entry is chosen. Before that, values chosen under an
        earlier leader may lie above the watermark, and followers would mistake an old state for a recent one.
        """
        if self.acceptor.log.watermark < self.view_slot:
            return ()
        peers = self.peers
        return tuple([peers[member].mark if member in peers else 0 for member in self.ctx.members])

    def _confirm(self, confirmed_round: int) -> None:
        """Record that a majority has acknowledged this round."""
        self.confirmed = confirmed_round
        rounds = self._unconfirmed_rounds
        while rounds:
            round_number, sent_us, watermark = rounds[0]
            if round_number > confirmed_round:
                break
            rounds.popleft()
            self.confirmed_us, self.confirmed_slot = sent_us, watermark

    def on_heartbeat_ack(self, sender: NodeId, message: HeartbeatAck) -> bool:
        """Count an acknowledgement. Returns whether it confirms a new round."""
        peer = self.peers.get(sender)
        if peer is None or message.ballot != self.ballot or message.round > self.round:
            return False
        # wait_for_others() may have set ``seen_us`` to a time in the future.
        previous_arrival_us = min(peer.seen_us, self.ctx.now_us)
        arrival_us = max(self.ctx.now_us - self.ctx.buffered_us, previous_arrival_us)
        expected_gap_us = (
            HEARTBEATS_PER_ACK_REQUEST + 1
        ) * self.ctx.heartbeat_us  # with one interval of slack
        late_us = arrival_us - previous_arrival_us - expected_gap_us
        if late_us > 0:
            self.ctx.patience.note(self.ctx.now_us, late_us)  # late acknowledgements extend future timeouts
        peer.seen_us = arrival_us
        peer.watermark = message.watermark
        peer.applied = message.applied
        if message.round <= peer.round:
            return False
        peer.round = message.round
        peer.mark = message.mark
        peer_rounds = sorted((p.round for p in self.peers.values()), reverse=True)
        peers_needed = self.ctx.majority - 1  # this node completes the majority
        confirmed_round = peer_rounds[peers_needed - 1]
        if confirmed_round <= self.confirmed:
            return False
        self._confirm(confirmed_round)
        return True

    # --- age of the state, leases ----------------------------------------------------

    def within(self, age_us: int, applied: Slot) -> bool:
        """Whether the state at slot ``applied`` is certainly less than ``age_us`` old."""
        if self.confirmed_us is None or applied < self.confirmed_slot:
            return False
        return self.ctx.now_us - self.confirmed_us < age_us

    @property
    def lease_until_us(self) -> int:
        """When the lease ends by this node's clock; 0 without a lease. Until then, no other node can lead.

        After acknowledging a heartbeat, a follower gives no promise for the minimum election timeout. The
        lease ends before that: it is shorter, and it starts earlier, when the heartbeat was sent.
        """
        if not self.ctx.lease_us or self.confirmed_us is None:
            return 0
        return self.confirmed_us + self.ctx.lease_us

    def on_timer(self, is_late: bool = False) -> bool:
        """Send what is due. Returns False if this leader must step down.

        ``is_late`` means that this process was stalled. Answers may then be waiting in its socket buffers, so
        the decision to step down is deferred to the next upkeep. It is never deferred twice in a row.
        """
        ctx = self.ctx
        now_us = ctx.now_us
        # Upkeep has its own deadline, because reads and proposals postpone the next heartbeat.
        is_upkeep_due = now_us >= self._next_upkeep_us or now_us >= self.next_heartbeat_us
        if is_upkeep_due:
            self._next_upkeep_us = now_us + HEARTBEATS_PER_ACK_REQUEST * ctx.heartbeat_us
            self._is_step_down_deferred = is_late and not self._is_step_down_deferred
            if not self._is_step_down_deferred and (reason := self._reason_to_step_down()):
                ctx.event("timer.fire", name=reason)
                return False
        if now_us >= self.next_heartbeat_us:
            is_ack_request_due = now_us >= self._ask_us
            silence_max_us = HEARTBEATS_PER_ACK_REQUEST * ctx.heartbeat_us
            should_ask = is_ack_request_due or not self._majority_seen_within(silence_max_us)
            self.beat(should_ask, urgent=bool(ctx.lease_us))
        elif self.commit_due_us and now_us >= self.commit_due_us:
            self.commit_due_us = 0
            watermark = self.acceptor.log.watermark
            if ctx.others and watermark > self._announced_watermark:
                self._announced_watermark = watermark
                ctx.send(ctx.others, Commit(self.ballot, watermark))
        if is_upkeep_due:
            self._resend()
        return True

    def _reason_to_step_down(self) -> str:
        """Why this leader must step down, as a name for the trace; empty if it may continue."""
        now_us = self.ctx.now_us
        timeout_us = self.ctx.election_max_us + self.ctx.patience.extra_us(now_us)
        if not self._majority_seen_within(timeout_us):
            return "majority_lost"
        if not self._unsynced:
            return ""
        _, _, oldest_unsynced_us = self._unsynced[0]
        return "disk_stalled" if now_us - oldest_unsynced_us > timeout_us else ""

    def _majority_seen_within(self, span_us: int) -> bool:
        """Whether the peers heard from in the last ``span_us`` form a majority with this node."""
        cutoff_us = self.ctx.now_us - span_us
        recent_peer_count = sum([1 for peer in self.peers.values() if peer.seen_us >= cutoff_us])
        return recent_peer_count + 1 >= self.ctx.majority

    def _resend(self) -> None:
        """Send unanswered Accepts again."""
        ctx = self.ctx
        cutoff_us = ctx.now_us - ctx.resend_us
        for slot, proposal in self.in_flight.items():
            if proposal.sent_us <= cutoff_us:
                proposal.sent_us = ctx.now_us
                silent_nodes = tuple(node for node in ctx.others if node not in proposal.accepted_by)
                if silent_nodes:
                    watermark = self.acceptor.log.watermark
                    accept = Accept(self.ballot, slot, watermark, proposal.value, proposal.traced)
                    ctx.send(silent_nodes, accept)

    def restart_timers(self) -> None:
        """Restart all timeouts after this process was paused or elections were suspended."""
        for peer in self.peers.values():
            peer.seen_us = self.ctx.now_us
        self.next_heartbeat_us = self._next_upkeep_us = self.ctx.now_us

    def wait_for_others(self, span_us: int) -> None:
        """Give the other members a grace period of ``span_us`` before they can count as silent."""
        for peer in self.peers.values():
            peer.seen_us = self.ctx.now_us + span_us

    def wake_us(self) -> int:
        """When :meth:`on_timer` must be called next."""
        soonest_us = min(self.next_heartbeat_us, self._next_upkeep_us)
        return min(soonest_us, self.commit_due_us) if self.commit_due_us else soonest_us
