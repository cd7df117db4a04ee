"""``manage.py judge`` on the programs in programs/, with the course's test sets.

The correct program gets full marks, and each faulty program loses some. In the judge's JSON report,
``marks`` is the score, ``of`` is the maximum, and ``lost`` lists the lost marks. ``ended`` says why a set
ended early, and ``again`` is the command that reruns a set.
"""

import argparse
import errno
import json
import textwrap
from pathlib import Path

import pytest

from consensus.cli import judge as judge_command
from consensus.course.judge import program as judged_program
from consensus.course.judge import set_run

PROGRAMS = Path(__file__).parent / "programs"


def options_for(program: object, **options: object) -> dict[str, object]:
    parser = argparse.ArgumentParser()
    judge_command.add_arguments(parser)
    return vars(parser.parse_args([str(program)])) | options


def write_bank(path: Path, methods: str) -> Path:
    """Write a program of one file: the correct bank, with some methods replaced."""
    source = (PROGRAMS / "bank.py").read_text(encoding="utf-8").partition("if __name__")[0]
    methods = textwrap.indent(textwrap.dedent(methods), "    ")
    imports = "import os, subprocess, time"
    path.write_text(f"{source}\n{imports}\nclass Mine(Bank):\n{methods}\nserve(Mine())\n", encoding="utf-8")
    path.chmod(0o755)
    return path


NODES_AS_PROCESSES = """
    def reset(self, **sizes):
        super().reset(**sizes)
        self.processes = [subprocess.Popen(["cat"], stdin=subprocess.PIPE) for _ in self.stores]
        return {"pids": [process.pid for process in self.processes]}
"""


@pytest.fixture
def judge(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch):
    """A function that runs ``manage.py judge`` and returns its exit status, JSON report and stderr."""
    monkeypatch.setattr(set_run, "RETRY_TIMEOUT_S", 0.3)
    monkeypatch.setattr(set_run, "SHORT_RETRY_TIMEOUT_S", 0.1)

    def run(program: object, **options: object):
        status = judge_command.main(options_for(program, json=True) | options)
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


# --- marks come only from what was shown ----------------------------------

IDLE_TRANSFERS = {
    "unknown": 'return {"result": "unknown"}',
    "locked": 'return {"result": "aborted", "reason": "locked"}',
    "unavailable": 'raise Refusal("unavailable")',
    "committed": 'super().transfer(sender, receiver, 0); return {"result": "committed"}',
}


@pytest.mark.parametrize("answer", IDLE_TRANSFERS)
@pytest.mark.parametrize(("number", "worth"), [(2, 7), (105, 1)])
def test_program_that_moves_no_money_gets_no_marks(judge, tmp_path: Path, answer, number, worth) -> None:
    """Set 2 has two failures, which are worth nothing, and ends with no majority that could answer a read."""
    methods = f"def transfer(self, sender, receiver, amount): {IDLE_TRANSFERS[answer]}"
    status, report, _ = judge(write_bank(tmp_path / "idle", methods), sets=str(number), seed=7)
    assert (status, report["marks"], report["of"]) == (1, 0, worth)


def test_judge_gives_up_on_a_program_that_can_move_no_money(judge, tmp_path: Path) -> None:
    program = write_bank(tmp_path / "idle", 'def transfer(self, **fields): raise Refusal("unavailable")')
    _, report, _ = judge(program, sets="1,2,3")
    assert [(result["began"], result["marks"], result["of"]) for result in report["sets"]] == [
        (True, 0, 5), (False, 0, 7), (False, 0, 9),
    ]  # fmt: skip


def test_judge_goes_on_if_the_program_can_move_money_within_a_cluster(judge, tmp_path: Path) -> None:
    methods = """
        def transfer(self, sender, receiver, amount):
            if self.cluster_of(sender) != self.cluster_of(receiver):
                raise Refusal("unsupported")
            return super().transfer(sender, receiver, amount)
    """
    _, report, _ = judge(write_bank(tmp_path / "no-2pc", methods), sets="5,10")
    assert [result["marks"] for result in report["sets"]] == [0, 10]


def test_correct_program_keeps_its_marks_if_transfers_cancel_out(judge, tmp_path: Path) -> None:
    sets_path = tmp_path / "sets.csv"
    sets_path.write_text(
        'Set Number,Transactions,Live Nodes\n1,"(1, 2, 3)",[n1-n9]\n,"(2, 1, 3)",\n'
        '2,"(1, 2, 11)",[n1-n9]\n3,F(n1),[n1-n9]\n',
        encoding="utf-8",
    )
    status, report, _ = judge(PROGRAMS / "bank.py", file=sets_path)
    assert (status, [(result["marks"], result["of"]) for result in report["sets"]]) == (
        0, [(2, 2), (1, 1), (0, 0)],
    )  # fmt: skip


