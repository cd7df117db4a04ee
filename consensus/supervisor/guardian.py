"""``python -m consensus.supervisor.guardian``: kills child processes when their parent exits.

The guardian is a helper process for systems whose kernel cannot do that, such as macOS.
:mod:`~consensus.supervisor.process_lifetime` starts it. The guardian reads the children's pids from standard
input, one per line. The parent holds the other end of that pipe, so EOF means that the parent has exited.
"""

import contextlib
import sys
from collections.abc import Iterable

import psutil


def guard(lines: Iterable[str]) -> None:
    """Read process ids until ``lines`` is exhausted, then kill the processes that are still running."""
    children: list[psutil.Process] = []
    for line in lines:
        children = [process for process in children if process.is_running()]
        with contextlib.suppress(psutil.NoSuchProcess):
            children.append(psutil.Process(int(line)))
    for process in children:
        with contextlib.suppress(psutil.NoSuchProcess):  # also raised if the pid has been reused
            process.kill()


if __name__ == "__main__":
    guard(sys.stdin)
