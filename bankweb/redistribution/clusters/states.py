"""How many accounts each cluster owns, and whether it is active, draining or drained."""

import logging
from collections.abc import Iterator
from typing import Any, NamedTuple

from django.db import Error as DatabaseError
from django.dispatch import receiver
from msgspec.structs import asdict
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from bankweb.ledger.gateway import has_any_account_moved
from bankweb.orchestration import births, schemas
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import cluster_row
from bankweb.orchestration.signals import measuring
from bankweb.redistribution.drains import drains
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.outage import outage
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.problems import Problem
from consensus.core.replica.inspect import LOCKS_MAX
from consensus.protocol.types import ClusterId

_log = logging.getLogger(__name__)


class Standing(NamedTuple):
    accounts: int
    state: schemas.ClusterState
    is_known: bool
    """Whether the site has heard enough from the nodes for ``accounts`` and ``state`` to be reliable.

    It is false just after the site has started. Those two fields then assume that no account has moved.
    """


async def standings() -> dict[ClusterId, Standing]:
    """Each cluster's number of accounts and state, in the topology's order. It is cheap enough to poll."""
    try:
        await drains().read()
    except DatabaseError as error:  # an operator needs the clusters' rows and metrics all the more
        _log.warning("the drains are shown as they were last read: %s", error)
    reports = _reports_with_data()
    sizes = await _sizes()
    is_known = bool(reports) and (_move_count() > 0 or not any(report.get("epoch") for report in reports))
    found = {
        cluster: Standing(size, await _state(cluster, size), is_known) for cluster, size in sizes.items()
    }
    # The site may have heard of a retirement while it waited for the nodes.
    return {cluster: each for cluster, each in found.items() if cluster in topology().cluster_by_id}


def _reports_with_data() -> list[dict[str, Any]]:
    """The latest status of each node that is in the bank's present incarnation and is not a learner."""
    statuses, present = [view.status for view in connections().nodes.values()], connections().incarnation
    return [
        status
        for status in statuses
        if present and status.get("incarnation") == present and status.get("role") != "learner"
    ]


def _move_count() -> int:
    return gatherer().placement.move_count if _needs_placement() else 0


async def rows() -> dict[ClusterId, schemas.ClusterStanding]:
    return {
        cluster: schemas.ClusterStanding(
            **asdict(cluster_row(topology().cluster_by_id[cluster])),
            accounts=accounts,
            state=state,
            known=is_known,
        )
        for cluster, (accounts, state, is_known) in (await standings()).items()
    }


def _needs_placement() -> bool:
    """Whether each cluster's accounts must be counted from the table of owners, not from the initial ranges.

    That table needs NumPy, which the site avoids loading as long as no account has been opened or moved.
    """
    has_changed = has_any_account_moved() or births.reported() or topology().retired
    return bool(gatherer.cache_info().currsize or has_changed)


async def _sizes() -> dict[ClusterId, int]:
    if not _needs_placement():
        return {
            cluster.id: cluster.last_account - cluster.first_account + 1 for cluster in topology().clusters
        }
    await gatherer().refresh_placement()
    placement = gatherer().placement
    return dict(zip(placement.clusters, placement.sizes(), strict=True))


async def _state(cluster: ClusterId, accounts: int) -> schemas.ClusterState:
    known_drained = drains().known_drained
    if cluster not in drains().closed or accounts:
        known_drained.discard(cluster)
        return "draining" if cluster in drains().closed else "active"
    # A cluster without accounts begins no transaction and no move, so it need not be asked again.
    if cluster in known_drained or await _has_decided_all(cluster):
        known_drained.add(cluster)
        return "drained"
    return "draining"


async def _has_decided_all(cluster: ClusterId) -> bool:
    """Whether no other cluster waits for a decision of ``cluster``.

    If ``cluster`` is down, the other clusters must all confirm that.
    """
    wal, batches = await _ask_leader(cluster, "wal"), await _ask_leader(cluster, "batches")
    if wal is not None and batches is not None:
        return not (wal["unfinished"] or batches["leaving"])
    # A closed cluster that owns nothing has no locks, and gets no batches.
    others = [other for other, size in (await _sizes()).items() if size or other not in drains().closed]
    return not any([await _may_wait(other, cluster) for other in others])


async def _may_wait(cluster: ClusterId, decider: ClusterId) -> bool:
    locks, batches = await _ask_leader(cluster, "locks"), await _ask_leader(cluster, "batches")
    if locks is None or batches is None or len(locks["locks"]) >= LOCKS_MAX:
        return True
    return decider in [lock["coordinator"] for lock in locks["locks"]] + _senders_in(batches)


def _senders_in(batches: dict[str, Any]) -> list[ClusterId]:
    """The source clusters of the arriving batches that are not decided yet."""
    return [batch["from"] for batch in batches["arriving"] if batch["step"] in ("reserved", "installed")]


async def require_needless(dead: ClusterId) -> None:
    """Raise a Problem (503) unless the other active clusters confirm that ``dead`` has no account.

    The site's own table of owners is not enough, because a migration to or from the cluster ``dead`` may have
    committed just as that cluster went down.
    """
    others = topology().cluster_by_id.keys() - drains().closed - {dead}
    if doubt := outage(others) or await _doubt_about(dead, others):
        raise Problem(
            "unavailable",
            f"cluster {dead} is down, and {doubt}, so nothing was done; try again when it is back",
        )


async def _doubt_about(dead: ClusterId, others: set[ClusterId]) -> str:
    unowned = last_account = await births.fresh_last_account()
    for other in sorted(others):
        summary = await _ask_leader(other, "summary", **{"from": 1, "to": last_account})
        batches = await _ask_leader(other, "batches")
        if summary is None or batches is None:
            return f"no leader of cluster {other} answers"
        if dead in _senders_in(batches) + [batch["to"] for batch in batches["leaving"]]:
            return f"accounts are on their way between it and cluster {other}"
        unowned -= summary["count"]
    return "the other active clusters do not own all accounts" if unowned else ""


async def _ask_leader(cluster: ClusterId, command: str, **arguments: Any) -> Any:
    serving = topology().cluster_by_id.get(cluster)
    leader = cluster_row(serving).leader if serving else 0
    return await connections().ask(leader, command, **arguments) if leader else None


@receiver(measuring)
async def _measure(**_: Any) -> list[Metric]:
    """The metrics of the clusters' accounts and moves; none until all counts are known.

    An unknown count must not be reported as 0. When the counter rose again, a monitoring system would take
    the whole rise for new moves.
    """
    standing_by_cluster = await standings()
    is_known = all(standing.is_known for standing in standing_by_cluster.values())
    return list(_metrics(standing_by_cluster)) if is_known else []


def _metrics(standing_by_cluster: dict[ClusterId, Standing]) -> Iterator[Metric]:
    accounts = GaugeMetricFamily("bank_cluster_accounts", "Accounts that it owns.", labels=("cluster",))
    states = GaugeMetricFamily(
        "bank_cluster_state", "1: the cluster is in this state.", labels=("cluster", "state")
    )
    for cluster, standing in standing_by_cluster.items():
        accounts.add_metric((str(cluster),), standing.accounts)
        for state in ("active", "draining", "drained"):
            states.add_metric((str(cluster), state), standing.state == state)
    yield accounts
    yield states
    yield CounterMetricFamily("bank_account_moves", "Moves of accounts since the last reset.", _move_count())
    execution = redistributions().execution
    waiting = execution.mover.remaining if execution else 0
    yield GaugeMetricFamily(
        "bank_site_moves_waiting", "Moves that a redistribution has yet to make.", waiting
    )
