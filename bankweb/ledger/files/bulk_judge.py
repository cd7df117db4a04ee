"""Finds out which rows of a file the bank has already paid, so that no row is paid twice by accident.

The preview page and the shell's ``load`` both rely on this.

The file's *record* gives each row a status. It is built from every request that sent this very file or a part
of it, whether by upload, by ``load`` or over REST. Any other request can only be compared with the file: a
row that equals one of its transfers may be that payment, or a further one.
"""

import asyncio
import datetime
import hashlib
import heapq
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Sequence
from itertools import batched, compress
from operator import attrgetter
from typing import Final, NamedTuple

from django.conf import settings
from django.db.models import Q
from django.urls import reverse
from django.utils.timezone import now

from bankweb.ledger import schemas, undone
from bankweb.ledger.files import bulk_loads, bulk_starts, bulks
from bankweb.ledger.files.bulk_statuses import LOADS, NOT_RUN, is_outlived
from bankweb.ledger.files.bulks import Transfers
from bankweb.ledger.gateway import incarnation
from bankweb.ledger.models import UNFINISHED, Bulk
from bankweb.ledger.storage import spent_keys
from bankweb.store import read
from consensus.client.loaded_files import Comparison, Part, statuses_of
from consensus.client.results import COMMITTED, UNKNOWN
from consensus.files.marks import MAY_BE_PAID

COMPARED_MAX: Final = 500_000
"""A file is compared with the newest other requests, up to this many transfers."""
REQUEST_WEIGHT: Final = 10
"""Each bulk request counts as at least this many transfers towards :data:`COMPARED_MAX`.

Reading a request from the database takes time even if it has only one transfer.
"""
READ_AT_ONCE: Final = 500


class Sent(NamedTuple):
    """A bulk request (``row``), and the status that each of its transfers has in the bank now."""

    row: Bulk
    statuses: list[str]

    @property
    def may_pay(self) -> bool:
        """Whether the request may have paid something, or can still be continued."""
        return bulks.can_continue(self.row) or not set(MAY_BE_PAID).isdisjoint(self.statuses)


class Record(NamedTuple):
    file: schemas.LoadedFile
    requests: list[Sent]
    """The bulk requests that were made for the file, oldest first."""


class Repeat(NamedTuple):
    """Counts the transfers of a file that repeat those of one earlier file or bulk request.

    The earlier one has paid some of them (``paid``), may have paid some (``unknown``), and has yet to send
    others (``waiting``). ``row`` is the newest bulk request that sent it, or None if all those have expired.
    """

    row: Bulk | None
    is_same: bool
    paid: int
    unknown: int
    waiting: int

    @property
    def would_pay_twice(self) -> bool:
        return bool(self.paid or self.unknown or self.waiting)


class Verdict(NamedTuple):
    repeats: list[Repeat]
    """The earlier payments that the file would repeat.

    Those of this very file come first, and then those of other requests, newest first.
    """
    mark: str
    """A fingerprint of the requests that pay transfers of this file; empty if there are none.

    The page sends it back, so that a confirmation counts only if no further request has come since.
    """
    last_start: int


async def record_of(digest: str, size: int) -> Record:
    # These two first, so that a restore or a payment during the rest makes the answer outdated.
    as_of, last_start = incarnation(), await bulk_starts.last()
    numbered = sorted(await bulks.newest(bulk_loads.parts_of(digest)), key=bulk_loads.number_of)
    others = await bulks.newest(_of_file(digest) & ~bulk_loads.parts_of(digest))
    after_last = bulk_loads.number_of(numbered[-1]) + 1 if numbered else 0
    next_number = await read(bulk_loads.first_unspent, digest, after_last)
    if any(row.owner == LOADS for row in others):  # a backup has added parts that had the same numbers
        numbered.sort(key=attrgetter("created"))
    rows = list(heapq.merge(others[::-1], numbered, key=attrgetter("created")))
    requests = [each for some in batched(rows, READ_AT_ONCE, strict=False) for each in await _read(some)]
    places = await bulk_loads.places_of(
        [row for row in rows if row.owner == LOADS or row.body_hash != digest]
    )
    parts = [_part_of(each, places.get(each.row.id), size) for each in requests]
    renewed: Sequence[int] = ()
    for index, part in enumerate(parts):
        if part.renews:
            renewed = () if _is_undone(requests[index:]) else part.renews
            parts[index] = part._replace(renews=renewed)

    # A request that has expired may have paid any row. It stands at the latest time that it can be of.
    expired = Part(range(size), statuses=[UNKNOWN] * size)
    if await read(spent_keys.among, [spent_keys.of_bulk(LOADS, digest)]):
        expired_by = now() - datetime.timedelta(hours=settings.KEY_HOURS)
        parts.insert(sum(each.row.created < expired_by for each in requests), expired)
    if sum(row.id in places for row in numbered) < next_number:
        parts.insert(0, expired)
    statuses = await asyncio.to_thread(statuses_of, size, parts)
    is_running = any(row.ended is None for row in rows)
    file = schemas.LoadedFile(statuses, next_number, as_of, is_running, last_start, list(renewed))
    return Record(file, requests)


