"""Routes messages from other nodes to the parts of the replica.

The *watermark* is the slot up to which a log is complete and chosen. A *learner* is a node that may have lost
its disk and does not vote yet. A leader is *established* once it has applied NEW-VIEW, the log entry that
opens its term.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from consensus.core.replica.leadership import Leadership
from consensus.protocol.messages.migration import (
    MapNews,
    MigrationMessage,
    MoveActivate,
    MoveFlip,
    MoveInstall,
    MoveReply,
    MoveReserve,
    MoveResolve,
    MoveRollback,
)
from consensus.protocol.messages.paxos import (
    Accept,
    Accepted,
    Chosen,
    Commit,
    Fetch,
    Heartbeat,
    HeartbeatAck,
    IndexQuery,
    IndexReply,
    LearnerQuery,
    LearnerReply,
    Nack,
    NewViewNotice,
    Prepare,
    PreVote,
    PreVoteReply,
    Promise,
    StateChunk,
    StateRequest,
)
from consensus.protocol.messages.txn import (
    TxAck,
    TxDecision,
    TxnMessage,
    TxPending,
    TxPrepare,
    TxResolve,
    TxVote,
)
from consensus.protocol.types import Ballot, ClusterId, NodeId, Slot


def handlers(replica: Leadership) -> dict[type, Callable[[NodeId, Any], None]]:
    """Handlers of messages between nodes of one cluster, by type."""
    dispatch = Dispatch(replica)
    return {
        Accept: dispatch.on_accept,
        Accepted: dispatch.on_accepted,
        Heartbeat: dispatch.on_heartbeat,
        HeartbeatAck: dispatch.on_heartbeat_ack,
        Commit: dispatch.on_commit,
        NewViewNotice: dispatch.on_new_view,
        Nack: dispatch.on_nack,
        PreVote: dispatch.on_prevote,
        PreVoteReply: dispatch.on_prevote_reply,
        Prepare: dispatch.on_prepare,
        Promise: dispatch.on_promise,
        Fetch: dispatch.on_fetch,
        Chosen: dispatch.on_chosen,
        StateRequest: dispatch.on_state_request,
        StateChunk: dispatch.on_state_chunk,
        LearnerQuery: dispatch.on_learner_query,
        LearnerReply: dispatch.on_learner_reply,
        IndexQuery: dispatch.on_index_query,
        IndexReply: dispatch.on_index_reply,
    }


def foreign_handlers(replica: Leadership) -> dict[type, Callable[[NodeId, Any], None]]:
    """Handlers of messages between clusters, by type."""
    dispatch = TwoPhaseDispatch(replica)
    return {
        TxPrepare: dispatch.on_prepare,
        TxVote: dispatch.on_votes,
        TxDecision: dispatch.on_decision,
        TxAck: dispatch.on_acks,
        TxResolve: dispatch.on_resolve,
        TxPending: dispatch.on_pending,
        **migration_handlers(replica),
    }


def migration_handlers(replica: Leadership) -> dict[type, Callable[[NodeId, Any], None]]:
    """Handlers of migration messages, by type."""
    dispatch = MigrationDispatch(replica)
    return {
        MoveReserve: dispatch.on_reserve,
        MoveInstall: dispatch.on_install,
        MoveFlip: dispatch.on_flip,
        MoveRollback: dispatch.on_rollback,
        MoveReply: dispatch.on_reply,
        MoveActivate: dispatch.on_activate,
        MoveResolve: dispatch.on_resolve,
        MapNews: dispatch.on_news,
    }


class Dispatch:
    """Handlers of Paxos messages. A leader's message counts only if its sender owns the ballot."""

    def __init__(self, replica: Leadership) -> None:
        self._r = replica

    # --- from a leader ---------------------------------------------------------------

    def on_accept(self, sender: NodeId, message: Accept) -> None:
        r = self._r
        if message.ballot.node == sender and r.acceptor.on_accept(sender, message):
            r.follow(sender, message.ballot)
            self._watermark(sender, message.ballot, message.watermark)

    def on_heartbeat(self, sender: NodeId, message: Heartbeat) -> None:
        r = self._r
        if not self._adopt(sender, message.ballot):
            return
        self._watermark(sender, message.ballot, message.watermark)
        if r.acceptor.learner:
            r.learner.on_heartbeat(message)
            r.applier.renew()
            return
        freshness = r.reads.freshness
        freshness.on_heartbeat(message)
        if message.ask:
            log = r.acceptor.log
            applied = r.machine.state.slot
            r.acceptor.defer_promises()
            ack = HeartbeatAck(message.ballot, message.round, log.watermark, applied, freshness.mark())
            r.ctx.send((sender,), ack, is_idle=not message.urgent)

    def on_commit(self, sender: NodeId, message: Commit) -> None:
        if message.ballot >= self._r.acceptor.promised and self._adopt(sender, message.ballot):
            self._watermark(sender, message.ballot, message.watermark)

    def on_new_view(self, sender: NodeId, message: NewViewNotice) -> None:
        if self._adopt(sender, message.ballot):
            self._watermark(sender, message.ballot, message.watermark)

    def _adopt(self, sender: NodeId, ballot: Ballot) -> bool:
        """Follow the leader of ``ballot`` and return True, or send a Nack if a higher ballot is promised."""
        r = self._r
        if ballot.node != sender:
            return False
        if ballot < r.acceptor.promised:
            r.ctx.send((sender,), Nack(r.acceptor.promised))
            return False
        if ballot > r.acceptor.promised and not r.acceptor.learner:
            r.acceptor.promise(ballot)
        r.follow(sender, ballot)
        return True

    def _watermark(self, sender: NodeId, ballot: Ballot, watermark: Slot) -> None:
        r = self._r
        if watermark <= r.acceptor.log.watermark:
            return
        if r.acceptor.on_watermark(ballot, watermark):
            r.catchup.settled()
            self._progress()
        elif not r.transfer.active:
            r.catchup.need(watermark, sender)

    # --- to a leader -------------------------------------------------------------------

    def on_accepted(self, sender: NodeId, message: Accepted) -> None:
        if self._r.leader is not None:
            self._r.leader.on_accepted(sender, message)

    def on_heartbeat_ack(self, sender: NodeId, message: HeartbeatAck) -> None:
        r = self._r
        if r.leader is not None and r.leader.on_heartbeat_ack(sender, message) and r.reads.pending:
            r.reads.answer(r.machine.state, r.leader.confirmed)

    def on_nack(self, sender: NodeId, message: Nack) -> None:
        r = self._r
        if r.leader is None:
            r.election.on_nack(message)
        elif message.ballot > r.leader.ballot:
            r.election.note_ballot(message.ballot)
            r.step_down()

    # --- follower reads ----------------------------------------------------------------

    def on_index_query(self, sender: NodeId, message: IndexQuery) -> None:
        r = self._r
        if r.leads:
            r.reads.on_query(sender, message, r.acceptor.log.watermark)

    def on_index_reply(self, sender: NodeId, message: IndexReply) -> None:
        r = self._r
        r.reads.on_index(message, r.machine.state, r.acceptor.leader)

    # --- elections ---------------------------------------------------------------------

    def on_prevote(self, sender: NodeId, message: PreVote) -> None:
        if self._r.leader is None:
            self._r.election.on_prevote(sender, message)

    def on_prevote_reply(self, sender: NodeId, message: PreVoteReply) -> None:
        if self._r.leader is None:
            self._r.on_elected(self._r.election.on_prevote_reply(sender, message))

    def on_prepare(self, sender: NodeId, message: Prepare) -> None:
        r = self._r
        if message.ballot.node != sender or not r.acceptor.on_prepare(sender, message):
            return
        if r.leader is not None and message.ballot > r.leader.ballot:
            r.step_down()
        elif r.leader is None:
            r.election.restart_timer()

    def on_promise(self, sender: NodeId, message: Promise) -> None:
        r = self._r
        if r.leader is None:
            r.on_elected(r.election.on_promise(sender, message))
            self._recover()

    def _recover(self) -> None:
        """Fetch the chosen values that a candidate lacks: it must catch up with its quorum first."""
        r = self._r
        log = r.acceptor.log
        if r.leader is None and r.election.target > log.watermark and not r.transfer.active:
            r.catchup.need(r.election.target, r.election.source)

    # --- values and state from others ----------------------------------------------------

    def on_fetch(self, sender: NodeId, message: Fetch) -> None:
        self._r.catchup.on_fetch(sender, message)

    def on_chosen(self, sender: NodeId, message: Chosen) -> None:
        r = self._r
        if r.catchup.on_chosen(sender, message):
            self._progress()
        if r.catchup.too_old and r.leader is None and not r.transfer.active:
            r.transfer.begin(sender)

    def on_state_request(self, sender: NodeId, message: StateRequest) -> None:
        self._r.transfer.on_request(sender, message, self._r.machine.state)

    def on_state_chunk(self, sender: NodeId, message: StateChunk) -> None:
        r = self._r
        state = r.transfer.on_chunk(sender, message)
        if state is None:
            return
        r.catchup.too_old = False
        if state.slot > r.acceptor.log.watermark:
            r.applier.install(state)
            self._progress()
        if r.catchup.target > r.acceptor.log.watermark:
            r.catchup.need(r.catchup.target, sender)

    def on_learner_query(self, sender: NodeId, message: LearnerQuery) -> None:
        leader = self._r.leader
        self._r.learner.on_query(sender, message, leader.round if leader is not None else 0)

    def on_learner_reply(self, sender: NodeId, message: LearnerReply) -> None:
        self._r.learner.on_reply(sender, message)

    def _progress(self) -> None:
        """Continue reads, the election and a learner's recovery after the watermark has advanced."""
        r = self._r
        if r.reads.pending and r.leader is None:
            r.reads.answer(r.machine.state, 0)
        if r.leader is None:
            r.on_elected(r.election.on_progress())
        if r.acceptor.learner:
            r.learner.check()


