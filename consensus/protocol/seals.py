"""The rules by which a bank begins an incarnation. docs/protocol/incarnations.md explains them.

A *command* is one run of a program that begins an incarnation, such as a reset or a restore. A node gives a
*ticket* to each command that asks it, and takes a seal or votes on one only with the latest ticket. For each
seal, one single-decree Paxos chooses whether its incarnation begins, or the seal is withdrawn.

Nodes (``node/operator.py``), commands (``client/sealing.py``) and the exhaustive search
(``simulation/seal_search.py``) all decide by these functions.
"""

from collections.abc import Collection, Mapping
from typing import Literal

import msgspec
from msgspec.structs import replace

from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import ClusterId, NodeId, majority

type Choice = Literal["begin", "withdraw"]


class Seal(msgspec.Struct, frozen=True, order=True):
    """A record that stops a node, and lets it vote in incarnation ``number`` once that begins.

    ``id`` identifies the command, such as a reset or a restore, that must begin the incarnation.
    """

    number: int
    id: str
    title: str = ""
    """Describes the operation that has sealed the node, such as "A restore", for messages to users."""
    has_upload: bool = False
    """Whether the incarnation begins with the state that was uploaded under ``id``."""
    joins: bool = False
    """Whether the seal starts a newly added cluster, which joins the bank's present incarnation."""
    lives: tuple[tuple[NodeId, int], ...] = ()
    """The highest life of each replaced node that the command has heard of."""
    clusters: tuple[ClusterId, ...] = ()
    """The clusters that the command must stop. Their members are the acceptors of this seal's Paxos."""
    listed: tuple[Cluster, ...] = ()
    """The list of clusters with which the incarnation begins."""
    bank: str = ""
    """The bank's identity, which the seal passes on to the nodes of an added cluster.

    Other nodes learn the identity from a majority of all nodes. That could fail here, since the new nodes may
    outnumber those that have it.
    """
    is_voted_on: bool = False
    """False in a seal of release 0.12 or earlier, whose command began without a vote."""


class Vote(msgspec.Struct, frozen=True, order=True):
    """What a node has stored as an acceptor of the seal ``id``. It keeps that until it reaches ``number``."""

    id: str
    number: int
    promised: int = 0
    accepted: int = -1
    """The ballot in which the node accepted ``choice``; -1 if it has accepted nothing."""
    choice: Choice = "withdraw"
    is_final: bool = False
    """Whether it has accepted "withdraw" for a seal of release 0.12 or earlier, and so will never begin."""
    is_withdrawn: bool = False
    """Whether the node has learned that "withdraw" is chosen."""


class Standing(msgspec.Struct, frozen=True, order=True):
    """A node's incarnation, right to vote and seals, as it reports them to an init, reset or restore.

    A node without data has incarnation 0.
    """

    incarnation: int
    votes: bool
    seals: tuple[Seal, ...] = ()
    listed: tuple[Cluster, ...] = ()
    """The bank's list of clusters, as this node has stored it."""
    seal_votes: tuple[Vote, ...] = ()
    begun_by: str = ""
    """The id of the seal with which the incarnation began."""

    @property
    def highest(self) -> int:
        return max([self.incarnation, *(seal.number for seal in self.seals)])

    def seal(self, id: str) -> Seal | None:
        return next((seal for seal in self.seals if seal.id == id), None)

    def vote(self, id: str) -> Vote:
        return next((vote for vote in self.seal_votes if vote.id == id), Vote(id, 0))

    def is_acceptor_of(self, seal: Seal) -> bool:
        """A learner may have forgotten a vote, unless it holds the seal, which it got before any vote."""
        return (self.votes or bool(self.seal(seal.id))) and self.incarnation < seal.number


def is_quorum(members: Collection[NodeId], standings: Mapping[NodeId, Standing]) -> bool:
    """Whether enough ``members`` of a cluster have answered (``standings``) to reset or restore it.

    That takes a majority without learners, or else all members, since a learner may have forgotten a seal.
    """
    votes = [standings[node].votes for node in members if node in standings]
    return len(votes) == len(members) or sum(votes) >= majority(len(members))


