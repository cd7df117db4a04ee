"""Writes the remarks that accompany a plan's figures.

They say, for example, how certain the prediction is, how soon the moves repay their cost, and whether an
uploaded partition is too unbalanced for a fair comparison.
"""

from typing import Final

from msgspec import UNSET

from bankweb.orchestration import births
from bankweb.orchestration.bank import topology
from bankweb.redistribution.drains import drains
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.planning.conditions import would_slow
from bankweb.redistribution.records import MOVE, PLAN, StoredFigures
from bankweb.redistribution.schemas import Figures, Prediction

UNEVEN_POINTS: Final = 10.0
"""An uploaded partition gets a warning if its imbalance exceeds ours by more than this many points.

*Ours* is the result of the bank's own partitioner, and the points are percentage points. An unbalanced
partition reaches a low share across more easily, so comparing the two would mislead.
"""
SLOWER: Final = "More transfers will cross clusters than before, which is expected to slow the bank."
NO_PIN: Final = "The accounts are not pinned: a later plan, even an automatic one, may move them again."
NO_TRAFFIC: Final = (
    "No traffic is recorded, so this evens out the counts. Groups of an earlier plan stay whole."
)


def remarks(row: Redistribution, figures: StoredFigures) -> list[str]:
    before, predicted = figures.before, figures.predicted
    if row.is_cut_short:
        return [_cut_short(row, has_prediction=predicted is not None)]
    if row.undoes:
        return _staying(row.options.get("not_undone", 0), row.options.get("kept_out", 0))
    if before is None or predicted is None:
        return []
    if row.purpose == MOVE:
        return [NO_PIN] if row.total else []
    if row.purpose != PLAN:
        return [NO_TRAFFIC] if row.total and not before.window else []
    if figures.ours:
        return _unevenness(predicted, figures.ours)
    uneven = [_whole_groups(predicted if row.total else before)] if predicted.stays_uneven else []
    if predicted.low_pct is UNSET:
        return uneven
    is_slower = would_slow(before.cross_shard_pct, predicted.cross_shard_pct)
    return [
        *uneven,
        _certainty(predicted),
        *_newcomers(predicted),
        SLOWER if is_slower else _payback(predicted, row.total),
    ]


def _cut_short(row: Redistribution, *, has_prediction: bool) -> str:
    prediction = " The prediction is for all of them." if has_prediction else ""
    return f"Only {row.moved:,} of {row.total:,} moves were made, and the rest will not be.{prediction}"


def _staying(not_undone: int, kept_out: int) -> list[str]:
    causes = {"their former cluster is closed": kept_out, "they have moved again": not_undone - kept_out}
    return [
        f"Accounts that stay, because {cause}: {count:,}." for cause, count in causes.items() if count > 0
    ]


def _whole_groups(figures: Figures) -> str:
    return (
        f"The load stays uneven, with one cluster {figures.load_imbalance_pct:.0f} % above the mean, since"
        " splitting groups would cost more than it gains. Set load_epsilon to force an even load."
    )


def _certainty(predicted: Prediction) -> str:
    return f"If the traffic stays as it is, {predicted.low_pct:.0f} to {predicted.high_pct:.0f} % will cross."


def _newcomers(predicted: Prediction) -> list[str]:
    bank, accounts, seen = topology(), births.last_account(), predicted.accounts_seen or 0
    active_count = len(bank.cluster_by_id.keys() - drains().closed)
    known = f"Of the newest transfers, {predicted.unseen_pct:.0f} % had an account not seen before."
    unknown = (
        f"The plan has seen {seen:,} of {accounts:,} accounts. It cannot know the others: wherever they"
        f" begin to trade, about {100 - 100 / active_count:.0f} % of their transfers will cross."
    )
    return [known, unknown] if seen < 0.95 * accounts else [known]


def _payback(predicted: Prediction, moves: int) -> str:
    if predicted.paid_after is None:
        return "The moves only even out the load: no fewer transfers will cross."
    subject = "the move pays" if moves == 1 else f"the {moves:,} moves pay"
    return (
        f"At a price of {predicted.price:g} a move, counted in transfers across clusters, {subject}"
        f" off after {predicted.paid_after:,} transfers."
    )


def _unevenness(yours: Figures, ours: Figures) -> list[str]:
    return [
        f"Your partition is not balanced, so its share across misleads: one cluster has {yours_pct:.0f} %"
        f" more {what} than the mean, against {ours_pct:.0f} % with ours."
        for what, yours_pct, ours_pct in (
            ("load", yours.load_imbalance_pct, ours.load_imbalance_pct),
            ("accounts", yours.account_imbalance_pct, ours.account_imbalance_pct),
        )
        if yours_pct > ours_pct + UNEVEN_POINTS
    ][:1]
