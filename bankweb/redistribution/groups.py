"""Estimates within milliseconds, from a sample of traffic, whether a plan would be useful.

A plan is useful if the load is uneven, or if accounts form *groups* that trade mostly among themselves but
are spread over several clusters. Only the partitioner can tell for sure, but it needs seconds of CPU time:
too much for a page that polls.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Ids, Sample

PER_ACCOUNT_MAX: Final = 20
"""The estimate uses only the newest transactions: at most this many times the number of accounts."""
SAMPLE_PAIRS: Final = 20_000
"""Sample size: the number of random pairs of accounts that have a common partner."""
EXCESS_FACTOR: Final = 1.5
EXCESS_MARGIN: Final = 0.01
"""How far the share of sampled pairs that trade with each other must exceed chance to indicate groups.

It must be ``EXCESS_FACTOR`` times the chance level, and also ``EXCESS_MARGIN`` above it.
"""
SETTLED_PCT: Final = 25.0
"""Below this cross-cluster share, the groups are already together. The planner has the same threshold."""
IMBALANCE_MIN_PCT: Final = 5.0
"""If the busiest cluster is this far above the mean, the planner makes a plan just to balance the load."""
NO_GROUPS: Final = "accounts trade with all others alike, not in groups that a plan could bring together"
ALREADY_TOGETHER: Final = "accounts that trade with each other share a cluster already"
"""The two reasons that :func:`doubt` can return."""


def likely_refusal(sample: Sample, blocks: Ids, k: int) -> str:
    """Why a plan made from ``sample`` would probably be refused; "" if it would not.

    Args:
        sample: enough traffic for a plan.
        blocks: shape (vertices,), the cluster of each account, counted from 0.
        k: the number of clusters.
    """
    load = sample.load(blocks, k)
    # The imbalance that sampling noise alone can cause: two standard deviations, in percent.
    chance_pct = 200 * (k / max(int(load.sum()), 1)) ** 0.5
    imbalance_pct = 100 * (load.max() / max(float(load.mean()), 1.0) - 1)
    if imbalance_pct > IMBALANCE_MIN_PCT + chance_pct:
        return ""
    if not has_groups(sample, blocks, k):
        return NO_GROUPS
    return ALREADY_TOGETHER if sample.cross_shard_pct(blocks) < SETTLED_PCT else ""


def has_groups(sample: Sample, blocks: Ids, k: int) -> bool:
    """Whether two partners of an account trade with each other more often than by chance.

    The baseline keeps each account's transaction count with each cluster, but picks random partners there.
    So an account's preference for its own cluster does not count as a group.
    """
    import numpy as np

    # Where the accounts of each of the newest transactions begin, followed by the end of the last one.
    offsets = sample.start[-PER_ACCOUNT_MAX * sample.vertices - 1 :]
    payers, payees = sample.accounts[offsets[:-1]], sample.accounts[offsets[1:] - 1]
    # Edges in both directions, as parallel arrays: account `one[i]` traded with `other[i]`.
    one = np.concatenate((payers, payees)).astype(np.int64)
    other = np.concatenate((payees, payers)).astype(np.int64)
    if not len(one):
        return False
    order = np.argsort(one, kind="stable")
    one, other = one[order], other[order]
    first_edge, end_edge = _edge_ranges(one, sample.vertices)
    rng = np.random.default_rng(0)
    # Sample paths left - middle - right, and test whether left and right have traded with each other.
    sampled = rng.integers(0, len(one), SAMPLE_PAIRS)
    middle = one[sampled]
    left, right = other[sampled], other[rng.integers(first_edge[middle], end_edge[middle])]
    distinct = left != right
    left, right = left[distinct], right[distinct]
    if not len(left):
        return False
    # Encode each pair of accounts as one integer, so that a binary search can look it up.
    pairs = np.unique(one * sample.vertices + other)
    candidates = left * sample.vertices + right
    have_traded = pairs[np.minimum(np.searchsorted(pairs, candidates), len(pairs) - 1)] == candidates
    # The probability of such a trade if partners were random.
    trades_with_cluster = np.bincount(one * k + blocks[other], minlength=sample.vertices * k)
    trades_between_clusters = np.bincount(blocks[one] * k + blocks[other], minlength=k * k)
    left_cluster, right_cluster = blocks[left], blocks[right]
    product = trades_with_cluster[left * k + right_cluster] * trades_with_cluster[right * k + left_cluster]
    expected_trades = product / np.maximum(trades_between_clusters[left_cluster * k + right_cluster], 1)
    by_chance = float((1 - np.exp(-expected_trades)).mean())  # Poisson: at least one trade
    return float(have_traded.mean()) > max(EXCESS_FACTOR * by_chance, by_chance + EXCESS_MARGIN)


def _edge_ranges(sorted_accounts: Any, vertices: int) -> tuple[Any, Any]:
    """For each account, the index of its first edge and the index after its last edge."""
    import numpy as np

    ends = np.cumsum(np.bincount(sorted_accounts, minlength=vertices))
    return np.concatenate(([0], ends[:-1])), ends
