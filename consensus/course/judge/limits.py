"""Limits the total memory and the number of processes of a student's program."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Final, Protocol

import psutil

from consensus.course.judge.descendants import Descendants

PROCESSES_MAX: Final = 500
POLL_S: Final = 1.0


class Limited(Protocol):
    """What the limits apply to: one program, or a group of programs that share them."""

    descendants: Descendants

    def end(self, cause: str) -> None:
        """Kill all processes. ``cause`` is the reason, such as "it had 600 processes"."""


@contextlib.asynccontextmanager
async def limited(program: Limited, memory_gb: float) -> AsyncIterator[None]:
    """During the block, kill the program if it exceeds ``memory_gb`` in total or has too many processes."""
    watch_task = asyncio.create_task(_watch(program, memory_gb))
    try:
        yield
    finally:
        watch_task.cancel()


async def _watch(program: Limited, memory_gb: float) -> None:
    while True:
        await asyncio.sleep(POLL_S)
        # Scanning all processes is slow. It runs in a thread so that it does not delay the program's answers.
        violation = await asyncio.to_thread(_describe_violation, program, memory_gb)
        if violation:
            program.end(violation)


def _describe_violation(program: Limited, memory_gb: float) -> str:
    """Describe the limit that the program's processes exceed; empty if they exceed none."""
    processes = program.descendants.alive()
    if len(processes) > PROCESSES_MAX:
        return f"it had {len(processes)} processes; at most {PROCESSES_MAX} are allowed"
    limit_bytes = memory_gb * 2**30
    # Shared memory counts once, which is slow to measure. The resident set size (RSS) is never smaller, so
    # that is done only if RSS is over the limit.
    if _rss_bytes(processes) > limit_bytes and sum(map(_own_bytes, processes)) > limit_bytes:
        return f"its processes used more than {memory_gb:g} GB of memory together"
    return ""


def _rss_bytes(processes: Sequence[psutil.Process]) -> int:
    """Total RSS in bytes: shared memory is counted for each process."""
    total_bytes = 0
    for process in processes:
        with contextlib.suppress(psutil.Error):
            total_bytes += process.memory_info().rss
    return total_bytes


def _own_bytes(process: psutil.Process) -> int:
    """The memory that a process uses, without counting shared pages in full.

    That is its proportional set size on Linux, and its unique set size elsewhere. If the system denies access
    to these, it is the RSS.
    """
    try:
        memory = process.memory_full_info()
    except psutil.Error:
        return _rss_bytes([process])
    return int(getattr(memory, "pss", getattr(memory, "uss", memory.rss)))
