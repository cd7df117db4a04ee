"""Tests the planner, which proposes moves of accounts so that fewer transactions cross clusters.

A *window* is the sample of traffic that a plan is based on. In "planted" traffic, accounts trade mostly
within communities. ``part`` holds the cluster of each account.
"""

import numpy as np
import pytest

from consensus.benchmark.communities import Traffic
from consensus.redistribution.partitioner.hypergraph import hypergraph_of, limits
from consensus.redistribution.partitioner.planner import GAIN_MIN_POINTS, Options, Plan, plan
from consensus.redistribution.partitioner.request import TOO_THIN, coverage
from consensus.redistribution.partitioner.traffic import Sample

pytestmark = pytest.mark.long

ACCOUNTS = 900


def window(accounts, start, pins):
    return Sample(accounts, start, pins, np.zeros(accounts, dtype=np.int64))


def generate_window(kind: str, count: int, seed: int = 1) -> Sample:
    transfers = Traffic(kind, ACCOUNTS, seed).transfers(count)
    return window(ACCOUNTS, transfers.start, transfers.accounts)


def range_partition(k: int = 3) -> np.ndarray:
    """Assign the accounts to ``k`` clusters in equal, consecutive ranges."""
    return (np.arange(ACCOUNTS) * k // ACCOUNTS).astype(np.int32)


@pytest.fixture(scope="module")
def window_and_plan() -> tuple[Sample, Plan]:
    traffic = generate_window("planted", 9_000)
    return traffic, plan(traffic, range_partition(), Options(k=3))


def test_prediction_holds_on_traffic_that_the_planner_has_not_seen(
    window_and_plan: tuple[Sample, Plan],
) -> None:
    _traffic, new_plan = window_and_plan
    assert new_plan.status == "planned"
    assert new_plan.before.cross_shard_pct > 60
    generator = Traffic("planted", ACCOUNTS, 1)
    generator.transfers(9_000)  # skip the transfers that the plan is based on
    later_transfers = generator.transfers(9_000)
    part = range_partition()
    for move in new_plan.moves:
        part[move.account] = move.target
    observed_pct = window(ACCOUNTS, later_transfers.start, later_transfers.accounts).cross_shard_pct(part)
    assert abs(observed_pct - new_plan.predicted.cross_shard_pct) < 1.5
    assert observed_pct < 12


def test_moves_start_at_current_cluster_and_respect_both_limits(window_and_plan: tuple[Sample, Plan]) -> None:
    traffic, new_plan = window_and_plan
    part = range_partition()
    assert len({move.account for move in new_plan.moves}) == len(new_plan.moves)
    for move in new_plan.moves:
        assert part[move.account] == move.source != move.target
        part[move.account] = move.target
    assert new_plan.predicted.account_imbalance_pct <= 3.01
    assert new_plan.predicted.load_imbalance_pct <= 3.01
    graph = hypergraph_of(traffic)
    block_limits = limits(graph, k=3, epsilon=0.03, load_epsilon=0.03)
    for block in range(3):
        assert (graph.vertex_weight[part == block].sum(axis=0) <= block_limits).all()


def test_each_move_reports_what_it_saves(window_and_plan: tuple[Sample, Plan]) -> None:
    traffic, new_plan = window_and_plan
    part = range_partition()
    pairs = [traffic.accounts[start : start + 2] for start in range(0, len(traffic.accounts), 2)]
    for move in new_plan.moves[:40]:
        partner_clusters = [
            int(part[b if a == move.account else a]) for a, b in pairs if move.account in (a, b)
        ]
        # ``here`` and ``there`` count the transactions shared with the old and with the new cluster.
        assert (move.here, move.there) == (
            partner_clusters.count(move.source),
            partner_clusters.count(move.target),
        )
        assert move.saved == move.there - move.here
        assert move.load == len(partner_clusters)
        part[move.account] = move.target


def test_planned_order_of_moves_saves_more_at_halfway_than_account_order(
    window_and_plan: tuple[Sample, Plan],
) -> None:
    traffic, new_plan = window_and_plan
    half = len(new_plan.moves) // 2

    def cross_shard_pct_after(moves: list) -> float:
        part = range_partition()
        for move in moves:
            part[move.account] = move.target
        return traffic.cross_shard_pct(part)

    assert (
        cross_shard_pct_after(new_plan.moves[:half])
        < cross_shard_pct_after(sorted(new_plan.moves)[:half]) - 3
    )
    assert [row.moves for row in new_plan.table][-1] == len(new_plan.moves)
    assert new_plan.table[-1].cross_shard_pct == pytest.approx(
        cross_shard_pct_after(new_plan.moves), abs=0.001
    )


def test_the_same_window_gives_the_same_plan(window_and_plan: tuple[Sample, Plan]) -> None:
    traffic, new_plan = window_and_plan
    assert plan(traffic, range_partition(), Options(k=3)) == new_plan


def test_uniform_traffic_is_refused_for_lack_of_structure() -> None:
    new_plan = plan(generate_window("uniform", 5_000), range_partition(), Options(k=3))
    assert (new_plan.status, new_plan.moves) == ("refused", [])
    assert new_plan.reason.startswith("no structure")
    assert new_plan.before.cross_shard_pct - new_plan.predicted.cross_shard_pct < GAIN_MIN_POINTS


def test_too_small_window_is_refused_with_its_transaction_count() -> None:
    new_plan = plan(generate_window("planted", 500), range_partition(), Options(k=3))
    assert (new_plan.status, new_plan.moves) == ("refused", [])
    assert new_plan.reason.startswith("window too thin: 500 transactions over ")
    empty_window = window(ACCOUNTS, np.zeros(1, dtype=np.int64), np.zeros(0, dtype=np.int32))
    assert plan(empty_window, range_partition(), Options(k=3)).status == "refused"


def test_planner_refuses_as_too_thin_exactly_when_coverage_is_not_enough() -> None:
    """The site's pages use ``coverage`` to decide whether to offer a plan, so the planner must agree."""
    verdicts = set()
    for count in (1_200, 1_600, 1_800, 1_850, 2_500):
        traffic = generate_window("planted", count)
        is_enough = coverage(traffic.count, np.bincount(traffic.accounts, minlength=ACCOUNTS)).is_enough
        new_plan = plan(traffic, range_partition(), Options(k=3))
        assert new_plan.reason.startswith(TOO_THIN) is not is_enough, count
        verdicts.add(is_enough)
    assert verdicts == {True, False}


@pytest.mark.parametrize("accounts", [240, ACCOUNTS])
def test_barely_enough_coverage_yields_a_plan_for_planted_traffic(accounts: int) -> None:
    for seed in range(3):
        transfers = Traffic("planted", accounts, seed).transfers(int(2.1 * accounts))
        traffic = window(accounts, transfers.start, transfers.accounts)
        assert coverage(traffic.count, np.bincount(traffic.accounts, minlength=accounts)).is_enough
        new_plan = plan(traffic, (np.arange(accounts) * 3 // accounts).astype(np.int32), Options(k=3))
        assert new_plan.status == "planned", new_plan.reason
        assert new_plan.predicted.cross_shard_pct < new_plan.before.cross_shard_pct - 20


def test_few_busy_accounts_do_not_compensate_for_many_rarely_seen_ones() -> None:
    transactions_per_account = np.zeros(ACCOUNTS, dtype=np.int64)
    transactions_per_account[:8] = 200
    assert coverage(800, transactions_per_account).is_enough
    transactions_per_account[100:300] = 1
    sparse_coverage = coverage(900, transactions_per_account)
    assert (sparse_coverage.is_enough, sparse_coverage.needed) == (False, 2 * ACCOUNTS)


def test_move_budget_is_respected_and_a_larger_one_saves_more() -> None:
    traffic = generate_window("planted", 9_000)
    cross_shard_pcts = []
    for budget in (0, 100, 300):
        new_plan = plan(traffic, range_partition(), Options(k=3, max_moves=budget, load_epsilon=None))
        assert len(new_plan.moves) <= budget
        part = range_partition()
        for move in new_plan.moves:
            part[move.account] = move.target
        cross_shard_pcts.append(traffic.cross_shard_pct(part))
    assert cross_shard_pcts[0] > cross_shard_pcts[1] > cross_shard_pcts[2]


def test_locked_accounts_are_not_moved() -> None:
    locked = np.arange(ACCOUNTS) % 3 == 0
    new_plan = plan(generate_window("planted", 9_000), range_partition(), Options(k=3), locked=locked)
    assert new_plan.moves
    assert not any(locked[move.account] for move in new_plan.moves)


def test_a_bank_that_was_just_partitioned_is_left_alone(window_and_plan: tuple[Sample, Plan]) -> None:
    _traffic, new_plan = window_and_plan
    part = range_partition()
    for move in new_plan.moves:
        part[move.account] = move.target
    second_plan = plan(generate_window("planted", 9_000), part, Options(k=3, flat_only=True))
    assert second_plan.status == "refused"


def test_a_refusal_names_the_unseen_accounts_that_it_counts() -> None:
    uses = np.zeros(ACCOUNTS, dtype=np.int64)
    uses[:8] = 1
    assert "about 72 in all, with an estimated 28 accounts not seen yet;" in coverage(4, uses).refusal
