"""Plans, carries out, pauses and undoes redistributions of the site's bank, one at a time.

Each decision is stored before the site acts on it. After a restart, running redistributions resume and paused
ones stay paused. Aborted ones complete the batches that they had begun. Unfinished plans have failed.
"""

import asyncio
import logging
import secrets
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from typing import Any, Final

from bankweb.decisions import carry_out_decision, write_until_stored
from bankweb.identity import action_log
from bankweb.ledger.gateway import incarnation
from bankweb.ledger.undone import hear_of
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import experiments
from bankweb.orchestration.hosts import unfinished_change
from bankweb.orchestration.node_connections import run_at_first_connection
from bankweb.redistribution import records
from bankweb.redistribution.drains import drains
from bankweb.redistribution.latency import watch
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving.execution import OUTLIVED, Execution, experiment, is_outlived
from bankweb.redistribution.outage import outage
from bankweb.redistribution.planning import exchange
from bankweb.redistribution.planning.conditions import would_slow
from bankweb.redistribution.planning.making import AUTO, OWN, RECORDED, Planning, trace
from bankweb.redistribution.planning.own_load import OwnLoad
from bankweb.redistribution.records import ABORTED, DONE, FAILED, PAUSED, PLANNED, PLANNING, RUNNING
from bankweb.redistribution.traffic import gatherer, loads
from bankweb.rest.problems import Problem
from bankweb.runs.jobs import CRASHED, Jobs
from consensus.redistribution.mover import MoveBatch
from consensus.redistribution.plans import warm

_log = logging.getLogger(__name__)

REST_S: Final = 3.0
"""A redistribution that runs in the background shows its plan this long before it moves."""
ALLOWED_MOVER_STATES: Final = {
    "pause": (RUNNING, PAUSED),
    "resume": (RUNNING, PAUSED),
    "abort": (RUNNING, PAUSED, ABORTED),
}
STATUS_AFTER: Final = {"pause": PAUSED, "resume": RUNNING, "abort": ABORTED}


