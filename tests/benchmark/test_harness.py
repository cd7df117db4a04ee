"""The harness of the benchmark programs: rounds, verdicts, output; and each program on a small bank."""

from __future__ import annotations

import argparse
import asyncio
import json
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any
from urllib.parse import urlsplit
from urllib.request import urlopen

import pytest

from consensus.benchmark.options import BenchOptions
from consensus.cli import against_floor, live_bench, memory_bench, rest_bench, sizes_bench
from consensus.cli.harness import ROUNDS_FACTOR_MAX, Figure, Group, Report, run_program
from consensus.cli.served_bank import ServedBank, served_bank
from consensus.cli.sizes_bench import MILLION, Size
from consensus.protocol.topology import Topology
from consensus.supervisor.temporary_bank import topology_of


def group_of(
    values: Mapping[str, list[float]], target: float | None, taken: list[str] | None = None
) -> Group:
    """A group with a figure for each name, whose rounds yield ``values``, the last one again and again."""

    def measurement(name: str, found: list[float]) -> Any:
        async def take(turn: int) -> float:
            if taken is not None:
                taken.append(f"{name}{turn}")
            return found[min(turn, len(found)) - 1]

        return take

    def figures(results: Mapping[str, float]) -> Iterator[Figure]:
        for name, value in results.items():
            yield Figure(name, value, target, is_minimum=True, details={"double": 2 * value})

    return Group("group", {name: measurement(name, found) for name, found in values.items()}, figures)


async def test_measurements_take_turns_and_rows_are_medians() -> None:
    report, taken = Report(), []
    await report.measure(group_of({"a": [1.0, 9.0, 2.0], "b": [5.0]}, None, taken), 3)
    assert taken == ["a1", "b1", "a2", "b2", "a3", "b3"]
    assert [(row.name, row.value, row.details, row.met) for row in report.rows] == [
        ("a", 2.0, {"double": 4.0}, None),
        ("b", 5.0, {"double": 10.0}, None),
    ]


async def test_further_rounds_settle_a_close_verdict(capsys: pytest.CaptureFixture[str]) -> None:
    report = Report()
    await report.measure(group_of({"share": [0.41, 0.49, 0.46, 0.47, 0.47, 0.47, 0.47]}, 0.45), 3)
    (row,) = report.rows
    assert 3 < len(row.values) < ROUNDS_FACTOR_MAX * 3 and row.met and not row.is_too_close_to_call
    assert "share, round 4 of at most 15, as the targets are close" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("values", "rounds", "taken"),
    [
        ([0.6, 0.62, 0.61], 3, 3),  # far from the target
        ([0.41, 0.45, 0.49] * 10, 3, 3 * ROUNDS_FACTOR_MAX),  # never settled
        ([0.45], 1, 1),  # one round has no spread
    ],
)
async def test_the_number_of_rounds_is_bounded(values: list[float], rounds: int, taken: int) -> None:
    report = Report()
    await report.measure(group_of({"share": values}, 0.45), rounds)
    assert len(report.rows[0].values) == taken
    assert report.rows[0].is_too_close_to_call is (taken > rounds)


@pytest.mark.parametrize(
    ("value", "result", "strict", "status"),
    [(1.0, {}, True, 0), (0.1, {}, False, 0), (0.1, {}, True, 1), (1.0, {"conserved": False}, False, 1)],
)
def test_exit_status_and_document(
    value: float, result: dict[str, Any], strict: bool, status: int, capsys: pytest.CaptureFixture[str]
) -> None:
    async def benchmark(report: Report, options: argparse.Namespace) -> None:
        async def take(turn: int) -> dict[str, Any]:
            return result

        group = Group("group", {"one": take}, lambda _: [Figure("share", value, 0.5, is_minimum=True)])
        await report.measure(group, options.rounds)

    def program(*arguments: str) -> int:
        return run_program("bench-x", argparse.ArgumentParser(), list(arguments), benchmark, strict=strict)

    assert program("--json") == status
    document = json.loads(capsys.readouterr().out)
    (row,) = document["rows"]
    assert (row["value"], row["ratio"], row["met"]) == (value, 2 * value, value >= 0.5)
    assert program() == status
    assert ("missed" if value < 0.5 else "≥ 0.50") in capsys.readouterr().out
    assert program("--rounds", "0") == 2
    assert "--rounds: must be 1 to 100" in capsys.readouterr().err


def result_of(tps: float, **more: Any) -> dict[str, Any]:
    return {"throughput_tps": tps, "latency_ms": {"p50": 1.0, "p99": 2.0}, "started_s": 1.0, **more}


