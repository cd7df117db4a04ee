"""The state of each node, as rows for pages and REST."""

from typing import Final

import msgspec

from bankweb.orchestration import processes, schemas
from bankweb.orchestration.bank import topology
from bankweb.orchestration.clocks import clocks
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from consensus.protocol.faults import ENDING, NODE_ACTIONS, REPORTED_STATES, actions_in
from consensus.protocol.messages.node_status import FIGURES
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, NodeId

ACTIONS: Final = tuple(NODE_ACTIONS)


def state_of(node: NodeId) -> str:
    process_state = processes.state(node)
    if process_state in ENDING:
        return process_state
    if not connections().is_up(node):
        return "down"
    reported_state = connections().nodes[node].status.get("state")
    return str(reported_state) if reported_state in REPORTED_STATES else "up"


def node_row(node: NodeId) -> schemas.Node:
    view = connections().nodes[node]
    address = topology().nodes[node]
    state = state_of(node)
    age_s = view.age_s
    ballot = view.status.get("ballot")
    clock_reading = clocks().reading(node)
    return schemas.Node(
        id=node,
        cluster=topology().cluster_by_node[node].id,
        host=address.host,
        port=address.port,
        connected=view.connection is not None,
        age_s=None if age_s is None else round(age_s, 3),
        state=state,
        role="" if state in ("down", "killed") else str(view.status.get("role", "")),
        ballot=list(ballot) if ballot else None,
        **{figure.name: int(view.status.get(figure.name) or 0) for figure in FIGURES},
        uptime_s=float(view.status.get("uptime_s") or 0.0),
        clock=None if clock_reading is None else clock_reading.document(),
        actions=list(filter(processes.is_offered, actions_in(state))),
        reason=_why_down(node) if state == "down" else "",
        history=msgspec.convert(view.status.get("history"), schemas.NodeHistory | None),
    )


def _why_down(node: NodeId) -> str:
    """Why a node is down. A reason from the process supervisor is preferred to one from the connection."""
    view = connections().nodes[node]
    connection_reason = "it sends no reports" if view.connection is not None else view.disconnect_reason
    return processes.reason(node) or connection_reason or "it has not connected to the site yet"


def node_rows() -> list[schemas.Node]:
    return [node_row(node) for node in topology().nodes]


def cluster_row(cluster: Cluster) -> schemas.Cluster:
    """A cluster and its nodes. If several nodes are up and claim to lead, the highest ballot wins."""
    rows = [node_row(node) for node in cluster.members]
    leaders = [row for row in rows if row.role == "leader" and row.state == "up" and row.ballot]
    leader = max(leaders, key=lambda row: row.ballot or [], default=None)
    return schemas.Cluster(
        id=cluster.id,
        first_account=cluster.first_account,
        last_account=cluster.last_account,
        leader=leader.id if leader else 0,
        ballot=leader.ballot if leader else None,
        nodes=rows,
        bank=bank_identity(),
    )


def bank_identity() -> str | None:
    """The bank's identity; "" if it has none, and None if no node has reported yet.

    Until the site's client has dialled a node, the identity is taken from the nodes' reports.
    """
    if connections().identity.name:
        return connections().identity.name
    reported = [str(view.status.get("bank", "")) for view in connections().nodes.values() if view.status]
    names = dict.fromkeys(filter(None, reported))
    return max(names, key=reported.count, default="") if reported else None


def cluster_rows() -> list[schemas.Cluster]:
    return [cluster_row(cluster) for cluster in topology().clusters]


def best_node(cluster: ClusterId) -> NodeId:
    """The leader of ``cluster``, or else its most up-to-date connected node.

    It is never a learner, or a node that has not told its role: that may have only the initial balances.
    """
    row = cluster_row(topology().cluster_by_id[cluster])
    if row.leader:
        return row.leader
    reachable = [node for node in row.nodes if node.connected and node.state in REPORTED_STATES]
    if not reachable:
        raise Problem("unavailable", f"no node of cluster {cluster} is connected to the site")
    with_data = [node for node in reachable if node.role not in ("learner", "")]
    if not with_data:
        raise Problem("unavailable", f"no connected node of cluster {cluster} has its data yet")
    return max(with_data, key=lambda node: (node.state == "up", node.applied)).id
