"""The topology that every process starts with: clusters, nodes, account ranges, timings, limits."""

from functools import cached_property

import msgspec

from consensus.protocol.types import AccountId, ClusterId, NodeId


class Node(msgspec.Struct, frozen=True):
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


class Cluster(msgspec.Struct, frozen=True, dict=True):
    """A Paxos group and its initial accounts, ``first_account..last_account``.

    The range is empty (last < first) if the cluster starts without accounts.
    """

    id: ClusterId
    nodes: tuple[Node, ...]
    first_account: AccountId
    last_account: AccountId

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
    initial_balance: int
    timings: Timings = Timings()
    limits: Limits = Limits()
    lease: bool = False
    """Whether leaders use leases to answer reads without asking followers. All nodes must agree on this."""
    init: bool = False
    """Whether nodes wait for the ``init`` command instead of bootstrapping the bank themselves."""
    sites: tuple[str, ...] = ()
    """URLs of the Django sites that every node reports to."""

    @cached_property
    def accounts(self) -> int:
        """The number of accounts, which is also the highest account id."""
        return max((cluster.last_account for cluster in self.clusters), default=0)

    @cached_property
    def nodes(self) -> dict[NodeId, Node]:
        return {node.id: node for cluster in self.clusters for node in cluster.nodes}

    @property
    def tls(self) -> str:
        """The folder of the certificates; empty for plain sockets. It is the same for all nodes."""
        return self.clusters[0].nodes[0].tls

    @cached_property
    def cluster_by_node(self) -> dict[NodeId, Cluster]:
        return {node.id: cluster for cluster in self.clusters for node in cluster.nodes}

    @cached_property
    def cluster_by_id(self) -> dict[ClusterId, Cluster]:
        return {cluster.id: cluster for cluster in self.clusters}

    @property
    def first_clusters(self) -> tuple[Cluster, ...]:
        """The clusters that begin with accounts, unlike those that were added."""
        return tuple(cluster for cluster in self.clusters if not cluster.begins_empty)

    def with_cluster(self, cluster: ClusterId, nodes: tuple[Node, ...]) -> Topology:
        """This topology with one more cluster, which starts without accounts."""
        new_cluster = Cluster(cluster, nodes, first_account=self.accounts + 1, last_account=self.accounts)
        return msgspec.structs.replace(self, clusters=(*self.clusters, new_cluster))

    def initial_owner(self, account: AccountId) -> Cluster | None:
        """The initial owner of ``account``; None when there is no such account."""
        for cluster in self.clusters:
            if cluster.first_account <= account <= cluster.last_account:
                return cluster
        return None
