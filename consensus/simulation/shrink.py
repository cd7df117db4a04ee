"""Shrinks the schedule (the list of faults) of a failed simulator run to a smaller one that still fails.

The method is based on delta debugging (Zeller and Hildebrandt, 2002). It tries to remove each chunk of
consecutive faults, then halves the chunk size and repeats, until no single fault can be removed.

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
    """Return the smallest failing schedule that is found within ``tries_max`` runs.

    ``fails`` runs a schedule and returns whether it fails. The initial schedule, ``faults``, must fail.
    """
    tries = 0
    chunk_size = max(1, len(faults) // 2)
    while faults and tries < tries_max:
        chunk_start, fault_count_before = 0, len(faults)
        while chunk_start < len(faults) and tries < tries_max:
            without_chunk = faults[:chunk_start] + faults[chunk_start + chunk_size :]
            tries += 1
            if fails(without_chunk):
                faults = without_chunk
            else:
                chunk_start += chunk_size
        if chunk_size == 1 and len(faults) == fault_count_before:
            break
        chunk_size = max(1, chunk_size // 2)
    return faults
