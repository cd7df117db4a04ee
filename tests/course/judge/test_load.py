"""``bench --engine command:PROGRAM``: benchmarking another bank that speaks the judge's protocol.

The command either measures the program and checks its balances, or explains why it cannot.
"""

import json
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psutil
import pytest

from consensus.cli.bench import main as bench_command
from consensus.cli.bench.engines import check
from consensus.cli.bench.main import bench_options
from consensus.cli.common.command import UsageError
from consensus.course.judge import load_engine, program
from consensus.course.judge.load_engine import LoadLedger
from tests.benchmark.test_command import parse_bench_arguments

PROGRAMS = Path(__file__).parent / "programs"
SMALL_RUN_OPTIONS = ("--accounts", "60", "--clients", "8", "--transactions", "300", "--warmup", "0")

type Bench = Callable[..., tuple[int, dict[str, Any] | None, str]]


@pytest.fixture
def bench(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Bench:
    """A function that runs ``bench`` on a program and returns the exit status, JSON result and stderr.

    The program is given as a path, or as source code that builds on programs/bank.py.
    """
    monkeypatch.setattr(load_engine, "SETTLE_S", 0.3)
    monkeypatch.setattr(program, "ANSWER_S", 1.5)

    def run(source: str | Path, *arguments: str) -> tuple[int, dict[str, Any] | None, str]:
        if isinstance(source, str):
            text = f"#!/usr/bin/env python3\nimport sys\nsys.path.insert(0, {str(PROGRAMS)!r})\n"
            text += "from bank import Bank, Refusal, serve\n" + textwrap.dedent(source)
            source = tmp_path / "my-bank"
            source.write_text(text, encoding="utf-8")
            source.chmod(0o755)
        pids_before = {child.pid for child in psutil.Process().children(recursive=True)}
        status = bench_command.main(parse_small_run(f"command:{source}", *arguments))
        leftover_pids = {child.pid for child in psutil.Process().children(recursive=True)} - pids_before
        assert not leftover_pids, "processes outlived the command"
        output = capsys.readouterr()
        return status, json.loads(output.out) if output.out else None, output.err

    return run


def parse_small_run(engine: str, *arguments: str) -> dict[str, Any]:
    return parse_bench_arguments("--engine", engine, "--json", *SMALL_RUN_OPTIONS, *arguments)


def test_correct_program_is_measured_and_passes_the_checks(bench: Bench) -> None:
    status, result, _ = bench(PROGRAMS / "bank.py", "--cross-shard", "30", "--read-only", "20")
    assert result is not None
    finished_count = result["committed"] + result["reads"] + sum(result["aborted"].values())
    assert (status, finished_count, result["unknown"]) == (0, 300, 0)
    assert result["by_kind"]["cross"]["throughput_tps"] > 0
    assert result["latency_ms"]["p99"] >= result["latency_ms"]["p50"] > 0
    assert (result["conserved"], result["replicas_agree"], result["balances_right"]) == (True, True, True)
    assert (result["audit"]["accounts"], result["notes"]) == (60, [])
    assert result["engine"]["name"] == "bank.py"


@pytest.mark.parametrize(
    ("method", "failed_checks", "expected_text"),
    [
        (
            "def change(self, account, delta): super().change(account, min(delta, 0))",
            {"conserved", "balances_right"},
            "but its transfers' outcomes imply",
        ),
        (
            "def transfer(self, **fields): return {'result': 'committed'}",
            {"balances_right"},
            "balances do not match the answers",
        ),
        (
            "def replicate(self, cluster): self.stores[3 * cluster + 1] = dict(self.decided[cluster])",
            {"replicas_agree"},
            "replicas differ",
        ),
    ],
    ids=["loses money", "does nothing", "does not replicate"],
)
def test_wrong_balances_fail_the_matching_checks(
    bench: Bench, method: str, failed_checks: set[str], expected_text: str
) -> None:
    status, result, _ = bench(f"class Wrong(Bank):\n    {method}\nserve(Wrong())")
    assert result is not None and status == 1
    assert {
        name for name in ("conserved", "replicas_agree", "balances_right") if not result[name]
    } == failed_checks
    assert expected_text in " ".join(result["explanation"])


def test_replicas_are_not_compared_if_the_program_lacks_print_db(bench: Bench) -> None:
    source = """
        class Short(Bank):
            def print_db(self): raise Refusal("unsupported")
        serve(Short())
    """
    status, result, _ = bench(source)
    assert result is not None
    assert (status, result["conserved"], result["replicas_agree"]) == (0, True, None)
    assert result["explanation"][-1] == "Replicas were not compared: the program has no print_db."


@pytest.mark.long
@pytest.mark.parametrize(
    ("faulty_statement", "expected_text"),
    [
        ("sys.exit('no memory')", "it ended with exit status 1"),
        ("import time; print('waits', file=sys.stderr); time.sleep(1e6)", "it fell silent: no answer to"),
        ("return {'result': 'done'}", "it answered a request for the transfer of"),
        ("raise Refusal('invalid')", "with invalid"),
        ("raise KeyError(7)", "standard error: KeyError: 7"),
    ],
    ids=["ends", "is silent", "answers nonsense", "refuses", "raises"],
)
def test_program_that_fails_midway_aborts_the_run_with_a_plain_message(
    bench: Bench, faulty_statement: str, expected_text: str
) -> None:
    source = f"""
        class Faulty(Bank):
            calls = 0
            def transfer(self, sender, receiver, amount):
                self.calls += 1
                if self.calls > 20:
                    {faulty_statement}
                return super().transfer(sender, receiver, amount)
        serve(Faulty())
    """
    status, result, stderr = bench(source)
    assert (status, result) == (1, None)
    message = stderr[stderr.index("bench: ") :]
    assert (
        message.startswith("bench: my-bank: it ")
        and expected_text in message
        and "bench/main.py" not in message
    )


def test_program_that_fails_to_start_is_reported_with_its_stderr(bench: Bench) -> None:
    status, _, stderr = bench("import os; os.system('sleep 1000 &'); sys.exit('no java here')")
    assert status == 1 and "bench: my-bank: it ended" in stderr and "standard error: no java here" in stderr
    status, _, stderr = bench(
        "serve(Bank.__new__(type('No', (Bank,), {'reset': lambda self, **sizes: 1 / 0})))"
    )
    assert status == 1 and "ZeroDivisionError" in stderr


@pytest.mark.parametrize(
    ("arguments", "expected_text"),
    [
        (("--site", "http://x"), "--site: goes with"),
        (("--bank", "var"), "--bank: goes with"),
        (("--generators", "2"), "--generators: more than one goes with"),
        (("--clients", "65"), "--clients: a program is sent at most 64 requests at a time, not 65"),
        (("--connections", "2"), "--connections: .* has no such choice"),
        (("--consistency", "eventual"), "--consistency: .* has no such choice"),
        (("--preset", "smallbank"), "--mix: smallbank needs conditional transfers"),
        (("--mix", "ycsb-f"), "--mix: ycsb-f needs conditional transfers"),
        (("--engine", "command:./no-bank"), "--engine: there is no program ./no-bank"),
        (("--engine", "command:"), "--engine: the program is missing"),
    ],
)
def test_options_that_a_program_cannot_support_are_refused(
    arguments: tuple[str, ...], expected_text: str
) -> None:
    options = parse_bench_arguments("--engine", f"command:{PROGRAMS / 'bank.py'}", *arguments)
    with pytest.raises(UsageError, match=f"^{expected_text}"):
        check(options, bench_options(options))


def test_ledger_allows_both_outcomes_of_an_unanswered_transfer() -> None:
    ledger = LoadLedger(initial=10)
    # A transfer is given as flattened (account, delta) pairs.
    ledger.record_committed((1, -3, 2, 3))
    ledger.record_unknown((2, -4, 3, 4))
    assert [ledger.bounds(account) for account in (1, 2, 3, 4)] == [(7, 7), (9, 13), (10, 14), (10, 10)]
    assert not ledger.balance_error(2, 9)
    assert ledger.balance_error(2, 8) == "account 2 holds 8, but its transfers' outcomes imply 9 to 13"
    assert (ledger.used, ledger.unsettled) == ([1, 2, 3], [2, 3])


@pytest.mark.parametrize(
    ("error", "expected_status", "expected_text"),
    [
        ("invalid", 1, "it answered a request for the balance of 60 with invalid"),
        ("unavailable", 0, "1 of 60 accounts could not be read in time."),
    ],
)
def test_unreadable_account_is_an_error_if_invalid_and_a_note_if_unavailable(
    bench: Bench, error: str, expected_status: int, expected_text: str
) -> None:
    source = f"""
        class Hides(Bank):
            def transfer(self, sender, receiver, amount):
                if 60 in (sender, receiver): raise Refusal("unavailable")
                return super().transfer(sender, receiver, amount)
            def balance(self, account):
                if account == 60: raise Refusal("{error}")
                return super().balance(account)
        serve(Hides())
    """
    actual_status, result, stderr = bench(source)
    assert actual_status == expected_status
    assert expected_text in (stderr if result is None else " ".join(result["notes"]))
