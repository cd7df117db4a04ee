"""Checks invariants of the bank while a browser is connected. The pages show the results as badges.

``replicas agree``
    At the same slot, all nodes of a cluster have the same state hash.
``Σ balances constant``
    The balances of all accounts, plus the money in flight between clusters, add up to the initial total. The
    check reads a consistent cut, so it is exact even during transfers.
``2PC atomic``
    Each participant has the outcome (committed or aborted) that the coordinator decided. The nodes are not
    queried at the same moment, so a difference counts only if two checks in a row find it.
``locks drained``
    No prepared transaction holds its locks in a cluster for longer than :data:`LOCK_TIME_MAX_S` while that
    cluster and the coordinator have leaders. If either has no majority, holding the locks is correct. Other
    participants do not matter, because the coordinator aborts if their votes do not arrive.
``disks have room``
    See :mod:`bankweb.orchestration.disks`. This check runs every second, and its result is sent only when it
    changes. Pages show the result as a banner.
"""

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from math import inf
from operator import itemgetter
from typing import Any, Final

from cachetools import FIFOCache

from bankweb.orchestration import cuts, disks
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import cluster_row
from bankweb.rest.problems import Problem
from consensus.protocol.types import ClusterId, NodeId
from consensus.trace.transactions import is_convoy

EVERY_S: Final = 5.0
DISKS_EVERY_S: Final = 1.0


async def watch() -> None:
    """Repeat the checks until cancelled; publish each result as a ``check`` event."""
    replicas_check, atomicity_check, locks_check = Replicas(), Atomic(), Locks()
    while True:
        results = [
            await replicas_check.run_check(),
            await balances_constant(),
            await atomicity_check.run_check(),
            await locks_check.run_check(),
        ]
        for event in results:
            if event is not None:
                connections().on_event(event)
        await asyncio.sleep(EVERY_S)


async def watch_disks(disk_watch: disks.Watch) -> None:
    """Send an event whenever a disk fills up or has room again. Runs until cancelled."""
    while True:
        event = await disk_watch.event_if_changed()
        if event is not None:
            connections().on_event(event)
        await asyncio.sleep(DISKS_EVERY_S)


class Replicas:
    """The check ``replicas agree``: compares the state hashes that a cluster's nodes have at the same slot.

    It prefers the hashes in the nodes' periodic reports, which have a new one at most every 1,000 slots. It
    asks a cluster's nodes for their current hashes only if no two of them have newly reported the same slot.
    Under load, current hashes are expensive to compute, and seldom belong to the same slot.
    """

    def __init__(self) -> None:
        self._previous_mismatches: set[int] = set()
        """The clusters in which the previous check found a mismatch."""
        self._reported_slots: dict[NodeId, int] = {}
        """The slot of each node's reported hash at the previous check."""

    def _nodes_to_ask(self) -> list[NodeId]:
        before = self._reported_slots
        slots = self._reported_slots = {
            node: (view.status.get("hash") or {}).get("slot", 0) for node, view in connections().nodes.items()
        }
        nodes: list[NodeId] = []
        for cluster in topology().clusters:
            new_slots = [slots[node] for node in cluster.members if slots[node] > before.get(node, inf)]
            if len(set(new_slots)) == len(new_slots):
                nodes += cluster.members
        return nodes

    async def run_check(self) -> dict[str, Any] | None:
        """Run the check and return its event; None if no cluster has two hashes for the same slot.

        A reset of the bank does not reach all nodes at the same time, so their hashes can differ briefly. A
        mismatch therefore counts only if two checks in a row find it.
        """
        asked = self._nodes_to_ask()
        replies = await asyncio.gather(*(connections().ask(node, "hash") for node in asked))
        current_hashes = dict(zip(asked, replies, strict=True))
        compared_clusters: set[int] = set()
        mismatches: dict[int, str] = {}
        for cluster in topology().clusters:
            # For each (incarnation, slot): the nodes that have each hash.
            hashes_by_slot: dict[tuple[int, int], dict[str, list[int]]] = {}
            for node in cluster.members:
                status = connections().nodes[node].status
                incarnation = int(status.get("incarnation") or 0)
                for hash_entry in (status.get("hash") or {}, current_hashes.get(node) or {}):
                    if hash_entry.get("hash"):
                        key = (incarnation, int(hash_entry["slot"]))
                        hashes_by_slot.setdefault(key, {}).setdefault(hash_entry["hash"], []).append(node)
            for (_, slot), nodes_by_hash in hashes_by_slot.items():
                if any(len(nodes) > 1 for nodes in nodes_by_hash.values()):
                    compared_clusters.add(cluster.id)
                if len(nodes_by_hash) > 1:
                    groups_text = " and ".join(
                        f"nodes {', '.join(map(str, nodes))}" for nodes in nodes_by_hash.values()
                    )
                    mismatches[cluster.id] = f"{groups_text} differ at slot {slot}"
        confirmed_mismatches = [
            text for cluster_id, text in mismatches.items() if cluster_id in self._previous_mismatches
        ]
        self._previous_mismatches = set(mismatches)
        if confirmed_mismatches:
            return verdict("replicas agree", "; ".join(confirmed_mismatches), ok=False)
        if not compared_clusters:
            return None
        return verdict("replicas agree", f"compared in {len(compared_clusters)} clusters")


