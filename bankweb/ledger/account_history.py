"""The history of an account's balance, from the transactions that this site has stored.

Each committed transaction has the account's balance and version after it. Versions count all changes of an
account, so the site can count the changes that it has not stored: those made by benchmarks, batches, test
sets and its own traffic.
"""

from __future__ import annotations

import datetime
from typing import Any, Final, NamedTuple

from bankweb.ledger import history, records
from bankweb.ledger.gateway import incarnation
from bankweb.store import read
from consensus.client.results import COMMITTED
from consensus.protocol.types import AccountId
from consensus.trace.words import in_words

ROWS: Final = 200
"""The chart is made of this many of the newest transactions."""


class Change(NamedTuple):
    """A committed change: ``version`` and ``balance`` after it."""

    at: datetime.datetime
    delta: int
    balance: int
    version: int
    url: str


class History(NamedTuple):
    """The stored transactions of an account.

    Attributes:
        rows: newest first, each as :func:`seen_from` gives it, and with ``reset_follows``: the bank was reset
            after it and before the next newer one.
        next: the cursor for older rows, "" at the end.
        changes: the committed changes in the bank's present incarnation, oldest first.
        oldest: when the oldest stored transaction of any account was answered; None without one.
    """

    rows: list[dict[str, Any]]
    next: str
    changes: list[Change]
    oldest: datetime.datetime | None

    def unlisted(self, version: int | None) -> int:
        """How many of the account's ``version`` changes are missing from ``changes``."""
        return max(0, (version or 0) - len({change.version for change in self.changes}))


async def history_of(account: AccountId) -> History:
    """The history of an account, from its newest :data:`ROWS` stored transactions."""
    page = await history.page({"account": account}, "", ROWS)
    rows = [seen_from(account, row) for row in page.rows]
    _mark_resets(rows)
    return History(rows, page.next, _changes(rows), await read(records.oldest))


def seen_from(account: AccountId, row: dict[str, Any]) -> dict[str, Any]:
    """A stored transaction (:func:`bankweb.ledger.history.describe`) from the view of one account.

    Further keys: ``why`` it did not commit, in words, or ""; ``delta``; ``others``, the other accounts;
    ``balance`` and ``version`` after it, None unless it committed.
    """
    seen = row["accounts"].get(str(account)) if row["outcome"] == COMMITTED else None
    return {
        **row,
        "why": in_words(row["reason"]) if row["reason"] else "",
        "delta": sum(delta for leg, delta in row["legs"] if leg == account),
        "others": [leg for leg, _ in row["legs"] if leg != account],
        "balance": None if seen is None else seen["balance"],
        "version": None if seen is None else seen["version"],
    }


def _mark_resets(rows: list[dict[str, Any]]) -> None:
    later = incarnation()
    for row in rows:
        own = row["incarnation"] or later  # missing in rows of older releases
        row["reset_follows"] = own < later
        later = own


def _changes(rows: list[dict[str, Any]]) -> list[Change]:
    """Changes of the present incarnation, by version: rows that are stored together may be in any order."""
    now = incarnation()
    found = {
        row["version"]: Change(row["created"], row["delta"], row["balance"], row["version"], row["url"])
        for row in rows
        if row["version"] is not None and row["incarnation"] == now
    }
    return [found[version] for version in sorted(found)]
