"""Runs a bulk request: many transfers, each exactly once, stored as one record.

The bank's client saves its *progress* before it sends anything that the last progress does not name
(:meth:`BankClient.transfer_many`). The site stores that in the request's row. A repeat under the same
Idempotency-Key, in any process, continues from it.

Only one runner may continue at a time. A runner takes a row over by writing its own token into it, and every
save checks the token, so a runner that was only slow stops before it sends more.
"""

import asyncio
import contextlib
import copy
import datetime
import secrets
import zlib
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import batched, chain
from typing import Any, Final, NamedTuple

import msgspec
from django.conf import settings
from django.db import Error as DatabaseError
from django.db.models import F, Q, QuerySet, Value
from django.db.models.functions import Concat
from django.utils.timezone import now

from bankweb import store
from bankweb.decisions import carry_out_decision, write_and_confirm, write_until_stored
from bankweb.identity import action_log
from bankweb.ledger import schemas, undone
from bankweb.ledger.files import bulk_starts, bulk_statuses, change_sources
from bankweb.ledger.files.bulk_starts import Guard
from bankweb.ledger.files.bulk_statuses import (
    INTERRUPTED,
    OUTLIVED,
    is_outlived,
    may_rest_have_run,
    progress_of,
    saved_codes,
)
from bankweb.ledger.gateway import gateway, identity, incarnation
from bankweb.ledger.models import UNFINISHED, Bulk, BulkChanges, BulkPart, BulkStart, BulkTransfers
from bankweb.ledger.paying import keys, lost_keys, resolver
from bankweb.ledger.paying.keys import Key
from bankweb.ledger.storage import spent_keys, stored_sessions
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from bankweb.runs.jobs import Jobs
from consensus.client.bulks.shared import Save, bank_of, decode_progress
from consensus.client.results import FENCED, IN_DOUBT, KEYS_LOST, OUT_OF_REACH, SESSION_EXPIRED, BulkResult
from consensus.protocol.types import ACCOUNTS_MAX, TxId, parse_tx_id

FILE_DAYS: Final = 90
"""How long a paid file is stored, so that its rows are recognized."""
IS_FILE: Final = ~Q(file_hash="")
EXPIRED_PER_REQUEST: Final = 4
"""Storing a new bulk request also deletes up to this many expired ones.

The number is small because a request can take megabytes, and payments wait while it is deleted.
"""
_IDS_AT_ONCE: Final = 500
_FORGOTTEN: Final = "\x7f"
"""The prefix of the placeholder for a bulk request's Idempotency-Key that a reset has forgotten.

The row's id follows the prefix. No valid key has this character, so a placeholder never matches a real key.
"""

_runners = Jobs("bulk request")
_settlers = Jobs("settling the bulk request")
_running: dict[str, tuple[Bulk, asyncio.Task[Bulk]]] = {}
"""The running bulk requests by id, each with its row and its task.

The task keeps the row up to date, so the request's status is known even while the database is unavailable.
"""


class Transfers(NamedTuple):
    senders: list[int]
    receivers: list[int]
    amounts: list[int]


class File(NamedTuple):
    """The file of a bulk request: the ``digest`` of all its transfers, chosen or not, and what is stored."""

    digest: str
    stored: bytes


class _Request(NamedTuple):
    """A bulk request to store if its Idempotency-Key is new. ``columns`` and ``file`` are uncompressed."""

    row: Bulk
    columns: bytes
    file: bytes | None
    guard: Guard | None = None


class RivalError(Exception):
    """Another request has begun to pay the file since it was found unpaid. Nothing was stored or sent."""


class _TakenOverError(Exception):
    """Another task or site process has taken over the bulk request, so this task must stop sending it."""


class _OtherBankError(Exception):
    """The bank, or its incarnation, is not the one for which the request was made. Nothing was sent."""


# --- sending -------------------------------------------------------------------------------------


def _request_of(
    actor: str, owner: str, key: str, transfers: Transfers, name: str, file: File | None
) -> _Request:
    columns = msgspec.msgpack.encode(transfers)
    row = Bulk(
        id=secrets.token_hex(8), owner=owner, key=key, body_hash=keys.digest("bulk", columns), actor=actor,
        name=name, size=len(transfers.senders), created=now(), is_dropped=owner == bulk_statuses.LOADS,
        file_hash=file.digest if file else "",
    )  # fmt: skip
    return _Request(row, columns, file.stored if file else None)