async def balances_constant() -> dict[str, Any] | None:
    """Check the total of all balances in a consistent cut; None while no cut is possible."""
    expected_total = topology().initial_balance * topology().accounts
    try:
        cut = await cuts.take()
    except Problem:
        return None
    detail = f"cut {cut.number}: all balances add up to {cut.total}"
    if cut.in_flight:
        detail += f", {cut.in_flight} of it in flight"
    if cut.total != expected_total:
        detail += f"; it should be {expected_total}"
    return verdict("Σ balances constant", detail, ok=cut.total == expected_total)


# --- two-phase commit -----------------------------------------------------------------------------

LOCK_TIME_MAX_S: Final = 15.0
"""How long a prepared transaction may hold its locks before the check ``locks drained`` fails.

It is longer than a coordinator waits for votes, even if an election falls into that wait.
"""
REMEMBERED_MAX: Final = 10_000
"""Maximum number of transaction ids that are remembered, to avoid counting a transaction twice."""
_IDS_PER_QUERY_MAX: Final = 500
_EXAMPLES_MAX: Final = 3


def verdict(name: str, detail: str, *, ok: bool = True) -> dict[str, Any]:
    return {"k": "check", "name": name, "ok": ok, "detail": detail}


def leaders() -> dict[ClusterId, NodeId]:
    rows = [cluster_row(cluster) for cluster in topology().clusters]
    return {row.id: row.leader for row in rows if row.leader}


class Atomic:
    def __init__(self) -> None:
        self._counted_ids: FIFOCache[str, None] = FIFOCache(REMEMBERED_MAX)
        """The ids of the latest transactions that the check has compared, so that none is counted twice."""
        self._compared_count = 0
        self._previous_mismatches: set[tuple[str, ClusterId]] = set()

    async def run_check(self) -> dict[str, Any] | None:
        leader_by_cluster = leaders()
        # For each coordinator and transaction: the participants, each with its outcome.
        participant_outcomes: dict[ClusterId, dict[str, list[tuple[ClusterId, dict[str, Any]]]]] = {}
        for cluster, node in leader_by_cluster.items():
            # The query "ends" lists under "finished" the outcomes that this cluster has as a participant.
            reply = await connections().ask(node, "ends")
            for outcome in with_next_convoys((reply or {}).get("finished", ())):
                outcomes_by_tx = participant_outcomes.setdefault(outcome["coordinator"], {})
                outcomes_by_tx.setdefault(outcome["tx"], []).append((cluster, outcome))
        mismatches: dict[tuple[str, ClusterId], str] = {}
        for coordinator, outcomes_by_tx in participant_outcomes.items():
            coordinator_node = leader_by_cluster.get(coordinator)
            if coordinator_node is None:
                continue
            # Given transaction ids, the same query lists under "known" the coordinator's decisions on them.
            tx_ids = sorted(outcomes_by_tx)[:_IDS_PER_QUERY_MAX]
            reply = await connections().ask(coordinator_node, "ends", txs=tx_ids)
            for decision in (reply or {}).get("known", ()):
                self._count_once(decision["tx"])
                for cluster, outcome in outcomes_by_tx[decision["tx"]]:
                    if differs(outcome, decision, cluster):
                        outcome_names = {False: "aborted", True: "committed"}
                        mismatches[decision["tx"], cluster] = (
                            f"{decision['tx']} {outcome_names[outcome['commit']]} in cluster {cluster}, "
                            f"{outcome_names[decision['commit']]} in cluster {coordinator}"
                        )
        confirmed_keys = sorted(mismatches.keys() & self._previous_mismatches)
        self._previous_mismatches = set(mismatches)
        if confirmed_keys:
            return verdict(
                "2PC atomic", "; ".join(mismatches[key] for key in confirmed_keys[:_EXAMPLES_MAX]), ok=False
            )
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


