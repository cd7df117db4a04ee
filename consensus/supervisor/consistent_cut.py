"""Adds up the money of a running bank from a *cut*: a consistent snapshot across all clusters.

Cuts are numbered. To take cut k, this module sends a command to every cluster, whose leader then logs the
entry AUDIT(k). Every replica that applies this entry stores a report of its cluster's money
(:mod:`consensus.core.bank.audit`). This module collects one report per cluster, and adds up the reports.

A cluster that misses the command still takes the cut, as soon as it receives a message from a cluster that
has taken it. This is the Chandy-Lamport algorithm.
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
    """A counter that grows with each committed change to the account."""


class BankCut(NamedTuple):
    """The result of one cut.

    Attributes:
        number: the number of the cut.
        incarnation: the bank's incarnation at the cut. Every reset of the bank starts a new incarnation.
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
    """This attempt has failed: a later cut has replaced its cut, or the bank was reset."""


class _NodeReport(NamedTuple):
    """A cluster's report of a cut, with details about the node that sent it."""

    incarnation: int
    report: AuditReport
    node: NodeId
    cluster_count: int
    """The number of clusters in the node's topology; 0 if the node's version is too old to send it."""


async def take_cut(
    topology: Topology,
    ask: Ask,
    nodes: Callable[[Cluster], Sequence[NodeId]],
    *,
    accounts: bool = False,
    before: Callable[[int], Awaitable[None]] | None = None,
    timeout_s: float = CUT_TIMEOUT_S,
) -> BankCut:
    """Take a new cut, and count the money.

    Args:
        topology: the bank's clusters and nodes.
        ask: sends a command to a node, and returns the body of the reply, or None if no reply came.
        nodes: returns the reachable nodes of a cluster, the likely leader first. Called for each attempt.
        accounts: whether to read all accounts, too.
        before: called with the number of the cut before any cluster takes it.
        timeout_s: the time limit for the whole call.

    Raises:
        CutError: the cut timed out, every attempt was superseded by another cut or a reset, or
            ``topology`` lacks a cluster of the bank.
    """
    clusters = [cluster for cluster in topology.clusters if cluster.nodes]
    pending_clusters = [cluster.id for cluster in clusters]
    try:
        async with asyncio.timeout(timeout_s):
            for _ in range(ATTEMPTS_MAX):
                try:
                    return await _attempt_cut(clusters, ask, nodes, accounts, before, pending_clusters)
                except _AttemptFailed:
                    await asyncio.sleep(POLL_S)
    except TimeoutError:
        pending_text = ", ".join(map(str, pending_clusters))
        raise CutError(f"no cut within {timeout_s:g} s: no answer from cluster {pending_text}") from None
    raise CutError(f"{ATTEMPTS_MAX} cuts were replaced by others or by resets")


async def _attempt_cut(
    clusters: list[Cluster],
    ask: Ask,
    nodes_of: Callable[[Cluster], Sequence[NodeId]],
    with_accounts: bool,
    before_cut: Callable[[int], Awaitable[None]] | None,
    pending_clusters: list[ClusterId],
) -> BankCut:
    """Try once to take a cut.

    ``pending_clusters`` is updated in place, so that it always lists the clusters that have not answered yet.
    After a timeout, the caller names these clusters in its error message.
    """
    pending_clusters[:] = [cluster.id for cluster in clusters]
    last_cut_numbers = await asyncio.gather(
        *(_last_cut_number(cluster, ask, nodes_of, pending_clusters) for cluster in clusters)
    )
    cut_number = 1 + max(last_cut_numbers)
    if before_cut is not None:
        await before_cut(cut_number)
    pending_clusters[:] = [cluster.id for cluster in clusters]
    node_reports = await asyncio.gather(
        *(_take_cluster_cut(cluster, cut_number, ask, nodes_of, pending_clusters) for cluster in clusters)
    )
    cluster_count = max(node_report.cluster_count for node_report in node_reports)
    if cluster_count > len(clusters):
        raise CutError(
            f"the bank has grown to {cluster_count} clusters, and this topology has {len(clusters)}; "
            "start again with the new topology file"
        )
    report_by_cluster = dict(zip((cluster.id for cluster in clusters), node_reports, strict=True))
    incarnations = {node_report.incarnation for node_report in node_reports}
    if len(incarnations) != 1:
        raise _AttemptFailed  # the bank was reset during the cut
    incarnation = incarnations.pop()
    reports = [node_report.report for node_report in node_reports]
    rows = await _read_accounts(cut_number, incarnation, report_by_cluster, ask) if with_accounts else None
    total, in_flight = audit.total(reports)
    return BankCut(cut_number, incarnation, total, in_flight, reports, rows)


