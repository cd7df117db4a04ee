"""A planner that needs no compiled code, for use while Numba has not yet compiled the main partitioner.

Compiling takes half a minute. This planner takes the same steps (:func:`.planner.choose_plan`) on the same
nets. Label propagation finds groups of accounts, and the Fiduccia-Mattheyses method assigns them to clusters.
"""

from dataclasses import replace
from heapq import heapify, heappop, heappush
from typing import Any, Final, override

import numpy as np

from consensus.redistribution.partitioner import planner
from consensus.redistribution.partitioner.busy import WHOLE_GROUPS, Busy, Placed
from consensus.redistribution.partitioner.division import FLAT, FROM_TRIAL, Division
from consensus.redistribution.partitioner.groups import coarsen, find_groups, labels_of, ties_of
from consensus.redistribution.partitioner.labels import assignment
from consensus.redistribution.partitioner.move_list import explained, group_by_group
from consensus.redistribution.partitioner.nets import Gains, Nets, sums
from consensus.redistribution.partitioner.packing import Floats
from consensus.redistribution.partitioner.planner import SCALE, Found, Options, Plan
from consensus.redistribution.partitioner.refine import Observer
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

METHOD: Final = "label propagation + FM"
PASSES_MAX: Final = 8
STALL_MOVES: Final = 200
"""The number of moves without a new best partition after which a Fiduccia-Mattheyses pass ends."""
LOCKED_PULL: Final = 1 << 40


class Refinement(Gains):
    """Improves a partition of one hypergraph into k blocks (clusters), by the Fiduccia-Mattheyses method.

    Args:
        weight: shape (n, 2): the number of accounts and the load of each vertex.
        pull: shape (n, k): the reward for having a vertex in a block. A reward for its current block makes
            a move cost something.
        room: shape (k, 2): the maximum number of accounts and the maximum load of each block.
    """

    def __init__(self, nets: Nets, weight: Ints, pull: Ints, room: Ints, part: Ints) -> None:
        super().__init__(nets, part, pull)
        used = sums(part, weight, len(room))
        self._free: list[list[int]] = (room - used).tolist()
        self._units: list[float] = np.maximum(weight.mean(axis=0), 1).tolist()
        self._weight: list[list[int]] = weight.tolist()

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

    @override
    def move(self, vertex: int, target: int) -> set[int]:
        for column, weight in enumerate(self._weight[vertex]):
            self._free[self.part[vertex]][column] += weight
            self._free[target][column] -= weight
        return super().move(vertex, target)

    def run_pass(self, *, rebalances: bool = False) -> list[list[int]]:
        """Move each vertex at most once, best gain first, and go back to the best partition seen.

        If it ``rebalances``, every move must lower the overload, and all are kept. Returns the moves that
        were kept, as (vertex, from, to, gain).
        """
        part, worth = self.part, self.worth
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
            for v in self.move(vertex, target):
                for other, heap in enumerate(heaps):
                    if not is_locked[v] and other != part[v]:
                        heappush(heap, (worth[v][part[v]] - worth[v][other], v))
            gain -= loss
            if gain > best_gain or rebalances:
                best_gain, kept = gain, len(moves)
        for vertex, source, _, _ in reversed(moves[kept:]):
            self.move(vertex, source)
        return moves[:kept]


