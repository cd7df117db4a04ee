"""The *shape* of a topology: the values that the stored data depend on, such as members and account ranges.

A node's folder, its peers, and any command that resets or restores the bank must agree on these values.
"""

from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import ClusterId, NodeId


def shape_of(topology: Topology) -> dict[str, str]:
    """The values of ``topology`` that must not change while a bank has data, as names and texts.

    The result is stored in the nodes' folders and compared later, so its wording must stay the same.
    """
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
    """The part of the topology's shape that the folder of ``node`` records and checks.

    It covers the bank's initial clusters and the node's own cluster. Other added clusters are left out,
    because the node learns of them from its peers, and its topology file may lack them.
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
