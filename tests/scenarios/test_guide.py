"""A scenario step by step from a shell: lines of input run its steps, and its end lets the rest run."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator

import pytest

from consensus.cli.scenario_guide import LineReader, TerminalGuide
from consensus.scenarios.questions import Answer, Choice, PreparedQuestion
from consensus.scenarios.runner import WaitingStep

CHOICES = [Choice("n2", "n2"), Choice("none", "no node")]


@pytest.fixture
def pipe() -> Iterator[tuple[int, int]]:
    """A file descriptor to read from, and one to write to, which tests close themselves."""
    source, target = os.pipe()
    yield source, target
    os.close(source)


async def test_each_line_is_a_step_until_the_input_ends(pipe: tuple[int, int]) -> None:
    source, target = pipe
    lines = LineReader(None, source=source)
    os.write(target, b"n2\n\n")
    assert [await lines.next(), await lines.next()] == ["n2", ""]
    waiting = asyncio.ensure_future(lines.next())
    await asyncio.sleep(0.01)
    assert not waiting.done(), "nothing was typed yet"
    os.write(target, "größer\n".encode())
    assert await waiting == "größer"
    os.close(target)
    assert [await lines.next(), await lines.next()] == ["", ""]


async def test_who_does_not_type_in_time_is_not_waited_for_again(pipe: tuple[int, int]) -> None:
    source, target = pipe
    lines = LineReader(0.01, source=source)
    async with asyncio.timeout(5):
        assert [await lines.next() for _ in range(3)] == ["", "", ""]
    os.write(target, b"late\n")
    assert await lines.next() == ""
    os.close(target)


async def test_an_answer_is_marked(pipe: tuple[int, int], capsys: pytest.CaptureFixture[str]) -> None:
    source, target = pipe
    guide = TerminalGuide(LineReader(None, source=source))
    os.write(target, b"N2\nnone\n")
    os.close(target)
    for _ in range(3):
        await guide.wait(WaitingStep(0, 1, "The leader dies.", PreparedQuestion("Who leads?", CHOICES)))
        guide.show_answer(Answer(0, 0, "Who leads?", CHOICES, "n2", "n2", "It won."))
    said = capsys.readouterr().err
    assert "none: no node" in said
    assert [line.strip() for line in said.splitlines() if "It won." in line] == [
        "Right: n2. It won.",
        "No: n2. It won.",
        "Who leads? n2. It won.",
    ]
