"""Detects that the bank's history differs from the one shown on pages, as after restoring a backup.

Restoring an older backup rolls back slots and balances, and an open page would then mix two histories.

Within one history, chosen slots are never lost. So the last slot that the current leader has proposed is
never below the last chosen slot. If that proposed slot is below a slot that a page has shown as chosen, the
history has changed.

The nodes' periodic reports cannot prove such a change, because a deposed leader keeps reporting as leader for
a moment. So this module requests a fresh status from each node, and trusts a leader only if a majority of its
cluster has the same ballot.

A reset of the bank also changes the history. The periods between resets are numbered, and are called
*incarnations* (``inc``).
"""

import asyncio
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, Slot, majority

RESET: Final = "The bank was reset: every account has its initial balance. The display starts over."


class Past(NamedTuple):
    incarnation: int
    slots: Mapping[ClusterId, Slot]
    """The last chosen slot of each cluster."""


def past_of(state: dict[str, Any]) -> Past:
    return Past(state["inc"], {row["id"]: row["watermark"] for row in state["clusters"].values()})


def is_behind(status: dict[str, Any], state: dict[str, Any]) -> bool:
    """Whether a node's reported ``status`` lags behind the displayed ``state``, as it would after a restore.

    This check is cheap, but it gives false alarms after elections and resets.
    """
    incarnation = int(status.get("incarnation") or 0)
    if incarnation != state["inc"]:
        return 0 < incarnation < state["inc"]
    cluster = state["clusters"].get(str(status.get("cluster")))
    return cluster is not None and _is_leader(status) and status["proposed"] < cluster["watermark"]


async def describe_change(past: Past) -> str | None:
    """Compare the bank's current history with ``past``, and return a message that describes the change.

    Returns "" if the history has not changed, and None if too few nodes answer to decide.
    """
    clusters = topology().clusters
    statuses_by_cluster = await asyncio.gather(*(_fresh_statuses(cluster) for cluster in clusters))
    newest_incarnation = max(
        (int(status["incarnation"]) for statuses in statuses_by_cluster for status in statuses), default=0
    )
    if newest_incarnation > past.incarnation > 0:
        return RESET
    has_majorities = all(
        len(statuses) >= majority(len(cluster.members))
        for cluster, statuses in zip(clusters, statuses_by_cluster, strict=True)
    )
    if newest_incarnation < past.incarnation:
        if not has_majorities:
            return None
        return _change_message(
            f"it was in incarnation {past.incarnation} and is now in incarnation {newest_incarnation}"
        )
    is_undecided = not has_majorities
    for cluster, statuses in zip(clusters, statuses_by_cluster, strict=True):
        current_statuses = [status for status in statuses if status["incarnation"] == newest_incarnation]
        proposed_slot = _last_proposed_slot(cluster, current_statuses)
        displayed_slot = past.slots.get(cluster.id, 0)
        if proposed_slot is None:
            is_undecided = True
        elif proposed_slot < displayed_slot:
            return _change_message(
                f"cluster {cluster.id} was at slot {displayed_slot:,} and is now at slot {proposed_slot:,}"
            )
    return None if is_undecided else ""


def _change_message(difference: str) -> str:
    return (
        f"The bank has gone back to an earlier state: {difference}. "
        "An older backup was restored, or the bank was recreated. The display starts over."
    )


async def _fresh_statuses(cluster: Cluster) -> list[dict[str, Any]]:
    statuses = await asyncio.gather(*(connections().ask(node, "status") for node in cluster.members))
    return [status for status in statuses if isinstance(status, dict) and status.get("incarnation")]


def _last_proposed_slot(cluster: Cluster, statuses: list[dict[str, Any]]) -> Slot | None:
    for status in statuses:
        supporters = [other for other in statuses if other["ballot"] == status["ballot"]]
        if _is_leader(status) and len(supporters) >= majority(len(cluster.members)):
            return int(status["proposed"])
    return None


def _is_leader(status: dict[str, Any]) -> bool:
    return status.get("role") == "leader" and status.get("state") == "up"
