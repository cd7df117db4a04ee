"""Keeps the garbage collection before each simulated run cheap."""

import gc
from collections.abc import Iterator

import pytest


@pytest.fixture(scope="module", autouse=True)
def _older_objects_stay_frozen() -> Iterator[None]:
    """Freeze all existing objects, so that the garbage collector skips them.

    ``run_seed`` begins with a full collection. If that visited the objects of all imported modules, it would
    take longer than the run itself. ``gc.unfreeze`` is disabled because ``run_seeds`` calls it at its end.
    """
    gc.collect()
    gc.freeze()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(gc, "unfreeze", lambda: None)
        yield
