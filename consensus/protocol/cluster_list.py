"""The bank's list of its clusters. docs/protocol/cluster-list.md explains it.

Within an incarnation, a list only gains clusters and retirements, so two copies can be merged in any order.
"""

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from consensus.protocol.messages.control import Place
from consensus.protocol.topology import Cluster, Node, Topology
from consensus.protocol.types import ClusterId, NodeId

type ClusterList = tuple[Cluster, ...]


def is_unused(cluster: Cluster, listed: Iterable[Cluster]) -> bool:
    """Whether no listed cluster has the id of ``cluster``, or the id of one of its nodes.

    A bank never gives such an id twice, since late messages would mix up its two holders.
    """
    return all(each.id != cluster.id and set(each.members).isdisjoint(cluster.members) for each in listed)


def merged(ours: Iterable[Cluster], theirs: Iterable[Cluster] = ()) -> ClusterList:
    """The union of two lists, sorted by id. A retirement in either list is kept, unless it closes a circle.

    Only a retired node mixes the lists of several incarnations. A circle of heirs then shows that a reset has
    undone the earliest retirement in it.
    """
    by_id = {cluster.id: cluster for cluster in ours}
    for cluster in theirs:
        known = by_id.get(cluster.id)
        if known is None or (cluster.retired_into and not known.retired_into):
            by_id[cluster.id] = cluster
    heirs = {cluster.id: cluster.retired_into for cluster in by_id.values() if cluster.retired_into}
    for cluster in sorted(by_id.values(), key=lambda each: each.retired_in):
        if _is_own_heir(cluster.id, heirs):
            del heirs[cluster.id]
            by_id[cluster.id] = replace(cluster, retired_into=0, retired_in=0)
    return tuple(by_id[id].shared for id in sorted(by_id))


def _is_own_heir(cluster: ClusterId, heirs: dict[ClusterId, ClusterId]) -> bool:
    chain = [cluster]
    while (heir := heirs.get(chain[-1])) and heir not in chain:
        chain.append(heir)
    return heir == cluster


def _beginning(clusters: ClusterList) -> set[object]:
    return {
        (c.id, frozenset(c.members), c.first_account, c.last_account) for c in clusters if not c.begins_empty
    }


class HeardList:
    """A program's view of the topology: the topology file, updated with the nodes' lists of clusters."""

    def __init__(self, file: Topology) -> None:
        self.topology = self._file = file
        self._incarnation = 0
        self._clusters: ClusterList = ()
        self._places: dict[NodeId, Place] = {}

    def hear(self, incarnation: int, clusters: ClusterList, places: Iterable[Place] = ()) -> bool:
        """Take in a node's list and the addresses of replaced nodes. Returns whether ``topology`` changed.

        A list of an earlier incarnation is ignored, since it may hold a change that never became final. The
        list of a bank that began with other clusters than the file's is ignored too.
        """
        before = self._clusters, self._places
        if incarnation >= self._incarnation and _beginning(clusters) == _beginning(self._file.listed):
            self._clusters = merged(self._clusters if incarnation == self._incarnation else (), clusters)
            self._incarnation = incarnation
        by_life = sorted([*self._places.values(), *places], key=lambda place: -place.life)
        self._places = {place.node: place for place in reversed(by_life)}
        if (self._clusters, self._places) == before:
            return False
        listed = self._clusters or self.topology.listed
        former = self.topology
        self.topology = self._file.with_list(
            replace(c, nodes=tuple(map(self._placed, c.nodes))) for c in listed
        )
        return self.topology != former

    def _placed(self, node: Node) -> Node:
        place = self._places.get(node.id)
        return (
            Node(node.id, place.host, place.port, life=place.life)
            if place and place.life > node.life
            else node
        )

    def drop_plans(self, lives: Mapping[NodeId, int]) -> list[Node]:
        """Where the file only plans a replacement, go by the node that the bank has. Returns these nodes.

        ``lives`` are those that nodes have stored. Unlike an address, a life outlasts their restart.
        """
        heard = (self._placed(node) for cluster in self._clusters for node in cluster.nodes)
        running = [
            replace(own, host=node.host, port=node.port, life=node.life)
            for node in heard
            if (own := self._file.nodes.get(node.id)) and own.life > max(node.life, lives.get(node.id, 0))
        ]
        if running:
            self._file, self.topology = self._file.with_nodes(running), self.topology.with_nodes(running)
        return running

    def forget(self) -> None:
        """Forget all that nodes have sent, because another bank has taken this one's place.

        The new bank may have added clusters at other addresses.
        """
        self._file = self._file.with_clusters(replace(c, retired_into=0) for c in self._file.first_clusters)
        self._incarnation, self._clusters, self._places = 0, (), {}
