"""Adds up the money of a running bank from a *cut*: a consistent snapshot across all clusters.

Cuts are numbered. To take cut k, this module sends a command to every cluster, whose leader then logs the
entry AUDIT(k). Every replica that applies this entry stores a report of its cluster's money
(:mod:`consensus.core.bank.audit`). This module collects one report per cluster, and adds up the reports.

A cluster that misses the command still takes the cut, as soon as it receives a message from a cluster that
has taken it. This is the Chandy-Lamport algorithm.

A cut is new only if its number is. A member that lags, or a deposed leader, would name too low a number, and
an old cut would pass for the new one. So the number comes from leaders that a majority still follows.
"""

import asyncio
import math
import time
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from typing import Any, Final, NamedTuple

from consensus.client.admin_client import Ask, Status
from consensus.core.bank import audit
from consensus.core.bank.audit import AuditReport
from consensus.protocol.births import births_in
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId, majority
from consensus.wording import numbered

CUT_TIMEOUT_S: Final = 5.0
POLL_S: Final = 0.01
ATTEMPTS_MAX: Final = 5
ACCOUNTS_PER_SECOND: Final = 30_000
"""The number of accounts for which the time limit of a consistent snapshot grows by one second.

A larger bank needs longer because each node copies its accounts for the snapshot.
"""
ROWS_PER_REQUEST: Final = 2_500


class CutError(Exception):
    """No cut could be taken; the text says why."""


class AccountRow(NamedTuple):
    id: AccountId
    cluster: ClusterId
    balance: int
    version: int


class BankCut(NamedTuple):
    """The result of one cut.

    Attributes:
        total: all money in the bank.
        in_flight: the part of ``total`` that was moving between clusters.
        accounts: all accounts, if they were requested.
    """

    number: int
    incarnation: int
    total: int
    in_flight: int
    reports: list[AuditReport]
    accounts: list[AccountRow] | None


class _AttemptFailed(Exception):
    """This attempt has failed: a later cut has replaced its cut, a cluster has retired, or a reset came."""


class _NodeReport(NamedTuple):
    incarnation: int
    report: AuditReport
    node: NodeId


class _LastCut(NamedTuple):
    """The number of a cluster's latest cut, and what else its leader reports with it.

    A majority has confirmed that this node is still the leader.
    """

    incarnation: int
    number: int
    opened: int
    """How many accounts the cluster knows to have been opened."""
    serving: list[ClusterId]
    is_retired: bool
    """Whether the cluster has flipped its last batch."""