async def _last_cut_number(
    cluster: Cluster,
    ask: Ask,
    nodes_of: Callable[[Cluster], Sequence[NodeId]],
    pending_clusters: list[ClusterId],
) -> int:
    """The number of the last cut that one of the cluster's nodes has applied."""
    while True:
        for node in nodes_of(cluster):
            # Any cut number will do, because every reply gives the node's latest cut in "last".
            body = await ask(node, "audit", number=1)
            if body is not None:
                pending_clusters.remove(cluster.id)
                return int(body["last"])
        await asyncio.sleep(POLL_S)


async def _take_cluster_cut(
    cluster: Cluster,
    cut_number: int,
    ask: Ask,
    nodes_of: Callable[[Cluster], Sequence[NodeId]],
    pending_clusters: list[ClusterId],
) -> _NodeReport:
    """Start the cut in one cluster and wait for its report.

    The command is sent to all nodes because the leader may be unknown. Only the leader acts on it.
    """
    while True:
        reachable_nodes = list(nodes_of(cluster))
        await asyncio.gather(*(ask(node, "cut", number=cut_number) for node in reachable_nodes))
        for node in reachable_nodes:
            body = await ask(node, "audit", number=cut_number)
            if body is None:
                continue
            if body["report"] is not None:
                pending_clusters.remove(cluster.id)
                report = audit.from_document(body["report"])
                return _NodeReport(int(body["incarnation"]), report, node, body.get("clusters", 0))
            if body["last"] > cut_number:
                raise _AttemptFailed  # the node has discarded the report, and is at a later cut
        await asyncio.sleep(POLL_S)


async def _read_accounts(
    cut_number: int, incarnation: int, report_by_cluster: Mapping[ClusterId, _NodeReport], ask: Ask
) -> list[AccountRow]:
    """All accounts at the cut, sorted by id. An account in flight is listed under its destination."""
    node_reports = report_by_cluster.values()
    reports = [node_report.report for node_report in node_reports]
    committed_txs = audit.commits(reports)
    cluster_rows = await asyncio.gather(
        *(_read_cluster_rows(cut_number, incarnation, node_report, ask) for node_report in node_reports)
    )
    accounts: list[AccountRow] = []
    for cluster_id, (owned_rows, arriving_rows) in zip(report_by_cluster, cluster_rows, strict=True):
        owned_accounts = audit.audited_accounts(
            owned_rows, report_by_cluster[cluster_id].report, committed_txs
        )
        in_flight_accounts = audit.accounts_in_flight(arriving_rows, cluster_id, reports)
        for account_id, balance, version in (*owned_accounts, *in_flight_accounts):
            accounts.append(AccountRow(account_id, cluster_id, balance, version))
    return sorted(accounts)


async def _read_cluster_rows(
    cut_number: int, incarnation: int, node_report: _NodeReport, ask: Ask
) -> tuple[list[list[Any]], list[list[int]]]:
    """Read the accounts that a cluster owned at the cut, and those that were migrating to it."""
    owned_rows: list[list[Any]] = []
    arriving_rows: list[list[int]] = []
    after_account: int | None = 0  # the next page starts after this account; None after the last page
    while after_account is not None:
        body = await ask(
            node_report.node, "cut_accounts", number=cut_number, after=after_account, limit=ROWS_PER_REQUEST
        )
        if body is None or body["accounts"] is None or body["incarnation"] != incarnation:
            raise _AttemptFailed
        owned_rows += body["accounts"]
        arriving_rows += body["arriving"]
        after_account = body["next"]
    return owned_rows, arriving_rows