class GroupDispatch:
    """Messages addressed to a cluster: its leader handles them, other nodes forward them to the leader."""

    def __init__(self, replica: Leadership) -> None:
        self._r = replica

    def _is_handled_here(
        self, sender: NodeId, cluster: ClusterId, message: TxnMessage | MigrationMessage
    ) -> bool:
        """Whether this node handles the message. If not, forward it to the leader (one hop at most)."""
        r = self._r
        if r.established:
            r.groups.note_leader(cluster, sender)
            if message.audit > r.machine.state.audit:
                r.queue.request_audit(message.audit)
            return True
        leader = r.acceptor.leader
        if leader and leader != r.ctx.me and sender not in r.ctx.others:
            r.ctx.send((leader,), message)
        return False


class MigrationDispatch(GroupDispatch):
    """Routes the source's messages to :class:`Destination`, and the destination's to :class:`Source`."""

    def on_reserve(self, sender: NodeId, message: MoveReserve) -> None:
        if self._is_handled_here(sender, message.source, message):
            self._r.destination.on_reserve(message)

    def on_install(self, sender: NodeId, message: MoveInstall) -> None:
        if self._is_handled_here(sender, message.source, message):
            self._r.destination.on_install(message)

    def on_flip(self, sender: NodeId, message: MoveFlip) -> None:
        if self._is_handled_here(sender, message.source, message):
            self._r.destination.on_flip(message)

    def on_rollback(self, sender: NodeId, message: MoveRollback) -> None:
        if self._is_handled_here(sender, message.source, message):
            self._r.destination.on_rollback(message)

    def on_reply(self, sender: NodeId, message: MoveReply) -> None:
        if self._is_handled_here(sender, message.destination, message):
            self._r.source.on_reply(message)

    def on_activate(self, sender: NodeId, message: MoveActivate) -> None:
        if self._is_handled_here(sender, message.destination, message):
            self._r.source.on_activate(message)

    def on_resolve(self, sender: NodeId, message: MoveResolve) -> None:
        if self._is_handled_here(sender, message.destination, message):
            self._r.source.on_resolve(message)

    def on_news(self, sender: NodeId, message: MapNews) -> None:
        """Update the shard map on every node, since any follower may become leader."""
        self._r.shards.update_all(message.rows)


