"""Adds up the money of a running bank from a *cut*: a consistent snapshot across all clusters.

Cuts are numbered. For cut k, each leader logs the entry AUDIT(k). Every replica that applies it stores a
report of its money (:mod:`consensus.core.bank.audit`). If a cluster misses the command, it takes the cut when
it first receives a message from a cluster that has taken it, as in the Chandy-Lamport algorithm.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from consensus.client.admin_client import Ask
from consensus.core.bank import audit
from consensus.core.bank.audit import AuditReport
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId

CUT_TIMEOUT_S: Final = 5.0
POLL_S: Final = 0.01
ATTEMPTS_MAX: Final = 5
ROWS_PER_REQUEST: Final = 2_500
"""The number of accounts that are read from a node in one request."""


class CutError(Exception):
    """No cut could be taken; the text says why."""


class AccountRow(NamedTuple):
    """An account at the cut."""

    id: AccountId
    cluster: ClusterId
    balance: int
    version: int


class BankCut(NamedTuple):
    """The result of one cut.

    Attributes:
        incarnation: identifies the period between two resets of the bank in which the cut was taken.
        total: all money in the bank.
        in_flight: the part of ``total`` that was moving between clusters.
        reports: the report of each cluster.
        accounts: all accounts, if they were requested.
    """

    number: int
    incarnation: int
    total: int
    in_flight: int
    reports: list[AuditReport]
    accounts: list[AccountRow] | None


class _AttemptFailed(Exception):
    """This attempt has failed: a later cut has replaced it, or the bank was reset."""


class _NodeReport(NamedTuple):
    incarnation: int
    report: AuditReport
    node: NodeId
    cluster_count: int
    """The number of clusters in the node's topology; 0 if the node is too old to report it."""


async def take_cut(
    topology: Topology,
    ask: Ask,
    nodes: Callable[[Cluster], Sequence[NodeId]],
    *,
    accounts: bool = False,
    before: Callable[[int], Awaitable[None]] | None = None,
    timeout_s: float = CUT_TIMEOUT_S,
) -> BankCut:
    """Make a new cut, and count the money.

    Args:
        topology: the bank.
        ask: sends a command to a node.
        nodes: returns the reachable nodes of a cluster, the likely leader first. Called for each attempt.
        accounts: whether to read all accounts, too.
        before: called with the number of the cut before any cluster makes it.
        timeout_s: limit for the whole call.

    Raises:
        CutError: the cut timed out, every attempt was superseded by another cut or a reset, or
            ``topology`` lacks a cluster of the bank.
    """
    clusters = [cluster for cluster in topology.clusters if cluster.nodes]
    missing = [cluster.id for cluster in clusters]
    try:
        async with asyncio.timeout(timeout_s):
            for _ in range(ATTEMPTS_MAX):
                try:
                    return await _attempt(clusters, ask, nodes, accounts, before, missing)
                except _AttemptFailed:
                    await asyncio.sleep(POLL_S)
    except TimeoutError:
        missing_text = ", ".join(map(str, missing))
        raise CutError(f"no cut within {timeout_s:g} s: no answer from cluster {missing_text}") from None
    raise CutError(f"{ATTEMPTS_MAX} cuts were replaced by others or by resets")


