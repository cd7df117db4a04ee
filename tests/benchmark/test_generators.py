"""Benchmarks with several load generator processes, run against fake nodes with scripted replies."""

import asyncio
import json
import pickle
import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.generator_pool import GeneratorError, GeneratorPool
from consensus.benchmark.load import Share, Window
from consensus.benchmark.metrics import Latencies, RunMetrics
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import generator_usage, run_bench
from consensus.cli.bench.output import JsonProgressPrinter
from consensus.client.results import ReadValues, TxResult
from consensus.protocol.messages.client import Submit
from consensus.protocol.types import TxId
from tests.benchmark.test_runner import FakeAdminReplies
from tests.client.fake_node import SECRET, FakeBank, start_fake_bank
from tests.waiting import until


@pytest.fixture
async def bank() -> AsyncIterator[FakeBank]:
    """Two fake clusters, led by nodes 1 and 4, that also answer the benchmark's final audit."""
    bank = await start_fake_bank(2)
    audit_replies = FakeAdminReplies()
    for node in bank.nodes.values():
        node.script = audit_replies.script
    yield bank
    await bank.stop()


@pytest.mark.long
async def test_two_processes_share_a_load(bank: FakeBank) -> None:
    options = BenchOptions(clients=7, transactions=501, warmup_s=0.0, generators=2, read_pct=20)
    result = await run_bench(bank.topology, SECRET, options)
    assert result["committed"] + result["reads"] == 501
    assert (result["generators"]["processes"], len(result["generators"]["processor_share"])) == (2, 2)
    assert sum(result["timeline"]["succeeded"]) == 501
    assert (result["conserved"], result["replicas_agree"]) == (True, True)
    for leader in (bank.nodes[1], bank.nodes[4]):
        assert len(leader.hellos) == 3, "one connection per process, and one for the audit"
    submitted_legs = [
        item.legs
        for node in (bank.nodes[1], bank.nodes[4])
        for message in node.heard
        if isinstance(message, Submit)
        for item in message.items
    ]
    assert len(set(submitted_legs)) > 0.8 * len(submitted_legs), "each process draws different transfers"


@pytest.mark.long
async def test_error_of_a_generator_process_is_reported(bank: FakeBank, tmp_path: Path) -> None:
    file = tmp_path / "one.csv"
    file.write_text("time,from,to,amount\n0,1,2,5\n")
    options = BenchOptions(clients=2, replay=str(file), generators=2)
    with pytest.raises(GeneratorError, match=r"load generator 2 failed: replay: .* too few transfers for 2"):
        await run_bench(bank.topology, SECRET, options)


@pytest.mark.long
async def test_cancelling_the_run_stops_all_generator_processes(bank: FakeBank) -> None:
    pool = GeneratorPool(
        bank.topology, SECRET, BenchOptions(clients=4, duration_s=600.0, warmup_s=0.0, generators=2)
    )

    async def run() -> None:
        async with pool:
            await pool.ready()
            await pool.measure()

    run_task = asyncio.ensure_future(run())
    await until(lambda: pool.tally.committed, "a commit is counted", timeout_s=30.0)
    run_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await run_task
    assert len(pool._processes) == 2
    assert all(process.returncode is not None for process in pool._processes)


def test_work_and_connections_are_divided_among_processes() -> None:
    for process_count in range(1, 6):
        for total in range(process_count, 30):
            sizes = [
                Share(process_index, process_count).size(total) for process_index in range(process_count)
            ]
            assert sum(sizes) == total
            assert max(sizes) - min(sizes) <= 1
    # The argument of connection_count() is the number of clusters.
    assert BenchOptions(clients=50).connection_count(3) == 3
    assert BenchOptions(clients=50, generators=4).connection_count(3) == 12
    assert BenchOptions(clients=5, generators=4).connection_count(3) == 5
    assert BenchOptions(clients=50, generators=4, connections=9).connection_count(3) == 9


@pytest.mark.parametrize(
    ("options", "match"),
    [
        (BenchOptions(clients=3, generators=4), "generators: must not be more than clients"),
        (BenchOptions(connections=2, generators=3), "connections: 2 cannot be shared by 3"),
        (BenchOptions(transactions=2, generators=3), "transactions: 2 cannot be shared by 3"),
    ],
)
def test_load_too_small_for_its_generators_is_refused(options: BenchOptions, match: str) -> None:
    with pytest.raises(LoadError, match=match):
        options.check()


