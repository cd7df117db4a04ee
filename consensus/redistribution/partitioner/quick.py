"""A planner that needs no compiled code, for use while Numba has not yet compiled the main partitioner.

Compiling takes half a minute. This planner takes the same steps (:func:`.planner.choose_plan`), but searches
a plain graph, in which a transaction joins its first account to each of the others. Label propagation finds
groups of accounts, and the Fiduccia-Mattheyses method assigns them to clusters.
"""

from heapq import heapify, heappop, heappush
from typing import Any, Final

import numpy as np

from consensus.redistribution.partitioner import planner
from consensus.redistribution.partitioner.busy import Busy, Placed
from consensus.redistribution.partitioner.groups import Ties, coarsen, find_groups, labels_of
from consensus.redistribution.partitioner.labels import assignment
from consensus.redistribution.partitioner.move_list import explained, group_by_group, km1
from consensus.redistribution.partitioner.packing import Floats
from consensus.redistribution.partitioner.planner import SCALE, Figures, Found, Options, Plan
from consensus.redistribution.partitioner.refine import Observer
from consensus.redistribution.partitioner.request import SETTLED_PCT
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

METHOD: Final = "label propagation + FM"
PASSES_MAX: Final = 8
STALL_MOVES: Final = 200
"""The number of moves without a new best partition after which a Fiduccia-Mattheyses pass ends."""
LOCKED_PULL: Final = 1 << 40


class Refinement:
    """Improves a partition of one graph into k blocks (clusters), by the Fiduccia-Mattheyses method.

    Args:
        weight: shape (n, 2): the number of accounts and the load of each vertex.
        pull: shape (n, k): the reward for having a vertex in a block. A reward for its current block makes
            a move cost something.
        room: shape (k, 2): the maximum number of accounts and the maximum load of each block.
    """

    def __init__(self, graph: Ties, weight: Ints, pull: Ints, room: Ints, part: Ints) -> None:
        size, k = pull.shape
        shared = np.bincount(graph.tails * k + part[graph.heads], graph.weights, size * k).astype(np.int64)
        used = np.column_stack([np.bincount(part, column, k) for column in weight.T]).astype(np.int64)
        self.part: list[int] = part.tolist()
        self._worth: list[list[int]] = (pull + SCALE * shared.reshape(size, k)).tolist()
        """For each vertex and block, the weight of the vertex's edges into the block, plus its ``pull``.

        The gain of a move is the value for the new block minus the value for the old one.
        """
        self._free: list[list[int]] = (room - used).tolist()
        self._units: list[float] = np.maximum(weight.mean(axis=0), 1).tolist()
        self._weight: list[list[int]] = weight.tolist()
        self._start: list[int] = np.searchsorted(graph.tails, np.arange(size + 1)).tolist()
        self._edges = list(zip(graph.heads.tolist(), (SCALE * graph.weights).tolist(), strict=True))

    def _excess(self, block: int, accounts: float = 0, load: float = 0) -> float:
        """How far ``block`` would exceed its limits if ``accounts`` accounts and ``load`` were added."""
        free_accounts, free_load = self._free[block]
        return max(0, accounts - free_accounts) / self._units[0] + max(0, load - free_load) / self._units[1]

    def overload(self) -> float:
        return sum(self._excess(block) for block in range(len(self._free)))

    def _fits(self, vertex: int, target: int, must_relieve: bool) -> bool:
        accounts, load = self._weight[vertex]
        if not must_relieve:
            return accounts <= self._free[target][0] and load <= self._free[target][1]
        source = self.part[vertex]
        after = self._excess(target, accounts, load) + self._excess(source, -accounts, -load)
        return after < self._excess(target) + self._excess(source) - 1e-9

    def _move(self, vertex: int, target: int) -> list[tuple[int, int]]:
        """Move ``vertex`` to the block ``target``, and update the gains of its neighbours.

        Returns the vertex's edges, as (neighbour, weight).
        """
        source, self.part[vertex] = self.part[vertex], target
        for column, weight in enumerate(self._weight[vertex]):
            self._free[source][column] += weight
            self._free[target][column] -= weight
        edges = self._edges[self._start[vertex] : self._start[vertex + 1]]
        for neighbour, weight in edges:
            worth = self._worth[neighbour]
            worth[source] -= weight
            worth[target] += weight
        return edges

    def run_pass(self, *, rebalances: bool = False) -> list[list[int]]:
        """Move each vertex at most once, best gain first, and go back to the best partition seen.

        If it ``rebalances``, every move must lower the overload, and all are kept. Returns the moves that
        were kept, as (vertex, from, to, gain).
        """
        part, worth = self.part, self._worth
        # For each target, a heap of (loss, vertex). An entry whose loss has changed is skipped at the top.
        heaps = [
            [(worth[v][block] - worth[v][target], v) for v, block in enumerate(part) if block != target]
            for target in range(len(self._free))
        ]
        for heap in heaps:
            heapify(heap)
        is_locked = [False] * len(part)
        moves: list[list[int]] = []
        gain = best_gain = kept = 0
        while any(heaps) and (self.overload() if rebalances else len(moves) - kept < STALL_MOVES):
            offers = []
            for target, heap in enumerate(heaps):
                while heap:
                    loss, v = heap[0]
                    if not is_locked[v] and loss == worth[v][part[v]] - worth[v][target]:
                        if self._fits(v, target, rebalances):
                            offers.append((loss, v, target))
                            break
                        if self._excess(target, *self._units):  # full: wait until a vertex leaves
                            break
                    heappop(heap)
            if not offers:  # give up the moves that block the heaps
                for heap in filter(None, heaps):
                    heappop(heap)
                continue
            loss, vertex, target = min(offers)
            moves.append([vertex, part[vertex], target, -loss])
            is_locked[vertex] = True
            for v, _ in self._move(vertex, target):
                for other, heap in enumerate(heaps):
                    if not is_locked[v] and other != part[v]:
                        heappush(heap, (worth[v][part[v]] - worth[v][other], v))
            gain -= loss
            if gain > best_gain or rebalances:
                best_gain, kept = gain, len(moves)
        for vertex, source, _, _ in reversed(moves[kept:]):
            self._move(vertex, source)
        return moves[:kept]


