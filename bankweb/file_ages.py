"""Sorts files by age, even after the clock was set back, and finds the old ones that exceed a limit."""

import contextlib
import re
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

SKEW_S: Final = 60.0
"""How far in the future a file may be dated, and still count as new.

This allows for a file server whose clock is ahead. A later date means that the clock has been set back.
"""


def own_files(folder: Path, pattern: str) -> list[Path]:
    """The files in ``folder`` whose whole name matches the regular expression ``pattern``.

    The match is strict, because files that a user has put in the same folder must not be deleted.
    """
    return [path for path in folder.glob("*") if re.fullmatch(pattern, path.name, re.ASCII)]


def _modified_at(path: Path) -> float:
    return path.stat().st_mtime


def newest_first(paths: Iterable[Path], written_at: Callable[[Path], float] = _modified_at) -> list[Path]:
    """Sort ``paths`` by age, newest first. Files that are deleted meanwhile are left out.

    A file that is dated in the future was written before the clock was set back, so it counts as older than
    the others.
    """
    times: dict[Path, float] = {}
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            times[path] = written_at(path)
    present_s = time.time() + SKEW_S
    return sorted(times, key=lambda path: (times[path] <= present_s, times[path]), reverse=True)


def surplus(paths: Iterable[Path], count_max: int, bytes_max: int) -> list[Path]:
    """The oldest files to delete so that at most ``count_max`` files and ``bytes_max`` bytes remain.

    The newest file is always kept.
    """
    files, total_bytes = newest_first(paths), 0
    for index, path in enumerate(files):
        with contextlib.suppress(FileNotFoundError):
            total_bytes += path.stat().st_size
        if index and (index >= count_max or total_bytes > bytes_max):
            return files[index:]
    return []
