"""Assigns each account of a replayed file to a cluster, epoch by epoch.

It uses neither a bank nor a clock, so the same seed gives the same result. Each epoch is first *opened*: its
new accounts are placed, and its figures are computed. Only then may a plan use that epoch's transfers.
"""

from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final

import numpy as np

from consensus import placements
from consensus.benchmark.epochs import partitioners
from consensus.benchmark.epochs.options import BY_NUMBER, FIXED, USERS, EpochOptions
from consensus.benchmark.epochs.rows import Rows
from consensus.redistribution.next_epoch import planner
from consensus.redistribution.next_epoch.newcomers import UNPLACED, open_newcomers
from consensus.redistribution.next_epoch.planner import EPOCHS_KEPT, Prediction
from consensus.redistribution.partitioner.traffic import Ids, Sample

TRANSFER_WEIGHT: Final = 10


class Sorting:
    """Keeps the cluster of each account name in a replayed file (``rows``), and plans the moves.

    Clusters are numbered from 0, as *blocks*. A name that has not appeared yet is ``UNPLACED``.

    Args:
        spare: the number of unused bank accounts in each block.
        owners: the blocks of the names that have a bank account already.
    """

    def __init__(
        self, rows: Rows, options: EpochOptions, spare: Sequence[int], owners: Ids | None = None
    ) -> None:
        self.owners = np.full(len(rows.names), UNPLACED, dtype=np.int32) if owners is None else owners
        self.diverted = 0
        """How many new accounts were put into another cluster, because the one chosen for them was full."""
        self.overloads = 0
        """How many plans of an external partitioner, such as METIS, gave a cluster more load than allowed.

        The load is that of the past traffic from which the plan was made.
        """
        self._names, self._samples, self._options = rows.names, rows.samples(), options
        self._spare = np.array(spare)
        self._range_ends = self._spare.cumsum()
        self._opened = 0
        self._prediction: Prediction | None = None
        self._misses: list[float] = []
        self._terms = planner.Options(
            len(spare),
            price=options.move_price,
            fade=options.fade,
            load_slack=options.load_slack / 100,
            max_moves=options.max_moves or None,
            newcomers=options.newcomers == "beside",
            seed=options.seed % 2**31,
        )
        is_other = options.placement not in ("ours", *FIXED)
        self._partitioner = partitioners.load(options.placement) if is_other else None

    def open(self) -> dict[str, Any]:
        """Begin the next epoch: assign clusters to its new accounts, and return the epoch's figures."""
        sample, k = self._samples[self._opened], self._terms.k
        is_new = self.owners == UNPLACED
        load = [0.0] * k
        if self._opened:
            load = (
                self._options.fade * self._samples[self._opened - 1].load(self.owners.clip(0), k)
            ).tolist()
        homes = None if self._terms.newcomers else self._homes
        self.owners, diverted = open_newcomers(sample, self.owners, load, self._spare.tolist(), homes)
        opened = np.bincount(self.owners[is_new & (self.owners != UNPLACED)], minlength=k)
        self._spare -= opened
        self.diverted += diverted
        self._opened += 1
        cross_pct, predicted = sample.cross_shard_pct(self.owners), self._prediction
        if predicted is not None:
            self._misses.append(cross_pct - predicted.cross_shard_pct)
        hub_share = int(sample.uses().max()) / len(sample.accounts)
        return {
            "epoch": self._opened,
            "transfers": sample.count,
            "newcomers": int(opened.sum()),
            "unseen_pct": round(100 * float(is_new[sample.accounts].reshape(-1, 2).any(axis=1).mean()), 2),
            **shares(cross_pct / 100, np.bincount(self.owners[sample.accounts], minlength=k).tolist()),
            "least_imbalance_pct": round(100 * max(k * hub_share - 1, 0.0), 2),
            "predicted_pct": predicted and predicted.cross_shard_pct,
            "predicted_low_pct": predicted and predicted.low_pct,
            "predicted_high_pct": predicted and predicted.high_pct,
            "paid_after": predicted and predicted.paid_after,
        }

    def plan(self, *, predicts: bool = True) -> Ids:
        """Plan from the epochs so far, and return the new cluster of each account of the file.

        With ``predicts`` false, an external partitioner is not run a second time to predict the plan's share
        across. The caller sets :attr:`owners` once the accounts have moved.
        """
        past = self._samples[: self._opened][-EPOCHS_KEPT:]
        if self._options.placement == "ours":
            plan = planner.plan_epoch(past, self.owners, self._terms, misses=self._misses)
            self._prediction = plan.prediction
            return plan.owners
        target = self._partitioned(past, self.owners, is_trial=False)
        # A user's program may keep a state, so it is called once for each epoch and not for a trial.
        if predicts and not self._options.placement.startswith(USERS):
            moves = int(np.count_nonzero(target != self.owners))
            self._prediction = planner.predict(
                past, self.owners, self._terms, self._partitioned, moves, self._misses
            )
        return target

    @cached_property
    def _homes(self) -> Ids:
        """The cluster in which each account of the file starts, by a fixed rule such as hashing.

        This is used unless new accounts are opened in the cluster of their first partner.
        """
        k, seed, names = self._terms.k, self._terms.seed, self._names
        if self._options.newcomers == BY_NUMBER:  # in a new bank, the spare accounts are the initial ranges
            return self._range_ends.searchsorted(list(map(int, names))).astype(np.int32)
        if self._options.placement == "ranges":
            return np.array(placements.by_ranges(names, k), dtype=np.int32)
        if self._options.placement == "ring":
            return np.array(placements.by_ring(names, placements.ring_of(k, seed), seed), dtype=np.int32)
        return np.array(placements.by_hash(names, k, seed), dtype=np.int32)

    def _partitioned(self, past: Sequence[Sample], owners: Ids, *, is_trial: bool = True) -> Ids:
        """Run an external partitioner, such as METIS, on the ``past`` epochs, and return the new owners.

        If it moves more accounts than ``max_moves`` allows, only the busiest of them move.
        """
        if self._partitioner is None or not any(epoch.count for epoch in past):
            return owners
        weights = TRANSFER_WEIGHT * self._options.fade ** np.arange(len(past) - 1, -1, -1.0)
        pairs = np.concatenate([epoch.accounts for epoch in past]).reshape(-1, 2)
        weight = np.repeat(weights, [epoch.count for epoch in past])
        active, ends = np.unique(np.sort(pairs[weight > 0]), return_inverse=True)
        ends, weight = ends.reshape(-1, 2), weight[weight > 0]
        loads = np.bincount(ends.ravel(), np.repeat(weight, 2))
        keys, net = np.unique(ends[:, 0] * len(active) + ends[:, 1], return_inverse=True)
        tails, heads = np.divmod(keys, len(active))
        traffic = partitioners.Traffic(
            nets=list(zip(tails.tolist(), heads.tolist(), strict=True)),
            weights=np.ceil(np.bincount(net, weight)).astype(int).tolist(),
            loads=np.ceil(loads).astype(int).tolist(),
            owners=owners[active].tolist(),
            names=[self._names[vertex] for vertex in active.tolist()],
            clusters=self._terms.k,
            slack=self._terms.load_slack,
            seed=self._terms.seed,
        )
        part = partitioners.checked_call(self._partitioner, traffic)
        limit = (1 + traffic.slack) * sum(traffic.loads) / traffic.clusters + max(traffic.loads)
        self.overloads += not is_trial and bool(np.bincount(part, traffic.loads).max() > limit)
        moving = np.flatnonzero(part != owners[active])
        moving = moving[np.argsort(-loads[moving], kind="stable")][: self._terms.max_moves]
        target = owners.copy()
        target[active[moving]] = part[moving]
        return target


def shares(cross_share: float, accesses: Sequence[int]) -> dict[str, float]:
    """An epoch's share across and its load imbalance, in percent. ``accesses`` has a count per cluster."""
    imbalance = max(accesses) * len(accesses) / max(sum(accesses), 1) - 1
    return {"cross_shard_pct": round(100 * cross_share, 2), "load_imbalance_pct": round(100 * imbalance, 2)}
