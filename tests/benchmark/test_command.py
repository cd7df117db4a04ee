"""The command lines of ``manage.py bench`` and of the floor benchmark.

The *floor* imitates the bank's messages and disk writes without any protocol logic. It is the baseline with
which the bank's performance is compared.
"""

import importlib.util
import json
import socket
import subprocess
import sys
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from consensus.benchmark.engines import postgres
from consensus.benchmark.engines.missing import MissingError, postgres_bin_folder
from consensus.benchmark.floor import FloorOptions, run_floor
from consensus.benchmark.options import BenchOptions
from consensus.cli.bench import against_floor
from consensus.cli.bench import engines as bench_engines
from consensus.cli.bench import replay as bench_replay
from consensus.cli.bench.main import add_arguments, bench_options, floor_loads
from consensus.cli.common.command import UsageError
from consensus.protocol.topology_file import generate
from consensus.supervisor.launcher import StartError
from consensus.supervisor.served_bank import served_bank
from consensus.supervisor.temporary_bank import topology_of
from tests.supervisor.small_journals import WITH_SMALL_JOURNALS

PROJECT = Path(__file__).resolve().parents[2]


def run_python(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, *command], cwd=PROJECT, capture_output=True, text=True, timeout=90, check=False
    )


def parse_bench_arguments(*arguments: str) -> dict[str, Any]:
    """Parse a ``manage.py bench`` command line into a dictionary of options."""
    import argparse

    parser = argparse.ArgumentParser()
    add_arguments(parser)
    return vars(parser.parse_args(arguments))


@pytest.mark.process
def test_bench_measures_each_kind_of_operation_and_audits_the_bank() -> None:
    process = run_python(
        *WITH_SMALL_JOURNALS, "manage.py", "bench", "--clients", "20", "--accounts", "60",
        "--transactions", "400", "--warmup", "0.1",
        "--cross-shard", "50", "--read-only", "20", "--distribution", "hotspot", "--json",
    )  # fmt: skip
    assert process.returncode == 0, process.stderr
    result = json.loads(process.stdout)
    assert all(result["by_kind"][kind]["throughput_tps"] > 0 for kind in ("intra", "cross", "read"))
    finished_transfers = result["committed"] + sum(result["aborted"].values())
    assert result["transfers"] == finished_transfers
    assert finished_transfers + result["reads"] == 400
    assert (result["refused"], result["unknown"]) == ({}, 0)
    assert result["attempts"] >= result["transfers"]
    assert (result["conserved"], result["replicas_agree"]) == (True, True)
    assert result["audit"]["total"] == 60 * 100_000  # accounts times the default balance
    assert result["latency_ms"]["p999"] >= result["latency_ms"]["p50"] > 0
    assert (result["parameters"]["clients"], result["parameters"]["connections"]) == (20, 3)


@pytest.mark.process
async def test_the_floor_answers_transfers_and_reads() -> None:
    result = await run_floor(FloorOptions(12, 0, 0.3, 0.5, cross_pct=50, read_pct=30, clusters=2, nodes=3))
    assert result.tps > 0
    assert result.p99_ms >= result.p50_ms > 0


@pytest.mark.parametrize(
    ("arguments", "expected_error"),
    [
        (("--engine", "postgres", "--bank", "var"), "--bank: goes with --engine paxos only"),
        (("--engine", "postgres", "--site", "http://x"), "--site: goes with --engine paxos only"),
        (("--engine", "postgres", "--generators", "2"), "--generators: more than one goes with"),
    ],
)
def test_paxos_only_options_are_refused_for_other_engines(
    arguments: tuple[str, ...], expected_error: str
) -> None:
    options = parse_bench_arguments(*arguments)
    with pytest.raises(UsageError, match=expected_error):
        bench_engines.check(options, bench_options(options))


async def test_missing_postgresql_error_says_how_to_install_it(monkeypatch: pytest.MonkeyPatch) -> None:
    def raise_missing() -> Path:
        raise MissingError("PostgreSQL is not installed here; on Debian: apt-get install postgresql")

    monkeypatch.setattr(postgres, "postgres_bin_folder", raise_missing)
    with pytest.raises(UsageError, match=r"--engine postgres: .*apt-get install postgresql"):
        async with bench_engines.running("postgres", generate(3, 3), BenchOptions()):
            pass


@pytest.mark.parametrize(
    ("engine", "module", "packages"),
    [("postgres", "asyncpg", "asyncpg"), ("etcd", "grpc", "grpcio"), ("etcd", "google.protobuf", "protobuf")],
)
def test_missing_client_library_error_says_how_to_install_it(
    monkeypatch: pytest.MonkeyPatch, engine: str, module: str, packages: str
) -> None:
    real_find_spec = importlib.util.find_spec
    monkeypatch.setattr(
        "importlib.util.find_spec",
        lambda name, *args: None if name == module else real_find_spec(name, *args),
    )
    options = parse_bench_arguments("--engine", engine)
    with pytest.raises(UsageError, match=f"^--engine {engine}: .* pip install {packages}$"):
        bench_engines.check(options, bench_options(options))


def test_explicit_options_override_the_preset() -> None:
    preset_options = bench_options(parse_bench_arguments("--preset", "high-throughput"))
    assert (preset_options.transactions, preset_options.clients, preset_options.read_pct) == (50_000, 50, 0.0)
    assert bench_options(parse_bench_arguments("--preset", "read-only", "--clients", "7")).clients == 7
    timed_options = bench_options(parse_bench_arguments("--preset", "read-only", "--duration", "2"))
    assert (timed_options.transactions, timed_options.duration_s, timed_options.read_pct) == (0, 2.0, 100.0)
    assert bench_options(parse_bench_arguments("--preset", "stress", "--rate", "0")).rate == 0, (
        "0 means a closed loop"
    )