def _of_file(digest: str) -> Q:
    """The requests that have sent rows of this file, or just the same transfers."""
    return Q(file_hash=digest) | (Q(body_hash=digest) & ~Q(owner=LOADS))


def _is_undone(since_renewal: list[Sent]) -> bool:
    """Whether a reset or a restore has undone the first of these requests, with which ``load --again`` began.

    That request pays nothing. Only a later payment that the bank has kept shows that the backup was younger.
    """
    renewal = since_renewal[0].row
    beside_it = (each for each in since_renewal if each.row.incarnation == renewal.incarnation)
    return is_outlived(renewal) and not any(COMMITTED in each.statuses for each in beside_it)


def _part_of(sent: Sent, place: Part | None, size: int) -> Part:
    """Add the statuses of the request ``sent`` to ``place``, which says which rows of the file it covers.

    The rows that an unfinished request has yet to send count as unknown, so that nobody else pays them.
    """
    if place is None and sent.row.size != size:  # it has expired just now
        return Part(range(size), statuses=[UNKNOWN] * size)
    statuses = _with_rest_unknown(sent.statuses) if bulks.can_continue(sent.row) else sent.statuses
    return (place or Part(range(size)))._replace(statuses=statuses)


def _with_rest_unknown(statuses: list[str]) -> list[str]:
    return [UNKNOWN if status == NOT_RUN else status for status in statuses]


async def _read(rows: Iterable[Bulk]) -> list[Sent]:
    """These bulk requests with their present statuses, except those that went to an unrelated bank."""
    found = []
    for row in await bulks.with_progress(rows):
        statuses = (await bulks.describe(row)).statuses
        if row.ended is None and not bulks.can_continue(row):  # such as the part that a load is paying
            statuses = _with_rest_unknown(statuses)
        if not await undone.is_unrelated(row.bank) or undone.is_any_cluster_silent():
            found.append(Sent(row, statuses))
    return found


# --- comparing with other requests ---------------------------------------------------------------


async def _sharing(comparison: Comparison, among: Q) -> AsyncIterator[tuple[Sent, Transfers]]:
    """Yield the requests in ``among`` that have a transfer in common with ``comparison``, newest first."""
    for some in batched(await _candidates(among), READ_AT_ONCE, strict=False):
        stored = await bulks.transfers_by_id(some)
        shared = await asyncio.to_thread(set, compress(stored, map(comparison.meets, stored.values())))
        for sent in await _read(row for row in some if row.id in shared):
            yield sent, stored[sent.row.id]


