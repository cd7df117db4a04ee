"""Scenarios on real processes: each comes to what it says, and one that does not says so."""

from __future__ import annotations

import msgspec
import pytest

from consensus.scenarios.runner import Done, Report, play
from consensus.scenarios.scenario import LESSON, Scenario, read, scenarios
from consensus.scenarios.target_bank import private_target
from tests.process.conftest import NewBank


async def played(new_bank: NewBank, name: str, scenario: Scenario) -> tuple[Report, list[Done]]:
    told: list[Done] = []
    async with private_target(await new_bank(3, 3, scenario.accounts, scenario.balance)) as stage:
        report = await play(name, scenario, stage, told.append)
    assert report.steps == told
    return report, told


def shortened(scenario: Scenario) -> Scenario:
    """With a tenth of the transfers where there are thousands: twice as many as a plan needs."""
    replace = msgspec.structs.replace
    steps = [
        step
        if step.trade is None
        else replace(step, trade=replace(step.trade, transfers=step.trade.transfers // 10))
        for step in scenario.steps
    ]
    return replace(scenario, steps=steps)


SCENARIOS = {**scenarios(), "lesson": read(LESSON)}
LONG = "learn-and-move"


@pytest.mark.parametrize(
    "name",
    [
        *sorted(SCENARIOS, key=lambda name: SCENARIOS[name].accounts),
        pytest.param(f"all of {LONG}", marks=pytest.mark.deep),
    ],
)
async def test_it_comes_to_what_it_says(new_bank: NewBank, name: str) -> None:
    scenario = SCENARIOS[LONG] if name.startswith("all of ") else shortened(SCENARIOS[name])
    report, told = await played(new_bank, name, scenario)
    assert report.ok, [(done.caption, done.told) for done in told if not done.ok] or report.proof
    assert len(told) == len(scenario.steps)
    assert len(report.answers) == sum(step.ask is not None for step in scenario.steps)
    for answer in report.answers:
        assert answer.reason and "no transfer explains" not in answer.reason, answer
        assert answer.truth in {choice.value for choice in answer.choices} or not answer.choices, answer


async def test_what_comes_to_something_else_ends_the_run_and_is_told(new_bank: NewBank) -> None:
    first = scenarios()["first-transfer"]
    assert first.steps[0].transfer is not None
    wrong = msgspec.structs.replace(first.steps[0].transfer, amount=11)
    steps = [msgspec.structs.replace(first.steps[0], transfer=wrong), *first.steps[1:]]
    report, told = await played(new_bank, "wrong", msgspec.structs.replace(first, steps=steps))
    assert not report.ok and len(told) == 1
    assert told[0].told.startswith("aborted") and "too little money" in told[0].told
    assert all(found["ok"] for found in report.proof), "the bank is well all the same"
