"""Programs that misbehave: each ends with a plain sentence, and leaves no process behind."""

from __future__ import annotations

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

ANSWERS = """
    import json, sys
    for line in sys.stdin:
        number = json.loads(line)["id"]
        {answer}
"""


class Judged:
    """Starts a Python script as the judged program."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / "program.py"
        self.remarks = Remarks()

    def running(self, script: str):
        self.path.write_text(textwrap.dedent(script), encoding="utf-8")
        return running([sys.executable, str(self.path)], self.remarks)

    def answering(self, answer: str):
        return self.running(ANSWERS.replace("{answer}", answer))


@pytest.fixture
def judged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Judged:
    monkeypatch.setattr(program, "ANSWER_S", 1.5)
    return Judged(tmp_path)


async def ask(running_program: Program) -> Reply:
    return await running_program.ask("balance", account=1)


async def test_a_program_that_answers(judged: Judged) -> None:
    async with judged.answering(
        "print(json.dumps({'id': number, 'ok': True, 'balance': 7, 'x': 1}), flush=True)"
    ) as one:
        replies = await asyncio.gather(*(ask(one) for _ in range(20)))
    assert {str(reply) for reply in replies} == {"7"}
    assert judged.remarks.take() == []


async def test_a_program_that_ends(judged: Judged) -> None:
    async with judged.running("import sys; input(); sys.exit('no memory')") as one:
        with pytest.raises(
            ProgramError, match="ended with exit status 1; keep it running until standard input ends"
        ):
            await ask(one)
        with pytest.raises(ProgramError):
            await ask(one)
        assert one.stderr_tail() == ["no memory"]


@pytest.mark.long
async def test_a_program_that_floods(judged: Judged, monkeypatch: pytest.MonkeyPatch) -> None:
    async with judged.running("while True: print('log: tick')") as one:
        with pytest.raises(
            ProgramError, match="standard output carries answers only, logs belong on standard error"
        ):
            await ask(one)
    assert "log: tick" in judged.remarks.take()[0]
    monkeypatch.setattr(program, "LINE_MAX", 1 << 16)
    async with judged.running("while True: print('x' * 1000, end='')") as one:
        with pytest.raises(ProgramError, match="each answer is one short line"):
            await ask(one)


@pytest.mark.long
async def test_errors_are_kept_in_part(judged: Judged) -> None:
    script = (
        "import sys; input(); print('x' * 2_000_000 + '\\nthe end', file=sys.stderr, flush=True); input()"
    )
    async with judged.running(script) as one:
        assert (await ask(one)).error == LATE
        assert one.stderr_tail(1) == ["the end"]
        assert len(one.stderr_tail(2)[0]) <= program.STDERR_TAIL_BYTES


@pytest.mark.long
async def test_wrong_answers(judged: Judged) -> None:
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
    async with judged.running(script) as one:
        replies = await asyncio.gather(*(ask(one) for _ in range(7)))
    assert [reply.error for reply in replies] == [LATE, LATE, LATE, "malformed", "invalid", LATE, ""]
    garbage, list_, stranger, twice = judged.remarks.take()
    assert garbage.startswith("a line was not an answer") and garbage.endswith("(first: hello)")
    assert list_.startswith("an answer has no valid id and ok: Expected `object`, got `array`")
    assert stranger.startswith("an answer has an id that no request had")
    assert twice.startswith("a request was answered twice")


async def test_each_node_has_time_to_start(judged: Judged, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(program, "FIRST_RESET_S", 0.1)
    monkeypatch.setattr(program, "NODE_START_S", 5.0)
    answer = "import time; time.sleep(1); print(json.dumps({'id': number, 'ok': True}), flush=True)"
    async with judged.answering(answer) as one:
        assert (await one.ask("reset", clusters=2, nodes=3)).error == ""


@pytest.mark.long
async def test_an_answer_after_its_limit(judged: Judged) -> None:
    answer = (
        "import time; time.sleep(2); print(json.dumps({'id': number, 'ok': True, 'balance': 7}), flush=True)"
    )
    async with judged.answering(answer) as one:
        assert (await ask(one)).error == LATE
        await asyncio.sleep(1)
    assert "arrived after the timeout" in judged.remarks.take()[0]


@pytest.mark.long
async def test_processes_that_are_left_behind(judged: Judged) -> None:
    script = """
        import subprocess, sys
        sleeper = [sys.executable, "-c", "import time; time.sleep(600)"]
        one = subprocess.Popen(sleeper, start_new_session=True)
        subprocess.run(["/bin/sh", "-c", "sleep 600 & echo $! >&2"])
        input()
        print('{"id": 1, "ok": true, "balance": 7}', flush=True)
        sys.stdin.read()
    """
    async with judged.running(script) as one:
        assert (await ask(one)).error == ""
        left = one.descendants.alive()
        assert len(left) == 3
    assert not any(process.is_running() and process.status() != psutil.STATUS_ZOMBIE for process in left)
    assert "processes were still running 1.5 s after standard input closed" in judged.remarks.take()[0]


async def test_a_program_that_cannot_start(tmp_path: Path) -> None:
    script = tmp_path / "script"
    script.write_text("print(1)", encoding="utf-8")
    script.chmod(0o755)
    with pytest.raises(ProgramError, match="cannot be started"):
        async with running([str(script)], Remarks()):
            pass
