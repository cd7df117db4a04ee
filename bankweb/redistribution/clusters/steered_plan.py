"""Plans a move by hand, a drain or a fill from the traffic recorded so far, without waiting for more."""

import asyncio
import hashlib
from collections.abc import Sequence
from typing import Any, Final

import msgspec
import numpy as np

from bankweb.redistribution import records
from bankweb.redistribution.drains import drains
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.moving import present
from bankweb.redistribution.names import names
from bankweb.redistribution.planning.earlier_groups import earlier_groups
from bankweb.redistribution.planning.last_traffic import LastTraffic
from bankweb.redistribution.planning.overfitting import fitted_to
from bankweb.redistribution.records import DRAIN, FILL, MOVE
from bankweb.redistribution.traffic import FEW_MAX, coverage_of, gatherer, now_ms
from consensus.protocol.types import AccountId
from consensus.redistribution import fill_drain
from consensus.redistribution.fill_drain import Mask
from consensus.redistribution.partitioner.groups import find_groups
from consensus.redistribution.partitioner.move_list import explained, group_by_group
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample
from consensus.redistribution.picture import Picture
from consensus.redistribution.plans import Placement

METHODS: Final = {MOVE: "by hand", DRAIN: "group by group", FILL: "group by group"}


async def plan_into(row: Redistribution, ranges: Sequence[tuple[AccountId, AccountId]]) -> list[list[int]]:
    """Plan the move, drain or fill ``row``: set its plan, metrics and map, and return its moves.

    For a move by hand, ``ranges`` are the accounts to move, as (first, last).
    """
    placement, closed = gatherer().placement.frozen(), drains().closed
    sample, taken_ms = (await gatherer().window()).among(placement.accounts), now_ms()
    earlier = None if row.purpose == MOVE else await earlier_groups(row.incarnation, placement.accounts)
    shown, _, last = await present.subject()
    last = last if last and shown == "last_traffic" and last.sample.vertices <= placement.accounts else None
    expected_pct = await last.expected_pct(placement.blocks) if last else None
    planner = _Planner(row, placement, closed, earlier)
    moves = await asyncio.to_thread(planner.plan, sample, ranges, taken_ms, expected_pct)
    if last is not None:
        effect = await last.effect(row, len(moves), placement.blocks, placement.after(moves))
        row.last_traffic = msgspec.to_builtins(effect)
        if sample.count <= FEW_MAX:  # as after a restart; the map would lose its groups while they move
            row.picture = await asyncio.to_thread(_picture_of, last, placement, moves)
    return moves


def _picture_of(last: LastTraffic, placement: Placement, moves: list[list[int]]) -> bytes:
    return records.packed({**last.picture(placement, names()).document(moves), "search": []})