class TwoPhaseDispatch(GroupDispatch):
    """Two-phase commit between coordinator and participants."""

    def on_prepare(self, sender: NodeId, message: TxPrepare) -> None:
        if self._is_handled_here(sender, message.coordinator, message):
            self._r.participant.on_prepare(message)

    def on_decision(self, sender: NodeId, message: TxDecision) -> None:
        if self._is_handled_here(sender, message.coordinator, message):
            released = self._r.participant.on_decision(message)
            if released:
                self._r.resume_waiters(released)

    def on_votes(self, sender: NodeId, message: TxVote) -> None:
        if self._is_handled_here(sender, message.participant, message):
            self._r.coordinator.on_votes(message)

    def on_acks(self, sender: NodeId, message: TxAck) -> None:
        if self._is_handled_here(sender, message.participant, message):
            self._r.coordinator.on_acks(message)

    def on_pending(self, sender: NodeId, message: TxPending) -> None:
        """Only record that the sender leads its cluster. The participant's timer will repeat the query."""
        if self._r.established:
            self._r.groups.note_leader(message.coordinator, sender)

    def on_resolve(self, sender: NodeId, message: TxResolve) -> None:
        """Answer a participant that is in doubt."""
        if self._is_handled_here(sender, message.participant, message):
            self._r.doubts.on_resolve(message)
