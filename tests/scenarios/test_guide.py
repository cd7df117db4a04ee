"""Tests stepping through a scenario in a terminal.

Each line of input runs one step. Once the input is closed, the remaining steps run without waiting.
"""

import asyncio
import os
import threading
from collections.abc import Iterator

import pytest

from consensus.cli.scenario import LineReader, TerminalGuide
from consensus.scenarios.questions import Answer, Choice, PreparedQuestion
from consensus.scenarios.runner import WaitingStep

CHOICES = [Choice("n2", "n2"), Choice("none", "no node")]


@pytest.fixture
def pipe() -> Iterator[tuple[int, int]]:
    """The read end and the write end of a pipe. Each test must close the write end itself."""
    read_fd, write_fd = os.pipe()
    earlier_threads = set(threading.enumerate())
    yield read_fd, write_fd
    for reader in set(threading.enumerate()) - earlier_threads:
        reader.join(5)  # or it would read from the next test's pipe, which gets the same number
    os.close(read_fd)


async def test_reader_waits_for_each_line_until_the_input_is_closed(pipe: tuple[int, int]) -> None:
    read_fd, write_fd = pipe
    reader = LineReader(None, source=read_fd)
    os.write(write_fd, b"n2\n\n")
    assert [await reader.next(), await reader.next()] == ["n2", ""]
    pending_line = asyncio.ensure_future(reader.next())
    await asyncio.sleep(0.01)
    assert not pending_line.done(), "nothing was typed yet"
    os.write(write_fd, "größer\n".encode())
    assert await pending_line == "größer"
    os.close(write_fd)
    assert [await reader.next(), await reader.next()] == ["", ""]


async def test_reader_stops_waiting_for_input_after_one_timeout(pipe: tuple[int, int]) -> None:
    read_fd, write_fd = pipe
    reader = LineReader(0.01, source=read_fd)
    async with asyncio.timeout(5):
        assert [await reader.next() for _ in range(3)] == ["", "", ""]
    os.write(write_fd, b"late\n")
    assert await reader.next() == ""
    os.close(write_fd)


async def test_guess_is_marked_right_or_wrong(
    pipe: tuple[int, int], capsys: pytest.CaptureFixture[str]
) -> None:
    read_fd, write_fd = pipe
    guide = TerminalGuide(LineReader(None, source=read_fd))
    os.write(write_fd, b"N2\nnone\n")  # a right guess, a wrong guess, and no guess for the third question
    os.close(write_fd)
    for _ in range(3):
        await guide.wait(WaitingStep(0, 1, "The leader dies.", PreparedQuestion("Who leads?", CHOICES)))
        guide.show_answer(Answer(0, 0, "Who leads?", CHOICES, "n2", "n2", "It won."))
    stderr = capsys.readouterr().err
    assert "none: no node" in stderr
    assert [line.strip() for line in stderr.splitlines() if "It won." in line] == [
        "Right: n2. It won.",
        "No: n2. It won.",
        "Who leads? n2. It won.",
    ]
