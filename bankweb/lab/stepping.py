"""Computes the state that ``/lab/step/`` shows, by playing a visitor's moves on a simulated cluster.

This runs in a separate process, because it switches off safety rules in the consensus core.
"""

from __future__ import annotations

import subprocess
import sys
import threading
from typing import Final

import msgspec
from django.conf import settings

from bankweb.rest.problems import Problem
from consensus.simulation.stepping.process import Request
from consensus.simulation.stepping.view import View

TIMEOUT_S: Final = 10.0
RUN_TIMEOUT_S: Final = 120.0
"""The timeout for replaying a failed simulation, which may have up to 200,000 steps before its violation."""
COMMAND: Final = (sys.executable, "-m", "consensus.simulation.stepping.process")


class Player:
    """A subprocess that plays requests one at a time. It starts on first use and exits when idle."""

    def __init__(self, timeout_s: float | None = None) -> None:
        self._timeout_s = timeout_s
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None

    def play(self, request: Request) -> View:
        """Play the moves of ``request`` and return the resulting state. This call blocks.

        Raises:
            Problem: the process exited or timed out.
        """
        line = msgspec.json.encode(request) + b"\n"
        with self._lock:
            # Try twice, because an idle process may exit just as we write to it.
            answer = self._exchange(line) or self._exchange(line)
        if not answer:
            raise Problem(
                "unavailable", "These moves could not be played. Undo the last one, or start again."
            )
        return msgspec.json.decode(answer, type=View)

    def _exchange(self, line: bytes) -> bytes:
        """Send a line to the process, starting it if needed.

        Returns the reply, or b"" if the process exits.
        """
        process = self._process
        if process is None:
            process = self._process = subprocess.Popen(
                COMMAND, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=settings.BASE_DIR
            )
        assert process.stdin is not None
        assert process.stdout is not None
        timer = threading.Timer(self._timeout_s or TIMEOUT_S, process.kill)
        timer.start()
        try:
            process.stdin.write(line)
            process.stdin.flush()
            answer = process.stdout.readline()
        except BrokenPipeError:
            answer = b""
        finally:
            timer.cancel()
        if answer.endswith(b"\n"):
            return answer
        self._process = None
        process.kill()
        process.communicate()
        return b""


player: Final = Player()
failed_run_player: Final = Player(RUN_TIMEOUT_S)
"""The player for failed simulations. Its process caches the last one that it replayed."""
