"""Plays the scenarios on real processes. Each gives its expected results, and a wrong result is reported."""

import msgspec
import pytest

from consensus.scenarios.runner import Done, Report, play
from consensus.scenarios.scenario import LESSON, read, scenarios
from consensus.scenarios.steps import Scenario
from consensus.scenarios.target_bank import private_target
from tests.process.conftest import NewBank


async def play_on_new_bank(new_bank: NewBank, name: str, scenario: Scenario) -> tuple[Report, list[Done]]:
    finished_steps: list[Done] = []
    async with private_target(await new_bank(3, 3, scenario.accounts, scenario.balance)) as target:
        report = await play(name, scenario, target, finished_steps.append)
    assert report.steps == finished_steps
    return report, finished_steps


def with_fewer_transfers(scenario: Scenario) -> Scenario:
    """A copy in which each ``trade`` step sends a tenth of its thousands of transfers.

    That is still twice as many transfers as a redistribution plan needs.
    """
    replace = msgspec.structs.replace
    steps = [
        step
        if step.trade is None
        else replace(step, trade=replace(step.trade, transfers=step.trade.transfers // 10))
        for step in scenario.steps
    ]
    return replace(scenario, steps=steps)


SCENARIOS = {**scenarios(), "lesson": read(LESSON)}
LONG_SCENARIO = "learn-and-move"


@pytest.mark.parametrize(
    "name",
    [
        *sorted(SCENARIOS, key=lambda name: SCENARIOS[name].accounts),
        pytest.param(f"all of {LONG_SCENARIO}", marks=pytest.mark.deep),
    ],
)
async def test_scenario_gives_its_expected_results(new_bank: NewBank, name: str) -> None:
    scenario = (
        SCENARIOS[LONG_SCENARIO] if name.startswith("all of ") else with_fewer_transfers(SCENARIOS[name])
    )
    report, finished_steps = await play_on_new_bank(new_bank, name, scenario)
    # ``told`` describes the result of a step, and ``proof`` holds the results of the final checks.
    assert report.ok, [(step.caption, step.told) for step in finished_steps if not step.ok] or report.proof
    assert len(finished_steps) == len(scenario.steps)
    assert len(report.answers) == sum(step.ask is not None for step in scenario.steps)
    for answer in report.answers:
        assert answer.reason and "no transfer explains" not in answer.reason, answer
        assert answer.truth in {choice.value for choice in answer.choices} or not answer.choices, answer


async def test_unexpected_result_ends_the_run_and_is_reported(new_bank: NewBank) -> None:
    scenario = scenarios()["first-transfer"]
    assert scenario.steps[0].transfer is not None
    overdraft = msgspec.structs.replace(scenario.steps[0].transfer, amount=11)
    steps = [msgspec.structs.replace(scenario.steps[0], transfer=overdraft), *scenario.steps[1:]]
    report, finished_steps = await play_on_new_bank(
        new_bank, "wrong", msgspec.structs.replace(scenario, steps=steps)
    )
    assert not report.ok and len(finished_steps) == 1
    assert finished_steps[0].told.startswith("aborted") and "too little money" in finished_steps[0].told
    assert all(check["ok"] for check in report.proof), "the final checks of the bank must still pass"
