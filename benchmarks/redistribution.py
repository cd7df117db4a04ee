"""``make bench-redistribution``: measures throughput, outcomes and unavailability while accounts move.

A temporary bank runs at full speed, with transfers that mostly stay within small communities of accounts.
During this load, the program collects the traffic statistics, plans a redistribution and carries it out.

The program then compares the redistributed bank with a fresh bank of the same size. The fresh bank gets
transfers between uniformly chosen accounts, with the same share of them crossing clusters. The two banks
should be equally fast.
"""

import argparse
import asyncio
import secrets
import time
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np

from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.bench.harness import Figure, Group, Report, run_program, standard_topology
from consensus.cli.common.command import UsageError
from consensus.client.admin_client import AdminClient
from consensus.percentiles import percentile
from consensus.redistribution.mover import AccountMove, MoveBatch, Mover
from consensus.redistribution.partitioner.traffic import Traffic
from consensus.redistribution.plans import Placement, compile_first, gather, make_plan
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.temporary_bank import private_bank, to_stderr

CLIENTS: Final = 100
BEFORE_S: Final = 15.0
AFTER_S: Final = 12.0
MOVES_TIMEOUT_S: Final = 60.0
"""The timeout for the moves. The load's duration includes all of it, even if the moves are faster."""
SETTLE_S: Final = 2.0
COMPARISON_ROUNDS: Final = 3
COMPARISON_S: Final = 5.0
COMPARISON_WARMUP_S: Final = 5.0
"""The warm-up of each comparison round, in which clients learn the new owners of moved accounts."""
HALF_LIFE_S: Final = 60.0

LOAD_LABEL: Final = "transfers among communities"
REDISTRIBUTED_LABEL: Final = "redistributed bank"
FRESH_LABEL: Final = "fresh bank"


class MovePeriod(NamedTuple):
    """The start and end of the moves, in seconds since the load began."""

    begun_s: float
    over_s: float


class _LoadClock:
    """Measures the seconds since the load began. The load's first progress report sets the clock."""

    def __init__(self) -> None:
        self._load_started_at: float | None = None
        self.started = asyncio.Event()

    def on_progress(self, elapsed_s: float, metrics: RunMetrics, total_operations: int) -> None:
        if self._load_started_at is None:
            self._load_started_at = time.monotonic() - elapsed_s
            self.started.set()

    def now_s(self) -> float:
        assert self._load_started_at is not None
        return time.monotonic() - self._load_started_at


async def redistribute_under_load(bank: LocalBank, clock: _LoadClock) -> dict[str, Any]:
    topology = bank.topology
    async with AdminClient(topology, bank.secret) as admin:
        traffic, placement = Traffic(topology.accounts), Placement(topology)
        await clock.started.wait()
        await asyncio.sleep(BEFORE_S)
        for node in topology.nodes:
            await gather(traffic, node, admin.ask_one)
        planning_began_s = time.monotonic()
        now_ms = time.time() * 1e3
        plan, _ = await make_plan(traffic.window(now_ms, HALF_LIFE_S), placement, {})
        planning_s = time.monotonic() - planning_began_s
        to_stderr(f"planned in {planning_s:.1f} s: {plan['status']}, {len(plan['moves'])} moves")
        if not plan["moves"]:  # on a slow machine, the traffic is too thin to show the communities
            raise UsageError(
                "the plan moves no account, so there is nothing to measure; try fewer --accounts"
            )
        batches: list[MoveBatch] = []

        async def on_batch_update(batch: MoveBatch) -> None:
            if batch.phase:  # empty while the batch is in progress
                batches.append(batch)

        moves = [AccountMove(account, source, target) for account, source, target, *_ in plan["moves"]]
        mover = Mover(topology, secrets.token_hex(16), moves, admin.ask_one, on_batch_update)
        moves_begun_s = clock.now_s()
        async with asyncio.timeout(MOVES_TIMEOUT_S):
            await mover.run()
        move_period = MovePeriod(moves_begun_s, clock.now_s())
        moving_s = move_period.over_s - move_period.begun_s
        to_stderr(f"moved {len(mover.moved)} of {len(moves)} in {moving_s:.1f} s")
        await asyncio.sleep(SETTLE_S + AFTER_S)
        for node in topology.nodes:
            await gather(traffic, node, admin.ask_one)
            await placement.read(node, admin.ask_one)
        recent_traffic = traffic.since(time.time() * 1e3, AFTER_S)
        return {
            "plan": plan,
            "planned_s": planning_s,
            "move_period": move_period,
            "batches": batches,
            "given_up": len(mover.given_up),
            "observed_pct": recent_traffic.cross_shard_pct(placement.blocks),
        }


