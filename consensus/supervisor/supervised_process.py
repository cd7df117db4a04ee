"""A process that the supervisor keeps in its desired state, and restarts when it crashes."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from typing import Any, Final

from consensus import renamed
from consensus.supervisor.process import Child
from consensus.supervisor.progress import Report, unfailing

BACKOFF_FIRST_S: Final = 0.25
BACKOFF_MOST_S: Final = 10.0
STEADY_S: Final = 30.0
"""If a process ran for at least this long, the back-off after its next crash starts at the minimum again."""
CONFIG_ERROR: Final = 2
"""Exit status of a process with a wrong configuration. Restarting it does not help."""


class SupervisedProcess:
    """Keeps a :class:`Child` in its desired state, up or down.

    After a crash, it restarts the process with a back-off that doubles from a quarter of a second to ten
    seconds. After :meth:`kill` or a configuration error, the process stays down until :meth:`restart`.

    Args:
        child: the process; it need not be running yet.
        spawn: starts the process.
        report: called with a line of text on each crash. Exceptions from it are only logged.
    """

    @renamed.arguments(told="report")
    def __init__(self, child: Child, spawn: Callable[[], None], report: Report) -> None:
        self.child = child
        self.wanted = True
        """The desired state: True for up, False for down."""
        self.restarts = 0
        """The number of restarts after a crash."""
        self.reason = ""
        """Why the process is down although it should be up."""
        self._spawn = spawn
        self._report = unfailing(report)
        self._delay_s = BACKOFF_FIRST_S
        self._command_received = asyncio.Event()
        """Set by :meth:`kill` and :meth:`restart`."""
        self._restart_requested = False
        """Whether the process's next (or latest) exit is due to :meth:`restart`."""

    async def watch(self) -> None:
        """Keep the process in its desired state until cancelled."""
        while True:
            if self.wanted and not self.child.running and not self._start():
                await self._wait_for_command(self._next_delay())
                continue
            if self.child.running:
                await self.child.wait()
            self._command_received.clear()
            if not self.wanted:
                await self._command_received.wait()
            elif not self._restart_requested:
                await self._after_crash()

    def _start(self) -> bool:
        self._command_received.clear()
        self._restart_requested = False
        self.reason = ""
        try:
            self._spawn()
        except OSError as error:
            self.reason = f"cannot be started: {error}"
            self._report(f"{self.child.name} {self.reason}")
            return False
        return True

    async def _after_crash(self) -> None:
        how_it_exited = self.child.describe_end()
        last_line = self.child.last_words()
        exited_with_error = (self.child.exit_status or 0) > 0  # a signal gives a negative status
        cause = f"{how_it_exited}: {last_line}" if last_line and exited_with_error else how_it_exited
        if self.child.exit_status == CONFIG_ERROR:
            self.reason = cause
            self._report(f"{self.child.name} {self.reason}; it stays down until restart")
            await self._command_received.wait()
            return
        if time.monotonic() - self.child.started_at > STEADY_S:
            self._delay_s = BACKOFF_FIRST_S
        delay_s = self._next_delay()
        restart_note = f"starting it again in {delay_s:g} s"
        self.reason = f"{cause}; {restart_note}"
        self._report(
            f"{self.child.name} {how_it_exited}; {restart_note}"
            + (f"; its last line: {last_line}" if last_line else "")
        )
        await self._wait_for_command(delay_s)
        if self.wanted and not self._restart_requested:
            self.restarts += 1

    def _next_delay(self) -> float:
        delay_s = self._delay_s
        self._delay_s = min(2 * delay_s, BACKOFF_MOST_S)
        return delay_s

    async def _wait_for_command(self, timeout_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._command_received.wait(), timeout_s)

    def kill(self) -> None:
        """Kill the process with SIGKILL; it stays down."""
        self.wanted = False
        self.child.kill()
        self._command_received.set()

    def restart(self) -> None:
        """Start the process, after killing it if it runs."""
        self.wanted = True
        self._restart_requested = True
        self._delay_s = BACKOFF_FIRST_S
        self.child.kill()
        self._command_received.set()

    def status(self) -> dict[str, Any]:
        """A JSON-like document: state, pid, wanted, restarts, exit, uptime_s, reason."""
        child = self.child
        if not child.running:
            state = "down"
        elif child.paused:
            state = "paused"
        else:
            state = "running"
        return {
            "state": state,
            "pid": child.pid,
            "wanted": "up" if self.wanted else "down",
            "restarts": self.restarts,
            "exit": child.exit_status,
            "uptime_s": round(time.monotonic() - child.started_at, 3) if child.running else 0.0,
            "reason": self.reason,
        }
