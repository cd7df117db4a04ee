"""Delays imports that only a part of the site's work needs."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import Final

PRELOADED_PACKAGES: Final = ("numpy",)
"""Packages whose import takes long enough to delay other requests."""


@contextmanager
def without(*packages: str) -> Iterator[None]:
    """Make imports of ``packages`` fail within the block, for libraries that work without them."""
    hidden = [name for name in packages if name not in sys.modules]
    for name in hidden:
        sys.modules[name] = None  # type: ignore[assignment]  # the documented way to make an import fail
    try:
        yield
    finally:
        for name in hidden:
            del sys.modules[name]


async def import_soon() -> None:
    """Import the packages that pages will need, in a thread, after the site has started to serve."""
    for name in PRELOADED_PACKAGES:
        await asyncio.to_thread(import_module, name)
