"""Asks all nodes how they are. ``status`` prints the result, and other commands judge by it."""

import asyncio
import time
from collections.abc import Collection
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from consensus.client.admin_client import AdminClient, Status, leaders_in
from consensus.protocol.messages.node_status import Health, health_of, votes
from consensus.protocol.topology import Node, Topology
from consensus.protocol.types import ClusterId, NodeId, majority

TIMEOUT_S: Final = 10.0
"""How long to wait for a node that is slow, including its TLS handshake."""
_REDIAL_TIMEOUT_S: Final = 1.5
"""How long to wait for a node that could not be reached. It may have moved, or be restarting."""
_SETTLE_S: Final = 5.0
"""How long a node may take to find its leader, as after a restart, before it counts as cut off."""
_POLL_S: Final = 0.25


class NodeState(msgspec.Struct, frozen=True):
    """``role`` is its role in Paxos, or ``cut off``, ``sealed``, ``failed``, ``unformed`` or ``down``."""

    id: NodeId
    host: str
    port: int
    life: int
    """The highest life that the bank knows of it."""
    role: str = "down"
    votes: bool = False
    is_intact: bool = False
    """Whether it can serve its cluster as a voter, even if it is sealed or simulates a failure."""
    lag: int | None = None
    history: dict[str, Any] | None = None
    note: str = ""


class ClusterCondition(msgspec.Struct, frozen=True):
    id: ClusterId
    state: Health
    survives: int
    """How many more of its voters can fail before it stops."""
    leader: NodeId
    nodes: list[NodeState]

    def has_majority(self, without: Collection[NodeId] = ()) -> bool:
        """Whether a majority of its nodes is intact, not counting ``without``."""
        intact = [node for node in self.nodes if node.is_intact and node.id not in without]
        return len(intact) >= majority(len(self.nodes))


class Survey(NamedTuple):
    bank: str
    topology: Topology
    """The bank's own list of clusters, with the addresses of its replaced nodes."""
    clusters: list[ClusterCondition]

    @property
    def nodes(self) -> dict[NodeId, NodeState]:
        return {node.id: node for cluster in self.clusters for node in cluster.nodes}

    @property
    def is_silent(self) -> bool:
        return all(node.role == "down" for node in self.nodes.values())

    @property
    def state(self) -> Health:
        states = {cluster.state for cluster in self.clusters}
        return "stopped" if "stopped" in states else "degraded" if "degraded" in states else "healthy"

    def clusters_of(self, nodes: Collection[NodeId]) -> list[ClusterCondition]:
        return [each for each in self.clusters if any(node.id in nodes for node in each.nodes)]

    def planned_in(self, file: Topology) -> set[NodeId]:
        """The nodes for which ``file`` plans a replacement. Any node that starts with it evicts them."""
        return {id for id, node in self.nodes.items() if file.nodes.get(id, node).life > node.life}


async def survey(admin: AdminClient) -> Survey:
    """Raises OperatorError or SecretError if the nodes have another protocol or secret."""
    until_s = time.monotonic() + _SETTLE_S
    while True:
        bank = await _ask_nodes(admin)
        if time.monotonic() > until_s or all(node.role != "cut off" for node in bank.nodes.values()):
            return bank
        await asyncio.sleep(_POLL_S)


async def _ask_nodes(admin: AdminClient) -> Survey:
    topology = await admin.follow()

    async def ask(node: NodeId) -> Status | None:
        timeout_s = _REDIAL_TIMEOUT_S if admin.operator(node).failure else TIMEOUT_S
        status: Status | None = await admin.ask_one(node, "status", timeout_s=timeout_s)
        return status

    replies = zip(topology.nodes, await asyncio.gather(*map(ask, topology.nodes)), strict=True)
    # If none has answered, ``statuses`` raises an error that names the cause, where it knows one.
    answers = {node: reply for node, reply in replies if reply} or await admin.statuses(timeout_s=0)
    statuses = {node: each for node, each in answers.items() if not _stranger(node, each, admin.bank)}
    leaders, clusters = leaders_in(statuses), []

    def state_of(node: Node, leader: NodeId) -> NodeState:
        life = max([node.life, *(each["lives"].get(str(node.id), 0) for each in statuses.values())])
        if node.id in statuses:
            state = _answering(node, life, statuses[node.id], admin.bank)
            if leader and state.role == "candidate":
                note = f"it does not hear its leader, node {leader}; check the network between them"
                return replace(state, role="cut off", votes=False, is_intact=False, lag=None, note=note)
            return state
        note = _stranger(node.id, answers[node.id], admin.bank) if node.id in answers else ""
        note = note or admin.operator(node.id).failure or "it does not answer"
        return NodeState(node.id, node.host, node.port, life, note=note)

    for cluster in topology.clusters:
        leader = leaders.get(cluster.id, 0)
        nodes = [state_of(node, leader) for node in cluster.nodes]
        voters = sum(node.votes for node in nodes)
        state, survives = health_of(len(nodes), voters, leader), max(0, voters - majority(len(nodes)))
        clusters.append(ClusterCondition(cluster.id, state, survives, leader, nodes))
    return Survey(admin.bank, topology, clusters)


def _stranger(node: NodeId, status: Status, bank: str) -> str:
    if bank and status["bank"] not in ("", bank):
        return f"a node of bank {status['bank']} answers at its address"
    return "" if status["node"] == node else f"node {status['node']} answers at its address"


def _answering(node: Node, life: int, status: Status, bank: str) -> NodeState:
    role = status["role"]
    if status["state"] != "up":
        role = status["state"]
    elif status["sealed"]:
        role = "sealed"
    elif not status["formed"] and not bank:
        role = "unformed"
    is_admitted = status["formed"] and not status["shut_out"]
    return NodeState(
        node.id,
        node.host,
        node.port,
        life,
        role,
        votes=is_admitted and votes(status["state"], status["role"]),
        is_intact=is_admitted and not status["learner"],
        lag=status["lag"],
        history=status["history"],
        note=status["note"],
    )
