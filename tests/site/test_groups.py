"""``likely_refusal`` quickly estimates whether a redistribution is useful. It must agree with the planner.

The estimate is the reason why the planner would refuse to make a plan, or "" if a plan is worth making.
"""

from __future__ import annotations

import numpy as np
import pytest
from numpy.typing import NDArray

from bankweb.redistribution.groups import ALREADY_TOGETHER, NO_GROUPS, SETTLED_PCT, likely_refusal
from consensus.benchmark.communities import Traffic
from consensus.redistribution.partitioner import planner
from consensus.redistribution.partitioner.traffic import Sample
from consensus.redistribution.partitioner.window import window

ACCOUNTS = 3_000
CLUSTERS = 3
RANGE_PLACEMENT = (np.arange(ACCOUNTS) * CLUSTERS // ACCOUNTS).astype(np.int32)
"""The cluster of each account, if every cluster owns one contiguous range of accounts."""


def generate_sample(kind: str, transactions: int, seed: int) -> tuple[Sample, Traffic]:
    """``kind`` is "uniform", or "planted" for communities: groups that trade mostly among themselves."""
    traffic = Traffic(kind, ACCOUNTS, seed)
    transfers = traffic.transfers(transactions)
    return Sample(ACCOUNTS, transfers.start, transfers.accounts, np.zeros(ACCOUNTS, dtype=np.int64)), traffic


def ambient_sample(transactions: int, seed: int) -> Sample:
    """A sample like the ambient traffic: the transfers that the site generates itself.

    They use twenty accounts of each cluster, and a quarter of the transfers cross clusters.
    """
    rng = np.random.default_rng(seed)
    payer_clusters = rng.integers(0, CLUSTERS, transactions)
    account_offsets = rng.integers(0, 20, (2, transactions))
    receiver_clusters = np.where(
        rng.random(transactions) < 0.25,
        (payer_clusters + rng.integers(1, CLUSTERS, transactions)) % CLUSTERS,
        payer_clusters,
    )
    # One column per transfer: the payer in row 0, the receiver in row 1.
    account_pairs = np.stack([payer_clusters, receiver_clusters]) * (ACCOUNTS // CLUSTERS) + account_offsets
    account_pairs = account_pairs[:, account_pairs[0] != account_pairs[1]]
    flat_accounts = account_pairs.T.ravel().astype(np.int32)
    transfer_starts = np.arange(account_pairs.shape[1] + 1) * 2  # indexes into flat_accounts
    return Sample(ACCOUNTS, transfer_starts, flat_accounts, np.zeros(ACCOUNTS, dtype=np.int64))


def planner_status(sample: Sample, placement: NDArray[np.int32]) -> str:
    traffic_window = window(ACCOUNTS, sample.start, sample.accounts)
    return planner.plan(traffic_window, placement, planner.Options(CLUSTERS)).status


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.long
def test_uniform_traffic_has_no_groups(seed: int) -> None:
    sample, _ = generate_sample("uniform", 8_000, seed)
    assert likely_refusal(sample, RANGE_PLACEMENT, CLUSTERS) == NO_GROUPS
    assert planner_status(sample, RANGE_PLACEMENT) == "refused"


@pytest.mark.parametrize("seed", [1, 2])
def test_ambient_traffic_has_no_groups(seed: int) -> None:
    sample = ambient_sample(820, seed)
    assert likely_refusal(sample, RANGE_PLACEMENT, CLUSTERS) == NO_GROUPS
    assert planner_status(sample, RANGE_PLACEMENT) == "refused"


@pytest.mark.parametrize("transactions", [6_500, 40_000])
def test_communities_spread_over_all_clusters_are_worth_a_plan(transactions: int) -> None:
    sample, _ = generate_sample("planted", transactions, 1)
    assert likely_refusal(sample, RANGE_PLACEMENT, CLUSTERS) == ""
    assert planner_status(sample, RANGE_PLACEMENT) == "planned"


def test_communities_that_each_lie_in_one_cluster_need_no_plan() -> None:
    sample, traffic = generate_sample("planted", 8_000, 1)
    placement_by_community = (traffic.community % CLUSTERS).astype(np.int32)
    assert likely_refusal(sample, placement_by_community, CLUSTERS) == ALREADY_TOGETHER
    assert planner_status(sample, placement_by_community) == "refused"


@pytest.mark.long
def test_uneven_load_is_worth_a_plan_even_without_groups() -> None:
    sample, _ = generate_sample("uniform", 8_000, 1)
    # Cluster 0 owns two thirds of the accounts. The other two clusters share the rest.
    uneven_placement = np.where(np.arange(ACCOUNTS) < 2_000, 0, 1 + np.arange(ACCOUNTS) % 2).astype(np.int32)
    assert likely_refusal(sample, uneven_placement, CLUSTERS) == ""
    assert planner_status(sample, uneven_placement) == "planned"


def test_estimate_and_planner_use_the_same_thresholds() -> None:
    from bankweb.redistribution.groups import IMBALANCE_MIN_PCT

    assert (SETTLED_PCT, IMBALANCE_MIN_PCT) == (planner.SETTLED_PCT, planner.LOAD_GAIN_MIN_POINTS)
