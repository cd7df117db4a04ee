"""Reads an account's stored transactions in the order of the account's versions, a few at a time.

The site stores answers as they arrive, which is not the order in which the bank ran them. So each leg is
stored with its place. The transactions of the present bank are newer than those of any other.
"""

import datetime
import heapq
from collections.abc import Iterator
from typing import Final, NamedTuple

from bankweb.ledger.models import Kept, KeptLeg
from bankweb.ledger.storage.records import Record, record_from_row
from bankweb.ledger.storage.unstored import unstored
from bankweb.ledger.undone import is_other_bank
from bankweb.rest.fields import INT64_MAX
from bankweb.store import execute
from consensus.client.results import COMMITTED
from consensus.protocol.types import AccountId

# Raw SQL: the ORM cannot compare two columns as a pair, which lets the index seek to the cursor.
_LEGS_BELOW: Final = """
    SELECT place, kept_id FROM ledger_keptleg
    WHERE account = %s AND bank = %s AND (place, kept_id) < (%s, %s) {}
    ORDER BY place DESC, kept_id DESC LIMIT %s
"""


class Rank(NamedTuple):
    """The sort key of a transaction among those of one account. A higher rank is newer.

    ``pk`` is ``INT64_MAX`` until the transaction is in the database.
    """

    is_present_bank: bool
    place: bytes
    pk: int


TOP: Final = Rank(is_present_bank=True, place=b"\xff", pk=INT64_MAX)


class Entry(NamedTuple):
    """A transaction of ``account``, with the ``rank`` that sorts it among the account's transactions."""

    account: AccountId
    rank: Rank
    record: Record
    created: datetime.datetime

    @property
    def is_stored(self) -> bool:
        return self.rank.pk != INT64_MAX

    @property
    def version(self) -> int | None:
        """The account's version after this transaction; None if it or the incarnation is unknown."""
        after = self.record.result.accounts.get(str(self.account))
        return after.version if after and self.record.incarnation else None

    @property
    def is_change(self) -> bool:
        return self.record.result.outcome == COMMITTED and [self.account, 0] not in self.record.leg_pairs


def pending_entries(account: AccountId) -> list[Entry]:
    """The account's transactions that are not in the database yet, the last to arrive first."""
    return [
        Entry(
            account,
            Rank(not is_other_bank(record.bank), record.places()[account] or TOP.place, TOP.pk),
            record,
            created,
        )
        for record, created in unstored().newest()
        if account in record.legs[::2] and not record.is_opening
    ]


def rank_of(account: AccountId, pk: int) -> Rank | None:
    leg = KeptLeg.objects.filter(kept=pk, account=account).first()
    return None if leg is None else Rank(not is_other_bank(leg.bank), bytes(leg.place), pk)


def stored_entries(
    account: AccountId, below: Rank, count: int, outcome: str = "", before_pk: int = INT64_MAX
) -> list[Entry]:
    """The account's ``count`` newest stored transactions that rank lower than ``below``.

    Runs on the reader's thread.
    """
    conditions: dict[str, int | str] = {}
    if before_pk < INT64_MAX:
        conditions["AND kept_id < %s"] = before_pk
    if outcome == COMMITTED:
        conditions["AND outcome = %s"] = outcome
    elif outcome:  # these are few, and have an index of their own
        conditions["AND outcome = %s AND NOT outcome = 'committed'"] = outcome
    sql = _LEGS_BELOW.format(" ".join(conditions))
    ranks: list[Rank] = []
    for bank in _banks(account):
        is_present = not is_other_bank(bank)
        if is_present and not below.is_present_bank:
            continue
        _, place, pk = below if is_present == below.is_present_bank else TOP
        found = execute(sql, (account, bank, place, pk, *conditions.values(), count))
        ranks += (Rank(is_present, bytes(place), pk) for place, pk in found)
    ranks = heapq.nlargest(count, ranks)
    rows = Kept.objects.defer("steps").in_bulk([rank.pk for rank in ranks])
    return [
        Entry(account, rank, record_from_row(row), row.created)
        for rank in ranks
        if (row := rows.get(rank.pk))  # it may have been deleted meanwhile
    ]


def _banks(account: AccountId) -> Iterator[str]:
    """Yield the identity of each bank for which a leg of ``account`` is stored.

    Each query skips all the legs of one bank, where ``distinct()`` would read them.
    """
    banks = KeptLeg.objects.filter(account=account).order_by("bank").values_list("bank", flat=True)
    bank = banks.first()
    while bank is not None:
        yield bank
        bank = banks.filter(bank__gt=bank).first()
