"""One-time formation of a bank whose nodes are waiting for ``paxos-bank init``.

A node without data cannot determine whether it is new or has lost its disk. If it had lost its disk and voted
like a new node, the cluster could forget a chosen value. So the node waits, and this module starts all nodes
together in three steps:

1. The module checks that every node answers and that none has data, which shows that the bank is new.
2. Every node records durably that it has never voted.
3. Every node starts. A node that misses this command joins as soon as the others contact it. It may vote if
   it has the record from step 2. Otherwise it has lost its disk, and joins as a non-voting learner.

A cluster that is added to a bank is formed in the same way, and joins the bank's current incarnation (the
period since its last reset).

Formation can be interrupted at any point and repeated. A node that has restarted since step 1 refuses step 2,
because it may have lost its disk in between. It detects the restart from the command's ``process`` argument,
which identifies the process that answered in step 1.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from consensus.client.admin_client import AdminClient
from consensus.client.errors import ClientError, OperatorError
from consensus.protocol import topology_hosts
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import NodeId

REPLY_TIMEOUT_S: Final = 10.0


class FormationError(Exception):
    """The bank was not formed; the message says why and what to do."""


async def form(topology: Topology, secret: str) -> bool:
    """Form the bank, or the clusters that were added to it. Returns False if they exist already.

    Raises:
        FormationError: a node does not answer, has another topology, or was restarted during formation; or a
            cluster has lost all its data.
    """
    if not topology.init:
        raise FormationError(
            "the topology has no `init: true`, so its nodes start on their own, with --bootstrap"
        )
    async with AdminClient(topology, secret) as admin:
        replies = await _ask_all(admin, topology, "formation")
        incarnations = [answer["incarnation"] for answer in replies.values() if isinstance(answer, dict)]
        if any(incarnations):
            # The bank exists already, so only clusters that were added to it are formed.
            replies = {
                node: replies[node]
                for cluster in _added_clusters(topology, replies)
                for node in cluster.members
            }
            if not replies:
                return False
        _require_all_replied(topology, replies)
        fingerprint = topology_hosts.fingerprint(topology)
        mismatched = [node for node, answer in replies.items() if answer["members"] != fingerprint]
        if mismatched:
            raise FormationError(
                f"{_node_names(mismatched)} started with another topology; copy the same file to every host "
                "and restart these nodes"
            )
        processes = {node: {"process": answer["process"]} for node, answer in replies.items()}
        _require_all_replied(topology, await _ask_all(admin, topology, "allow_formation", processes))
        form_replies = await _ask_all(
            admin, topology, "form", {node: {"incarnation": max(1, *incarnations)} for node in replies}
        )
        # Fail only if no node has started; the others catch up with those that have (step 3).
        if all(isinstance(answer, str) for answer in form_replies.values()):
            _require_all_replied(topology, form_replies)
    return True


def _added_clusters(topology: Topology, replies: dict[NodeId, Any]) -> list[Cluster]:
    """The clusters that are new to an existing bank: those in which no node is known to have data.

    Raises:
        FormationError: such a cluster owns accounts, so its data is lost.
    """
    with_accounts = {cluster.id for cluster in topology.clusters if not cluster.begins_empty}
    for answer in replies.values():
        if isinstance(answer, dict):
            with_accounts.update(answer["destinations"])  # clusters that accounts have migrated to
    added = []
    for cluster in topology.clusters:
        answers = [replies[node] for node in cluster.members]
        # For each node that replied: whether it waits for formation, and so has no data.
        waiting = [answer["waits"] for answer in answers if isinstance(answer, dict)]
        if not all(waiting):
            continue
        if cluster.id not in with_accounts:
            added.append(cluster)
        elif waiting:  # at least one node replied
            raise FormationError(
                f"the nodes of cluster {cluster.id} have no data, but the bank exists: restore a backup"
            )
    return added


async def _ask_all(
    admin: AdminClient, topology: Topology, name: str, args: dict[NodeId, dict[str, Any]] | None = None
) -> dict[NodeId, Any]:
    """The reply of each node to a command, or a string with the reason why there is none.

    If ``args`` is given, only the nodes in it are asked, each with its arguments.
    """

    async def ask(node: NodeId) -> Any:
        node_args = {} if args is None else args[node]
        try:
            return await admin.call(node, name, timeout_s=REPLY_TIMEOUT_S, **node_args)
        except (OSError, TimeoutError, OperatorError, ClientError) as error:
            return str(error)

    nodes = list(topology.nodes if args is None else args)
    return dict(zip(nodes, await asyncio.gather(*map(ask, nodes)), strict=True))


def _require_all_replied(topology: Topology, answers: dict[NodeId, Any]) -> None:
    missing = {node: answer for node, answer in answers.items() if isinstance(answer, str)}
    if missing:
        node, reason = next(iter(missing.items()))
        raise FormationError(
            f"{_node_names(list(missing))} cannot take part, so nothing was formed. Node {node} on "
            f"{topology.nodes[node].host}: {reason}. Start what is missing and repeat the command"
        )


def _node_names(nodes: list[NodeId]) -> str:
    return f"node{'s' if len(nodes) > 1 else ''} {', '.join(map(str, nodes))}"