def test_merged_metrics_equal_those_of_a_single_process() -> None:
    single_metrics, merged_metrics = RunMetrics(), RunMetrics()
    partial_metrics = [RunMetrics(), RunMetrics()]
    for metrics in (single_metrics, *partial_metrics):
        metrics.start(50.0)
    rng = random.Random(5)
    outcomes_and_reasons = [
        ("committed", None),
        ("aborted", "lock_timeout"),
        ("unknown", None),
        ("refused", "overloaded"),
    ]
    for number in range(4_000):
        latency_ms = rng.expovariate(0.2)
        outcome, reason = rng.choice(outcomes_and_reasons)
        clusters = rng.choice([(1,), (1, 2)])
        tx_result = TxResult(TxId(bytes(16), 1), outcome, reason, clusters, (), None, 0, latency_ms)
        read_result = ReadValues(rng.choice(["ok", "refused"]), "unavailable", 1, 1, {}, 0, latency_ms)
        for metrics in (single_metrics, partial_metrics[number % 2]):
            metrics.record_transfer(tx_result, latency_ms)
            metrics.record_read(read_result, latency_ms)
            metrics.record_operation(f"kind {number % 3}", outcome == "committed", latency_ms)
            if reason:
                metrics.record_retry(tx_result)
    for part in partial_metrics:
        merged_metrics.add(pickle.loads(pickle.dumps(part)))
    merged_report, single_report = merged_metrics.report(2.0), single_metrics.report(2.0)
    # The clock decides which timeline bin counts an operation, so only the sums of the bins are compared.
    assert sum(merged_metrics.bins.values()) == sum(single_metrics.bins.values()) > 0
    assert {**merged_report, "timeline": None} == {**single_report, "timeline": None}


def test_busy_generator_is_reported_as_the_bottleneck() -> None:
    idle = Window(began_s=10.0, ended_s=20.0, processor_s=4.0, stalled_s=0.1)
    busy = Window(began_s=10.0, ended_s=20.0, processor_s=9.1, stalled_s=0.1)
    assert generator_usage([idle, idle]) == {
        "processes": 2,
        "processor_share": [0.4, 0.4],
        "bottleneck": False,
    }
    assert generator_usage([idle, busy])["bottleneck"] is True


def test_progress_reports_overall_and_recent_latency(capfd: pytest.CaptureFixture[str]) -> None:
    metrics, print_progress = RunMetrics(), JsonProgressPrinter()
    for ms in (1.0, 2.0, 3.0, 4.0):
        metrics.record_read(ReadValues("ok", None, 1, 1, {}, 0, ms), ms)
    # The arguments are the elapsed seconds, the metrics, and the total number of operations.
    print_progress(0.5, metrics, 10)
    for ms in (50.0, 60.0):
        metrics.record_read(ReadValues("ok", None, 1, 1, {}, 0, ms), ms)
    print_progress(1.0, metrics, 10)
    print_progress(1.5, metrics, 10)
    print_progress(0.5, RunMetrics(), 10)
    first, second, without_new_reads, next_run = (
        json.loads(line)["progress"] for line in capfd.readouterr().err.splitlines()
    )
    assert (first["p50_ms"], first["recent_p50_ms"], first["recent_p99_ms"]) == (2.0, 2.0, 4.0)
    assert (second["p50_ms"], second["recent_p50_ms"], second["recent_p99_ms"]) == (3.0, 50.0, 60.0)
    assert (without_new_reads["p99_ms"], without_new_reads["recent_p99_ms"]) == (60.0, None)
    assert (next_run["ended"], next_run["p50_ms"], next_run["recent_p50_ms"]) == (0, None, None)


@pytest.mark.long
@pytest.mark.parametrize("processes", [1, 2])
async def test_progress_reports_are_ordered_and_end_with_the_measurement(
    bank: FakeBank, processes: int
) -> None:
    """Progress is first reported when a rate can be computed, and last when the measurement ends."""
    progress_reports: list[tuple[float, int]] = []
    options = BenchOptions(clients=4, duration_s=1.2, warmup_s=0.4, generators=processes, rate=2_000.0)
    result = await run_bench(
        bank.topology,
        SECRET,
        options,
        lambda seconds, metrics, _: progress_reports.append((seconds, metrics.finished_count)),
    )
    report_times_s = [seconds for seconds, _ in progress_reports]
    assert report_times_s == sorted(report_times_s)
    assert report_times_s[0] >= 0.25
    assert report_times_s[-1] == pytest.approx(result["duration_s"], abs=0.001)
    _, last_finished_count = progress_reports[-1]
    assert last_finished_count == result["committed"]


def test_a_line_of_progress_sorts_no_more_in_a_long_run_and_loses_no_latency(monkeypatch, capsys) -> None:
    metrics, print_progress, sorted_sizes = RunMetrics(), JsonProgressPrinter(), []
    percentiles = Latencies.percentiles

    def noting_size(latencies: Latencies, wanted: list[float]) -> list[float]:
        sorted_sizes.append(len(latencies.counts))
        return percentiles(latencies, wanted)

    monkeypatch.setattr(Latencies, "percentiles", noting_size)
    for line in range(20):
        metrics.intra.latency.merge(dict.fromkeys(range(10_000 + 500 * line, 10_500 + 500 * line), 1))
        print_progress(0.5 * line, metrics, 0)
    assert max(sorted_sizes) == 500
    assert json.loads(capsys.readouterr().err.splitlines()[-1])["progress"]["p50_ms"] == 15.0
    assert (metrics.intra.latency.count, metrics.latency()["p50"]) == (10_000, 14.999)
