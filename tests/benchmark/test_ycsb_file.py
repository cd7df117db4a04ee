"""Property files of YCSB as loads of the bank."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.operations import branches
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.ycsb import Ycsb
from consensus.benchmark.ycsb_file import read_workload
from consensus.cli.bench_command import bench_options, with_workload
from consensus.protocol.topology_file import generate
from tests.benchmark.test_command import parsed

TEXT = """# Mostly reads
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


def options_of(folder: Path, text: str | bytes, *arguments: str) -> tuple[dict[str, Any], BenchOptions]:
    file = folder / "workloadx"
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    options = with_workload(parsed("--workload", str(file), *arguments))
    return options, bench_options(options)


@pytest.mark.parametrize(
    "saved", [TEXT.encode(), TEXT.encode("utf-16"), TEXT.replace("\n", "\r\n").encode("utf-8-sig")]
)
def test_a_file_is_a_load(tmp_path: Path, saved: bytes) -> None:
    options, bench = options_of(tmp_path, saved)
    assert options["accounts"] == 600
    assert (bench.mix, bench.transactions, bench.distribution, bench.skewness) == (
        "ycsb",
        2_500,
        "zipf",
        0.99,
    )
    assert (bench.read_pct, bench.modify_pct) == (pytest.approx(60), pytest.approx(75))


def test_what_is_given_counts_more(tmp_path: Path) -> None:
    options, bench = options_of(tmp_path, TEXT, "--transactions", "7", "--accounts", "90", "--clients", "3")
    assert (options["accounts"], bench.transactions, bench.clients) == (90, 7, 3)


def test_operations_have_the_shares_of_the_file(tmp_path: Path) -> None:
    _, bench = options_of(tmp_path, TEXT)
    draws = Ycsb(
        "ycsb", branches(generate(3, 1, 600), bench.operation_mix, 1, 1), 1, bench.operation_mix, "1"
    )
    kinds = [draws.operation().kind for _ in range(5_000)]
    for kind, share in (("read", 0.6), ("update", 0.1), ("read_modify_write", 0.3)):
        assert kinds.count(kind) / len(kinds) == pytest.approx(share, abs=0.03)


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (
            ("insertproportion=0", "insertproportion=0.05"),
            "insertproportion=0.05: the accounts of a bank are fixed",
        ),
        (("zipfian", "latest"), "requestdistribution=latest: must be one of uniform, zipfian, hotspot"),
        (("600", "many"), "recordcount='many': must be a number"),
        ((TEXT, "time,from,to,amount\n"), "has no YCSB property"),
    ],
)
def test_what_a_bank_does_not_do_is_named(tmp_path: Path, change: tuple[str, str], words: str) -> None:
    file = tmp_path / "workloadx"
    file.write_text(TEXT.replace(*change))
    with pytest.raises(LoadError, match=words):
        read_workload(str(file))


def test_accounts_that_equal_the_default_override_the_file(tmp_path: Path) -> None:
    options, _ = options_of(tmp_path, TEXT, "--accounts", "9000")
    assert options["accounts"] == 9_000


def test_a_fraction_is_refused_as_not_whole(tmp_path: Path) -> None:
    with pytest.raises(LoadError, match="must be a whole number"):
        options_of(tmp_path, f"{TEXT}target=1.5\n")
