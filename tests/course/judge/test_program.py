"""How the judge runs a program and copes with its misbehavior.

Each problem is reported in a plain sentence, as an error or as a remark. No process is left behind.
"""

import asyncio
import sys
import textwrap
from pathlib import Path

import psutil
import pytest

from consensus.course.judge import program
from consensus.course.judge.program import Program, ProgramError, running
from consensus.course.judge.protocol import LATE, Reply
from consensus.course.judge.remarks import Remarks

ANSWER_LOOP_TEMPLATE = """
    import json, sys
    for line in sys.stdin:
        number = json.loads(line)["id"]
        {answer}
"""


class ScriptRunner:
    """Starts a Python script as the judged program."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / "program.py"
        self.remarks = Remarks()

    def start(self, script: str):
        self.path.write_text(textwrap.dedent(script), encoding="utf-8")
        return running([sys.executable, str(self.path)], self.remarks)

    def start_answering(self, answer_statement: str):
        """Start a script that runs ``answer_statement`` for each request, whose id is in ``number``."""
        return self.start(ANSWER_LOOP_TEMPLATE.replace("{answer}", answer_statement))


@pytest.fixture
def runner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ScriptRunner:
    monkeypatch.setattr(program, "ANSWER_S", 1.5)
    return ScriptRunner(tmp_path)


async def request_balance(running_program: Program) -> Reply:
    return await running_program.ask("balance", account=1)


async def test_concurrent_requests_are_answered_and_extra_fields_are_ignored(runner: ScriptRunner) -> None:
    async with runner.start_answering(
        "print(json.dumps({'id': number, 'ok': True, 'balance': 7, 'x': 1}), flush=True)"
    ) as bank:
        replies = await asyncio.gather(*(request_balance(bank) for _ in range(20)))
    assert {str(reply) for reply in replies} == {"7"}
    assert runner.remarks.take() == []


async def test_program_that_exits_is_reported_with_its_status_and_stderr(runner: ScriptRunner) -> None:
    async with runner.start("import sys; input(); sys.exit('no memory')") as bank:
        with pytest.raises(
            ProgramError, match="ended with exit status 1; keep it running until standard input ends"
        ):
            await request_balance(bank)
        with pytest.raises(ProgramError):
            await request_balance(bank)
        assert bank.stderr_tail() == ["no memory"]


@pytest.mark.long
async def test_program_that_floods_stdout_is_reported(
    runner: ScriptRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with runner.start("while True: print('log: tick')") as bank:
        with pytest.raises(
            ProgramError, match="standard output carries answers only, logs belong on standard error"
        ):
            await request_balance(bank)
    assert "log: tick" in runner.remarks.take()[0]
    monkeypatch.setattr(program, "LINE_MAX", 1 << 16)
    async with runner.start("while True: print('x' * 1000, end='')") as bank:
        with pytest.raises(ProgramError, match="each answer is one short line"):
            await request_balance(bank)


@pytest.mark.long
async def test_only_the_tail_of_stderr_is_kept(runner: ScriptRunner) -> None:
    script = (
        "import sys; input(); print('x' * 2_000_000 + '\\nthe end', file=sys.stderr, flush=True); input()"
    )
    async with runner.start(script) as bank:
        assert (await request_balance(bank)).error == LATE
        assert bank.stderr_tail(1) == ["the end"]
        assert len(bank.stderr_tail(2)[0]) <= program.STDERR_TAIL_BYTES


@pytest.mark.long
async def test_invalid_answers_become_errors_and_remarks(runner: ScriptRunner) -> None:
    script = """
        import json, sys
        answer = {"id": 7, "ok": True, "balance": 7}
        lines = [
            "hello", "[" * 5000, json.dumps({"id": 77, "ok": True}), json.dumps({"id": 4, "ok": True}),
            json.dumps({"id": 5, "ok": False, "error": "invalid"}), "",
            json.dumps(answer) + "\\n" + json.dumps(answer),
        ]
        for line, request in zip(lines, sys.stdin):
            print(line, end="\\n" * bool(line), flush=True)
        sys.stdin.read()
    """
    async with runner.start(script) as bank:
        replies = await asyncio.gather(*(request_balance(bank) for _ in range(7)))
    assert [reply.error for reply in replies] == [LATE, LATE, LATE, "malformed", "invalid", LATE, ""]
    not_json_remark, array_remark, unknown_id_remark, duplicate_remark = runner.remarks.take()
    assert not_json_remark.startswith("a line was not an answer") and not_json_remark.endswith(
        "(first: hello)"
    )
    assert array_remark.startswith("an answer has no valid id and ok: Expected `object`, got `array`")
    assert unknown_id_remark.startswith("an answer has an id that no request had")
    assert duplicate_remark.startswith("a request was answered twice")


async def test_timeout_of_the_first_reset_allows_time_for_each_node(
    runner: ScriptRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(program, "FIRST_RESET_S", 0.1)
    monkeypatch.setattr(program, "NODE_START_S", 5.0)
    answer_statement = "import time; time.sleep(1); print(json.dumps({'id': number, 'ok': True}), flush=True)"
    async with runner.start_answering(answer_statement) as bank:
        assert (await bank.ask("reset", clusters=2, nodes=3)).error == ""


@pytest.mark.long
async def test_answer_after_the_timeout_gets_a_remark(runner: ScriptRunner) -> None:
    answer_statement = (
        "import time; time.sleep(2); print(json.dumps({'id': number, 'ok': True, 'balance': 7}), flush=True)"
    )
    async with runner.start_answering(answer_statement) as bank:
        assert (await request_balance(bank)).error == LATE
        await asyncio.sleep(1)
    assert "arrived after the timeout" in runner.remarks.take()[0]


@pytest.mark.long
async def test_leftover_processes_are_killed_and_reported(runner: ScriptRunner) -> None:
    script = """
        import subprocess, sys
        sleeper = [sys.executable, "-c", "import time; time.sleep(600)"]
        one = subprocess.Popen(sleeper, start_new_session=True)
        subprocess.run(["/bin/sh", "-c", "sleep 600 & echo $! >&2"])
        input()
        print('{"id": 1, "ok": true, "balance": 7}', flush=True)
        sys.stdin.read()
    """
    async with runner.start(script) as bank:
        assert (await request_balance(bank)).error == ""
        processes = bank.descendants.alive()
        assert len(processes) == 3
    assert not any(process.is_running() and process.status() != psutil.STATUS_ZOMBIE for process in processes)
    assert "processes were still running 1.5 s after standard input closed" in runner.remarks.take()[0]


async def test_script_without_a_shebang_cannot_be_started(tmp_path: Path) -> None:
    script = tmp_path / "script"
    script.write_text("print(1)", encoding="utf-8")
    script.chmod(0o755)
    with pytest.raises(ProgramError, match="cannot be started"):
        async with running([str(script)], Remarks()):
            pass
