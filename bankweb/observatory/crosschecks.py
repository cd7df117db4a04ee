"""Live checks of two-phase commit, based on the log entries that the clusters' leaders have applied.

``2PC atomic``
    participants have the outcome (committed, aborted) that the coordinator decided. Nodes are queried one
    after the other, so a difference counts only if it occurs twice in a row.
``locks drained``
    no prepared transaction holds its locks for longer than :data:`LOCK_TIME_MAX_S` while all its clusters
    have leaders. If one of the clusters has no majority, holding the locks is correct.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, Final

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import cluster_row
from consensus.protocol.types import ClusterId, NodeId

LOCK_TIME_MAX_S: Final = 15.0
"""The longest acceptable lock time. It exceeds the wait for 2PC votes, even if that includes an election."""
REMEMBERED_MAX: Final = 10_000
"""Maximum number of transaction ids that are remembered, to avoid counting a transaction twice."""
_IDS_PER_QUERY_MAX: Final = 500


def verdict(name: str, detail: str, *, ok: bool = True) -> dict[str, Any]:
    """A ``check`` event without a timestamp."""
    return {"k": "check", "name": name, "ok": ok, "detail": detail}


def leaders() -> dict[ClusterId, NodeId]:
    """The leader of each cluster that has one."""
    rows = [cluster_row(cluster) for cluster in topology().clusters]
    return {row["id"]: row["leader"] for row in rows if row["leader"]}


class Atomic:
    """Compares the outcomes of transactions in their clusters."""

    def __init__(self) -> None:
        self._counted_ids: dict[str, None] = {}
        """An ordered set, oldest first."""
        self._compared_count = 0
        self._previous_mismatches: set[tuple[str, ClusterId]] = set()

    async def look(self) -> dict[str, Any] | None:
        """Run the check and return its event; None until a transaction has been compared."""
        leader_of = leaders()
        # For each coordinator and transaction: the participants, each with its outcome.
        finished: dict[ClusterId, dict[str, list[tuple[ClusterId, dict[str, Any]]]]] = {}
        for cluster, node in leader_of.items():
            # The query "ends" returns the outcomes of transactions that have ended in this cluster.
            for row in (await connections().ask(node, "ends") or {}).get("finished", ()):
                finished.setdefault(row["coordinator"], {}).setdefault(row["tx"], []).append((cluster, row))
        mismatches: dict[tuple[str, ClusterId], str] = {}
        for coordinator, by_tx in finished.items():
            coordinator_node = leader_of.get(coordinator)
            if coordinator_node is None:
                continue
            reply = await connections().ask(coordinator_node, "ends", txs=sorted(by_tx)[:_IDS_PER_QUERY_MAX])
            for decision in (reply or {}).get("known", ()):
                self._count_once(decision["tx"])
                for cluster, row in by_tx[decision["tx"]]:
                    if differs(row, decision):
                        outcome_names = ("aborted", "committed")
                        mismatches[decision["tx"], cluster] = (
                            f"{decision['tx']} {outcome_names[row['commit']]} in cluster {cluster}, "
                            f"{outcome_names[decision['commit']]} in cluster {coordinator}"
                        )
        confirmed = sorted(mismatches.keys() & self._previous_mismatches)
        self._previous_mismatches = set(mismatches)
        if confirmed:
            return verdict("2PC atomic", "; ".join(mismatches[key] for key in confirmed[:3]), ok=False)
        if not self._compared_count:
            return None
        return verdict(
            "2PC atomic", f"{self._compared_count} transactions had the same outcome in all their clusters"
        )

    def _count_once(self, tx: str) -> None:
        if tx in self._counted_ids:
            return
        self._compared_count += 1
        self._counted_ids[tx] = None
        if len(self._counted_ids) > REMEMBERED_MAX:
            del self._counted_ids[next(iter(self._counted_ids))]


def differs(row: dict[str, Any], known: dict[str, Any]) -> bool:
    """Whether a participant's outcome (``row``) contradicts the coordinator's decision (``known``).

    A transaction can be retried, and ``number`` identifies the attempt. A participant may still show the
    abort of an earlier attempt after the coordinator has committed a later one. That is not a contradiction.
    """
    if row["commit"] == known["commit"]:
        return False
    return row["commit"] or known["number"] is None or known["number"] == row["number"]


class Locks:
    """Measures how long transactions hold their locks. ``clock``: monotonic seconds."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._held_since: dict[tuple[ClusterId, str], float] = {}

    async def look(self) -> dict[str, Any] | None:
        """Run the check and return its event; None while no cluster answers."""
        leader_of = leaders()
        now = self._clock()
        # The coordinator of each (cluster, transaction) that holds locks.
        held: dict[tuple[ClusterId, str], ClusterId] = {}
        reply_count = 0
        for cluster, node in leader_of.items():
            reply = await connections().ask(node, "locks")
            if reply is not None:
                reply_count += 1
                held |= {(cluster, lock["tx"]): lock["coordinator"] for lock in reply["locks"]}
        if not reply_count:
            return None
        self._held_since = {key: self._held_since.get(key, now) for key in held}
        blocked = [key for key, coordinator in held.items() if coordinator not in leader_of]
        for key in blocked:
            # Two-phase commit blocks without a majority; the timer restarts when there is one again.
            self._held_since[key] = now
        stuck = sorted(key for key, since in self._held_since.items() if now - since > LOCK_TIME_MAX_S)
        if stuck:
            examples = ", ".join(f"{tx} in cluster {cluster}" for cluster, tx in stuck[:3])
            detail = (
                f"held for more than {LOCK_TIME_MAX_S:g} s although the clusters have leaders: {examples}"
            )
            return verdict("locks drained", detail, ok=False)
        detail = (
            f"{len(held)} held at the moment, each for less than {LOCK_TIME_MAX_S:g} s"
            if held
            else "none is held"
        )
        if blocked:
            detail += f"; {len(blocked)} wait for a coordinator without a leader"
        return verdict("locks drained", detail)