async def draft(actor: str, owner: str, key: str, transfers: Transfers, name: str, file: File) -> Bulk:
    """Store an uploaded file as a bulk request that pays nothing until :func:`send_rest` starts it.

    If ``owner`` already has a request under the Idempotency-Key ``key``, this returns that request.
    """
    request = _request_of(actor, owner, key, transfers, name, file)
    request.row.is_draft, request.row.ended = True, now()
    return await _claimed(request, "", actor)


async def send(
    actor: str,
    owner: str,
    key: str,
    transfers: Transfers,
    name: str,
    wait_s: float,
    file: File | None = None,
    only_in: int = 0,
    bulk_id: str = "",
    guard: Guard | None = None,
    left_out: dict[str, list[int]] | None = None,
) -> Bulk:
    """Start or continue the request with this Idempotency-Key, and return its row after at most ``wait_s``.

    ``only_in`` is for a previewed file: if it is not 0, nothing is paid unless the bank is in that
    incarnation. ``bulk_id`` names the stored request that is continued, and keeps it from expiring during
    this call. ``left_out`` is for the confirmation of a draft: the rows that its preview has left out.

    Raises:
        Problem: the key belongs to another request (422), or the request could not be stored (503). Nothing
            was done then.
        RivalError: a ``guard`` was given, and another request has begun to pay the same file.
    """
    request = _request_of(actor, owner, key, transfers, name, file)._replace(guard=guard)
    request.row.left_out = left_out or {}
    if not request.row.size:  # there is nothing to run
        request.row.ended, request.row.bank, only_in = now(), identity(), only_in or incarnation()
    request.row.id, request.row.incarnation = bulk_id or request.row.id, only_in or None
    own_key = Key(*spent_keys.of_bulk(owner, key), request.row.body_hash)
    row = await keys.run_once(own_key, _begin(request, actor, transfers))
    if row.id not in _running:
        return row
    row, task = _running[row.id]
    await asyncio.wait((task,), timeout=wait_s)
    return task.result() if task.done() else row


async def send_rest(
    row: Bulk,
    actor: str,
    wait_s: float,
    only_in: int = 0,
    guard: Guard | None = None,
    left_out: dict[str, list[int]] | None = None,
) -> Bulk:
    transfers = await transfers_of(row)
    return await send(
        actor, row.owner, row.key, transfers, row.name, wait_s, None, only_in, row.id, guard, left_out
    )


async def _begin(request: _Request, actor: str, transfers: Transfers) -> Bulk:
    job = (request.row.owner, request.row.key)
    row = next(
        (row for row, task in _running.values() if (row.owner, row.key) == job and not task.done()), None
    )
    if row is None:
        token = secrets.token_hex(8)
        try:
            row = await _claimed(request, token, actor)
        except store.StoreError as error:
            raise Problem("unavailable", f"{error}; send it again under its Idempotency-Key") from error
        if row.runner == token and row.size:
            _start(row, transfers)
    if row.body_hash != request.row.body_hash:
        raise keys.reused_problem()
    return row


async def _claimed(request: _Request, token: str, actor: str) -> Bulk:
    refusal = await lost_keys.refusal_of_files()
    if refusal and not await _is_answered_despite(refusal, request.row.owner, request.row.key):
        raise refusal
    row = await store.write(_claim, request, token, actor)
    if isinstance(row, Exception):
        raise row
    return row


async def _is_answered_despite(refusal: Problem, owner: str, key: str) -> bool:
    """Whether the bulk request under ``key`` is already stored, and may be repeated despite ``refusal``.

    ``refusal`` is the error with which the site refuses new keys at present. If its cause is that the
    database has lost keys, an unfinished request is not continued, since its progress may be out of date.
    """
    if not (bulk_id := await id_under_key(owner, key)):
        await keys.refuse_if_spent(spent_keys.of_bulk(owner, key))
        return False
    return refusal.extra.get("reason") != KEYS_LOST or not is_unfinished(await find(bulk_id))


def _start(row: Bulk, transfers: Transfers) -> None:
    job = (row.owner, row.key)
    _settlers.cancel(job)
    task = _runners.start(_run(row, transfers), key=job)
    _running[row.id] = row, task
    task.add_done_callback(lambda _: _running.pop(row.id, None))


