"""Checks transactions across clusters, using the entries that their leaders have applied.

``2PC atomic``
    participants have the outcome (committed, aborted) that the coordinator decided. Nodes are queried one
    after the other, so a difference counts only if it occurs twice in a row.
``locks drained``
    no prepared transaction holds its locks for longer than :data:`HELD_S` while all its clusters have
    leaders. If one of them has no majority, the locks must stay.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, Final

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import cluster_row
from consensus.protocol.types import ClusterId, NodeId

HELD_S: Final = 15.0
"""Longer than a transaction waits for its votes, even with a new election."""
REMEMBERED_MAX: Final = 10_000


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
        self._compared: dict[str, None] = {}
        self._count = 0
        self._differed: set[tuple[str, ClusterId]] = set()

    async def look(self) -> dict[str, Any] | None:
        """The result; None until transactions could be compared."""
        leading = leaders()
        ends: dict[ClusterId, dict[str, list[tuple[ClusterId, dict[str, Any]]]]] = {}
        for cluster, node in leading.items():
            for row in (await connections().ask(node, "ends") or {}).get("finished", ()):
                ends.setdefault(row["coordinator"], {}).setdefault(row["tx"], []).append((cluster, row))
        differ: dict[tuple[str, ClusterId], str] = {}
        for coordinator, by_tx in ends.items():
            asked = leading.get(coordinator)
            reply = None if asked is None else await connections().ask(asked, "ends", txs=sorted(by_tx)[:500])
            for known in (reply or {}).get("known", ()):
                self._note(known["tx"])
                for cluster, row in by_tx[known["tx"]]:
                    if differs(row, known):
                        words = ("aborted", "committed")
                        differ[known["tx"], cluster] = (
                            f"{known['tx']} {words[row['commit']]} in cluster {cluster}, "
                            f"{words[known['commit']]} in cluster {coordinator}"
                        )
        lasting = sorted(differ.keys() & self._differed)
        self._differed = set(differ)
        if lasting:
            return verdict("2PC atomic", "; ".join(differ[key] for key in lasting[:3]), ok=False)
        if not self._count:
            return None
        return verdict("2PC atomic", f"{self._count} transactions ended alike in all their clusters")

    def _note(self, tx: str) -> None:
        if tx in self._compared:
            return
        self._count += 1
        self._compared[tx] = None
        if len(self._compared) > REMEMBERED_MAX:
            del self._compared[next(iter(self._compared))]


def differs(row: dict[str, Any], known: dict[str, Any]) -> bool:
    """Whether a participant's outcome of a transaction contradicts its coordinator's.

    An abort of an earlier attempt does not contradict the commit of a later one that is still under way.
    """
    if row["commit"] == known["commit"]:
        return False
    return row["commit"] or known["number"] is None or known["number"] == row["number"]


class Locks:
    """Measures how long transactions hold their locks. ``clock``: monotonic seconds."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._since: dict[tuple[ClusterId, str], float] = {}

    async def look(self) -> dict[str, Any] | None:
        """The result; None while no cluster answers."""
        leading = leaders()
        now = self._clock()
        held: dict[tuple[ClusterId, str], ClusterId] = {}
        asked = 0
        for cluster, node in leading.items():
            reply = await connections().ask(node, "locks")
            if reply is not None:
                asked += 1
                held |= {(cluster, lock["tx"]): lock["coordinator"] for lock in reply["locks"]}
        if not asked:
            return None
        self._since = {key: self._since.get(key, now) for key in held}
        waits = [key for key, coordinator in held.items() if coordinator not in leading]
        for key in waits:
            # Two-phase commit blocks without a majority; the timer restarts when there is one again.
            self._since[key] = now
        stuck = sorted(key for key, since in self._since.items() if now - since > HELD_S)
        if stuck:
            examples = ", ".join(f"{tx} in cluster {cluster}" for cluster, tx in stuck[:3])
            detail = f"held for more than {HELD_S:g} s with all clusters led: {examples}"
            return verdict("locks drained", detail, ok=False)
        detail = (
            f"{len(held)} held at the moment, each for less than {HELD_S:g} s" if held else "none is held"
        )
        if waits:
            detail += f"; {len(waits)} wait for a coordinator without a leader"
        return verdict("locks drained", detail)
