"""``bench --vary``, the delays between nodes, and ``--bulk``."""

import argparse
import csv
import json
from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from consensus.benchmark.bulk_load import drawn
from consensus.benchmark.generator import Accounts, Generator
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.parameters import PARAMETERS
from consensus.cli.bench import main as bench_command
from consensus.cli.bench import series as bench_series
from consensus.protocol import topology_file

SMALL = ("--clusters", "2", "--nodes", "1", "--accounts", "40", "--warmup", "0")


def bench(*arguments: Any) -> int:
    parser = argparse.ArgumentParser()
    bench_command.add_arguments(parser)
    return bench_command.main(vars(parser.parse_args([str(argument) for argument in arguments])))


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        (("--vary", "colour=1,2"), "cross-shard"),
        (("--vary", "clients"), "NAME=a,b,c"),
        (("--vary", "clients=1,x"), "whole numbers"),
        (("--vary", "clients=1,0"), "clients: must be 1"),
        (("--vary", "nodes=3,0"), "nodes"),
        (("--vary", "clusters=2,1", "--cross-shard", "20"), "two clusters"),
        (("--vary", "distribution=uniform,zip"), "one of"),
        (("--vary", "clients=1", "--vary", "clients=2"), "twice"),
        (("--vary", "nodes=3,5", "--bank", "somewhere"), "running bank"),
        (("--node-delay", "5", "--bank", "somewhere"), "private bank"),
        (("--bulk", "10", "--read-only", "5"), "only transfers"),
        (("--bulk", "1000000", "--clients", "3"), "together"),
    ],
)
def test_what_cannot_be_measured_is_refused_before_any_run(
    arguments: tuple[str, ...], named: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert bench(*arguments) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert named in line


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
def test_series_has_a_row_for_each_run_with_all_its_conditions(tmp_path: Path) -> None:
    files = ("--csv", tmp_path / "runs.csv", "--html", tmp_path / "runs.html")
    load = ("--cross-shard", "100", "--clients", "2", "--transactions", "6")
    assert bench(*SMALL, *load, "--vary", "cluster-delay=0,30", "--rounds", "2", *files) == 0
    rows = list(csv.DictReader((tmp_path / "runs.csv").open()))
    assert [(row["round"], row["seed"], row["cluster_delay"]) for row in rows] == [
        ("1", "1", "0.0"), ("1", "1", "30.0"), ("2", "2", "0.0"), ("2", "2", "30.0"),
    ]  # fmt: skip
    of_the_load = {each.name for each in PARAMETERS if each.field or each.group not in ("file", "epochs")}
    assert of_the_load | {"version", "commit", "processor", "cores", "throughput_tps"} <= rows[0].keys()
    assert {row["cross_shard_pct"] for row in rows} == {"100.0"}
    # A lower bound holds on any machine: the prepare and the vote are each delayed.
    assert all(float(row["p50_ms"]) >= 58 for row in rows[1::2])
    assert f"Version {rows[0]['version']}" in (tmp_path / "runs.html").read_text()


@pytest.mark.parametrize("distribution", ["uniform", "zipf", "hotspot"])
def test_bulks_are_drawn_as_single_transfers_are(distribution: str) -> None:
    topology = topology_file.generate(clusters=3, nodes=1, accounts=60, balance=10)
    options = BenchOptions(bulk=30_000, cross_pct=30.0, distribution=distribution, amount_max=3)
    senders, receivers, amounts = drawn(topology, options, 5)()
    assert not (senders == receivers).any()
    assert set(amounts.tolist()) == {1, 2, 3}
    assert np.mean((senders - 1) // 20 != (receivers - 1) // 20) == pytest.approx(0.3, abs=0.015)
    accounts = Accounts(topology, options.operation_mix, options.seed)
    generators = [Generator(accounts, cluster, options.operation_mix, "5") for cluster in (1, 2, 3)]
    singles = Counter(generator.legs()[0] for generator in generators for _ in range(10_000))
    assert np.bincount(senders, minlength=61)[1:].tolist() == pytest.approx(
        [singles[account] for account in range(1, 61)], rel=0.1, abs=130
    )


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
@pytest.mark.parametrize("generators", [1, 2])
def test_replay_in_bulks_counts_each_transfer_once(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], generators: int
) -> None:
    rows = [
        f"{row / 1e4},{1 + row % 20},{21 if row % 4 == 0 else 1 + (row + 1) % 20},1" for row in range(1_001)
    ]
    (tmp_path / "trace.csv").write_text("\n".join(["time,from,to,amount", *rows]))
    assert (
        bench(*SMALL, "--replay", tmp_path / "trace.csv", "--bulk", 300, "--generators", generators, "--json")
        == 0
    )
    result = json.loads(capsys.readouterr().out)
    assert (result["committed"], result["transfers"], result["conserved"]) == (1_001, 1_001, True)
    cross, intra = (result["by_kind"][kind]["throughput_tps"] for kind in ("cross", "intra"))
    assert cross / intra == pytest.approx(251 / 750, rel=0.01)


def test_a_series_says_what_its_latencies_leave_out(capsys: pytest.CaptureFixture[str]) -> None:
    run = {"sweep_step": 0, "p99_ms": 3.0, "unanswered": 0, "conserved": True, "replicas_agree": True}
    rows = [run | {"rate": 10}, *[run | {"rate": 900, "unanswered": 100, "unsent": 20}] * 2]
    bench_series._show(rows, ["rate"], True)
    assert "without a result, in all rounds: 240 at rate 900." in capsys.readouterr().out
    bench_series._show(rows[:1], ["rate"], True)
    assert "leave out" not in capsys.readouterr().out