async def take_cut(
    topology: Topology,
    ask: Ask,
    nodes: Callable[[Cluster], Sequence[NodeId]],
    *,
    accounts: bool = False,
    receive: Callable[[AsyncIterator[list[AccountRow]]], Awaitable[None]] | None = None,
    before: Callable[[int], Awaitable[None]] | None = None,
    timeout_s: float = CUT_TIMEOUT_S,
    ahead: int = 0,
    without: Collection[ClusterId] = (),
) -> BankCut:
    """Take a new cut, and count the money. It holds every transfer that was acknowledged before this call.

    Args:
        ask: sends a command to a node, and returns the body of the reply, or None if no reply came.
        nodes: returns the reachable nodes of a cluster, the likely leader first. Called for each attempt.
        accounts: whether to read all accounts, too.
        receive: gets the accounts page by page, so that they need not fit into memory. If an attempt fails,
            it is called again, and must discard what it has got.
        before: called with the number of the cut before any cluster takes it.
        timeout_s: the time limit for the cut of a small bank, and for each page of accounts.
        ahead: how many cut numbers to skip.
        without: serving clusters that ``topology`` lacks. The caller proves that they never had an account.

    Raises:
        CutError: the cut timed out, every attempt was superseded by another cut or a reset, or
            ``topology`` lacks a cluster of the bank.
    """
    clusters = [cluster for cluster in topology.clusters if cluster.nodes]
    pending_clusters = [cluster.id for cluster in clusters]
    timeout_s += topology.accounts // ACCOUNTS_PER_SECOND
    for _ in range(ATTEMPTS_MAX):
        try:
            async with asyncio.timeout(timeout_s) as limit:
                last_cuts = await _last_cuts(clusters, ask, nodes, pending_clusters)
                _require_all_that_serve(topology, last_cuts, without)
                opened = max(last.opened for last in last_cuts)
                limit.reschedule((limit.when() or 0) + opened // ACCOUNTS_PER_SECOND)
                node_reports = await _attempt_cut(
                    clusters, ask, nodes, before, pending_clusters, ahead, last_cuts
                )
                afterwards = await _last_cuts(clusters, ask, nodes, pending_clusters)
            _require_all_that_serve(topology, afterwards, without)
            _require_unchanged(node_reports, afterwards)
            pages = _read_accounts(node_reports, ask, timeout_s)
            rows = [row async for page in pages for row in page] if accounts else None
            if receive is not None:
                await receive(pages)
        except _AttemptFailed:
            await asyncio.sleep(POLL_S)
            continue
        except TimeoutError:
            if not pending_clusters:
                raise  # from ``before``, which names the node
            raise CutError(
                f"no answer from {numbered('cluster', pending_clusters)} within {timeout_s:g} s. A cluster "
                "needs a majority of its nodes; start or reconnect those that are missing, and try again"
            ) from None
        reports = [node_report.report for node_report in node_reports]
        return BankCut(reports[0].number, node_reports[0].incarnation, *audit.total(reports), reports, rows)
    raise CutError(f"{ATTEMPTS_MAX} cuts were replaced by others or by resets")


async def _attempt_cut(
    clusters: list[Cluster],
    ask: Ask,
    nodes_of: Callable[[Cluster], Sequence[NodeId]],
    before_cut: Callable[[int], Awaitable[None]] | None,
    pending_clusters: list[ClusterId],
    ahead: int,
    last_cuts: list[_LastCut],
) -> list[_NodeReport]:
    """Try once to take a cut.

    ``pending_clusters`` is updated in place, so that it always lists the clusters that have not answered yet.
    After a timeout, the caller names these clusters in its error message.
    """
    cut_number = 1 + ahead + max(last.number for last in last_cuts)
    if before_cut is not None:
        await before_cut(cut_number)
    pending_clusters[:] = [cluster.id for cluster in clusters]
    cuts = [
        asyncio.create_task(
            _take_cluster_cut(cluster, last.incarnation, cut_number, ask, nodes_of, pending_clusters)
        )
        for cluster, last in zip(clusters, last_cuts, strict=True)
    ]
    try:
        node_reports = await asyncio.gather(*cuts)
    finally:
        for cut in cuts:  # if one has failed, the others must not go on into the next attempt
            cut.cancel()
    if len({node_report.incarnation for node_report in node_reports}) != 1:
        raise _AttemptFailed  # the bank was reset during the cut
    return node_reports


def _require_all_that_serve(
    topology: Topology, leaders: list[_LastCut], without: Collection[ClusterId]
) -> None:
    """Raise CutError if the bank has a serving cluster that ``topology`` lacks, so a snapshot would miss it.

    The ``leaders`` may disagree, since news of an added or retired cluster takes time to spread. So a cluster
    counts as serving if any leader lists it. The exception is a cluster that both ``topology`` and at least
    one leader know as retired. ``topology`` alone is not believed, because a reset can undo a retirement.
    """
    views = [set(leader.serving).difference(without) for leader in leaders]
    retired = {each.id for each in topology.retired if any(each.id not in view for view in views)}
    if missed := set[ClusterId]().union(*views) - retired - topology.cluster_by_id.keys():
        raise CutError(f"the bank has just gained {numbered('cluster', missed)}; try again")


def _require_unchanged(reports: list[_NodeReport], afterwards: list[_LastCut]) -> None:
    """Fail this attempt at a snapshot if a cluster has retired or was reset since it gave its report.

    ``afterwards`` is what each cluster's leader has said after the ``reports`` were collected.
    """
    for (incarnation, report, _), now in zip(reports, afterwards, strict=True):
        # What others answer in a retired cluster's place carries no cut number. It fits only a cut that this
        # cluster has taken after it flipped its last batch, which is the one without accounts.
        was_retired = any(not batch.accounts for batch in report.leaving)
        if (incarnation, was_retired) != (now.incarnation, now.is_retired):
            raise _AttemptFailed


async def _last_cuts(
    clusters: list[Cluster],
    ask: Ask,
    nodes_of: Callable[[Cluster], Sequence[NodeId]],
    pending_clusters: list[ClusterId],
) -> list[_LastCut]:
    pending_clusters[:] = [cluster.id for cluster in clusters]
    return await asyncio.gather(*(_last_cut(each, ask, nodes_of, pending_clusters) for each in clusters))


async def _last_cut(
    cluster: Cluster,
    ask: Ask,
    nodes_of: Callable[[Cluster], Sequence[NodeId]],
    pending_clusters: list[ClusterId],
) -> _LastCut:
    """Ask the cluster's confirmed leader for the number of its latest cut.

    That leader's state includes everything that the cluster has acknowledged so far.
    """
    while True:
        if leader := await _confirmed_leader(cluster, ask, nodes_of(cluster)):
            # Any cut number will do, because every reply gives the node's latest cut in "last".
            body = await ask(leader["node"], "audit", number=1)
            afterwards = await ask(leader["node"], "status")  # a restart would have set its state back
            if body and afterwards and afterwards["established"] and _term(afterwards) == _term(leader):
                pending_clusters.remove(cluster.id)
                births = births_in(leader)
                opened = births[-1].last - births[0].last if births else 0
                return _LastCut(leader["incarnation"], body["last"], opened, body["serving"], body["retired"])
        await asyncio.sleep(POLL_S)


async def _confirmed_leader(cluster: Cluster, ask: Ask, nodes: Sequence[NodeId]) -> Status | None:
    """The status of a leader, as soon as a majority has answered that it has promised no higher ballot.

    No later leader can then have acknowledged anything before this call. A learner may have forgotten its
    promise, and does not count.
    """
    asking = [asyncio.create_task(ask(node, "status")) for node in nodes]
    voters: list[Status] = []
    try:
        for answer in asyncio.as_completed(asking):
            if (status := await answer) is not None and status["role"] != "learner":
                voters.append(status)
            for leader in (voter for voter in voters if voter["established"]):
                if sum(_term(voter) <= _term(leader) for voter in voters) >= majority(len(cluster.members)):
                    return leader
        return None
    finally:
        for task in asking:
            task.cancel()


def _term(status: Status) -> tuple[int, ...]:
    return status["incarnation"], *status["ballot"]


async def _take_cluster_cut(
    cluster: Cluster,
    incarnation: int,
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
            if body is None or body["incarnation"] < incarnation:  # cuts are numbered anew after a reset
                continue
            if body["incarnation"] > incarnation:
                raise _AttemptFailed
            if body["report"] is not None:
                pending_clusters.remove(cluster.id)
                report = audit.from_document(body["report"])
                return _NodeReport(int(body["incarnation"]), report, node)
            if body["last"] > cut_number:
                raise _AttemptFailed  # the node has discarded the report, and is at a later cut
        await asyncio.sleep(POLL_S)


async def _read_accounts(
    node_reports: list[_NodeReport], ask: Ask, timeout_s: float
) -> AsyncIterator[list[AccountRow]]:
    """All accounts at the cut, sorted by id. An account in flight is listed under its destination.

    The cluster that is furthest behind is read next, so about one page of each is held at a time.
    """
    reports = [node_report.report for node_report in node_reports]
    node_report_of = {each.report.cluster: each for each in node_reports}
    committed_txs = {own: audit.commits(reports, own) for own in node_report_of}
    read_up_to = dict.fromkeys(node_report_of, 0)
    held: list[AccountRow] = []
    while read_up_to:
        own = min(read_up_to, key=read_up_to.__getitem__)
        node_report = node_report_of[own]
        page = await _read_page(node_report, read_up_to.pop(own), ask, timeout_s)
        if page["next"] is not None:
            read_up_to[own] = page["next"]
        owned = audit.audited_accounts(
            page["accounts"], node_report.report, committed_txs[own], page["repeated"]
        )
        in_flight = audit.accounts_in_flight(page["arriving"], own, reports)
        held += [
            AccountRow(account, own, balance, version) for account, balance, version in owned + in_flight
        ]
        held.sort()
        count = bisect_right(held, min(read_up_to.values(), default=math.inf), key=lambda row: row.id)
        yield held[:count]
        del held[:count]


async def _read_page(node_report: _NodeReport, after: AccountId, ask: Ask, timeout_s: float) -> Any:
    node, number = node_report.node, node_report.report.number
    deadline = time.monotonic() + timeout_s
    while (
        page := await ask(node, "cut_accounts", number=number, after=after, limit=ROWS_PER_REQUEST)
    ) is None:
        if time.monotonic() > deadline:
            raise CutError(f"node {node} stopped answering while it sent its accounts")
        await asyncio.sleep(POLL_S)
    if page["accounts"] is None or page["incarnation"] != node_report.incarnation:
        raise _AttemptFailed
    return page
