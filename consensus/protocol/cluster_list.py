"""The bank's list of its clusters. docs/protocol/cluster-list.md explains it.

Within an incarnation, a list only gains clusters and retirements, so two copies can be merged in any order.
"""

from collections.abc import Iterable

from consensus.protocol.topology import Cluster

type ClusterList = tuple[Cluster, ...]


def is_unused(cluster: Cluster, listed: Iterable[Cluster]) -> bool:
    """A bank never gives the id of a cluster or of a node twice, since late messages would mix them up."""
    return all(each.id != cluster.id and set(each.members).isdisjoint(cluster.members) for each in listed)


def merged(ours: Iterable[Cluster], theirs: Iterable[Cluster]) -> ClusterList:
    """All that either list of one incarnation knows, by id."""
    by_id = {cluster.id: cluster for cluster in ours}
    for cluster in theirs:
        known = by_id.get(cluster.id)
        if known is None or (cluster.retired_into and not known.retired_into):
            by_id[cluster.id] = cluster
    return tuple(by_id[id].shared for id in sorted(by_id))