def counts(change: Cluster, members: Collection[NodeId], standings: Mapping[NodeId, Standing]) -> bool:
    """Whether the addition or retirement of the cluster ``change`` is final, so that no reset undoes it.

    ``members`` are the nodes of the cluster that has decided the change. A quorum of them must have stored
    it. Then every later reset or restore hears of the change, and puts it into its seal.
    """
    latest = max(standing.incarnation for standing in standings.values())

    def has_stored(own: Standing) -> bool:
        heirs = [each.retired_into for each in own.listed if each.id == change.id]
        return own.incarnation == latest and any(change.retired_into in (0, heir) for heir in heirs)

    return is_quorum(members, {node: own for node, own in standings.items() if has_stored(own)})


def left_out(clusters: Collection[ClusterId], standings: Collection[Standing]) -> list[ClusterId]:
    """The clusters that a node's seal names, but that a command which stops ``clusters`` would not stop.

    The command must give up, since they may begin that seal's incarnation, and would then go on serving it.
    """
    return sorted({id for own in standings for seal in own.seals for id in seal.clusters} - set(clusters))


def may_be_forgotten(
    named: Collection[ClusterId], bank: Topology, standings: Mapping[NodeId, Standing]
) -> list[ClusterId]:
    """Those ``named`` clusters that are unlisted or retired only by the word of a cluster without a majority.

    An heir knows which clusters have retired into it. Any cluster may have forgotten an addition, since it
    may also have forgotten that it had become the registrar. A node that still holds the seal of its own
    addition has never begun, and so has forgotten nothing.
    """

    def is_sure(cluster: Cluster) -> bool:
        answers = (standings[node] for node in cluster.members if node in standings)
        intact = [own for own in answers if own.votes or own.seal(cluster.enrolled_by)]
        return len(intact) >= majority(len(cluster.members))

    unsure = {cluster.id for cluster in bank.clusters if not is_sure(cluster)}
    others = sorted(set(named) - bank.cluster_by_id.keys())
    return [id for id in others if (bank.heir_of(id) in unsure if id in bank.listed_by_id else unsure)]


def next_number(standings: Collection[Standing], above: int = 0) -> int:
    """The number for a new seal. It is not below a withdrawn one, so its voters need not know of that."""
    voted_on = (vote.number for own in standings for vote in own.seal_votes)
    return max([above + 1, *(own.highest + 1 for own in standings), *voted_on])


type Role = Literal["voter", "latecomer", "learner"]
"""The role in which a node begins an incarnation.

A latecomer votes, but it has missed the seal. So it must copy the state from another node. And even if it is
its cluster's first leader, which normally skips the first election, it can lead only by winning one.
"""


def role_in(own: Standing, number: int, id: str, is_from_own_voter: bool) -> Role | None:
    """The role in which a node begins incarnation ``number``; None if it stays in its present one.

    A node that the command ``id`` has sealed becomes a voter. A node without that seal switches only on the
    word of a voter of its own cluster. Another cluster cannot tell it that it has missed a seal, since an
    added cluster has a seal of its own. And only a voter is sure to know which members were replaced.

    A learner then stays a learner. A voter keeps its vote, as a *latecomer*: it has forgotten nothing, so it
    cannot have voted in the new incarnation yet. But it becomes a learner if ``id`` is empty. Such an
    incarnation is from before there were seals, so a majority may have missed it, and must not vote without
    its first state.
    """
    if number <= own.incarnation or number < own.highest:
        return None
    if own.vote(id).is_final or own.vote(id).is_withdrawn:  # up to release 0.12, nodes began without a vote
        return None
    if own.seal(id):
        return "voter"
    if not is_from_own_voter:
        return None
    return "latecomer" if own.votes and id else "learner"


# --- the acceptor ----------------------------------------------------------------------------


