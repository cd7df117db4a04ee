"""Locates the cache of the partitioner's Numba-compiled code, and tracks whether it is complete (*warm*).

Numba invalidates a cached function only when that function's own file changes. After a change to a helper in
another file, its callers would still run the old code. The name of the cache folder therefore includes a
digest of all files that contain compiled functions.

This module avoids importing Numba, because that import is slow.
"""

import hashlib
import os
from functools import cache
from importlib.metadata import version
from pathlib import Path


def _marker_name() -> str:
    """The name of the file that marks the cache as complete.

    The name depends on the path of this package, because Numba reuses a cache only for sources at the
    same path.
    """
    path_digest = hashlib.sha256(str(Path(__file__).parent).encode()).hexdigest()
    return f"warm-{path_digest[:8]}"


def _digest() -> str:
    """A hash of Numba's version and of the source files that contain compiled functions."""
    digest = hashlib.sha256(version("numba").encode())
    for path in sorted(Path(__file__).parent.glob("*.py")):
        source = path.read_bytes()
        if b"\n@compiled" in source:
            digest.update(source)
    return digest.hexdigest()[:16]


@cache
def folder() -> Path | None:
    """Create and return the cache folder, in ``$NUMBA_CACHE_DIR``, ``__pycache__`` or the user's cache.

    Returns None if no such place is writable. Every process then has to compile the code again.
    """
    cache_home = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    bases = [Path(__file__).parent / "__pycache__", cache_home / "paxos-bank"]
    if chosen := os.environ.get("NUMBA_CACHE_DIR"):
        bases.insert(0, Path(chosen))
    for base in bases:
        candidate = base / f"numba-{_digest()}"
        try:
            candidate.mkdir(parents=True, exist_ok=True)
        except OSError:
            continue
        if os.access(candidate, os.W_OK):
            return candidate
    return None


def is_warm() -> bool:
    """Whether the cache holds all code that is needed to compute a plan.

    Also True if there is no cache folder, because compiling in advance would then be of no use.
    """
    cache_folder = folder()
    return cache_folder is None or (cache_folder / _marker_name()).exists()


def mark_warm() -> None:
    """Mark the cache as complete."""
    cache_folder = folder()
    if cache_folder is not None:
        (cache_folder / _marker_name()).touch()
