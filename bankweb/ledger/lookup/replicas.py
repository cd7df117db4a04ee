"""The balance of an account on each node, and why nodes differ."""

import asyncio
from typing import Final

from bankweb.ledger.gateway import gateway
from bankweb.ledger.schemas import AccountReplica, AccountReplicas
from bankweb.ledger.undone import lineage
from bankweb.observatory.live import live_feed
from bankweb.orchestration import births, hosts, processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import best_node, cluster_row, node_row
from bankweb.rest.problems import Problem
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, ClusterId, NodeId, majority

NODE_TIMEOUT_S: Final = 2.0
"""The longest wait for a node; after it, the node is shown without a balance."""
_NO_ANSWER_TEXTS: Final = {
    "killed": "Its process was killed. It catches up once it is started again.",
    "paused": "Its process is paused. It answers once it is resumed.",
}


async def require_account(account: AccountId) -> None:
    """Raises a Problem if the bank has no such account (404), or cannot tell now (503)."""
    last_account = await gateway().count_accounts(account)
    if not 1 <= account <= last_account:
        raise Problem("not_found", f"there is no account {account}; they are 1..{last_account}", "account")


async def home_of(account: AccountId) -> ClusterId:
    """The cluster in which an account began, which may be retired by now.

    Raises like :func:`require_account`.
    """
    homes = ShardMap(topology())
    homes.learn_births(births.reported())
    if homes.owner(account) is None:
        await require_account(account)
        homes.learn_births(gateway().births)
    first = homes.first_owner(account) or topology().clusters[0].id
    if first in topology().cluster_by_id or account > homes.last_initial:
        return first
    # A reset gives the range of a retired cluster to its heir, whereas a restore keeps the account's past.
    *restores, began_in = await lineage()
    was_never_reset = bool(restores) and began_in == 1  # a topology file does not say when a cluster retired
    return first if was_never_reset else topology().heir_of(first, before=began_in)


def _owner_of(account: AccountId, home: Cluster) -> Cluster:
    """The cluster that owns an account, according to the nodes' latest reports.

    The site's bank client is not used for this, because it learns of a move only when a node refuses a
    request.
    """
    owner_and_epoch = live_feed().state["owners"].get(str(account))
    if owner_and_epoch is None:
        return home
    owner_id = owner_and_epoch[0]
    return topology().cluster_by_id.get(owner_id, home)


async def replicas_of(account: AccountId) -> AccountReplicas:
    home = await home_of(account)
    owner = _owner_of(account, topology().cluster_by_id[topology().heir_of(home)])
    await processes.refresh()
    # The nodes' reports may not show the account's latest move yet. So if no running node of the reported
    # owner has the account, try the other clusters.
    other_clusters = [cluster for cluster in topology().clusters if cluster is not owner]
    replicas: list[AccountReplica] = []
    for cluster in (owner, *other_clusters):
        cluster_replicas = list(
            await asyncio.gather(*(_fetch_replica(node, account) for node in cluster.members))
        )
        if cluster is owner:
            replicas = cluster_replicas  # the fallback, in case no cluster has the account
        if any(replica.balance is not None and replica.state == "up" for replica in cluster_replicas):
            owner, replicas = cluster, cluster_replicas
            break
    with_balance = [replica for replica in replicas if replica.balance is not None]
    newest = max(with_balance, key=_freshness, default=replicas[0])
    for replica in replicas:
        replica.why = _explain_difference(replica, newest)
    return AccountReplicas(
        account=account,
        cluster=owner.id,
        home=home,
        balance=newest.balance,
        version=newest.version,
        epoch=newest.epoch,
        moving_to=await _fetch_move_destination(owner.id, account),
        trouble=_explain_unavailability(owner),
        replicas=replicas,
    )


