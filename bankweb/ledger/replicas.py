"""The balance of an account on each node, and why nodes differ.

:func:`replicas_of` gives a dict:

``account``, ``cluster``
    the cluster that owns it now, by the latest reports.
``home``
    the cluster that owned it at first.
``replicas``
    a dict for each node of ``cluster``: ``node``, ``state``, ``role``, ``reachable``, ``balance``,
    ``version``, ``applied``, ``epoch``, and ``why``: the reason why it differs from the others or does not
    answer, else "".
``balance``, ``version``, ``epoch``
    from the leader's replica, or else from the newest replica; None if no node reports the account.
``moving_to``
    the cluster that it is moving to, or None.
``trouble``
    the reason why its cluster cannot serve it, else "".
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

ASK_S: Final = 2.0
"""The longest wait for a node; after it, the node is shown without a balance."""
_NOTHING: Final = {"reachable": False, "balance": None, "version": None, "applied": None, "epoch": None}
_SILENT: Final = {
    "killed": "Its process was killed. It catches up once it is started again.",
    "paused": "Its process is paused. It answers once it is resumed.",
}


def home_of(account: AccountId) -> Cluster:
    """The cluster that owned an account at first.

    Raises:
        Problem: there is no such account (404).
    """
    home = topology().home(account)
    if home is None:
        detail = f"there is no account {account}; they are 1..{topology().accounts}"
        raise Problem("not_found", detail, "account")
    return home


def owner_of(account: AccountId) -> Cluster:
    """The cluster that owns an account, by the latest reports of the nodes.

    The site's client may have a stale owner: it learns of a move when a node refuses its request.

    Raises:
        Problem: there is no such account (404).
    """
    home = home_of(account)
    known = live_feed().state["owners"].get(str(account))
    return home if known is None else topology().cluster_by_id.get(known[0], home)


async def replicas_of(account: AccountId) -> dict[str, Any]:
    """The balance on each node of its cluster, as the module's docstring describes it.

    Raises:
        Problem: there is no such account (404).
    """
    owner = owner_of(account)
    await processes.refresh()
    # The reports may lack the latest move: then no running node of the old owner has the account.
    others = [cluster for cluster in topology().clusters if cluster is not owner]
    found: list[dict[str, Any]] = []
    for cluster in (owner, *others):
        rows = list(await asyncio.gather(*(_replica(node, account) for node in cluster.members)))
        found = found or rows
        if any(row["balance"] is not None and row["state"] == "up" for row in rows):
            owner, found = cluster, rows
            break
    newest = _newest(found)
    for row in found:
        row["why"] = _why(row, newest)
    return {
        "account": account,
        "cluster": owner.id,
        "home": home_of(account).id,
        "replicas": found,
        **{name: newest[name] for name in ("balance", "version", "epoch")},
        "moving_to": await _destination(owner.id, account),
        "trouble": _trouble(owner),
    }


async def _replica(node: NodeId, account: AccountId) -> dict[str, Any]:
    row = node_row(node)
    found = {"node": node, "state": row["state"], "role": row["role"], **_NOTHING}
    body = None
    if row["state"] != "paused":
        body = await connections().ask(node, "accounts", deadline_s=ASK_S, ids=[account])
    if body is not None:
        found |= {"reachable": True, "applied": body["applied"]}
        for _, balance, version, epoch in body["accounts"]:
            found |= {"balance": balance, "version": version, "epoch": epoch}
    return found


def _newest(rows: list[dict[str, Any]]) -> dict[str, Any]:
    """The leader's replica; without a leader, the one with the highest version."""
    held = [row for row in rows if row["balance"] is not None]
    return max(
        held,
        key=lambda row: (row["role"] == "leader" and row["state"] == "up", row["version"], row["applied"]),
        default=dict(_NOTHING),
    )


def _why(row: dict[str, Any], newest: dict[str, Any]) -> str:
    """Why a replica differs from the newest, or does not answer."""
    if not row["reachable"]:
        reason = node_row(row["node"])["reason"] or "no answer came in time"
        return _SILENT.get(row["state"]) or f"It does not answer: {reason}."
    if row["role"] == "learner":
        return "It lost its data and is being rebuilt from the others; it does not vote until then."
    if row["balance"] is None:
        return "It does not hold the account (yet, or any more): the account has just moved."
    behind = newest["version"] - row["version"]
    if row["state"] == "failed":
        missed = f"it has missed {_changes(behind)} of this account" if behind > 0 else "no change was missed"
        return (
            f"The fault Fail has cut it off from the others; {missed}. Its process still runs and answers"
            " this site, so its balance is known. It catches up once it recovers."
        )
    if behind > 0:
        here, there = f"slot {row['applied']:,}", f"n{newest['node']} up to slot {newest['applied']:,}"
        return f"It is {_changes(behind)} behind: it has applied the log up to {here}, {there}."
    return ""


def _changes(count: int) -> str:
    return "one change" if count == 1 else f"{count:,} changes"


async def _destination(owner: ClusterId, account: AccountId) -> ClusterId | None:
    """The cluster that an account is moving to, or None."""
    try:
        batches = await connections().ask(best_node(owner), "batches", deadline_s=ASK_S)
    except Problem:
        return None
    for batch in (batches or {}).get("leaving", ()):
        if account in batch["accounts"] and batch["phase"] in ("taken", "flipped"):
            return int(batch["to"])
    return None


def _trouble(cluster: Cluster) -> str:
    row = cluster_row(cluster)
    up = sum(node["state"] == "up" for node in row["nodes"])
    needed = majority(len(cluster.members))
    if up < needed:
        there = (
            f"{up} of its {len(cluster.members)} nodes {'is' if up == 1 else 'are'} up, {needed} are needed"
        )
        return (
            f"Cluster {cluster.id} has no majority: {there}. Transfers of this account wait for another node."
        )
    return "" if row["leader"] else f"Cluster {cluster.id} is choosing a leader; transfers wait for it."
