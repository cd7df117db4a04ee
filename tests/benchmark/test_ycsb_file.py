"""Reading a workload file of YCSB (the Yahoo! Cloud Serving Benchmark) as options for a benchmark."""

from pathlib import Path
from typing import Any

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.operations import branches
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.ycsb import Ycsb
from consensus.benchmark.ycsb_file import read_property_file
from consensus.cli.bench.main import bench_options, with_workload
from consensus.protocol.topology_file import generate
from tests.benchmark.test_command import parse_bench_arguments

WORKLOAD_TEXT = """# Mostly reads
recordcount=600
operationcount = 2500
workload=some.where.CoreWorkload
readproportion: 0.6
updateproportion=0.1
readmodifywriteproportion=0.3
scanproportion=0
insertproportion=0
requestdistribution=zipfian
"""


def parse_workload(folder: Path, text: str | bytes, *arguments: str) -> tuple[dict[str, Any], BenchOptions]:
    """Pass ``text`` as a ``--workload`` file. Return the command's options, as a dict and as BenchOptions."""
    file = folder / "workloadx"
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    cli_options = with_workload(parse_bench_arguments("--workload", str(file), *arguments))
    return cli_options, bench_options(cli_options)


@pytest.mark.parametrize(
    "file_bytes",
    [
        WORKLOAD_TEXT.encode(),
        WORKLOAD_TEXT.encode("utf-16"),
        WORKLOAD_TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
    ],
)
def test_workload_file_sets_the_benchmark_options(tmp_path: Path, file_bytes: bytes) -> None:
    cli_options, run_options = parse_workload(tmp_path, file_bytes)
    assert cli_options["accounts"] == 600
    assert (run_options.mix, run_options.transactions, run_options.distribution, run_options.skewness) == (
        "ycsb",
        2_500,
        "zipf",
        0.99,
    )
    # modify_pct is the share of read-modify-writes among all writes: 0.3 / (0.1 + 0.3).
    assert (run_options.read_pct, run_options.modify_pct) == (pytest.approx(60), pytest.approx(75))


def test_command_line_overrides_the_file(tmp_path: Path) -> None:
    cli_options, run_options = parse_workload(
        tmp_path, WORKLOAD_TEXT, "--transactions", "7", "--accounts", "90", "--clients", "3"
    )
    assert (cli_options["accounts"], run_options.transactions, run_options.clients) == (90, 7, 3)


def test_operations_follow_the_proportions_in_the_file(tmp_path: Path) -> None:
    _, run_options = parse_workload(tmp_path, WORKLOAD_TEXT)
    topology = generate(clusters=3, nodes=1, accounts=600)
    branch_by_cluster = branches(topology, run_options.operation_mix, seed=1, width=1)
    generator = Ycsb("ycsb", branch_by_cluster, cluster=1, mix=run_options.operation_mix, seed="1")
    kinds = [generator.operation().kind for _ in range(5_000)]
    for kind, share in (("read", 0.6), ("update", 0.1), ("read_modify_write", 0.3)):
        assert kinds.count(kind) / len(kinds) == pytest.approx(share, abs=0.03)


@pytest.mark.parametrize(
    ("change", "error_pattern"),
    [
        (
            ("insertproportion=0", "insertproportion=0.05"),
            "insertproportion=0.05: the accounts of a bank are fixed",
        ),
        (("zipfian", "latest"), "requestdistribution=latest: must be one of uniform, zipfian, hotspot"),
        (("600", "many"), "recordcount='many': must be a number"),
        ((WORKLOAD_TEXT, "time,from,to,amount\n"), "has no YCSB property"),
    ],
)
def test_unsupported_or_invalid_workload_is_refused_with_the_reason(
    tmp_path: Path, change: tuple[str, str], error_pattern: str
) -> None:
    file = tmp_path / "workloadx"
    file.write_text(WORKLOAD_TEXT.replace(*change))
    with pytest.raises(LoadError, match=error_pattern):
        read_property_file(str(file))


def test_accounts_option_overrides_the_file_even_with_its_default_value(tmp_path: Path) -> None:
    cli_options, _ = parse_workload(tmp_path, WORKLOAD_TEXT, "--accounts", "9000")
    assert cli_options["accounts"] == 9_000


def test_fractional_target_rate_is_refused(tmp_path: Path) -> None:
    with pytest.raises(LoadError, match="must be a whole number"):
        parse_workload(tmp_path, f"{WORKLOAD_TEXT}target=1.5\n")
