"""Tests the subprocess that makes redistribution plans.

It must make the same plan as a direct call of the planner, and print its progress events before the plan.
The data that it adds for display must be limited in size.
"""

from dataclasses import replace
from functools import cache
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import numpy as np
import pytest

from consensus.protocol.topology_file import generate
from consensus.redistribution import plans
from consensus.redistribution.partitioner import planning
from consensus.redistribution.partitioner.plan_document import CURVE_POINTS, PARTNERS_SHOWN
from consensus.redistribution.partitioner.planner import Options, plan
from consensus.redistribution.partitioner.request import Request
from consensus.redistribution.partitioner.traffic import Sample

pytestmark = pytest.mark.long

ACCOUNTS = 120


@cache
def scattered_groups() -> tuple[Sample, Any]:
    """Return a traffic sample and the current block (cluster) of each account.

    The accounts trade within groups of four, whose members are scattered at random over three blocks.
    """
    rng = np.random.default_rng(5)
    groups = rng.permutation(ACCOUNTS).reshape(-1, 4)
    pairs = np.array([rng.choice(groups[rng.integers(len(groups))], 2, replace=False) for _ in range(6_000)])
    start = np.arange(len(pairs) + 1) * 2
    sample = Sample(ACCOUNTS, start, pairs.reshape(-1).astype(np.int32), np.zeros(ACCOUNTS, dtype=np.int64))
    return sample, np.repeat(np.arange(3, dtype=np.int32), ACCOUNTS // 3)


async def test_subprocess_makes_the_same_plan_as_the_planner() -> None:
    sample, current_blocks = scattered_groups()
    request = Request(sample, current_blocks, 3, seed=7)
    plan_document, events = await plans._run_partitioner(plans._PLANNING, request)
    assert {event["k"] for event in events} >= {"hg.moves", "hg.quality"}
    assert msgspec.json.decode(msgspec.json.encode([plan_document, events])) == [plan_document, events]
    expected = plan(sample, current_blocks, Options(k=3, seed=7))
    assert (plan_document["id"], plan_document["status"]) == (expected.id, "planned")
    assert plan_document["moves"] == [list(move) for move in expected.moves]
    assert plan_document["predicted"]["cross_shard_pct"] < 10 < plan_document["before"]["cross_shard_pct"]


@pytest.mark.parametrize("accounts", [9_000, 1_000_000])
async def test_idle_accounts_do_not_decide_the_method(monkeypatch: pytest.MonkeyPatch, accounts: int) -> None:
    run = AsyncMock(
        return_value=({"moves": [], "snapshot": {"vertices": []}, "partners": [], "division": None}, [])
    )
    monkeypatch.setattr(plans, "_run_partitioner", run)
    monkeypatch.setattr(plans, "is_warm", AsyncMock(return_value=True))
    await plans.make_plan(Sample.of(accounts, [[1, 2]]), plans.Placement(generate(accounts=accounts)), {})
    assert run.call_args.args[1].quick is False


def test_snapshot_is_limited_in_size_and_includes_moved_accounts(monkeypatch: Any) -> None:
    monkeypatch.setattr("consensus.redistribution.partitioner.plan_document.VERTICES_SHOWN", 20)
    monkeypatch.setattr("consensus.redistribution.partitioner.plan_document.NETS_SHOWN", 15)
    sample, current_blocks = scattered_groups()
    events: list[dict[str, Any]] = []
    plan_document = planning.answer(Request(sample, current_blocks, 3), events.append)
    snapshot = plan_document["snapshot"]
    assert len(snapshot["vertices"]) == 20 and 0 < len(snapshot["nets"]) <= 15
    # Both a move and a row of vertices begin with the account.
    assert {move[0] for move in plan_document["moves"][:10]} <= {row[0] for row in snapshot["vertices"]}
    for _weight, *pins in snapshot["nets"]:
        assert len(pins) > 1 and all(0 <= pin < 20 for pin in pins)
    assert snapshot["vertices_total"] == ACCOUNTS


def test_cost_curve_runs_from_current_to_predicted_figures() -> None:
    sample, current_blocks = scattered_groups()
    reads = np.arange(ACCOUNTS, dtype=np.int64)
    plan_document = planning.answer(
        Request(replace(sample, reads=reads), current_blocks, 3), lambda event: None
    )
    # Each row of the curve is (moves done, cost km1, load imbalance, account imbalance).
    curve = plan_document["course"]
    move_counts = [row[0] for row in curve]
    assert move_counts == sorted(set(move_counts)) and 2 < len(move_counts) <= CURVE_POINTS + 1
    for row, move_count, figures_key in (
        (curve[0], 0, "before"),
        (curve[-1], len(plan_document["moves"]), "predicted"),
    ):
        assert row[0] == move_count
        assert row[2:] == [
            plan_document[figures_key]["load_imbalance_pct"],
            plan_document[figures_key]["account_imbalance_pct"],
        ]
    km1_by_move_count = {row[0]: row[1] for row in curve}
    table_rows = [row for row in plan_document["table"] if row["moves"] in km1_by_move_count]
    assert len(table_rows) > 2 and all(km1_by_move_count[row["moves"]] == row["km1"] for row in table_rows)


async def test_invalid_request_is_reported_as_an_error() -> None:
    with pytest.raises(plans.PlanError, match="max_moves"):
        await plans.make_plan(
            scattered_groups()[0],
            plans.Placement(generate(accounts=ACCOUNTS)),
            {"max_moves": -1, "quick": False},
        )


def test_partners_of_a_move_reflect_all_earlier_moves() -> None:
    sample, current_blocks = scattered_groups()
    plan_document = planning.answer(Request(sample, current_blocks, 3), lambda event: None)
    assert len(plan_document["partners"]) == len(plan_document["moves"])
    part = current_blocks.copy()
    for (account, source, target, *_), partners in zip(
        plan_document["moves"], plan_document["partners"], strict=True
    ):
        assert part[account] == source
        assert 0 < len(partners) <= PARTNERS_SHOWN
        weights = [weight for _, weight, _ in partners]
        assert weights == sorted(weights, reverse=True)
        assert all(part[partner] == block for partner, _, block in partners)
        part[account] = target


def test_trial_events_are_flagged_and_come_first() -> None:
    """Before it makes the real plan, the planner makes a trial plan from a part of the traffic."""
    sample, current_blocks = scattered_groups()
    events: list[dict[str, Any]] = []
    planning.answer(Request(sample, current_blocks, 3), events.append)
    trial_flags = [event.get("trial", False) for event in events]
    assert trial_flags == sorted(trial_flags, reverse=True), "the trial comes first"
    assert True in trial_flags and False in trial_flags
