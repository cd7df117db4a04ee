"""A chart of a balance over time, as coordinates that a template draws without JavaScript."""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from typing import Final, NamedTuple

from bankweb.ledger.account_history import Change

WIDTH: Final = 1_000.0
HEIGHT: Final = 100.0


class Line(NamedTuple):
    """A line segment in chart coordinates. ``known`` is true if no change is missing between its ends."""

    x1: float
    y1: float
    x2: float
    y2: float
    known: bool


class Chart(NamedTuple):
    """A balance over time."""

    lines: list[Line]
    highest: int
    lowest: int
    first: datetime.datetime
    last: datetime.datetime


def chart_of(changes: Sequence[Change], balance: int | None, version: int | None) -> Chart | None:
    """A step chart of an account's balance up to now; None if no change is known.

    Args:
        changes: the known changes of the account, oldest first. Each change increases the version by one.
        balance, version: the current values; None if no node reports them.
    """
    if not changes:
        return None
    now = max(datetime.datetime.now(datetime.UTC), changes[-1].at)
    first_change_at = changes[0].at
    span_s = max((now - first_change_at).total_seconds(), 1e-3)  # never zero, because it is a divisor
    # The balance before the first change is drawn in a margin on the left.
    margin_s = span_s / 20
    balances = [value for change in changes for value in (change.balance, change.balance - change.delta)]
    if balance is not None:
        balances.append(balance)
    highest_balance = max(balances)

    def time_to_x(at: datetime.datetime) -> float:
        return round(WIDTH * ((at - first_change_at).total_seconds() + margin_s) / (span_s + margin_s), 1)

    def balance_to_y(value: int) -> float:
        return round(HEIGHT * (1 - value / max(1, highest_balance)), 1)

    lines: list[Line] = []
    previous_x, previous_y = 0.0, balance_to_y(changes[0].balance - changes[0].delta)
    previous_version = changes[0].version - 1
    for change in changes:
        change_x = time_to_x(change.at)
        y_before, y_after = balance_to_y(change.balance - change.delta), balance_to_y(change.balance)
        is_consecutive = change.version == previous_version + 1
        lines.append(Line(previous_x, previous_y, change_x, y_before, known=is_consecutive))
        lines.append(Line(change_x, y_before, change_x, y_after, known=True))
        previous_x, previous_y, previous_version = change_x, y_after, change.version
    if balance is not None:
        lines.append(
            Line(previous_x, previous_y, WIDTH, balance_to_y(balance), known=version == previous_version)
        )
    return Chart(lines, highest_balance, min(balances), first_change_at, now)
