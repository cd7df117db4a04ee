"""``manage.py bench`` and the floor as people run them."""

from __future__ import annotations

import importlib.util
import json
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from consensus.benchmark.engines import postgres
from consensus.benchmark.engines.missing import MissingError, postgres_bin_folder
from consensus.benchmark.options import BenchOptions
from consensus.cli import against_floor, bench_engines, bench_replay
from consensus.cli.bench_command import add_arguments, bench_options, floor_loads
from consensus.cli.command import UsageError
from consensus.cli.served_bank import served_bank
from consensus.protocol.topology_file import generate
from consensus.protocol.types import NodeId
from consensus.supervisor.launcher import StartError
from consensus.supervisor.temporary_bank import topology_of
from tests.supervisor.small_journals import WITH_SMALL_JOURNALS

PROJECT = Path(__file__).resolve().parents[2]


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, *command], cwd=PROJECT, capture_output=True, text=True, timeout=90, check=False
    )


def parsed(*arguments: str) -> dict[str, Any]:
    import argparse

    parser = argparse.ArgumentParser()
    add_arguments(parser)
    return vars(parser.parse_args(arguments))


@pytest.mark.process
def test_bench_measures_each_kind_conservation_and_agreement() -> None:
    done = run(
        *WITH_SMALL_JOURNALS, "manage.py", "bench", "--clients", "20", "--accounts", "60",
        "--transactions", "120", "--warmup", "0.1", "--clusters", "2",
        "--cross-shard", "50", "--read-only", "20", "--distribution", "hotspot", "--json",
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert all(result["by_kind"][kind]["throughput_tps"] > 0 for kind in ("intra", "cross", "read"))
    ended = result["committed"] + sum(result["aborted"].values())
    assert result["transfers"] == ended
    assert ended + result["reads"] == 120
    assert (result["refused"], result["unknown"]) == ({}, 0)
    assert result["attempts"] >= result["transfers"]
    assert (result["conserved"], result["replicas_agree"]) == (True, True)
    assert result["audit"]["total"] == 60 * 100_000
    assert result["latency_ms"]["p999"] >= result["latency_ms"]["p50"] > 0
    assert (result["parameters"]["clients"], result["parameters"]["connections"]) == (20, 2)


@pytest.mark.process
def test_floor_prints_one_json_line() -> None:
    done = run(
        "-m", "consensus.benchmark.floor",
        "--clients", "12", "--seconds", "0.3", "--warmup", "0.05",
        "--clusters", "2", "--cross", "50", "--read", "30",
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert result["tps"] > 0
    assert (result["shape"], result["connections"]) == ("2x3", 2)


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("--engine", "postgres", "--bank", "var"), "--bank: goes with --engine paxos only"),
        (("--engine", "postgres", "--site", "http://x"), "--site: goes with --engine paxos only"),
        (("--engine", "postgres", "--generators", "2"), "--generators: more than one goes with"),
    ],
)
def test_what_another_engine_cannot_do_is_said(arguments: tuple[str, ...], words: str) -> None:
    options = parsed(*arguments)
    with pytest.raises(UsageError, match=words):
        bench_engines.check(options, bench_options(options))


async def test_a_package_that_is_missing_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing() -> Path:
        raise MissingError("PostgreSQL is not installed here; on Debian: apt-get install postgresql")

    monkeypatch.setattr(postgres, "postgres_bin_folder", missing)
    with pytest.raises(UsageError, match=r"--engine postgres: .*apt-get install postgresql"):
        async with bench_engines.running("postgres", generate(3, 3), BenchOptions()):
            pass


@pytest.mark.parametrize(
    ("engine", "module", "packages"),
    [("postgres", "asyncpg", "asyncpg"), ("etcd", "grpc", "grpcio"), ("etcd", "google.protobuf", "protobuf")],
)
def test_a_client_that_is_missing_is_named(
    monkeypatch: pytest.MonkeyPatch, engine: str, module: str, packages: str
) -> None:
    real = importlib.util.find_spec
    monkeypatch.setattr(
        "importlib.util.find_spec", lambda name, *more: None if name == module else real(name, *more)
    )
    options = parsed("--engine", engine)
    with pytest.raises(UsageError, match=f"^--engine {engine}: .* pip install {packages}$"):
        bench_engines.check(options, bench_options(options))


