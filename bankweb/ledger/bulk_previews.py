"""What a clerk should know of a file before it is paid, by an upload or by the shell's ``load``."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from itertools import compress
from typing import Any, Final, NamedTuple

from django.db.models import Q
from django.urls import reverse

from bankweb.ledger import bulk_loads, bulks, schemas, undone
from bankweb.ledger.bulk_statuses import LOADS, NOT_RUN, is_outlived
from bankweb.ledger.bulks import Transfers
from bankweb.ledger.gateway import gateway
from bankweb.ledger.models import UNFINISHED, Bulk
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from consensus.client.loaded_files import Comparison
from consensus.client.results import UNKNOWN
from consensus.files.marks import MAY_BE_PAID
from consensus.files.payment_totals import Totals, count_shared
from consensus.protocol.messages.client import Level

PAYERS_CHECKED: Final = 50
BALANCE_WAIT_S: Final = 0.5
SAME_MAX: Final = 3
COMPARED_MAX: Final = 30
COMPARED_TRANSFERS_MAX: Final = 500_000
"""A file is compared row by row with the newest requests, up to these two limits."""
COMPARED_FOR_LOAD_MAX: Final = 10_000
"""A preview lists each request. ``load`` lists lines, and may have sent each in a request of its own."""
READ_AT_ONCE: Final = 500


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
    except TimeoutError, Problem:
        return None
    return result.values[account][1] if result.outcome == "ok" else None


async def repeats(draft: Bulk, transfers: Transfers) -> list[Repeat]:
    """The earlier requests that this one would repeat, newest first.

    Rows are compared, because the likeliest accident is the whole file again, with one row mended.
    """
    wanted = await asyncio.to_thread(Counter, zip(*transfers, strict=True))
    same = await bulks.newest(Q(body_hash=draft.body_hash) | bulk_loads.parts_of(draft.body_hash), SAME_MAX)
    rows = await _candidates(same, ~Q(body_hash=draft.body_hash), COMPARED_MAX)
    found = []
    async for row, earlier, statuses in _sharing(rows, await asyncio.to_thread(Comparison, transfers)):
        paid = await asyncio.to_thread(count_shared, wanted, earlier, statuses, MAY_BE_PAID)
        waiting = 0
        if can_continue(row):
            waiting = await asyncio.to_thread(count_shared, wanted, earlier, statuses, (NOT_RUN,))
        if paid or waiting or row.body_hash == draft.body_hash:
            found.append(Repeat(row, row.body_hash == draft.body_hash, paid, waiting))
    return found


async def overlaps(digest: str, transfers: Transfers) -> list[schemas.Overlap]:
    """As :func:`repeats`, for rows of a loaded file. The payments in its own record are left out."""
    comparison, found = await asyncio.to_thread(Comparison, transfers), []
    rows = await _candidates([], ~bulk_loads.parts_of(digest), COMPARED_FOR_LOAD_MAX)
    async for row, earlier, statuses in _sharing(rows, comparison):
        if await undone.is_unrelated(row.bank) and not undone.is_any_cluster_silent():
            continue
        is_own = row.body_hash == digest and row.owner != LOADS
        kinds = (() if is_own else MAY_BE_PAID, (NOT_RUN, UNKNOWN) if can_continue(row) else ())
        paid, waiting = [await asyncio.to_thread(comparison.take, earlier, statuses, each) for each in kinds]
        if paid or waiting:
            found.append(schemas.Overlap(row.name, paid, waiting, reverse("bulk", args=[row.id])))
    return found


def can_continue(row: Bulk) -> bool:
    return bulks.is_unfinished(row) and not is_outlived(row)


async def payer_of_rest(row: Bulk) -> Bulk | None:
    """A later request that has paid transfers like those which ``row`` has yet to send."""
    is_left = [status == NOT_RUN for status in (await bulks.describe(row)).statuses]
    rest = Transfers(*(list(compress(column, is_left)) for column in await bulks.transfers_of(row)))
    found = await repeats(row, rest)
    return next((each.row for each in found if each.paid and each.row.created > row.created), None)


async def _sharing(
    rows: list[Bulk], comparison: Comparison
) -> AsyncIterator[tuple[Bulk, Transfers, list[str]]]:
    """The requests that have one of the compared transfers, each with its transfers and their statuses."""
    for start in range(0, len(rows), READ_AT_ONCE):
        some = rows[start : start + READ_AT_ONCE]
        stored = await bulks.transfers_by_id(some)
        shared = await asyncio.to_thread(set, compress(stored, map(comparison.meets, stored.values())))
        for row in [await bulks.find(each.id) for each in some if each.id in shared]:
            yield row, stored[row.id], (await bulks.describe(row)).statuses


async def _candidates(first: list[Bulk], among: Q, limit: int) -> list[Bulk]:
    rows = {row.id: row for row in first}
    room = COMPARED_TRANSFERS_MAX
    for which in (UNFINISHED, ~Q(name=""), Q(name="")):  # so that programs do not crowd out uploads
        for row in await bulks.newest(which & among, limit):
            if row.id not in rows and row.size <= room:
                rows[row.id] = row
                room -= row.size
    return sorted(rows.values(), key=lambda row: row.created, reverse=True)
