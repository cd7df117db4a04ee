"""Lets a user step through a scenario.

Each line on standard input starts the next step. The lines come from a terminal, or from the Django site if
the site started this process. Before a step runs, the user may be asked to predict its result.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import threading
from typing import Any, Final

import msgspec

from consensus.scenarios.runner import Answer, NodesSnapshot, WaitingStep
from consensus.supervisor.temporary_bank import to_stderr

CHUNK_BYTES: Final = 4_096
LINE_BYTES_MAX: Final = 1 << 16


class LineReader:
    """Reads lines from standard input until end of input or a timeout.

    The lines are read in a thread, because the event loop is unsuitable here. It cannot poll a regular file,
    and it would leave a terminal in non-blocking mode.

    Args:
        patience_s: the timeout for each line, or None for no limit. After a timeout, input is no longer read.
        pause_s: the pause before each step once input is no longer read.
        source: the file descriptor to read from.
    """

    def __init__(self, patience_s: float | None, pause_s: float = 0.0, source: int = 0) -> None:
        self._timeout_s = patience_s
        self._pause_s = pause_s
        self._source = source
        self._buffer = b""
        self._input_ended = False

    async def next(self) -> str:
        """Return the next line. After end of input or a timeout, pause and return an empty string."""
        if self._input_ended:
            await asyncio.sleep(self._pause_s)
            return ""
        loop = asyncio.get_running_loop()
        line_future: asyncio.Future[bytes | None] = loop.create_future()
        # A daemon thread, so that a blocked read does not keep the process from exiting.
        threading.Thread(target=self._read, args=(loop, line_future), daemon=True).start()
        try:
            line = await asyncio.wait_for(line_future, self._timeout_s)
        except TimeoutError:
            line = None
        self._input_ended = line is None
        return (line or b"").decode("utf-8", "replace").strip()

    def _read(self, loop: asyncio.AbstractEventLoop, line_future: asyncio.Future[bytes | None]) -> None:
        chunk = b"-"  # any non-empty value; an empty chunk means end of input
        while chunk and b"\n" not in self._buffer and len(self._buffer) < LINE_BYTES_MAX:
            try:
                chunk = os.read(self._source, CHUNK_BYTES)
            except OSError:
                chunk = b""
            self._buffer += chunk
        line, newline, self._buffer = self._buffer.partition(b"\n")
        is_end_of_input = not line and not newline
        with contextlib.suppress(RuntimeError):  # raised if the event loop has already been closed
            loop.call_soon_threadsafe(_resolve, line_future, None if is_end_of_input else line)


def _resolve(line_future: asyncio.Future[bytes | None], line: bytes | None) -> None:
    if not line_future.done():
        line_future.set_result(line)


class ProgressGuide:
    """Guides another program, such as the site, through a scenario by writing lines of JSON on stderr.

    The key of a line says what it holds: ``looked`` is a snapshot of the nodes, ``waits`` is the step that
    waits to be started, and ``answer`` is the correct answer to a step's question.
    """

    def __init__(self, lines: LineReader) -> None:
        self._lines = lines

    def show_nodes(self, look: NodesSnapshot) -> None:
        _write_json_line(looked=look)

    async def wait(self, wait: WaitingStep) -> None:
        _write_json_line(waits=wait)
        await self._lines.next()

    def show_answer(self, answer: Answer) -> None:
        _write_json_line(answer=answer)


class TerminalGuide:
    """Guides a person through a scenario in a terminal: shows balances, asks questions, checks answers."""

    def __init__(self, lines: LineReader) -> None:
        self._lines = lines
        self._user_answer = ""

    def show_nodes(self, look: NodesSnapshot) -> None:
        for account, balance_by_node in look.balances.items():
            balances = ", ".join(f"n{node} {balance}" for node, balance in sorted(balance_by_node.items()))
            to_stderr(f"    account {account}: {balances}")

    async def wait(self, wait: WaitingStep) -> None:
        to_stderr(f"\n{wait.caption}")
        quiz = wait.asked
        if quiz is not None:
            to_stderr(f"  ? {quiz.question}")
            for choice in quiz.choices:
                label = "" if choice.label == choice.value else f": {choice.label}"
                to_stderr(f"      {choice.value}{label}")
        to_stderr("  Enter your answer, or nothing, to run the step." if quiz else "  Press Enter.")
        self._user_answer = await self._lines.next()

    def show_answer(self, answer: Answer) -> None:
        if self._user_answer:
            is_correct = self._user_answer.casefold() == answer.truth.casefold()
            to_stderr(f"  {'Right' if is_correct else 'No'}: {answer.label}. {answer.reason}")
        else:
            to_stderr(f"  {answer.question} {answer.label}. {answer.reason}")


def _write_json_line(**fields: Any) -> None:
    to_stderr(json.dumps(msgspec.to_builtins(fields, str_keys=True)))
