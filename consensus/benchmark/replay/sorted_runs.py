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
"""One transfer. Its value is ``amount * 10**power``. In the final file, ``power`` is always 0."""
SAMPLE_EVERY: Final = 1 << 10
"""Every ``SAMPLE_EVERY``-th timestamp is kept in memory, so finding a time in a run takes one disk read."""


class SortedRuns:
    """A file that holds sorted runs back to back, in the order in which they were added."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("w+b")
        self._sizes: list[int] = []
        self._sampled_times: list[NDArray[np.float64]] = []

    def add(self, run: NDArray[Any]) -> None:
        """Write transfers that are in order of time.

        Raises:
            OSError: the disk is full, or fails.
        """
        self._file.write(run.tobytes())
        self._sizes.append(len(run))
        self._sampled_times.append(run["at_s"][::SAMPLE_EVERY].copy())

    def close(self) -> None:
        """Close the file."""
        self._file.close()

    def merged(self, size: int) -> Iterator[NDArray[Any]]:
        """Yield all transfers in order of time, in chunks of about ``size``.

        Transfers with the same time are always in the same chunk.
        """
        sampled_times = np.sort(np.concatenate(self._sampled_times))
        # The times at which one chunk ends and the next begins.
        bounds = np.unique(sampled_times[:: max(1, size // SAMPLE_EVERY)])[1:]
        starts = [0] * len(self._sizes)
        for bound in (*bounds.tolist(), np.inf):
            ends = [self._count_before(run, bound) for run in range(len(starts))]
            pieces = [
                self._read(run, start, end)
                for run, (start, end) in enumerate(zip(starts, ends, strict=True))
                if start < end
            ]
            chunk = np.concatenate(pieces)
            yield chunk[np.argsort(chunk["at_s"], kind="stable")] if len(pieces) > 1 else chunk
            starts = ends

    def _count_before(self, run: int, bound: float) -> int:
        """The number of transfers of a run before the time ``bound``."""
        # The samples narrow the answer down to the SAMPLE_EVERY transfers before this index.
        limit = int(np.searchsorted(self._sampled_times[run], bound)) * SAMPLE_EVERY
        if not limit:
            return 0
        start = limit - SAMPLE_EVERY
        window = self._read(run, start, min(limit, self._sizes[run]))
        return start + int(np.searchsorted(window["at_s"], bound))

    def _read(self, run: int, start: int, end: int) -> NDArray[Any]:
        self._file.seek((sum(self._sizes[:run]) + start) * RECORD.itemsize)
        return np.frombuffer(self._file.read((end - start) * RECORD.itemsize), RECORD)
