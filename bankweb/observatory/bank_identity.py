"""Detects that the bank's history differs from the one shown on pages, as after restoring a backup.

Restoring an older backup rolls back slots and balances, and an open page would then mix two histories. Within
one history, chosen slots are never lost, so the current leader's last proposed slot is at least the last
chosen one. If it is below a slot that a page has shown as chosen, the history has changed.

The nodes' periodic reports cannot prove this, because a deposed leader keeps reporting as leader for a
moment. So this module requests a fresh status from each node, and trusts only a leader that has a majority.
An *incarnation* is the period between two resets of the bank.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ClusterId, Slot, majority

RESET: Final = "The bank was reset: every account has its initial balance. The display starts over."


class Past(NamedTuple):
    """How far the bank had advanced in the history that pages have shown."""

    incarnation: int
    slots: Mapping[ClusterId, Slot]
    """The last chosen slot of each cluster."""


def past_of(state: dict[str, Any]) -> Past:
    """Extract the :class:`Past` from the displayed state of the live feed."""
    return Past(state["inc"], {row["id"]: row["watermark"] for row in state["clusters"].values()})


def is_behind(status: dict[str, Any], state: dict[str, Any]) -> bool:
    """Whether a report suggests a different history.

    This check is cheap, but it gives false alarms after elections and resets.
    """
    incarnation = int(status.get("incarnation") or 0)
    if incarnation != state["inc"]:
        return 0 < incarnation < state["inc"]
    cluster = state["clusters"].get(str(status.get("cluster")))
    return cluster is not None and _leads(status) and status["proposed"] < cluster["watermark"]


async def change(past: Past) -> str | None:
    """Describe how the bank's history changed; "" if it did not, None while too few nodes answer."""
    clusters = topology().clusters
    statuses_by_cluster = await asyncio.gather(*(_fresh_statuses(cluster) for cluster in clusters))
    newest = max(
        (int(status["incarnation"]) for statuses in statuses_by_cluster for status in statuses), default=0
    )
    if newest > past.incarnation > 0:
        return RESET
    has_majorities = all(
        len(statuses) >= majority(len(cluster.members))
        for cluster, statuses in zip(clusters, statuses_by_cluster, strict=True)
    )
    if newest < past.incarnation:
        if not has_majorities:
            return None
        return _change_message(f"it was in incarnation {past.incarnation} and is now in incarnation {newest}")
    undecided = not has_majorities
    for cluster, statuses in zip(clusters, statuses_by_cluster, strict=True):
        proposed = _last_proposed_slot(
            cluster, [status for status in statuses if status["incarnation"] == newest]
        )
        shown_slot = past.slots.get(cluster.id, 0)
        if proposed is None:
            undecided = True
        elif proposed < shown_slot:
            return _change_message(
                f"cluster {cluster.id} was at slot {shown_slot:,} and is now at slot {proposed:,}"
            )
    return None if undecided else ""


def _change_message(difference: str) -> str:
    return (
        f"The bank has gone back to an earlier state: {difference}. "
        "An older backup was restored, or the bank was recreated. The display starts over."
    )


async def _fresh_statuses(cluster: Cluster) -> list[dict[str, Any]]:
    statuses = await asyncio.gather(*(connections().ask(node, "status") for node in cluster.members))
    return [status for status in statuses if isinstance(status, dict) and status.get("incarnation")]


def _last_proposed_slot(cluster: Cluster, statuses: list[dict[str, Any]]) -> Slot | None:
    """The last slot proposed by a leader that has a majority; None if there is no such leader."""
    for status in statuses:
        with_same_ballot = [other for other in statuses if other["ballot"] == status["ballot"]]
        if _leads(status) and len(with_same_ballot) >= majority(len(cluster.members)):
            return int(status["proposed"])
    return None


def _leads(status: dict[str, Any]) -> bool:
    return status.get("role") == "leader" and status.get("state") == "up"
