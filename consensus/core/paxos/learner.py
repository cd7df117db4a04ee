"""How a node that lost its disk, or replaces another, earns its vote back.

Such a node may have forgotten a promise or an acceptance that it sent, and could now cast a conflicting vote.
So it follows the log as a learner, and does not vote until three conditions hold:

1. The node has queried *every* other member and adopted the highest promise among the answers. The members
   with intact disks must be a majority of the cluster.

   This restores a forgotten promise on which a candidate still relies: the candidate has promised that ballot
   itself, so its answer reports the ballot. In a cluster of five, answers from a majority would not be
   enough, because the candidate might not be in that majority.
2. A leader whose ballot is at least the adopted promise has answered the query and then sent a heartbeat. A
   majority that does not include this node has acknowledged that heartbeat.
3. The node has every chosen value up to the *goal*, the highest slot that this leader had proposed by then.

   Anything that the node accepted before it lost its disk is at or below the goal, and so is now decided.
   This is why the heartbeat must follow the answer: an older heartbeat could report too low a slot.
   The goal of any such leader will do, so the lowest counts: a leader's last proposals may die with it.

Queries carry a random nonce that changes at each restart, so answers to an earlier process are ignored.

The answers come at different times, and a member may lose its disk right after its own. Where that matters,
the node asks everybody again, until two rounds in a row have the same processes in the same roles. Then the
answers all held at one moment, between these rounds. It matters in three cases:

* The node is a replacement. Once all members know its life at one moment, none can forget it for good.
* The node was a learner when the bank was reset or restored. The command may be late, and the node may have
  forgotten a replacement, so it stays a learner. But a reset also mends a cluster whose majority has lost
  its data. If the answers show such a cluster, the node votes as soon as all have answered, unless
  they also show that the cluster may have chosen a value since the reset.
* The bank can be reset, and the cluster has so many members that another may be a learner too. A member may
  begin a later incarnation after its answer, in which this node has voted before it lost its disk.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from consensus.core.context import Context
from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.timers import ElectionTimer
from consensus.protocol.messages.paxos import Heartbeat, LearnerQuery, LearnerReply
from consensus.protocol.messages.records import LearnerMark, MemberLife
from consensus.protocol.types import Ballot, NodeId, Slot

_QUERY_RESEND_FACTOR: Final = 4
"""A learner repeats its query at this multiple of the normal resend interval."""


class Learner:
    """Turns a learner into a voter. It does nothing in a node that already votes."""

    def __init__(
        self,
        ctx: Context,
        acceptor: Acceptor,
        timer: ElectionTimer,
        lives: Lives,
        checkpoint_damaged: bool = False,
    ) -> None:
        self.ctx = ctx
        self.lives = lives
        self.timer = timer
        self.acceptor = acceptor
        self.retry_us = 0
        """When to send the next query; 0 if none is due."""
        self.reason = ""
        """Why the node does not vote yet, for the status page."""
        self.follows_reset = False
        """Whether this process has begun the incarnation on an operator's word, with its initial state."""
        self.always_asks_twice = False
        self._initial_slot = acceptor.log.watermark
        self._nonce = self._process = ctx.draw()
        self._answers: dict[NodeId, LearnerReply] = {}
        self._previous_round: dict[NodeId, tuple[int, bool]] = {}
        """The process of each member, and whether it was a learner."""
        self._round_at_answer_by_ballot: dict[Ballot, int] = {}
        """The heartbeat round that each leader had reached when it answered, by ballot."""
        self._has_adopted_promise = False
        self._goal: Slot | None = None
        self.checkpoint_damaged = checkpoint_damaged
        """Whether the checkpoint on disk is damaged. It is replaced once the node reaches the goal."""

    def start(self) -> None:
        self.ctx.persist(LearnerMark(True))  # or a restart would take the new disk for a complete one
        self.reason = "asking the other members for their promises"
        self.retry_us = self.ctx.now_us
        if len(self.ctx.members) == 1:
            self.reason = "the only member of its cluster lost its disk: nothing can restore its data"
            self.retry_us = 0

    def on_timer(self) -> None:
        """Query all other members, also once there is a goal: the next leader may have a lower one."""
        self.retry_us = self.ctx.now_us + _QUERY_RESEND_FACTOR * self.ctx.resend_us
        self.timer.quorum.on_campaign()  # starts no election; only tracks which members are reachable
        self.ctx.send(self.ctx.others, LearnerQuery(self._nonce))

    def on_query(self, sender: NodeId, message: LearnerQuery, leading_round: int) -> None:
        """Answer a learner, once this node's promise and the learner's life are synced to disk.

        ``leading_round`` is this node's last heartbeat round if it leads, and otherwise 0.
        """
        acceptor = self.acceptor
        reply = LearnerReply(
            message.nonce,
            acceptor.promised,
            acceptor.learner,
            leading_round,
            self.lives.known,
            self._process,
            acceptor.log.watermark,
            acceptor.log.last,
        )
        self.ctx.send((sender,), reply, after=self.ctx.position)

    def on_reply(self, sender: NodeId, message: LearnerReply) -> None:
        if not self.acceptor.learner or message.nonce != self._nonce:
            return
        if not self.lives.adopt(message.lives):
            self.reason = "this node was replaced, and another one has its id now"
            return
        if message.lives.get(self.ctx.me, 0) < self.lives.own_life:
            self.reason = f"n{sender} would still count the replaced node"
            return
        if message.round:  # the sender is a leader
            self._round_at_answer_by_ballot.setdefault(message.promised, message.round)
        if self._has_adopted_promise:
            return
        self._answers[sender] = message
        self._count_answers()

    def _count_answers(self) -> None:
        """Adopt the highest promise if condition 1 of the module docstring holds."""
        self._answers = {
            node: answer for node, answer in self._answers.items() if self.lives.is_latest(node, answer.lives)
        }
        other_learner_count = sum([answer.learner for answer in self._answers.values()])
        is_majority_lost = len(self.ctx.others) - other_learner_count < max(self.ctx.quorums)
        if is_majority_lost and not self.follows_reset:
            self.reason = "too many members lost their disks: those with intact disks are not a majority"
            return
        silent_names = [f"n{node}" for node in self.ctx.others if node not in self._answers]
        if silent_names:
            self.reason = f"waiting for the promises of {', '.join(silent_names)}"
            return
        if self._needs_another_round():
            self._answers, self._nonce = {}, self.ctx.draw()
            self.on_timer()
            return
        if is_majority_lost and self._may_have_chosen():
            self.reason = "too many members lost their disks, and the cluster has been in use since the reset"
            return
        self._has_adopted_promise = True
        self.reason = "waiting for a leader that has a majority without this node"
        highest_promise = max([answer.promised for answer in self._answers.values()])
        if highest_promise > self.acceptor.promised:
            self.acceptor.promise(highest_promise, adopted=True)
        if is_majority_lost:
            self._goal = 0
            self.vote_if_caught_up()

    def _may_have_chosen(self) -> bool:
        """Whether the answers show a value of this incarnation that a learner may have voted for.

        Any accepted value may be chosen. Only the first leader knows better, for as long as its term lasts.
        """
        answers = self._answers.values()
        highest_promise = max(answer.promised for answer in answers)
        is_first_term = highest_promise == Ballot(1, self.ctx.cluster.first_leader) and any(
            answer.round for answer in answers
        )
        slots = [answer.watermark if is_first_term else answer.last for answer in answers]
        return max(slots) > self._initial_slot

    def _needs_another_round(self) -> bool:
        this_round = {node: (answer.process, answer.learner) for node, answer in self._answers.items()}
        previous_round, self._previous_round = self._previous_round, this_round
        asks_twice = self.lives.own_life > 0 or self.follows_reset or self.always_asks_twice
        return asks_twice and this_round != previous_round

    def on_heartbeat(self, message: Heartbeat) -> None:
        """Set the goal if this heartbeat shows that condition 2 of the module docstring holds.

        The caller has checked that the heartbeat's ballot is at least the promised one. A learner does not
        acknowledge heartbeats.
        """
        if not self._has_adopted_promise:
            return
        if self._goal is None or message.last < self._goal:
            round_at_answer = self._round_at_answer_by_ballot.get(message.ballot)
            if round_at_answer is not None and message.confirmed > round_at_answer:
                self._goal = message.last
                self.reason = f"catching up to slot {message.last}"
        self.vote_if_caught_up()

    def has_reached(self, slot: Slot) -> bool:
        return self._goal is not None and slot >= self._goal

    def vote_if_caught_up(self) -> None:
        """Resume voting once the log has every slot up to the goal, and those slots are durable."""
        acceptor = self.acceptor
        # While ``installing`` is set, a state received from another node is not on disk yet.
        if not acceptor.learner or acceptor.installing or self.checkpoint_damaged:
            return
        if not self.has_reached(acceptor.log.watermark):
            return
        self.acceptor.learner = False
        self.acceptor.proposed.clear()  # the proposals that it buffered as a learner
        self.reason = ""
        self.timer.restart()
        self.ctx.persist(LearnerMark(False))
        self.ctx.event("node.recover", why="rebuilt from its peers")


