"""Transactions of three or more accounts: the planners measure km1 on them, whoever pays."""

import tracemalloc

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from consensus.redistribution.fill_drain import drained, filled
from consensus.redistribution.partitioner import plan_document
from consensus.redistribution.partitioner.groups import find_groups, ties_of
from consensus.redistribution.partitioner.move_list import explained
from consensus.redistribution.partitioner.nets import Gains, Nets
from consensus.redistribution.partitioner.planner import plan_of
from consensus.redistribution.partitioner.traffic import Sample
from consensus.redistribution.picture import Picture, grouping_of, verdict_of
from tests.redistribution.planted import PLANNERS, after, plan

ACCOUNTS, GROUP = 1_500, 10
RANGES = (np.arange(ACCOUNTS) * 3 // ACCOUNTS).astype(np.int32)
LOADS = {
    "a member pays three others": ["member"] * 4,
    "anybody pays three of one group": ["anybody", *["member"] * 3],
    "a firm pays three of one group": ["firm", *["member"] * 3],
    "a member pays another, and a fee": ["member", "member", "hub"],
    "a platform pays two of one group": ["hub", "member", "member"],
}


class Load:
    """Draws transactions whose accounts have the ``roles``. The members in one are all of one group."""

    def __init__(self, roles, seed=1):
        self._roles, self._rng = roles, np.random.default_rng(seed)
        firms, members = np.split(self._rng.permutation(ACCOUNTS), [30])
        self.groups = members.reshape(-1, GROUP)
        self._pools = {"anybody": np.arange(ACCOUNTS), "firm": firms, "hub": firms[:1], "tax": firms[1:2]}
        self.planted = RANGES.copy()
        self.planted[self.groups] = np.arange(len(self.groups))[:, None] % 3

    def draw(self, count=10 * ACCOUNTS):
        members = self._rng.permuted(self._rng.choice(self.groups, count), axis=1).T
        columns = [
            members[place] if role == "member" else self._rng.choice(self._pools[role], count)
            for place, role in enumerate(self._roles)
        ]
        return Sample.of(
            ACCOUNTS, (row for row in (np.column_stack(columns) + 1).tolist() if len(set(row)) == len(row))
        )


def km1_of(nets, part):
    return sum(len({part[account - 1] for account in net}) - 1 for net in nets)


@given(
    st.lists(st.lists(st.integers(1, 7), min_size=2, max_size=6), max_size=12),
    st.lists(st.integers(0, 63).map(lambda block: 63 - block % 3), min_size=14, max_size=14),
)
def test_gains_are_what_a_recount_of_km1_finds(transactions, blocks):
    part, target = np.array(blocks).reshape(2, 7)
    nets = Nets.of(Sample.of(7, transactions)).contracted(np.arange(7))
    gains, order = Gains(nets, part, np.zeros((7, 64), dtype=np.int64)), np.flatnonzero(part != target)
    here, there = nets.worth_in_turn(order, part, target)
    for vertex in order.tolist():
        before, worth = km1_of(transactions, gains.part), gains.worth[vertex]
        assert (worth[part[vertex]], worth[target[vertex]]) == (here[vertex], there[vertex])
        gains.move(vertex, target[vertex])
        assert before - km1_of(transactions, gains.part) == there[vertex] - here[vertex]
    assert gains.worth == nets.worth(target, 64).tolist() and nets.km1(target) == km1_of(transactions, target)


@pytest.mark.parametrize("size", [2, 3, 5, 16])
def test_a_net_of_any_size_ties_each_of_its_accounts_as_strongly_as_a_transfer(size):
    ties = ties_of(Nets.of(Sample.of(size, [range(1, size + 1)] * 1_000)))
    assert len(ties.tails) == size * (size - 1)
    assert np.bincount(ties.tails, ties.weights) == pytest.approx(1_000, rel=0.05)


@pytest.mark.long
@pytest.mark.parametrize("roles", [*LOADS.values(), ["member", "member", "hub", "tax"]], ids=" ".join)
def test_groups_are_found_whoever_pays(roles):
    load = Load(roles)
    found = find_groups(load.draw())[load.groups]
    assert (found == found[:, :1]).all() and len(set(found[:, 0]) - {-1}) >= 0.97 * len(load.groups)


@pytest.mark.long
@pytest.mark.parametrize("planner", PLANNERS)
@pytest.mark.parametrize("name", LOADS)
def test_a_plan_gains_what_the_planted_placement_gains_and_then_rests(planner, name):
    load = Load(LOADS[name])
    made, later = plan(planner, load.draw(), RANGES), load.draw()
    blocks = after(RANGES, made["moves"])
    now, planned, best = (later.km1(part).mean() for part in (RANGES, blocks, load.planted))
    assert now - planned >= 0.9 * (now - best)
    assert later.cross_shard_pct(blocks) == pytest.approx(made["predicted"]["cross_shard_pct"], abs=2.5)
    assert len(plan(planner, later, blocks)["moves"]) <= 30


@pytest.mark.long
@pytest.mark.parametrize("planner", PLANNERS)
def test_a_plan_is_made_if_nearly_all_nets_stay_cut_but_touch_fewer_clusters(planner):
    load = Load(["anybody"] * 4 + ["member"] * 5)
    blocks, later = after(RANGES, plan(planner, load.draw(), RANGES)["moves"]), load.draw()
    assert later.km1(blocks).mean() < later.km1(load.planted).mean() + 0.05 < later.km1(RANGES).mean() - 0.2


@pytest.mark.long
@pytest.mark.parametrize("planner", PLANNERS)
@pytest.mark.parametrize("roles", [["anybody"] * 4, ["anybody", "anybody", "hub"]], ids=" ".join)
def test_nets_without_groups_move_no_accounts_by_the_hundred(planner, roles):
    assert len(plan(planner, Load(roles).draw(), RANGES)["moves"]) < 100


def test_a_drained_account_joins_the_cluster_that_most_of_its_nets_touch():
    """Account 1 shares one net with three accounts of the second cluster, and two nets with the third."""
    sample = Sample.of(900, [[1, 301, 302, 303], [2, 1, 601], [3, 1, 602], *[[2, 601], [3, 602]] * 3])
    sample.reads[[400, 700]] = 1_000
    blocks, no_groups = (np.arange(900) // 300).astype(np.int32), np.full(900, -1)
    assert drained(sample, no_groups, blocks, 0, np.array([False, True, True]))[0] == 2


@pytest.mark.long
def test_a_fill_and_a_drain_keep_the_groups_whole_that_a_firm_pays():
    load = Load(LOADS["a firm pays three of one group"])
    sample = load.draw()
    for blocks in (
        filled(sample, find_groups(sample), load.planted, 3, np.ones(4, dtype=bool)),
        drained(sample, find_groups(sample), load.planted, 0, np.array([False, True, True])),
    ):
        assert (blocks != load.planted).mean() > 0.2
        assert (blocks[load.groups] == blocks[load.groups[:, :1]]).all()


@pytest.mark.long
@pytest.mark.parametrize("name", LOADS)
def test_the_map_sees_scattered_groups_although_their_nets_reach_outside(name):
    load = Load(LOADS[name])
    sample = load.draw()
    grouping = grouping_of(sample)
    verdicts = [verdict_of(sample, blocks, grouping) for blocks in (RANGES, load.planted)]
    assert verdicts == ["scattered", "together"]


@pytest.mark.long
def test_the_partners_of_large_nets_are_counted_without_holding_all_their_pairs(monkeypatch):
    monkeypatch.setattr(plan_document, "PAIRS_AT_ONCE", 20_000)
    rng = np.random.default_rng(0)
    sample = Sample.of(100, (rng.permutation(100)[:16] + 1 for _ in range(3_000)))
    current, target, order = np.zeros(100, dtype=np.int32), np.ones(100, dtype=np.int32), rng.permutation(100)
    made = plan_of(sample, current, explained(sample, current, target, order), 2)
    tracemalloc.start()
    try:
        listed, (_, peak) = (
            plan_document.partners(sample, current, target, made),
            tracemalloc.get_traced_memory(),
        )
    finally:
        tracemalloc.stop()
    assert peak < 8 * sample.count * 16 * 15
    for turn, (account, rows) in enumerate(zip(order, listed, strict=True)):
        assert (
            rows == [[*pair, pair[0] in order[:turn]] for pair in sample.partners(account, len(rows))] != []
        )


@pytest.mark.parametrize("name", ["a member pays another, and a fee", "a platform pays two of one group"])
def test_the_lens_shows_a_group_with_the_account_that_is_in_all_its_nets(name):
    load = Load(LOADS[name])
    sample = load.draw()
    lens = Picture(sample, RANGES, [1, 2, 3]).document()["lens"]
    shown = {account - 1 for net in lens for account in net["accounts"]}
    assert sorted(shown - {sample.uses().argmax()}) in np.sort(load.groups).tolist()
    sent = [each for each in sample.transactions() if all(account - 1 in shown for account in each)]
    assert sum(net["transactions"] for net in lens) == len(sent)
