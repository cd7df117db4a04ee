"""Limits the total memory and the number of processes of a student's program."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import Final, Protocol

import psutil

from consensus.course.judge.descendants import Descendants

PROCESSES_MAX: Final = 500
POLL_S: Final = 1.0
"""Interval at which the limits are checked."""


class Limited(Protocol):
    """A program, or several that share the limits."""

    descendants: Descendants

    def end(self, cause: str) -> None:
        """Kill all processes. ``cause`` explains why, as a clause that begins with "it" or "its"."""


@contextlib.asynccontextmanager
async def limited(program: Limited, memory_gb: float) -> AsyncIterator[None]:
    """During the block, kill the program if it exceeds ``memory_gb`` in total or has too many processes."""
    watching = asyncio.create_task(_watch(program, memory_gb))
    try:
        yield
    finally:
        watching.cancel()


async def _watch(program: Limited, memory_gb: float) -> None:
    while True:
        await asyncio.sleep(POLL_S)
        # In a thread, since scanning all processes takes longer than a quick program's answer.
        exceeded = await asyncio.to_thread(_exceeded_limit, program, memory_gb)
        if exceeded:
            program.end(exceeded)


def _exceeded_limit(program: Limited, memory_gb: float) -> str:
    """Describe the limit that the program's processes exceed; empty if they exceed none."""
    processes = program.descendants.alive()
    if len(processes) > PROCESSES_MAX:
        return f"it had {len(processes)} processes; at most {PROCESSES_MAX} are allowed"
    limit_bytes = memory_gb * 2**30
    # RSS is never below PSS, so the slower PSS is measured only when RSS is over the limit.
    if _rss_bytes(processes) > limit_bytes and _pss_bytes(processes) > limit_bytes:
        return f"its processes used more than {memory_gb:g} GB of memory together"
    return ""


def _rss_bytes(processes: Sequence[psutil.Process]) -> int:
    """Total RSS in bytes: shared memory is counted for each process."""
    total = 0
    for process in processes:
        with contextlib.suppress(psutil.Error):
            total += process.memory_info().rss
    return total


def _pss_bytes(processes: Sequence[psutil.Process]) -> int:
    """Total PSS in bytes: shared memory is counted once. Slower to measure than RSS."""
    total = 0
    for process in processes:
        with contextlib.suppress(psutil.Error):
            total += process.memory_full_info().pss
    return total
