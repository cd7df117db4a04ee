"""Recovery of a node that lost its disk. It may have lost a promise, so it must not vote at first.

The danger is that it sent a promise or an acceptance, forgot it, and now casts a conflicting vote. So it runs
as a *learner*, which follows the log but does not vote until three conditions hold:

1. The node has queried *every* other member and adopted the highest promise among the answers. The members
   with intact disks must be a majority of the cluster. Suppose that a candidate still holds a promise that
   this node has forgotten. The candidate has promised that ballot itself, so its answer reports it. (In a
   cluster of five, answers from a majority are not enough: the candidate might not be among them.)
2. A leader with at least that ballot has answered the query and then sent a heartbeat. A majority that does
   not include this node has acknowledged the heartbeat.
3. The node has every chosen value up to the highest slot that this leader had proposed by then. This slot is
   the *goal*. Anything that the node accepted before the loss is at or below the goal, and so is decided.
   (This is why the heartbeat must follow the answer: an older heartbeat could report too low a slot.)

Queries carry a random nonce that changes at each restart, so answers to an earlier process are ignored.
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
    """Turns a learner into a voter. It does nothing in a node that already votes."""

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
        self._leader_rounds: dict[Ballot, int] = {}
        """Ballots whose leader answered, and its heartbeat round at that time."""
        self._promise_adopted = False
        self._goal: Slot | None = None
        self.checkpoint_damaged = checkpoint_damaged
        """Whether the checkpoint on disk is damaged. It is replaced once the node reaches the goal."""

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
        self.election.quorum.campaign()  # starts no election; only tracks which members are reachable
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
        # A *life* is a member's generation number, which increases each time the member is replaced.
        if not self.lives.adopt(message.lives):
            self.reason = "this node was replaced, and another one has its id now"
            return
        if message.lives.get(self.ctx.me, 0) < self.lives.own:
            self.reason = f"n{sender} runs a release that would still count the replaced node; upgrade it"
            return
        if message.round:
            self._leader_rounds.setdefault(message.promised, message.round)
        if self._promise_adopted:
            return
        self._answers[sender] = message
        other_learners = sum([answer.learner for answer in self._answers.values()])
        if len(self.ctx.others) - other_learners < self.ctx.majority:
            self.reason = "too many members lost their disks: those with intact disks are not a majority"
            return
        silent = [f"n{node}" for node in self.ctx.others if node not in self._answers]
        if silent:
            self.reason = f"waiting for the promises of {', '.join(silent)}"
            return
        self._promise_adopted = True
        self.reason = "waiting for a leader that has a majority without this node"
        highest = max([answer.promised for answer in self._answers.values()])
        if highest > self.acceptor.promised:
            self.acceptor.promise(highest)

    def on_heartbeat(self, message: Heartbeat) -> None:
        """Process a heartbeat at or above the adopted promise. A learner does not acknowledge it."""
        if not self._promise_adopted:
            return
        if self._goal is None:
            round_at_answer = self._leader_rounds.get(message.ballot)
            if round_at_answer is not None and message.confirmed > round_at_answer:
                self._goal = message.last
                self.reason = f"catching up to slot {message.last}"
        self.check()

    def has_reached(self, slot: Slot) -> bool:
        """Whether ``slot`` is at or above the slot that this node must catch up to."""
        return self._goal is not None and slot >= self._goal

    def check(self) -> None:
        """Resume voting once the log has every slot up to the goal, and these would survive a restart."""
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