def with_next_convoys(outcomes: Sequence[dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """Add the field ``next_convoy`` to each of a participant's outcomes, for :func:`differs`.

    The field is the attempt number of the first later convoy that committed under the same coordinator, or
    None. It matters because an aborted transaction may have run again, and committed, in that convoy.
    """
    next_convoys: dict[ClusterId, int] = {}
    for row in sorted(outcomes, key=itemgetter("number"), reverse=True):
        yield row | {"next_convoy": next_convoys.get(row["coordinator"])}
        if row["commit"] and is_convoy(row["tx"]):
            next_convoys[row["coordinator"]] = row["number"]


def differs(row: dict[str, Any], known: dict[str, Any], cluster: ClusterId) -> bool:
    """Whether the outcome in ``cluster`` (``row``) contradicts the coordinator's decision (``known``).

    A transaction can be retried, and ``number`` identifies the attempt. A participant may still show the
    abort of an earlier attempt after the coordinator has committed a later one. That is not a contradiction.

    The coordinator's ``number`` is None once all participants have acknowledged its decision. From then on,
    an abort contradicts a commit only if the committed attempt was prepared in ``cluster``; after an account
    has moved, its former owner may know only an aborted attempt. It is no contradiction either if a convoy
    began between the abort and the commit's ``slot``, because the transaction may have run again in that
    convoy, whose members a participant does not know.
    """
    if row["commit"] == known["commit"]:
        return False
    if known["number"] is None:
        may_have_run_again = (convoy := row.get("next_convoy")) is not None and convoy < known["slot"]
        return row["commit"] or (cluster in known["prepared_in"] and not may_have_run_again)
    return row["commit"] or known["number"] == row["number"]


class Locks:
    """The check ``locks drained``: measures how long transactions hold their locks.

    ``clock`` returns a monotonic time in seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._held_since: dict[tuple[ClusterId, str], float] = {}

    async def run_check(self) -> dict[str, Any] | None:
        leader_by_cluster = leaders()
        now = self._clock()
        # A holder is a pair (cluster, transaction): the transaction holds locks in that cluster.
        coordinator_by_holder: dict[tuple[ClusterId, str], ClusterId] = {}
        reply_count = 0
        for cluster, node in leader_by_cluster.items():
            reply = await connections().ask(node, "locks")
            if reply is not None:
                reply_count += 1
                coordinator_by_holder |= {
                    (cluster, lock["tx"]): lock["coordinator"] for lock in reply["locks"]
                }
        if not reply_count:
            return None
        self._held_since = {holder: self._held_since.get(holder, now) for holder in coordinator_by_holder}
        blocked_holders = [
            holder
            for holder, coordinator in coordinator_by_holder.items()
            if coordinator not in leader_by_cluster
        ]
        for holder in blocked_holders:
            # Two-phase commit blocks while the coordinator has no leader, so that time does not count.
            self._held_since[holder] = now
        stuck_holders = sorted(
            holder for holder, since in self._held_since.items() if now - since > LOCK_TIME_MAX_S
        )
        if stuck_holders:
            examples = ", ".join(
                f"{tx} in cluster {cluster}" for cluster, tx in stuck_holders[:_EXAMPLES_MAX]
            )
            detail = (
                f"held for more than {LOCK_TIME_MAX_S:g} s although the clusters have leaders: {examples}"
            )
            return verdict("locks drained", detail, ok=False)
        detail = (
            f"{len(coordinator_by_holder)} held at the moment, each for less than {LOCK_TIME_MAX_S:g} s"
            if coordinator_by_holder
            else "none is held"
        )
        if blocked_holders:
            detail += f"; {len(blocked_holders)} wait for a coordinator without a leader"
        return verdict("locks drained", detail)
