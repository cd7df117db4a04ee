"""The programs that ``judge --wrapper`` prints, each around the same simple bank in its language."""

from __future__ import annotations

import argparse
import contextlib
import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from consensus.cli import judge_command
from consensus.course.judge import set_run

BANKS = Path(__file__).parent / "naive"
WRONG = ["(4214, 4215, 3)", "(1822, 1823, 1)"] + [
    f"PrintBalance({account})" for account in (1820, 1821, 1822, 1823, 4210, 4211, 4212)
]
"""What the bank does without a majority, and prints for nodes that cannot have it."""


SETS = ("--sets", "1,2,105", "--seed", "1", "--json")


@pytest.fixture
def judge(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch):
    """Runs the command with these words, and returns its standard output."""
    monkeypatch.setattr(set_run, "RETRY_TIMEOUT_S", 0.3)
    monkeypatch.setattr(set_run, "SHORT_RETRY_TIMEOUT_S", 0.1)
    parser = argparse.ArgumentParser()
    judge_command.add_arguments(parser)

    def run(*words: str) -> str:
        with contextlib.suppress(SystemExit):  # after --wrapper
            judge_command.main(vars(parser.parse_args(words)))
        return capsys.readouterr().out

    return run


def check(document: str) -> None:
    """The bank loses marks in the set with failures only, and no answer of the wrapper is odd."""
    judged = json.loads(document)
    whole, faulty, burst = judged["sets"]
    assert (whole["lost"], burst["lost"]) == ([], [])
    assert [lost["command"] for lost in faulty["lost"]] == WRONG
    assert [remark for remark in judged["remarks"] if "unsupported" not in remark] == []


def compiler(name: str, package: str) -> str:
    found = shutil.which(name)
    if found is None:
        pytest.fail(f"{name} is missing; on Debian: apt-get install {package}")
    return found


def test_a_wrapper_is_short(judge) -> None:
    for language in ("go", "java", "python"):
        assert 30 < len([line for line in judge("--wrapper", language).splitlines() if line.strip()]) <= 60


def test_python(judge, tmp_path: Path) -> None:
    (tmp_path / "wrapper.py").write_text(judge("--wrapper", "python"), encoding="utf-8")
    shutil.copy(BANKS / "bank.py", tmp_path)
    check(judge(f"{sys.executable} {tmp_path}/wrapper.py", *SETS))


@pytest.mark.process
@pytest.mark.deep
def test_java(judge, tmp_path: Path) -> None:
    (tmp_path / "Wrapper.java").write_text(judge("--wrapper", "java"), encoding="utf-8")
    shutil.copy(BANKS / "Bank.java", tmp_path)
    javac = compiler("javac", "default-jdk-headless")
    subprocess.run([javac, "Wrapper.java", "Bank.java"], cwd=tmp_path, check=True)
    check(judge(f"java -cp {tmp_path} Wrapper", *SETS))


@pytest.mark.process
@pytest.mark.deep
def test_go(judge, tmp_path: Path) -> None:
    (tmp_path / "wrapper.go").write_text(judge("--wrapper", "go"), encoding="utf-8")
    shutil.copy(BANKS / "bank.go", tmp_path)
    go = compiler("go", "golang-go")
    subprocess.run([go, "build", "-o", "my-bank", "wrapper.go", "bank.go"], cwd=tmp_path, check=True)
    check(judge(f"{tmp_path}/my-bank", *SETS))
