"""Finds a smaller schedule that still fails, by removing faults (based on Zeller and Hildebrandt, 2002).

Removing a fault does not change the random numbers of links, disks and clients, so the run stays similar.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from consensus.simulation.schedule import Fault

TRIES_MAX: Final = 150


def shrink(
    faults: list[Fault], fails: Callable[[list[Fault]], bool], tries_max: int = TRIES_MAX
) -> list[Fault]:
    """The smallest failing schedule found within ``tries_max`` runs. ``faults`` itself must fail."""
    tries = 0
    chunk_size = max(1, len(faults) // 2)
    while faults and tries < tries_max:
        start, count_before = 0, len(faults)
        while start < len(faults) and tries < tries_max:
            without_chunk = faults[:start] + faults[start + chunk_size :]
            tries += 1
            if fails(without_chunk):
                faults = without_chunk
            else:
                start += chunk_size
        if chunk_size == 1 and len(faults) == count_before:
            break
        chunk_size = max(1, chunk_size // 2)
    return faults
