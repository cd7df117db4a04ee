"""Steps through a scenario interactively: each line on standard input starts the next step.

The lines come from a terminal, or from the Django site if it started this process. A step may first ask the
user to predict its result.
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


class Lines:
    """Reads lines from standard input until end of input or a timeout.

    The lines are read in a thread. The event loop cannot poll a regular file, and reading a terminal through
    it would leave that terminal in non-blocking mode.

    Args:
        patience_s: the timeout for each line, or None for no limit. After a timeout, input is no longer read.
        pause_s: pause before each step after end of input or a timeout.
        source: file descriptor.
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
        with contextlib.suppress(RuntimeError):  # the event loop has already been closed
            loop.call_soon_threadsafe(_resolve, line_future, line if newline or line else None)


def _resolve(line_future: asyncio.Future[bytes | None], line: bytes | None) -> None:
    if not line_future.done():
        line_future.set_result(line)


class ProgressGuide:
    """Writes questions, answers and the state of the nodes as lines of JSON on stderr."""

    def __init__(self, lines: Lines) -> None:
        self._lines = lines

    def show_nodes(self, look: NodesSnapshot) -> None:
        _write(looked=look)

    async def wait(self, wait: WaitingStep) -> None:
        _write(waits=wait)
        await self._lines.next()

    def show_answer(self, answer: Answer) -> None:
        _write(answer=answer)


class TerminalGuide:
    """Asks questions in a terminal."""

    def __init__(self, lines: Lines) -> None:
        self._lines = lines
        self._user_answer = ""

    def show_nodes(self, look: NodesSnapshot) -> None:
        for account, by_node in look.balances.items():
            balances = ", ".join(f"n{node} {balance}" for node, balance in sorted(by_node.items()))
            to_stderr(f"    account {account}: {balances}")

    async def wait(self, wait: WaitingStep) -> None:
        to_stderr(f"\n{wait.caption}")
        if wait.asked is not None:
            to_stderr(f"  ? {wait.asked.question}")
            for choice in wait.asked.choices:
                label = "" if choice.label == choice.value else f": {choice.label}"
                to_stderr(f"      {choice.value}{label}")
        to_stderr("  Enter your answer, or nothing, to run the step." if wait.asked else "  Press Enter.")
        self._user_answer = await self._lines.next()

    def show_answer(self, answer: Answer) -> None:
        if self._user_answer:
            right = self._user_answer.casefold() == answer.truth.casefold()
            to_stderr(f"  {'Right' if right else 'No'}: {answer.label}. {answer.reason}")
        else:
            to_stderr(f"  {answer.question} {answer.label}. {answer.reason}")


def _write(**line: Any) -> None:
    to_stderr(json.dumps(msgspec.to_builtins(line, str_keys=True)))
