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
   If several leaders meet condition 2, the lowest of their goals counts. Each goal is safe, and a higher one
   might not be reached, since a failed leader's last proposals may never be chosen.

Queries carry a random nonce that changes at each restart, so answers to an earlier process are ignored.

A node that replaces another must also be sure that all members know its new life. Their answers come at
different times, and a member may lose its disk just after answering. So the replacement repeats its query
until two rounds in a row show that no member has restarted, or has changed between voter and learner. All
members then knew the life at one moment, and one that loses its disk later learns it from the others.
"""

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
        self.withdrawn: dict[str, int] = {}
        """The withdrawn seals that this node tells a learner. The node's runtime stores them."""
        self._nonce = self._process = ctx.draw()
        self._answers: dict[NodeId, LearnerReply] = {}
        self._previous_round: dict[NodeId, tuple[int, bool]] = {}
        """Each member's answer to the previous query: its process id, and whether it was a learner."""
        self._round_at_answer_by_ballot: dict[Ballot, int] = {}
        """The heartbeat round that each leader had reached when it answered, by ballot."""
        self._has_adopted_promise = False
        self._goal: Slot | None = None
        self.checkpoint_damaged = checkpoint_damaged
        """Whether the checkpoint on disk is damaged. It is replaced once this learner has caught up."""

    def start(self) -> None:
        self.ctx.persist(LearnerMark(True))  # or a restart would take the new disk for a complete one
        self.reason = "asking the other members for their promises"
        self.retry_us = self.ctx.now_us
        if len(self.ctx.members) == 1:
            self.reason = "the only member of its cluster lost its disk: nothing can restore its data"
            self.retry_us = 0

    def on_timer(self) -> None:
        """Send the learner's query to all other members again.

        This goes on while the learner is catching up, because a new leader may let it vote at an earlier
        slot.
        """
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
            self.withdrawn,
        )
        self.ctx.send((sender,), reply, after=self.ctx.position)

    def on_reply(self, sender: NodeId, message: LearnerReply) -> None:
        if not self.acceptor.learner or message.nonce != self._nonce:
            return
        if not self.lives.adopt(message.lives):
            self.reason = "this node was replaced, and another one has its id now"
            return
        if message.lives.get(self.ctx.me, 0) < self.lives.own_life:
            self.reason = f"n{sender} has yet to learn that this node is a replacement"
            return
        if message.round:  # the sender is a leader
            self._round_at_answer_by_ballot.setdefault(message.promised, message.round)
        if self._has_adopted_promise:
            return
        self._answers[sender] = message
        self._count_answers()

    def _count_answers(self) -> None:
        """Adopt the highest promise in the answers to the learner's query, once they suffice.

        All other members must have answered, and those with intact disks must be a majority (condition 1 in
        the module's docstring).
        """
        self._answers = {
            node: answer for node, answer in self._answers.items() if self.lives.is_latest(node, answer.lives)
        }
        other_learner_count = sum([answer.learner for answer in self._answers.values()])
        if len(self.ctx.others) - other_learner_count < max(self.ctx.quorums):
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
        self._has_adopted_promise = True
        self.reason = "waiting for a leader that has a majority without this node"
        highest_promise = max([answer.promised for answer in self._answers.values()])
        if highest_promise > self.acceptor.promised:
            self.acceptor.promise(highest_promise, adopted=True)

    def _needs_another_round(self) -> bool:
        this_round = {node: (answer.process, answer.learner) for node, answer in self._answers.items()}
        previous_round, self._previous_round = self._previous_round, this_round
        return self.lives.own_life > 0 and this_round != previous_round

    def on_heartbeat(self, message: Heartbeat) -> None:
        """Set the *goal*, the slot up to which this learner must catch up before it votes, from a heartbeat.

        The heartbeat must show that a majority has confirmed the leader since it answered the learner's query
        (condition 2 in the module's docstring). The caller has checked that the heartbeat's ballot is at
        least the promised one. A learner does not acknowledge heartbeats.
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
    """The highest known life of each member, by which a node ignores a process that has been replaced.

    The old process may still run, or return with its disk, and its votes must not count beside those of its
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
        """Whether ``reported``, the lives in an answer from ``node``, has that node's highest known life.

        If not, the answer came from a process that has been replaced.
        """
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
