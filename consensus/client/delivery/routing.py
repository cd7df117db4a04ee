"""The routing of requests: the cluster of each account and the leader of each cluster."""

from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import BALLOT_NONE, AccountId, Ballot, ClusterId, NodeId

REDIRECTS_MAX: Final = 3


class Directory(ShardMap):
    """The client's shard map, which also finds the clusters that a transaction or a read involves.

    An account id that the map does not know is assumed to belong to the opener. If the client has heard of no
    opening, such an id is ignored in choosing the clusters. Either way, the nodes abort the transaction with
    ``unknown_account``, or say where the account is.
    """

    def __init__(self, topology: Topology) -> None:
        super().__init__(topology)
        self.follow(topology)

    def follow(self, topology: Topology) -> None:
        super().follow(topology)
        self._cluster_tuples = {cluster.id: (cluster.id,) for cluster in topology.listed}
        """A one-element tuple per cluster, so that the common case allocates nothing."""
        self._fallback_clusters = (min(topology.clusters, key=attrgetter("begins_empty")).id,)
        """A tuple of the one cluster that gets a request if the map knows none of the request's accounts."""

    def clusters_of(self, legs: Sequence[int]) -> tuple[ClusterId, ...]:
        """The clusters that a transaction touches.

        The clusters of debited accounts come first, then the others, each group in leg order. The first
        cluster coordinates the transaction.
        """
        if len(legs) == 4 and legs[1] < 0:
            # The common case: one account pays another.
            payer_cluster, payee_cluster = self.owner(legs[0]), self.owner(legs[2])
            if payer_cluster is not None and payee_cluster is not None:
                if payer_cluster == payee_cluster:
                    return self._cluster_tuples[payer_cluster]
                return (payer_cluster, payee_cluster)
        clusters: dict[ClusterId, None] = {}  # used as an ordered set
        for want_debit in (True, False):  # first the debited legs, then the others
            for i in range(0, len(legs), 2):
                is_debit = legs[i + 1] < 0
                if is_debit is want_debit and (cluster := self.answering_for(legs[i])) is not None:
                    clusters[cluster] = None
        return tuple(clusters) if clusters else self._fallback_clusters

    def clusters_of_accounts(self, accounts: Sequence[AccountId]) -> tuple[ClusterId, ...]:
        if len(accounts) == 1:
            owner = self.owner(accounts[0]) or self.answering_for(accounts[0])
            return self._fallback_clusters if owner is None else self._cluster_tuples[owner]
        clusters = dict.fromkeys(
            cluster for account in accounts if (cluster := self.answering_for(account)) is not None
        )
        return tuple(clusters) if clusters else self._fallback_clusters


class Leadership:
    """The leader of one cluster, as far as the client knows it.

    Attributes:
        leader: the node to send requests to; 0 if the leader is unknown.
        ballot: the highest leader ballot that a node has reported. Reports with a lower ballot are ignored.
    """

    __slots__ = ("_redirect_count", "ballot", "cluster", "leader")

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.leader: NodeId = cluster.first_leader
        self.ballot: Ballot = BALLOT_NONE
        self._redirect_count = 0

    def reset(self) -> None:
        self.leader = self.cluster.first_leader
        self.ballot = BALLOT_NONE
        self._redirect_count = 0

    def on_leads(self, sender: NodeId, ballot: Ballot, leader: NodeId) -> bool:
        """Process a Leads message, in which ``sender`` names the ``leader`` (0 if it knows of none).

        Returns True if pending requests must be sent again, because the leader has changed or was re-elected.
        A re-election counts because the leader has dropped the requests of its earlier term.
        """
        leader_before, ballot_before = self.leader, self.ballot
        if leader and leader in self.cluster.members and ballot >= self.ballot:
            self.ballot = ballot
            self.leader = leader
        elif not leader and sender == self.leader:
            self.leader = 0
        was_reelected = ballot_before != BALLOT_NONE and self.ballot > ballot_before
        return self.leader != leader_before or was_reelected

    def on_refusal(self, sender: NodeId, hint: NodeId) -> bool:
        """Process a not_leader refusal from ``sender``, which suggests ``hint`` as the leader (0 if none).

        Returns whether the node to ask has changed. A hint has no ballot, so two nodes with stale views
        could redirect the client back and forth. After :data:`REDIRECTS_MAX` redirects in a row, the client
        therefore ignores hints and asks every node for the leader.
        """
        if sender != self.leader:
            return False
        self._redirect_count += 1
        should_follow_hint = (
            hint in self.cluster.members and hint != sender and self._redirect_count <= REDIRECTS_MAX
        )
        self.leader = hint if should_follow_hint else 0
        return True

    def leader_first(self) -> list[NodeId]:
        return sorted(self.cluster.members, key=lambda node: node != self.leader)

    def on_outcome(self) -> None:
        self._redirect_count = 0
