"""``python -m consensus.supervisor.guardian``: kills child processes when their parent exits.

:mod:`~consensus.supervisor.process_lifetime` uses it where the kernel cannot do that, as on macOS. It reads
pids from standard input, one per line. EOF means that the parent, which holds the pipe, has exited.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterable

import psutil


def guard(lines: Iterable[str]) -> None:
    """Read process ids until ``lines`` is exhausted, then kill the processes that are still running."""
    guarded: list[psutil.Process] = []
    for line in lines:
        guarded = [process for process in guarded if process.is_running()]
        with contextlib.suppress(psutil.NoSuchProcess):
            guarded.append(psutil.Process(int(line)))
    for process in guarded:
        with contextlib.suppress(psutil.NoSuchProcess):  # also raised if the pid has been reused
            process.kill()


if __name__ == "__main__":
    guard(sys.stdin)
