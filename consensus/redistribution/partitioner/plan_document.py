"""Converts a plan to plain values, and adds the data with which the site draws it and explains its moves.

``current`` is always the block of each vertex before the plan.
"""

from dataclasses import asdict, replace
from itertools import pairwise
from typing import Any, Final

import numpy as np

from consensus.redistribution.partitioner.compiled import Ids, Ints
from consensus.redistribution.partitioner.planner import SCALE, Plan
from consensus.redistribution.partitioner.request import Request, sample_of
from consensus.redistribution.partitioner.window import Window, window

VERTICES_SHOWN: Final = 1_000
NETS_SHOWN: Final = 1_500
"""The most nets that the site draws for a plan (:func:`snapshot`). ``VERTICES_SHOWN`` limits the vertices."""
CURVE_POINTS: Final = 120
"""The number of points at which :func:`cost_curve` measures a plan."""
EXPLAINED_MAX: Final = 10_000
"""The number of moves for which :func:`partners` lists trading partners."""
PARTNERS_SHOWN: Final = 6


def document(request: Request, made: Plan) -> dict[str, Any]:
    sample, current = sample_of(request)
    traffic = window(sample.vertices, sample.start, sample.accounts, reads=sample.reads)
    return {
        **plan_to_dict(made),
        "scale": SCALE,
        "snapshot": snapshot(traffic, current, made),
        "course": cost_curve(traffic, current, request.k, made),
        "weights": _block_weights(traffic, current, request.k).tolist(),
        "partners": partners(traffic, current, made),
    }


def plan_to_dict(made: Plan) -> dict[str, Any]:
    """Convert the plan ``made`` to plain values. Each move becomes a list of the fields of ``Move``."""
    document = asdict(replace(made, moves=[]))  # it would copy each move, slowly
    document["moves"] = [list(move) for move in made.moves]
    document["before"] = made.before._asdict()
    document["predicted"] = made.predicted._asdict()
    document["table"] = [benefit._asdict() for benefit in made.table]
    return document


def cost_curve(seen: Window, current: Ids, k: int, made: Plan) -> list[list[float]]:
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
    # The first row of the plan's table has the km1 after some moves. Add what these moves saved, to get the
    # initial km1.
    first_benefit = made.table[0]
    km1 = first_benefit.km1 + sum(move.saved for move in made.moves[: first_benefit.moves])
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


def _block_weights(traffic: Window, part: Ids, k: int) -> Any:
    """Load and number of accounts of each block, shape (2, k)."""
    load = np.bincount(traffic.accounts, minlength=traffic.vertices) + traffic.reads
    return np.stack([np.bincount(part, load, k), np.bincount(part, minlength=k)])


def partners(seen: Window, current: Ids, made: Plan) -> list[list[list[int]]]:
    """List the main trading partners, in the window ``seen``, of each account that the plan ``made`` moves.

    Only the first :data:`EXPLAINED_MAX` moves are covered. Each gets at most :data:`PARTNERS_SHOWN` rows of
    (partner's vertex, number of shared transactions, partner's block at the time of the move).
    """
    if not made.moves:
        return []
    movers, _, targets = np.array([move[:3] for move in made.moves[:EXPLAINED_MAX]]).T
    turn_of, moved = np.full(seen.vertices, len(movers)), current.copy()
    turn_of[movers], moved[movers] = np.arange(len(movers)), targets
    # Pair each pin of a moving account with all pins of its net.
    pins = np.flatnonzero(turn_of[seen.accounts] < len(movers))
    nets = np.searchsorted(seen.start, pins, side="right") - 1
    lengths = np.diff(seen.start)[nets]
    other_pins = np.arange(lengths.sum()) + np.repeat(seen.start[nets] + lengths - lengths.cumsum(), lengths)
    account, partner = np.repeat(seen.accounts[pins], lengths), seen.accounts[other_pins]
    is_other = account != partner
    keys, pair = np.unique((turn_of[account] * seen.vertices + partner)[is_other], return_inverse=True)
    shared = np.bincount(pair, np.repeat(seen.weight[nets], lengths)[is_other]).astype(np.int64)
    turn, partner = np.divmod(keys, seen.vertices)
    block = np.where(turn_of[partner] < turn, moved[partner], current[partner])
    rows = np.column_stack((partner, shared, block))[np.lexsort((-shared, turn))]
    starts = np.searchsorted(turn, np.arange(len(movers) + 1)).tolist()
    return [rows[start:end][:PARTNERS_SHOWN].tolist() for start, end in pairwise(starts)]


def snapshot(seen: Window, current: Ids, made: Plan) -> dict[str, Any]:
    """Select the part of the window ``seen`` that the site draws for the plan ``made``.

    Accounts that move are selected first, then the busiest of the other accounts. The result has these keys:

    * ``vertices``: at most :data:`VERTICES_SHOWN` rows of (vertex, block, load).
    * ``nets``: the :data:`NETS_SHOWN` most frequent nets that connect two or more of these vertices. Each row
      is the net's weight (its number of transactions), followed by its indexes into ``vertices``.
    * ``vertices_total`` and ``nets_total``: the totals for the whole window.
    """
    load = np.bincount(seen.accounts, minlength=seen.vertices) + seen.reads
    priority = load.astype(np.float64)
    moving_accounts = [move.account for move in made.moves[: VERTICES_SHOWN // 2]]
    priority[moving_accounts] += float(load.max(initial=0)) + 1.0  # above every account that stays
    drawn_vertices = np.argsort(-priority, kind="stable")[:VERTICES_SHOWN]
    drawn_vertices = drawn_vertices[priority[drawn_vertices] > 0]
    index_by_vertex = np.full(seen.vertices, -1, dtype=np.int64)
    index_by_vertex[drawn_vertices] = np.arange(len(drawn_vertices))
    weight_by_net: dict[tuple[int, ...], int] = {}
    pin_indexes = index_by_vertex[seen.accounts]
    for net in np.flatnonzero(_has_two_drawn_pins(seen.start, pin_indexes)):
        net_indexes = pin_indexes[seen.start[net] : seen.start[net + 1]]
        drawn_pins = tuple(sorted({int(index) for index in net_indexes if index >= 0}))
        if len(drawn_pins) > 1:
            weight_by_net[drawn_pins] = weight_by_net.get(drawn_pins, 0) + int(seen.weight[net])
    heaviest_nets = sorted(weight_by_net.items(), key=lambda item: (-item[1], item[0]))[:NETS_SHOWN]
    return {
        "vertices": [[int(vertex), int(current[vertex]), int(load[vertex])] for vertex in drawn_vertices],
        "nets": [[weight, *drawn_pins] for drawn_pins, weight in heaviest_nets],
        "vertices_total": int((load > 0).sum()),
        "nets_total": len(seen.weight),
    }


def _has_two_drawn_pins(start: Ints, pin_indexes: Ints) -> Any:
    """Whether each net has two or more pins in the snapshot.

    ``start`` holds the offset of each net in ``pin_indexes``, where -1 marks a pin that is not drawn.
    """
    if len(start) < 2:
        return np.zeros(0, dtype=np.bool_)
    return np.add.reduceat((pin_indexes >= 0).astype(np.int64), start[:-1]) >= 2
