"""Sends benchmark requests to a student's program, and detects when the program can no longer serve them."""

from __future__ import annotations

import asyncio
import time
from typing import Any, Final

from consensus.course.judge.program import Program, ProgramError
from consensus.course.judge.protocol import LATE, Reply

OUTSTANDING_MAX: Final = 64
"""Maximum number of concurrent transfer and balance requests to a program."""


class Requests:
    """Sends requests to a program.

    Requests beyond :data:`OUTSTANDING_MAX` wait until an earlier one has finished.

    Attributes:
        outstanding_max: the maximum number of concurrent requests.
        ended: a future that fails with :class:`ProgramError` once the program cannot answer any more.
    """

    outstanding_max = OUTSTANDING_MAX

    def __init__(self, program: Program) -> None:
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._program = program
        self._free_slots = asyncio.Semaphore(self.outstanding_max)
        self._last_answer_at_s = 0.0

    async def ask(self, op: str, **fields: Any) -> Reply:
        """Send a request with :meth:`Program.ask` and wait for its answer.

        Raises:
            ProgramError: the program has exited or stopped responding.
        """
        async with self._free_slots:
            sent_at_s = time.monotonic()
            try:
                reply = await self._program.ask(op, **fields)
                # One timeout (LATE) is fatal only if no other request was answered during the wait.
                if reply.error == LATE and self._last_answer_at_s < sent_at_s:
                    raise ProgramError(f"it fell silent: {reply.text}; flush standard output after each line")
            except ProgramError as error:
                self.end(str(error))
                raise
        if reply.error != LATE:
            self._last_answer_at_s = time.monotonic()
        return reply

    def kill_for_impossible_answer(self, request: str, reply: Reply) -> ProgramError:
        """Kill the program for an answer that no correct bank gives; returns the error to raise."""
        cause = f"it answered a request for {request} with {reply}"
        self.end(cause)
        return ProgramError(cause)

    def end(self, cause: str) -> None:
        """Kill the program; every pending and future request fails with ``cause``."""
        if not self.ended.done():
            self._program.end(cause)
            self.ended.set_exception(ProgramError(cause))
            self.ended.exception()  # keeps asyncio from logging the error if nobody awaits the future