class Lives:
    """The highest known life of each member, which fences off the old process of a replaced one.

    That process may still run, or return with its disk, and its votes must not count beside those of its
    replacement. Each member writes the new life to disk before it answers the replacement's query, and from
    then on ignores lower lives. By the time the replacement votes, every member has answered.
    """

    def __init__(self, ctx: Context, known: Mapping[NodeId, int]) -> None:
        self.ctx = ctx
        self.known = dict(known)

    @property
    def own_life(self) -> int:
        return self.known.get(self.ctx.me, 0)

    def is_latest(self, node: NodeId, reported: Mapping[NodeId, int]) -> bool:
        """Whether the process of ``node`` that has reported these lives is not known to be replaced."""
        return reported.get(node, 0) >= self.known.get(node, 0)

    def admits(self, sender: NodeId, life: int) -> bool:
        """Whether to accept messages from this life of ``sender``.

        If ``life`` is the sender's highest so far, it is also written to disk.
        """
        highest_life = self.known.get(sender, 0)
        if life > highest_life:
            self.known[sender] = life
            self.ctx.persist(MemberLife(sender, life))
        return life >= highest_life

    def adopt(self, others: Mapping[NodeId, int]) -> bool:
        """Merge ``others``, the lives that another member reported, into the known lives.

        Returns False, and merges nothing, if they show that this node has been replaced.
        """
        if others.get(self.ctx.me, 0) > self.own_life:
            return False
        for node, life in others.items():
            if node != self.ctx.me:
                self.admits(node, life)  # records the life if it is the highest so far
        return True
