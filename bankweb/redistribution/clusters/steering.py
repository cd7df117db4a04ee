"""What a user decides without the planner: to move accounts, and to drain, rejoin or fill a cluster.

The plan of a move, a drain or a fill is made before anything is stored. It is then stored as a running
redistribution, so whatever was answered completes after a kill. Each function raises a Problem if there is no
such account (400) or cluster (404), if a drain or another experiment forbids it (409), or if a cluster that
it needs is down (503).
"""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final

from django.dispatch import receiver

from bankweb.benchmarks.service import benchmarks, places_accounts, placing_accounts
from bankweb.decisions import carry_out_decision
from bankweb.identity import action_log
from bankweb.orchestration import births, growth
from bankweb.orchestration.bank import no_cluster, topology
from bankweb.redistribution import records
from bankweb.redistribution.clusters import states
from bankweb.redistribution.drains import drains
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving.service import new_row, redistributions, require_feasible
from bankweb.redistribution.outage import outage
from bankweb.redistribution.records import DRAIN, FILL, MOVE, PLANNED, REFUSED, RUNNING
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.problems import Problem, invalid
from consensus.files import account_ranges
from consensus.protocol.types import AccountId, ClusterId
from consensus.redistribution.mover import ABORTED, DONE

LOGGED_ACCOUNTS_MAX: Final = 20


async def move(
    accounts: Iterable[AccountId],
    to: ClusterId,
    actor: str,
    *,
    ranges: Iterable[Sequence[AccountId]] = (),
    dry_run: bool = False,
) -> Redistribution:
    """Move ``accounts``, and those in ``ranges`` of [first, last]. Any that are in ``to`` stay."""
    await births.fresh_last_account()
    chosen = _chosen(accounts, ranges, to)
    await _prepare()
    drains().require_open({to})
    row, moves = await _planned(MOVE, to, actor, chosen)
    if not moves:
        return await _keep(row, f"nothing to move: these accounts are in cluster {to} already")
    logged = {"to": to, "accounts": sorted(each[0] for each in moves)[:LOGGED_ACCOUNTS_MAX]}
    return await (_keep(row) if dry_run else _carry_out(row, moves, logged))


async def fill(cluster: ClusterId, actor: str, *, dry_run: bool = False) -> Redistribution:
    """Move whole groups of trading accounts into ``cluster`` until it has its fair share of the accounts.

    No account moves between the other clusters. With ``dry_run``, the plan is only stored.
    """
    _require_cluster(cluster)
    await _prepare()
    drains().require_open({cluster})
    _require_all_up()
    row, moves = await _planned(FILL, cluster, actor)
    if not moves:
        return await _keep(
            row, f"nothing to move: no group would bring cluster {cluster} nearer to its share"
        )
    return await (_keep(row) if dry_run else _carry_out(row, moves, {"cluster": cluster}))


async def drain(cluster: ClusterId, actor: str, into: ClusterId | None = None) -> Redistribution:
    """Close ``cluster`` to new accounts, and move its own to the other clusters, or all to ``into``.

    If accounts are left behind, a second call moves them. A cluster that is down can be closed only if it has
    no account.
    """
    _require_cluster(cluster)
    if into is not None and into not in topology().cluster_by_id.keys() - {cluster}:
        raise invalid("into", f"cluster {into} cannot take the accounts; choose another active cluster")
    execution = redistributions().execution
    if execution and execution.mover.state == ABORTED and execution.obstacle and outage({cluster}):
        raise redistributions().refusal_during(execution.row, "unavailable")  # as for any doubt about it
    await _prepare()
    # A site that has just started has not taken them up yet. They may have moves into this cluster.
    if unfinished := [row for row in await records.unfinished() if row.started]:
        raise Problem(
            "conflict", f"redistribution {unfinished[0].key} is {unfinished[0].status}; one at a time"
        )
    _require_another_active(cluster)
    drains().require_open({into} if into else set())
    if outage({cluster}):
        await states.require_needless(cluster)
    else:
        _require_all_up()
    row, moves = await _planned(DRAIN, cluster, actor, into=into)
    if into and into == growth.heir_of(cluster):
        row.options["nodes"] = len(topology().cluster_by_id[into].members)
    _require_another_active(cluster)
    _require_no_replay()
    return await _carry_out(row, moves, {"cluster": cluster})


