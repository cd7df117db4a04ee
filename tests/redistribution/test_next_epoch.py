"""The planner for one epoch, on generated traffic with hubs, newcomers and drift."""

import subprocess
import sys

import numpy as np
import pytest

from benchmarks.generated import generate
from consensus.redistribution.next_epoch.newcomers import UNPLACED, open_newcomers
from consensus.redistribution.next_epoch.planner import Options, plan_epoch
from consensus.redistribution.partitioner.idle import Room
from consensus.redistribution.partitioner.request import Limit
from consensus.redistribution.partitioner.traffic import Sample

VERTICES = 3_000


def sample(pairs):
    return Sample.of(VERTICES, (np.asarray(pairs).reshape(-1, 2) + 1).tolist())


def epochs_of(count, seed=0):
    return [sample(part) for part in np.split(generate(20_000, 750, seed), 5)[:count]]


def scattered(k=3):
    return np.random.default_rng(7).integers(k, size=VERTICES).astype(np.int32)


def test_the_prediction_holds_for_an_epoch_that_no_plan_has_seen():
    *past, following = epochs_of(3)
    plan = plan_epoch(past, scattered(), Options(3))
    predicted, measured = plan.prediction, following.figures(plan.owners, 3)
    assert predicted.low_pct <= measured["cross_shard_pct"] <= predicted.high_pct < 25
    assert predicted.unmoved_pct > 60 and 8 < predicted.unseen_pct < 12
    assert measured["load_imbalance_pct"] < 15
    saved_per_transfer = (predicted.unmoved_pct - predicted.cross_shard_pct) / 100
    assert predicted.paid_after == pytest.approx(len(plan.moved) / saved_per_transfer, rel=0.01)


def test_accounts_that_came_once_are_not_worth_a_move():
    past = epochs_of(2)
    plan = plan_epoch(past, scattered(), Options(3))
    assert len(plan.moved) > 400 and (sum(epoch.uses() for epoch in past)[plan.moved] > 1).all()


def test_a_seed_fixes_the_plan_and_a_higher_price_moves_fewer():
    past = epochs_of(1)
    first, again, dear = (plan_epoch(past, scattered(), Options(3, price=price)) for price in (1, 1, 15))
    assert (first.owners == again.owners).all() and first.prediction == again.prediction
    assert len(dear.moved) < len(first.moved) / 2


def test_traffic_among_strangers_is_predicted_as_such():
    owners = scattered()
    plan = plan_epoch([sample(np.arange(2_000))], owners, Options(3))
    assert plan.prediction.unseen_pct == 100 and plan.prediction.cross_shard_pct > 60
    assert plan.prediction.paid_after is None and not len(plan.moved)


@pytest.mark.parametrize("seed", range(5))
def test_traffic_without_structure_moves_nothing(seed):
    rng = np.random.default_rng(seed)
    past = [sample([rng.choice(521, 2, replace=False) for _ in range(1_000)]) for _ in range(2)]
    plan = plan_epoch(past, scattered(), Options(3))
    assert not len(plan.moved) and (plan.owners == scattered()).all()
    assert plan.prediction.cross_shard_pct == plan.prediction.unmoved_pct


def test_a_gain_in_load_alone_is_worth_moves():
    couples = sample(np.arange(3_000) % 60)
    plan = plan_epoch([couples], np.zeros(VERTICES, np.int32), Options(3))
    assert couples.cross_shard_pct(plan.owners) == 0
    assert couples.figures(plan.owners, 3)["load_imbalance_pct"] < 25


def test_one_epoch_after_a_complete_drift_the_old_traffic_is_forgotten():
    old, (new, following) = epochs_of(3), epochs_of(2, seed=1)
    owners = plan_epoch(old, scattered(), Options(3)).owners
    assert new.cross_shard_pct(owners) > 50
    assert following.cross_shard_pct(plan_epoch([*old, new], owners, Options(3)).owners) < 22


def test_limits_on_moves_accounts_and_locked_ones_hold():
    past, owners = epochs_of(1), scattered()
    assert 0 < len(plan_epoch(past, owners, Options(3, max_moves=50)).moved) <= 50
    room = Room(Sample.joined(past), owners, 3, Limit(0.01, is_set=True), locked=range(100))
    plan = plan_epoch(past, owners, Options(3), locked=range(100), room=room)
    assert plan.moved.min() >= 100
    assert np.bincount(plan.owners).max() <= max(1.01 * VERTICES / 3, np.bincount(owners).max())


def test_a_hub_that_fills_a_cluster_keeps_its_partners():
    payouts = sample([(0, 1 + row % 200) for row in range(2_000)])
    assert not len(plan_epoch([payouts] * 2, np.zeros(VERTICES, np.int32), Options(3)).moved)


@pytest.mark.parametrize("k", [1, 2, 64])
@pytest.mark.parametrize("rows", [0, 1, 5])
def test_thin_traffic_is_never_refused(k, rows):
    plan = plan_epoch([sample([(0, 1)] * rows)], scattered(k), Options(k, newcomers=True))
    assert 0 <= plan.prediction.low_pct <= plan.prediction.high_pct <= 100 and len(plan.moved) <= 1


def test_newcomers_open_beside_their_partner_or_in_the_least_loaded_block_or_the_next_with_room():
    owners = np.full(VERTICES, UNPLACED, np.int32)
    owners[0] = 2
    rows = sample([(1, 0), (2, 3), (0, 4)])
    opened, diverted = open_newcomers(rows, owners, [5, 1, 0])
    assert (opened[:6].tolist(), diverted) == ([2, 2, 1, 1, 2, UNPLACED], 0)
    opened, diverted = open_newcomers(rows, owners, [5, 1, 0], spare=[9, 9, 1])
    assert (opened[:5].tolist(), diverted) == ([2, 2, 1, 1, 0], 1)


def test_it_needs_no_compiler():
    code = "import sys, consensus.redistribution.next_epoch.planner; sys.exit('numba' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
