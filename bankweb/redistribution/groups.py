"""Estimates within milliseconds, from a sample of traffic, whether a redistribution plan would be useful.

A plan moves accounts between clusters. It is useful if the clusters' load is uneven. It is also useful if
accounts form *groups* that trade mostly among themselves but are spread over several clusters.

Only the partitioner can decide this for certain. It needs seconds of CPU time, which is too much for a page
that polls.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Ids, Sample

TRANSACTIONS_PER_ACCOUNT_MAX: Final = 20
"""The estimate uses only the newest transactions: at most this many times the number of accounts."""
SAMPLE_PAIRS: Final = 20_000
"""How many random pairs of accounts are tested. The two accounts of a pair have a common trading partner."""
EXCESS_FACTOR: Final = 1.5
EXCESS_MARGIN: Final = 0.01
"""Accounts form groups if clearly more of the tested pairs trade with each other than chance would explain.

The share of such pairs must exceed both ``chance * EXCESS_FACTOR`` and ``chance + EXCESS_MARGIN``.
"""
SETTLED_PCT: Final = 25.0
"""Below this cross-cluster share, the groups are already together. The planner has the same threshold."""
IMBALANCE_MIN_PCT: Final = 5.0
"""If the busiest cluster is this far above the mean, the planner makes a plan just to balance the load."""
NO_GROUPS: Final = "accounts trade with all others alike, not in groups that a plan could bring together"
ALREADY_TOGETHER: Final = "accounts that trade with each other share a cluster already"
"""The two reasons that :func:`likely_refusal` can return."""


def likely_refusal(sample: Sample, blocks: Ids, k: int) -> str:
    """Why a plan made from ``sample`` would probably be refused; "" if it would not.

    Args:
        sample: recent transactions, enough for a plan. ``sample.vertices`` is the number of accounts.
        blocks: for each account, the index of its cluster, counted from 0.
        k: the number of clusters.
    """
    cluster_loads = sample.load(blocks, k)
    # The imbalance that sampling noise alone can cause: two standard deviations, in percent.
    noise_pct = 200 * (k / max(int(cluster_loads.sum()), 1)) ** 0.5
    imbalance_pct = 100 * (cluster_loads.max() / max(float(cluster_loads.mean()), 1.0) - 1)
    if imbalance_pct > IMBALANCE_MIN_PCT + noise_pct:
        return ""
    if not has_groups(sample, blocks, k):
        return NO_GROUPS
    return ALREADY_TOGETHER if sample.cross_shard_pct(blocks) < SETTLED_PCT else ""


def has_groups(sample: Sample, blocks: Ids, k: int) -> bool:
    """Whether two partners of an account trade with each other more often than by chance.

    "By chance" means that each account trades with each cluster as often as it really did, but with random
    partners in that cluster. So an account's preference for its own cluster does not count as a group.
    The arguments are those of :func:`likely_refusal`.
    """
    import numpy as np

    # Transaction i has the accounts sample.accounts[offsets[i]:offsets[i + 1]]. Keep only the newest ones.
    offsets = sample.start[-TRANSACTIONS_PER_ACCOUNT_MAX * sample.vertices - 1 :]
    payers, payees = sample.accounts[offsets[:-1]], sample.accounts[offsets[1:] - 1]
    # Edges in both directions, as parallel arrays: account `edge_from[i]` traded with `edge_to[i]`.
    edge_from = np.concatenate((payers, payees)).astype(np.int64)
    edge_to = np.concatenate((payees, payers)).astype(np.int64)
    if not len(edge_from):
        return False
    order = np.argsort(edge_from, kind="stable")
    edge_from, edge_to = edge_from[order], edge_to[order]
    first_edge, end_edge = _edge_ranges(edge_from, sample.vertices)
    rng = np.random.default_rng(0)
    # Sample paths left - middle - right, and test whether left and right have traded with each other.
    sampled_edges = rng.integers(0, len(edge_from), SAMPLE_PAIRS)
    middle = edge_from[sampled_edges]
    left = edge_to[sampled_edges]
    right = edge_to[rng.integers(first_edge[middle], end_edge[middle])]
    are_distinct = left != right
    left, right = left[are_distinct], right[are_distinct]
    if not len(left):
        return False
    # Encode each pair of accounts as one integer, so that a binary search can look it up.
    trading_pairs = np.unique(edge_from * sample.vertices + edge_to)
    tested_pairs = left * sample.vertices + right
    positions = np.minimum(np.searchsorted(trading_pairs, tested_pairs), len(trading_pairs) - 1)
    have_traded = trading_pairs[positions] == tested_pairs
    # Compute the probability that left and right would have traded if partners were random. The two arrays
    # are flattened tables, indexed by (account, cluster) and by (cluster, cluster).
    trades_with_cluster = np.bincount(edge_from * k + blocks[edge_to], minlength=sample.vertices * k)
    trades_between_clusters = np.bincount(blocks[edge_from] * k + blocks[edge_to], minlength=k * k)
    left_cluster, right_cluster = blocks[left], blocks[right]
    left_trades = trades_with_cluster[left * k + right_cluster]
    right_trades = trades_with_cluster[right * k + left_cluster]
    cluster_trades = np.maximum(trades_between_clusters[left_cluster * k + right_cluster], 1)
    expected_trades = left_trades * right_trades / cluster_trades
    chance_share = float((1 - np.exp(-expected_trades)).mean())  # Poisson: at least one trade
    return float(have_traded.mean()) > max(EXCESS_FACTOR * chance_share, chance_share + EXCESS_MARGIN)


def _edge_ranges(sorted_accounts: Any, vertices: int) -> tuple[Any, Any]:
    """For each account, the index of its first edge and the index after its last edge."""
    import numpy as np

    ends = np.cumsum(np.bincount(sorted_accounts, minlength=vertices))
    return np.concatenate(([0], ends[:-1])), ends
