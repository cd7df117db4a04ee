"""The rules by which a bank begins an incarnation. docs/protocol/incarnations.md explains them.

A *command* is one run of a program that begins an incarnation, such as a reset or a restore. A node gives a
*ticket* to each command that asks it, and takes a seal only with the latest ticket.

Nodes (``node/runtime.py``), commands (``client/sealing.py``) and the exhaustive search
(``simulation/seal_search.py``) all decide by these functions.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Literal

import msgspec

from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, NodeId, majority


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
    """The clusters that the command must stop."""
    listed: tuple[Cluster, ...] = ()
    """The list of clusters with which the incarnation begins."""
    bank: str = ""
    """The bank's identity, which the seal passes on to the nodes of an added cluster.

    Other nodes learn the identity from a majority of all nodes. That could fail here, since the new nodes may
    outnumber those that have it.
    """


class Standing(msgspec.Struct, frozen=True, order=True):
    """A node's incarnation, right to vote and seals, as it reports them to an init, reset or restore.

    A node without data has incarnation 0.
    """

    incarnation: int
    votes: bool
    seals: tuple[Seal, ...] = ()
    listed: tuple[Cluster, ...] = ()
    """The bank's list of clusters, as this node has stored it."""
    revoked: int = 0
    """The highest incarnation whose seal this node has revoked, whether or not it held that seal."""

    @property
    def highest(self) -> int:
        return max([self.incarnation, *(seal.number for seal in self.seals)])

    def seal(self, id: str) -> Seal | None:
        return next((seal for seal in self.seals if seal.id == id), None)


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


def next_number(standings: Iterable[Standing], above: int = 0) -> int:
    return 1 + max([above, *(max(standing.highest, standing.revoked) for standing in standings)])


def number_to_join(standings: Collection[Standing]) -> int | None:
    """The incarnation in which an added cluster begins, which is the bank's current one.

    Returns None while a reset, a restore or the bank's first ``init`` is under way, since that command starts
    all clusters itself.
    """
    is_settled = all(seal.joins for standing in standings for seal in standing.seals)
    return max(standing.incarnation for standing in standings) if is_settled else None


type Role = Literal["voter", "latecomer", "learner"]
"""The role in which a node begins an incarnation.

A latecomer votes, but it has missed the seal. So it must copy the state from another node. And even if it is
its cluster's first leader, which normally skips the first election, it can lead only by winning one.
"""


def role_in(own: Standing, number: int, id: str, is_from_own_voter: bool) -> Role | None:
    """The role in which a node begins incarnation ``number``; None if it stays in its present one.

    A node that holds the seal of the command ``id`` becomes a voter. A node without that seal switches only
    on the word of a voter of its own cluster. Another cluster cannot tell it that it has missed a seal, since
    an added cluster has a seal of its own. And only a voter is sure to know which members were replaced.

    A learner then stays a learner. A voter keeps its vote, as a *latecomer*: it has forgotten nothing, so it
    cannot have voted in the new incarnation yet. But it becomes a learner if ``id`` is empty. Such an
    incarnation is from before there were seals, so a majority may have missed it, and must not vote without
    its first state.
    """
    if number <= own.incarnation or number < own.highest:
        return None
    if own.seal(id):
        return "voter"
    if not is_from_own_voter:
        return None
    return "latecomer" if own.votes and id else "learner"


def can_show_void(seal: Seal, cluster: Cluster) -> bool:
    """Whether the answers of ``cluster`` can prove that the seal's incarnation never began (:func:`is_void`).

    They can if the seal's command had to stop this cluster. They also can if the cluster was added, and the
    seal does not list it. A seal that has reached its quorums lists all final additions (:func:`counts`), and
    an added cluster starts only once its addition is final. So if this cluster runs in an earlier
    incarnation, the seal has not reached its quorums.
    """
    is_later = bool(cluster.enrolled_by) and all(each.id != cluster.id for each in seal.listed)
    return cluster.id in seal.clusters or is_later


def is_void(seal: Seal, members: Collection[NodeId], standings: Mapping[NodeId, Standing]) -> bool:
    """Whether one cluster's answers prove that no node has begun the seal's incarnation, or ever will.

    The proof is a majority of ``members`` that still vote in an earlier incarnation, without the seal. They
    must have been asked after the seal was seen. Asking invalidates a node's earlier ticket, so that it
    cannot take the seal later.
    """
    answers = (standings[node] for node in members if node in standings)
    unsealed = [each.votes and each.incarnation < seal.number and not each.seal(seal.id) for each in answers]
    return not seal.joins and sum(unsealed) >= majority(len(members))


def is_revocable(seal: Seal, members: Collection[NodeId], standings: Mapping[NodeId, Standing]) -> bool:
    """Whether the seal can be withdrawn because all nodes answer, and none is in the seal's incarnation.

    ``members`` are those of all the seal's clusters, and were asked after the seal was seen. A message that
    starts the incarnation may still be in flight: the command's ``begin``, or a Welcome from a node that
    began and then lost its disk. So before any node drops the seal, every node must get the command
    ``revoke``, with the ticket from this answer, which makes it ignore such messages.
    """
    are_behind = (node in standings and standings[node].incarnation < seal.number for node in members)
    return not seal.joins and all(are_behind)