@pytest.mark.parametrize(
    ("preset", "transactions", "rate", "clients", "cross_pct", "read_pct"),
    [
        ("default", 10_000, 1_000, 10, 20, 10),
        ("high-throughput", 50_000, 0, 50, 0, 0),
        ("cross-shard", 20_000, 500, 20, 80, 10),
        ("stress", 100_000, 5_000, 100, 30, 20),
    ],
)
def test_course_presets_have_the_expected_values(
    preset: str, transactions: int, rate: float, clients: int, cross_pct: float, read_pct: float
) -> None:
    """These presets come from the university course whose project the bank implements."""
    options = bench_options(parse_bench_arguments("--preset", preset))
    assert (options.transactions, options.rate, options.clients) == (transactions, rate, clients)
    assert (options.cross_pct, options.read_pct, options.distribution) == (cross_pct, read_pct, "uniform")
    assert options.amount_max == 10


@pytest.mark.parametrize(
    ("arguments", "match"),
    [
        (("--skewness", "1.2"), "--skewness: goes with --distribution zipf only"),
        (("--replay", "x.csv", "--preset", "default"), "--replay: the file decides"),
    ],
)
def test_conflicting_options_are_refused(arguments: tuple[str, ...], match: str) -> None:
    with pytest.raises(UsageError, match=match):
        bench_options(parse_bench_arguments(*arguments))


def test_floor_comparison_runs_all_loads_unless_options_define_one() -> None:
    """A load's ``share`` is its throughput target, as a fraction of the floor's throughput."""
    assert floor_loads(parse_bench_arguments("--quick")) == against_floor.LOADS
    (mixed_load,) = floor_loads(parse_bench_arguments("--cross-shard", "20", "--clients", "100"))
    assert (mixed_load.name, mixed_load.share, mixed_load.cross_pct) == ("20 % cross", 0.9, 20.0)
    (five_by_five_load,) = floor_loads(
        parse_bench_arguments("--clusters", "5", "--nodes", "5", "--clients", "100")
    )
    assert (five_by_five_load.share, five_by_five_load.clusters, five_by_five_load.nodes) == (0.5, 5, 5)
    (many_connections_load,) = floor_loads(parse_bench_arguments("--clients", "100", "--connections", "100"))
    assert (many_connections_load.share, many_connections_load.connections) == (None, 100)
    with pytest.raises(UsageError, match="the floor does not support --rate"):
        floor_loads(parse_bench_arguments("--rate", "5"))


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
@pytest.mark.deep
async def test_floor_comparison_reports_met_and_missed_targets(capsys, monkeypatch) -> None:
    # The bank runs for a number of transfers, because a busy machine may finish none in a short time.
    monkeypatch.setattr(against_floor, "BenchOptions", partial(BenchOptions, transactions=40))
    # The first load has a throughput target that it cannot miss, and a p99 target that it cannot meet.
    loads = (
        against_floor.Load("small", 4, clusters=1, nodes=1, share=0.0001, p99_times=0.0),
        against_floor.Load("across", 4, cross_pct=100.0, clusters=2, nodes=1),
    )
    report = await against_floor.against_floor(
        accounts=9_000, balance=1_000, duration_s=1.0, loads=loads, rounds=1, site=False
    )
    throughput_row, p50_row, p99_row, *cross_shard_rows = report.rows
    rates = throughput_row.details
    assert throughput_row.value == pytest.approx(rates["bank per second"] / rates["floor"])
    assert (throughput_row.met, p50_row.met, p99_row.met) == (True, None, False)
    assert (
        cross_shard_rows[0].group == "across, 4 clients"
        and cross_shard_rows[0].details["bank per second"] > 0
    )
    assert (report.conserved, report.replicas_agree, report.missed) == (True, True, 1)
    assert report.deliver(as_json=False) == 0
    assert "targets missed: 1" in capsys.readouterr().out


@pytest.mark.long
async def test_start_error_of_served_bank_names_the_port_in_use() -> None:
    topology = topology_of(1, 1, 90, 10)
    blocking_socket = socket.create_server(("127.0.0.1", topology.nodes[1].port))
    with blocking_socket, pytest.raises(StartError, match=f"port {topology.nodes[1].port}"):
        async with served_bank(topology):
            raise AssertionError("the bank started although its port is in use")


def test_the_newest_postgresql_is_chosen(monkeypatch: pytest.MonkeyPatch) -> None:
    initdb_paths = [
        Path(f"/usr/lib/postgresql/{version}/bin/initdb") for version in ("9.6", "16", "10", "old")
    ]
    with monkeypatch.context() as patch:
        patch.setattr(Path, "glob", lambda *_: initdb_paths)
        folder = postgres_bin_folder()
    assert folder == Path("/usr/lib/postgresql/16/bin")


def test_replay_keeps_an_explicit_account_count_that_equals_the_default() -> None:
    """The default is 9,000 accounts. The replayed file needs only 40."""
    trace: Any = SimpleNamespace(numbered=True, highest=40, balance=1)
    assert bench_replay.sizes(parse_bench_arguments("--accounts", "9000"), trace)["accounts"] == 9_000
    assert bench_replay.sizes(parse_bench_arguments(), trace)["accounts"] == 40
    assert bench_replay.sizes(parse_bench_arguments(), None)["accounts"] == 9_000