async def _run(row: Bulk, transfers: Transfers) -> Bulk:
    client = await gateway().client()
    client.dispatcher.bulks.hindrance = lost_keys.hindrance
    try:
        if row.incarnation and row.progress is None:
            await client.wait_for_incarnation(row.incarnation)
        try:
            await undone.hear_of(row.incarnation)
            if undone.is_other_bank(row.bank):
                raise _OtherBankError
            sent = _without_left_out(row, transfers)
            result = await client.transfer_many(*sent, save=_saver(row), resume=progress_of(row))
        except _OtherBankError:
            await _end(row, None, "no_answer", "")
        else:
            await _end(row, result, result.reason or "", result.detail)
    except _TakenOverError:
        with contextlib.suppress(DatabaseError):  # what this runner last saw is true as well
            return await _find_stored(row.id) or row
        return row
    _settle_later(row)
    return row


def _without_left_out(row: Bulk, transfers: Transfers) -> Transfers:
    """Give the rows that the preview has left out ids that no account can have, so that they never run.

    That keeps each transfer at its index.
    """
    senders, receivers = transfers.senders.copy(), transfers.receivers.copy()
    for index in chain(*row.left_out.values()):
        senders[index], receivers[index] = ACCOUNTS_MAX + 1, ACCOUNTS_MAX + 2
    return Transfers(senders, receivers, transfers.amounts)


def _saver(row: Bulk) -> Save:
    """Return the function with which the bank's client saves the progress of ``row``.

    That function also reports the newest saved transaction id to :mod:`..paying.lost_keys`, which notices if
    the database loses it. Only an id that is new in this save is reported, because an older transaction may
    stay in flight through many saves.
    """
    earlier = progress_of(row)
    stored = {flight.id for flight in decode_progress(earlier).flights} if earlier else set()

    async def save(progress: bytes) -> None:
        nonlocal stored
        ids = await _save(row, progress)
        if new := [tx for tx in ids if tx not in stored]:
            lost_keys.watch().confirm(new[-1])
        stored = set(ids)

    return save


async def _save(row: Bulk, progress: bytes) -> list[TxId]:
    """Store ``progress`` in the row, and return the ids of the transactions that it has in flight.

    While the database is full or unreachable, this waits, and nothing is sent.
    """
    decoded = decode_progress(progress)
    began_in = decoded.incarnation or row.incarnation
    if row.incarnation not in (None, began_in):
        raise _OtherBankError
    bank = row.bank or bank_of(progress) or identity()
    parts = [BulkPart(tx=str(flight.id), bulk_id=row.id) for flight in decoded.flights]
    await _update(
        row, parts=parts, progress=zlib.compress(progress, level=1), incarnation=began_in, bank=bank
    )
    return [flight.id for flight in decoded.flights]


async def _end(row: Bulk, result: BulkResult | None, reason: str, detail: str) -> None:
    if (BulkResult(saved_codes(row)) if result is None else result).complete:
        reason = detail = ""
    elif may_rest_have_run(row):
        reason, detail = row.reason, row.detail
    elif is_outlived(row):
        reason, detail = undone.RESTORED, OUTLIVED
    changes = [] if result is None else change_sources.rows_of(row.id, result.runs)
    await _update(row, changes, ended=now(), reason=reason, detail=detail)


async def drop_rest(row: Bulk, actor: str) -> Bulk:
    """End an unfinished request for good, so that its remaining transfers are never sent.

    The site still asks the bank for the outcomes of transfers that were sent but not answered.

    Raises:
        Problem: the request is running (409).
    """
    if row.ended is None:
        raise Problem("conflict", "the request is still running; its rest can be dropped once it has stopped")
    is_dropped = Bulk.objects.filter(id=row.id, is_dropped=True).exists
    write = store.write(_drop, row.id, actor)
    await carry_out_decision(write_and_confirm(write, is_dropped), row.id)
    try:
        row = await find(row.id)
    except DatabaseError as error:
        raise Problem(
            "unconfirmed", "the site's database has failed; ask again", extra={"id": row.id}
        ) from error
    if is_unfinished(row):
        raise Problem("conflict", "the request has been continued meanwhile, so nothing was dropped")
    return row


def forgotten_key(bulk_id: str) -> str:
    return _FORGOTTEN + bulk_id


