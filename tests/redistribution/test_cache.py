"""Tests the cache of the partitioner's compiled code.

The cache is *warm* once everything is compiled. A marker records this, so that it can be checked without
importing Numba.
"""

import asyncio
from pathlib import Path

import numpy as np
import pytest

from consensus.redistribution import plans
from consensus.redistribution.partitioner import cache
from consensus.redistribution.partitioner.request import request_of, sample_of
from consensus.redistribution.partitioner.traffic import Sample
from consensus.supervisor.temporary_bank import topology_of


async def test_warm_cache_is_not_compiled_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    started_commands: list[tuple[str, ...]] = []

    class FinishedProcess:
        returncode = 0

        async def communicate(self) -> tuple[None, bytes]:
            return None, b""

    async def start_process(*command: str, **options: object) -> FinishedProcess:
        started_commands.append(command[1:])
        return FinishedProcess()

    monkeypatch.setattr(cache, "folder", lambda: tmp_path)
    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_process)
    await plans.warm()
    assert started_commands == [("-m", "consensus.redistribution.partitioner.warm_up")]
    cache.mark_warm()
    await plans.warm()
    assert len(started_commands) == 1


def test_cache_is_not_warm_for_a_copy_of_the_source_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cache, "folder", lambda: tmp_path)
    cache.mark_warm()
    assert cache.is_warm()
    monkeypatch.setattr(cache, "__file__", str(tmp_path / "copy" / "cache.py"))
    assert not cache.is_warm()


async def test_compilation_failure_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class FailedProcess:
        returncode = 1

        async def communicate(self) -> tuple[None, bytes]:
            return None, b"no room"

    async def start_process(*command: str, **options: object) -> FailedProcess:
        return FailedProcess()

    monkeypatch.setattr(cache, "folder", lambda: tmp_path)
    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_process)
    with pytest.raises(plans.PlanError, match="no room"):
        await plans.warm()


async def test_plan_kills_background_compilation_instead_of_waiting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class CompilingProcess:
        """Compiles until it is killed."""

        returncode: int | None = None

        def __init__(self) -> None:
            self.exited = asyncio.Event()

        async def communicate(self) -> tuple[None, bytes]:
            await self.exited.wait()
            return None, b""

        def kill(self) -> None:
            self.returncode = -9
            self.exited.set()

    compiler, compiler_started = CompilingProcess(), asyncio.Event()

    async def start_process(*command: str, **options: object) -> CompilingProcess:
        if not command[-1].endswith(".warm_up"):
            raise ConnectionError("this test stops before the planning process starts")
        compiler_started.set()
        return compiler

    monkeypatch.setattr(cache, "folder", lambda: tmp_path)
    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_process)
    warming = asyncio.create_task(plans.warm())
    await compiler_started.wait()
    zeros = np.zeros(9, dtype=np.int64)
    empty_sample = Sample(9, np.zeros(1, dtype=np.int64), np.zeros(0, dtype=np.int32), zeros)
    with pytest.raises(ConnectionError):
        await plans.make_plan(empty_sample, plans.Placement(topology_of(3, 1, 9, 1)), {"quick": False})
    await warming
    assert compiler.returncode == -9


def test_request_arrays_are_writable_as_the_compiled_code_expects() -> None:
    sent = Sample(2, np.array([0, 2]), np.array([0, 1], dtype=np.int32), np.zeros(2, dtype=np.int64))
    sample, current = sample_of(request_of(sent, np.array([0, 1], dtype=np.int32), 2))
    assert all(each.flags.writeable for each in (sample.start, sample.accounts, sample.reads, current))