class Redistributions:
    """Runs the site's redistributions, one at a time.

    A redistribution is being planned (``planning``), is about to be applied (``resting``), or is moving
    accounts (``execution``). At most one of these three attributes is set.
    """

    def __init__(self) -> None:
        self.planning: Planning | None = None
        self.resting: Planning | None = None
        """The planning whose finished plan is shown for a moment before it is applied; otherwise None.

        Meanwhile its trial transfers go on, and no other experiment can use the bank.
        """
        self.execution: Execution | None = None
        self._starting: Redistribution | None = None
        """The redistribution that is about to run, while its new status is being written to the database."""
        self.jobs = Jobs("redistribution")
        self._compiler = Jobs("compiling the partitioner")
        self._may_compile = False
        self._is_compiler_held = False

    @property
    def active(self) -> Redistribution | None:
        stage = self.planning or self.resting or self.execution
        return stage.row if stage else self._starting

    # --- planning ----------------------------------------------------------------------

    async def plan(
        self,
        options: dict[str, Any],
        actor: str,
        origin: str = "hand",
        locked: set[int] | None = None,
        *,
        apply: bool = False,
    ) -> Redistribution:
        """Make a plan, in which the accounts ``locked`` stay, and wait for it.

        Raises:
            Problem: the bank is in use (409), or planning failed (503).
        """
        planning = Planning(new_row(options, actor, origin), locked)
        await asyncio.shield(await self._begin_plan(planning, rest_s=0.0 if apply else None))
        return planning.row

    async def begin(
        self, options: dict[str, Any], actor: str, *, apply: bool = False, unless_slower: bool = False
    ) -> Redistribution:
        """Like :meth:`plan`, but it returns at once.

        With ``unless_slower``, a plan that is expected to slow the bank waits for :meth:`apply`.
        """
        planning = Planning(new_row(options, actor))
        await self._begin_plan(planning, rest_s=REST_S if apply else None, unless_slower=unless_slower)
        return planning.row

    async def upload(self, data: bytes, name: str, actor: str) -> Redistribution:
        """Make a plan of the partition file ``data``.

        Raises:
            Problem: it is no partition of this bank (400), there is no traffic or the bank is in use (409).
        """
        await require_clusters_to_plan_for()
        blocks = await exchange.read_partition(data)
        planning = Planning(new_row({"partition": name[-80:]}, actor), given=blocks)
        await asyncio.shield(await self._begin_plan(planning, rest_s=None))
        return planning.row

    async def _begin_plan(
        self, planning: Planning, rest_s: float | None, *, unless_slower: bool = False
    ) -> asyncio.Task[None]:
        """Store the redistribution's row, and start to compute its plan.

        The finished plan is applied after a pause of ``rest_s`` seconds, or not at all if that is None.
        """
        await _learn_drains()
        self.require_idle()
        row = planning.row
        traffic = row.options.get("traffic", RECORDED)
        if traffic != RECORDED:
            _require_several_clusters()
        _require_finished_drains()
        if (traffic in (AUTO, OWN) or rest_s is not None) and (down := outage()):
            raise Problem("unavailable", f"{down}, and a redistribution needs every cluster")
        if traffic in (AUTO, OWN) or rest_s:  # before any load is sent, and while there is someone to tell
            experiments().reserve_or_refuse(experiment(row))
        self.planning = planning
        self._compiler.cancel(None)

        async def store_and_start() -> asyncio.Task[None]:
            try:
                await records.add(row)
            except BaseException:
                await self._let_go(planning)
                raise
            return self.jobs.start(self._plan_and_apply(planning, rest_s, unless_slower), key=row.key)

        return await carry_out_decision(store_and_start(), row.key)

    async def _plan_and_apply(self, planning: Planning, rest_s: float | None, unless_slower: bool) -> None:
        row = planning.row
        try:
            try:
                values = await planning.run()
            except Exception as error:
                reason = error.detail if isinstance(error, Problem) else CRASHED
                await self._let_go(planning)
                await _store_plan(row, {"status": FAILED, "reason": reason, "ended": records.now()})
                raise
            may_apply = values["status"] == PLANNED and rest_s is not None
            if may_apply and not (unless_slower and _would_slow(values)):
                self.planning, self.resting = None, planning
                planning.load.resume()
            else:
                await self._let_go(planning)
            await _store_plan(row, values)
            if self.resting is planning and rest_s:
                await asyncio.sleep(rest_s)
            if self.resting is planning:  # or a user has applied or stopped it meanwhile
                await self.apply(row, row.actor)
        finally:
            await self._let_go(planning)

    async def _let_go(self, planning: Planning) -> None:
        """End the demonstration traffic of ``planning``, and release the bank for other experiments.

        This does nothing if the plan is already being carried out, since its execution then owns both.
        """
        if planning in (self.planning, self.resting):
            self.planning = self.resting = None
            await planning.load.stop()
            self._release(planning.row)

    # --- carrying out ------------------------------------------------------------------

    async def apply(self, row: Redistribution, actor: str) -> None:
        """Carry out a plan exactly as stored. Raises a Problem (409) if that is not possible now."""
        self.require_idle(unless_resting=row)
        if row.status != PLANNED:
            raise Problem(
                "conflict", f"this redistribution is {row.status}; only a planned one can be applied"
            )
        await hear_of(row.incarnation)
        await drains().read()
        await gatherer().refresh_placement()
        require_feasible(row, records.unpacked(row.plan)["moves"])
        entry = action_log.entry(actor, "redistribution-apply", {"id": row.key, "moves": row.total}, "begun")
        await self.carry_out(row, partial(records.begin, row, entry))

    async def rollback(self, row: Redistribution, actor: str, *, is_admin: bool = False) -> Redistribution:
        """Undo ``row`` by a new redistribution, which moves its accounts back, the last to move first.

        An account that has moved on since stays where it is. No account goes back into a draining or drained
        cluster, unless ``row`` is that cluster's drain, in which case the cluster rejoins.

        Raises:
            Problem: the rejoining needs an admin (403); ``row`` is still running, has no account to move
                back, or the bank is in use (409); a cluster is down (503).
        """
        from consensus.redistribution.picture import taken_back  # it needs NumPy

        self.require_idle()
        if row.status not in (DONE, ABORTED, FAILED) or row.ended is None or not row.moved:
            raise Problem("conflict", "only a finished redistribution that has moved accounts can be undone")
        if is_outlived(row):
            raise Problem("conflict", f"{OUTLIVED}, so it cannot be taken back")
        await drains().read()
        rejoining = row.drained_cluster if row.drained_cluster in drains().closed else None
        if rejoining is not None and not is_admin:
            raise Problem(
                "forbidden", f"undoing this drain rejoins cluster {rejoining}, which needs an admin"
            )
        batches = await records.parts_of(row)
        await gatherer().gather(fresh_s=0.0)
        placement = gatherer().placement
        moves = [
            [account, batch.target, batch.source, 0, 0, 0, 0]  # no counts explain such a move
            for batch in reversed(batches)
            for account in reversed(batch.moved)
            if placement.owner(account) == batch.target
        ]
        if not moves:
            raise Problem("conflict", "already taken back: none of its accounts is still where it put them")
        closed = drains().barred - {rejoining}
        if all(move[2] in closed for move in moves):
            drains().require_open(closed & {move[2] for move in moves})
        staying_count = sum(move[2] in closed for move in moves)
        moves = [move for move in moves if move[2] not in closed]
        _require_clusters(moves)
        plan = {
            "moves": moves,
            "table": [],
            "method": "rollback",
            "names": records.unpacked(row.plan).get("names", {}),
        }
        if transfers := records.unpacked(row.plan).get("transfers"):
            plan["transfers"] = transfers
        counts = {"kept_out": staying_count, "not_undone": row.moved - len(moves)}
        back = new_row({name: count for name, count in counts.items() if count}, actor, "rollback")
        back.status, back.started, back.undoes = RUNNING, records.now(), row.key
        back.total, back.plan, back.method = len(moves), records.packed(plan), "rollback"
        back.own_traffic, back.purpose, back.cluster = row.own_traffic, row.purpose, row.cluster
        earlier = None if row.picture is None else records.unpacked(row.picture)
        if transfers:
            back.before, back.predicted = _figures_of_few(transfers, moves)
        elif len(moves) == row.moved and (earlier is None or _restores(earlier, moves)):
            back.before, back.predicted = row.observed, row.before
        if earlier and len(earlier["clusters"]) == len(placement.clusters):  # it lacks an added cluster
            back.picture = records.packed(taken_back(earlier, placement.blocks, moves, back.before))
        logged = {"id": row.key, "moves": len(moves)} | ({} if rejoining is None else {"rejoins": rejoining})
        entry = action_log.entry(actor, "redistribution-rollback", logged, "begun")
        if rejoining is None:
            await self.carry_out(back, partial(records.add, back, entry))
        else:
            await self.carry_out(back, partial(drains().end, rejoining, partial(records.add, back), entry))
        return back

    async def carry_out(self, row: Redistribution, store_as_running: Callable[[], Awaitable[None]]) -> None:
        """Start the moves of ``row``. Raises a Problem (409) if another experiment now uses the bank."""
        self.require_idle(unless_resting=row)
        await carry_out_decision(self._begin(row, store_as_running), row.key)

    async def _begin(self, row: Redistribution, store_as_running: Callable[[], Awaitable[None]]) -> None:
        """Reserve the bank, store that ``row`` is running, and start to move its accounts."""
        load, is_held = OwnLoad(), False
        if self.resting is not None and self.resting.row.key == row.key:
            load, is_held = self.resting.load, experiment(row) in experiments().holders
        if not is_held:
            experiments().reserve_or_refuse(experiment(row))
        self.resting, self._starting = None, row
        row.incarnation = incarnation() or None
        try:
            await store_as_running()
        except BaseException:
            self._starting = None
            await load.stop()
            self._release(row)
            raise
        self._starting = None
        self._start_moving(row, [], load)

    def _start_moving(self, row: Redistribution, stored_batches: list[MoveBatch], load: OwnLoad) -> None:
        execution = self.execution = Execution(row, stored_batches, load)
        self._compiler.cancel(None)

        async def run() -> None:
            try:
                await execution.run()
            finally:
                self.execution = None
                self._release(row)

        self.jobs.start(run(), key=row.key)

    async def run_command(self, row: Redistribution, command: str, actor: str) -> None:
        """Run ``apply``, ``pause``, ``resume`` or ``abort``. Raises a Problem (409) if the status forbids it.

        After an abort no further batch begins, and accounts that have moved stay where they are. Before the
        moves, an abort ends the planning, or leaves a finished plan as it is.
        """
        if command == "apply":
            await self.apply(row, actor)
            return
        planning = self.planning or self.resting
        if command == "abort" and planning is not None and planning.row.key == row.key:
            planning.stop()
            if planning is self.resting:
                await self._let_go(planning)
            await action_log.record(actor, "redistribution-abort", {"id": row.key}, "ok")
            return
        execution = self.execution
        if execution is None or execution.row.key != row.key:
            raise Problem("conflict", f"this redistribution is {row.status}, not running")
        if is_outlived(row):
            raise Problem("conflict", OUTLIVED)
        if execution.mover.state not in ALLOWED_MOVER_STATES[command]:
            raise Problem("conflict", f"cannot {command}: moving is {execution.mover.state}")
        await carry_out_decision(self._store_and_run_command(execution, command, actor), row.key)
        row.status = execution.row.status

    async def _store_and_run_command(self, execution: Execution, command: str, actor: str) -> None:
        row, mover = execution.row, execution.mover
        must_reserve_bank = command == "resume" and mover.state == PAUSED
        if must_reserve_bank:
            experiments().reserve_or_refuse(experiment(row))
        entry = action_log.entry(actor, f"redistribution-{command}", {"id": row.key}, "ok")
        try:
            await records.save_status_change(row, STATUS_AFTER[command], entry)
        except BaseException:
            if must_reserve_bank:
                experiments().release_bank(experiment(row))
            raise
        {"pause": mover.pause, "resume": mover.resume, "abort": mover.abort}[command]()
        if mover.state == PAUSED:
            experiments().release_bank(experiment(row))
        if mover.state in (PAUSED, ABORTED):
            await execution.load.stop()
        elif must_reserve_bank and mover.state == RUNNING:
            execution.start_load()

    def require_idle(self, unless_resting: Redistribution | None = None) -> None:
        row = self.active
        if row is not None and not (self.resting and unless_resting and row.key == unless_resting.key):
            raise self.refusal_during(row)
        if change := unfinished_change():
            raise Problem("conflict", change)

    def refusal_during(self, row: Redistribution, code: str = "conflict") -> Problem:
        detail = f"redistribution {row.key} is {row.status}"
        if self.execution is not None and (wait := self.execution.wait_in_words):
            detail += f", but has not ended: {wait}"
        return Problem(code, f"{detail}; one at a time", extra={"redistribution": row.key})

    def _release(self, row: Redistribution) -> None:
        experiments().release_bank(experiment(row))
        self._compile_if_idle()

    def _compile_if_idle(self) -> None:
        """Start to compile the partitioner in the background, unless a redistribution is running.

        Compiling would take a core from the redistribution, and distort its measurements.
        """
        is_idle = self.active is None and not self._is_compiler_held
        if self._may_compile and is_idle and not len(self._compiler):
            self._compiler.start(warm())

    @contextmanager
    def without_compiling(self) -> Iterator[None]:
        """Keep the partitioner from being compiled in the background within the ``with`` block.

        This is for a measurement that begins before its redistribution, and ends after it.
        """
        self._is_compiler_held = True
        self._compiler.cancel(None)
        try:
            yield
        finally:
            self._is_compiler_held = False
            self._compile_if_idle()

    def moving(self) -> list[tuple[int, int, int]]:
        """The accounts that are moving now: account, from, to."""
        batches = self.execution.moving.values() if self.execution else ()
        return [(account, batch.source, batch.target) for batch in batches for account in batch.accounts]

    # --- the site's start and end ------------------------------------------------------

    def start(self) -> None:
        async def resume_then_compile() -> None:
            await self.resume_unfinished()
            self._may_compile = True
            self._compile_if_idle()

        run_at_first_connection(resume_then_compile)
        watch()  # starts collecting latency and throughput
        run_at_first_connection(loads().load_last_reset)

    async def resume_unfinished(self) -> None:
        await drains().read()
        for row in await records.unfinished():
            if self.active is not None and self.active.key == row.key:  # begun since the site started
                continue
            if row.status == PLANNING:
                reason = "the site stopped during planning"
                await records.change(row, status=FAILED, reason=reason, ended=records.now())
            elif _needs_dropped_cluster(row):
                await records.change(row, status=ABORTED, reason=OUTLIVED, ended=records.now())
            elif self.execution is None:
                _log.info("resuming redistribution %s", row.key)
                self._start_moving(row, await records.parts_of(row), OwnLoad())

    async def close(self) -> None:
        self._may_compile = False
        await self._compiler.close()
        await self.jobs.close()


