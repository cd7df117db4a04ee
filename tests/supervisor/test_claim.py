"""The locks that keep experiments (scenarios, benchmarks, redistributions) on one bank from overlapping.

``claim`` returns a lock if it succeeds. Otherwise it returns the description of the experiment in the way.
"""

import asyncio
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import pytest

from consensus.supervisor.experiment_lock import LOCK_HELD_VARIABLE, ExperimentLock, claim, claimed

SCENARIO = {"what": "scenario", "title": "Kill the leader", "path": "/lab/7/"}
BENCHMARK = {"what": "benchmark", "title": "stress", "path": ""}
REDISTRIBUTION = {"what": "redistribution", "title": "Redistribution ab12", "path": ""}


def is_granted(claim_result: ExperimentLock | dict[str, Any]) -> bool:
    return isinstance(claim_result, ExperimentLock)


def test_refused_claim_returns_the_description_of_the_holder(tmp_path: Path) -> None:
    scenario_lock = claim(tmp_path, SCENARIO)
    assert isinstance(scenario_lock, ExperimentLock)
    for experiment in (SCENARIO, BENCHMARK, REDISTRIBUTION):
        assert claim(tmp_path, experiment) == SCENARIO
    scenario_lock.release()
    assert is_granted(claim(tmp_path, BENCHMARK))


def test_redistribution_can_overlap_only_with_a_benchmark(tmp_path: Path) -> None:
    locks = [claim(tmp_path, BENCHMARK), claim(tmp_path, REDISTRIBUTION)]
    assert all(map(is_granted, locks))
    assert [claim(tmp_path, experiment) for experiment in (SCENARIO, BENCHMARK, REDISTRIBUTION)] == [
        BENCHMARK,
        BENCHMARK,
        REDISTRIBUTION,
    ]


def test_refused_claim_leaves_no_lock_held(tmp_path: Path) -> None:
    redistribution_lock = claim(tmp_path, REDISTRIBUTION)
    # A scenario needs two locks. It acquires ``load``, but the redistribution holds ``placement``.
    assert claim(tmp_path, SCENARIO) == REDISTRIBUTION
    assert is_granted(claim(tmp_path, BENCHMARK)), "the refused scenario must release the load lock"
    assert is_granted(redistribution_lock)


def test_lock_is_released_when_its_process_is_killed(tmp_path: Path) -> None:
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
        assert is_granted(claim(tmp_path, SCENARIO))


async def test_command_waits_for_the_lock_and_names_the_holder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scenario_lock = claim(tmp_path, SCENARIO)
    assert isinstance(scenario_lock, ExperimentLock)
    messages: list[str] = []
    has_reported = asyncio.Event()

    def report(text: str) -> None:
        messages.append(text)
        has_reported.set()

    async def run_command() -> None:
        async with claimed(tmp_path, BENCHMARK, report):
            assert claim(tmp_path, BENCHMARK) == {**BENCHMARK, "id": ANY}

    command_task = asyncio.create_task(run_command())
    await asyncio.wait_for(has_reported.wait(), 10)
    assert "Kill the leader is using the bank" in messages[0] and not command_task.done()
    monkeypatch.setenv(LOCK_HELD_VARIABLE, "1")
    async with claimed(tmp_path, BENCHMARK, messages.append):
        pass  # the variable marks a child process of the lock's holder, and such a process does not wait
    monkeypatch.delenv(LOCK_HELD_VARIABLE)
    scenario_lock.release()
    await asyncio.wait_for(command_task, 10)
    assert len(messages) == 1
