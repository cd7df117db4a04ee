"""Keeps the garbage collection before each simulated run cheap."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest


@pytest.fixture(scope="module", autouse=True)
def _older_objects_stay_frozen() -> Iterator[None]:
    """``run_seed`` begins with a full collection, which takes longer than the run if it visits all modules.

    So whatever exists by now is frozen, and ``run_seeds`` is kept from thawing it when it ends.
    """
    gc.collect()
    gc.freeze()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(gc, "unfreeze", lambda: None)
        yield
