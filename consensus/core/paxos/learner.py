"""Recovery of a node that lost its disk. It may have lost a promise, so it must not vote at first.

The danger is that it sent a promise or an acceptance, forgot it, and now casts a conflicting vote. So it runs
as a *learner*, which follows the log but does not vote until three conditions hold:

1. *Every* other member has answered its query, the members with intact disks are a majority of the cluster,
   and it has adopted the highest promise among the answers. If a candidate can still count a promise that
   this node forgot, that candidate has promised the same ballot and reports it in its answer. (In a cluster
   of five, answers from a majority are not enough, because the candidate's answer may be missing.)
2. A leader at or above that promise has had a heartbeat acknowledged by a majority without this node, and
   sent that heartbeat after the leader answered this node's query.
3. The node has every chosen value up to the highest slot that this leader had proposed by then. This slot is
   the *goal*. Anything that the node accepted before the loss lies at or below that slot, and is decided. (A
   heartbeat from before the loss could name a lower slot.)

Each process picks a new random nonce for its queries, so answers to an earlier process do not count.
"""

from __future__ import annotations

from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.context import Context
from consensus.core.paxos.election import Election
from consensus.core.paxos.lives import Lives
from consensus.protocol.messages.paxos import Heartbeat, LearnerQuery, LearnerReply
from consensus.protocol.messages.records import LearnerMark
from consensus.protocol.types import Ballot, NodeId, Slot


class Learner:
    """Turns a learner into a voter. Idle in a node that votes."""

    def __init__(
        self,
        ctx: Context,
        acceptor: Acceptor,
        election: Election,
        lives: Lives,
        checkpoint_damaged: bool = False,
    ) -> None:
        self.ctx = ctx
        self.lives = lives
        self.election = election
        self.acceptor = acceptor
        self.retry_us = 0
        self.reason = ""
        """Why the node does not vote yet, for the status page."""
        self._nonce = ctx.draw()
        self._answers: dict[NodeId, LearnerReply] = {}
        self._leading: dict[Ballot, int] = {}
        """Ballots whose leader answered, and its heartbeat round at that time."""
        self._adopted = False
        self._goal: Slot | None = None
        self.checkpoint_damaged = checkpoint_damaged
        """Whether the checkpoint on disk is damaged. A new one at or after the goal will replace it."""

    def start(self) -> None:
        """Start the recovery; called once, when the process starts."""
        self.reason = "asking the other members for their promises"
        self.retry_us = self.ctx.now_us
        if len(self.ctx.members) == 1:
            self.reason = "the only member of its cluster lost its disk: nothing can restore its data"
            self.retry_us = 0

    def on_timer(self) -> None:
        """Query all other members, until a leader has reported the slot to catch up to."""
        if self._goal is not None:
            self.retry_us = 0
            return
        self.retry_us = self.ctx.now_us + 4 * self.ctx.resend_us
        self.election.quorum.campaign()
        self.ctx.send(self.ctx.others, LearnerQuery(self._nonce))

    def on_query(self, sender: NodeId, message: LearnerQuery, leading_round: int) -> None:
        """Answer a learner, once this node's promise and the learner's generation number are synced.

        ``leading_round`` is this node's last heartbeat round if it leads, and otherwise 0.
        """
        acceptor = self.acceptor
        reply = LearnerReply(
            message.nonce, acceptor.promised, acceptor.learner, leading_round, self.lives.known
        )
        self.ctx.send((sender,), reply, self.ctx.position)

    def on_reply(self, sender: NodeId, message: LearnerReply) -> None:
        if not self.acceptor.learner or message.nonce != self._nonce:
            return
        if not self.lives.adopt(message.lives):
            self.reason = "this node was replaced, and another one has its id now"
            return
        if message.lives.get(self.ctx.me, 0) < self.lives.own:
            self.reason = f"n{sender} runs a release that would still count the replaced node; upgrade it"
            return
        if message.round:
            self._leading.setdefault(message.promised, message.round)
        if self._adopted:
            return
        self._answers[sender] = message
        damaged = sum([answer.learner for answer in self._answers.values()])
        if len(self.ctx.others) - damaged < self.ctx.majority:
            self.reason = "too many members lost their disks: those with intact disks are no majority"
            return
        silent = [f"n{node}" for node in self.ctx.others if node not in self._answers]
        if silent:
            self.reason = f"waiting for the promises of {', '.join(silent)}"
            return
        self._adopted = True
        self.reason = "waiting for a leader that has a majority without this node"
        highest = max([answer.promised for answer in self._answers.values()])
        if highest > self.acceptor.promised:
            self.acceptor.promise(highest)

    def on_heartbeat(self, message: Heartbeat) -> None:
        """Process a heartbeat at or above the adopted promise. A learner does not acknowledge it."""
        if not self._adopted:
            return
        if self._goal is None:
            answered_at = self._leading.get(message.ballot)
            if answered_at is not None and message.confirmed > answered_at:
                self._goal = message.last
                self.reason = f"catching up to slot {message.last}"
        self.check()

    def has_reached(self, slot: Slot) -> bool:
        """Whether ``slot`` is at or above the slot that this node must catch up to."""
        return self._goal is not None and slot >= self._goal

    def check(self) -> None:
        """Vote again once the log has every slot up to the goal and a restart would recover them."""
        acceptor = self.acceptor
        if not acceptor.learner or acceptor.installing or self.checkpoint_damaged:
            return
        if not self.has_reached(acceptor.log.watermark):
            return
        self.acceptor.learner = False
        self.acceptor.proposed.clear()
        self.reason = ""
        self.election.restart_timer()
        self.ctx.persist(LearnerMark(False))
        self.ctx.event("node.recover", why="rebuilt from its peers")
