"""Generates and inspects multi-host topologies, in which the nodes of a cluster run on different hosts."""

import hashlib
import ipaddress
import math
from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import astuple

from consensus.protocol.topology import Node, Topology
from consensus.protocol.topology_file import generate, validate, with_tls
from consensus.protocol.topology_keys import BASE_PORT, TopologyError
from consensus.protocol.types import NodeId

ALL_INTERFACES: Final = "0.0.0.0"
TLS_FOLDER: Final = "tls"
"""The folder of the certificates, next to the topology file."""
HOSTS_FOLDER: Final = "hosts"
"""The folder that ``certificates`` writes. It has a folder for each host, and the following two."""
AUTHORITY: Final = "authority"
CLIENT: Final = "client"
SEPARATE_NODES_VARIABLE: Final = "PAXOS_BANK_SEPARATE_NODES"
"""The environment variable that says that the nodes run on hosts of their own, apart from the site.

It is set in the site's process, and the commands that the site runs inherit it.
"""


def generate_hosts(
    hosts: Sequence[str],
    *,
    clusters: int = 3,
    nodes: int = 3,
    accounts: int = 9000,
    balance: int = 10,
    base_port: int = BASE_PORT,
    listen: str = "",
    sites: Sequence[str] = (),
    tls: str = TLS_FOLDER,
) -> Topology:
    """Generate a topology for a bank that runs on ``hosts``.

    The nodes of each cluster are spread over the hosts, and so are the clusters' initial leaders. The nodes
    do not bootstrap the bank themselves, but wait for the ``init`` command.

    Each node has a unique port, so it does no harm if two names in ``hosts`` refer to the same machine.

    Args:
        hosts: the names or addresses at which nodes, sites and clients reach the hosts.
        clusters, nodes, accounts, balance, base_port: as for :func:`generate`.
        listen: the address that nodes listen on. By default, a node whose host is an IP address listens on
            that address. If its host is a name, it listens on all interfaces, because many systems resolve
            their own name to a loopback address.
        sites: URLs of the Django sites that nodes report to.
        tls: folder of the certificates; "" for plain sockets.

    Raises:
        TopologyError: a value is invalid, or a host is named twice.
    """
    if not hosts:
        raise TopologyError("hosts: at least one is needed")
    for index, host in enumerate(hosts):
        if host in hosts[:index]:
            raise TopologyError(f"hosts: {host} is named twice")
    single_host_topology = generate(clusters, nodes, accounts, balance, hosts[0], base_port)
    # Nodes are assigned to hosts round-robin, and the first node of a cluster is its initial leader. After
    # ``clusters_per_cycle`` clusters, the leaders would land on the same hosts again. To avoid that, each
    # cycle starts one host further on.
    clusters_per_cycle = len(hosts) // math.gcd(nodes, len(hosts))
    placed_clusters = []
    for index, cluster in enumerate(single_host_topology.clusters):
        leader_host_index = index * nodes + index // clusters_per_cycle
        members = []
        for position, node in enumerate(cluster.nodes):
            host = hosts[(leader_host_index + position) % len(hosts)]
            default_listen = "" if _is_ip_address(host) else ALL_INTERFACES  # "" means: listen on ``host``
            members.append(msgspec.structs.replace(node, host=host, listen=listen or default_listen))
        placed_clusters.append(msgspec.structs.replace(cluster, nodes=tuple(members)))
    topology = msgspec.structs.replace(
        single_host_topology, clusters=tuple(placed_clusters), init=True, sites=tuple(sites)
    )
    topology = with_tls(topology, tls)
    validate(topology)
    return topology


def with_new_cluster(topology: Topology, hosts: Sequence[str]) -> Topology:
    first_id = max(topology.listed_nodes) + 1
    first_port = 1 + max(node.port for node in topology.listed_nodes.values())
    nodes = [
        Node(first_id + index, host, first_port + index, usual_listen_address(topology), topology.tls)
        for index, host in enumerate(hosts)
    ]
    # With ``init=True``, the new nodes wait until ``paxos-bank init`` bootstraps their cluster, even if the
    # bank was first started with --bootstrap. Nodes that already have data ignore this flag.
    new_topology = msgspec.structs.replace(topology, init=True)
    new_topology = new_topology.with_cluster(max(topology.listed_by_id) + 1, tuple(nodes))
    validate(new_topology)
    return new_topology


def usual_listen_address(topology: Topology) -> str:
    """The address on which a further node listens: that of the first node, or "" for its own host."""
    first = topology.clusters[0].nodes[0]
    return first.listen if first.listen != first.host else ""


def nodes_by_host(topology: Topology) -> dict[str, list[NodeId]]:
    node_ids_by_host: dict[str, list[NodeId]] = {}
    for node in topology.nodes.values():
        node_ids_by_host.setdefault(node.host, []).append(node.id)
    return node_ids_by_host


def fingerprint(topology: Topology) -> str:
    """A hash that is equal for topologies with the same members, addresses, accounts and settings."""
    members = [
        (cluster.id, cluster.first_account, cluster.last_account, node.id, node.host, node.port)
        for cluster in topology.clusters
        for node in cluster.nodes
    ]
    settings = [float(value) for each in (topology.timings, topology.limits) for value in astuple(each)]
    text = repr((topology.initial_balance, topology.lease, members, settings))
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host.partition("%")[0])  # drop an IPv6 zone, such as "%eth0"
    except ValueError:
        return False
    return True
