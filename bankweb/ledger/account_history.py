"""The history of an account's balance, from the transactions that this site has stored.

Each committed transaction records the account's resulting balance and version. The site does not store the
transactions of benchmarks, batches, test sets or its own background traffic. But the version counts every
change of the account, so the site can tell how many changes are missing.
"""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import asdict

from bankweb.ledger import history, records, undone
from bankweb.ledger.change_sources import Stretch, known_changes, stretches_of
from bankweb.ledger.gateway import incarnation
from bankweb.ledger.schemas import KeptTransaction
from bankweb.store import read
from consensus.client.results import COMMITTED
from consensus.protocol.types import AccountId
from consensus.trace.words import in_words

ROWS_MAX: Final = 200


class Change(NamedTuple):
    """A committed change of an account. ``balance`` and ``version`` are the values after the change."""

    at: datetime.datetime
    delta: int
    balance: int
    version: int
    url: str


class History(NamedTuple):
    """The stored transactions of an account.

    Attributes:
        rows: the transactions, highest version first, in the form of :func:`with_effect_on`. Each has
            ``reset_follows``, which is true if the bank was reset or restored between this row and the next
            newer one. ``then`` says which: ``reset``, ``restore``, or "" if that is not known.
        next: the cursor for older rows, or "" if there are none.
        changes: the committed changes that the bank still holds, oldest first.
        oldest: the time of the site's oldest stored transaction, on any account; None if there is none.
        latest_stretches: the changes after the newest stored one, by source. A row's ``stretches`` are
            those directly before it.
    """

    rows: list[dict[str, Any]]
    next: str
    changes: list[Change]
    oldest: datetime.datetime | None
    latest_stretches: Sequence[Stretch] = ()

    @property
    def has_known_sources(self) -> bool:
        return any(stretch.source for stretch in self.latest_stretches)

    def missing_change_count(self, version: int | None) -> int:
        return max(0, (version or 0) - len({change.version for change in self.changes}))


async def history_of(account: AccountId, version: int | None = None) -> History:
    page = await history.page({"account": account}, "", ROWS_MAX)
    rows = [with_effect_on(account, row) for row in page.rows]
    await _note_resets(rows)
    oldest = await read(records.oldest_answered_at)
    known = await known_changes(account)
    for row in rows:
        row["stretches"] = stretches_of(page.gaps.get(row["id"]), known)
    latest = stretches_of(page.gap_up_to(version), known)
    return History(rows, page.next, _held_changes(rows), oldest, latest)


def with_effect_on(account: AccountId, row: KeptTransaction) -> dict[str, Any]:
    """The members of a transaction for a template, plus its effect on ``account``.

    These keys are added:

    * ``why``: the reason why the transaction did not commit, or "".
    * ``delta``: the change to this account's balance.
    * ``others``: the other accounts of the transaction.
    * ``balance``, ``version``: the account's values after the transaction, or None if it did not commit.
    """
    account_after = row.accounts.get(str(account)) if row.outcome == COMMITTED else None
    return {
        **asdict(row),
        "why": in_words(row.reason) if row.reason else "",
        "delta": sum(delta for leg_account, delta in row.legs if leg_account == account),
        "others": [leg_account for leg_account, _ in row.legs if leg_account != account],
        "balance": None if account_after is None else account_after.balance,
        "version": None if account_after is None else account_after.version,
    }


async def _note_resets(rows: list[dict[str, Any]]) -> None:
    beginnings: dict[int, str] = {}
    if any(undone.is_past(row["incarnation"]) for row in rows):
        (*restored, oldest), began_empty = await undone.lineage()
        beginnings = dict.fromkeys(restored, "restore") | {oldest: "reset" if began_empty else ""}
    newer_incarnation = incarnation()
    for row in rows:
        row_incarnation = row["incarnation"] or newer_incarnation  # missing in rows of older releases
        row["reset_follows"] = row_incarnation < newer_incarnation
        row["then"] = beginnings.get(newer_incarnation, "")
        newer_incarnation = row_incarnation


def _held_changes(rows: list[dict[str, Any]]) -> list[Change]:
    return [
        Change(row["created"], row["delta"], row["balance"], row["version"], row["url"])
        for row in reversed(rows)
        if row["version"] is not None and row["delta"] and row["incarnation"] and row["undone"] is False
    ]


# --- the chart, which a template draws without JavaScript -----------------------------------------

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


def chart_of(
    changes: Sequence[Change], balance: int | None, version: int | None, floor: int = 0
) -> Chart | None:
    """A step chart of an account's balance up to now; None if no change is known.

    Args:
        changes: the known changes of the account, oldest first. Each change increases the version by one.
        balance, version: the current values; None if no node reports them.
        floor: the balance at the foot of the chart.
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
        return round(HEIGHT * (1 - (value - floor) / max(1, highest_balance - floor)), 1)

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
