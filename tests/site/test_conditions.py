"""Explaining why the throughput after a redistribution of accounts is far from the prediction.

The explanation uses the conditions that are recorded with each measurement: the workload that was running,
and how busy the machine was.
"""

from typing import Any

from bankweb.redistribution.planning.conditions import (
    ascribed_speedup,
    conditions,
    how_it_went,
    why_not_as_predicted,
)

LOAD = "communities, from the redistribution page"
"""The name of a workload."""
BEFORE = {"cross_shard_pct": 66.0, "throughput_tps": 287.0, "load": LOAD, "processes_per_cpu": 0.8}
PREDICTED = {"cross_shard_pct": 14.3, "throughput_tps": 579.0}


def explanation(not_moved: int = 0, **overrides: Any) -> str:
    """The explanation for an observed throughput far below the prediction.

    ``overrides`` replace observed values. ``not_moved`` counts the accounts of the plan that did not move.
    """
    metrics = {"cross_shard_pct": 15.0, "throughput_tps": 97.0, "load": LOAD, "processes_per_cpu": 0.9}
    return " ".join(why_not_as_predicted(BEFORE, PREDICTED, {**metrics, **overrides}, not_moved))


def test_no_explanation_if_throughput_is_near_the_prediction_or_unknown() -> None:
    assert explanation(throughput_tps=520.0) == ""
    assert why_not_as_predicted(BEFORE, PREDICTED, None, 0) == []
    assert why_not_as_predicted(BEFORE, {**PREDICTED, "throughput_tps": None}, BEFORE, 0) == []


def test_headline_has_the_result_and_the_prediction() -> None:
    before = {"cross_shard_pct": 66.0}

    def headline(share: float) -> str:
        return how_it_went(before, PREDICTED, {"cross_shard_pct": share})

    assert headline(15.0) == "Transfers across clusters went from 66\xa0% to 15\xa0%; the plan said 14\xa0%."
    assert how_it_went(before, PREDICTED, None) == how_it_went(before, PREDICTED, {"window": 0}) == ""


def test_only_a_gain_that_the_share_explains_is_ascribed_to_the_moves() -> None:
    def ascribed(tps: float, share: float = 15.0, load: str = LOAD) -> float | None:
        observed = {"cross_shard_pct": share, "throughput_tps": tps, "load": load}
        return ascribed_speedup(BEFORE, PREDICTED, observed)

    assert ascribed(574.0) == 2.0
    assert [ascribed(1_055.0), ascribed(290.0), ascribed(574.0, 66.0), ascribed(574.0, load="")] == [None] * 4


def test_each_cause_is_named_with_its_figures() -> None:
    assert "97 transactions a second were measured and 579 predicted" in explanation()
    assert "busy" not in explanation() and "had ended" not in explanation()
    assert "load average per CPU was 13.2, compared with 0.8 before the plan" in explanation(
        processes_per_cpu=13.2
    )
    assert f"The load “{LOAD}” had ended by then" in explanation(load="")
    assert (
        "The placement is not the cause: 15.0 % of the transactions cross clusters, 14.3 %" in explanation()
    )
    assert "40.0 % of the transactions cross clusters, not 14.3 % as predicted" in explanation(
        cross_shard_pct=40.0
    )
    assert "12 accounts of the plan did not move" in explanation(not_moved=12)
    assert "fixed rate" in explanation(throughput_tps=285.0) and "fixed rate" not in explanation()


def test_plans_of_earlier_releases_are_explained_without_conditions() -> None:
    before_without_conditions = {"cross_shard_pct": 66.0, "throughput_tps": 287.0}
    observed = {"cross_shard_pct": 15.0, "throughput_tps": 97.0}
    assert len(why_not_as_predicted(before_without_conditions, PREDICTED, observed, 0)) == 2


def test_conditions_are_recorded_without_a_load() -> None:
    current_conditions = conditions()
    assert current_conditions["load"] == "" and current_conditions["processes_per_cpu"] >= 0
