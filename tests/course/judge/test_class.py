"""A folder of programs in, one table out; each program runs apart from the others, within limits."""

from __future__ import annotations

import json
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from consensus.cli import judge_command
from consensus.cli.command import table_console
from consensus.cli.judge_tables import show_all
from consensus.course.judge import limits
from consensus.course.judge.isolation import why_unavailable
from consensus.course.judge.judging import Judged
from consensus.course.judge.marks import SetMarks
from tests.course.judge.test_judging import PROGRAMS, judge

__all__ = ["judge"]


@pytest.fixture
def folder() -> Iterator[Path]:
    """The programs of a class: a folder with a correct one, an empty folder, and a file with a faulty one.

    Another user may read them, unlike what is in ``tmp_path``.
    """
    handed_in = Path(tempfile.mkdtemp(prefix="paxos-bank-class-"))
    handed_in.chmod(0o755)
    (handed_in / "ada").mkdir()
    shutil.copy(PROGRAMS / "bank.py", handed_in / "ada" / "my-bank")
    (handed_in / "bob").mkdir()
    (handed_in / "notes.txt").write_text("due on Monday", encoding="utf-8")
    correct = (PROGRAMS / "bank.py").read_text(encoding="utf-8")
    (handed_in / "eve").write_text(correct.replace("self.held(sender) < amount", "False"), encoding="utf-8")
    (handed_in / "eve").chmod(0o755)
    yield handed_in
    shutil.rmtree(handed_in)


def test_a_class_is_one_table(judge, folder: Path, tmp_path: Path) -> None:
    status, document, _ = judge(folder, sets="1,4", results=tmp_path)
    ada, bob, eve = document["programs"]
    assert status == 1
    assert (ada["marks"], ada["of"]) == (12, 12)
    assert bob["remarks"] == ["its folder has no executable file my-bank"]
    assert eve["marks"] < eve["of"]
    assert json.loads((tmp_path / "ada.json").read_text(encoding="utf-8"))["tests"][0]["score"] == 5


def test_the_table_has_a_column_for_each_set(capsys: pytest.CaptureFixture[str]) -> None:
    marks = [SetMarks(number, "", of=5, marks=5) for number in (1, 4)]
    show_all(table_console(), [Judged("ada", marks), Judged("bob", remarks=["no program"])])
    header, ada, bob, remark = capsys.readouterr().out.splitlines()
    assert header.split() == ["program", "set", "1", "set", "4", "marks"]
    assert ada.split() == ["ada", "5", "5", "10", "of", "10"]
    assert bob.split()[:3] == ["bob", "–", "–"]
    assert remark == "bob: no program"


@pytest.mark.skipif(bool(why_unavailable()), reason="bubblewrap does not run here")
def test_an_isolated_program_sees_no_other(judge, folder: Path) -> None:
    spy = folder / "eve"
    spy.write_text(
        "#!/usr/bin/env python3\n"
        "import os, socket, sys\n"
        f"print(os.getuid(), os.listdir({str(folder)!r}), socket.if_nameindex(), file=sys.stderr)\n"
        "sys.exit(1)\n",
        encoding="utf-8",
    )
    _, document, _ = judge(folder, sets="1")
    assert document["programs"][2]["sets"][0]["errors"] == ["65534 ['eve'] [(1, 'lo')]"]


@pytest.mark.long
def test_memory_counts_over_all_processes(judge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "POLL_S", 0.1)
    program = tmp_path / "greedy"
    program.write_text(
        "#!/usr/bin/env python3\nimport os, sys\nos.fork()\nheap = b'x' * 80_000_000\nsys.stdin.read()\n",
        encoding="utf-8",
    )
    program.chmod(0o755)
    status, document, _ = judge(program, sets="1", memory=0.12)
    assert status == 1
    assert document["sets"][0]["ended"] == "its processes used more than 0.12 GB of memory together"


def test_a_system_without_a_sandbox_says_so(judge, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(judge_command, "why_unavailable", lambda: "bwrap was not found")
    status, _, errors = judge(PROGRAMS / "bank.py", sets="1", isolate=True)
    assert (status, errors) == (2, "judge: --isolate: bwrap was not found\n")
    status, _, errors = judge(folder, sets="1")
    assert errors.startswith("the programs run as you, with your network: bwrap was not found\n")


def test_a_submission_with_nothing_to_run_gets_its_results(judge, tmp_path: Path) -> None:
    (tmp_path / "class" / "bob").mkdir(parents=True)
    judge(tmp_path / "class", results=tmp_path)
    written = json.loads((tmp_path / "bob.json").read_text(encoding="utf-8"))
    assert (written["output"], written["tests"]) == ("its folder has no executable file my-bank", [])
