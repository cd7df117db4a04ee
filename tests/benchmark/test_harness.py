"""The harness that the benchmark programs share, and a short run of each program on a small bank.

The harness repeats a group of measurements for several rounds, and derives *figures* from the results. Each
figure becomes a row of the report, which shows the median and whether it meets the figure's target.
"""

import argparse
import asyncio
import json
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import urlsplit
from urllib.request import urlopen

import pytest

from benchmarks import laptop as laptop_bench
from benchmarks import live as live_bench
from benchmarks import memory as memory_bench
from benchmarks import rest as rest_bench
from benchmarks import sizes as sizes_bench
from benchmarks.sizes import MILLION, Size
from consensus.benchmark.http import Site
from consensus.benchmark.options import BenchOptions
from consensus.cli.bench import against_floor, rest_load
from consensus.cli.bench import bulk_rows as bulk_bench
from consensus.cli.bench.harness import ROUNDS_FACTOR_MAX, Figure, Group, Report, run_program
from consensus.protocol.topology import Topology
from consensus.supervisor.served_bank import ServedBank, served_bank
from consensus.supervisor.temporary_bank import topology_of


def make_group(
    values_by_name: Mapping[str, list[float]], target: float | None, call_log: list[str] | None = None
) -> Group:
    """Build a group with one fake measurement and one figure for each name in ``values_by_name``.

    A measurement returns its next value in each round, and repeats the last value when there are no more. It
    also appends its name and the round number to ``call_log``.
    """

    def make_measurement(name: str, round_values: list[float]) -> Any:
        async def measure_once(round_number: int) -> float:
            if call_log is not None:
                call_log.append(f"{name}{round_number}")
            return round_values[min(round_number, len(round_values)) - 1]

        return measure_once

    def make_figures(results: Mapping[str, float]) -> Iterator[Figure]:
        for name, value in results.items():
            yield Figure(name, value, target, is_minimum=True, details={"double": 2 * value})

    return Group(
        "group",
        {name: make_measurement(name, round_values) for name, round_values in values_by_name.items()},
        make_figures,
    )


async def test_measurements_alternate_and_rows_show_medians() -> None:
    report, call_log = Report(), []
    await report.measure(make_group({"a": [1.0, 9.0, 2.0], "b": [5.0]}, None, call_log), 3)
    assert call_log == ["a1", "b1", "a2", "b2", "a3", "b3"]
    assert [(row.name, row.value, row.details, row.met) for row in report.rows] == [
        ("a", 2.0, {"double": 4.0}, None),
        ("b", 5.0, {"double": 10.0}, None),
    ]


async def test_extra_rounds_run_while_a_figure_is_close_to_its_target(
    capsys: pytest.CaptureFixture[str],
) -> None:
    report = Report()
    await report.measure(make_group({"share": [0.41, 0.49, 0.46, 0.47, 0.47, 0.47, 0.47]}, 0.45), 3)
    (row,) = report.rows
    assert 3 < len(row.values) < ROUNDS_FACTOR_MAX * 3 and row.met and not row.is_too_close_to_call
    assert "share, round 4 of at most 15, as the targets are close" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("values", "rounds", "expected_rounds"),
    [
        ([0.6, 0.62, 0.61], 3, 3),  # far from the target
        ([0.41, 0.45, 0.49] * 10, 3, 3 * ROUNDS_FACTOR_MAX),  # always too close to call
        ([0.45], 1, 1),  # one round has no spread
    ],
)
async def test_the_number_of_rounds_is_bounded(
    values: list[float], rounds: int, expected_rounds: int
) -> None:
    report = Report()
    await report.measure(make_group({"share": values}, 0.45), rounds)
    assert len(report.rows[0].values) == expected_rounds
    assert report.rows[0].is_too_close_to_call is (expected_rounds > rounds)