class _Search:
    """The search for a placement of the ``busy`` accounts."""

    def __init__(self, busy: Busy, options: Options, observer: Observer) -> None:
        self._busy, self._options, self._observer = busy, options, observer
        self._weight = np.column_stack((np.ones_like(busy.accounts), busy.load.astype(np.int64)))
        self._homes = np.eye(options.k, dtype=np.int64)[busy.homes]
        self._pull = self._homes * np.where(busy.is_fixed, LOCKED_PULL, options.price_in_scale)[:, None]
        self._levels: list[tuple[Ints, Ties]] = []

    def run(self, trial: Found | None = None) -> tuple[Ints, Ids, Placed]:
        """Search for a placement that needs no more moves than the options allow.

        Returns the accounts that move, in order, the new cluster of every account, and how that placement was
        chosen. ``trial`` is the result of the trial's search, if there was one.
        """
        busy, room = self._busy, self._busy.room
        earlier, tried = (trial.placement, trial.placed) if trial else (None, None)
        placed = busy.placed(
            lambda: self._best(earlier), self._improved, flat_only=self._options.flat_only, tried=tried
        )
        groups, target = np.arange(len(room.current)), busy.target(placed.part)
        shown = busy.groups if placed.is_grouped else None
        groups[busy.accounts] = labels_of(len(placed.part), self._levels) if shown is None else shown
        order = group_by_group(busy.window, room.current, target, groups)
        placement, moving = room.current.copy(), room.affordable(order, target)
        placement[moving] = target[moving]
        if not self._options.flat_only:
            placement = busy.within_budget(target, placement)
        placement = room.made(placement)
        return room.interleaved(order, placement), placement, placed

    def _best(self, earlier: Ids | None) -> Ints:
        """Partition from scratch, also refine an existing placement, and return the better result.

        The existing placement is ``earlier``, the trial's. If there is none, the current placement is
        refined, but only if partitioning from scratch has left many transactions across clusters.
        """
        busy, slack = self._busy, self._busy.slack.aimed
        if not self._options.flat_only:
            self._levels = coarsen(busy.ties, np.random.default_rng(self._options.seed))
        results = [self._refined(self._levels, None, METHOD, slack)]
        if earlier is not None:
            results.append(self._refined([], earlier[busy.accounts], "flat", slack))
        elif self._levels and results[0][1] > SCALE * SETTLED_PCT / 100 * busy.ties.weights.sum():
            # The groups explain little. Traffic with hubs does better from where it is.
            results.append(self._refined([], busy.homes, "flat", slack))
        return min(results, key=lambda result: result[:2])[2]

    def _improved(self, part: Ints, slack: float, extra_moves: Floats | None) -> Ints:
        return self._refined(
            [], part, METHOD, slack, 0 if extra_moves is None else extra_moves.astype(np.int64)
        )[2]

    def _refined(
        self,
        levels: list[tuple[Ints, Ties]],
        start: Ids | Ints | None,
        method: str,
        slack: float,
        extra_moves: Ints | int = 0,
    ) -> tuple[float, int, Ints]:
        """Improve a partition on each of the ``levels``, from the coarsest graph to that of single accounts.

        Returns by how much the result exceeds the clusters' limits, its cost, and the partition.
        """
        busy, price = self._busy, self._options.price_in_scale
        room = np.ceil(busy.limits(slack)).astype(np.int64)
        graphs, weights, homes = [busy.ties], [self._weight], [self._homes]
        pulls = [self._pull - price * extra_moves]
        for level, (onto, graph) in enumerate(levels, 1):
            graphs.append(graph)
            for tables in (weights, pulls, homes):
                tables.append(np.zeros((graph.vertices, tables[-1].shape[1]), dtype=np.int64))
                np.add.at(tables[-1], onto, tables[-2])
            self._tell("hg.level", method, level=level, vertices=graph.vertices, nets=len(graph.tails) // 2)
        # A group starts in the block that has most of its accounts.
        part = homes[-1].argmax(axis=1) if start is None else start.astype(np.int64)
        for level in range(len(levels), -1, -1):
            fm = Refinement(graphs[level], weights[level], pulls[level], room, part)
            for number in range(0 if fm.overload() else 1, PASSES_MAX + 1):
                moves = fm.run_pass(rebalances=number == 0)
                cut = SCALE * graphs[level].cut(np.array(fm.part))
                self._tell("hg.moves", method, level=level, moves=moves, cut=cut)
                if number and not moves:
                    break
            part = np.array(fm.part)[levels[level - 1][0]] if level else np.array(fm.part)
        part = np.where(busy.is_fixed, busy.homes, part)
        moved = int((part != busy.homes).sum())
        sizes = np.bincount(part, minlength=self._options.k)
        imbalance = round(float(sizes.max() / sizes.mean() - 1), 6)
        self._tell("hg.quality", method, km1=cut, imbalance=imbalance, moved=moved, final=False)
        return fm.overload(), cut + price * moved, part

    def _tell(self, kind: str, method: str, **fields: Any) -> None:
        self._observer({"k": kind, "method": method, **fields})


def plan(
    sample: Sample,
    current: Ids,
    options: Options,
    locked: Ints,
    observer: Observer = lambda event: None,
    groups: Ids | None = None,
) -> Plan:
    """Make a redistribution plan like :func:`.planner.plan`, but without compiled code.

    ``locked`` lists the accounts that must not move.
    """
    options.check()
    room = options.room(sample, current, locked, groups)
    return planner.choose_plan(_Quick(observer), sample, room, options)


class _Quick:
    def __init__(self, observer: Observer) -> None:
        self._observer = observer

    def trial(self, training: Busy, options: Options) -> Found:
        observer = planner.trial_observer(self._observer, SCALE * training.window.count)
        _, placement, placed = _Search(training, options, observer).run()
        return Found(placement, METHOD, placed)

    def final(self, busy: Busy, options: Options, tried: Found) -> tuple[Plan, Placed]:
        order, target, placed = _Search(busy, options, self._observer).run(tried)
        after = Figures(**busy.window.figures(target, options.k))
        return plan_of(busy.window, busy.room.current, target, order, options.k, after, METHOD), placed


def adopt(sample: Sample, current: Ids, given: Ids, k: int) -> Plan:
    """The plan that reaches the partition ``given``, renumbered so that the fewest accounts move."""
    overlap = np.bincount(given * k + current, minlength=k * k).reshape(k, k)
    target = np.array(assignment(-overlap), dtype=np.int32)[given]
    order = group_by_group(sample, current, target, find_groups(sample))
    return plan_of(sample, current, target, order, k, Figures(**sample.figures(target, k)), "")


def plan_of(
    sample: Sample, current: Ids, target: Ids, order: Ints, k: int, predicted: Figures, method: str
) -> Plan:
    """Build the plan that moves each account in ``order``, in that order, to its cluster in ``target``."""
    table, part = [], current.copy()
    for count in sorted({int(share * len(order)) for share in planner.TABLE_SHARES}):
        part[order[:count]] = target[order[:count]]
        table.append(planner.Benefit(count, round(sample.cross_shard_pct(part), 3), km1(sample, part)))
    moves = [planner.Move(*row) for row in explained(sample, current, target, order).tolist()]
    before = Figures(**sample.figures(current, k))
    return Plan(planner.digest(moves), "planned", "", moves, before, predicted, table, method)
