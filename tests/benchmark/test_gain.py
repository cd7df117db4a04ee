"""The range of the ratio that a run with a redistribution gives."""

import random

import msgspec

from consensus.benchmark.explain import explain_result
from consensus.benchmark.gain import Gain, Phase, without_phases
from consensus.benchmark.metrics import RunMetrics


def gain_of(before: list[int], after: list[int]) -> Gain:
    """Each phase is a list of the successes in its tenths of a second. Slow moves lie between them."""

    def phase(began_s: float, bins: list[int]) -> Phase:
        return Phase(began_s, began_s + len(bins) / 10, sum(bins), 10 * sum(bins) / len(bins), 0.0, 0.0)

    gain = Gain(before=phase(0, before), after=phase(len(before) / 10 + 5, after))
    gain.compare({"bin_ms": 100, "succeeded": [*before, *[1] * 50, *after]})
    return gain


def test_a_steady_run_has_only_the_allowance_for_drift_and_an_unsteady_one_a_wider_range() -> None:
    steady = gain_of([100] * 83, [200] * 61)
    assert (steady.low, steady.ratio, steady.high) == (1.75, 2.0, 2.25)
    unsteady = gain_of([50] * 40 + [150] * 40, [200] * 80)
    assert unsteady.ratio == 2.0 and unsteady.low < 1.4 and unsteady.high > 2.6
    assert "no clear change" in gain_of([100] * 80, [105] * 80).headline


def test_the_range_holds_the_ratio_of_two_other_runs_on_a_machine_that_drifts() -> None:
    rng = random.Random(1)

    def run(rate: int) -> list[int]:
        """Its speed is off by 3 %, and wanders by a further 8 % within seconds."""
        level, wander, bins = rng.gauss(1, 0.03), rng.gauss(0, 0.08), []
        for _ in range(120):
            wander = 0.9 * wander + rng.gauss(0, 0.035)
            bins.append(round(rate * (level + wander)))
        return bins

    gains = [gain_of(run(300), run(660)) for _ in range(100)]
    assert sum(gain.low <= sum(run(660)) / sum(run(300)) <= gain.high for gain in gains) >= 85
    assert max(gain.high / gain.ratio for gain in gains) <= 1.2


def test_the_phases_blame_a_lack_of_money_only_if_nothing_else_has_failed() -> None:
    result = RunMetrics().report(1.0) | {"parameters": {}, "aborted": {"insufficient_funds": 3}}
    result["redistribute"] = msgspec.to_builtins(gain_of([100] * 80, [200] * 80))
    assert explain_result(result)[2].endswith("% aborted for lack of money.")
    assert explain_result(result | {"unknown": 1})[2].endswith("% not committed.")


def test_a_run_tells_of_a_fault_and_of_another_plan_but_not_of_its_own_phases() -> None:
    planning, fault = {"text": "planning"}, {"text": "node 1 down"}
    assert without_phases([planning, fault], redistributes=True) == [fault]
    assert without_phases([planning, fault], redistributes=False) == [planning, fault]
