"""All three planners on banks in which few accounts trade, or all. ``planted.py`` has the cases."""

from dataclasses import replace

import numpy as np
import pytest

from consensus.redistribution.partitioner.groups import find_groups, newer_groups
from consensus.redistribution.partitioner.traffic import Sample
from tests.redistribution.planted import PLANNERS, Case, after, plan, sample_of

pytestmark = pytest.mark.long
each_planner = pytest.mark.parametrize("planner", PLANNERS)

CROWDED = Case(300, accounts=1_200)
"""All groups lie in the first cluster, so that idle accounts must make room in the others."""


def accounts_of(made):
    return np.array([move[0] for move in made["moves"]], dtype=np.int64)


def idle_moved(made, sample):
    accounts = accounts_of(made)
    return accounts[sample.uses()[accounts] == 0]


@each_planner
@pytest.mark.parametrize(
    "case", [Case(30), Case(30, "scattered"), Case(300), Case(900), *map(Case.drawn, range(6))], ids=str
)
def test_planted_groups_are_found(planner, case):
    assert not case.misses(planner)


@pytest.mark.parametrize("seed", [70_054, 70_078])
def test_planted_groups_are_found_if_the_trial_and_the_whole_window_show_different_ones(seed):
    """In the first case the trial shows none. In the second, the whole window joins two."""
    assert not Case.drawn(seed).misses("compiled")


@pytest.mark.deep
@each_planner
@pytest.mark.parametrize(
    "case", [Case(3_000), Case(9_000, size=30), Case(3_000, accounts=1_000_000)], ids=str
)
def test_planted_groups_are_found_in_large_cases(planner, case):
    assert case.is_judged and not case.misses(planner)


@each_planner
def test_idle_accounts_move_only_to_make_room_and_keep_pace_with_the_busy_ones(planner):
    sample, blocks = CROWDED.traffic(), CROWDED.current.copy()
    made = plan(planner, sample, blocks)
    for account, _, target, *_ in made["moves"]:
        blocks[account] = target
        assert np.bincount(blocks).max() <= 1.1 * 400 + 1
    sources = np.unique(CROWDED.current[idle_moved(made, sample)])
    assert sources.tolist() == [1, 2] and (np.bincount(blocks)[sources] == CROWDED.accounts_max).all()


@each_planner
def test_accounts_that_are_read_locked_or_grouped_earlier_do_not_make_room(planner):
    kind = np.arange(CROWDED.accounts) % 4
    sample = replace(CROWDED.traffic(), reads=(kind == 1).astype(np.int64))
    earlier = np.where(kind == 2, 0, -1).astype(np.int32)
    made = plan(planner, sample, CROWDED.current, locked=list(range(303, 1_200, 4)), groups=earlier)
    assert set(kind[idle_moved(made, sample)]) == {0}


@each_planner
@pytest.mark.parametrize("max_moves", [0, 60, 200])
def test_the_budget_counts_idle_accounts(planner, max_moves):
    made = plan(planner, CROWDED.traffic(), CROWDED.current, max_moves=max_moves)
    assert 0.7 * max_moves <= len(made["moves"]) <= max_moves
    assert np.bincount(after(CROWDED.current, made["moves"])).max() <= CROWDED.accounts_max


def test_no_idle_account_moves_for_a_thin_window():
    case = Case(300, "scattered", accounts=1_200)
    strangers = sample_of(1_200, np.setdiff1d(np.arange(1_200), np.concatenate(case.groups))[::2])
    sample = Sample.joined([strangers, case.traffic(1_200)])
    made = plan("forecast", sample, case.current)
    assert made["moves"] and not len(idle_moved(made, sample))


@each_planner
def test_chance_tears_no_group_unless_a_limit_is_set(planner):
    case = Case(30, inside=1.0, seed=1)
    sample = case.traffic()
    by_default, as_asked = (
        sample.figures(after(case.current, plan(planner, sample, case.current, **limit)["moves"]), 3)
        for limit in ({}, {"load_epsilon": 0.03})
    )
    assert by_default["cross_shard_pct"] == 0 and by_default["load_imbalance_pct"] > 5
    assert as_asked["load_imbalance_pct"] < 3.3