def test_presets_are_overridden_by_what_is_given() -> None:
    preset = bench_options(parsed("--preset", "high-throughput"))
    assert (preset.transactions, preset.clients, preset.read_pct) == (50_000, 50, 0.0)
    assert bench_options(parsed("--preset", "read-only", "--clients", "7")).clients == 7
    timed = bench_options(parsed("--preset", "read-only", "--duration", "2"))
    assert (timed.transactions, timed.duration_s, timed.read_pct) == (0, 2.0, 100.0)
    assert bench_options(parsed("--preset", "stress", "--rate", "0")).rate == 0, "a closed loop"


@pytest.mark.parametrize(
    ("preset", "transactions", "rate", "clients", "cross", "read"),
    [
        ("default", 10_000, 1_000, 10, 20, 10),
        ("high-throughput", 50_000, 0, 50, 0, 0),
        ("cross-shard", 20_000, 500, 20, 80, 10),
        ("stress", 100_000, 5_000, 100, 30, 20),
    ],
)
def test_presets_of_the_course(
    preset: str, transactions: int, rate: float, clients: int, cross: float, read: float
) -> None:
    options = bench_options(parsed("--preset", preset))
    assert (options.transactions, options.rate, options.clients) == (transactions, rate, clients)
    assert (options.cross_pct, options.read_pct, options.distribution) == (cross, read, "uniform")
    assert options.amount_max == 10


@pytest.mark.parametrize(
    ("arguments", "match"),
    [
        (("--skewness", "1.2"), "--skewness: goes with --distribution zipf only"),
        (("--replay", "x.csv", "--preset", "default"), "--replay: the file decides"),
    ],
)
def test_options_that_exclude_each_other(arguments: tuple[str, ...], match: str) -> None:
    with pytest.raises(UsageError, match=match):
        bench_options(parsed(*arguments))


def test_the_whole_table_unless_a_shape_is_asked_for() -> None:
    assert floor_loads(parsed("--quick")) == against_floor.LOADS
    (mixed,) = floor_loads(parsed("--cross-shard", "20", "--clients", "100"))
    assert (mixed.name, mixed.share, mixed.cross_pct) == ("20 % cross", 0.9, 20.0)
    (wide,) = floor_loads(parsed("--clusters", "5", "--nodes", "5", "--clients", "100"))
    assert (wide.share, wide.clusters, wide.nodes) == (0.5, 5, 5)
    (sockets,) = floor_loads(parsed("--clients", "100", "--connections", "100"))
    assert (sockets.share, sockets.connections) == (None, 100)
    with pytest.raises(UsageError, match="the floor does not support --rate"):
        floor_loads(parsed("--rate", "5"))


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_against_floor_takes_turns(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(against_floor, "WARMUP_S", 0.05)
    loads = (
        against_floor.Load("small", 4, clusters=1, nodes=1, share=0.0001, p99_times=0.0),
        against_floor.Load("across", 4, cross_pct=100.0, clusters=2, nodes=1),
    )
    report = await against_floor.against_floor(
        accounts=9_000, balance=1_000, duration_s=0.3, loads=loads, rounds=1, site=False
    )
    share, p50, p99, *across = report.rows
    rates = share.details
    assert share.value == pytest.approx(rates["bank per second"] / rates["floor"])
    assert (share.met, p50.met, p99.met) == (True, None, False)
    assert across[0].group == "across, 4 clients" and across[0].details["bank per second"] > 0
    assert (report.conserved, report.replicas_agree, report.missed) == (True, True, 1)
    assert report.deliver(as_json=False) == 0
    assert "targets missed: 1" in capsys.readouterr().out


@pytest.mark.long
async def test_what_a_served_bank_said_when_it_did_not_start() -> None:
    topology = topology_of(1, 1, 90, 10)
    taken = socket.create_server(("127.0.0.1", topology.nodes[NodeId(1)].port))
    with taken, pytest.raises(StartError, match=f"port {topology.nodes[NodeId(1)].port}"):
        async with served_bank(topology):
            raise AssertionError("it runs")


def test_the_newest_postgresql_is_chosen(monkeypatch: pytest.MonkeyPatch) -> None:
    found = [Path(f"/usr/lib/postgresql/{version}/bin/initdb") for version in ("9.6", "16", "10", "old")]
    with monkeypatch.context() as patch:
        patch.setattr(Path, "glob", lambda *_: found)
        folder = postgres_bin_folder()
    assert folder == Path("/usr/lib/postgresql/16/bin")


def test_a_replay_keeps_accounts_that_equal_the_default() -> None:
    trace: Any = SimpleNamespace(numbered=True, highest=40, balance=1)
    assert bench_replay.sizes(parsed("--accounts", "9000"), trace)["accounts"] == 9_000
    assert bench_replay.sizes(parsed(), trace)["accounts"] == 40
    assert bench_replay.sizes(parsed(), None)["accounts"] == 9_000
