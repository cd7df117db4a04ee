"""The topology that every process starts with: clusters, nodes, account ranges, timings, limits."""

from collections.abc import Container, Iterable
from functools import cached_property

import msgspec
from msgspec.structs import replace

from consensus.protocol.types import AccountId, ClusterId, NodeId, majority


class Node(msgspec.Struct, frozen=True, omit_defaults=True):
    id: NodeId
    host: str
    port: int
    listen: str = ""
    """The address to listen on, if it is not ``host``."""
    tls: str = ""
    """The folder of the certificates for connections to this node; empty for plain sockets."""
    life: int = 0
    """The node's generation number: how many times its machine or disk was replaced."""

    @property
    def bind(self) -> str:
        return self.listen or self.host


class Cluster(msgspec.Struct, frozen=True, dict=True, omit_defaults=True):
    """A Paxos group and its initial accounts, ``first_account..last_account``.

    The range is empty (last < first) if the cluster starts without accounts. This struct is also stored in
    logs and checkpoints, so a new field needs a default, or older data could not be read.
    """

    id: ClusterId
    nodes: tuple[Node, ...]
    first_account: AccountId
    last_account: AccountId
    retired_into: ClusterId = 0
    """Its heir, if it is retired."""
    retired_in: int = 0
    """The incarnation in which the cluster was retired; 0 if that is known only from the topology file."""
    enrolled_by: str = ""
    """The id of the seal with which it was added to the running bank."""

    @property
    def shared(self) -> Cluster:
        """This cluster without its nodes' ``listen`` and ``tls``, which concern only one machine."""
        return replace(self, nodes=tuple(replace(node, listen="", tls="") for node in self.nodes))

    @cached_property
    def members(self) -> tuple[NodeId, ...]:
        return tuple(node.id for node in self.nodes)

    @property
    def begins_empty(self) -> bool:
        """Whether it starts without accounts, like a cluster that was added to a running bank."""
        return self.last_account < self.first_account

    @property
    def first_leader(self) -> NodeId:
        """The node that leads a new or reset bank without an election."""
        return self.nodes[0].id

    def has_majority(self, live: Container[NodeId]) -> bool:
        return sum(node in live for node in self.members) >= majority(len(self.members))


class Timings(msgspec.Struct, frozen=True):
    """Timeouts and intervals, in milliseconds. ``topology_keys.TIMINGS`` describes each."""

    heartbeat_ms: float = 25
    election_min_ms: float = 100
    election_max_ms: float = 200
    resend_ms: float = 50
    batch_delay_ms: float = 5
    commit_delay_ms: float = 15
    """How long an idle leader waits before it sends a separate message to announce chosen slots.

    Waiting often saves that message, because the next proposal or heartbeat carries the same information.
    """
    lock_wait_ms: float = 100
    twopc_ms: float = 500
    client_deadline_ms: float = 3000


class Limits(msgspec.Struct, frozen=True):
    """Bounds of queues, batches and logs. ``topology_keys.LIMITS`` describes each."""

    batch_transactions: int = 512
    batch_bytes: int = 49_152
    window_slots: int = 8
    queue_transactions: int = 20_000
    checkpoint_slots: int = 10_000
    checkpoint_bytes: int = 8 << 20
    retain_slots: int = 4_096
    retain_bytes: int = 4 << 20
    segment_bytes: int = 8 << 20
    peer_queue_bytes: int = 8 << 20
    history_bytes: int = 256 << 20


