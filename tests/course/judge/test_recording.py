"""``judge --save``: if a program loses a mark in a test set, the set is saved as a recording for the site."""

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from consensus.cli import judge as judge_command
from consensus.course.judge import set_run
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.program import now_us
from consensus.course.judge.protocol import LATE, PrintBalanceAnswer, Reply, ResetAnswer
from consensus.course.judge.recording import SetRecording
from consensus.protocol.topology_file import generate
from consensus.trace.checking import validate_recording
from consensus.trace.contents import contents_of
from consensus.trace.narrate import narrate
from consensus.trace.reader import Recording
from tests.course.judge.test_judging import PROGRAMS, options_for, write_bank


@pytest.fixture
def judge_and_save(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> Any:
    """A function that judges a program and returns the folder of recordings and the command's stdout."""
    monkeypatch.setattr(set_run, "RETRY_TIMEOUT_S", 0.3)
    monkeypatch.setattr(set_run, "SHORT_RETRY_TIMEOUT_S", 0.1)

    def run(program: Path, write_page: Any = None, **options: object) -> tuple[Path, str]:
        folder = tmp_path / "saved"
        judge_command.main(options_for(program, save=folder, **options), write_page)
        return folder, capsys.readouterr().out

    return run


def narrate_recording(path: Path) -> list[str]:
    """The sentences in which the site describes the recorded events. Fails if the recording is invalid."""
    with path.open("rb") as file:
        lines = list(validate_recording(file))
    # The first line is the header. Only events have a kind ("k").
    return [sentence for event in lines[1:] if "k" in event and (sentence := narrate(event, "plain"))]


def test_failing_set_is_recorded_with_the_expected_and_actual_answers(judge_and_save: Any) -> None:
    folder, stdout = judge_and_save(PROGRAMS / "loses_on_crash.py", sets="2,3")
    path = folder / "set-3.ndjson.gz"
    assert list(folder.iterdir()) == [path], "set 2 has full marks, so it is not recorded"
    lost_mark_line = next(line for line in stdout.splitlines() if "balance of 7418" in line)
    assert lost_mark_line.endswith(f"; step by step in {path}")
    sentences = narrate_recording(path)
    expected_prefixes = [
        "3 from 7414 to 7415 committed",
        "n7 failed",
        "The judge asked for PrintBalance(7417): n7 : 11, n8 : 11, n9 : 11",
        "The judge asked for the balance of 7418: 10",
        "Lost mark: after the set, balance of 7418: expected 8; the program answered 10",
        "7 of 9 marks",
    ]
    positions = [
        next(position for position, sentence in enumerate(sentences) if sentence.startswith(prefix))
        for prefix in expected_prefixes
    ]
    assert positions == sorted(positions)


def requests_in(path: Path) -> list[dict[str, Any]]:
    return [
        event["args"] | {"came": event["result"]} for event in Recording(path).events() if event["k"] == "ctl"
    ]


def test_each_command_is_recorded_with_what_was_possible_and_what_came(
    judge_and_save: Any, tmp_path: Path
) -> None:
    program = write_bank(tmp_path / "idle", 'def transfer(self, **fields): return {"result": "unknown"}')
    folder, _ = judge_and_save(program, sets="1")
    requests = requests_in(folder / "set-1.ndjson.gz")
    assert [
        (request["place"], request["accounts"], request.get("amount"), request["came"], request["verdict"])
        for request in requests
        if request["place"] in ("command 1", "command 5")
    ] == [
        ("command 1", [4120, 4121], 3, "unknown", "wrong"),
        ("command 1", [4120, 4121], 1, "unknown", "lost"),
        ("command 5", [7350], None, "10", "right"),
    ]
    assert requests[0]["possible"].startswith("committed") and requests[0]["holds"] == {
        "4120": [10],
        "4121": [10],
    }
    assert requests[1]["tries"] > 1


def test_recording_opens_at_the_first_lost_mark(judge_and_save: Any) -> None:
    folder, _ = judge_and_save(PROGRAMS / "makes_money.py", sets="4")
    recording = Recording(folder / "set-4.ndjson.gz")
    contents = contents_of(recording)
    assert contents.name == "Set 4 of makes_money.py"
    opening_events = [event for event in recording.events() if event["ts"] == contents.opens]
    assert any(event.get("text", "").startswith("Lost mark: command 7, (4315)") for event in opening_events)


def test_set_that_ends_early_is_recorded_with_the_programs_stderr(
    judge_and_save: Any, tmp_path: Path
) -> None:
    program = tmp_path / "ends"
    program.write_text(
        f"#!/usr/bin/env python3\nimport sys\nsys.path.insert(0, {str(PROGRAMS)!r})\n"
        "from bank import Bank, serve\n"
        "class Ends(Bank):\n    def transfer(self, **fields): sys.exit('no route')\n"
        "serve(Ends())\n",
        encoding="utf-8",
    )
    program.chmod(0o755)
    folder, stdout = judge_and_save(program, sets="1")
    assert "set 1 ended early: it ended with exit status 1" in stdout and "set-1.ndjson.gz" in stdout
    sentences = narrate_recording(folder / "set-1.ndjson.gz")
    assert any(
        sentence.startswith("The set ended early: it ended with exit status 1") for sentence in sentences
    )
    assert "Standard error: no route" in sentences and sentences[-1].startswith("0 of ")


def test_concurrent_set_records_the_lost_mark_at_the_time_of_the_wrong_answer(judge_and_save: Any) -> None:
    folder, _ = judge_and_save(PROGRAMS / "reads_stale.py", seed=7, sets="105,107")
    paths = list(folder.iterdir())
    assert paths
    for path in paths:
        with gzip.open(path) as file:
            events = [json.loads(line) for line in file][1:]  # without the header
        lost_mark_event = next(
            event for event in events if event.get("text", "").startswith("Lost mark: answer ")
        )
        # The lost mark is not the last event, either by time ("ts") or by sequence number ("q").
        assert lost_mark_event["ts"] < events[-1]["ts"] and any(
            event["q"] > lost_mark_event["q"] for event in events
        )
        assert narrate_recording(path)
        (lost,) = [request for request in requests_in(path) if request.get("verdict") == "lost"]
        assert f"({lost['accounts'][0]}): expected {lost['possible']}" in lost_mark_event["text"]


def test_process_faults_and_missing_answers_are_recorded(tmp_path: Path) -> None:
    marks = SetMarks(106, "", of=1)
    recording = SetRecording("./my\nbank", generate(3, 3), range(1, 10), marks)
    recording.on_answer("reset", {}, now_us(), Reply(ResetAnswer()))
    recording.on_process("node.down", 2)
    recording.on_process("node.pause", 5)
    recording.on_process("node.up", 5)
    late_reply = Reply(error=LATE, text="no answer to transfer within 5 s")
    recording.on_answer("transfer", {"from": 1, "to": 2, "amount": 3}, now_us(), late_reply)
    recording.on_answer("print_balance", {"account": 1}, now_us(), Reply(PrintBalanceAnswer({1: 7, 2: 10})))
    recording.write(tmp_path / "set.ndjson.gz")
    assert narrate_recording(tmp_path / "set.ndjson.gz") == [
        "Status of nodes at the end of 0 ms",
        "n2 is down: the judge killed its process",
        "n5 is paused: its process is suspended",
        "n5 is up: its process resumes",
        "Transfer of 3 from 1 to 2 arrived",
        "3 from 1 to 2 unknown: late: no answer to transfer within 5 s",
        "The judge asked for a transfer of 3 from 1 to 2: late: no answer to transfer within 5 s",
        "The judge asked for PrintBalance(1): n1 : 7, n2 : 10",
        "0 of 1 marks",
    ]


def test_each_program_of_a_class_gets_its_own_files(judge_and_save: Any, tmp_path: Path) -> None:
    submissions = tmp_path / "class"
    submissions.mkdir()
    for name in ("ada", "ben"):
        write_bank(submissions / name, 'def balance(self, account): return {"balance": 0}')
    pages: list[Path] = []

    def write_page(recording: Path, page: Path) -> None:
        assert recording.is_file()
        pages.append(page)

    folder, _ = judge_and_save(submissions, write_page, sets="4")
    assert [page.name for page in pages] == ["ada-set-4.html", "ben-set-4.html"]
    assert {path.name for path in folder.iterdir()} == {"ada-set-4.ndjson.gz", "ben-set-4.ndjson.gz"}


def test_unwritable_save_folder_is_reported(judge_and_save: Any, tmp_path: Path, capsys: Any) -> None:
    (tmp_path / "saved").write_text("a file", encoding="utf-8")
    options = options_for(PROGRAMS / "bank.py", save=tmp_path / "saved")
    assert judge_command.main(options) == 2
    assert "--save: " in capsys.readouterr().err


@pytest.mark.long
def test_command_writes_an_html_page_next_to_the_recording(tmp_path: Path) -> None:
    from django.core.management import call_command

    with pytest.raises(SystemExit) as exit_info:
        call_command("judge", str(PROGRAMS / "makes_money.py"), sets="4", save=tmp_path)
    assert exit_info.value.code == 1
    page = (tmp_path / "set-4.html").read_text(encoding="utf-8")
    assert "<h1" in page and "Set 4 of makes_money.py" in page
    assert {path.name for path in tmp_path.iterdir()} == {"set-4.html", "set-4.ndjson.gz"}
