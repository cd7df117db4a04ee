"""A plan names the method whose placement it uses, and its steps are that method's, on the plan's window."""

import numpy as np
import pytest

from consensus.benchmark.communities import Traffic
from consensus.redistribution.partitioner.groups import find_groups
from consensus.redistribution.partitioner.traffic import Sample
from tests.redistribution.planted import PLANNERS, Case, after, plan

pytestmark = [pytest.mark.long, pytest.mark.parametrize("planner", PLANNERS)]

ACCOUNTS = 900
RANGES = (np.arange(ACCOUNTS) * 3 // ACCOUNTS).astype(np.int32)
SEARCHES = {"compiled": "multilevel", "quick": "label propagation + FM", "forecast": "forecast + FM"}


def traffic_of(kind, count=6_000):
    drawn = Traffic(kind, ACCOUNTS, seed=1).transfers(count)
    return Sample(ACCOUNTS, drawn.start, drawn.accounts, np.zeros(ACCOUNTS, dtype=np.int64))


def recounted(planner, sample, current, **options):
    """Make a plan, replay its steps with a recount of every figure, and return its division."""
    made = plan(planner, sample, current, dots=list(range(len(current))), **options)
    division, blocks, nets = made["division"], current.tolist(), sample.transactions()

    def spans(values):
        return np.array([len({values[account - 1] for account in net}) for net in nets])

    def check_cut(step):
        assert step["km1"] == (spans(blocks) - 1).sum()
        assert step["cut_pct"] == pytest.approx(100 * (spans(blocks) > 1).mean(), abs=0.006)

    check_cut(division)
    vertex_of = {0: range(len(current))}
    for step in division["steps"]:
        if step["kind"] == "contract":
            own = [vertex if vertex >= 0 else -1 - dot for dot, vertex in enumerate(step["onto"])]
            vertex_of[step["level"]] = own
            assert step["vertices"] == len(set(step["onto"]) - {-1})
            assert step["nets"] == (spans(own) > 1).sum()
            continue
        for dot, block in step["moves"]:
            blocks[dot] = block
        assert step["moved"] == len({vertex_of[step["level"]][dot] for dot, _ in step["moves"]})
        assert len(set(zip(vertex_of[step["level"]], blocks, strict=True))) == len(
            set(vertex_of[step["level"]])
        )
        check_cut(step)
    assert blocks == after(current, made["moves"]).tolist()
    assert (made["method"], division["transactions"]) == (division["method"], sample.count)
    assert bool(division["why"]) == (len(division["candidates"]) > 1)
    return division


@pytest.mark.parametrize("kind", ["planted", "multi"])
def test_whole_groups_are_contracted_placed_and_refined(planner, kind):
    sample = traffic_of(kind)
    division = recounted(planner, sample, RANGES)
    assert [step["kind"] for step in division["steps"]] == ["contract", "place", "refine"]
    winner, *others = (candidate["method"] for candidate in division["candidates"])
    assert winner == division["method"] == "whole groups" and SEARCHES[planner] in others
    assert division["compared_on"] == ("window" if planner == "forecast" else "trial")
    on_the_map = find_groups(sample)
    onto = np.array(division["steps"][0]["onto"])[on_the_map >= 0]
    assert len(set(zip(onto, on_the_map[on_the_map >= 0], strict=True))) == len(set(onto)) == 30


def test_the_candidates_of_a_trial_are_tested_on_what_it_has_left_out(planner):
    """Each account trades within its ten, except that the newest 500 transfers are random."""
    rng = np.random.default_rng(1)
    tens = rng.permutation(ACCOUNTS).reshape(-1, 10) + 1
    known = [rng.choice(rng.choice(tens), 2, replace=False) for _ in range(12_000)]
    newest = [rng.choice(ACCOUNTS, 2, replace=False) + 1 for _ in range(500)]
    division = recounted(planner, Sample.of(ACCOUNTS, known + newest), RANGES)
    if division["compared_on"] == "trial":  # it leaves out 2,500, and two thirds of the random ones cross
        winner = division["candidates"][0]
        assert (winner["cut_pct"], winner["unseen_cut_pct"]) == (0, pytest.approx(13.3, abs=1.5))
    else:
        assert planner == "forecast" and all(one["unseen_cut_pct"] is None for one in division["candidates"])


def test_the_multilevel_search_can_be_forced(planner):
    division = recounted(planner, traffic_of("planted"), RANGES, multilevel=True)
    assert (division["method"], division["candidates"]) == (SEARCHES[planner], [])
    depth = max(step["level"] for step in division["steps"])
    assert depth and [(step["kind"], step["level"]) for step in division["steps"]][: 2 * depth + 2] == [
        *(("contract", level) for level in range(1, depth + 1)),
        ("place", depth),
        *(("refine", level) for level in range(depth, -1, -1)),
    ]


def test_hubs_are_not_divided_by_groups(planner):
    crowded = (np.arange(ACCOUNTS) % 10 // 4).astype(np.int32)
    division = recounted(planner, traffic_of("zipf", 9_000), crowded, load_epsilon=0.03)
    assert division["method"] != "whole groups"


@pytest.mark.parametrize("options", [{}, {"max_moves": 60}, {"locked": [0, 7]}], ids=str)
def test_the_steps_end_at_the_plan_if_idle_accounts_make_room(planner, options):
    case = Case(300, accounts=1_200)
    recounted(planner, case.traffic(), case.current, **options)
