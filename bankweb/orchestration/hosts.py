"""Describes the hosts of a bank, and finds deployment problems that an operator should know about."""

from typing import Any

from bankweb.orchestration import processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import state_of
from bankweb.orchestration.processes import is_on_kubernetes, start_command
from consensus.protocol.topology_hosts import nodes_by_host
from consensus.protocol.types import NodeId


def host_rows() -> list[dict[str, Any]]:
    """A row per host, with ``host``, ``nodes``, ``is_gone`` and ``start``.

    ``is_gone`` is true if no node on the host answers. ``start`` is the command that restarts its nodes.

    On Kubernetes, a host is a pod, and ``pod`` is its name. The list is empty for a bank on one host, because
    there the nodes are restarted automatically.
    """
    node_ids_by_host = nodes_by_host(topology())
    if len(node_ids_by_host) == 1:
        return []
    return [
        {
            "host": host,
            "nodes": nodes,
            "is_gone": all(state_of(node) == "down" for node in nodes),
            "start": start_command(nodes),
            "pod": host.partition(".")[0] if is_on_kubernetes() else "",
        }
        for host, nodes in node_ids_by_host.items()
    ]


def exposed_nodes() -> list[NodeId]:
    return [node for node, view in connections().nodes.items() if view.status.get("exposed")]


def waiting_nodes() -> list[NodeId]:
    """The nodes that wait for the operator to run the command ``init``.

    The list is empty while the supervisor adds a cluster, since it initialises those nodes itself.
    """
    if unfinished_change():
        return []
    return [node for node, view in connections().nodes.items() if view.status.get("formed") is False]


def sealed_nodes() -> dict[NodeId, str]:
    """The connected nodes that are sealed, each with the title of the reset or restore that sealed it."""
    statuses = {node: connections().nodes[node].status for node in connections().connected()}
    return {node: each["sealed"] for node, each in statuses.items() if each.get("sealed") and each["formed"]}


def unfinished_change() -> str:
    """The supervisor's current step in adding a cluster, or why it has stopped; otherwise ""."""
    status = processes.growth()
    if status is None or not status.cluster:
        return ""
    return status.failure or f"cluster {status.cluster} is being added: {status.step}"