async def _fetch_replica(node: NodeId, account: AccountId) -> AccountReplica:
    row, reply = node_row(node), None
    if row.state != "paused":
        reply = await connections().ask(node, "accounts", deadline_s=NODE_TIMEOUT_S, ids=[account])
    # The reply has one entry if the node holds the account. A learner's may be a mere placeholder, and a
    # node that has not reported its role yet may be a learner.
    held = reply["accounts"] if reply and row.role not in ("learner", "") else []
    _, balance, version, epoch = held[-1] if held else [None] * 4
    return AccountReplica(
        node=node,
        state=row.state,
        role=row.role,
        reachable=reply is not None,
        balance=balance,
        version=version,
        applied=None if reply is None else reply["applied"],
        epoch=epoch,
        why="",
    )


def _freshness(replica: AccountReplica) -> tuple[bool, int, int]:
    is_running_leader = replica.role == "leader" and replica.state == "up"
    return is_running_leader, replica.version or 0, replica.applied or 0


def _explain_difference(replica: AccountReplica, newest: AccountReplica) -> str:
    if not replica.reachable:
        reason = node_row(replica.node).reason
        return _NO_ANSWER_TEXTS.get(replica.state) or (
            f"It is down: {reason}." if reason else "It did not answer in time."
        )
    if replica.role == "learner":
        return "It lost its data and is being rebuilt from the others; it does not vote until then."
    if not replica.role:
        return "It has not reported to this site yet."
    if replica.version is None or newest.version is None:
        return "It does not hold the account (yet, or any more): the account has just moved."
    missed_count = newest.version - replica.version
    if replica.state == "failed":  # the injected fault that the site calls "Fail"
        missed_text = "no change was missed"
        if missed_count > 0:
            missed_text = f"it has missed {_changes_text(missed_count)} of this account"
        return (
            f"The fault Fail has cut it off from the others; {missed_text}. Its process still runs"
            " and answers this site, so its balance is known. It catches up once it recovers."
        )
    if missed_count > 0:
        return (
            f"It is {_changes_text(missed_count)} behind: it has applied the log up to slot "
            f"{replica.applied:,}, n{newest.node} up to slot {newest.applied:,}."
        )
    return ""


def _changes_text(count: int) -> str:
    return "one change" if count == 1 else f"{count:,} changes"


async def _fetch_move_destination(owner: ClusterId, account: AccountId) -> ClusterId | None:
    # Accounts move between clusters in batches.
    try:
        batches = await connections().ask(best_node(owner), "batches", deadline_s=NODE_TIMEOUT_S)
    except Problem:
        return None
    for batch in (batches or {}).get("leaving", ()):
        # In the phase "taken", the accounts are being copied. In "flipped", the change of owner is decided.
        if account in batch["accounts"] and batch["phase"] in ("taken", "flipped"):
            return int(batch["to"])
    return None


def _explain_unavailability(cluster: Cluster) -> str:
    cluster_status = cluster_row(cluster)
    up_count = sum(node.state == "up" for node in cluster_status.nodes)
    needed_count = majority(len(cluster.members))
    if up_count < needed_count:
        verb = "is" if up_count == 1 else "are"
        shortage = f"{up_count} of its {len(cluster.members)} nodes {verb} up, {needed_count} are needed"
        return (
            f"Cluster {cluster.id} has no majority: {shortage}. "
            "New transfers of this account are refused until a majority is back."
        )
    voter_count = sum(node.role != "learner" for node in cluster_status.nodes)
    if voter_count < needed_count and not hosts.sealed_nodes().keys().isdisjoint(cluster.members):
        return (
            f"Cluster {cluster.id} has no majority, because a reset or a restore has sealed nodes. If that "
            "command has ended, the site frees them once every node is up."
        )
    if voter_count < needed_count:
        return (
            f"Cluster {cluster.id} has no majority, because too many of its nodes have lost their data. "
            "If they cannot copy it from another node, restore a backup."
        )
    if not cluster_status.leader:
        return (
            f"Cluster {cluster.id} is choosing a leader. "
            "Transfers wait for it, or are refused if no majority is connected."
        )
    return ""
