"""The wrappers that ``judge --wrapper LANGUAGE`` prints, which connect a student's bank to the judge.

Each wrapper is tested with a bank from naive/. That folder has the same simple bank in every language. The
bank ignores node failures, so it loses some marks.
"""

import argparse
import contextlib
import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from consensus.cli import judge as judge_command
from consensus.course.judge import set_run

NAIVE_BANKS = Path(__file__).parent / "naive"
WRONGLY_ANSWERED_COMMANDS = ["(4214, 4215, 3)", "(1822, 1823, 1)"] + [
    f"PrintBalance({account})" for account in (1820, 1821, 1822, 1823, 4210)
]
"""The naive bank commits these transfers without a majority, and prints balances that some nodes cannot
have."""

JUDGE_OPTIONS = ("--sets", "1,2,105", "--seed", "1", "--json")


@pytest.fixture
def judge(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch):
    """A function that runs ``manage.py judge`` with the given arguments and returns its stdout."""
    monkeypatch.setattr(set_run, "RETRY_TIMEOUT_S", 0.3)
    monkeypatch.setattr(set_run, "SHORT_RETRY_TIMEOUT_S", 0.1)
    parser = argparse.ArgumentParser()
    judge_command.add_arguments(parser)

    def run(*arguments: str) -> str:
        with contextlib.suppress(SystemExit):  # --wrapper exits after printing
            judge_command.main(vars(parser.parse_args(arguments)))
        return capsys.readouterr().out

    return run


def assert_expected_marks(report_json: str) -> None:
    """Only the set with node failures loses marks."""
    report = json.loads(report_json)
    set_without_failures, set_with_failures, concurrent_set = report["sets"]
    assert (set_without_failures["lost"], concurrent_set["lost"]) == ([], [])
    assert [lost_mark["command"] for lost_mark in set_with_failures["lost"]] == WRONGLY_ANSWERED_COMMANDS
    assert report["remarks"] == []


def find_compiler(name: str, package: str) -> str:
    compiler_path = shutil.which(name)
    if compiler_path is None:
        pytest.fail(f"{name} is missing; on Debian: apt-get install {package}")
    return compiler_path


def test_wrappers_have_31_to_60_nonblank_lines(judge) -> None:
    for language in ("go", "java", "python"):
        assert 30 < len([line for line in judge("--wrapper", language).splitlines() if line.strip()]) <= 60


def assert_unavailable(command: list[str]) -> None:
    """The naive banks answer "unavailable" to a transfer of 0."""
    request = json.dumps({"id": 1, "op": "transfer", "from": 1, "to": 2, "amount": 0})
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        print(request, file=process.stdin, flush=True)
        answer = json.loads(process.stdout.readline())
    assert (answer["ok"], answer["error"]) == (False, "unavailable")


def test_python_wrapper_connects_a_bank_to_the_judge(judge, tmp_path: Path) -> None:
    (tmp_path / "wrapper.py").write_text(judge("--wrapper", "python"), encoding="utf-8")
    shutil.copy(NAIVE_BANKS / "bank.py", tmp_path)
    assert_expected_marks(judge(f"{sys.executable} {tmp_path}/wrapper.py", *JUDGE_OPTIONS))
    assert_unavailable([sys.executable, f"{tmp_path}/wrapper.py"])


@pytest.mark.process
@pytest.mark.deep
def test_java_wrapper_connects_a_bank_to_the_judge(judge, tmp_path: Path) -> None:
    (tmp_path / "Wrapper.java").write_text(judge("--wrapper", "java"), encoding="utf-8")
    shutil.copy(NAIVE_BANKS / "Bank.java", tmp_path)
    javac = find_compiler("javac", "default-jdk-headless")
    subprocess.run([javac, "Wrapper.java", "Bank.java"], cwd=tmp_path, check=True)
    assert_expected_marks(judge(f"java -cp {tmp_path} Wrapper", *JUDGE_OPTIONS))
    assert_unavailable(["java", "-cp", str(tmp_path), "Wrapper"])


@pytest.mark.process
@pytest.mark.deep
def test_go_wrapper_connects_a_bank_to_the_judge(judge, tmp_path: Path) -> None:
    (tmp_path / "wrapper.go").write_text(judge("--wrapper", "go"), encoding="utf-8")
    shutil.copy(NAIVE_BANKS / "bank.go", tmp_path)
    go = find_compiler("go", "golang-go")
    subprocess.run([go, "build", "-o", "my-bank", "wrapper.go", "bank.go"], cwd=tmp_path, check=True)
    assert_expected_marks(judge(f"{tmp_path}/my-bank", *JUDGE_OPTIONS))
    assert_unavailable([f"{tmp_path}/my-bank"])
