"""``manage.py judge`` on the programs in programs/, with the course's test sets.

The correct program gets full marks, and each faulty program loses some. In the judge's JSON report,
``marks`` is the score, ``of`` is the maximum, and ``lost`` lists the lost marks. ``ended`` says why a set
ended early, and ``again`` is the command that reruns a set.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from consensus.cli import judge_command
from consensus.course.judge import set_run

PROGRAMS = Path(__file__).parent / "programs"


@pytest.fixture
def judge(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch):
    """A function that runs ``manage.py judge`` and returns its exit status, JSON report and stderr."""
    monkeypatch.setattr(set_run, "RETRY_TIMEOUT_S", 0.3)
    monkeypatch.setattr(set_run, "SHORT_RETRY_TIMEOUT_S", 0.1)

    def run(program: object, **options: object):
        default_options = {
            "program": str(program), "file": judge_command.DEFAULT_TEST_SETS_PATH, "sets": "",
            "clusters": 3, "nodes": 3, "accounts": 9_000, "balance": 10, "lines": False, "seed": None,
            "isolate": False, "memory": None, "minutes": 60.0, "results": None, "json": True,
        }  # fmt: skip
        status = judge_command.main(default_options | options)
        output = capsys.readouterr()
        return status, json.loads(output.out) if output.out else None, output.err

    return run


def test_correct_program_gets_full_marks(judge, tmp_path: Path) -> None:
    results_path = tmp_path / "results.json"
    status, report, _ = judge(PROGRAMS / "bank.py", results=results_path)
    assert [lost_mark for set_result in report["sets"] for lost_mark in set_result["lost"]] == []
    assert (status, report["marks"], report["remarks"]) == (0, report["of"], [])
    assert all(set_result["balances"] for set_result in report["sets"])
    results_json = json.loads(results_path.read_text(encoding="utf-8"))
    assert sum(test["score"] for test in results_json["tests"]) == report["marks"]
    assert {test["status"] for test in results_json["tests"]} == {"passed"}


@pytest.mark.parametrize(
    ("program", "set_number", "place", "command", "expected_text", "answer_text"),
    [
        ("makes_money", 4, "command 7", "(4315)", "10", "19"),
        ("loses_on_crash", 3, "after the set", "balance of 7418", "8", "10"),
        ("minority_commits", 2, "command 7", "(1822, 1823, 1)", "cluster 1 has no majority", "committed"),
        ("reads_stale", 1, "command 4", "(1811)", "14", "10"),
        ("runs_twice", 3, "after the set", "balance of 7418", "8", "6"),
        ("one_dictionary", 2, "after the set", "PrintBalance(1820)", "n2 : 10", "n2 : 8"),
    ],
)
def test_faulty_program_loses_a_mark_at_the_expected_command(
    judge, program, set_number, place, command, expected_text, answer_text
) -> None:
    status, report, _ = judge(PROGRAMS / f"{program}.py", sets=str(set_number))
    (set_result,) = report["sets"]
    assert status == 1 and set_result["marks"] < set_result["of"]
    # "possible" describes the correct answers, and "came" is the program's answer.
    assert any(
        (lost_mark["place"], lost_mark["command"]) == (place, command)
        and expected_text in lost_mark["possible"]
        and answer_text in lost_mark["came"]
        for lost_mark in set_result["lost"]
    ), set_result["lost"]
    assert set_result["again"].endswith(f"{program}.py --sets {set_number} --lines")


def test_program_that_exits_is_restarted_for_the_next_set(judge, tmp_path: Path) -> None:
    program = tmp_path / "ends.py"
    program.write_text(
        f"#!/usr/bin/env python3\nimport sys\nsys.path.insert(0, {str(PROGRAMS)!r})\n"
        "from bank import Bank, serve\n"
        "class Ends(Bank):\n    def recover(self, node): sys.exit('no route')\n"
        "serve(Ends())\n",
        encoding="utf-8",
    )
    program.chmod(0o755)
    status, report, _ = judge(program, sets="2,3,4")
    set_2, set_3, set_4 = report["sets"]
    assert (status, set_2["marks"], set_3["marks"], set_4["marks"]) == (1, set_2["of"], 0, set_4["of"])
    assert set_3["ended"] == "it ended with exit status 1; keep it running until standard input ends"
    assert set_3["errors"] == ["no route"]


def test_program_that_cannot_run_is_reported_with_a_remedy(judge, tmp_path: Path) -> None:
    script = tmp_path / "bank.py"
    script.write_text("print(1)", encoding="utf-8")
    for program, expected_message in (
        (script, "is not executable; run chmod +x, or name its interpreter"),
        (tmp_path, "the folder holds no executable file"),
        ("./no-bank", "there is no program ./no-bank"),
        ("'", "No closing quotation"),
        ("", "is missing"),
    ):
        status, report, stderr = judge(program)
        assert (status, report) == (2, None)
        assert stderr.startswith("judge: ") and expected_message in stderr


@pytest.mark.parametrize("command", ["(9001)", "(0)", "(1, 9001, 2)", "(9001, 1, 2)"])
def test_set_may_name_an_account_that_does_not_exist(judge, tmp_path: Path, command: str) -> None:
    sets_path = tmp_path / "sets.csv"
    sets_path.write_text(
        f'Set Number,Transactions,Live Nodes\n1,"{command}",[n1-n9]\n,"(1, 2, 3)",\n', encoding="utf-8"
    )
    status, report, _ = judge(PROGRAMS / "bank.py", file=sets_path)
    (set_result,) = report["sets"]
    assert (status, set_result["lost"], set_result["ended"]) == (0, [], "")
    assert set_result["reference"] == {"1": {"1": 7, "2": 7, "3": 7}, "2": {"1": 13, "2": 13, "3": 13}}
