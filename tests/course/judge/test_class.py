"""``judge`` on a folder with the programs of a whole class of students.

The result is one table. Each program runs isolated from the others, and with resource limits.
"""

import json
import os
import shutil
import sys
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from consensus.cli import judge as judge_command
from consensus.cli.common.command import table_console
from consensus.cli.judge import show_all
from consensus.course.judge import limits
from consensus.course.judge.isolation import why_unavailable
from consensus.course.judge.judging import Judged
from consensus.course.judge.marks import SetMarks
from tests.course.judge.test_judging import NODES_AS_PROCESSES, PROGRAMS, judge, write_bank

needs_sandbox = pytest.mark.skipif(bool(why_unavailable()), reason="bubblewrap does not run here")

__all__ = ["judge"]


@pytest.fixture
def class_folder(tmp_path: Path) -> Path:
    """A private folder: ada's submission is correct, bob's is empty, and eve's allows overdrafts."""
    submissions = tmp_path / "class"
    submissions.mkdir(mode=0o700)
    (submissions / "ada").mkdir()
    shutil.copy(PROGRAMS / "bank.py", submissions / "ada" / "my-bank")
    (submissions / "ada" / "my-bank").chmod(0o700)
    (submissions / "bob").mkdir()
    (submissions / "notes.txt").write_text("due on Monday", encoding="utf-8")
    correct_source = (PROGRAMS / "bank.py").read_text(encoding="utf-8")
    (submissions / "eve").write_text(
        correct_source.replace("self.held(sender) < amount", "False"), encoding="utf-8"
    )
    (submissions / "eve").chmod(0o755)
    return submissions


def test_report_covers_every_submission_in_the_folder(judge, class_folder: Path, tmp_path: Path) -> None:
    status, report, _ = judge(class_folder, sets="1,4", results=tmp_path / "marks")
    ada, bob, eve = report["programs"]
    assert status == 1
    assert (ada["marks"], ada["of"]) == (12, 12)  # "of" is the maximum
    assert (bob["marks"], bob["of"]) == (0, 12)
    assert bob["remarks"] == ["its folder has no executable file my-bank"]
    assert eve["marks"] < eve["of"]
    assert json.loads((tmp_path / "marks" / "ada.json").read_text(encoding="utf-8"))["tests"][0]["score"] == 5


def test_table_has_a_column_for_each_set(capsys: pytest.CaptureFixture[str]) -> None:
    set_marks = [SetMarks(number, "", of=5, marks=5) for number in (1, 4)]
    programs = [Judged("ada", set_marks, untested=["PrintDB"]), Judged("bob", failure="the disk is full")]
    show_all(table_console(), programs)
    header, ada_row, bob_row, failure, untested = capsys.readouterr().out.splitlines()
    assert header.split() == ["program", "set", "1", "set", "4", "marks"]
    assert ada_row.split() == ["ada", "5", "5", "10", "of", "10"]
    assert bob_row.split() == ["bob", "–", "–", "no", "mark"]
    assert failure.startswith("bob: ") and failure.endswith("the disk is full")
    assert untested == "ada: not tested: PrintDB"


def test_results_inside_the_class_folder_are_no_submission(judge, class_folder: Path) -> None:
    (class_folder / "marks").mkdir()
    (class_folder / "eve").chmod(0o644)
    _, report, _ = judge(class_folder, sets="1", results=class_folder / "marks")
    assert [(program["marks"], program["of"]) for program in report["programs"]] == [(5, 5), (0, 5), (0, 5)]


@needs_sandbox
def test_isolated_program_sees_nothing_of_the_judge_and_the_class(
    judge, class_folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TEACHERS_SECRET", "7")
    (class_folder / "eve").write_text(
        f"""#!/usr/bin/env python3
import json, os, socket, sys
pids = sorted(name for name in os.listdir("/proc") if name.isdigit())
print(json.dumps([
    os.getuid(), os.listdir({str(class_folder)!r}), [name for _, name in socket.if_nameindex()], pids,
    any(b"TEACHERS_SECRET" in open(f"/proc/{{pid}}/environ", "rb").read() for pid in pids),
    os.path.exists("/var"),
]), file=sys.stderr)
""",
        encoding="utf-8",
    )
    _, report, _ = judge(class_folder, sets="1")
    (seen,) = report["programs"][2]["sets"][0]["errors"]
    assert json.loads(seen) == [65534, ["eve"], ["lo"], ["1", "2"], False, False]


@needs_sandbox
def test_isolated_program_cannot_read_the_sets_in_its_folder(
    judge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    shutil.copy(judge_command.DEFAULT_TEST_SETS_PATH, "sets.csv")
    Path("own.txt").write_text("its own\n", encoding="utf-8")
    Path("bank").write_text("#!/bin/sh\ncat own.txt sets.csv 2>/dev/null | cat >&2\n", encoding="utf-8")
    Path("bank").chmod(0o755)
    _, report, _ = judge("./bank", sets="1", isolate=True, file=Path("sets.csv"))
    assert report["sets"][0]["errors"] == ["its own"]


@needs_sandbox
def test_processes_in_the_sandbox_are_killed_by_the_ids_they_have_there(judge, tmp_path: Path) -> None:
    program = write_bank(tmp_path / "bank", NODES_AS_PROCESSES)
    status, report, _ = judge(program, sets="106", seed=7, isolate=True, require=["pids"])
    assert (status, report["marks"]) == (0, 1)


@needs_sandbox
def test_interpreter_outside_the_sandbox_is_the_judges_failure(
    judge, class_folder: Path, tmp_path: Path
) -> None:
    (tmp_path / "python").symlink_to(sys.executable)
    (class_folder / "eve").write_text(f"#!{tmp_path}/python\n", encoding="utf-8")
    status, report, _ = judge(class_folder, sets="1")
    ada, _, eve = report["programs"]
    assert (status, ada["marks"], eve["sets"]) == (2, 5, [])
    assert f"{tmp_path}/python" in eve["failure"]


def test_memory_is_measured_where_there_is_no_pss(monkeypatch: pytest.MonkeyPatch) -> None:
    program = SimpleNamespace(descendants=SimpleNamespace(alive=lambda: [psutil.Process(os.getpid())]))
    for unique_bytes, is_too_much in ((1 << 10, False), (1 << 30, True)):
        memory = SimpleNamespace(rss=1 << 30, uss=unique_bytes)
        monkeypatch.setattr(psutil.Process, "memory_full_info", lambda _, memory=memory: memory)
        assert bool(limits._describe_violation(program, memory_gb=0.001)) == is_too_much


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
