"""The hosts of a multi-host bank, and the command that restarts a host's nodes."""

from __future__ import annotations

from typing import Any

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import state_of
from bankweb.orchestration.processes import start_command
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.protocol.topology_hosts import nodes_by_host
from consensus.protocol.types import NodeId


def host_rows() -> list[dict[str, Any]]:
    """A row per host, with ``host``, ``nodes``, ``is_gone`` and ``start``.

    ``is_gone`` is true if no node on the host answers. ``start`` is the command that restarts its nodes.

    The list is empty for a bank on one host, because its supervisor restarts the nodes.
    """
    hosts = nodes_by_host(topology())
    if len(hosts) == 1:
        return []
    return [
        {
            "host": host,
            "nodes": nodes,
            "is_gone": all(state_of(node) == "down" for node in nodes),
            "start": start_command(nodes),
        }
        for host, nodes in hosts.items()
    ]


def exposed_nodes() -> list[NodeId]:
    """The nodes that other machines can reach without TLS."""
    return [node for node, view in connections().nodes.items() if view.status.get("exposed")]


def waiting_nodes() -> list[NodeId]:
    """The nodes that wait for ``paxos-bank init`` to form the bank."""
    return [node for node, view in connections().nodes.items() if view.status.get("formed") is False]


def older_nodes() -> list[NodeId]:
    """The nodes that run an earlier release than the site."""
    return [node for node, view in connections().nodes.items() if view.feature_level < FEATURE_LEVEL]


def topology_conflict() -> str:
    """What to do if the site and a node have different numbers of clusters; "" if all agree."""
    site_clusters = len(topology().clusters)
    cluster_counts = {
        node: view.status.get("clusters", site_clusters) for node, view in connections().nodes.items()
    }
    if max(cluster_counts.values()) > site_clusters:
        return "a cluster was added that this site lacks; restart the site with the new topology file"
    outdated = ", ".join(f"n{node}" for node, count in cluster_counts.items() if count < site_clusters)
    if outdated:
        return f"a cluster is missing in the topology of {outdated}; copy the new file there and run rollout"
    return ""