@pytest.mark.parametrize(
    ("value", "result", "strict", "status"),
    [(1.0, {}, True, 0), (0.1, {}, False, 0), (0.1, {}, True, 1), (1.0, {"conserved": False}, False, 1)],
)
def test_exit_status_and_output_show_whether_targets_are_met(
    value: float, result: dict[str, Any], strict: bool, status: int, capsys: pytest.CaptureFixture[str]
) -> None:
    async def benchmark(report: Report, options: argparse.Namespace) -> None:
        async def measure_once(round_number: int) -> dict[str, Any]:
            return result

        group = Group(
            "group", {"one": measure_once}, lambda _: [Figure("share", value, 0.5, is_minimum=True)]
        )
        await report.measure(group, options.rounds)

    def run_with_arguments(*arguments: str) -> int:
        return run_program("bench-x", argparse.ArgumentParser(), list(arguments), benchmark, strict=strict)

    assert run_with_arguments("--json") == status
    document = json.loads(capsys.readouterr().out)
    (row,) = document["rows"]
    assert (row["value"], row["ratio"], row["met"]) == (value, 2 * value, value >= 0.5)
    assert run_with_arguments() == status
    assert ("missed" if value < 0.5 else "≥ 0.50") in capsys.readouterr().out
    assert run_with_arguments("--rounds", "0") == 2
    assert "--rounds: must be 1 to 100" in capsys.readouterr().err


def make_result(tps: float, **overrides: Any) -> dict[str, Any]:
    return {"throughput_tps": tps, "latency_ms": {"p50": 1.0, "p99": 2.0}, "started_s": 1.0, **overrides}


@pytest.mark.parametrize(
    ("tps", "started_s", "meets_targets"), [(90, 20, True), (89, 20, False), (100, 21, False)]
)
def test_million_accounts_must_keep_90_percent_of_throughput_and_start_in_20_s(
    tps: float, started_s: float, meets_targets: bool
) -> None:
    sizes = (Size("few"), Size("many", accounts=MILLION))
    results = {"few": make_result(100), "many": make_result(tps, started_s=started_s)}
    throughput_ratio, startup_time = [
        figure for figure in sizes_bench.figures(sizes, results) if figure.target is not None
    ]
    assert (
        throughput_ratio.value >= sizes_bench.THROUGHPUT_RATIO_MIN
        and startup_time.value <= sizes_bench.STARTUP_MAX_S
    ) is meets_targets


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
@pytest.mark.deep
async def test_programs_measure_a_bank_with_its_site(monkeypatch: pytest.MonkeyPatch) -> None:
    """The programs share one bank, because starting a bank takes longer than any of these short runs."""
    topology = topology_of(2, 1, 90, 100_000)
    async with served_bank(topology) as served:
        await check_site_is_ready(served)
        requested_topologies: list[Topology] = []

        @asynccontextmanager
        async def reuse_served_bank(requested_topology: Topology) -> AsyncIterator[ServedBank]:
            requested_topologies.append(requested_topology)
            yield served

        for program in (against_floor, live_bench, memory_bench, rest_bench):
            monkeypatch.setattr(program, "served_bank", reuse_served_bank)
        monkeypatch.setattr(against_floor, "topology_of", lambda *_: topology)
        await check_floor_comparison()
        assert requested_topologies == [topology], "the floor comparison runs the bank with its site"
        await check_live_bench(topology)
        monkeypatch.setattr(memory_bench, "SAMPLE_INTERVAL_S", 0.2)
        await check_memory_bench(topology)
        keyed_loads = ((rest_load.BATCH_PATH, 1, 20), (rest_load.BULK_PATH, 1, 200))
        monkeypatch.setattr(rest_load, "KEYED_LOADS", keyed_loads)
        await check_rest_bench(topology, Site.from_url(served.url))


@pytest.mark.parametrize(("p99_ms", "missed"), [(5.0, 0), (None, 1)])
async def test_a_load_without_answers_misses_its_latency_target(p99_ms, missed):
    async def on_new_bank(_):
        return {"latency_ms": {"p99": p99_ms}, "beside_tps": 1.0}

    *_, beside_bulks = bulk_bench.groups(on_new_bank, BenchOptions())
    report = Report()
    await report.measure(beside_bulks, rounds=1)
    assert report.missed == missed


async def check_site_is_ready(served: ServedBank) -> None:
    address = urlsplit(served.url)
    url = f"{address.scheme}://{address.netloc}/api/health/ready/"
    assert json.loads(await asyncio.to_thread(lambda: urlopen(url).read()))["status"] == "ready"


