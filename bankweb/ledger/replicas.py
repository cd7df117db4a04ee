"""The balance of an account on each node, and why nodes differ.

:func:`replicas_of` gives a dict:

``account``, ``cluster``
    the account, and the cluster that owns it now according to the nodes' latest reports.
``home``
    the cluster that owned it initially.
``replicas``
    a dict for each node of ``cluster``, with ``node``, ``state``, ``role``, ``reachable``, ``balance``,
    ``version``, ``applied``, ``epoch`` and ``why``. ``why`` explains why the node differs from the others or
    does not answer; otherwise it is "".
``balance``, ``version``, ``epoch``
    from the leader's replica, or else from the newest replica; None if no node reports the account.
``moving_to``
    the cluster that the account is moving to, or None.
``trouble``
    why the cluster cannot serve the account; "" if it can.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from bankweb.observatory.live import live_feed
from bankweb.orchestration import processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import best_node, cluster_row, node_row
from bankweb.rest.problems import Problem
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, ClusterId, NodeId, majority

NODE_TIMEOUT_S: Final = 2.0
"""The longest wait for a node; after it, the node is shown without a balance."""
_UNREACHABLE: Final = {"reachable": False, "balance": None, "version": None, "applied": None, "epoch": None}
_NO_ANSWER_TEXTS: Final = {
    "killed": "Its process was killed. It catches up once it is started again.",
    "paused": "Its process is paused. It answers once it is resumed.",
}


def home_of(account: AccountId) -> Cluster:
    """The cluster that owned an account initially, before any migration.

    Raises:
        Problem: there is no such account (404).
    """
    home = topology().home(account)
    if home is None:
        detail = f"there is no account {account}; they are 1..{topology().accounts}"
        raise Problem("not_found", detail, "account")
    return home


def owner_of(account: AccountId) -> Cluster:
    """The cluster that owns an account, according to the nodes' latest reports.

    The site's bank client is not used for this, because it learns of a move only when a node refuses a
    request.

    Raises:
        Problem: there is no such account (404).
    """
    home = home_of(account)
    reported = live_feed().state["owners"].get(str(account))
    if reported is None:
        return home
    owner_id = reported[0]
    return topology().cluster_by_id.get(owner_id, home)


async def replicas_of(account: AccountId) -> dict[str, Any]:
    """The balance on each node of its cluster, as the module's docstring describes it.

    Raises:
        Problem: there is no such account (404).
    """
    owner = owner_of(account)
    await processes.refresh()
    # The reports may lack the latest move. In that case no running node of the reported owner has the
    # account, so try the other clusters.
    others = [cluster for cluster in topology().clusters if cluster is not owner]
    replicas: list[dict[str, Any]] = []
    for cluster in (owner, *others):
        rows = list(await asyncio.gather(*(_replica(node, account) for node in cluster.members)))
        replicas = replicas or rows  # the reported owner's rows, in case no cluster has the account
        if any(row["balance"] is not None and row["state"] == "up" for row in rows):
            owner, replicas = cluster, rows
            break
    newest = _newest(replicas)
    for row in replicas:
        row["why"] = _explain_difference(row, newest)
    return {
        "account": account,
        "cluster": owner.id,
        "home": home_of(account).id,
        "replicas": replicas,
        **{name: newest[name] for name in ("balance", "version", "epoch")},
        "moving_to": await _destination(owner.id, account),
        "trouble": _unavailability(owner),
    }


async def _replica(node: NodeId, account: AccountId) -> dict[str, Any]:
    row = node_row(node)
    replica = {"node": node, "state": row["state"], "role": row["role"], **_UNREACHABLE}
    body = None
    if row["state"] != "paused":
        body = await connections().ask(node, "accounts", deadline_s=NODE_TIMEOUT_S, ids=[account])
    if body is not None:
        replica |= {"reachable": True, "applied": body["applied"]}
        for _, balance, version, epoch in body["accounts"]:
            replica |= {"balance": balance, "version": version, "epoch": epoch}
    return replica


def _newest(rows: list[dict[str, Any]]) -> dict[str, Any]:
    """The leader's replica; without a leader, the one with the highest version."""
    with_balance = [row for row in rows if row["balance"] is not None]
    return max(
        with_balance,
        key=lambda row: (row["role"] == "leader" and row["state"] == "up", row["version"], row["applied"]),
        default=dict(_UNREACHABLE),
    )


def _explain_difference(row: dict[str, Any], newest: dict[str, Any]) -> str:
    """Why a replica differs from the newest, or does not answer."""
    if not row["reachable"]:
        reason = node_row(row["node"])["reason"] or "no answer came in time"
        return _NO_ANSWER_TEXTS.get(row["state"]) or f"It does not answer: {reason}."
    if row["role"] == "learner":
        return "It lost its data and is being rebuilt from the others; it does not vote until then."
    if row["balance"] is None:
        return "It does not hold the account (yet, or any more): the account has just moved."
    behind = newest["version"] - row["version"]
    if row["state"] == "failed":
        missed = (
            f"it has missed {_changes_text(behind)} of this account" if behind > 0 else "no change was missed"
        )
        return (
            f"The fault Fail has cut it off from the others; {missed}. Its process still runs and answers"
            " this site, so its balance is known. It catches up once it recovers."
        )
    if behind > 0:
        return (
            f"It is {_changes_text(behind)} behind: it has applied the log up to slot {row['applied']:,}, "
            f"n{newest['node']} up to slot {newest['applied']:,}."
        )
    return ""


def _changes_text(count: int) -> str:
    return "one change" if count == 1 else f"{count:,} changes"


async def _destination(owner: ClusterId, account: AccountId) -> ClusterId | None:
    """The cluster that an account is moving to, or None."""
    try:
        batches = await connections().ask(best_node(owner), "batches", deadline_s=NODE_TIMEOUT_S)
    except Problem:
        return None
    for batch in (batches or {}).get("leaving", ()):
        # "taken": the accounts are being copied. "flipped": the ownership change has been decided.
        if account in batch["accounts"] and batch["phase"] in ("taken", "flipped"):
            return int(batch["to"])
    return None


def _unavailability(cluster: Cluster) -> str:
    row = cluster_row(cluster)
    up = sum(node["state"] == "up" for node in row["nodes"])
    needed = majority(len(cluster.members))
    if up < needed:
        shortage = (
            f"{up} of its {len(cluster.members)} nodes {'is' if up == 1 else 'are'} up, {needed} are needed"
        )
        return (
            f"Cluster {cluster.id} has no majority: {shortage}. "
            "Transfers of this account wait for another node."
        )
    return "" if row["leader"] else f"Cluster {cluster.id} is choosing a leader; transfers wait for it."