class Topology(msgspec.Struct, frozen=True, dict=True):
    """All clusters and settings of a bank. Account ids run from 1 to ``accounts``."""

    clusters: tuple[Cluster, ...]
    """The clusters that are not retired. ``nodes`` and ``cluster_by_id`` leave out the retired ones too."""
    initial_balance: int
    timings: Timings = Timings()
    limits: Limits = Limits()
    lease: bool = False
    """Whether leaders use leases to answer reads without asking followers. All nodes must agree on this."""
    init: bool = False
    """Whether nodes wait for the ``init`` command instead of bootstrapping the bank themselves."""
    sites: tuple[str, ...] = ()
    """URLs of the Django sites that every node reports to."""
    retired: tuple[Cluster, ...] = ()

    @cached_property
    def listed(self) -> tuple[Cluster, ...]:
        """All clusters, serving or retired."""
        return tuple(sorted((*self.clusters, *self.retired), key=_id)) if self.retired else self.clusters

    @cached_property
    def listed_by_id(self) -> dict[ClusterId, Cluster]:
        return {cluster.id: cluster for cluster in self.listed}

    @cached_property
    def listed_nodes(self) -> dict[NodeId, Node]:
        return {node.id: node for cluster in self.listed for node in cluster.nodes}

    @cached_property
    def accounts(self) -> int:
        """The number of accounts, which is also the highest account id."""
        return max((cluster.last_account for cluster in self.listed), default=0)

    @cached_property
    def nodes(self) -> dict[NodeId, Node]:
        return {node.id: node for cluster in self.clusters for node in cluster.nodes}

    @property
    def tls(self) -> str:
        """The folder of the certificates; empty for plain sockets. It is the same for all nodes."""
        return self.clusters[0].nodes[0].tls

    @cached_property
    def cluster_by_node(self) -> dict[NodeId, Cluster]:
        return {node.id: cluster for cluster in self.listed for node in cluster.nodes}

    @cached_property
    def cluster_by_id(self) -> dict[ClusterId, Cluster]:
        return {cluster.id: cluster for cluster in self.clusters}

    @property
    def first_clusters(self) -> tuple[Cluster, ...]:
        """The clusters that begin with accounts, unlike those that were added."""
        return tuple(cluster for cluster in self.listed if not cluster.begins_empty)

    def why_first_are_gone(self) -> str:
        """A message if one of the bank's initial clusters has retired; otherwise "".

        Test sets, for example, need all initial clusters.
        """
        gone = [cluster.id for cluster in self.first_clusters if cluster.retired_into]
        return f"it needs cluster {gone[0]}, which is retired until the bank starts over" if gone else ""

    def heir_of(self, cluster: ClusterId, before: int | None = None) -> ClusterId:
        """The cluster that serves in place of ``cluster``; ``cluster`` itself unless it has retired.

        With ``before``, only the retirements of earlier incarnations count.
        """
        while (each := self.listed_by_id.get(cluster)) and each.retired_into:
            if before is not None and each.retired_in >= before:
                break
            cluster = each.retired_into
        return cluster

    @property
    def registrar(self) -> Cluster:
        """The cluster whose log decides which clusters are added."""
        first = self.initial_owner(1)
        assert first is not None
        return self.listed_by_id[self.heir_of(first.id)]

    def with_clusters(self, listed: Iterable[Cluster]) -> Topology:
        """The same settings with these clusters, serving or retired."""
        listed = tuple(listed)
        serving = tuple(cluster for cluster in listed if not cluster.retired_into)
        return replace(self, clusters=serving, retired=tuple(c for c in listed if c.retired_into))

    def with_list(self, listed: Iterable[Cluster]) -> Topology:
        """This topology with its clusters replaced by ``listed``, the list that the bank's nodes keep.

        A node keeps the address that it has in this topology, unless ``listed`` has a later life of it.
        """

        def local(node: Node) -> Node:
            own = self.listed_nodes.get(node.id)
            return own if own and own.life >= node.life else replace(node, tls=self.tls)

        order = {id: place for place, id in enumerate(self.listed_by_id)}
        in_order = sorted(listed, key=lambda cluster: (order.get(cluster.id, len(order)), cluster.id))
        return self.with_clusters(replace(each, nodes=tuple(map(local, each.nodes))) for each in in_order)

    def with_nodes(self, nodes: Iterable[Node]) -> Topology:
        """This topology with each of ``nodes`` in the place of the node that has its id."""
        new = self.listed_nodes | {node.id: node for node in nodes}
        return self.with_clusters(replace(c, nodes=tuple(new[id] for id in c.members)) for c in self.listed)

    def with_retired(self, cluster: ClusterId, heir: ClusterId, incarnation: int = 0) -> Topology:
        retired = replace(self.listed_by_id[cluster], retired_into=heir, retired_in=incarnation)
        return self.with_clusters(retired if each.id == cluster else each for each in self.listed)

    def with_cluster(self, cluster: ClusterId, nodes: tuple[Node, ...]) -> Topology:
        """This topology with one more cluster, which starts without accounts."""
        new_cluster = Cluster(cluster, nodes, first_account=self.accounts + 1, last_account=self.accounts)
        return replace(self, clusters=(*self.clusters, new_cluster))

    def initial_owner(self, account: AccountId) -> Cluster | None:
        """The initial owner of ``account``; None when there is no such account."""
        for cluster in self.listed:
            if cluster.first_account <= account <= cluster.last_account:
                return cluster
        return None


def _id(cluster: Cluster) -> ClusterId:
    return cluster.id
