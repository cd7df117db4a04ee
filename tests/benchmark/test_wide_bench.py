"""``make bench-wide`` judges a feature by its job, and all its rows still run."""

import asyncio
import os
import subprocess

import pytest

from benchmarks import features, wide
from benchmarks.processor import Processes
from benchmarks.swept_bank import Cost
from consensus.cli.bench.harness import Row


def test_only_a_job_that_grows_may_cost_ten_times_as_much() -> None:
    def costs(ms: float) -> wide.Costs:
        return {"a page": (Cost(ms, 0, 0), False), "an audit": (Cost(ms, 0, 0), True)}

    rows = [Row("", [figure]) for figure in wide.figures({"usual": costs(3), "ten times": costs(30)})]
    assert [(row.name, row.value, row.met) for row in rows] == [("a page", 10, False), ("an audit", 10, True)]


def test_a_personal_token_and_old_keys_are_judged_against_a_plain_transfer() -> None:
    site_ms = {features.KEYED: 2.0, features.PERSONAL: 2.5, features.AGED: 2.5}
    costs = {name: (Cost(9, ms, 0), False) for name, ms in site_ms.items()}
    rows = [Row("", [figure]) for figure in wide.figures({"usual": costs, "ten times": costs})]
    assert [(row.target, row.met) for row in rows if row.value == 1.25] == [(1.3, True), (1.2, False)]


def test_a_child_that_nobody_has_waited_for_can_be_measured() -> None:
    with subprocess.Popen(["true"]) as child:
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        assert Processes.from_process_tree(os.getpid()).others().seconds > 0


@pytest.mark.process
@pytest.mark.deep
@pytest.mark.timeout(900)
async def test_every_feature_is_measured() -> None:
    costs = await asyncio.to_thread(wide.costs, list(features.GROUPS), scale=1, seconds=0)
    assert {features.START, "url.balance(1)", "draining the first"} < costs.keys()
    assert all(cost.wall_ms > 0 for cost, _ in costs.values())
