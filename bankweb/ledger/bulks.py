"""Runs a bulk request: many transfers, each exactly once, stored as one record.

The bank's client saves its *progress* before it sends anything that the last progress does not name
(:meth:`BankClient.transfer_many`). The site stores that in the request's row. A repeat under the same
Idempotency-Key, in any process, continues from it.

Only one runner may continue at a time. A runner takes a row over by writing its own token into it, and every
save checks the token, so a runner that was only slow stops before it sends more.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import secrets
import zlib
from array import array
from collections import Counter
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec
from django.conf import settings
from django.urls import reverse

from bankweb import store
from bankweb.decisions import write_until_stored
from bankweb.identity import action_log
from bankweb.ledger import keys, resolver, undone
from bankweb.ledger.gateway import OUTCOME_DELETED_REASONS, gateway, incarnation
from bankweb.ledger.keys import Key
from bankweb.ledger.models import Bulk, BulkTransfers
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from bankweb.runs.jobs import Jobs
from bankweb.runs.records import now
from consensus.client.bulks import codes_of
from consensus.client.results import COMMITTED, IN_DOUBT, STATUS_NAMES, UNKNOWN, BulkResult
from consensus.protocol.messages import bulk

RUNNING: Final = "running"
COMPLETE: Final = "complete"
INCOMPLETE: Final = "incomplete"
NOT_RUN: Final = "not_run"
OUTLIVED: Final = "the bank was reset or restored after this request began, so the rest of it is not sent"
INTERRUPTED: Final = "the site stopped while it sent the transfers"

_runners = Jobs("bulk request")
_settlers = Jobs("settling the bulk request")
_task_by_row: dict[str, asyncio.Task[Bulk]] = {}


class Transfers(NamedTuple):
    senders: list[int]
    receivers: list[int]
    amounts: list[int]


class _Decision(NamedTuple):
    """Where the transfers in ``rows`` were decided, which tells whether a restore has undone them."""

    tx: str
    cluster: int
    slot: int
    rows: bytes


class _TakenOverError(Exception):
    """Another runner has the row now."""


class _OutlivedError(Exception):
    """The bank is no longer in the incarnation in which the request began."""


# --- sending -------------------------------------------------------------------------------------


async def send(actor: str, owner: str, key: str, transfers: Transfers, name: str, wait_s: float) -> Bulk:
    """Start or continue the request with this Idempotency-Key, and return its row after at most ``wait_s``.

    Raises:
        Problem: the key belongs to another request (422), or the request could not be stored (503).
    """
    packed = msgspec.msgpack.encode(transfers)
    full_key = Key.of(owner, key, "bulk", packed)
    assert full_key is not None
    row = Bulk(
        id=secrets.token_hex(8), owner=owner, key=key, body_hash=full_key.digest, actor=actor, name=name,
        size=len(transfers.senders), created=now(),
    )  # fmt: skip
    row = await keys.run_once(full_key, _begin(row, actor, transfers, packed))
    task = _task_by_row.get(row.id)
    if task is None:
        return row
    await asyncio.wait((task,), timeout=wait_s)
    return task.result() if task.done() else await find(row.id)


async def send_rest(row: Bulk, actor: str, wait_s: float) -> Bulk:
    return await send(actor, row.owner, row.key, await transfers_of(row), row.name, wait_s)


async def _begin(wanted: Bulk, actor: str, transfers: Transfers, packed: bytes) -> Bulk:
    job = (wanted.owner, wanted.key)
    token = "" if job in _runners else secrets.token_hex(8)
    try:
        row = await store.writer().write(_claim, (wanted, packed, token, actor))
    except store.StoreError as error:
        raise Problem("unavailable", f"{error}; send it again under its Idempotency-Key") from error
    if token and row.runner == token:
        _settlers.cancel(job)
        task = _task_by_row[row.id] = _runners.start(_run(row, transfers), key=job)
        task.add_done_callback(lambda _: _task_by_row.pop(row.id, None))
    if row.body_hash != wanted.body_hash:
        raise keys.reused_problem()
    return row


async def _run(row: Bulk, transfers: Transfers) -> Bulk:
    client = await gateway().client()
    try:
        # Only a node can say whether the bank is still the one in which the request began.
        if not await client.reachable(_deadline_s()):
            await _end(row, None, "no_answer", "no node of the bank answers")
        elif undone.is_past(row.incarnation):
            raise _OutlivedError
        else:
            resume = _progress_of(row)
            result = await client.transfer_many(*transfers, save=partial(_save, row), resume=resume)
            await _end(row, result, result.reason or "", result.detail)
    except _OutlivedError:
        await _end(row, None, undone.RESTORED, OUTLIVED)
    except _TakenOverError:
        return await find(row.id)
    _settle_later(row)
    return row


async def _save(row: Bulk, progress: bytes) -> None:
    """While the database is full or away, this waits, and nothing more is sent."""
    if undone.is_past(row.incarnation):
        raise _OutlivedError
    await _update(
        row, progress=zlib.compress(progress, level=1), incarnation=row.incarnation or incarnation() or None
    )


async def _end(row: Bulk, result: BulkResult | None, reason: str, detail: str) -> None:
    decisions = _decisions_of(row)
    for run in result.runs if result is not None else ():
        if run.result.stored is not None:
            tx, rows = run.result, array("I", run.rows).tobytes()
            decisions.append(_Decision(str(tx.id), tx.clusters[0], run.result.stored.slot, rows))
    if BulkResult(_codes(row)).complete:
        reason = detail = ""
    packed = zlib.compress(msgspec.msgpack.encode(decisions), level=1)
    await _update(row, ended=now(), reason=reason, detail=detail, decisions=packed)


async def _update(row: Bulk, **values: Any) -> None:
    values["updated"] = now()

    async def write() -> None:
        if not await store.writer().write(_update_own, (row.id, row.runner, values)):
            raise _TakenOverError

    await write_until_stored(write)
    for name, value in values.items():
        setattr(row, name, value)


def _deadline_s() -> float:
    return topology().timings.client_deadline_ms / 1e3


# --- settling ------------------------------------------------------------------------------------


def _settle_later(row: Bulk) -> None:
    if row.ended is None or (_is_in_doubt(row) and row.reason not in OUTCOME_DELETED_REASONS):
        _settlers.start(_settle(row), key=(row.owner, row.key))


def _is_in_doubt(row: Bulk) -> bool:
    return IN_DOUBT in _codes(row) and not undone.is_past(row.incarnation)


async def _settle(row: Bulk) -> None:
    """Ask for the outcomes that are unknown, before the bank deletes them. This sends no new transfer."""
    wait_s = resolver.FIRST_WAIT_S
    if row.ended is None:  # another site may be running it
        await asyncio.sleep(max(0.0, _silence_left_s(row)))
        token = secrets.token_hex(8)
        if not await store.writer().write(_take_over_if_silent, (row.id, row.updated, token)):
            return
        row.runner, row.reason, row.detail = token, "interrupted", INTERRUPTED
    with contextlib.suppress(_TakenOverError, _OutlivedError):
        if row.ended is None:
            await _end(row, None, row.reason, row.detail)
        while _is_in_doubt(row) and row.reason not in OUTCOME_DELETED_REASONS:
            await asyncio.sleep(wait_s)
            wait_s = min(2 * wait_s, resolver.WAIT_MAX_S)
            client = await gateway().client()
            result = await client.resolve_many(zlib.decompress(row.progress))
            await _save(row, result.progress)
            is_lost = result.reason in OUTCOME_DELETED_REASONS
            reason, detail = (result.reason, result.detail) if is_lost else (row.reason, row.detail)
            await _end(row, result, reason or "", detail)


async def settle_inherited() -> None:
    """Start to settle what earlier site processes left unfinished."""
    unfinished: list[Bulk] = await store.read(list, Bulk.objects.exclude(reason="", ended__isnull=False))
    for row in unfinished:
        if (row.owner, row.key) not in _runners:
            _settle_later(row)


def _silence_left_s(row: Bulk) -> float:
    """A runner saves or gives up within the client's deadline. After that, it counts as gone."""
    return _deadline_s() + keys.STILL_RUNNING_S - (now() - row.updated).total_seconds()


