"""The quick estimate whether a plan is worth making says what the partitioner says."""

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
K = 3
RANGES = (np.arange(ACCOUNTS) * K // ACCOUNTS).astype(np.int32)


def drawn(kind: str, transactions: int, seed: int) -> tuple[Sample, Traffic]:
    traffic = Traffic(kind, ACCOUNTS, seed)
    found = traffic.transfers(transactions)
    return Sample(ACCOUNTS, found.start, found.accounts, np.zeros(ACCOUNTS, dtype=np.int64)), traffic


def few_in_each_cluster(transactions: int, seed: int) -> Sample:
    """As the site's own transfers: among twenty accounts of each cluster, a quarter of them across."""
    rng = np.random.default_rng(seed)
    payer, payee = rng.integers(0, K, transactions), rng.integers(0, 20, (2, transactions))
    other = np.where(rng.random(transactions) < 0.25, (payer + rng.integers(1, K, transactions)) % K, payer)
    ends = np.stack([payer, other]) * (ACCOUNTS // K) + payee
    ends = ends[:, ends[0] != ends[1]]
    flat = ends.T.ravel().astype(np.int32)
    return Sample(ACCOUNTS, np.arange(ends.shape[1] + 1) * 2, flat, np.zeros(ACCOUNTS, dtype=np.int64))


def planned(sample: Sample, current: NDArray[np.int32]) -> str:
    seen = window(ACCOUNTS, sample.start, sample.accounts)
    return planner.plan(seen, current, planner.Options(K)).status


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.long
def test_uniform_traffic_has_no_groups(seed: int) -> None:
    sample, _ = drawn("uniform", 8_000, seed)
    assert likely_refusal(sample, RANGES, K) == NO_GROUPS
    assert planned(sample, RANGES) == "refused"


@pytest.mark.parametrize("seed", [1, 2])
def test_the_sites_own_transfers_have_no_groups(seed: int) -> None:
    sample = few_in_each_cluster(820, seed)
    assert likely_refusal(sample, RANGES, K) == NO_GROUPS
    assert planned(sample, RANGES) == "refused"


@pytest.mark.parametrize("transactions", [6_500, 40_000])
def test_communities_over_all_clusters_are_worth_a_plan(transactions: int) -> None:
    sample, _ = drawn("planted", transactions, 1)
    assert likely_refusal(sample, RANGES, K) == ""
    assert planned(sample, RANGES) == "planned"


def test_communities_that_share_a_cluster_are_settled() -> None:
    sample, traffic = drawn("planted", 8_000, 1)
    together = (traffic.community % K).astype(np.int32)
    assert likely_refusal(sample, together, K) == ALREADY_TOGETHER
    assert planned(sample, together) == "refused"


@pytest.mark.long
def test_an_uneven_load_is_worth_a_plan_without_groups() -> None:
    sample, _ = drawn("uniform", 8_000, 1)
    crowded = np.where(np.arange(ACCOUNTS) < 2_000, 0, 1 + np.arange(ACCOUNTS) % 2).astype(np.int32)
    assert likely_refusal(sample, crowded, K) == ""
    assert planned(sample, crowded) == "planned"


def test_the_planner_has_the_same_bounds() -> None:
    from bankweb.redistribution.groups import IMBALANCE_MIN_PCT

    assert (SETTLED_PCT, IMBALANCE_MIN_PCT) == (planner.SETTLED_PCT, planner.LOAD_GAIN_MIN_POINTS)
