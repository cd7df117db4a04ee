"""Makes a plan in a separate process: ``python -m consensus.redistribution.partitioner.planning``.

The input is a *window*, a sample of recent transactions. In the output, a *vertex* is an account, a *block*
is a cluster (both numbered from 0), and a *net* is a set of accounts that occur together in a transaction.

Planning keeps a core busy for seconds, and the compiled partitioner needs memory; both would slow down the
site. The process reads one :class:`~consensus.redistribution.partitioner.request.Request` (msgpack) from
stdin. It writes lines of JSON to stdout: the partitioner's events as they happen, ``{"event": {…}}``, and
finally ``{"plan": {…}}``. With ``--warm`` it only compiles everything, so that the first plan is quick.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from dataclasses import asdict
from typing import Any, Final

import msgspec
import numpy as np

from consensus import renamed
from consensus.redistribution.partitioner import cache
from consensus.redistribution.partitioner.compiled import Ids, Ints
from consensus.redistribution.partitioner.planner import SCALE, Options, Plan, plan
from consensus.redistribution.partitioner.request import Request
from consensus.redistribution.partitioner.window import Window, window

MOVES_TOLD_MAX: Final = 20_000
"""At most this many moves of the search are sent as events. Further moves are only counted."""
WARM_ACCOUNTS: Final = 600
"""The size of the dummy problem that ``--warm`` solves to trigger compilation."""
IDLE: Final = 19
"""The nice value for ``--warm``: the lowest priority."""
NICE: Final = 5
"""The nice value for planning, so that the running bank has priority."""
VERTICES_SHOWN: Final = 1_000
NETS_SHOWN: Final = 1_500
COURSE_POINTS: Final = 120
"""The number of points at which :func:`course` measures a plan."""
EXPLAINED_MAX: Final = 10_000
"""The number of moves for which :func:`partners` lists trading partners."""
PARTNERS_SHOWN: Final = 6


@renamed.arguments(tell="on_event")
def answer(request: Request, on_event: Callable[[dict[str, Any]], None]) -> dict[str, Any]:
    """Make the plan and pass its events to ``on_event``. The result includes a :func:`snapshot`.

    Raises:
        ValueError: arrays or options are invalid.
    """
    traffic = window(
        request.vertices,
        _array(request.start, "<i8"),
        _array(request.accounts, "<i4"),
        reads=_array(request.reads, "<i8"),
    )
    current = _array(request.current, "<i4")
    locked = None
    if request.locked:
        locked = np.zeros(request.vertices, dtype=np.bool_)
        locked[request.locked] = True
    options = Options(
        k=request.k,
        epsilon=request.epsilon,
        load_epsilon=request.load_epsilon,
        price=request.price,
        max_moves=request.max_moves,
        flat_only=request.flat_only,
        seed=request.seed,
    )
    moves_tried = 0

    def observe(event: dict[str, Any]) -> None:
        nonlocal moves_tried
        if event["k"] == "hg.moves":
            moves_tried += len(event["moves"])
            if moves_tried > MOVES_TOLD_MAX:
                return
        on_event(event)

    new_plan = plan(traffic, current, options, locked=locked, observer=observe)
    return {
        **asdict_of(new_plan),
        "moves_told": min(moves_tried, MOVES_TOLD_MAX),
        "moves_tried": moves_tried,
        "scale": SCALE,
        "snapshot": snapshot(traffic, current, new_plan),
        "course": course(traffic, current, request.k, new_plan),
        "weights": _weights(traffic, current, request.k).tolist(),
        "partners": partners(traffic, current, new_plan),
    }


def _array(data: bytes, dtype: str) -> Any:
    """Return a writable copy. For a read-only array, Numba would compile everything a second time."""
    return np.frombuffer(data, dtype=dtype).copy()


def asdict_of(made: Plan) -> dict[str, Any]:
    """A plan as plain values: moves as rows in the order of :class:`planner.Move`."""
    plain = asdict(made)
    plain["moves"] = [list(move) for move in made.moves]
    plain["before"] = made.before._asdict()
    plain["predicted"] = made.predicted._asdict()
    plain["table"] = [benefit._asdict() for benefit in made.table]
    return plain


def course(seen: Window, current: Ids, k: int, made: Plan) -> list[list[float]]:
    """Show how cost and balance change as the plan's moves are made, measured on the window ``seen``.

    Each row is (moves made, km1, load imbalance, account imbalance). km1 counts the clusters that
    transactions touch beyond their first. An imbalance is the percentage by which the heaviest cluster
    exceeds the mean. There are up to :data:`COURSE_POINTS` + 1 rows, from no moves to all. A plan without
    moves has no rows.
    """
    if not made.moves:
        return []
    moves = np.array(made.moves, dtype=np.int64)
    weights = _weights(seen, current, k)
    # The plan's table starts after some moves. Add back what they saved (column 3) to get the initial km1.
    first_benefit = made.table[0]
    km1 = first_benefit.km1 + int(moves[: first_benefit.moves, 3].sum())
    rows: list[list[float]] = []
    done = 0
    for count in np.unique(np.linspace(0, len(moves), COURSE_POINTS + 1).astype(int)).tolist():
        _, source, target, saved, _, _, load = moves[done:count].T
        done = count
        km1 -= int(saved.sum())
        weights[0] += np.bincount(target, load, k) - np.bincount(source, load, k)
        weights[1] += np.bincount(target, minlength=k) - np.bincount(source, minlength=k)
        imbalance_pct = 100 * (weights.max(axis=1) / np.maximum(weights.mean(axis=1), 1e-9) - 1)
        rows.append([count, km1, *np.maximum(imbalance_pct, 0).round(3).tolist()])
    return rows


def _weights(traffic: Window, part: Ids, k: int) -> Any:
    """Load and number of accounts of each block, shape (2, k)."""
    load = np.bincount(traffic.accounts, minlength=traffic.vertices) + traffic.reads
    return np.stack([np.bincount(part, load, k), np.bincount(part, minlength=k)])


def partners(seen: Window, current: Ids, made: Plan) -> list[list[list[int]]]:
    """For each of the first :data:`EXPLAINED_MAX` moves, list the accounts that its account trades with most.

    Each move gets at most :data:`PARTNERS_SHOWN` rows of (partner's vertex, number of shared transactions,
    partner's block at the time of the move).
    """
    part = current.copy()
    net_of_pin = np.repeat(np.arange(len(seen.weight)), np.diff(seen.start))
    pin_order = np.argsort(seen.accounts, kind="stable")
    sorted_accounts = seen.accounts[pin_order]
    partners_by_move: list[list[list[int]]] = []
    for move in made.moves[:EXPLAINED_MAX]:
        first, last = np.searchsorted(sorted_accounts, [move.account, move.account + 1])
        counts: dict[int, int] = {}
        for net in net_of_pin[pin_order[first:last]].tolist():
            for other in seen.accounts[seen.start[net] : seen.start[net + 1]].tolist():
                if other != move.account:
                    counts[other] = counts.get(other, 0) + int(seen.weight[net])
        top = sorted(counts.items(), key=lambda item: (-item[1], item[0]))[:PARTNERS_SHOWN]
        partners_by_move.append([[other, weight, int(part[other])] for other, weight in top])
        part[move.account] = move.target
    return partners_by_move


def snapshot(seen: Window, current: Ids, made: Plan) -> dict[str, Any]:
    """The part of the hypergraph that pages draw: accounts that move, then the busiest others.

    ``vertices`` has at most :data:`VERTICES_SHOWN` rows of vertex, block and load. ``nets`` has the heaviest
    :data:`NETS_SHOWN` nets that connect two or more of these vertices. Each row is the net's weight, followed
    by its indexes into ``vertices``. ``nets_total`` and ``vertices_total`` are the totals for the whole
    window.
    """
    load = np.bincount(seen.accounts, minlength=seen.vertices) + seen.reads
    priority = load.astype(np.float64)
    moving = [move.account for move in made.moves[: VERTICES_SHOWN // 2]]
    priority[moving] += float(load.max(initial=0)) + 1.0  # above every account that stays
    drawn = np.argsort(-priority, kind="stable")[:VERTICES_SHOWN]
    drawn = drawn[priority[drawn] > 0]
    index_of = np.full(seen.vertices, -1, dtype=np.int64)
    index_of[drawn] = np.arange(len(drawn))
    nets: dict[tuple[int, ...], int] = {}
    pin_indexes = index_of[seen.accounts]
    for net in np.flatnonzero(_has_two_drawn_pins(seen.start, pin_indexes)):
        net_indexes = pin_indexes[seen.start[net] : seen.start[net + 1]]
        key = tuple(sorted({int(index) for index in net_indexes if index >= 0}))
        if len(key) > 1:
            nets[key] = nets.get(key, 0) + int(seen.weight[net])
    heaviest = sorted(nets.items(), key=lambda item: (-item[1], item[0]))[:NETS_SHOWN]
    return {
        "vertices": [[int(vertex), int(current[vertex]), int(load[vertex])] for vertex in drawn],
        "nets": [[weight, *key] for key, weight in heaviest],
        "vertices_total": int((load > 0).sum()),
        "nets_total": len(seen.weight),
    }


def _has_two_drawn_pins(start: Ints, pin_indexes: Ints) -> Any:
    """Whether each transaction has two or more accounts in the snapshot. Other accounts have index -1."""
    if len(start) < 2:
        return np.zeros(0, dtype=np.bool_)
    return np.add.reduceat((pin_indexes >= 0).astype(np.int64), start[:-1]) >= 2


def warm() -> None:
    """Compile everything that a plan needs, by making small plans in all modes."""
    rng = np.random.default_rng(1)
    senders = rng.integers(0, WARM_ACCOUNTS, 8 * WARM_ACCOUNTS)
    # Accounts trade in groups of three, which start in different clusters.
    group_start = senders - senders % 3
    other_member = (senders + 1 + rng.integers(0, 2, len(senders))) % 3
    receivers = group_start + other_member
    pairs = np.stack([senders, receivers], axis=1).astype(np.int32).ravel()
    traffic = window(WARM_ACCOUNTS, np.arange(0, len(pairs) + 1, 2), pairs)
    current = (np.arange(WARM_ACCOUNTS) % 3).astype(np.int32)
    all_in_one_cluster = np.zeros(WARM_ACCOUNTS, dtype=np.int32)
    locked = np.zeros(WARM_ACCOUNTS, dtype=np.bool_)
    locked[0] = True
    for options in (Options(3), Options(3, max_moves=200), Options(3, flat_only=True), Options(3, price=0)):
        for placement, locked_flags in ((current, None), (current, locked), (all_in_one_cluster, None)):
            new_plan = plan(traffic, placement, options, locked=locked_flags)
    snapshot(traffic, current, new_plan)
    course(traffic, current, 3, new_plan)


def main() -> int:
    if sys.argv[1:] == ["--warm"]:
        os.nice(IDLE)
        warm()
        cache.warmed()
        return 0
    if cache.is_warm():
        # Lower the priority only if the code is compiled: at low priority, compiling can take minutes.
        os.nice(NICE)
    request = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=Request)
    out = sys.stdout.buffer

    def write(document: dict[str, Any]) -> None:
        out.write(msgspec.json.encode(document) + b"\n")
        out.flush()

    try:
        write({"plan": answer(request, lambda event: write({"event": event}))})
    except ValueError as error:
        write({"error": str(error)})
        return 1
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