class _Search:
    """The search for a placement of the ``busy`` accounts."""

    def __init__(self, busy: Busy, options: Options, observer: Observer) -> None:
        self._busy, self._options, self._observer = busy, options, observer
        self._weight = np.column_stack((np.ones_like(busy.accounts), busy.load.astype(np.int64)))
        self._homes = np.eye(options.k, dtype=np.int64)[busy.homes]
        self._pull = self._homes * np.where(busy.is_fixed, LOCKED_PULL, options.price_in_scale)[:, None]
        self._nets = replace(busy.nets, weights=SCALE * busy.nets.weights)
        self._levels: list[Ints] = []

    def run(self, trial: Found | None = None) -> tuple[Ints, Ids, Placed]:
        """Search for a placement that needs no more moves than the options allow.

        Returns the accounts that move, in order, the new cluster of every account, and how that placement was
        chosen. ``trial`` is the result of the trial's search, if there was one.
        """
        busy, room = self._busy, self._busy.room
        earlier, tried = (trial.placement, trial.placed) if trial else (None, None)
        search_only = self._options.flat_only or self._options.multilevel
        placed = busy.placed(
            lambda: self._searched(earlier), self._improved, search_only=search_only, tried=tried
        )
        groups, target = np.arange(len(room.current)), busy.target(placed.part)
        shown = busy.groups if placed.is_grouped else None
        groups[busy.accounts] = labels_of(len(placed.part), self._levels) if shown is None else shown
        order = group_by_group(busy.window, room.current, target, groups)
        placement, moving = room.current.copy(), room.affordable(order, target)
        placement[moving] = target[moving]
        placement = room.made(placement if self._options.flat_only else busy.within_budget(target, placement))
        return room.interleaved(order, placement), placement, placed

    def _searched(self, earlier: Ids | None) -> list[Division]:
        """Partition from scratch, also refine an existing placement, and return the results, best first.

        The existing placement is ``earlier``, the trial's. If there is none, the current placement is
        refined, but only if partitioning from scratch has left many transactions across clusters.
        """
        busy, slack = self._busy, self._busy.slack.aimed
        if not self._options.flat_only:
            self._levels = coarsen(ties_of(busy.nets), np.random.default_rng(self._options.seed))
        results = [self._refined(self._levels, None, METHOD if self._levels else FLAT, slack)]
        if self._options.multilevel:
            return [results[0][2]]
        if earlier is not None:
            results.append(self._refined([], earlier[busy.accounts], FROM_TRIAL, slack))
        elif self._levels and results[0][1] > self._nets.km1_max() / 2:
            # The groups explain little. Traffic with hubs does better from where it is.
            results.append(self._refined([], busy.homes, FLAT, slack))
        return [division for _, _, division in sorted(results, key=lambda result: result[:2])]

    def _improved(self, part: Ints, slack: float, extra_moves: Floats | None) -> Ints:
        if extra_moves is None:
            return self._refined([], part, WHOLE_GROUPS, slack)[2].part
        return self._refined([], part, METHOD, slack, extra_moves.astype(np.int64))[2].part

    def _refined(
        self,
        levels: list[Ints],
        start: Ids | Ints | None,
        method: str,
        slack: float,
        extra_moves: Ints | int = 0,
    ) -> tuple[float, int, Division]:
        """Improve a partition on each of the ``levels``, from the coarsest to that of single accounts.

        Returns by how much the result exceeds the clusters' limits, its cost, and its steps.
        """
        busy, price = self._busy, self._options.price_in_scale
        room = np.ceil(busy.limits(slack)).astype(np.int64)
        nets, weights, homes = [self._nets], [self._weight], [self._homes]
        pulls = [self._pull - price * extra_moves]
        for level, onto in enumerate(levels, 1):
            nets.append(coarse := nets[-1].contracted(onto))
            for tables in (weights, pulls, homes):
                tables.append(sums(onto, tables[-1], coarse.vertices))
            self._tell("hg.level", method, level=level, vertices=coarse.vertices, nets=len(coarse.weights))
        # A group starts in the block that has most of its accounts.
        part = homes[-1].argmax(axis=1) if start is None else start.astype(np.int64)
        parts = [part]
        for level in range(len(levels), -1, -1):
            fm = Refinement(nets[level], weights[level], pulls[level], room, part)
            for number in range(0 if fm.overload() else 1, PASSES_MAX + 1):
                moves = fm.run_pass(rebalances=number == 0)
                self._tell("hg.moves", method, level=level, moves=moves)
                if number and not moves:
                    break
            parts.append(np.array(fm.part) if level else np.where(busy.is_fixed, busy.homes, fm.part))
            part = parts[-1][levels[level - 1]] if level else parts[-1]
        km1, moved = self._nets.km1(part), int((part != busy.homes).sum())
        sizes = np.bincount(part, minlength=self._options.k)
        imbalance = round(float(sizes.max() / sizes.mean() - 1), 6)
        self._tell("hg.quality", method, km1=km1, imbalance=imbalance, moved=moved, final=False)
        return fm.overload(), km1 + price * moved, Division.by_levels(method, levels, parts)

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
        _, placement, placed = _Search(training, options, planner.trial_observer(self._observer)).run()
        return Found(placement, placed)

    def final(self, busy: Busy, options: Options, tried: Found) -> Plan:
        order, target, placed = _Search(busy, options, self._observer).run(tried)
        rows = explained(busy.window, busy.room.current, target, order)
        return planner.plan_of(busy.window, busy.room.current, rows, options.k, placed)


def adopt(sample: Sample, current: Ids, given: Ids, k: int) -> Plan:
    """The plan that reaches the partition ``given``, renumbered so that the fewest accounts move."""
    overlap = np.bincount(given * k + current, minlength=k * k).reshape(k, k)
    target = np.array(assignment(-overlap), dtype=np.int32)[given]
    order = group_by_group(sample, current, target, find_groups(sample))
    return planner.plan_of(sample, current, explained(sample, current, target, order), k)
