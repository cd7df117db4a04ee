"""The *shape* of a topology, on which a node's data, its peers and a command that seals it must agree."""

from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import ClusterId, NodeId


def shape_of(topology: Topology) -> dict[str, str]:
    """The values on which the meaning of a log depends. They are stored, so their wording must stay."""
    shape = {"initial_balance": str(topology.initial_balance), "accounts": str(topology.accounts)}
    for cluster in topology.listed:
        accounts = f"accounts {cluster.first_account} to {cluster.last_account}"
        nodes = ", ".join(map(str, sorted(cluster.members)))
        shape[f"cluster {cluster.id}"] = (
            f"nodes {nodes} with {'no accounts' if cluster.begins_empty else accounts}"
        )
        if cluster.nodes:
            shape[first_leader_key(cluster.id)] = f"node {cluster.first_leader}"
    return shape


def lasting_shape(topology: Topology, node: NodeId) -> dict[str, str]:
    """The part of the shape that a node's folder records: the first clusters, and the node's own.

    Other added clusters are left out. The node has them in its list, so its topology file may lack them.
    """
    kept = (cluster for cluster in topology.listed if node in cluster.members or not cluster.begins_empty)
    return shape_of(topology.with_clusters(kept))


def was_recorded(cluster: Cluster, shape: dict[str, str]) -> bool:
    """Whether the ``shape`` in a folder of a release up to 0.11 includes ``cluster``.

    The oldest folders have no shape, and count as including every cluster.
    """
    return not shape or f"cluster {cluster.id}" in shape


def first_leader_key(cluster: ClusterId) -> str:
    """The key under which a shape names the first node of ``cluster``.

    That node leads each incarnation without a Prepare, so all nodes must agree on which one it is.
    """
    return f"the first node of cluster {cluster}"


def difference(stored: dict[str, str], given: dict[str, str]) -> str:
    """The first value of the shape ``stored`` that ``given`` changes or lacks, in words; empty if none."""
    for name, value in stored.items():
        if given.get(name) != value:
            return f"{name} is {value} in the data, but {given.get(name, 'missing')} in the topology"
    return ""
