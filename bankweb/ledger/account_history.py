"""The history of an account's balance, from the transactions that this site has stored.

Each committed transaction records the account's resulting balance and version. The site does not store the
transactions of benchmarks, batches, test sets or its own background traffic. But the version counts every
change of the account, so the site can tell how many changes are missing.
"""

from __future__ import annotations

import datetime
from typing import Any, Final, NamedTuple

from bankweb.ledger import history, records
from bankweb.ledger.account_order import Gap
from bankweb.ledger.gateway import incarnation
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
            ``reset_follows``, which is true if the bank was reset between this row and the next newer one.
        next: the cursor for older rows, or "" if there are none.
        changes: the committed changes since the bank was last reset, oldest first.
        oldest: the time of the site's oldest stored transaction, on any account; None if there is none.
        latest_gap: the changes after the newest stored one.
    """

    rows: list[dict[str, Any]]
    next: str
    changes: list[Change]
    oldest: datetime.datetime | None
    latest_gap: Gap | None = None

    def missing_change_count(self, version: int | None) -> int:
        return max(0, (version or 0) - len({change.version for change in self.changes}))


async def history_of(account: AccountId, version: int | None = None) -> History:
    page = await history.page({"account": account}, "", ROWS_MAX)
    rows = [with_effect_on(account, row) for row in page.rows]
    _note_resets(rows)
    oldest = await read(records.oldest_answered_at)
    return History(rows, page.next, _changes_since_reset(rows), oldest, page.gap_up_to(version))


def with_effect_on(account: AccountId, row: dict[str, Any]) -> dict[str, Any]:
    """A transaction (see :func:`bankweb.ledger.history.describe`), plus its effect on ``account``.

    These keys are added:

    * ``why``: the reason why the transaction did not commit, or "".
    * ``delta``: the change to this account's balance.
    * ``others``: the other accounts of the transaction.
    * ``balance``, ``version``: the account's values after the transaction, or None if it did not commit.
    """
    account_after = row["accounts"].get(str(account)) if row["outcome"] == COMMITTED else None
    return {
        **row,
        "why": in_words(row["reason"]) if row["reason"] else "",
        "delta": sum(delta for leg_account, delta in row["legs"] if leg_account == account),
        "others": [leg_account for leg_account, _ in row["legs"] if leg_account != account],
        "balance": None if account_after is None else account_after["balance"],
        "version": None if account_after is None else account_after["version"],
    }


def _note_resets(rows: list[dict[str, Any]]) -> None:
    newer_incarnation = incarnation()
    for row in rows:
        row_incarnation = row["incarnation"] or newer_incarnation  # missing in rows of older releases
        row["reset_follows"] = row_incarnation < newer_incarnation
        newer_incarnation = row_incarnation


def _changes_since_reset(rows: list[dict[str, Any]]) -> list[Change]:
    current_incarnation = incarnation()
    return [
        Change(row["created"], row["delta"], row["balance"], row["version"], row["url"])
        for row in reversed(rows)
        if row["version"] is not None and row["delta"] and row["incarnation"] == current_incarnation
    ]
