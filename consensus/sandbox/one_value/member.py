"""A node of single-decree Paxos, made from the bank's ``Paxos`` class by using only slot 1.

It differs from a node of the bank in three ways:

* It starts a ballot when it is told to, without a pre-vote.
* With a majority of promises, it proposes one value instead of a NEW-VIEW.
* It does not store in its log that a value is chosen, since Lamport separates the learner from the acceptor.
  So a later proposer finds a chosen value only by taking the reported value with the highest ballot.
"""

from typing import Final, NamedTuple

from consensus.core.context import Context
from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.log import Log
from consensus.core.paxos.paxos import Leader, Paxos, Phase
from consensus.protocol.messages.paxos import Accept, Chosen, SlotValue
from consensus.protocol.quorums import Quorums
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId, Position, Slot

SLOT: Final = 1


class Vote(NamedTuple):
    """A value, and the ballot in which a node has accepted it."""

    ballot: Ballot
    value: str


class _NoBank:
    """A stand-in for the replica that ``Paxos`` calls back. It does nothing, as no log is applied here."""

    checkpoint = applied = 0
    is_receiving_state = False
    applied_term = BALLOT_NONE

    def term_of(self, value: bytes) -> Ballot:
        return BALLOT_NONE

    def _ignore(self, source: NodeId = 0) -> None:
        return

    answer_reads = on_lead = on_step_down = on_leader_change = _ignore
    receive_state = replace_damaged_checkpoint = _ignore


class _Acceptor(Acceptor):
    raises_promise = True

    def accept(self, ballot: Ballot, slot: Slot, value: bytes, traced: int = 0) -> Position:
        """Accept ``value``, even if the log holds another value with the same ballot.

        One ballot can have two values only if the visitor has switched off the rule ``accepted-ballot`` or
        ``fresh-ballot``.
        """
        if entry := self.log.get(slot):
            entry.ballot = BALLOT_NONE
        promised = self.promised
        position = super().accept(ballot, slot, value, traced)
        if not self.raises_promise:
            self.promised = promised
        return position


class Member(Paxos):
    """A node of single-decree Paxos, which is proposer, acceptor and learner (in Lamport's sense) at once.

    ``knows`` is the value that it has learned to be chosen.
    """

    def __init__(
        self, ctx: Context, promised: Ballot, vote: Vote | None, last_round: int, raises_promise: bool
    ) -> None:
        log = Log(0)
        if vote:
            log.accept(SLOT, vote.ballot, vote.value.encode())
        acceptor = _Acceptor(ctx, log, promised, learner=False)
        acceptor.raises_promise = raises_promise
        super().__init__(ctx, _NoBank(), acceptor, {})
        self.election.highest_round = last_round
        self.wish = ""
        self.knows = ""

    @property
    def promised(self) -> Ballot:
        return self.acceptor.promised

    @property
    def vote(self) -> Vote | None:
        entry = self.log.get(SLOT)
        return Vote(entry.ballot, entry.value.decode()) if entry else None

    @property
    def asks_in(self) -> Ballot | None:
        """The ballot for which this node collects promises, if any."""
        return self.election.ballot if self.election.phase is Phase.PREPARE else None

    @property
    def waits_in(self) -> Ballot | None:
        """The ballot for which this node collects promises or acceptances, if any."""
        return self.leader.ballot if self.leader and self.leader.in_flight else self.asks_in

    def want(self, value: str, prepares: bool = True) -> Ballot:
        """Begin a ballot that is higher than any that this node has heard of."""
        if self.leader:
            self.step_down()
        election = self.election
        self.wish = value
        election.ballot = Ballot(max(self.acceptor.promised.round, election.highest_round) + 1, self.ctx.me)
        if prepares:
            self._prepare()
        else:
            self.acceptor.promise(election.ballot)
            self._become_leader({}, [])
        return election.ballot

    def _become_leader(self, values: dict[Slot, SlotValue], quorum: list[NodeId]) -> None:
        self._lead(self.election.ballot)
        self.propose(values[SLOT].value if SLOT in values else self.wish.encode())

    def on_accept(self, sender: NodeId, message: Accept) -> None:
        """Handle an Accept. If this node is proposing, and has now accepted another ballot, it steps down.

        Normally that ballot is higher than the node's own. With the rule ``promise`` switched off, it may be
        lower.
        """
        super().on_accept(sender, message)
        if self.leader and self.vote and self.vote.ballot != self.leader.ballot:
            self.step_down()

    def _advance_watermark(self, leader: Leader) -> None:
        """When a majority has accepted, learn the value and send it to all other nodes.

        So the proposer acts as the distinguished learner (Paxos Made Simple, 2.3).
        """
        entry = self.log.get(SLOT)
        if entry and entry.chosen:
            entry.chosen = False
            del leader.in_flight[SLOT]
            self.knows = entry.value.decode()
            self.ctx.send(
                self.ctx.others, Chosen(SLOT, 0, [SlotValue(SLOT, leader.ballot, True, entry.value)])
            )

    def on_chosen(self, sender: NodeId, message: Chosen) -> None:
        self.knows = message.entries[0].value.decode()


class Proposer(Member):
    """A node that proposes and learns, but is not an acceptor.

    The ``Paxos`` class always counts a node's own promise and acceptance. To cancel that out, this node needs
    one more vote for a quorum, and its own promise never reports a value.
    """

    def __init__(self, ctx: Context, last_round: int) -> None:
        ctx.quorums = Quorums(*[size + 1 for size in ctx.quorums])
        super().__init__(ctx, BALLOT_NONE, None, last_round, raises_promise=True)

    @property
    def promised(self) -> Ballot:
        return BALLOT_NONE

    @property
    def vote(self) -> None:
        return None

    def want(self, value: str, prepares: bool = True) -> Ballot:
        self.log = self.acceptor.log = Log(0)
        return super().want(value, prepares)
