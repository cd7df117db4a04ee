"""What a clerk should know of an upload before it is paid."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Any, Final, NamedTuple

from django.db.models import Q

from bankweb.ledger import bulks
from bankweb.ledger.bulk_statuses import NOT_RUN, is_outlived
from bankweb.ledger.bulks import Transfers
from bankweb.ledger.gateway import gateway
from bankweb.ledger.models import UNFINISHED, Bulk
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from consensus.files.marks import MAY_BE_PAID
from consensus.files.payment_totals import Totals
from consensus.protocol.messages.client import Level

PAYERS_CHECKED: Final = 50
PAYERS_SHOWN: Final = 5
BALANCE_WAIT_S: Final = 0.5
SAME_MAX: Final = 3
COMPARED_MAX: Final = 30
COMPARED_TRANSFERS_MAX: Final = 500_000
"""A file is compared row by row with the newest requests, up to these two limits."""


class Payer(NamedTuple):
    account: int
    amount: int
    balance: int | None

    @property
    def is_short(self) -> bool:
        return self.balance is not None and self.amount > self.balance

    @property
    def covered(self) -> int:
        """The part of the amount that it has."""
        return min(self.amount, self.balance or 0)


class Repeat(NamedTuple):
    """An earlier request that shares transfers: ``paid`` have or may have run, ``waiting`` may yet."""

    row: Bulk
    is_same: bool
    paid: int
    waiting: int


async def totals(transfers: Transfers) -> dict[str, Any]:
    """The payers that lack the money are shown first."""
    sums = await asyncio.to_thread(Totals, transfers, topology().accounts)
    largest = sums.owed.most_common(PAYERS_CHECKED)
    balances = await asyncio.gather(*(_balance_of(account) for account, _ in largest))
    payers = [Payer(*payer, balance) for payer, balance in zip(largest, balances, strict=True)]
    known = {payer.account: payer.balance for payer in payers if payer.balance is not None}
    uncovered = await asyncio.to_thread(sums.uncovered, known)
    shown = sorted(payers, key=lambda payer: not payer.is_short)[:PAYERS_SHOWN]
    return {
        "sum": sums.owed.total() - sum(uncovered.values()),
        "payer_count": len(sums.owed),
        "receiver_count": len(sums.due),
        "failing": {"no such account": sums.strays, "its payer cannot have that much": [*uncovered]},
        "payers": shown,
        "largest_amount": max((payer.amount for payer in shown), default=1),
        "checked_count": len(payers),
        "short_count": sum(payer.is_short for payer in payers),
    }


async def _balance_of(account: int) -> int | None:
    """None if the bank does not tell it at once. The preview then says so, and does not wait."""
    try:
        result = await asyncio.wait_for(gateway().read(account, Level.LINEARIZABLE, 0, ()), BALANCE_WAIT_S)
    except (TimeoutError, Problem):
        return None
    return result.values[account][1] if result.outcome == "ok" else None


async def repeats(draft: Bulk, transfers: Transfers) -> list[Repeat]:
    """The earlier requests that this one would repeat, newest first.

    Rows are compared, because the likeliest accident is the whole file again, with one row mended.
    """
    wanted = await asyncio.to_thread(Counter, zip(*transfers, strict=True))
    found = []
    for row in await _candidates(draft):
        earlier = await bulks.transfers_of(row)
        if await asyncio.to_thread(wanted.keys().isdisjoint, zip(*earlier, strict=True)):
            continue
        whole_row = await bulks.find(row.id)
        statuses = (await bulks.describe(whole_row)).statuses
        paid = await asyncio.to_thread(_count_shared, wanted, earlier, statuses, MAY_BE_PAID)
        waiting = 0
        if bulks.is_unfinished(whole_row) and not is_outlived(row):
            waiting = await asyncio.to_thread(_count_shared, wanted, earlier, statuses, (NOT_RUN,))
        if paid or waiting or row.body_hash == draft.body_hash:
            found.append(Repeat(row, row.body_hash == draft.body_hash, paid, waiting))
    return found


async def _candidates(draft: Bulk) -> list[Bulk]:
    rows = {row.id: row for row in await bulks.newest(Q(body_hash=draft.body_hash), SAME_MAX)}
    room = COMPARED_TRANSFERS_MAX
    for which in (UNFINISHED, ~Q(name=""), Q(name="")):  # so that programs do not crowd out uploads
        for row in await bulks.newest(which & ~Q(body_hash=draft.body_hash), COMPARED_MAX):
            if row.id not in rows and row.size <= room:
                rows[row.id] = row
                room -= row.size
    return sorted(rows.values(), key=lambda row: row.created, reverse=True)


def _count_shared(
    wanted: Counter[Any], earlier: Transfers, statuses: list[str], counted: tuple[str, ...]
) -> int:
    rows = zip(zip(*earlier, strict=True), statuses, strict=True)
    return (wanted & Counter(transfer for transfer, status in rows if status in counted)).total()
