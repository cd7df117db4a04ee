"""Finds a placement of accounts for a fixed list of transactions, such as a test set.

The regular planner (:mod:`consensus.redistribution.partitioner.planner`) predicts future traffic from a
sample, and refuses a sample that is too small. Here the list is the whole traffic, so even a very short
list is accepted. The search minimises the number of cross-cluster transactions, and breaks ties by moving
fewer accounts.
"""

from typing import Any, Final

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids
from consensus.redistribution.partitioner.gains import make_terms
from consensus.redistribution.partitioner.hypergraph import ACCOUNTS, build, limits
from consensus.redistribution.partitioner.order import greedy
from consensus.redistribution.partitioner.portfolio import QUICK, partition
from consensus.redistribution.partitioner.request import Request
from consensus.redistribution.partitioner.traffic import Sample

EPSILON: Final = 0.1
"""The fraction by which a cluster's number of accounts may exceed the mean. Load is not balanced."""
MOVE_PRICE: Final = 1
"""The cost of moving one account, in the search for a placement.

One cross-cluster transaction is given a higher cost than moving all accounts. So the number of moves only
breaks ties.
"""


def answer(request: Request) -> dict[str, Any]:
    """Compute the plan for ``request``.

    In the result, ``moves`` lists (vertex, from block, to block). ``before`` and ``after`` are the
    percentages of transactions that span several blocks, without and with these moves.
    """
    sample, current_blocks = request.sample, request.current
    can_improve = sample.count > 0 and request.k > 1
    moves = _find_moves(sample, current_blocks, request.k, request.seed) if can_improve else []
    target_blocks = current_blocks.copy()
    for vertex, _source, block in moves:
        target_blocks[vertex] = block
    before_pct = round(sample.cross_shard_pct(current_blocks), 3)
    after_pct = round(sample.cross_shard_pct(target_blocks), 3)
    return {"moves": moves, "before": before_pct, "after": after_pct}


def _find_moves(sample: Sample, current_blocks: Ids, k: int, seed: int) -> list[list[int]]:
    active_accounts, pins = np.unique(sample.accounts, return_inverse=True)
    # Accounts without a transaction are idle and never move. The graph has one vertex per active account,
    # followed by one locked vertex per block, which stands for all idle accounts in that block.
    active_blocks = current_blocks[active_accounts]
    idle_counts = np.bincount(current_blocks, minlength=k) - np.bincount(active_blocks, minlength=k)
    accounts_per_vertex = np.concatenate((np.ones(len(active_accounts), dtype=np.int64), idle_counts))
    home_blocks = np.concatenate((active_blocks, np.arange(k))).astype(np.int32)
    locked = np.arange(len(home_blocks)) >= len(active_accounts)
    net_weight = np.full(sample.count, MOVE_PRICE * len(active_accounts) + 1, dtype=np.int64)
    # A vertex has two weights: its number of accounts, and its load, which is 0 here.
    vertex_weight = np.column_stack((accounts_per_vertex, np.zeros_like(accounts_per_vertex)))
    graph = build(sample.start, pins.astype(np.int32), net_weight, vertex_weight)
    limit = limits(graph, k, EPSILON)
    block_sizes = np.bincount(home_blocks, weights=accounts_per_vertex, minlength=k).astype(np.int64)
    # Relax the limit so that the current placement is valid, and so that every block may hold one account
    # more than the mean.
    mean_rounded_up = -(-block_sizes.sum() // k)
    limit[ACCOUNTS] = max(limit[ACCOUNTS], block_sizes.max(), mean_rounded_up + 1)
    target_blocks = partition(
        graph, k, limit, seed, current=home_blocks, price=MOVE_PRICE, locked=locked, effort=QUICK
    ).part
    # Order the moves, best first. The first three columns of a row are (vertex, from block, to block).
    ordered_moves = greedy(graph, make_terms(limit, k), home_blocks, target_blocks, k)
    return [
        [int(active_accounts[vertex]), source, block]
        for vertex, source, block in ordered_moves[:, :3].tolist()
    ]
