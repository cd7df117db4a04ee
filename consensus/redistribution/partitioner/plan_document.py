"""Converts a plan to plain values, and adds the data with which the site draws it and explains its moves.

``current`` is always the block of each vertex before the plan.
"""

from itertools import pairwise
from typing import Any, Final

import numpy as np

from consensus.redistribution.partitioner.busy import Contest, Placed
from consensus.redistribution.partitioner.move_list import nets_of
from consensus.redistribution.partitioner.nets import Nets
from consensus.redistribution.partitioner.planner import Plan
from consensus.redistribution.partitioner.request import Request
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

VERTICES_SHOWN: Final = 1_000
NETS_SHOWN: Final = 1_500
CURVE_POINTS: Final = 120
"""The number of points at which :func:`cost_curve` measures a plan."""
EXPLAINED_MAX: Final = 10_000
"""The number of moves for which :func:`partners` lists trading partners."""
PARTNERS_SHOWN: Final = 6
PAIRS_AT_ONCE: Final = 2_000_000
"""Limits the memory of :func:`partners`, for which a net of 16 accounts is 240 pairs."""


def document(request: Request, made: Plan) -> dict[str, Any]:
    sample, current = request.sample, request.current
    target, dots = current.copy(), np.array(request.dots, dtype=np.intp)
    target[[move.account for move in made.moves]] = [move.target for move in made.moves]
    return {
        "id": made.id,
        "status": made.status,
        "reason": made.reason,
        "moves": [list(move) for move in made.moves],
        "before": made.before._asdict(),
        "predicted": made.predicted._asdict(),
        "table": [benefit._asdict() for benefit in made.table],
        "method": made.placed.division.method if made.placed else "",
        "division": made.placed and division(sample, current, target, made.placed, dots),
        "snapshot": snapshot(sample, current, made),
        "course": cost_curve(sample, current, request.k, made),
        "weights": _block_weights(sample, current, request.k).tolist(),
        "partners": partners(sample, current, target, made),
    }


def division(seen: Sample, current: Ids, target: Ids, placed: Placed, dots: Ints) -> dict[str, Any]:
    """Replay the steps that led from ``current`` to ``target``, and count each on the window ``seen``.

    The site's schema ``Division`` describes the result.
    """
    everyone, steps = np.arange(seen.vertices), []
    part, vertices_of = current, {0: everyone}
    for kind, level, values in placed.division.steps:
        widened = np.full(seen.vertices, -1) if kind == "contract" else current.copy()
        widened[placed.accounts] = values
        if kind == "contract":
            vertices_of[level] = np.where(widened < 0, -1 - everyone, widened)
            nets = int(seen.crosses(vertices_of[level]).sum())
            fields = {"vertices": int(values.max()) + 1, "nets": nets, "onto": widened[dots].tolist()}
        else:
            fields, part = _moved(seen, part, widened, vertices_of[level], dots), widened
        steps.append({"kind": kind, "level": level, **fields})
    if (part != target).any():
        steps.append({"kind": "settle", "level": 0, **_moved(seen, part, target, everyone, dots)})
    contest = placed.contest
    return {
        "method": placed.division.method,
        "transactions": seen.count,
        "accounts": len(placed.accounts),
        **_cut(seen, current),
        "steps": steps,
        "candidates": _candidates(contest, seen) if contest else [],
        "compared_on": "trial" if contest and contest.is_of_trial else "window",
        "why": contest.why if contest else "",
    }


def _cut(seen: Sample, part: Ids | Ints) -> dict[str, Any]:
    km1 = seen.km1(part)
    return {"cut_pct": round(100 * float(np.mean(km1 > 0)), 2), "km1": int(km1.sum())}


def _moved(
    seen: Sample, before: Ids | Ints, after: Ids | Ints, vertex_of: Ints, dots: Ints
) -> dict[str, Any]:
    moves = np.column_stack((np.arange(len(dots)), after[dots]))[before[dots] != after[dots]]
    return {"moved": len(np.unique(vertex_of[before != after])), "moves": moves.tolist(), **_cut(seen, after)}


def _candidates(contest: Contest, seen: Sample) -> list[dict[str, Any]]:
    window, room = contest.busy.window, contest.busy.room
    unseen = seen.select(np.arange(seen.count) >= window.count)  # what a trial has held out
    targets = [contest.busy.target(candidate.part) for candidate in contest.candidates]
    return [
        {
            "method": candidate.method,
            **_cut(window, target),
            "unseen_cut_pct": _cut(unseen, target)["cut_pct"] if contest.is_of_trial else None,
            "moves": room.moves(target),
            "load_imbalance_pct": window.figures(target, room.k)["load_imbalance_pct"],
        }
        for candidate, target in zip(contest.candidates, targets, strict=True)
    ]