async def forget_keys(since_reset: Q) -> None:
    """End the bulk requests from before a reset, and free their Idempotency-Keys for new requests.

    ``since_reset`` selects the requests that were made after the reset, which are kept.
    """
    await store.write(_forget_keys, since_reset)
    # A runner ends at its next save. Until then, a new request with its key would join it.
    ended = Bulk.objects.filter(id__in=list(_running), key__startswith=_FORGOTTEN)
    ids: list[str] = await store.read(list, ended.values_list("id", flat=True))
    if tasks := [_running[each][1] for each in ids if each in _running]:
        await asyncio.wait(tasks, timeout=2 * _deadline_s())


async def _update(
    row: Bulk, changes: Sequence[BulkChanges] = (), parts: Sequence[BulkPart] = (), **values: Any
) -> None:
    values["updated"] = now()

    async def write() -> None:
        if not await store.write(_update_own, row.id, row.runner, values, changes, parts):
            raise _TakenOverError

    await write_until_stored(write)
    for name, value in values.items():
        setattr(row, name, value)


def _deadline_s() -> float:
    return topology().timings.client_deadline_ms / 1e3


# --- settling ------------------------------------------------------------------------------------


def _settle_later(row: Bulk) -> None:
    if row.ended is None or _is_worth_asking(row):
        _settlers.start(_settle(row), key=(row.owner, row.key))


def _is_worth_asking(row: Bulk) -> bool:
    """Whether the bulk request ``row`` has unknown outcomes that the bank may still be able to tell.

    If the request stopped with the reason ``SESSION_EXPIRED``, the bank has usually forgotten them. A fence
    gives the same reason, but concerns only one transaction, so the bank may still know the others.
    """
    is_lost = row.reason == SESSION_EXPIRED and row.detail != FENCED
    return not is_lost and IN_DOUBT in saved_codes(row) and not is_outlived(row)


async def _settle(row: Bulk) -> None:
    """Ask for the outcomes that are unknown, before the bank deletes them. This sends no new transfer."""
    wait_s = resolver.FIRST_WAIT_S
    if row.ended is None:  # another site may be running it
        await asyncio.sleep(max(0.0, _silence_left_s(row)))
        token = secrets.token_hex(8)
        still_silent = Bulk.objects.filter(id=row.id, updated=row.updated)
        if not await store.write(lambda: still_silent.update(runner=token)):
            return
        row.runner = token
    with contextlib.suppress(_TakenOverError):
        if row.ended is None:
            await _end(row, None, "interrupted", INTERRUPTED)
        while _is_worth_asking(row):
            await asyncio.sleep(wait_s)
            wait_s = min(2 * wait_s, resolver.WAIT_MAX_S)
            client = await gateway().client()
            result = await client.resolve_many(progress_of(row) or b"", save=partial(_save, row))
            await _save(row, result.progress)
            is_lost = result.reason == SESSION_EXPIRED
            reason, detail = (result.reason, result.detail) if is_lost else (row.reason, row.detail)
            await _end(row, result, reason or "", detail)
            if is_lost or result.reason in OUT_OF_REACH:
                return


async def settle_inherited() -> None:
    """Start to ask the bank for the unknown outcomes of bulk requests that earlier site processes left."""
    unfinished: list[Bulk] = await store.read(list, Bulk.objects.exclude(reason="", ended__isnull=False))
    for row in unfinished:
        if (row.owner, row.key) not in _runners:
            _settle_later(row)


def _silence_left_s(row: Bulk) -> float:
    """The seconds left until the runner of ``row`` counts as gone, unless it saves again.

    A runner saves or gives up within the client's deadline. A runner also counts as gone if its last save
    seems to lie far in the future, because the clock was set back.
    """
    return _deadline_s() + keys.STILL_RUNNING_S - abs(now() - row.updated).total_seconds()


async def close() -> None:
    await _runners.close()
    await _settlers.close()


# --- reading -------------------------------------------------------------------------------------


async def find(bulk_id: str) -> Bulk:
    row = _running[bulk_id][0] if bulk_id in _running else await _find_stored(bulk_id)
    if row is None:
        raise not_found_problem()
    return row


async def id_under_key(owner: str, key: str) -> str | None:
    sent = Bulk.objects.filter(owner=owner, key=key, is_draft=False)
    return await store.read(sent.values_list("id", flat=True).first)


async def _find_stored(bulk_id: str) -> Bulk | None:
    return await store.read(Bulk.objects.filter(id=bulk_id, size__gt=0).first)


def not_found_problem() -> Problem:
    detail = f"no bulk request has this id; a finished one is stored for {settings.KEY_HOURS} hours"
    return Problem("not_found", detail)