@pytest.mark.parametrize(("tps", "started_s", "met"), [(90, 20, True), (89, 20, False), (100, 21, False)])
def test_a_million_accounts_may_cost_a_tenth(tps: float, started_s: float, met: bool) -> None:
    sizes = (Size("few"), Size("many", accounts=MILLION))
    results = {"few": result_of(100), "many": result_of(tps, started_s=started_s)}
    share, start = [figure for figure in sizes_bench.figures(sizes, results) if figure.target is not None]
    assert (
        share.value >= sizes_bench.THROUGHPUT_RATIO_MIN and start.value <= sizes_bench.STARTUP_MAX_S
    ) is met


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_programs_measure_a_bank_with_its_site(monkeypatch: pytest.MonkeyPatch) -> None:
    """They share one bank, whose start is dearer than any of them. No figure here needs a long warm-up."""
    topology = topology_of(2, 1, 90, 100_000)
    async with served_bank(topology) as served:
        await the_site_is_ready(served)
        asked_for: list[Topology] = []

        @asynccontextmanager
        async def running(wanted: Topology) -> AsyncIterator[ServedBank]:
            asked_for.append(wanted)
            yield served

        for program in (against_floor, live_bench, memory_bench, rest_bench):
            monkeypatch.setattr(program, "served_bank", running)
        monkeypatch.setattr(against_floor, "topology_of", lambda *_: topology)
        monkeypatch.setattr(against_floor, "WARMUP_S", 0.0)
        await the_bank_is_measured_beside_the_floor()
        assert asked_for == [topology], "the bank beside the floor is served"
        await live_data_is_read_in_turn(topology)
        monkeypatch.setattr(memory_bench, "SAMPLE_INTERVAL_S", 0.2)
        await memory_is_watched_all_the_time(topology)
        monkeypatch.setattr(rest_bench, "LOADS", ((2, 1), (1, 20)))
        monkeypatch.setattr(rest_bench, "RATE", 40.0)
        monkeypatch.setattr(rest_bench, "WARMUP_S", 0.06)
        await loads_over_rest_are_measured_and_judged(topology)


async def the_site_is_ready(served: ServedBank) -> None:
    address = urlsplit(served.url)
    url = f"{address.scheme}://{address.netloc}/api/health/ready/"
    assert json.loads(await asyncio.to_thread(lambda: urlopen(url).read()))["status"] == "ready"


async def the_bank_is_measured_beside_the_floor() -> None:
    load = against_floor.Load("small", 4, clusters=1, nodes=1)
    report = await against_floor.against_floor(
        accounts=90, balance=100_000, duration_s=0.1, loads=(load,), rounds=1
    )
    assert report.conserved


async def live_data_is_read_in_turn(topology: Topology) -> None:
    bench = BenchOptions(clients=8, cross_pct=20.0, duration_s=0.5, warmup_s=0.0, rate=100.0)
    report = Report()
    await live_bench.measure(report, topology, bench, rounds=1)
    alone, *watched = report.rows
    assert report.conserved and alone.value > 0 and len(watched) == len(live_bench.LEVELS)
    for row in watched:
        assert row.details["frames"] > 0 and row.details["MB"] > 0 and row.details["per second"] > 0


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_sizes_are_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    small = {"clusters": 1, "clients": 4}
    sizes = (Size("few", accounts=90, **small), Size("slowly", accounts=90, batch=2, rate=50.0, **small))
    monkeypatch.setattr(sizes_bench, "SECTIONS", {"rate": sizes})
    monkeypatch.setattr(sizes_bench, "NODES", 1)
    monkeypatch.setattr(sizes_bench, "BenchOptions", partial(BenchOptions, warmup_s=0.0))
    report = Report()
    await sizes_bench.measure(report, ["rate"], rounds=1, duration_s=0.5)
    few, slowly, latency = report.rows
    assert report.conserved and few.details["start s"] > 0
    assert 0 < slowly.value < 100 and latency.target == sizes_bench.FIXED_RATE_P99_MAX_MS


async def memory_is_watched_all_the_time(topology: Topology) -> None:
    bench = BenchOptions(clients=4, cross_pct=5.0, duration_s=1.0, warmup_s=0.0, rate=50.0)
    result = await memory_bench.run_and_sample_memory(topology, bench)
    assert result["conserved"] and len(result["seen"]) >= 4
    nodes, site, transfers = memory_bench.figures({memory_bench.LOAD: result})
    for figure in (nodes, site):
        assert 0 < figure.details["begin MB"] <= figure.details["most"]
    assert transfers.value > 0


async def loads_over_rest_are_measured_and_judged(topology: Topology) -> None:
    report = Report()
    await rest_bench.measure(report, topology, rounds=1, duration_s=1.0, seed=1)
    paced, latency, singles, batches, best = report.rows
    assert [row.details["failed"] for row in (paced, singles, batches)] == [0, 0, 0]
    assert 0 < paced.details["per second"] <= 41
    assert paced.value == pytest.approx(paced.details["per second"] / 40)
    assert latency.value == paced.details["p95 ms"] and latency.target == rest_bench.P95_MS
    assert best.value == batches.value > singles.value > 0
    assert report.conserved and report.replicas_agree
