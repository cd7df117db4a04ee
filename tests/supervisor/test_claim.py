"""Experiments of several processes on one live bank."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from consensus.supervisor.experiment_lock import LOCK_HELD_VARIABLE, ExperimentLock, claim, claimed

SCENARIO = {"what": "scenario", "title": "Kill the leader", "path": "/lab/7/"}
BENCHMARK = {"what": "benchmark", "title": "stress", "path": ""}
REDISTRIBUTION = {"what": "redistribution", "title": "Redistribution ab12", "path": ""}


def has(found: ExperimentLock | dict[str, Any]) -> bool:
    return isinstance(found, ExperimentLock)


def test_who_has_the_bank_is_known_to_others(tmp_path: Path) -> None:
    first = claim(tmp_path, SCENARIO)
    assert isinstance(first, ExperimentLock)
    for another in (SCENARIO, BENCHMARK, REDISTRIBUTION):
        assert claim(tmp_path, another) == SCENARIO
    first.release()
    assert has(claim(tmp_path, BENCHMARK))


def test_a_redistribution_shares_the_bank_with_a_benchmark_only(tmp_path: Path) -> None:
    held = [claim(tmp_path, BENCHMARK), claim(tmp_path, REDISTRIBUTION)]
    assert all(map(has, held))
    assert [claim(tmp_path, one) for one in (SCENARIO, BENCHMARK, REDISTRIBUTION)] == [
        BENCHMARK,
        BENCHMARK,
        REDISTRIBUTION,
    ]


def test_what_is_refused_holds_nothing(tmp_path: Path) -> None:
    held = claim(tmp_path, REDISTRIBUTION)
    assert claim(tmp_path, SCENARIO) == REDISTRIBUTION
    assert has(claim(tmp_path, BENCHMARK)), "the scenario got the load, but not the placement"
    assert has(held)


def test_a_process_that_is_killed_has_the_bank_no_more(tmp_path: Path) -> None:
    script = (
        "import pathlib, sys; from consensus.supervisor.experiment_lock import claim;"
        f"held = claim(pathlib.Path({str(tmp_path)!r}), {BENCHMARK!r}); print(held, flush=True);"
        "sys.stdin.read()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        assert "ExperimentLock" in process.stdout.readline()
        assert claim(tmp_path, SCENARIO) == BENCHMARK
        process.kill()
        process.wait()
        assert has(claim(tmp_path, SCENARIO))


async def test_a_command_waits_and_says_for_whom(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first = claim(tmp_path, SCENARIO)
    assert isinstance(first, ExperimentLock)
    said: list[str] = []
    over = asyncio.Event()

    async def command() -> None:
        async with claimed(tmp_path, BENCHMARK, lambda text: (said.append(text), over.set())):
            assert claim(tmp_path, BENCHMARK) == BENCHMARK

    waiting = asyncio.create_task(command())
    await asyncio.wait_for(over.wait(), 10)
    assert "Kill the leader is using the bank" in said[0] and not waiting.done()
    monkeypatch.setenv(LOCK_HELD_VARIABLE, "1")
    async with claimed(tmp_path, BENCHMARK, said.append):
        pass  # a process that the holder has started does not wait for it
    monkeypatch.delenv(LOCK_HELD_VARIABLE)
    first.release()
    await asyncio.wait_for(waiting, 10)
    assert len(said) == 1