async def newest(which: Q, limit: int | None = None, skip: int = 0) -> list[Bulk]:
    """The bulk requests that match ``which``, newest first, without drafts. Their progress is not loaded."""
    rows = Bulk.objects.filter(which, is_draft=False).defer("progress", "decisions")
    return await store.read(list, rows.order_by("-created")[skip:][:limit])


async def with_progress(rows: Iterable[Bulk]) -> list[Bulk]:
    """Read the bulk requests ``rows`` again, with their progress. Expired ones are left out."""
    ids = [row.id for row in rows]
    found = await store.read(Bulk.objects.in_bulk, ids)
    return [found[each] for each in ids if each in found]


async def transfers_of(row: Bulk) -> Transfers:
    stored = await store.read(BulkTransfers.objects.values_list("columns", flat=True).filter(bulk=row.id).get)
    return _unpacked(stored)


async def transfers_by_id(rows: Sequence[Bulk]) -> dict[str, Transfers]:
    """The transfers of each request, by its id. Requests that have expired meanwhile are missing."""
    wanted = BulkTransfers.objects.filter(bulk__in=[row.id for row in rows]).values_list("bulk", "columns")
    stored: list[tuple[str, bytes]] = await store.read(list, wanted)
    return await asyncio.to_thread(lambda: {bulk_id: _unpacked(columns) for bulk_id, columns in stored})


def _unpacked(columns: bytes) -> Transfers:
    return msgspec.msgpack.decode(zlib.decompress(columns), type=Transfers)


async def file_of(row: Bulk) -> bytes | None:
    stored = await store.read(BulkTransfers.objects.values_list("file", flat=True).filter(bulk=row.id).get)
    return None if stored is None else zlib.decompress(stored)


async def files_by_id[T](rows: Sequence[Bulk], decode: Callable[[bytes], T]) -> dict[str, T]:
    """The decoded file of each request, by its id. Requests that have expired meanwhile are missing.

    Every request in ``rows`` must have a file.
    """

    def decoded(stored: list[tuple[str, bytes]]) -> dict[str, T]:
        return {bulk_id: decode(zlib.decompress(file)) for bulk_id, file in stored}

    found: dict[str, T] = {}
    for ids in batched((row.id for row in rows), _IDS_AT_ONCE, strict=False):
        wanted = BulkTransfers.objects.filter(bulk__in=ids).values_list("bulk", "file")
        found |= await asyncio.to_thread(decoded, await store.read(list, wanted))
    return found


def is_running(row: Bulk) -> bool:
    return row.ended is None and ((row.owner, row.key) in _runners or _silence_left_s(row) > 0)


def is_unfinished(row: Bulk) -> bool:
    """Whether the request has started, and is neither complete nor dropped (as in :data:`UNFINISHED`)."""
    return not row.is_draft and not row.is_dropped and (row.ended is None or bool(row.reason))


def can_continue(row: Bulk) -> bool:
    return is_unfinished(row) and not is_outlived(row)


async def describe(row: Bulk) -> schemas.BulkResult:
    row = copy.copy(row)  # its runner may go on meanwhile
    return await bulk_statuses.describe(row, is_running=is_running(row))


# --- on the writer's thread ----------------------------------------------------------------------


def _claim(request: _Request, token: str, actor: str) -> Bulk | RivalError | Problem:
    """Find or insert the row of a bulk request, and take it over if it has transfers left to send.

    Taking over writes ``token``, that of the task that would run it, into the row. A refusal is returned,
    since raising it would roll back the writes of other requests.
    """
    wanted, columns, file, guard = request
    for expired in _expired():
        _spend(expired.exclude(id=wanted.id).order_by("updated")[:EXPIRED_PER_REQUEST])
    row = Bulk.objects.select_for_update().filter(owner=wanted.owner, key=wanted.key).first()
    if row is None and spent_keys.among([spent_keys.of_bulk(wanted.owner, wanted.key)]):
        return spent_keys.problem()
    has_work = row is None or (row.body_hash == wanted.body_hash and (row.is_draft or is_unfinished(row)))
    if guard and has_work and _has_rival(guard, columns):
        return RivalError()
    if row is None:
        row = wanted
        row.runner, row.updated = token, now()
        row.save(force_insert=True)
        BulkTransfers.objects.create(
            bulk=row, columns=zlib.compress(columns, level=1), file=file and zlib.compress(file, level=1)
        )
    elif token and has_work:
        if row.is_draft:
            row.is_draft, row.actor, row.created = False, actor, now()
            row.incarnation, row.left_out = wanted.incarnation, wanted.left_out
        row.runner, row.updated, row.ended = token, now(), None
        row.save()
    if token and row.runner == token and row.size:
        BulkStart.objects.create(bulk=row)
        action_log.insert(actor, "bulk", {"id": row.id, "transfers": row.size}, "begun")
    return row


