"""Whole programs on the course's sets: a correct one has full marks, each faulty one loses some."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from consensus.cli import judge_command
from consensus.course.judge import set_run

PROGRAMS = Path(__file__).parent / "programs"


@pytest.fixture
def judge(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch):
    """Runs ``manage.py judge``; returns its exit status, its document and what it wrote to stderr."""
    monkeypatch.setattr(set_run, "RETRY_TIMEOUT_S", 0.3)
    monkeypatch.setattr(set_run, "SHORT_RETRY_TIMEOUT_S", 0.1)

    def run(program: object, **options: object):
        given = {
            "program": str(program), "file": judge_command.DEFAULT_TEST_SETS_PATH, "sets": "",
            "clusters": 3, "nodes": 3, "accounts": 9_000, "balance": 10, "lines": False, "seed": None,
            "isolate": False, "memory": None, "minutes": 60.0, "results": None, "json": True,
        }  # fmt: skip
        status = judge_command.main(given | options)
        written = capsys.readouterr()
        return status, json.loads(written.out) if written.out else None, written.err

    return run


def test_a_correct_program_has_full_marks(judge, tmp_path: Path) -> None:
    results = tmp_path / "results.json"
    status, document, _ = judge(PROGRAMS / "bank.py", results=results)
    assert [lost for each in document["sets"] for lost in each["lost"]] == []
    assert (status, document["marks"], document["remarks"]) == (0, document["of"], [])
    assert all(each["balances"] for each in document["sets"])
    written = json.loads(results.read_text(encoding="utf-8"))
    assert sum(test["score"] for test in written["tests"]) == document["marks"]
    assert {test["status"] for test in written["tests"]} == {"passed"}


@pytest.mark.parametrize(
    ("program", "number", "place", "command", "possible", "came"),
    [
        ("makes_money", 4, "command 7", "(4315)", "10", "19"),
        ("loses_on_crash", 3, "after the set", "balance of 7418", "8", "10"),
        ("minority_commits", 2, "command 7", "(1822, 1823, 1)", "cluster 1 has no majority", "committed"),
        ("reads_stale", 1, "command 4", "(1811)", "14", "10"),
        ("runs_twice", 3, "after the set", "balance of 7418", "8", "6"),
        ("one_dictionary", 2, "after the set", "PrintBalance(1820)", "n2 : 10", "n2 : 8"),
    ],
)
def test_a_fault_is_found_at_its_moment(judge, program, number, place, command, possible, came) -> None:
    status, document, _ = judge(PROGRAMS / f"{program}.py", sets=str(number))
    (marks,) = document["sets"]
    assert status == 1 and marks["marks"] < marks["of"]
    assert any(
        (lost["place"], lost["command"]) == (place, command)
        and possible in lost["possible"]
        and came in lost["came"]
        for lost in marks["lost"]
    ), marks["lost"]
    assert marks["again"].endswith(f"{program}.py --sets {number} --lines")


def test_a_program_that_ends_is_started_again(judge, tmp_path: Path) -> None:
    program = tmp_path / "ends.py"
    program.write_text(
        f"#!/usr/bin/env python3\nimport sys\nsys.path.insert(0, {str(PROGRAMS)!r})\n"
        "from bank import Bank, serve\n"
        "class Ends(Bank):\n    def recover(self, node): sys.exit('no route')\n"
        "serve(Ends())\n",
        encoding="utf-8",
    )
    program.chmod(0o755)
    status, document, _ = judge(program, sets="2,3,4")
    second, third, fourth = document["sets"]
    assert (status, second["marks"], third["marks"], fourth["marks"]) == (1, second["of"], 0, fourth["of"])
    assert third["ended"] == "it ended with exit status 1; keep it running until standard input ends"
    assert third["errors"] == ["no route"]


def test_a_program_that_cannot_run_is_named_with_a_remedy(judge, tmp_path: Path) -> None:
    script = tmp_path / "bank.py"
    script.write_text("print(1)", encoding="utf-8")
    for program, said in (
        (script, "is not executable; run chmod +x, or name its interpreter"),
        (tmp_path, "the folder holds no executable file"),
        ("./no-bank", "there is no program ./no-bank"),
        ("'", "No closing quotation"),
        ("", "is missing"),
    ):
        status, document, errors = judge(program)
        assert (status, document) == (2, None)
        assert errors.startswith("judge: ") and said in errors


@pytest.mark.parametrize("command", ["(9001)", "(0)", "(1, 9001, 2)", "(9001, 1, 2)"])
def test_a_set_may_name_an_account_that_does_not_exist(judge, tmp_path: Path, command: str) -> None:
    sets = tmp_path / "sets.csv"
    sets.write_text(
        f'Set Number,Transactions,Live Nodes\n1,"{command}",[n1-n9]\n,"(1, 2, 3)",\n', encoding="utf-8"
    )
    status, document, _ = judge(PROGRAMS / "bank.py", file=sets)
    (marks,) = document["sets"]
    assert (status, marks["lost"], marks["ended"]) == (0, [], "")
    assert marks["reference"] == {"1": {"1": 7, "2": 7, "3": 7}, "2": {"1": 13, "2": 13, "3": 13}}