def cost_curve(seen: Sample, current: Ids, k: int, made: Plan) -> list[list[float]]:
    """Measure how cost and balance change as the moves of the plan ``made`` are carried out.

    Each row is (number of moves done, km1, load imbalance, account imbalance), measured on the window
    ``seen``. The cost km1 counts the clusters that each transaction touches beyond its first. An imbalance is
    the percentage by which the heaviest cluster exceeds the mean.

    There are up to :data:`CURVE_POINTS` + 1 rows, from no moves to all. A plan without moves has no rows.
    """
    if not made.moves:
        return []
    moves = np.array(made.moves, dtype=np.int64)
    weights = _block_weights(seen, current, k)
    block_loads, block_accounts = weights  # views, so that updating them updates ``weights``
    km1 = int(seen.km1(current).sum())
    rows: list[list[float]] = []
    moves_done = 0
    for move_count in np.unique(np.linspace(0, len(moves), CURVE_POINTS + 1).astype(int)).tolist():
        _, source, target, saved, _, _, load = moves[moves_done:move_count].T
        moves_done = move_count
        km1 -= int(saved.sum())
        block_loads += np.bincount(target, load, k) - np.bincount(source, load, k)
        block_accounts += np.bincount(target, minlength=k) - np.bincount(source, minlength=k)
        imbalance_pct = 100 * (weights.max(axis=1) / np.maximum(weights.mean(axis=1), 1e-9) - 1)
        rows.append([move_count, km1, *np.maximum(imbalance_pct, 0).round(3).tolist()])
    return rows


def _block_weights(seen: Sample, part: Ids, k: int) -> Any:
    """Load and number of accounts of each block, shape (2, k)."""
    return np.array([seen.load(part, k), np.bincount(part, minlength=k)], dtype=np.float64)


def partners(seen: Sample, current: Ids, target: Ids, made: Plan) -> list[list[list[int]]]:
    """List the main trading partners, in the window ``seen``, of each account that the plan ``made`` moves.

    Only the first :data:`EXPLAINED_MAX` moves are covered. Each gets at most :data:`PARTNERS_SHOWN` rows of
    (partner's vertex, number of shared transactions, partner's block at the time of the move).
    """
    movers = np.array([move.account for move in made.moves[:EXPLAINED_MAX]], dtype=np.intp)
    nets, turn_of = nets_of(seen, movers), np.full(seen.vertices, len(movers))
    turn_of[movers] = np.arange(len(movers))
    turns, listed = turn_of[nets.pins], []
    for some in np.array_split(np.arange(len(movers)), 1 + nets.sizes @ (nets.sizes - 1) // PAIRS_AT_ONCE):
        pairings = nets.pairings(np.flatnonzero(np.isin(turns, some)))
        places, others = np.concatenate([np.zeros((2, 0), dtype=np.intp), *pairings], axis=1)
        keys, pair = np.unique(turns[places] * seen.vertices + nets.pins[others], return_inverse=True)
        shared = np.bincount(pair, nets.weights[nets.net_of[places]]).astype(np.int64)
        turn, partner = np.divmod(keys, seen.vertices)
        block = np.where(turn_of[partner] < turn, target[partner], current[partner])
        rows = np.column_stack((partner, shared, block))[np.lexsort((-shared, turn))]
        starts = [*np.searchsorted(turn, some).tolist(), len(rows)]
        listed += [rows[start:end][:PARTNERS_SHOWN].tolist() for start, end in pairwise(starts)]
    return listed


def snapshot(seen: Sample, current: Ids, made: Plan) -> dict[str, Any]:
    """Select a part of the window ``seen``, with which a user of REST can draw the plan ``made``.

    Accounts that move are selected first, then the busiest of the other accounts. The result has these keys:

    * ``vertices``: at most :data:`VERTICES_SHOWN` rows of (vertex, block, load).
    * ``nets``: the :data:`NETS_SHOWN` most frequent nets that connect two or more of these vertices. Each row
      is the net's weight (its number of transactions), followed by its indexes into ``vertices``.
    * ``vertices_total`` and ``nets_total``: the totals for the whole window.
    """
    load = seen.uses() + seen.reads
    priority = load.astype(np.float64)
    moving_accounts = [move.account for move in made.moves[: VERTICES_SHOWN // 2]]
    priority[moving_accounts] += float(load.max(initial=0)) + 1.0  # above every account that stays
    drawn_vertices = np.argsort(-priority, kind="stable")[:VERTICES_SHOWN]
    drawn_vertices = drawn_vertices[priority[drawn_vertices] > 0]
    return {
        "vertices": [[int(vertex), int(current[vertex]), int(load[vertex])] for vertex in drawn_vertices],
        "nets": [
            [weight, *pins] for weight, pins in Nets.of(seen).among(drawn_vertices).heaviest(NETS_SHOWN)
        ],
        "vertices_total": int((load > 0).sum()),
        "nets_total": seen.count,
    }
