"""Plans, carries out, pauses and undoes redistributions of the site's bank, one at a time.

Each decision of a user or of the automatic trigger is stored before the site acts on it, so that the site can
continue after a restart. Running redistributions resume and paused ones stay paused. Aborted ones complete
the batches of moves that they had begun. Unfinished plans are marked as failed.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections.abc import Awaitable, Callable
from functools import cache, partial
from typing import Any, Final

from django.urls import reverse

from bankweb.decisions import decided, write_until_stored
from bankweb.identity import action_log
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import REDISTRIBUTION, Experiment, experiments
from bankweb.orchestration.hosts import topology_conflict
from bankweb.orchestration.startup import at_first_worker
from bankweb.redistribution import records
from bankweb.redistribution.conditions import conditions
from bankweb.redistribution.latency import watch
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.planning import Planning, trace
from bankweb.redistribution.records import (
    ABORTED,
    DONE,
    FAILED,
    PAUSED,
    PLANNED,
    PLANNING,
    RUNNING,
)
from bankweb.redistribution.traffic import ask, gatherer, loads, now_ms
from bankweb.rest.problems import Problem
from consensus.redistribution.mover import AccountMove, MoveBatch, Mover
from consensus.redistribution.plans import warm

_log = logging.getLogger(__name__)

SAMPLE_S: Final = 1.0
SERIES_MAX: Final = 600
VERIFY_S: Final = 5.0
"""The time after the last move over which the observed figures are measured."""
LOOKBACK_S: Final = 10
ALLOWED_MOVER_STATES: Final = {
    "pause": (RUNNING, PAUSED),
    "resume": (RUNNING, PAUSED),
    "abort": (RUNNING, PAUSED, ABORTED),
}
"""For each command, the states of the mover in which it is allowed."""
STATUS_AFTER: Final = {"pause": PAUSED, "resume": RUNNING, "abort": ABORTED}


def experiment(row: Redistribution) -> Experiment:
    """The redistribution as an experiment on the live bank."""
    title = "Taking back" if row.origin == "rollback" else "Redistribution"
    return Experiment(REDISTRIBUTION, f"{title} {row.key[:8]}", reverse("redistribution", args=[row.key]))


class Execution:
    """A redistribution that is being carried out.

    ``phase`` is ``migrate`` while accounts move, then ``verify`` while the effect is measured.
    """

    def __init__(self, row: Redistribution, mover: Mover) -> None:
        self.row = row
        self.mover = mover
        self.phase = "migrate"
        self.moving: dict[int, MoveBatch] = {}
        """The batches that are in progress, by number."""


class Redistributions(Planning):
    """Plans and carries out redistributions."""

    def __init__(self) -> None:
        super().__init__()
        self.execution: Execution | None = None
        """The redistribution that is being carried out, if any."""

    # --- carrying out ------------------------------------------------------------------

    async def apply(self, row: Redistribution, actor: str) -> None:
        """Carry out a plan exactly as stored.

        Raises:
            Problem: its status does not allow that, or another one is in progress (409).
        """
        self._require_idle()
        if row.status != PLANNED:
            raise Problem(
                "conflict", f"this redistribution is {row.status}; only a planned one can be applied"
            )
        entry = action_log.entry(actor, "redistribution-apply", {"id": row.key, "moves": row.total}, "begun")
        await decided(self._begin(row, lambda: records.begin(row, entry)))

    async def _begin(self, row: Redistribution, store: Callable[[], Awaitable[None]]) -> None:
        """Reserve the bank, and carry ``row`` out once ``store`` has marked it as running."""
        experiments().take(experiment(row))
        try:
            await store()
        except BaseException:
            experiments().give(experiment(row))
            raise
        self._start_moving(row, [])

    async def rollback(self, row: Redistribution, actor: str) -> Redistribution:
        """Move the accounts of ``row`` back, latest first, as a new redistribution.

        Raises:
            Problem: ``row`` is still running or moved nothing, or another redistribution is in progress
                (409).
        """
        self._require_idle()
        if row.status not in (DONE, ABORTED, FAILED) or row.ended is None or not row.moved:
            raise Problem("conflict", "only a finished redistribution that has moved accounts can be undone")
        parts = await records.parts_of(row)
        reversed_moves = [
            # A plan's move is [account, from, to] and four figures that explain it. A rollback has no
            # figures.
            [account, part.target, part.source, 0, 0, 0, 0]
            for part in reversed(parts)
            for account in reversed(part.moved)
        ]
        undoing = Redistribution(
            key=secrets.token_hex(16),
            status=RUNNING,
            origin="rollback",
            undoes=row.key,
            actor=actor,
            created=records.now(),
            started=records.now(),
            total=len(reversed_moves),
            plan=records.packed({"moves": reversed_moves, "table": [], "method": "rollback"}),
        )
        entry = action_log.entry(
            actor, "redistribution-rollback", {"id": row.key, "moves": len(reversed_moves)}, "begun"
        )
        adding = records.add(undoing, entry)
        await decided(self._begin(undoing, lambda: records.decide(adding, undoing, RUNNING)))
        return undoing

    async def steer(self, row: Redistribution, command: str, actor: str) -> None:
        """Run a user's command on ``row``: ``apply``, ``pause``, ``resume`` or ``abort``.

        After an abort, no further batch begins. Accounts that have moved stay where they are;
        :meth:`rollback` moves them back. Aborting a plan that is still being made cancels the planning.

        Raises:
            Problem: its status does not allow that (409).
        """
        if command == "apply":
            await self.apply(row, actor)
            return
        if command == "abort" and self._is_planning(row) and self.stop_planning():
            await action_log.record(actor, "redistribution-abort", {"id": row.key}, "ok")
            return
        execution = self._execution_of(row)
        mover = execution.mover
        if mover.state not in ALLOWED_MOVER_STATES[command]:
            raise Problem("conflict", f"cannot {command}: moving is {mover.state}")
        await decided(self._steer(execution, command, actor))
        row.status = execution.row.status

    async def _steer(self, execution: Execution, command: str, actor: str) -> None:
        """Store the command with its entry in the action log, then carry it out."""
        row, mover = execution.row, execution.mover
        reserves_bank = command == "resume" and mover.state == PAUSED
        if reserves_bank:
            experiments().take(experiment(row))
        entry = action_log.entry(actor, f"redistribution-{command}", {"id": row.key}, "ok")
        try:
            await records.steer(row, STATUS_AFTER[command], entry)
        except BaseException:
            if reserves_bank:
                experiments().give(experiment(row))
            raise
        if command == "pause":
            experiments().give(experiment(row))
        action = {"pause": mover.pause, "resume": mover.resume, "abort": mover.abort}[command]
        action()

    async def resume_unfinished(self) -> None:
        """Continue the redistributions of an earlier process."""
        for row in await records.unfinished():
            if row.status == PLANNING:
                await records.change(
                    row, status=FAILED, reason="the site stopped during planning", ended=records.now()
                )
            elif self.execution is None:
                _log.info("resuming redistribution %s", row.key)
                self._start_moving(row, await records.parts_of(row))

    def _is_planning(self, row: Redistribution) -> bool:
        return self.planning is not None and self.planning.key == row.key

    def _execution_of(self, row: Redistribution) -> Execution:
        if self.execution is None or self.execution.row.key != row.key:
            raise Problem("conflict", f"this redistribution is {row.status}, not running")
        return self.execution

    def _require_idle(self) -> None:
        busy = self.planning or (self.execution and self.execution.row)
        if busy:
            raise Problem("conflict", f"redistribution {busy.key} is {busy.status}; one at a time")
        if conflict := topology_conflict():
            raise Problem("conflict", conflict)

    def _start_moving(self, row: Redistribution, parts: list[MoveBatch]) -> None:
        moves = records.unpacked(row.plan)["moves"]
        account_moves = [AccountMove(move[0], move[1], move[2]) for move in moves]
        mover = self._make_mover(row, account_moves, parts)
        if row.status == PAUSED:
            mover.pause()
        elif row.status == ABORTED:
            mover.abort()
        self.execution = Execution(row, mover)
        self._start(self._run(self.execution))

    def _make_mover(
        self, row: Redistribution, account_moves: list[AccountMove], parts: list[MoveBatch]
    ) -> Mover:
        async def save(part: MoveBatch) -> None:
            await write_until_stored(lambda: records.save_part(row, part))
            if self.execution is not None:
                if part.phase:  # a batch gets a phase when it ends
                    self.execution.moving.pop(part.number, None)
                else:
                    self.execution.moving[part.number] = part

        return Mover(topology(), row.key, account_moves, ask, save, parts, watch().p99_ms)

    async def _run(self, execution: Execution) -> None:
        row, mover = execution.row, execution.mover
        try:
            if mover.state != PAUSED:
                await experiments().have(experiment(row))  # waits for the bank and reserves it
            async with asyncio.TaskGroup() as group:
                recording = group.create_task(self._record_measurements(execution))
                state = await mover.run()
                finished_ms = now_ms()
                execution.phase = "verify"
                if state != ABORTED and mover.moved:
                    await asyncio.sleep(VERIFY_S)
                recording.cancel()
            await gatherer().gather(fresh_s=0.0)
            reason = ""
            if mover.given_up:
                first_five = list(mover.given_up.items())[:5]
                examples = ", ".join(f"{account} ({why})" for account, why in first_five)
                reason = f"left where they are: {len(mover.given_up)}, among them {examples}"
            values = {
                "status": ABORTED if state == ABORTED else DONE,
                "reason": reason,
                "moved": len(mover.moved),
                "ended": records.now(),
                "observed": _metrics_since(finished_ms),
                "series": row.series,
            }
            await write_until_stored(lambda: records.change(row, **values))
            if state == ABORTED:
                trace("mig.abort", row, why=f"stopped after {len(mover.moved)} of {row.total} accounts")
            else:
                trace("mig.done", row, moved=len(mover.moved))
        except asyncio.CancelledError:
            # The site is shutting down: the row does not change, and the next process continues.
            raise
        except Exception:
            _log.exception("redistribution %s failed", row.key)
            trace("mig.abort", row, why="the site failed; its log says why")
            await records.change(
                row,
                status=FAILED,
                reason="the site's log says why",
                moved=len(mover.moved),
                ended=records.now(),
            )
        finally:
            self.execution = None
            experiments().give(experiment(row))

    async def _record_measurements(self, execution: Execution) -> None:
        """Add a row of measurements every second while accounts move."""
        row, traffic = execution.row, gatherer()
        if not row.series:
            await traffic.gather(fresh_s=0.0)
            row.series = lookback()
        while True:
            await traffic.gather(fresh_s=0.0)
            share, _count = traffic.share(span_s=2.0)
            at_s = round((records.now() - (row.started or row.created)).total_seconds(), 1)
            row.series = [
                *row.series[-SERIES_MAX:],
                [at_s, share, len(execution.mover.moved), watch().tps(), watch().p99_ms()],
            ]
            progress = {"moved": len(execution.mover.moved), "series": row.series}
            await write_until_stored(partial(records.change, row, **progress))
            await asyncio.sleep(SAMPLE_S)

    # --- queries -----------------------------------------------------------------------

    def moving(self) -> list[tuple[int, int, int]]:
        """The accounts that are moving now: account, from, to."""
        if self.execution is None:
            return []
        parts = self.execution.moving.values()
        return [(account, part.source, part.target) for part in parts for account in part.accounts]

    def start(self) -> None:
        """Continue unfinished redistributions once the bank is connected."""
        at_first_worker(self.resume_unfinished)
        at_first_worker(warm)
        watch()  # starts collecting latency and throughput
        at_first_worker(loads().load_last_reset)

    async def close(self) -> None:
        """Stop without ending redistributions; the next process continues them."""
        for task in list(self._tasks):
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


def lookback() -> list[list[Any]]:
    """Measurements for the last seconds before now, from the collected traffic.

    A row has: seconds from now (negative), cross-cluster percentage, accounts moved (0), commits per second,
    and the 99th percentile of the latency (None).
    """
    traffic = gatherer()
    return [
        [-float(ago), traffic.share(1.0, ago)[0], 0, watch().tps(1.0, ago), None]
        for ago in range(LOOKBACK_S, 0, -1)
    ]


def _metrics_since(finished_ms: float) -> dict[str, Any] | None:
    """The metrics since ``finished_ms``, when the last move ended. Late reports do not shift that start."""
    span_s = max(VERIFY_S, (now_ms() - finished_ms) / 1_000)
    figures = gatherer().figures(span_s)
    if figures is None:
        return None
    return {**figures, "throughput_tps": watch().tps(span_s), **conditions()}


@cache
def redistributions() -> Redistributions:
    """The process-wide redistribution service."""
    return Redistributions()
