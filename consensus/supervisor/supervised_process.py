"""A process that the supervisor keeps in its desired state, and restarts when it crashes."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from typing import Any, Final

from consensus import renamed
from consensus.supervisor.process import Child
from consensus.supervisor.progress import Report, never_raising

BACKOFF_FIRST_S: Final = 0.25
BACKOFF_MAX_S: Final = 10.0
BACKOFF_RESET_AFTER_S: Final = 30.0
"""If a process has run for longer than this when it crashes, the back-off starts at the minimum again."""
CONFIG_ERROR: Final = 2
"""Exit status of a process with a wrong configuration. Restarting it does not help."""


class SupervisedProcess:
    """Keeps a :class:`Child` in its desired state, up or down.

    A process that crashes is restarted after a delay. This back-off starts at a quarter of a second and
    doubles with each crash, up to ten seconds.

    After :meth:`kill` or a configuration error, the process stays down until :meth:`restart`.

    Args:
        child: the process; it need not be running yet.
        report: called with a line of text on each crash. If it raises, the error is only logged.
    """

    @renamed.arguments(told="report")
    def __init__(self, child: Child, spawn: Callable[[], None], report: Report) -> None:
        self.child = child
        self.should_run = True
        self.restarts = 0
        """The number of restarts after a crash."""
        self.reason = ""
        """Why the process is down although it should be up."""
        self._spawn = spawn
        self._report = never_raising(report)
        self._backoff_s = BACKOFF_FIRST_S
        self._command_received = asyncio.Event()
        """Set by :meth:`kill` and :meth:`restart`."""
        self._restart_requested = False
        """True from a call of :meth:`restart` until the next start. An exit in that time is not a crash."""

    async def watch(self) -> None:
        while True:
            if self.should_run and not self.child.running:
                has_started = self._try_start()
                if not has_started:
                    await self._wait_for_command(self._advance_backoff())
                    continue
            if self.child.running:
                await self.child.wait()
            self._command_received.clear()
            if not self.should_run:
                await self._command_received.wait()
            elif not self._restart_requested:
                await self._handle_crash()

    def _try_start(self) -> bool:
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

    async def _handle_crash(self) -> None:
        """Report the crash, and wait until the back-off is over or a command arrives."""
        how_it_exited = self.child.describe_exit()
        error_line = self.child.exit_reason_from_log()
        exited_with_error = (self.child.exit_status or 0) > 0  # a signal gives a negative status
        cause = f"{how_it_exited}: {error_line}" if error_line and exited_with_error else how_it_exited
        if self.child.exit_status == CONFIG_ERROR:
            self.reason = cause
            self._report(f"{self.child.name} {self.reason}; it stays down until restart")
            await self._command_received.wait()
            return
        if time.monotonic() - self.child.started_at > BACKOFF_RESET_AFTER_S:
            self._backoff_s = BACKOFF_FIRST_S
        delay_s = self._advance_backoff()
        restart_note = f"starting it again in {delay_s:g} s"
        self.reason = f"{cause}; {restart_note}"
        self._report(
            f"{self.child.name} {how_it_exited}; {restart_note}"
            + (f"; its last line: {error_line}" if error_line else "")
        )
        await self._wait_for_command(delay_s)
        if self.should_run and not self._restart_requested:
            self.restarts += 1

    def _advance_backoff(self) -> float:
        """Return the current back-off in seconds, and double it for the next time."""
        delay_s = self._backoff_s
        self._backoff_s = min(2 * delay_s, BACKOFF_MAX_S)
        return delay_s

    async def _wait_for_command(self, timeout_s: float) -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._command_received.wait(), timeout_s)

    def kill(self) -> None:
        """Kill the process with SIGKILL; it stays down."""
        self.should_run = False
        self.child.kill()
        self._command_received.set()

    def restart(self) -> None:
        """Kill the process if it is running, and have :meth:`watch` start it again."""
        self.should_run = True
        self._restart_requested = True
        self._backoff_s = BACKOFF_FIRST_S
        self.child.kill()
        self._command_received.set()

    def status(self) -> dict[str, Any]:
        """The actual and the desired state of the process, as a dict that can be encoded as JSON."""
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
            "wanted": "up" if self.should_run else "down",
            "restarts": self.restarts,
            "exit": child.exit_status,
            "uptime_s": round(time.monotonic() - child.started_at, 3) if child.running else 0.0,
            "reason": self.reason,
        }
