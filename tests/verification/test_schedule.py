"""Faults of ``verify`` that follow each other at once, and how the silences that they cause are measured."""

import asyncio
from random import Random
from unittest.mock import AsyncMock, Mock

import pytest

from consensus.simulation.config import topology_of
from consensus.verification.nemesis import schedule as module
from consensus.verification.nemesis.faults import Injected
from consensus.verification.nemesis.outcome import Gap, Outcome, Period
from tests.waiting import until


async def test_some_faults_wait_for_a_commit_and_others_only_for_the_node(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in ("NODE_FAULT_RANGE_S", "NODE_PAUSE_RANGE_S"):
        monkeypatch.setattr(module, name, (0.0, 0.0))
    steps: list[str] = []

    def inject(kind: str, node: int, span_s: float) -> Injected:
        steps.append("fault")
        return Injected(kind, "", node, AsyncMock())

    injector = Mock(
        inject=AsyncMock(side_effect=inject),
        wait_until_rejoined=AsyncMock(side_effect=lambda node: steps.append("rejoined")),
    )
    monkeypatch.setattr(module, "Injector", lambda *_: injector)
    monkeypatch.setattr(
        module.Schedule, "_wait_for_commits", AsyncMock(side_effect=lambda *_: steps.append("commit"))
    )
    bank, admin = Mock(topology=topology_of(3, 10, 10)), Mock(statuses=AsyncMock(return_value={}))
    schedule = module.Schedule(bank, None, admin, [], ("kill",), Random(1), Mock())
    run = asyncio.create_task(schedule.run(600))
    await until(lambda: len(schedule.faults) >= 30)
    run.cancel()
    await asyncio.wait([run])
    between_faults = " ".join(steps).split("fault")[1:-1]
    assert set(between_faults) == {" rejoined ", " rejoined commit "}
    assert schedule.faults_at_once == between_faults.count(" rejoined ")


@pytest.mark.parametrize(
    ("silence", "longest_ms"),
    [
        pytest.param(Gap(10.0, 10.75), 750, id="the first fault alone"),
        pytest.param(Gap(10.5, 12.0), 750, id="a commit during the second"),
        pytest.param(Gap(10.5, 14.0), 1_500, id="from the end of the second"),
        pytest.param(Gap(9.5, 13.0), 1_750, id="too long before the second began"),
        pytest.param(Gap(11.125, 13.0), 1_875, id="the second fault alone"),
    ],
)
def test_silence_is_measured_from_the_end_of_the_last_fault_that_prolonged_it(
    silence: Gap, longest_ms: float
) -> None:
    faults = [
        Period("kill", "", 1, 1, True, begin_s=10.0, end_s=11.125, undone_s=11.0),
        Period("kill", "", 1, 2, True, begin_s=11.25, end_s=14.0, undone_s=12.5),
    ]
    assert Outcome([], faults, {1: [silence]}, conserved=True).unavailable_ms() == {"kill": longest_ms}
