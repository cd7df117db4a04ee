"""A throughput that is far from the predicted one is explained by what was recorded with both."""

from __future__ import annotations

from typing import Any

from bankweb.redistribution.conditions import conditions, why_not_as_predicted

LOAD = "communities, from the redistribution page"
BEFORE = {"cross_shard_pct": 66.0, "throughput_tps": 287.0, "load": LOAD, "processes_per_cpu": 0.8}
PREDICTED = {"cross_shard_pct": 14.3, "throughput_tps": 579.0}


def told(left: int = 0, **observed: Any) -> str:
    figures = {"cross_shard_pct": 15.0, "throughput_tps": 97.0, "load": LOAD, "processes_per_cpu": 0.9}
    return " ".join(why_not_as_predicted(BEFORE, PREDICTED, {**figures, **observed}, left))


def test_a_throughput_near_the_prediction_needs_no_words() -> None:
    assert told(throughput_tps=520.0) == ""
    assert why_not_as_predicted(BEFORE, PREDICTED, None, 0) == []
    assert why_not_as_predicted(BEFORE, {**PREDICTED, "throughput_tps": None}, BEFORE, 0) == []


def test_each_cause_is_named_with_its_figures() -> None:
    assert "97 transactions a second were measured and 579 predicted" in told()
    assert "busy" not in told() and "had ended" not in told()
    assert "load average per CPU was 13.2, compared with 0.8 before the plan" in told(processes_per_cpu=13.2)
    assert f"The load “{LOAD}” had ended by then" in told(load="")
    assert "The placement is not the cause: 15.0 % of the transactions cross clusters, 14.3 %" in told()
    assert "40.0 % of the transactions cross clusters, not 14.3 % as predicted" in told(cross_shard_pct=40.0)
    assert "12 accounts of the plan did not move" in told(left=12)


def test_plans_of_earlier_releases_have_no_conditions() -> None:
    old = {"cross_shard_pct": 66.0, "throughput_tps": 287.0}
    observed = {"cross_shard_pct": 15.0, "throughput_tps": 97.0}
    assert len(why_not_as_predicted(old, PREDICTED, observed, 0)) == 2


def test_conditions_are_recorded_without_a_load() -> None:
    found = conditions()
    assert found["load"] == "" and found["processes_per_cpu"] >= 0
