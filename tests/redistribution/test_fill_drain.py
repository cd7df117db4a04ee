"""The placements that fill a cluster and drain one."""

import numpy as np
import pytest

from consensus.benchmark.communities import Traffic
from consensus.redistribution.fill_drain import drained, filled
from consensus.redistribution.partitioner import quick
from consensus.redistribution.partitioner.groups import find_groups
from consensus.redistribution.partitioner.planner import Options
from consensus.redistribution.partitioner.traffic import Sample

ALL_OPEN = np.ones(4, dtype=bool)
FIRST_CLOSED = np.array([False, True, True])


def draw(traffic, count):
    drawn = traffic.transfers(count)
    return Sample(traffic.accounts, drawn.start, drawn.accounts, np.zeros(traffic.accounts, dtype=np.int64))


def thirds(accounts):
    return (np.arange(accounts) * 3 // accounts).astype(np.int32)


def no_groups(accounts):
    return np.full(accounts, -1)


@pytest.fixture(scope="module")
def redistributed():
    """The default bank after a plan from the fewest trial transfers: those, its placement, and new ones."""
    traffic = Traffic("planted", 9_000, 1)
    sample, blocks = draw(traffic, 29_250), thirds(9_000)
    for move in quick.plan(sample, blocks, Options(3), np.zeros(0, dtype=np.int64)).moves:
        blocks[move.account] = move.target
    return sample, blocks, draw(traffic, 30_000)


@pytest.mark.long
@pytest.mark.parametrize("has_traffic", [True, False], ids=["traffic", "only groups"])
def test_default_bank_keeps_its_groups_together(redistributed, has_traffic):
    sample, current, later = redistributed
    groups = find_groups(sample)
    sample = sample if has_traffic else Sample.of(9_000, [])

    grown = filled(sample, groups, current, 3, ALL_OPEN)
    assert set(grown[grown != current]) == {3}
    assert 0.2 <= (grown == 3).mean() <= 0.3
    assert later.cross_shard_pct(grown) <= 10

    shrunk = drained(sample, groups, current, 0, FIRST_CLOSED)
    assert ((shrunk != current) == (current == 0)).all()
    assert later.cross_shard_pct(shrunk) <= 10
    assert np.bincount(shrunk).max() <= 1.03 * 4_500


def test_without_traffic_the_counts_are_evened_out():
    nothing, current = Sample.of(100, []), np.repeat([0, 1, 2], [30, 50, 20]).astype(np.int32)
    assert np.bincount(drained(nothing, no_groups(100), current, 0, FIRST_CLOSED)).tolist() == [0, 50, 50]
    assert sorted(np.bincount(filled(nothing, no_groups(100), current, 3, ALL_OPEN))) == [20, 25, 27, 28]


def test_an_account_joins_its_partner():
    sample = Sample.of(90, [[1, 90], [2, 31], [3, 89], [3, 88], [3, 32]])
    assert drained(sample, no_groups(90), thirds(90), 0, FIRST_CLOSED)[:3].tolist() == [2, 1, 2]


def test_partners_of_a_hub_do_not_overfill_its_cluster():
    sample = Sample.of(900, [[account, 900] for account in range(1, 301)])
    sizes = np.bincount(drained(sample, no_groups(900), thirds(900), 0, FIRST_CLOSED))
    assert sizes[0] == 0 and sizes.max() <= 1.03 * 450


def test_busy_accounts_are_spread_although_their_partners_are_in_one_cluster():
    sample = Sample.of(900, [[account, 600 + account] for account in range(1, 41)] * 50)
    target = drained(sample, no_groups(900), thirds(900), 0, FIRST_CLOSED)
    assert sample.figures(target - 1, 2)["load_imbalance_pct"] <= 3


def test_a_group_that_fits_nowhere_is_divided():
    nothing, groups = Sample.of(900, []), thirds(900).astype(np.int64)
    assert np.bincount(drained(nothing, groups, thirds(900), 0, FIRST_CLOSED)).tolist() == [0, 450, 450]
    assert np.bincount(filled(nothing, groups, thirds(900), 3, ALL_OPEN)).tolist() == [225] * 4


def test_filled_cluster_gets_its_share_of_the_load_in_a_mostly_idle_bank():
    pairs = [[first, first + 1] for start in (1, 301, 601) for first in range(start, start + 40, 2)]
    sample, groups = Sample.of(900, pairs * 3), no_groups(900)
    for number, pair in enumerate(pairs):
        groups[np.array(pair) - 1] = number
    figures = sample.figures(filled(sample, groups, thirds(900), 3, ALL_OPEN), 4)
    assert (
        figures["cross_shard_pct"] == figures["load_imbalance_pct"] == figures["account_imbalance_pct"] == 0
    )


def test_fill_takes_nothing_from_a_closed_cluster_and_nothing_for_a_full_one():
    nothing, current = Sample.of(90, []), thirds(90)
    assert (filled(nothing, no_groups(90), current, 2, ALL_OPEN[:3]) == current).all()
    current[60:80] = 1
    target = filled(nothing, no_groups(90), current, 2, FIRST_CLOSED)
    assert (target[:30] == 0).all() and (target == 2).sum() > 10