async def _candidates(among: Q) -> list[Bulk]:
    rows: dict[str, Bulk] = {}
    room = COMPARED_MAX
    for which in (UNFINISHED, bulks.IS_FILE, ~bulks.IS_FILE):  # so that programs do not crowd out files
        for row in await bulks.newest(which & among, room // REQUEST_WEIGHT):
            if row.id not in rows and (weight := max(row.size, REQUEST_WEIGHT)) <= room:
                rows[row.id] = row
                room -= weight
    return sorted(rows.values(), key=attrgetter("created"), reverse=True)


async def overlaps(digest: str, transfers: Transfers, *, is_renewed: bool) -> list[schemas.Overlap]:
    """The other requests that have paid, or have yet to send, some of these ``transfers`` of a file.

    Payments that were made by sending this very file (``digest``) are left out. ``is_renewed`` means that the
    user has asked with ``load --again`` to pay the rows anew. All requests from before that are then left out
    too.
    """
    loads = Q(owner=LOADS, file_hash=digest)
    among = ~loads
    if is_renewed and (renewals := await bulks.newest(loads & Q(size=0), 1)):
        among &= Q(created__gt=renewals[0].created)
    comparison, found = await asyncio.to_thread(Comparison, transfers), []
    async for (row, statuses), earlier in _sharing(comparison, among):
        is_in_record = digest in (row.body_hash, row.file_hash) and row.owner != LOADS
        kinds = (() if is_in_record else MAY_BE_PAID, (NOT_RUN, UNKNOWN) if bulks.can_continue(row) else ())
        paid, waiting = [await asyncio.to_thread(comparison.take, earlier, statuses, each) for each in kinds]
        if paid or waiting:
            found.append(schemas.Overlap(row.name, paid, waiting, reverse("bulk", args=[row.id])))
    return found


async def payer_of_rest(row: Bulk) -> Bulk | None:
    """A later request that may have paid some of the transfers that ``row`` has yet to send, or None."""
    is_left = [status == NOT_RUN for status in (await bulks.describe(row)).statuses]
    rest = [list(compress(column, is_left)) for column in await bulks.transfers_of(row)]
    comparison = await asyncio.to_thread(Comparison, rest)
    async for later, transfers in _sharing(comparison, Q(created__gt=row.created)):
        if await asyncio.to_thread(comparison.take, transfers, later.statuses, MAY_BE_PAID):
            return later.row
    return None


# --- the sum of both, for the preview ------------------------------------------------------------


async def verdict_on(draft: Bulk, transfers: Transfers) -> Verdict:
    """Find the earlier requests whose payments the file ``draft`` would repeat.

    Single rows are compared too, because the likeliest accident is the whole file again, with one row mended.
    """
    digest = draft.body_hash
    record = await record_of(digest, draft.size)
    payers = [each.row.id for each in record.requests if each.may_pay]
    by_file: dict[str, list[tuple[Sent, Transfers]]] = {}
    comparison = await asyncio.to_thread(Comparison, transfers)
    async for sent, earlier in _sharing(comparison, ~_of_file(digest)):
        if sent.may_pay:
            file = sent.row.file_hash if sent.row.owner == LOADS else sent.row.id
            by_file.setdefault(file, []).append((sent, earlier))
            payers.append(sent.row.id)
    repeats = _own_repeat(record) + await asyncio.to_thread(_other_repeats, transfers, by_file.values())
    is_repeat = any(each.would_pay_twice for each in repeats)
    mark = hashlib.sha256(repr(sorted(payers)).encode()).hexdigest()[:16] if is_repeat else ""
    return Verdict(repeats, mark, record.file.last_start)


def _own_repeat(record: Record) -> list[Repeat]:
    counts, sent = Counter(record.file.statuses), [each for each in record.requests if each.row.size]
    if not sent and not counts[UNKNOWN]:
        return []
    unfinished = [each for each in sent if bulks.can_continue(each.row)]
    waiting = max((each.statuses.count(NOT_RUN) for each in unfinished), default=0)
    named = unfinished or [each for each in sent if each.may_pay] or sent
    row = named[-1].row if named else None
    return [Repeat(row, True, counts[COMMITTED], max(0, counts[UNKNOWN] - waiting), waiting)]


def _other_repeats(transfers: Transfers, files: Iterable[Sequence[tuple[Sent, Transfers]]]) -> list[Repeat]:
    wanted, repeats = Counter(zip(*transfers, strict=True)), []
    for requests in files:
        shared: dict[str, Counter[tuple[int, int, int]]] = {
            kind: Counter() for kind in (COMMITTED, UNKNOWN, NOT_RUN)
        }
        for (row, statuses), earlier in requests:
            counted = shared.keys() if bulks.can_continue(row) else MAY_BE_PAID
            for transfer, status in zip(zip(*earlier, strict=True), statuses, strict=True):
                if status in counted and transfer in wanted:
                    shared[status][transfer] += 1
        paid, unknown, waiting = ((each & wanted).total() for each in shared.values())
        repeats.append(Repeat(requests[0][0].row, False, paid, unknown, waiting))
    return [each for each in repeats if each.would_pay_twice]