def figures(moved: dict[str, Any], results: Mapping[str, Any]) -> Iterator[Figure]:
    result = results[LOAD_LABEL]
    # The number of successful transfers in each short interval (bin) of the run.
    bins = np.array(result["timeline"]["succeeded"], dtype=float)
    bins_per_s = 1_000 / result["timeline"]["bin_ms"]
    moves_start_s, moves_end_s = moved["move_period"]

    def mean_tps(start_s: float, end_s: float) -> float:
        bins_in_period = bins[int(start_s * bins_per_s) : int(end_s * bins_per_s)]
        return float(bins_in_period.mean() * bins_per_s) if len(bins_in_period) else 0.0

    tps_before = mean_tps(1.0, BEFORE_S)
    tps_after = mean_tps(moves_end_s + SETTLE_S, moves_end_s + SETTLE_S + AFTER_S)
    first_second = int(moves_start_s)
    end_second = max(first_second + 1, int(moves_end_s))  # cover at least one second
    tps_during_moves = [mean_tps(second, second + 1) for second in range(first_second, end_second)]
    # One entry per moved account, which was unavailable for as long as its batch took.
    unavailable_ms = [batch.took_ms for batch in moved["batches"] for _ in batch.moved]
    unexpected_aborts = sum(
        count for reason, count in result["aborted"].items() if reason != "insufficient_funds"
    )
    unexpected_outcomes = unexpected_aborts + sum(result["refused"].values()) + result["unknown"]
    plan, observed_pct = moved["plan"], moved["observed_pct"]
    predicted_pct = plan["predicted"]["cross_shard_pct"]
    shares = {
        "% before": plan["before"]["cross_shard_pct"],
        "% predicted": predicted_pct,
        "% observed": observed_pct,
    }
    rates = {"per second before": tps_before, "after": tps_after}
    yield Figure(
        "throughput after, over before", tps_after / tps_before, target=1.5, is_minimum=True, details=rates
    )
    yield Figure(
        "mean during the moves, over before",
        float(np.mean(tps_during_moves)) / tps_before,
        target=0.85,
        is_minimum=True,
    )
    yield Figure(
        "worst second of the moves, over before",
        min(tps_during_moves) / tps_before,
        target=0.65,
        is_minimum=True,
    )
    yield Figure(
        "share across clusters, points from the prediction",
        abs(observed_pct - predicted_pct),
        target=1.0,
        details=shares,
    )
    p99_ms = percentile(sorted(unavailable_ms), 99) if unavailable_ms else 0.0
    yield Figure(
        "unavailability of an account, p99 ms",
        p99_ms,
        target=60.0,
        details={"accounts moved": len(unavailable_ms)},
    )
    yield Figure("unavailability of an account, greatest ms", max(unavailable_ms, default=0.0), target=400.0)
    yield Figure(
        "outcomes besides committed and insufficient_funds",
        float(unexpected_outcomes),
        target=0.0,
    )
    yield Figure("accounts that could not be moved", float(moved["given_up"]), target=0.0)
    yield Figure("planning in s", moved["planned_s"])


async def compare_with_fresh(
    report: Report, redistributed: LocalBank, communities: BenchOptions, cross_pct: float
) -> None:
    topology = standard_topology(accounts=redistributed.topology.accounts)
    uniform_load = msgspec.structs.replace(communities, population="anybody", cross_pct=cross_pct)

    async def run_load(bank: LocalBank, load: BenchOptions, round_number: int) -> dict[str, Any]:
        return await run_bench(bank.topology, bank.secret, load)

    def comparison_figures(results: Mapping[str, Any]) -> Iterator[Figure]:
        redistributed_tps, fresh_tps = (
            results[name]["throughput_tps"] for name in (REDISTRIBUTED_LABEL, FRESH_LABEL)
        )
        rates = {"per second": redistributed_tps, "fresh": fresh_tps}
        yield Figure(
            "throughput over a fresh bank's",
            redistributed_tps / fresh_tps,
            target=0.9,
            is_minimum=True,
            details=rates,
        )

    async with private_bank(topology) as fresh_bank:
        measurements = {
            REDISTRIBUTED_LABEL: partial(run_load, redistributed, communities),
            FRESH_LABEL: partial(run_load, fresh_bank, uniform_load),
        }
        await report.measure(
            Group("After the redistribution", measurements, comparison_figures), COMPARISON_ROUNDS
        )


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    await compile_first(to_stderr)  # so that compiling the partitioner does not count as planning time
    for _ in range(options.rounds):
        await _run_round(report, options)


async def _run_round(report: Report, options: argparse.Namespace) -> None:
    topology = standard_topology(accounts=options.accounts)
    load_duration_s = BEFORE_S + MOVES_TIMEOUT_S + SETTLE_S + AFTER_S + options.plan_s
    load = BenchOptions(
        clients=CLIENTS, duration_s=load_duration_s, population="communities", seed=options.seed
    )
    redistribution_result: dict[str, Any] = {}
    async with private_bank(topology) as bank:

        async def load_and_redistribute(round_number: int) -> dict[str, Any]:
            clock = _LoadClock()
            load_task = asyncio.create_task(run_bench(topology, bank.secret, load, clock.on_progress))
            try:
                redistribution_result.update(await redistribute_under_load(bank, clock))
                return await load_task
            finally:
                load_task.cancel()

        await report.measure(
            Group(
                "During the redistribution",
                {LOAD_LABEL: load_and_redistribute},
                partial(figures, redistribution_result),
            ),
            rounds=1,
        )
        comparison_load = msgspec.structs.replace(load, duration_s=COMPARISON_S, warmup_s=COMPARISON_WARMUP_S)
        await compare_with_fresh(report, bank, comparison_load, redistribution_result["observed_pct"])


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.redistribution", description=__doc__)
    parser.add_argument(
        "--accounts", type=int, default=9_000, help="accounts in all clusters together (9000)"
    )
    parser.add_argument("--plan-s", type=float, default=20.0, help="seconds allowed for planning (20)")
    parser.add_argument("--seed", type=int, default=1, help="the same seed gives the same load (1)")
    return run_program("bench-redistribution", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
