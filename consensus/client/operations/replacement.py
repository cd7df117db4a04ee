"""Judges whether a bank can spare the disks of some nodes.

A replacement evicts its node for good, and begins empty. It can vote only after a majority of voters has
answered it, and it gets only the history that its peers have.
"""

from collections.abc import Collection

import msgspec

from consensus.client.admin_client import AdminClient
from consensus.client.history import check_files
from consensus.client.operations.survey import TIMEOUT_S, ClusterCondition, Survey
from consensus.history.holdings import Holdings, Span, common, widest, without
from consensus.protocol.types import ClusterId, NodeId
from consensus.wording import numbered


async def refusal(admin: AdminClient, bank: Survey, leaving: Collection[NodeId]) -> str:
    """Why the nodes ``leaving`` must not be replaced together; "" if they can be."""
    if bank.is_silent:
        return "no node of the bank answers"
    if retired := [node for each in bank.topology.retired for node in each.members if node in leaving]:
        return f"the cluster of node {retired[0]} has retired"
    if reason := lack_of_voters(bank, leaving):
        return f"{reason}, and would stop for good"
    await check_files(admin)
    for cluster in bank.clusters_of(leaving):
        if reason := await _loss_of_history(admin, bank, cluster, leaving):
            return reason
    return ""


def lack_of_voters(bank: Survey, leaving: Collection[NodeId]) -> str:
    """Which cluster cannot do without those of its nodes that are ``leaving``, in words; "" if all can."""
    for cluster in bank.clusters_of(leaving):
        if not cluster.has_majority(without=leaving):
            named = numbered("node", (node.id for node in cluster.nodes if node.id in leaving))
            unfit = [node for node in cluster.nodes if node.id not in leaving and not node.is_intact]
            details = "".join(f" (node {node.id}: {node.role})" for node in unfit)
            return f"cluster {cluster.id} has no majority of voters without {named}{details}"
    return ""


async def _loss_of_history(
    admin: AdminClient, bank: Survey, cluster: ClusterCondition, leaving: Collection[NodeId]
) -> str:
    topology = bank.topology
    answering = [node for node in cluster.nodes if node.history is not None]
    is_filling = any(node.history and node.history["filling"] for node in answering if node.id not in leaving)
    for own in (each.id for each in topology.listed if topology.heir_of(each.id) == cluster.id):
        held = {node.id: await _holdings(admin, node.id, own) for node in answering}
        staying = [each for node, each in held.items() if each and node not in leaving]
        dropped = widest(*(each.excuses for each in staying))
        dropped.pop("lost", 0)
        kept = Span(max(dropped.values(), default=0) + 1, max((each.applied for each in staying), default=0))
        gaps = without(kept, [span for each in staying for span in each.spans])
        for node in (each.id for each in cluster.nodes if each.id in leaving):
            if (holdings := held.get(node)) and common(gaps, holdings.spans):
                return f"node {node} has the last copy of some history of cluster {own}; wait for its peers"
            if not holdings and gaps and is_filling:
                return f"node {node} may have the last copy of some history of cluster {own}; start it"
    return ""


async def _holdings(admin: AdminClient, node: NodeId, cluster: ClusterId) -> Holdings | None:
    source = {"bank": None, "incarnation": admin.operator(node).answered_in, "cluster": cluster}
    reply = await admin.ask_one(node, "history_holdings", timeout_s=TIMEOUT_S, **source)
    return reply and msgspec.convert(reply, Holdings)
