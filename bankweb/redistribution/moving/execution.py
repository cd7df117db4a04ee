"""Carries out one stored plan, and measures the traffic meanwhile and afterwards."""

import asyncio
from functools import partial
from typing import Any, Final

import msgspec
from django.urls import reverse

from bankweb.decisions import write_until_stored
from bankweb.ledger.undone import is_past
from bankweb.orchestration import births
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import REDISTRIBUTION, Experiment, experiments
from bankweb.orchestration.node_connections import connections
from bankweb.redistribution import records
from bankweb.redistribution.drains import drains
from bankweb.redistribution.latency import watch
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving.batch_clips import BatchClips
from bankweb.redistribution.moving.costs import CostMeter
from bankweb.redistribution.outage import outage
from bankweb.redistribution.planning.conditions import conditions, measured_tps
from bankweb.redistribution.planning.last_traffic import keeper
from bankweb.redistribution.planning.making import trace
from bankweb.redistribution.planning.observing import current_load
from bankweb.redistribution.planning.own_load import OwnLoad
from bankweb.redistribution.records import ABORTED, DONE, DRAIN, FAILED, FILL, MOVE, PAUSED, PLAN, RUNNING
from bankweb.redistribution.traffic import FEW_MAX, ask, gatherer, loads, now_ms, without_ambient
from bankweb.runs.jobs import CRASHED
from consensus.redistribution.mover import AccountMove, BankResetError, MoveBatch, Mover
from consensus.wording import numbered

SAMPLE_S: Final = 1.0
SERIES_MAX: Final = 600
TIES_AFTER_MAX: Final = 500
VERIFY_S: Final = 5.0
"""The time after the last move over which the observed figures are measured."""
FLOWING_S: Final = 2.0
"""How recently the bank must have had traffic for the effect of a drain or a fill to be measured."""
LEAD_IN_S: Final = 2.0
"""The site's demonstration traffic runs this long before the first move, to learn the usual latency."""
LOOKBACK_S: Final = 10
"""The series of measurements starts this long before the first move."""
OUTLIVED: Final = "the bank was reset or restored after this redistribution began"
TITLES: Final = {
    PLAN: "Redistribution {row.key:.8}",
    MOVE: "Moving accounts to cluster {row.cluster}",
    DRAIN: "Draining cluster {row.cluster}",
    FILL: "Filling cluster {row.cluster}",
}
UNDONE: Final = {PLAN: "a redistribution", MOVE: "a move by hand", DRAIN: "a drain", FILL: "a fill"}


def is_outlived(row: Redistribution) -> bool:
    """Whether the bank was reset or restored after ``row`` was planned or started."""
    if row.incarnation is None:  # a row of release 0.2, or a plan of a release up to 0.4
        return (row.started or row.created) < loads().reset_at
    return is_past(row.incarnation)


def experiment(row: Redistribution) -> Experiment:
    title = f"The undo of {UNDONE[row.purpose]}" if row.undoes else TITLES[row.purpose].format(row=row)
    return Experiment(REDISTRIBUTION, title, reverse("redistribution", args=[row.key]))


