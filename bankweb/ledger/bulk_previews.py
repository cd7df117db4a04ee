"""What a clerk should know of an upload before it is paid."""

from __future__ import annotations

import asyncio
from collections import Counter
from itertools import compress
from typing import Any, Final, NamedTuple

from django.db.models import Q

from bankweb.ledger import bulk_loads, bulks
from bankweb.ledger.bulk_statuses import NOT_RUN, is_outlived
from bankweb.ledger.bulks import Transfers
from bankweb.ledger.gateway import gateway
from bankweb.ledger.models import UNFINISHED, Bulk
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from consensus.files.marks import MAY_BE_PAID
from consensus.files.payment_totals import Totals, count_shared
from consensus.protocol.messages.client import Level

PAYERS_CHECKED: Final = 50
BALANCE_WAIT_S: Final = 0.5
SAME_MAX: Final = 3
COMPARED_MAX: Final = 30
COMPARED_TRANSFERS_MAX: Final = 500_000
"""A file is compared row by row with the newest requests, up to these two limits."""


class Repeat(NamedTuple):
    """An earlier request that shares transfers: ``paid`` have or may have run, ``waiting`` may yet."""

    row: Bulk
    is_same: bool
    paid: int
    waiting: int


async def totals(transfers: Transfers) -> dict[str, Any]:
    sums = await asyncio.to_thread(Totals, transfers, topology().accounts)
    largest = [account for account, _ in sums.owed.most_common(PAYERS_CHECKED)]
    balances = await asyncio.gather(*map(_balance_of, largest))
    return await asyncio.to_thread(sums.figures, dict(zip(largest, balances, strict=True)))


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
        paid = await asyncio.to_thread(count_shared, wanted, earlier, statuses, MAY_BE_PAID)
        waiting = 0
        if bulks.is_unfinished(whole_row) and not is_outlived(row):
            waiting = await asyncio.to_thread(count_shared, wanted, earlier, statuses, (NOT_RUN,))
        if paid or waiting or row.body_hash == draft.body_hash:
            found.append(Repeat(row, row.body_hash == draft.body_hash, paid, waiting))
    return found


async def payer_of_rest(row: Bulk) -> Bulk | None:
    """A later request that has paid transfers like those which ``row`` has yet to send."""
    is_left = [status == NOT_RUN for status in (await bulks.describe(row)).statuses]
    rest = Transfers(*(list(compress(column, is_left)) for column in await bulks.transfers_of(row)))
    found = await repeats(row, rest)
    return next((each.row for each in found if each.paid and each.row.created > row.created), None)


async def _candidates(draft: Bulk) -> list[Bulk]:
    same = Q(body_hash=draft.body_hash) | bulk_loads.parts_of(draft.body_hash)
    rows = {row.id: row for row in await bulks.newest(same, SAME_MAX)}
    room = COMPARED_TRANSFERS_MAX
    for which in (UNFINISHED, ~Q(name=""), Q(name="")):  # so that programs do not crowd out uploads
        for row in await bulks.newest(which & ~Q(body_hash=draft.body_hash), COMPARED_MAX):
            if row.id not in rows and row.size <= room:
                rows[row.id] = row
                room -= row.size
    return sorted(rows.values(), key=lambda row: row.created, reverse=True)