async def _attempt(
    clusters: list[Cluster],
    ask: Ask,
    nodes_of: Callable[[Cluster], Sequence[NodeId]],
    with_accounts: bool,
    before_cut: Callable[[int], Awaitable[None]] | None,
    missing: list[ClusterId],
) -> BankCut:
    """Try once to take a cut.

    ``missing`` is updated in place to list the clusters that have not answered, for the caller's timeout
    message.
    """
    missing[:] = [cluster.id for cluster in clusters]
    last_numbers = await asyncio.gather(
        *(_last_cut_number(cluster, ask, nodes_of, missing) for cluster in clusters)
    )
    number = 1 + max(last_numbers)
    if before_cut is not None:
        await before_cut(number)
    missing[:] = [cluster.id for cluster in clusters]
    node_reports = await asyncio.gather(
        *(_cut_cluster(cluster, number, ask, nodes_of, missing) for cluster in clusters)
    )
    cluster_count = max(node_report.cluster_count for node_report in node_reports)
    if cluster_count > len(clusters):
        raise CutError(
            f"the bank has grown to {cluster_count} clusters, and this topology has {len(clusters)}; "
            "start again with the new topology file"
        )
    by_cluster = dict(zip((cluster.id for cluster in clusters), node_reports, strict=True))
    incarnations = {node_report.incarnation for node_report in node_reports}
    if len(incarnations) != 1:
        raise _AttemptFailed
    incarnation = incarnations.pop()
    reports = [node_report.report for node_report in node_reports]
    rows = await _read_accounts(number, incarnation, by_cluster, ask) if with_accounts else None
    total, in_flight = audit.total(reports)
    return BankCut(number, incarnation, total, in_flight, reports, rows)


async def _last_cut_number(
    cluster: Cluster, ask: Ask, nodes_of: Callable[[Cluster], Sequence[NodeId]], missing: list[ClusterId]
) -> int:
    """The number of the last cut that one of the cluster's nodes has applied."""
    while True:
        for node in nodes_of(cluster):
            body = await ask(node, "audit", number=1)  # any number will do: only "last" is used
            if body is not None:
                missing.remove(cluster.id)
                return int(body["last"])
        await asyncio.sleep(POLL_S)


async def _cut_cluster(
    cluster: Cluster,
    number: int,
    ask: Ask,
    nodes_of: Callable[[Cluster], Sequence[NodeId]],
    missing: list[ClusterId],
) -> _NodeReport:
    """Start the cut in one cluster and wait for its report.

    The command is sent to all nodes because the leader may be unknown. Only the leader acts on it.
    """
    while True:
        asked = list(nodes_of(cluster))
        await asyncio.gather(*(ask(node, "cut", number=number) for node in asked))
        for node in asked:
            body = await ask(node, "audit", number=number)
            if body is None:
                continue
            if body["report"] is not None:
                missing.remove(cluster.id)
                report = audit.from_document(body["report"])
                return _NodeReport(int(body["incarnation"]), report, node, body.get("clusters", 0))
            if body["last"] > number:
                raise _AttemptFailed
        await asyncio.sleep(POLL_S)


async def _read_accounts(
    number: int, incarnation: int, by_cluster: Mapping[ClusterId, _NodeReport], ask: Ask
) -> list[AccountRow]:
    """All accounts at the cut, sorted by id. A migrating account counts for its new cluster."""
    reports = [node_report.report for node_report in by_cluster.values()]
    committed = audit.commits(reports)
    parts = await asyncio.gather(
        *(_read_cluster_rows(number, incarnation, node_report, ask) for node_report in by_cluster.values())
    )
    return sorted(
        AccountRow(account, cluster, balance, version)
        for (cluster, node_report), (rows, arriving) in zip(by_cluster.items(), parts, strict=True)
        for account, balance, version in (
            *audit.counted(rows, node_report.report, committed),
            *audit.under_way(arriving, cluster, reports),
        )
    )


async def _read_cluster_rows(
    number: int, incarnation: int, node_report: _NodeReport, ask: Ask
) -> tuple[list[list[Any]], list[list[int]]]:
    """One cluster's account rows at the cut, and the accounts that were migrating to that cluster."""
    rows: list[list[Any]] = []
    arriving: list[list[int]] = []
    after: int | None = 0
    while after is not None:
        body = await ask(node_report.node, "cut_accounts", number=number, after=after, limit=ROWS_PER_REQUEST)
        if body is None or body["accounts"] is None or body["incarnation"] != incarnation:
            raise _AttemptFailed
        rows += body["accounts"]
        arriving += body["arriving"]
        after = body["next"]
    return rows, arriving
