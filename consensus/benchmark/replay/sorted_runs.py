"""An external merge sort: stores sorted runs of transfers on disk, and merges them by time."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

RECORD: Final = np.dtype(
    [("at_s", "<f8"), ("payer", "<i4"), ("payee", "<i4"), ("amount", "<i8"), ("power", "<i4")]
)
"""One transfer. It moves ``amount * 10**power`` at the time ``at_s``.

In the finished file that a replay reads, the amounts are scaled so that ``power`` is always 0.
"""
SAMPLE_EVERY: Final = 1 << 10
"""Every ``SAMPLE_EVERY``-th timestamp is kept in memory, so finding a time in a run takes one disk read."""


class SortedRuns:
    """A file that holds sorted runs back to back, in the order in which they were added."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("w+b")
        self._run_lengths: list[int] = []
        self._sampled_times: list[NDArray[np.float64]] = []

    def add(self, run: NDArray[Any]) -> None:
        """Append a run: an array of transfers that is already sorted by time.

        Raises:
            OSError: the disk is full or has failed.
        """
        self._file.write(run.tobytes())
        self._run_lengths.append(len(run))
        self._sampled_times.append(run["at_s"][::SAMPLE_EVERY].copy())

    def close(self) -> None:
        """Close the file."""
        self._file.close()

    def merged(self, chunk_size: int) -> Iterator[NDArray[Any]]:
        """Yield all transfers in order of time, in chunks of about ``chunk_size``.

        Transfers with the same time are always in the same chunk.
        """
        sampled_times = np.sort(np.concatenate(self._sampled_times))
        # The times at which one chunk ends and the next begins.
        chunk_bounds_s = np.unique(sampled_times[:: max(1, chunk_size // SAMPLE_EVERY)])[1:]
        # The next chunk takes the records from starts[i] up to ends[i] out of run i.
        starts = [0] * len(self._run_lengths)
        for bound_s in (*chunk_bounds_s.tolist(), np.inf):
            ends = [self._count_before(run_index, bound_s) for run_index in range(len(starts))]
            pieces = [
                self._read_records(run_index, start, end)
                for run_index, (start, end) in enumerate(zip(starts, ends, strict=True))
                if start < end
            ]
            chunk = np.concatenate(pieces)
            yield chunk[np.argsort(chunk["at_s"], kind="stable")] if len(pieces) > 1 else chunk
            starts = ends

    def _count_before(self, run_index: int, bound_s: float) -> int:
        """Count the transfers in a run that are earlier than ``bound_s``."""
        # The samples narrow the search to a window of SAMPLE_EVERY transfers, which is then read from disk.
        window_end = int(np.searchsorted(self._sampled_times[run_index], bound_s)) * SAMPLE_EVERY
        if not window_end:
            return 0
        window_start = window_end - SAMPLE_EVERY
        window = self._read_records(run_index, window_start, min(window_end, self._run_lengths[run_index]))
        return window_start + int(np.searchsorted(window["at_s"], bound_s))

    def _read_records(self, run_index: int, start: int, end: int) -> NDArray[Any]:
        self._file.seek((sum(self._run_lengths[:run_index]) + start) * RECORD.itemsize)
        return np.frombuffer(self._file.read((end - start) * RECORD.itemsize), RECORD)