async def close() -> None:
    await _runners.close()
    await _settlers.close()


# --- reading -------------------------------------------------------------------------------------


async def find(bulk_id: str) -> Bulk:
    row: Bulk | None = await store.read(Bulk.objects.filter(id=bulk_id).first)
    if row is None:
        raise Problem(
            "not_found", f"no bulk request has this id; they are stored for {settings.KEY_HOURS} hours"
        )
    return row


async def newest(limit: int) -> list[Bulk]:
    return await store.read(list, Bulk.objects.defer("progress", "decisions").order_by("-created")[:limit])


async def transfers_of(row: Bulk) -> Transfers:
    stored = await store.read(lambda: BulkTransfers.objects.get(bulk=row).columns)
    return msgspec.msgpack.decode(zlib.decompress(stored), type=Transfers)


async def describe(row: Bulk) -> dict[str, Any]:
    """The REST body, :class:`bankweb.ledger.schemas.BulkResult`, as of now.

    Raises:
        Problem: the bank was reset or restored, and a cluster does not say what it inherited (503).
    """
    statuses = [STATUS_NAMES[code] for code in _codes(row)]
    reason, detail = (row.reason, row.detail) if row.ended else ("interrupted", INTERRUPTED)
    if undone.is_past(row.incarnation):
        await _correct(row, statuses)
        reason, detail = undone.RESTORED, OUTLIVED
    counts = Counter(statuses)
    if row.ended is None and ((row.owner, row.key) in _runners or _silence_left_s(row) > 0):
        state = RUNNING
    else:
        state = INCOMPLETE if counts[NOT_RUN] or counts[UNKNOWN] else COMPLETE
    return {
        "id": row.id,
        "name": row.name,
        "state": state,
        "reason": reason if state == INCOMPLETE else None,
        "detail": detail or None if state == INCOMPLETE else None,
        "transfers": row.size,
        "counts": dict(counts),
        "actor": row.actor,
        "created": row.created,
        "ended": row.ended,
        "url": reverse("bulk", args=[row.id]),
        "statuses": statuses,
    }


