"""The folder of the partitioner's compiled code, and whether everything is compiled.

Numba keys its cache by the file of a function, not by the files of the functions it calls, so after a change
of a helper its callers would run old code. The folder's name therefore has a digest of all files with
compiled functions. This module does not import Numba, which is slow to import.
"""

from __future__ import annotations

import hashlib
import os
from functools import cache
from importlib.metadata import version
from pathlib import Path


def _mark() -> str:
    """Name of the file that marks a complete cache. Numba uses a cache only for sources at the same path."""
    return f"warm-{hashlib.sha256(str(Path(__file__).parent).encode()).hexdigest()[:8]}"


def _digest() -> str:
    digest = hashlib.sha256(version("numba").encode())
    for path in sorted(Path(__file__).parent.glob("*.py")):
        source = path.read_bytes()
        if b"\n@compiled" in source:
            digest.update(source)
    return digest.hexdigest()[:16]


@cache
def folder() -> Path | None:
    """The first folder that can be written; if there is none, None, and each process recompiles."""
    cache_home = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    for base in (Path(__file__).parent / "__pycache__", cache_home / "paxos-bank"):
        place = base / f"numba-{_digest()}"
        try:
            place.mkdir(parents=True, exist_ok=True)
        except OSError:
            continue
        if os.access(place, os.W_OK):
            return place
    return None


def is_warm() -> bool:
    """Whether all code that a plan needs is compiled; also True where no compiled code can be stored."""
    place = folder()
    return place is None or (place / _mark()).exists()


def warmed() -> None:
    """Mark the cache as complete."""
    place = folder()
    if place is not None:
        (place / _mark()).touch()
