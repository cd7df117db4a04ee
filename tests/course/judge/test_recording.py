"""``judge --save``: a set that loses a mark becomes a recording that the site's pages open."""

from __future__ import annotations

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from consensus.cli import judge_command
from consensus.course.judge import set_run
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.protocol import LATE, PrintBalanceAnswer, Reply, ResetAnswer
from consensus.course.judge.recording import SetRecording
from consensus.course.judge.witness import now_us
from consensus.protocol.topology_file import generate
from consensus.trace.checking import validate_recording
from consensus.trace.contents import contents_of
from consensus.trace.narrate import narrate
from consensus.trace.reader import Recording
from tests.course.judge.test_judging import PROGRAMS

GIVEN = {
    "file": judge_command.DEFAULT_TEST_SETS_PATH, "sets": "", "clusters": 3, "nodes": 3,
    "accounts": 9_000, "balance": 10,
    "lines": False, "seed": None, "isolate": False, "memory": None, "minutes": 60.0, "results": None,
    "json": False,
}  # fmt: skip


@pytest.fixture
def saved(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Any:
    """Judges a program; returns the folder of its recordings and what the command printed."""
    monkeypatch.setattr(set_run, "RETRY_TIMEOUT_S", 0.3)
    monkeypatch.setattr(set_run, "SHORT_RETRY_TIMEOUT_S", 0.1)

    def run(program: Path, write_page: Any = None, **options: object) -> tuple[Path, str]:
        folder = tmp_path / "saved"
        judge_command.main({**GIVEN, "program": str(program), "save": folder, **options}, write_page)
        return folder, capsys.readouterr().out

    return run


def sentences(path: Path) -> list[str]:
    """The events that pages show, in words. Fails if the file is no valid recording."""
    with path.open("rb") as file:
        lines = list(validate_recording(file))
    return [said for event in lines[1:] if "k" in event and (said := narrate(event, "plain"))]


def test_a_failing_set_is_recorded_with_what_was_possible_and_what_came(saved: Any) -> None:
    folder, printed = saved(PROGRAMS / "loses_on_crash.py", sets="2,3")
    path = folder / "set-3.ndjson.gz"
    assert list(folder.iterdir()) == [path], "the second set has full marks"
    lost = next(line for line in printed.splitlines() if "balance of 7418" in line)
    assert lost.endswith(f"; step by step in {path}")
    said = sentences(path)
    wanted = [
        "3 from 7414 to 7415 committed",
        "n7 failed",
        "The judge asked for PrintBalance(7417): n7 : 11, n8 : 11, n9 : 11",
        "The judge asked for the balance of 7418: 10",
        "Lost mark: after the set, balance of 7418: expected 8; the program answered 10",
        "8 of 10 marks",
    ]
    places = [next(at for at, words in enumerate(said) if words.startswith(begin)) for begin in wanted]
    assert places == sorted(places)


def test_a_recording_opens_at_the_first_lost_mark(saved: Any) -> None:
    folder, _ = saved(PROGRAMS / "makes_money.py", sets="4")
    recording = Recording(folder / "set-4.ndjson.gz")
    contents = contents_of(recording)
    assert contents.name == "Set 4 of makes_money.py"
    opens = [event for event in recording.events() if event["ts"] == contents.opens]
    assert any(event.get("text", "").startswith("Lost mark: command 7, (4315)") for event in opens)


def test_a_set_that_ends_early_is_recorded_with_its_standard_error(saved: Any, tmp_path: Path) -> None:
    program = tmp_path / "ends"
    program.write_text(
        f"#!/usr/bin/env python3\nimport sys\nsys.path.insert(0, {str(PROGRAMS)!r})\n"
        "from bank import Bank, serve\n"
        "class Ends(Bank):\n    def transfer(self, **fields): sys.exit('no route')\n"
        "serve(Ends())\n",
        encoding="utf-8",
    )
    program.chmod(0o755)
    folder, printed = saved(program, sets="1")
    assert "set 1 ended early: it ended with exit status 1" in printed and "set-1.ndjson.gz" in printed
    said = sentences(folder / "set-1.ndjson.gz")
    assert any(words.startswith("The set ended early: it ended with exit status 1") for words in said)
    assert "Standard error: no route" in said and said[-1].startswith("0 of ")


def test_a_burst_is_recorded_with_the_moment_of_the_wrong_answer(saved: Any) -> None:
    folder, _ = saved(PROGRAMS / "reads_stale.py", seed=7, sets="105,107")
    paths = list(folder.iterdir())
    assert paths
    for path in paths:
        with gzip.open(path) as file:
            events = [json.loads(line) for line in file][1:]
        lost = next(event for event in events if event.get("text", "").startswith("Lost mark: answer "))
        assert lost["ts"] < events[-1]["ts"] and any(event["q"] > lost["q"] for event in events)
        assert sentences(path)


def test_processes_and_missing_answers_are_recorded(tmp_path: Path) -> None:
    marks = SetMarks(106, "", 1)
    recording = SetRecording("./my\nbank", generate(3, 3), range(1, 10), marks)
    recording.on_answer("reset", {}, now_us(), Reply(ResetAnswer()))
    recording.on_process("node.down", 2)
    recording.on_process("node.pause", 5)
    recording.on_process("node.up", 5)
    late = Reply(error=LATE, text="no answer to transfer within 5 s")
    recording.on_answer("transfer", {"from": 1, "to": 2, "amount": 3}, now_us(), late)
    for _ in range(3):  # asked again, with the same answer
        recording.on_answer(
            "print_balance", {"account": 1}, now_us(), Reply(PrintBalanceAnswer({1: 7, 2: 10}))
        )
    recording.write(tmp_path / "set.ndjson.gz")
    assert sentences(tmp_path / "set.ndjson.gz") == [
        "Status of nodes at the end of 0 ms",
        "n2 is down: the judge killed its process",
        "n5 is paused: its process is suspended",
        "n5 is up: its process resumes",
        "Transfer of 3 from 1 to 2 arrived",
        "3 from 1 to 2 unknown: late: no answer to transfer within 5 s",
        "The judge asked for PrintBalance(1): n1 : 7, n2 : 10",
        "0 of 1 marks",
    ]


def test_programs_of_a_class_have_files_of_their_own(saved: Any, tmp_path: Path) -> None:
    handed_in = tmp_path / "class"
    handed_in.mkdir()
    for name in ("ada", "ben"):
        (handed_in / name).write_text(f"#!/bin/sh\nexec {PROGRAMS / 'makes_money.py'}\n", encoding="utf-8")
        (handed_in / name).chmod(0o755)
    pages: list[Path] = []

    def write_page(recording: Path, page: Path) -> None:
        assert recording.is_file()
        pages.append(page)

    folder, _ = saved(handed_in, write_page, sets="4")
    assert [page.name for page in pages] == ["ada-set-4.html", "ben-set-4.html"]
    assert {path.name for path in folder.iterdir()} == {"ada-set-4.ndjson.gz", "ben-set-4.ndjson.gz"}


def test_a_folder_that_cannot_be_written_is_named(saved: Any, tmp_path: Path, capsys: Any) -> None:
    (tmp_path / "saved").write_text("a file", encoding="utf-8")
    assert (
        judge_command.main({**GIVEN, "program": str(PROGRAMS / "bank.py"), "save": tmp_path / "saved"}) == 2
    )
    assert "--save: " in capsys.readouterr().err


@pytest.mark.long
def test_the_command_writes_a_page_beside_the_recording(tmp_path: Path) -> None:
    from django.core.management import call_command

    with pytest.raises(SystemExit) as ended:
        call_command("judge", str(PROGRAMS / "makes_money.py"), sets="4", save=tmp_path)
    assert ended.value.code == 1
    page = (tmp_path / "set-4.html").read_text(encoding="utf-8")
    assert "<h1>" in page and "Set 4 of makes_money.py" in page
    assert {path.name for path in tmp_path.iterdir()} == {"set-4.html", "set-4.ndjson.gz"}