def new_row(options: dict[str, Any], actor: str, origin: str = "hand") -> Redistribution:
    key = secrets.token_hex(16)
    return Redistribution(
        key=key,
        status=PLANNING,
        origin=origin,
        actor=actor,
        created=records.now(),
        options=options,
        incarnation=incarnation() or None,
    )


def _needs_dropped_cluster(row: Redistribution) -> bool:
    """Whether the moves of ``row`` name a cluster that the bank no longer has.

    That shows that the bank has started over, even before any node has reported.
    """
    clusters = {cluster for move in records.unpacked(row.plan)["moves"] for cluster in move[1:3]}
    return not clusters <= topology().cluster_by_id.keys()


def _figures_of_few(
    transfers: list[list[int]], moves: list[list[int]]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """The metrics of ``transfers``, such as their share across clusters, before and after ``moves``."""
    from consensus.redistribution.partitioner.traffic import Sample  # it needs NumPy

    placement = gatherer().serving()
    sample = Sample.of(placement.accounts, transfers)
    return gatherer().figures_of(sample), sample.figures(placement.after(moves), len(placement.clusters))


def _restores(picture: dict[str, Any], moves: list[list[int]]) -> bool:
    """Whether ``moves`` return every account in a plan's ``picture`` to its owner from before that plan.

    Only then can a rollback reuse the plan's initial metrics as its prediction.
    """
    placement = gatherer().placement
    blocks = placement.after(moves)
    return bool([placement.clusters[blocks[dot - 1]] for dot in picture["dots"]] == picture["owners"])


def _would_slow(plan: dict[str, Any]) -> bool:
    return would_slow(plan["before"]["cross_shard_pct"], plan["predicted"]["cross_shard_pct"])


async def _learn_drains() -> None:
    await drains().read()
    if drains().closed:
        await gatherer().refresh_placement()


async def require_clusters_to_plan_for() -> None:
    """Raise a Problem (409) if no plan is possible: only one cluster is active, or a drain is unfinished.

    Call this before slow preparations for a plan.
    """
    await _learn_drains()
    _require_several_clusters()
    _require_finished_drains()


def _require_several_clusters() -> None:
    if len(topology().clusters) == 1:
        raise Problem("conflict", "this bank has one cluster, so no transfer crosses clusters")


def _require_finished_drains() -> None:
    """Raise a Problem (409) if a draining cluster still owns accounts, or drains have left only one cluster.

    The planner knows only the active clusters, so they must own all accounts.
    """
    if not (closed := drains().closed):
        return
    if unfinished := closed - gatherer().emptied():
        detail = (
            f"cluster {min(unfinished)} is draining but still owns accounts; drain it again, or rejoin it"
        )
        raise Problem("conflict", detail)
    if len(topology().clusters) - len(closed) == 1:
        raise Problem("conflict", "only one cluster is active, so no transfer crosses clusters")


def require_feasible(row: Redistribution, moves: list[list[int]]) -> None:
    """Raise a Problem if the bank has changed since ``row`` was planned (409), or a cluster is down (503)."""
    if is_outlived(row):
        raise Problem("conflict", "the bank was reset or restored after this plan was made; make a new one")
    drains().require_open({move[2] for move in moves})
    placement = gatherer().placement
    if any(placement.owner(account) != source for account, source, *_ in moves):
        raise Problem("conflict", "accounts have moved since this plan was made; make a new one")
    _require_clusters(moves)


def _require_clusters(moves: list[list[int]]) -> None:
    if down := outage({cluster for move in moves for cluster in move[1:3]}):
        raise Problem("unavailable", f"{down}, so nothing was moved; try again when it is back")


async def _store_plan(row: Redistribution, values: dict[str, Any]) -> None:
    """Store the finished plan's ``values`` in ``row``.

    Raises a Problem (504) if the database has not confirmed the write in time. The write is still retried.
    """
    store = partial(records.change, row, **values, own_traffic=row.own_traffic)
    await carry_out_decision(write_until_stored(store), row.key)
    if row.status == PLANNED:
        trace("mig.plan", row, moves=row.total)
    await action_log.record(row.actor, "redistribution-plan", {"id": row.key, "moves": row.total}, row.status)


@cache
def redistributions() -> Redistributions:
    return Redistributions()