def with_vote(own: Standing, seal: Seal, ballot: int, choice: Choice | None) -> Standing | None:
    """A node's standing once it has promised ``ballot`` and accepted any ``choice``; None if it refuses."""
    vote = own.vote(seal.id)
    if not own.is_acceptor_of(seal) or vote.is_withdrawn or ballot < vote.promised:
        return None
    vote = replace(vote, number=seal.number, promised=ballot)
    if choice is not None:
        vote = replace(vote, accepted=ballot, choice=choice, is_final=not seal.is_voted_on)
    return _having(own, vote)


def with_withdrawal(own: Standing, id: str, number: int) -> Standing:
    """A node's standing once it has learned that the seal ``id``, of incarnation ``number``, is withdrawn."""
    if number <= own.incarnation:
        return own
    others = tuple(seal for seal in own.seals if seal.id != id)
    return _having(replace(own, seals=others), Vote(id, number, is_withdrawn=True))


def _having(own: Standing, vote: Vote) -> Standing:
    others = (each for each in own.seal_votes if each.id != vote.id)
    return replace(own, seal_votes=tuple(sorted([*others, vote])))


# --- the proposer ----------------------------------------------------------------------------

type Acceptors = Collection[Collection[NodeId]]
"""The members of each cluster that a seal must stop."""


def known_choice(seal: Seal, standings: Collection[Standing]) -> Choice | None:
    """The choice for ``seal``, if a node has learned it."""
    if any(own.vote(seal.id).is_withdrawn for own in standings):
        return "withdraw"
    return "begin" if any(own.begun_by == seal.id for own in standings) else None


def to_ask(seal: Seal, acceptors: Acceptors, standings: Mapping[NodeId, Standing]) -> list[NodeId]:
    """Which of the nodes that have answered (``standings``) a later proposer asks for a promise.

    If nobody voted on the seal, its holders cannot tell whether a silent node has begun. They then count only
    once every node has answered.
    """
    nodes = [node for members in acceptors for node in members]
    able = [node for node in nodes if node in standings and standings[node].is_acceptor_of(seal)]
    if seal.is_voted_on or all(n in standings and standings[n].incarnation < seal.number for n in nodes):
        return able
    return [node for node in able if not standings[node].seal(seal.id)]


def later_clusters(seal: Seal, serving: Collection[Cluster], answers: Mapping[NodeId, Standing]) -> Acceptors:
    """The clusters that joined after a seal on which nobody voted, and whose nodes have all answered.

    They may withdraw it too, since its own may be switched off. A cluster joins only once its addition
    :func:`counts`, so a seal that lacks it has never had its quorums.
    """
    known = {*seal.clusters, *(each.id for each in seal.listed)}
    later = [each for each in serving if each.enrolled_by and each.id not in known and not seal.is_voted_on]
    begun_by = {node: own.begun_by for node, own in answers.items()}
    return [each.members for each in later if all(begun_by.get(n) == each.enrolled_by for n in each.members)]


def is_round_valid(seal: Seal, asked: Collection[NodeId], voted: Collection[NodeId]) -> bool:
    """A seal on which nobody voted needs all that are asked, since any other could follow a lost node."""
    return seal.is_voted_on or len(voted) == len(asked)


def proposal(acceptors: Acceptors, promises: Mapping[NodeId, Vote]) -> Choice | None:
    """What a later proposer must propose; None if too few nodes have promised.

    As in any Paxos, the latest vote within a majority binds it. If that is not "begin" in some cluster, then
    "begin" is not chosen, since it needs a majority of every cluster.
    """
    has_majorities = True
    for members in acceptors:
        votes = sorted((promises[node] for node in members if node in promises), key=lambda v: v.accepted)
        latest_of_a_majority = votes[majority(len(members)) - 1 :]
        if any(vote.choice == "withdraw" for vote in latest_of_a_majority):
            return "withdraw"
        has_majorities &= bool(latest_of_a_majority)
    return "begin" if has_majorities else None


def is_chosen(choice: Choice, acceptors: Acceptors, accepted_by: Collection[NodeId]) -> bool:
    """Whether ``choice`` is chosen. "begin" needs a majority of every cluster, and "withdraw" of any one."""
    has_majority = [sum(n in accepted_by for n in members) >= majority(len(members)) for members in acceptors]
    return all(has_majority) if choice == "begin" else any(has_majority)