async def rejoin(cluster: ClusterId, actor: str) -> None:
    """Open ``cluster`` again, and abort its drain if that still has moves to make. Nothing moves back."""
    _require_cluster(cluster)
    await drains().read()
    if cluster not in drains().closed:
        return
    service = redistributions()
    execution = service.execution
    if (
        execution
        and execution.row.drained_cluster == cluster
        and execution.mover.state not in (DONE, ABORTED)
    ):
        await service.run_command(execution.row, "abort", actor)
    entry = action_log.entry(actor, "cluster-rejoin", {"cluster": cluster}, "ok")
    await carry_out_decision(drains().end(cluster, None, entry), str(cluster))


def _chosen(
    accounts: Iterable[AccountId], ranges: Iterable[Sequence[AccountId]], to: ClusterId
) -> list[tuple[AccountId, AccountId]]:
    if to not in topology().cluster_by_id:
        raise invalid("to", no_cluster(to))
    chosen = _checked("accounts", ((each, each) for each in accounts)) + _checked("ranges", ranges)
    if not chosen:
        raise invalid("accounts", "name at least one account, here or in ranges")
    return account_ranges.merged(chosen)


def _checked(field: str, ranges: Iterable[Sequence[AccountId]]) -> list[tuple[AccountId, AccountId]]:
    pairs, last_account = [(first, last) for first, last in ranges], births.last_account()
    for first, last in pairs:
        if first > last:
            raise invalid(field, f"the range from {first} to {last} ends before it begins")
        if first < 1 or last > last_account:
            missing = first if first < 1 else last
            raise invalid(field, f"the bank has accounts 1 to {last_account}, not {missing}")
    return pairs


def _require_cluster(cluster: ClusterId) -> None:
    if cluster not in topology().cluster_by_id:
        raise Problem("not_found", no_cluster(cluster))


def _require_another_active(cluster: ClusterId) -> None:
    if not topology().cluster_by_id.keys() - drains().closed - {cluster}:
        raise Problem(
            "conflict", f"cluster {cluster} is the last active one, so its accounts have nowhere to go"
        )


def _require_no_replay() -> None:
    benchmark = benchmarks().running
    if benchmark is not None and places_accounts(benchmark):
        detail = f"benchmark {benchmark.pk} moves accounts among all clusters"
        raise Problem("conflict", f"{detail}; wait until it is over, or end it")


@receiver(placing_accounts)
async def _why_no_replay(**_: Any) -> str:
    await drains().read()
    closed, active = drains().closed, redistributions().active
    if active is not None and active.drained_cluster is not None:  # it may not be stored yet
        closed.add(active.drained_cluster)
    if not closed:
        return ""
    return (
        f"a replay in epochs moves accounts among all clusters, and cluster {min(closed)} takes none; "
        "rejoin it, or use a private bank"
    )


def _require_all_up() -> None:
    if down := outage():
        raise Problem("unavailable", f"{down}, so nothing was moved; try again when it is back")


async def _prepare() -> None:
    redistributions().require_idle()
    await drains().read()
    await gatherer().gather(fresh_s=0.0)


async def _planned(
    purpose: str,
    cluster: ClusterId,
    actor: str,
    ranges: Sequence[tuple[AccountId, AccountId]] = (),
    into: ClusterId | None = None,
) -> tuple[Redistribution, list[list[int]]]:
    from bankweb.redistribution.clusters.steered_plan import plan_into  # it needs NumPy

    row = new_row({"into": into} if into else {}, actor)
    row.purpose, row.cluster = purpose, cluster
    return row, await plan_into(row, ranges)


async def _keep(row: Redistribution, refusal: str = "") -> Redistribution:
    """Store a plan that waits for ``apply``, or that is refused."""
    row.status, row.reason = REFUSED if refusal else PLANNED, refusal
    row.ended = records.now() if refusal else None
    entry = action_log.entry(
        row.actor, "redistribution-plan", {"id": row.key, "moves": row.total}, row.status
    )
    await carry_out_decision(records.add(row, entry), row.key)
    return row


async def _carry_out(row: Redistribution, moves: list[list[int]], logged: dict[str, Any]) -> Redistribution:
    require_feasible(row, moves)
    row.status, row.started = RUNNING, records.now()
    command = "redistribution-move" if row.purpose == MOVE else f"cluster-{row.purpose}"
    entry = action_log.entry(row.actor, command, {"id": row.key, **logged, "moves": row.total}, "begun")
    store = partial(records.add, row, entry)
    if row.drained_cluster is not None:
        store = partial(drains().begin, row.drained_cluster, partial(records.add, row), entry)
    await redistributions().carry_out(row, store)
    return row