@pytest.mark.parametrize("pids", ["[]", "[os.getpid()] * 9", "list(range(1, 10))"])
def test_fault_that_was_not_injected_earns_no_mark(judge, tmp_path: Path, pids: str) -> None:
    methods = f'def reset(self, **sizes): super().reset(**sizes); return {{"pids": {pids}}}'
    program = write_bank(tmp_path / "one-process", methods)
    status, report, _ = judge(program, sets="105,106", seed=7)
    assert (status, report["marks"], report["of"]) == (0, 1, 1)
    assert "killed" not in report["sets"][1]["title"]
    (untested,) = report["untested"]
    assert "killed" in untested and "(set 106)" in untested
    status, report, _ = judge(program, sets="1,106", seed=7, require=["pids"])
    assert (status, report["marks"], report["of"]) == (1, 0, 6)
    assert report["sets"][0]["again"].endswith("--require pids")


def test_bank_must_commit_after_a_process_was_killed(judge, tmp_path: Path) -> None:
    status, report, _ = judge(write_bank(tmp_path / "good", NODES_AS_PROCESSES), sets="106", seed=7)
    assert (status, report["marks"], report["untested"]) == (0, 1, [])
    assert "is killed" in report["sets"][0]["title"]
    stalls = """
    def transfer(self, **fields):
        if any(process.poll() for process in self.processes):
            raise Refusal("unavailable")
        return super().transfer(**fields)
    """
    status, report, _ = judge(write_bank(tmp_path / "bad", NODES_AS_PROCESSES + stalls), sets="106", seed=7)
    assert (status, report["marks"], report["of"]) == (1, 0, 1)


@pytest.mark.parametrize(
    ("methods", "function", "is_listed"),
    [
        ('def print_db(self): raise Refusal("unsupported")', "PrintDB", True),
        ('def print_view(self): raise Refusal("unsupported")', "PrintView", True),
        ('def print_view(self): return {"views": [dict(cluster=1, ballot=1, leader=4)]}', "PrintView", False),
    ],
)
def test_teacher_can_require_the_print_functions(judge, tmp_path: Path, methods, function, is_listed) -> None:
    program = write_bank(tmp_path / "bank", methods)
    status, report, _ = judge(program, sets="1")
    assert (status, any(text.startswith(function) for text in report["untested"])) == (0, is_listed)
    _, report, _ = judge(program, sets="1", require=["prints"])
    assert (report["marks"], [lost["command"] for lost in report["sets"][0]["lost"]]) == (4, [function])


# --- Gradescope and slow machines -----------------------------------------


def test_results_file_is_valid_while_the_program_runs(judge, tmp_path: Path) -> None:
    path = tmp_path / "new" / "results.json"
    methods = f"""
        def reset(self, **sizes):
            with open({str(tmp_path / "seen")!r}, "a") as seen:
                print(json.dumps(json.load(open({str(path)!r}))), file=seen)
            return super().reset(**sizes)
    """
    judge(write_bank(tmp_path / "bank", methods), sets="1,101", seed=987654, results=path)
    seen = (tmp_path / "seen").read_text(encoding="utf-8")
    versions = [*map(json.loads, seen.splitlines()), json.loads(path.read_bytes())]
    assert [[test["score"] for test in version["tests"]] for version in versions] == [[0, 0], [5, 0], [5, 10]]
    assert "987654" not in seen


def test_missing_program_gets_a_results_file_with_no_marks(judge, tmp_path: Path) -> None:
    status, _, _ = judge("./no-bank", sets="1", results=tmp_path / "r.json")
    results = json.loads((tmp_path / "r.json").read_bytes())
    assert (status, results["score"], results["tests"][0]["max_score"]) == (2, 0, 5)
    assert "./no-bank" in results["output"] and results["extra_data"] == {"judged": True}


@pytest.mark.parametrize("options", [{"file": Path("missing.csv")}, {"time_factor": 0}, {"require": ["x"]}])
def test_teachers_mistake_is_no_mark(judge, tmp_path: Path, options: dict[str, object]) -> None:
    status, _, _ = judge(PROGRAMS / "bank.py", results=tmp_path / "r.json", **options)
    results = json.loads((tmp_path / "r.json").read_bytes())
    assert (status, results["tests"], results["extra_data"]) == (2, [], {"judged": False})


def test_results_never_replace_the_program(judge, tmp_path: Path) -> None:
    program = write_bank(tmp_path / "bank", "pass")
    assert judge(program, results=program)[0] == 2
    assert program.read_bytes().startswith(b"#!")


def test_machine_that_can_start_no_process_gives_no_mark(judge, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*arguments: object, **options: object) -> None:
        raise OSError(errno.EAGAIN, "too many processes")

    monkeypatch.setattr("asyncio.create_subprocess_exec", refuse)
    status, report, _ = judge(PROGRAMS / "bank.py")
    assert (status, report["sets"]) == (2, []) and "too many processes" in report["failure"]


def test_time_factor_stretches_the_limits(judge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(judged_program, "ANSWER_S", 0.01)
    monkeypatch.setattr(judged_program, "_GRACE_S", 0)
    methods = "def fail(self, node): time.sleep(0.3); return super().fail(node)"
    program = write_bank(tmp_path / "slow", methods)
    assert judge(program, sets="2")[0] == 1
    assert judge(program, sets="2", time_factor=1000)[0] == 0