class _Planner:
    def __init__(
        self, row: Redistribution, placement: Placement, closed: set[int], earlier: Ids | None
    ) -> None:
        assert row.cluster is not None
        self._row, self._placement, self._block = row, placement, placement.block_of[row.cluster]
        self._was_open: Mask = np.array([cluster not in closed for cluster in placement.clusters])
        self._is_open = self._was_open.copy()
        self._is_open[self._block] = row.purpose != DRAIN
        self._earlier_groups = np.full(placement.accounts, -1) if earlier is None else earlier

    def plan(
        self,
        sample: Sample,
        ranges: Sequence[tuple[AccountId, AccountId]],
        taken_ms: float,
        expected_pct: float | None,
    ) -> list[list[int]]:
        """Set the row's plan, metrics and map from the traffic ``sample``, and return the moves.

        If an earlier plan was made from ``sample``, the sample's share across is too optimistic.
        ``expected_pct`` is then the share to expect of new transfers (:mod:`overfitting`); otherwise None.
        """
        row, current, clusters = self._row, self._placement.blocks, self._placement.clusters
        name_of = names()
        picture = Picture(sample, current, clusters, names=name_of)
        groups = self._with_earlier_groups(sample, picture.groups)
        if row.purpose == MOVE:
            target = current.copy()
            for first, last in ranges:
                target[first - 1 : last] = self._block
        else:
            target = self._place(sample, groups)
        table = explained(sample, current, target, group_by_group(sample, current, target, groups))
        table[:, 0] += 1
        table[:, 1:3] = np.array(clusters)[table[:, 1:3]]
        if row.purpose == DRAIN and self._placement.births:  # openings go where this account goes
            table = table[np.argsort(table[:, 0] != self._placement.last_initial, kind="stable")]
        moves: list[list[int]] = table.tolist()
        row.total, row.method = len(moves), METHODS[row.purpose]
        row.digest = hashlib.sha256(table[:, :3].tobytes()).hexdigest()[:16]
        row.before = _figures(sample, current, self._was_open)
        row.predicted = _figures(sample, target, self._is_open)
        if self._is_chosen_for_traffic() and sample.count > FEW_MAX:
            before_pct, after_pct = self._trial(sample)
            if expected_pct is not None:
                has_groups = bool(picture.groups.max() >= 0)
                fit_points = expected_pct - sample.cross_shard_pct(current)
                before_pct = expected_pct
                after_pct = _after_earlier_fit(sample, target, after_pct, fit_points, has_groups=has_groups)
            row.before["cross_shard_pct"], row.predicted["cross_shard_pct"] = before_pct, round(after_pct, 3)
            row.predicted |= fitted_to(sample, target, taken_ms)
        row.picture = records.packed({**picture.document(moves), "search": []})
        row.plan = records.packed(
            {
                "moves": moves,
                "table": [],
                "method": row.method,
                "names": {str(move[0]): name_of[move[0]] for move in moves if move[0] in name_of},
                "clusters": list(clusters),
                "weights": [sample.load(current, len(clusters)).tolist(), self._placement.sizes()],
            }
        )
        return moves

    def _is_chosen_for_traffic(self) -> bool:
        """A move by hand is not. Nor is a drain into an empty cluster, as in a resize: it changes no cut."""
        if into := self._row.options.get("into"):
            return self._placement.block_of[into] in self._placement.blocks
        return bool(self._row.purpose != MOVE)

    def _place(self, sample: Sample, groups: Ints) -> Ids:
        if into := self._row.options.get("into"):
            blocks = self._placement.blocks.copy()
            blocks[blocks == self._block] = self._placement.block_of[into]
            return blocks
        place = fill_drain.drained if self._row.purpose == DRAIN else fill_drain.filled
        return place(sample, groups, self._placement.blocks, self._block, self._is_open)

    def _with_earlier_groups(self, sample: Sample, groups: Ints) -> Ints:
        """Complete ``groups`` with earlier plans' groups, for accounts of which ``sample`` says too little.

        A group is a set of accounts that trade with each other. The sample may be too small to show one,
        because the nodes forget their traffic when they restart, and because the window begins anew after a
        load.
        """
        is_told = (groups >= 0) | ((sample.uses() > 0) & coverage_of(sample).is_enough)
        return np.where(is_told | (self._earlier_groups < 0), groups, self._earlier_groups + groups.max() + 1)

    def _trial(self, sample: Sample) -> tuple[float, float]:
        """Predict the share across before and after the moves, by a trial on ``sample``.

        The trial is planned from the older transactions and measured on the newest, because a plan looks too
        good on the transactions that it was made from.
        """
        shown, held_back = sample.shown_and_held_back()
        groups = find_groups(shown) if coverage_of(shown).is_enough else np.full(shown.vertices, -1)
        trial = self._place(shown, self._with_earlier_groups(shown, groups))
        before_pct = held_back.cross_shard_pct(self._placement.blocks)
        return round(before_pct, 3), round(held_back.cross_shard_pct(trial), 3)


def _after_earlier_fit(
    sample: Sample, target: Ids, trial_pct: float, fit_points: float, *, has_groups: bool
) -> float:
    """Correct the share across that a trial predicts (``trial_pct``) for the overfitting of an earlier plan.

    The earlier plan was made from the transfers in ``sample``, so their share across is ``fit_points`` lower
    than that of new transfers would be. This adds those points to the prediction, but not beyond the share
    across of randomly chosen partners.

    If the accounts trade in groups (``has_groups``), the trial already includes most of that error. The
    points are then added to the sample's own share under the planned owners ``target``, and the result is the
    larger of that sum and ``trial_pct``.
    """
    if has_groups:
        return max(trial_pct, sample.cross_shard_pct(target) + fit_points)
    shares = np.bincount(target[sample.accounts]) / len(sample.accounts)
    return min(trial_pct + fit_points, max(trial_pct, 100 * (1 - float(shares @ shares))))


def _figures(sample: Sample, blocks: Ids, is_open: Mask) -> dict[str, Any]:
    """The figures of ``sample`` under the owners ``blocks``.

    A closed cluster that owns nothing does not count for the imbalances.
    """
    is_counted = is_open | (np.bincount(blocks, minlength=len(is_open)) > 0)
    return sample.figures((is_counted.cumsum(dtype=np.int32) - 1)[blocks], int(is_counted.sum()))
