"""Speeds up the start of the site by skipping or postponing imports."""

import asyncio
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import Final

PRELOADED_PACKAGES: Final = ("numpy",)
"""Packages to import in the background, because an import during a request would delay other requests."""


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


async def preload_packages() -> None:
    """Import the packages that pages will need, in a thread, after the site has started to serve."""
    for name in PRELOADED_PACKAGES:
        await asyncio.to_thread(import_module, name)