async def check_floor_comparison() -> None:
    """The floor is a baseline: the bank's messages and disk writes without any protocol logic."""
    load = against_floor.Load("small", 4, clusters=1, nodes=1)
    report = await against_floor.against_floor(
        accounts=90, balance=100_000, duration_s=0.3, loads=(load,), rounds=1
    )
    assert report.conserved


async def check_live_bench(topology: Topology) -> None:
    bench_options = BenchOptions(clients=8, cross_pct=20.0, duration_s=0.5, warmup_s=0.0)
    report = Report()
    await live_bench.measure(report, topology, bench_options, rounds=1)
    # The first row has no readers of the site's live data. Then one for each page, and many pages.
    unwatched_row, *watched_rows = report.rows
    assert report.conserved and unwatched_row.value > 0 and len(watched_rows) == len(live_bench.READERS) == 3
    for row in watched_rows:
        assert row.details["frames"] > 0 and row.details["MB"] > 0 and row.details["per second"] > 0


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
@pytest.mark.deep
async def test_sizes_bench_measures_throughput_startup_and_latency(monkeypatch: pytest.MonkeyPatch) -> None:
    small_bank = {"clusters": 1, "clients": 4}
    sizes = (
        Size("few", accounts=90, **small_bank),
        Size("slowly", accounts=90, batch=2, rate=50.0, **small_bank),
    )
    monkeypatch.setattr(sizes_bench, "SECTIONS", {"rate": sizes})
    monkeypatch.setattr(sizes_bench, "NODES", 1)
    report = Report()
    await sizes_bench.measure(report, ["rate"], rounds=1, duration_s=0.5)
    few_row, slow_row, latency_row = report.rows
    assert report.conserved and few_row.details["start s"] > 0
    assert 0 < slow_row.value < 100 and latency_row.target == sizes_bench.FIXED_RATE_P99_MAX_MS


async def check_memory_bench(topology: Topology) -> None:
    bench_options = BenchOptions(clients=4, cross_pct=5.0, duration_s=1.0, warmup_s=0.0)
    result = await memory_bench.run_and_sample_memory(topology, bench_options)
    assert result["conserved"] and len(result["seen"]) >= 4
    nodes_figure, site_figure, transfers_figure = memory_bench.figures({memory_bench.LOAD: result})
    for figure in (nodes_figure, site_figure):
        assert 0 < figure.details["begin MB"] <= figure.details["most"]
    assert transfers_figure.value > 0


async def check_rest_bench(topology: Topology, site: Site) -> None:
    report = Report()
    for load in (rest_bench.send_singly, rest_bench.send_batches):
        await rest_bench.measure_rates(report, "rates", load, topology, rounds=1, duration_s=1.0, seed=1)
    await report.measure(rest_load.bulk_group(site, topology, duration_s=1.0), rounds=1)
    *rate_rows, bulk_row, batch_row = report.rows
    assert [(row.value > 0, row.details["failed"]) for row in (*rate_rows, bulk_row)] == [(True, 0)] * 5
    assert (batch_row.value, batch_row.target) == (bulk_row.details["batches per second"], 5_000)
    assert bulk_row.value == bulk_row.details["bulks per second"] / bulk_row.details["batches per second"]
    at_a_rate = await laptop_bench.open_loop(site, rest_load.TransferGenerator(topology, 1), 40.0, 1.0)
    assert 0 < at_a_rate.tps <= 41 and at_a_rate.latency["p95"] > 0 and not at_a_rate.failed
    assert report.conserved and report.replicas_agree


async def test_audit_that_was_not_made_neither_passes_nor_is_called_wrong() -> None:
    async def measure(round_number: int) -> dict[str, Any]:
        return {"conserved": True, "replicas_agree": None if round_number == 1 else True}

    report = Report()
    await report.measure(Group("a load", {"load": measure}, lambda _: []), 2)
    assert (report.conserved, report.replicas_agree, report.deliver(as_json=True)) == (True, None, 1)


@pytest.mark.parametrize(("result", "is_said"), [({"conserved": True}, True), ({"seconds": 2}, False)])
async def test_money_is_called_conserved_only_after_an_audit(capsys, result, is_said) -> None:
    async def measure(round_number):
        return result

    report = Report()
    await report.measure(Group("group", {"run": measure}, lambda _: [Figure("figure", 1.0)]), 1)
    report.show()
    assert ("conserved: yes" in capsys.readouterr().out) is is_said
