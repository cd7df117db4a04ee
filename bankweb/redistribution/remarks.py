"""Says in words what a plan's figures leave open: how sure they are, when the moves pay, what is unfair."""

from __future__ import annotations

from typing import Any, Final

from bankweb.orchestration.bank import topology
from bankweb.redistribution.conditions import would_slow
from bankweb.redistribution.models import Redistribution

UNEVEN_POINTS: Final = 10.0
"""An uploaded partition is no fair rival if it is so much less even than ours."""
SLOWER: Final = "More transfers will cross clusters than before, which is expected to slow the bank."


def remarks(row: Redistribution) -> list[str]:
    predicted = row.predicted or {}
    if row.ours:
        return _unevenness(predicted, row.ours)
    if "low_pct" not in predicted or row.undoes:
        return []
    effect = SLOWER if row.before and would_slow(row.before, predicted) else _payback(predicted, row.total)
    return [_certainty(predicted), *_newcomers(predicted), effect]


def _certainty(predicted: dict[str, Any]) -> str:
    low, high = predicted["low_pct"], predicted["high_pct"]
    return f"If the traffic stays as it is, {low:.0f} to {high:.0f} % will cross."


def _newcomers(predicted: dict[str, Any]) -> list[str]:
    bank, seen = topology(), predicted["accounts_seen"]
    known = f"Of the newest transfers, {predicted['unseen_pct']:.0f} % had an account not seen before."
    unknown = (
        f"The plan has seen {seen:,} of {bank.accounts:,} accounts. It cannot know the others: wherever they"
        f" begin to trade, about {100 - 100 / len(bank.clusters):.0f} % of their transfers will cross."
    )
    return [known, unknown] if seen < 0.95 * bank.accounts else [known]


def _payback(predicted: dict[str, Any], moves: int) -> str:
    if predicted["paid_after"] is None:
        return "The moves only even out the load: no fewer transfers will cross."
    subject = "the move pays" if moves == 1 else f"the {moves:,} moves pay"
    return (
        f"At a price of {predicted['price']:g} a move, counted in transfers across clusters, {subject}"
        f" off after {predicted['paid_after']:,} transfers."
    )


def _unevenness(yours: dict[str, Any], ours: dict[str, Any]) -> list[str]:
    return [
        f"Your partition is not balanced, so its share across is no win: one cluster has {yours[name]:.0f} %"
        f" more {what} than the mean, against {ours[name]:.0f} % with ours."
        for name, what in (("load_imbalance_pct", "load"), ("account_imbalance_pct", "accounts"))
        if yours[name] > ours[name] + UNEVEN_POINTS
    ][:1]