async def _correct(row: Bulk, statuses: list[str]) -> None:
    """Change ``committed`` to ``undone`` or ``unknown``, unless the bank has inherited the commit."""
    origins = await undone.origins()
    holds: list[bool | None] = [None] * row.size
    for decision in _decisions_of(row):
        if decision.cluster not in origins:
            raise undone.origin_problem()
        verdict = origins[decision.cluster].holds(decision.tx, row.incarnation, decision.slot)
        for index in array("I", decision.rows):
            holds[index] = verdict  # a transfer that was sent again has its last decision last
    for index, status in enumerate(statuses):
        if status == COMMITTED and not holds[index]:
            statuses[index] = UNKNOWN if holds[index] is None else undone.UNDONE


def _progress_of(row: Bulk) -> bytes | None:
    return None if row.progress is None else zlib.decompress(row.progress)


def _codes(row: Bulk) -> bytes:
    progress = _progress_of(row)
    return bytes([bulk.NOT_RUN]) * row.size if progress is None else codes_of(progress)


def _decisions_of(row: Bulk) -> list[_Decision]:
    if row.decisions is None:
        return []
    return msgspec.msgpack.decode(zlib.decompress(row.decisions), type=list[_Decision])


# --- handlers of the database writer -------------------------------------------------------------


def _claim(attempts: list[tuple[Bulk, bytes, str, str]]) -> list[Bulk]:
    """The row under each key, inserted if it is new. If it has work left, ``token`` becomes its runner."""
    Bulk.objects.filter(updated__lt=now() - datetime.timedelta(hours=settings.KEY_HOURS)).delete()
    rows = []
    for wanted, packed, token, actor in attempts:
        row = Bulk.objects.select_for_update().filter(owner=wanted.owner, key=wanted.key).first()
        if row is None:
            row = wanted
            row.runner, row.updated = token, now()
            row.save(force_insert=True)
            BulkTransfers.objects.create(bulk=row, columns=zlib.compress(packed, level=1))
        elif token and row.body_hash == wanted.body_hash and (row.ended is None or row.reason):
            row.runner, row.updated, row.ended = token, now(), None
            row.save(update_fields=("runner", "updated", "ended"))
        if token and row.runner == token:
            write_log, entry = action_log.entry(actor, "bulk", {"id": row.id, "transfers": row.size}, "begun")
            write_log([entry])
        rows.append(row)
    return rows


def _update_own(changes: list[tuple[str, str, dict[str, Any]]]) -> list[int]:
    return [Bulk.objects.filter(id=id, runner=token).update(**values) for id, token, values in changes]


def _take_over_if_silent(attempts: list[tuple[str, datetime.datetime, str]]) -> list[int]:
    return [
        Bulk.objects.filter(id=id, updated=updated).update(runner=token) for id, updated, token in attempts
    ]
