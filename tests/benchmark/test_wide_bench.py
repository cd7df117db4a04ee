"""``make bench-wide`` judges a feature by its job, and all its rows still run."""

from __future__ import annotations

import pytest

from benchmarks import features, wide
from benchmarks.swept_bank import Cost
from consensus.cli.bench.harness import Row


def test_only_a_job_that_grows_may_cost_ten_times_as_much() -> None:
    def costs(ms: float) -> wide.Costs:
        return {"a page": (Cost(ms, 0), False), "an audit": (Cost(ms, 0), True)}

    rows = [Row("", [figure]) for figure in wide.figures({"usual": costs(3), "ten times": costs(30)})]
    assert [(row.name, row.value, row.met) for row in rows] == [("a page", 10, False), ("an audit", 10, True)]


@pytest.mark.process
@pytest.mark.deep
@pytest.mark.timeout(900)
def test_every_feature_is_measured() -> None:
    costs = wide.costs(list(features.GROUPS), scale=1, seconds=0)
    assert {features.START, "url.balance(1)", "draining the first"} < costs.keys()
    assert all(cost.wall_ms > 0 for cost, _ in costs.values())
