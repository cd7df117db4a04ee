"""A chart of a balance over time, as coordinates that a template draws without a script."""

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
    """A balance over time.

    Attributes:
        lines: from left to right.
        highest, lowest: the extremes of the known balances.
        first, last: the time of the first change, and the time at the chart's right edge.
    """

    lines: list[Line]
    highest: int
    lowest: int
    first: datetime.datetime
    last: datetime.datetime


def chart_of(changes: Sequence[Change], balance: int | None, version: int | None) -> Chart | None:
    """A step chart of an account's balance up to now; None if no change is known.

    Args:
        changes: oldest first.
        balance, version: the current values; None if no node reports them.
    """
    if not changes:
        return None
    now = max(datetime.datetime.now(datetime.UTC), changes[-1].at)
    first = changes[0].at
    span = max((now - first).total_seconds(), 1e-3)
    # The balance before the first change is drawn at the left edge, over a twentieth of the width.
    margin = span / 20
    balances = [value for change in changes for value in (change.balance, change.balance - change.delta)]
    balances += [] if balance is None else [balance]
    highest = max(balances)

    def x(at: datetime.datetime) -> float:
        return round(WIDTH * ((at - first).total_seconds() + margin) / (span + margin), 1)

    def y(value: int) -> float:
        return round(HEIGHT * (1 - value / max(1, highest)), 1)

    lines: list[Line] = []
    previous_x, previous_y = 0.0, y(changes[0].balance - changes[0].delta)
    previous_version = changes[0].version - 1
    for change in changes:
        change_x, y_before, y_after = x(change.at), y(change.balance - change.delta), y(change.balance)
        is_consecutive = change.version == previous_version + 1
        lines.append(Line(previous_x, previous_y, change_x, y_before, known=is_consecutive))
        lines.append(Line(change_x, y_before, change_x, y_after, known=True))
        previous_x, previous_y, previous_version = change_x, y_after, change.version
    if balance is not None:
        lines.append(Line(previous_x, previous_y, WIDTH, y(balance), known=version == previous_version))
    return Chart(lines, highest, min(balances), first, now)
