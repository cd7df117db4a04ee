"""Finds a placement of accounts for a fixed list of transactions, such as a test set (a scripted CSV file).

The regular planner (:mod:`consensus.redistribution.partitioner.planner`) predicts future traffic from a
sample, and refuses a sample that is too small. Here the list is the whole traffic, so it is used however
short it is. The search minimises the number of cross-cluster transactions, and breaks ties by moving fewer
accounts.

Run it as ``python -m consensus.redistribution.exact_partition``. It reads one
:class:`~consensus.redistribution.partitioner.request.Request` (msgpack) from stdin and writes one line of
JSON to stdout. A *vertex* is an account and a *block* is a cluster, both numbered from 0.
"""

from __future__ import annotations

import sys
from typing import Any, Final

import msgspec
import numpy as np

from consensus.redistribution.partitioner.compiled import Flags, Ids, Ints, seed_state
from consensus.redistribution.partitioner.gains import rows, terms
from consensus.redistribution.partitioner.hypergraph import ACCOUNTS, Hypergraph, build, limits
from consensus.redistribution.partitioner.order import greedy
from consensus.redistribution.partitioner.portfolio import FLAT, QUICK, homeward, partition
from consensus.redistribution.partitioner.refine import refine
from consensus.redistribution.partitioner.request import Request
from consensus.redistribution.partitioner.traffic import Sample

EPSILON: Final = 0.1
"""The fraction by which a cluster's number of accounts may exceed the mean. Load is not balanced."""
MOVE_PRICE: Final = 1
"""The cost of moving one account.

Transactions are weighted so that one cross-cluster transaction costs more than moving all accounts.
"""


def answer(request: Request) -> dict[str, Any]:
    """Return the moves as (vertex, from block, to block), and the cross-block percentage before and after."""
    start = np.frombuffer(request.start, "<i8").copy()
    accounts = np.frombuffer(request.accounts, "<i4").copy()
    sample = Sample(request.vertices, start, accounts, np.zeros(request.vertices, dtype=np.int64))
    current = np.frombuffer(request.current, "<i4").copy()
    moves = _moves(sample, current, request.k, request.seed) if sample.count and request.k > 1 else []
    target = current.copy()
    for vertex, _source, block in moves:
        target[vertex] = block
    before = round(sample.cross_shard_pct(current), 3)
    after = round(sample.cross_shard_pct(target), 3)
    return {"moves": moves, "before": before, "after": after}


def _moves(sample: Sample, current: Ids, k: int, seed: int) -> list[list[int]]:
    active, pins = np.unique(sample.accounts, return_inverse=True)
    # Accounts without a transaction never move. In each block, one locked vertex stands for all of them.
    idle_counts = np.bincount(current, minlength=k) - np.bincount(current[active], minlength=k)
    sizes = np.concatenate((np.ones(len(active), dtype=np.int64), idle_counts))
    home = np.concatenate((current[active], np.arange(k))).astype(np.int32)
    locked = np.arange(len(home)) >= len(active)
    net_weight = np.full(sample.count, MOVE_PRICE * len(active) + 1, dtype=np.int64)
    vertex_weight = np.column_stack((sizes, np.zeros_like(sizes)))  # accounts, and no load
    graph = build(sample.start, pins.astype(np.int32), net_weight, vertex_weight)
    limit = limits(graph, k, EPSILON)
    block_sizes = np.bincount(home, weights=sizes, minlength=k).astype(np.int64)
    # Relax the limit so that the current placement is valid and every block has room for one more account
    # than the mean.
    mean_rounded_up = -(-block_sizes.sum() // k)
    limit[ACCOUNTS] = max(limit[ACCOUNTS], block_sizes.max(), mean_rounded_up + 1)
    target = _best_placement(graph, home, locked, limit, k, seed)
    ordered = greedy(rows(graph), terms(limit, k), home, target, k)
    return [[int(active[vertex]), source, block] for vertex, source, block in ordered[:, :3].tolist()]


def _best_placement(graph: Hypergraph, home: Ids, locked: Flags, limit: Ints, k: int, seed: int) -> Ids:
    result = partition(
        graph, k, limit, seed, current=home, price=MOVE_PRICE, locked=locked, effort=QUICK
    )  # fmt: skip
    if result.method == FLAT:
        return result.part
    # Only the flat method charges for moves while it searches. Refine other results with that price, so that
    # accounts whose move saves nothing stay where they are.
    pull = homeward(graph, home, k, MOVE_PRICE)
    term = terms(limit, k, pull=pull, locked=locked)
    part, _gain, _overload = refine(rows(graph), result.part, k, term, seed_state(seed))
    return part


def main() -> None:
    request = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=Request)
    sys.stdout.buffer.write(msgspec.json.encode({"plan": answer(request)}) + b"\n")


if __name__ == "__main__":
    main()
