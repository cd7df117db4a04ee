"""Speeds up the start of the site by skipping imports."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def without(*packages: str) -> Iterator[None]:
    """Make imports of ``packages`` fail within the ``with`` block.

    This keeps a library that is imported in the block from loading its optional dependencies.
    """
    blocked_packages = [name for name in packages if name not in sys.modules]
    for name in blocked_packages:
        sys.modules[name] = None  # type: ignore[assignment]  # the documented way to make an import fail
    try:
        yield
    finally:
        for name in blocked_packages:
            del sys.modules[name]