@each_planner
@pytest.mark.parametrize("case", [Case(30), CROWDED, Case(900, size=30, accounts=900)], ids=str)
def test_a_second_plan_moves_almost_nothing(planner, case):
    first = plan(planner, case.traffic(), case.current)["moves"]
    for turn in (0, 1):
        assert (
            len(plan(planner, case.traffic(turn=turn), after(case.current, first))["moves"])
            <= len(first) / 50
        )


@each_planner
@pytest.mark.parametrize("count", [2_500, 18_000])
def test_uniform_traffic_is_refused(planner, count):
    case = Case(900, size=900, accounts=900)
    made = plan(planner, case.traffic(count), case.current)
    assert made["reason"].startswith("no structure:") and not made["moves"]
    if planner != "forecast":  # the site words its refusals
        assert ("more traffic may show groups" in made["reason"]) is (count == 2_500)


@each_planner
@pytest.mark.parametrize("max_moves", [20, 50, 90])
def test_a_plan_that_its_budget_cuts_short_keeps_the_limit_on_accounts(planner, max_moves):
    case = Case(160, size=160, accounts=300)
    options = {"max_moves": max_moves, "epsilon": 0.001, "load_epsilon": None}
    made = plan(planner, case.traffic(), case.current, **options)
    assert np.bincount(after(case.current, made["moves"])).tolist() == [100, 100, 100]


@each_planner
def test_a_plan_without_a_move_is_refused(planner):
    """The newest transfers are even by chance, so that the trial seems to gain."""
    sample = sample_of(4, [(0, 1)] * 150 + [(0, 1), (2, 3)] * 75)
    made = plan(planner, sample, np.array([0, 0, 1, 1], dtype=np.int32), 2, locked=[0, 1, 2, 3])
    assert made["status"] == "refused"


def test_a_bank_of_one_cluster_has_nothing_to_gain():
    case = Case(30, k=1)
    assert plan("quick", case.traffic(), case.current, 1)["status"] == "refused"


@pytest.mark.parametrize("busy", [30, 300, 450])
def test_plans_come_to_rest_beside_two_populations_that_trade_in_turn(busy):
    """Each window has only one of them, so that the other is idle."""
    populations = Case(busy, accounts=900), Case(busy, "last", seed=1, accounts=900)
    blocks, groups, moves = populations[0].current, np.full(900, -1), []
    for turn in range(8):
        sample = populations[turn % 2].traffic(turn=turn)
        made = plan("forecast", sample, blocks, groups=groups.astype(np.int32))
        blocks, groups = after(blocks, made["moves"]), newer_groups(find_groups(sample), groups)
        moves.append(len(made["moves"]))
    assert sum(moves[4:]) == 0, moves
    assert all(population.later.cross_shard_pct(blocks) < 10 for population in populations)


@each_planner
def test_groups_stay_whole_if_refunds_double_the_noise_of_their_loads(planner):
    rng = np.random.default_rng(0)
    counts = (88, 91, 121)  # of 300 payments in groups that were drawn at random
    payments = rng.permutation(
        [rng.choice(10, 2, replace=False) + 10 * g for g in np.repeat(range(3), counts)]
    )
    sample, current = sample_of(9_000, np.c_[payments, payments[:, ::-1]]), Case(30).current
    figures = sample.figures(after(current, plan(planner, sample, current)["moves"]), 3)
    assert figures["cross_shard_pct"] == 0 and figures["load_imbalance_pct"] == pytest.approx(21)


@each_planner
@pytest.mark.parametrize("seed", range(3))
def test_three_groups_stay_whole_on_four_clusters(planner, seed):
    case = Case(30, k=4, inside=1.0, seed=seed)
    blocks = after(case.current, plan(planner, case.traffic(), case.current, 4)["moves"])
    figures = case.later.figures(blocks, 4)
    assert figures["cross_shard_pct"] == 0 and figures["load_imbalance_pct"] < 36
