"""``judge`` on a folder with the programs of a whole class of students.

The result is one table. Each program runs isolated from the others, and with resource limits.
"""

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
def class_folder() -> Iterator[Path]:
    """A folder with three submissions: ada's is correct, bob's is empty, and eve's allows overdrafts.

    It is not in ``tmp_path``, because isolated programs run as another user, who cannot read ``tmp_path``.
    """
    submissions = Path(tempfile.mkdtemp(prefix="paxos-bank-class-"))
    submissions.chmod(0o755)
    (submissions / "ada").mkdir()
    shutil.copy(PROGRAMS / "bank.py", submissions / "ada" / "my-bank")
    (submissions / "bob").mkdir()
    (submissions / "notes.txt").write_text("due on Monday", encoding="utf-8")
    correct_source = (PROGRAMS / "bank.py").read_text(encoding="utf-8")
    (submissions / "eve").write_text(
        correct_source.replace("self.held(sender) < amount", "False"), encoding="utf-8"
    )
    (submissions / "eve").chmod(0o755)
    yield submissions
    shutil.rmtree(submissions)


def test_report_covers_every_submission_in_the_folder(judge, class_folder: Path, tmp_path: Path) -> None:
    status, report, _ = judge(class_folder, sets="1,4", results=tmp_path)
    ada, bob, eve = report["programs"]
    assert status == 1
    assert (ada["marks"], ada["of"]) == (12, 12)  # "of" is the maximum
    assert bob["remarks"] == ["its folder has no executable file my-bank"]
    assert eve["marks"] < eve["of"]
    assert json.loads((tmp_path / "ada.json").read_text(encoding="utf-8"))["tests"][0]["score"] == 5


def test_table_has_a_column_for_each_set(capsys: pytest.CaptureFixture[str]) -> None:
    set_marks = [SetMarks(number, "", of=5, marks=5) for number in (1, 4)]
    show_all(table_console(), [Judged("ada", set_marks), Judged("bob", remarks=["no program"])])
    header, ada_row, bob_row, remark = capsys.readouterr().out.splitlines()
    assert header.split() == ["program", "set", "1", "set", "4", "marks"]
    assert ada_row.split() == ["ada", "5", "5", "10", "of", "10"]
    assert bob_row.split()[:3] == ["bob", "–", "–"]
    assert remark == "bob: no program"


@pytest.mark.skipif(bool(why_unavailable()), reason="bubblewrap does not run here")
def test_isolated_program_sees_no_other_submission_and_no_network(judge, class_folder: Path) -> None:
    spy = class_folder / "eve"
    spy.write_text(
        "#!/usr/bin/env python3\n"
        "import os, socket, sys\n"
        f"print(os.getuid(), os.listdir({str(class_folder)!r}), socket.if_nameindex(), file=sys.stderr)\n"
        "sys.exit(1)\n",
        encoding="utf-8",
    )
    _, report, _ = judge(class_folder, sets="1")
    eve = report["programs"][2]
    # The spy runs as the user "nobody", and sees only its own file and the loopback interface.
    assert eve["sets"][0]["errors"] == ["65534 ['eve'] [(1, 'lo')]"]


@pytest.mark.long
def test_memory_limit_applies_to_the_sum_of_all_processes(
    judge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "POLL_S", 0.1)
    program = tmp_path / "greedy"
    program.write_text(
        "#!/usr/bin/env python3\nimport os, sys\nos.fork()\nheap = b'x' * 80_000_000\nsys.stdin.read()\n",
        encoding="utf-8",
    )
    program.chmod(0o755)
    status, report, _ = judge(program, sets="1", memory=0.12)
    assert status == 1
    assert report["sets"][0]["ended"] == "its processes used more than 0.12 GB of memory together"


def test_missing_sandbox_is_reported(judge, class_folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(judge_command, "why_unavailable", lambda: "bwrap was not found")
    status, _, stderr = judge(PROGRAMS / "bank.py", sets="1", isolate=True)
    assert (status, stderr) == (2, "judge: --isolate: bwrap was not found\n")
    status, _, stderr = judge(class_folder, sets="1")
    assert stderr.startswith("the programs run as you, with your network: bwrap was not found\n")


def test_submission_without_an_executable_still_gets_a_results_file(judge, tmp_path: Path) -> None:
    (tmp_path / "class" / "bob").mkdir(parents=True)
    judge(tmp_path / "class", results=tmp_path)
    results = json.loads((tmp_path / "bob.json").read_text(encoding="utf-8"))
    assert (results["output"], results["tests"]) == ("its folder has no executable file my-bank", [])