def _has_rival(guard: Guard, columns: bytes) -> bool:
    """Whether another request has begun to pay the same transfers since the file was found unpaid.

    That is a request for the same file, or for any other file that has one of the transfers in ``columns``.
    Other bulks in JSON are not compared, since programs send too many of them.
    """
    started = bulk_starts.since(guard)
    if started.filter(Q(body_hash=guard.digest) & ~Q(owner=bulk_statuses.LOADS)).exists():
        return True
    files = BulkTransfers.objects.filter(bulk__in=started.filter(IS_FILE)).values_list("columns", flat=True)
    if not files:
        return False
    own = set(zip(*msgspec.msgpack.decode(columns), strict=True))
    return any(not own.isdisjoint(zip(*_unpacked(other), strict=True)) for other in files)


def _spend(expired: QuerySet[Bulk]) -> None:
    """Delete expired bulk requests, but remember a hash of each key, so that it cannot pay again.

    The hash of a request's transfers is remembered too, so that the shell's ``load`` does not take the same
    file for unpaid.
    """
    if rows := list(expired.select_for_update().only("owner", "key", "is_draft", "body_hash", "file_hash")):
        sent = [row for row in rows if not row.is_draft and not row.key.startswith(_FORGOTTEN)]
        wholes = (row for row in sent if row.owner != bulk_statuses.LOADS)
        files = [
            (bulk_statuses.LOADS, each) for row in wholes for each in {row.body_hash, row.file_hash} if each
        ]
        spent_keys.add(spent_keys.of_bulk(*key) for key in files + [(row.owner, row.key) for row in sent])
        Bulk.objects.filter(pk__in=[row.pk for row in rows]).only("pk").delete()


def _expired() -> list[QuerySet[Bulk]]:
    """The expired requests, in one query for each index, so that none reads through 90 days of files."""
    ended = Bulk.objects.exclude(UNFINISHED)
    old = ended.filter(updated__lt=now() - datetime.timedelta(hours=settings.KEY_HOURS))
    very_old = ended.filter(updated__lt=now() - datetime.timedelta(FILE_DAYS))
    return [old.filter(file_hash=""), old.filter(is_draft=True), very_old]


def _drop(bulk_id: str, actor: str) -> None:
    stopped = Bulk.objects.filter(UNFINISHED, id=bulk_id, ended__isnull=False)
    if stopped.update(is_dropped=True, updated=now()):
        action_log.insert(actor, "bulk-drop", {"id": bulk_id})


def _forget_keys(since_reset: Q) -> None:
    earlier = Bulk.objects.exclude(since_reset).exclude(key__startswith=_FORGOTTEN)
    end_for_good(earlier)
    earlier.update(key=Concat(Value(_FORGOTTEN), F("id")), runner="")


def end_for_good(rows: QuerySet[Bulk]) -> None:
    """End these bulk requests, so that their remaining transfers are never sent.

    A request that is running stops when it next saves its progress.
    """
    running = rows.filter(ended__isnull=True)
    running.update(ended=now(), reason="interrupted", detail=INTERRUPTED, runner="")
    rows.filter(UNFINISHED).update(is_dropped=True, updated=now())


def _update_own(
    bulk_id: str,
    token: str,
    values: dict[str, Any],
    changes: Sequence[BulkChanges],
    parts: Sequence[BulkPart],
) -> bool:
    if not Bulk.objects.filter(id=bulk_id, runner=token).update(**values):
        return False
    BulkChanges.objects.bulk_create(map(copy.copy, changes))  # an attempt that fails leaves ids in them
    BulkPart.objects.bulk_create(parts, ignore_conflicts=True)  # a flight can be in several saves
    ids = [parse_tx_id(part.tx) for part in parts]
    numbers = stored_sessions.highest((tx.session.hex(), tx.number) for tx in ids)
    stored_sessions.advance(numbers, lost_keys.watch().confirmed)
    return True
