"""Finds child processes by their command lines."""

from contextlib import suppress

import psutil


def children_running(program: str, parent: int | None = None) -> list[int]:
    """The pids of the children of ``parent`` (default: this process) whose command line has ``program``."""
    pids = []
    for child in psutil.Process(parent).children():
        with suppress(psutil.NoSuchProcess):  # it was listed, and has exited since
            if program in " ".join(child.cmdline()):
                pids.append(child.pid)
    return pids
