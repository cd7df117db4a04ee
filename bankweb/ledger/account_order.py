"""Orders an account's stored transactions by the account's version, and finds the versions that are missing.

The site stores answers as they arrive, which is not the order in which the bank ran them.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple

import msgspec

from bankweb.ledger.models import KeptLeg
from bankweb.ledger.undone import is_other_bank
from consensus.client.results import COMMITTED
from consensus.protocol.types import AccountId

NOT_STORED: Final = (
    "the site stores only transactions that were sent to it singly, not those of batches, bulks, "
    "benchmarks, test sets, scenarios, background traffic, or programs that talk to the nodes"
)
OLDEST_GAP: Final = f"{NOT_STORED}; it also deletes its oldest transactions"


class Gap(NamedTuple):
    """Consecutive versions of an account for which no transaction is stored."""

    incarnation: int | None
    first_version: int
    last_version: int

    @property
    def size(self) -> int:
        return self.last_version - self.first_version + 1

    @property
    def why(self) -> str:
        return OLDEST_GAP if self.first_version == 1 else NOT_STORED


class Entry(NamedTuple):
    """A transaction of one account. ``pk`` is 0 until it is in the database.

    ``version`` is the account's version that it produced (``is_change``) or saw, or None if that is unknown.
    ``body`` is its result as JSON.
    """

    tx: str
    pk: int
    outcome: str
    incarnation: int | None
    bank: str
    version: int | None
    is_change: bool
    body: bytes


class _Value(msgspec.Struct):
    version: int


class _Body(msgspec.Struct):
    accounts: dict[str, _Value] = {}


_body_decoder: Final = msgspec.json.Decoder(_Body)


def entry_of(
    account: AccountId,
    tx: str,
    pk: int,
    outcome: str,
    incarnation: int | None,
    bank: str,
    body: bytes,
    delta: int | None,
) -> Entry:
    """``delta`` is None if the legs are not stored."""
    value = _body_decoder.decode(body).accounts.get(str(account))
    version = None if value is None else value.version
    is_change = version is not None and outcome == COMMITTED and delta != 0
    return Entry(tx, pk, outcome, incarnation, bank, version, is_change, body)


def stored_entries(account: AccountId) -> list[Entry]:
    """All stored transactions of an account, the last to arrive first. Runs on the reader's thread."""
    rows = KeptLeg.objects.filter(account=account).order_by("-kept")
    columns = (
        "kept__tx",
        "kept_id",
        "kept__outcome",
        "kept__incarnation",
        "kept__bank",
        "kept__body",
        "kept__legs",
    )
    return [
        entry_of(
            account,
            tx,
            pk,
            outcome,
            incarnation,
            bank or "",
            body,
            dict(msgspec.json.decode(legs)).get(account),
        )
        for tx, pk, outcome, incarnation, bank, body, legs in rows.values_list(*columns)
    ]


def by_version(entries: list[Entry]) -> list[Entry]:
    """Sort ``entries``, newest first. One whose version or incarnation is unknown keeps its place."""
    places = [i for i, entry in enumerate(entries) if entry.version is not None and entry.incarnation]
    placed = sorted(
        (entries[i] for i in places),
        key=lambda entry: (
            not is_other_bank(entry.bank),
            entry.incarnation,
            entry.version,
            not entry.is_change,
        ),
        reverse=True,
    )
    ordered = list(entries)
    for i, entry in zip(places, placed, strict=True):
        ordered[i] = entry
    return ordered


def gaps_before(ordered: list[Entry], gone: Collection[str] = ()) -> dict[str, Gap]:
    """The gap that directly precedes each transaction, by its id. ``ordered`` is from ``by_version``.

    The transactions that the bank still holds are one sequence of versions, through every restore. Those
    that are ``gone`` form one for each incarnation, and where that began is not known.
    """
    gaps: dict[str, Gap] = {}
    newest_by_sequence = {0: 0}
    for entry in reversed(ordered):
        if entry.version is not None and entry.incarnation:
            sequence = entry.incarnation if entry.tx in gone else 0
            last = entry.version - entry.is_change
            first = newest_by_sequence.get(sequence, last) + 1
            if first <= last:
                gaps[entry.tx] = Gap(entry.incarnation, first, last)
            newest_by_sequence[sequence] = entry.version
    return gaps


def newest_version(entries: list[Entry], gone: Collection[str]) -> int:
    return max(
        (entry.version or 0 for entry in entries if entry.incarnation and entry.tx not in gone), default=0
    )