class Execution:
    """Carries out the moves of the redistribution ``row``, and measures their effect.

    ``phase`` is ``migrate`` while accounts move, then ``verify`` while the effect is measured.
    """

    def __init__(self, row: Redistribution, stored_batches: list[MoveBatch], load: OwnLoad) -> None:
        self.row, self.load = row, load
        self.phase = "migrate"
        self.is_measuring = self._awaits_bank = False
        self.moving = {batch.number: batch for batch in stored_batches if not batch.phase}
        """The batches that are in progress, by number."""
        plan = records.unpacked(row.plan)
        self._transfers: list[list[int]] | None = plan.get("transfers")
        """The accounts of each transfer that the plan was made for, if it was made for only a few transfers.

        It is None for a plan from a whole window of traffic.
        """
        self._moves = moves = [AccountMove(*move[:3]) for move in plan["moves"]]
        self._clusters = {cluster for move in moves for cluster in (move.source, move.target)}
        self.mover = Mover(
            topology(), row.key, moves, ask, self._save, stored_batches, watch().p99_ms, row.incarnation or 0,
            load="expected" if row.own_traffic else "unknown", drained=gatherer().emptied() - self._clusters,
        )  # fmt: skip
        self._costs = CostMeter(row, stored_batches, lambda: self.mover.state == PAUSED and not self.moving)
        self._clips = BatchClips(row, stored_batches, ask, self._costs.marker.faults)
        if row.status == PAUSED:
            self.mover.pause()
        elif row.status == ABORTED:
            self.mover.abort()

    @property
    def obstacle(self) -> str:
        """The outage that keeps the redistribution from going on or ending, in words; "" if there is none."""
        down = outage(self._clusters) if self.phase == "migrate" else ""
        if not down or self.mover.state == PAUSED:
            return ""
        if self.mover.state == ABORTED:
            return f"{down}, and only it knows how its last batch ended"
        return f"{down}, and the moves wait for it"

    @property
    def delay(self) -> str:
        """What has kept the accounts from moving for a while, in words; "" if they are moving."""
        if self.obstacle or self.phase != "migrate":
            return self.obstacle
        awaited = "another experiment to end" if self._awaits_bank else self.mover.awaited
        return f"the moves wait for {awaited}" if awaited else ""

    @property
    def wait_in_words(self) -> str:
        """What the redistribution waits for, if it is held up or aborted; otherwise ""."""
        if self.obstacle or self.mover.state != ABORTED:
            return self.obstacle
        clusters = {cluster for batch in self.moving.values() for cluster in (batch.source, batch.target)}
        return f"its last batch waits for {numbered('cluster', clusters)}" if clusters else ""

    def start_load(self) -> None:
        """Start the site's demonstration traffic, if the plan was made from it and no benchmark runs."""
        if self.row.own_traffic and current_load() is None:
            self.load.start()

    async def run(self) -> None:
        """Move the accounts, measure the effect, and store how the redistribution ended.

        If this is cancelled, the stored redistribution stays as it is, and the site's next start resumes it.
        """
        try:
            await self._move_and_measure()
        except Exception as error:
            is_reset = isinstance(error, ExceptionGroup) and error.split(BankResetError)[1] is None
            why = self._lost_cluster() or OUTLIVED
            await self._end(ABORTED if is_reset else FAILED, why if is_reset else CRASHED)
            if not is_reset:
                raise
        finally:
            await self.load.stop()

    def _lost_cluster(self) -> str:
        """A message that names a retired cluster that the moves need; "" if there is none.

        A cluster can be retired while the redistribution is paused.
        """
        retired = self._clusters & {cluster.id for cluster in topology().retired}
        return f"cluster {min(retired)} is retired" if retired else ""

    async def _move_and_measure(self) -> None:
        row, mover = self.row, self.mover
        if mover.state != PAUSED:
            self._awaits_bank = True
            await experiments().wait_and_reserve(experiment(row))
            self._awaits_bank = False
            if mover.state not in (PAUSED, ABORTED):
                self.start_load()
            if self.load.is_running:
                await asyncio.sleep(LEAD_IN_S - self.load.counted_s)
        async with self._costs.measuring(), self._clips.keeping(), asyncio.TaskGroup() as group:
            measuring_task = group.create_task(self._record_measurements())
            final_state = await mover.run()
            if final_state == DONE and await self._add_newcomers():
                final_state = await mover.run()
            finished_ms = now_ms()
            self._costs.end_moves()
            self.phase = "verify"
            is_measured = await self._has_effect_to_measure()
            if is_measured and final_state != ABORTED and mover.moved:
                self.is_measuring = True
                self.load.count_anew()
                await asyncio.sleep(VERIFY_S)
            await self._clips.settle(connections().connected())
            measuring_task.cancel()
        await gatherer().gather(fresh_s=0.0)
        measured = self._measured(finished_ms) if is_measured or self._transfers is not None else {}
        if "observed" in measured and mover.moved and not self.is_measuring:  # it was taken during the moves
            measured["observed"]["throughput_tps"] = None
        measured |= await self._effect_on_last_traffic(
            is_needed=not measured and len(mover.moved) < row.total
        )
        reason = ""
        if mover.given_up:
            examples = ", ".join(f"{account} ({why})" for account, why in list(mover.given_up.items())[:5])
            reason = f"left where they are: {len(mover.given_up)}, among them {examples}"
        await self._end(ABORTED if final_state == ABORTED else DONE, reason, **measured)

    async def _add_newcomers(self) -> bool:
        """Add moves for the accounts that a draining cluster has opened since the plan. True if any.

        The cluster that owns the last initial account opens all new accounts. The added moves send them to
        the cluster to which that account has moved.
        """
        if (
            source := self.row.drained_cluster
        ) is None or await births.fresh_last_account() == topology().accounts:
            return False
        await gatherer().gather(fresh_s=0.0)
        placement, planned = gatherer().placement, {move.account for move in self._moves}
        target = placement.owner(placement.last_initial)
        left = ((placement.blocks == placement.block_of[source]).nonzero()[0] + 1).tolist()
        moves = [
            AccountMove(each, source, target)
            for each in left
            if each > placement.last_initial and each not in planned
        ]
        if not moves or target in drains().closed:
            return False
        plan = records.unpacked(self.row.plan)
        plan["moves"] += [[*move, 0, 0, 0, 0] for move in moves]  # no counts explain such a move
        await write_until_stored(
            partial(records.change, self.row, plan=records.packed(plan), total=len(plan["moves"]))
        )
        self._moves += moves
        self._clusters |= {source, target}
        self.mover.add(moves)
        return True

    async def _has_effect_to_measure(self) -> bool:
        """Whether to measure the traffic after the moves.

        It is not measured after a move by hand, because measuring reserves the bank for seconds, which would
        delay the user's next move.
        """
        if self.row.purpose == MOVE or self._transfers is not None:
            return False
        if self.row.purpose == PLAN and (self.load.is_running or current_load() is not None):
            return True
        began_ms = now_ms()
        await gatherer().gather()
        span_s = VERIFY_S if self.row.purpose == PLAN else FLOWING_S
        return gatherer().figures(span_s + (now_ms() - began_ms) / 1_000) is not None  # nodes may be slow

    async def _effect_on_last_traffic(self, *, is_needed: bool) -> dict[str, Any]:
        """The share across of the last stored traffic before and after the moves, as a field for the row.

        ``is_needed`` is true if neither a measurement nor the plan's prediction tells what the moves
        achieved.
        """
        last, placement = await (keeper().renewed() if is_needed else keeper().stored()), gatherer().placement
        is_flowing = (gatherer().figures(FLOWING_S) or {"window": 0})["window"] > FEW_MAX
        if last is None or not (is_needed or self.row.last_traffic or (self.row.undoes and not is_flowing)):
            return {}
        moved = self.mover.moved
        back = [(move.account, move.target, move.source) for move in self._moves if move.account in moved]
        effect = await last.effect(self.row, len(moved), placement.after(back), placement.blocks)
        return {"last_traffic": msgspec.to_builtins(effect)}

    async def _end(self, status: str, reason: str, **measured: Any) -> None:
        await self.load.stop()
        row, moved = self.row, len(self.mover.moved)
        values = {"status": status, "reason": reason, "moved": moved, "ended": records.now()}
        values |= self._costs.fields()
        await write_until_stored(partial(records.change, row, **values, **measured, series=row.series))
        if status == DONE:
            trace("mig.done", row, moved=moved)
        else:
            trace("mig.abort", row, why=reason or f"stopped after {moved} of {row.total} accounts")

    async def _save(self, batch: MoveBatch) -> None:
        await write_until_stored(partial(records.save_part, self.row, batch))
        self._costs.count(batch)
        self._clips.note(batch)
        if batch.phase:  # it is over
            self.moving.pop(batch.number, None)
        else:
            self.moving[batch.number] = batch

    async def _record_measurements(self) -> None:
        row, traffic = self.row, gatherer()
        if not row.series:
            await traffic.gather(fresh_s=0.0)
            row.series = recent_measurements()
        ago_s = (records.now() - (row.started or row.created)).total_seconds()
        started_ms = now_ms() - 1_000 * max(ago_s, 0.0, *(earlier[0] for earlier in row.series))
        while True:
            if is_outlived(row) or self._lost_cluster():  # a paused mover would not notice
                raise BankResetError
            if self.obstacle:
                await self.load.stop()
            elif self.mover.state == RUNNING:
                self.start_load()
            await traffic.gather()
            cross_shard_pct, _count = traffic.cross_shard_share(span_s=2.0)
            elapsed_s = round((now_ms() - started_ms) / 1_000, 1)
            moved = len(self.mover.moved)
            measurement = [elapsed_s, cross_shard_pct, moved, watch().tps(), watch().p99_ms()]
            series = [*row.series[-SERIES_MAX:], measurement]
            costs = self._costs.fields()
            await write_until_stored(partial(records.change, row, moved=moved, series=series, **costs))
            await asyncio.sleep(SAMPLE_S)

    def _measured(self, finished_ms: float) -> dict[str, Any]:
        """Measure the traffic since the last move (``finished_ms``), and return it as fields for the row.

        The period reaches back to that move even if the nodes were slow to report.
        """
        from consensus.redistribution.partitioner.traffic import Sample  # it needs NumPy

        traffic = gatherer()
        if self._transfers is not None:
            return {"observed": traffic.figures_of(Sample.of(traffic.placement.accounts, self._transfers))}
        span_s = max(VERIFY_S, (now_ms() - finished_ms) / 1_000)
        sample = without_ambient(traffic.traffic.since(now_ms(), span_s))
        if not sample.count:
            return {}
        if self.load.is_running:
            keeper().note_result(sample)
        rate = {"throughput_tps": measured_tps(self.load, span_s), **conditions(self.load)}
        # The plan fits the ties that it was made from better than any others, so they would flatter it.
        picture = self.row.picture and records.packed(
            {**records.unpacked(self.row.picture), "ties_after": traffic.ties_of(sample, TIES_AFTER_MAX)}
        )
        return {"observed": traffic.figures_of(sample) | rate, "picture": picture}


def recent_measurements() -> list[list[Any]]:
    """The share across and the throughput in each of the seconds before a redistribution starts.

    The rows have the format of :attr:`Redistribution.series`, with negative times.
    """
    traffic = gatherer()
    return [
        [-float(ago_s), traffic.cross_shard_share(1.0, ago_s)[0], 0, watch().tps(1.0, ago_s), None]
        for ago_s in range(LOOKBACK_S, 0, -1)
    ]
