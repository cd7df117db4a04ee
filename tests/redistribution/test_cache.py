"""Tests the cache of the partitioner's compiled code.

The cache is *warm* once everything is compiled. A marker records this, so that it can be checked without
importing Numba.
"""

import asyncio
import pickle
from pathlib import Path
from unittest.mock import AsyncMock

import numpy as np
import pytest

from consensus import child
from consensus.redistribution import plans
from consensus.redistribution.partitioner import cache
from consensus.redistribution.partitioner.request import Request
from consensus.redistribution.partitioner.traffic import Sample
from consensus.supervisor.temporary_bank import topology_of


async def test_warm_cache_is_not_compiled_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache, "folder", lambda: tmp_path)
    monkeypatch.setattr(child, "run", run := AsyncMock())
    await plans.warm()
    cache.mark_warm()
    await plans.warm()
    run.assert_awaited_once()


def test_cache_is_not_warm_for_a_copy_of_the_source_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cache, "folder", lambda: tmp_path)
    cache.mark_warm()
    assert cache.is_warm()
    monkeypatch.setattr(cache, "__file__", str(tmp_path / "copy" / "cache.py"))
    assert not cache.is_warm()


async def test_compilation_failure_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache, "folder", lambda: tmp_path)
    monkeypatch.setattr(child, "run", AsyncMock(side_effect=child.ChildError("no room")))
    with pytest.raises(plans.PlanError, match="no room"):
        await plans.warm()


async def test_plan_kills_background_compilation_instead_of_waiting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    compiler_started = asyncio.Event()

    async def run(function: str, *arguments: object, **options: object) -> None:
        if "warm_up" not in function:
            raise ConnectionError("this test stops before the planning process starts")
        compiler_started.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(cache, "folder", lambda: tmp_path)
    monkeypatch.setattr(child, "run", run)
    warming = asyncio.create_task(plans.warm())
    await compiler_started.wait()
    zeros = np.zeros(9, dtype=np.int64)
    empty_sample = Sample(9, np.zeros(1, dtype=np.int64), np.zeros(0, dtype=np.int32), zeros)
    with pytest.raises(ConnectionError):
        await plans.make_plan(empty_sample, plans.Placement(topology_of(3, 1, 9, 1)), {"quick": False})
    assert await warming is None


def test_request_arrays_are_writable_as_the_compiled_code_expects() -> None:
    sent = Request(Sample.of(2, [[1, 2]]), np.array([0, 1], dtype=np.int32), 2)
    request = pickle.loads(pickle.dumps(sent))
    assert all(
        each.flags.writeable for each in (request.sample.start, request.sample.accounts, request.current)
    )
