"""Reads and writes the ledger's rows, on the reader and the writer thread of :mod:`bankweb.store`."""

from __future__ import annotations

import datetime
import zlib
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import msgspec
from django.conf import settings
from django.db import connection

from bankweb.ledger.gateway import Legs
from bankweb.ledger.models import Batch, Claim, Kept, KeptLeg, Span
from consensus.client.results import ABORTED, COMMITTED, UNKNOWN
from consensus.protocol.types import TxId

IDS_MAX: Final = 500
"""Maximum number of ids in one query, since databases limit the number of parameters."""
PRUNE_EVERY: Final = 500
"""The number of rows that are written between two deletions of old rows."""

Spans = list[list[Any]]
"""``[[session (hex), first, last], …]``: ids as runs of consecutive numbers, in the order of the request."""


class Claiming(msgspec.Struct, frozen=True, tag=True):
    """A request that uses an Idempotency-Key."""

    actor: str
    key: str
    body_hash: str
    tx_ids: Spans


class Claimed(msgspec.Struct, frozen=True):
    """The request that owns a key. ``is_new``: it is the current request. ``answer``: None until done."""

    id: int
    is_new: bool
    actor: str
    key: str
    body_hash: str
    tx_ids: Spans
    answer: bytes | None
    position: str
    created: datetime.datetime


class Ended(msgspec.Struct, frozen=True, tag=True):
    """A transaction from a form or a single call, and its answer.

    ``is_final``: from now on, ``body`` is the response for the request's Idempotency-Key, if it had one.
    ``incarnation``: the bank's incarnation, 0 if no node had reported it.
    """

    tx: str
    outcome: str
    body: bytes
    legs: Legs
    source: str
    actor: str
    claim: Claimed | None = None
    is_final: bool = False
    position: str = ""
    incarnation: int = 0


class Steps(NamedTuple):
    """Trace events of one transaction, encoded and compressed."""

    tx: str
    body: bytes


class BatchEnded(msgspec.Struct, frozen=True, tag=True):
    """A batch and its answer.

    ``spans``: (session, first, last, index of the first in the results). ``singles``: the transactions that
    had no outcome at first; they are stored like single ones, so that their outcomes can be requested.
    """

    body: bytes
    spans: list[tuple[str, int, int, int]]
    claim: Claimed | None = None
    singles: list[Ended] = []


# Raw SQL: these run for every single call, and the ORM would take longer than the query itself.
_INSERT_CLAIM: Final = """
    INSERT INTO ledger_claim (actor, key, body_hash, tx_ids, position, created)
    VALUES (%s, %s, %s, %s, '', %s)
    ON CONFLICT (actor, key) DO NOTHING
"""
_INSERT_KEPT: Final = """
    INSERT INTO ledger_kept (tx, outcome, body, legs, source, actor, created, incarnation)
    VALUES (%s, %s, %s, %s, %s, %s, %s, %s)
    ON CONFLICT (tx) DO UPDATE SET outcome = excluded.outcome, body = excluded.body
    WHERE ledger_kept.outcome = 'unknown'
"""
_INSERT_LEG: Final = """
    INSERT INTO ledger_keptleg (account, kept_id) SELECT %s, id FROM ledger_kept WHERE tx = %s
    ON CONFLICT (account, kept_id) DO NOTHING
"""
_ANSWER_CLAIM: Final = """
    UPDATE ledger_claim SET answer = %s, position = %s WHERE id = %s AND key = %s AND answer IS NULL
"""

_encode = msgspec.json.Encoder().encode


def _now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


# --- keys ----------------------------------------------------------------------------------------


def claim(wishes: list[Claiming]) -> list[Claimed]:
    """Give each key to its first request, and return the request that it belongs to."""
    now = connection.ops.adapt_datetimefield_value(_now())
    rows = [(w.actor, w.key, w.body_hash, _encode(w.tx_ids).decode(), now) for w in wishes]
    keys = sorted({wish.key for wish in wishes})
    marks = ", ".join(["%s"] * len(keys))
    with connection.cursor() as cursor:
        cursor.executemany(_INSERT_CLAIM, rows)
        cursor.execute(f"SELECT id, actor, key, tx_ids FROM ledger_claim WHERE key IN ({marks})", keys)
        found = {(actor, key): (row, tx_ids) for row, actor, key, tx_ids in cursor.fetchall()}
    return [
        _claimed(wish, *found[wish.actor, wish.key], tx_ids)
        for wish, (_, _, _, tx_ids, _) in zip(wishes, rows, strict=True)
    ]


def is_claimed(actor: str, key: str) -> bool:
    """Whether ``actor`` has used ``key`` before."""
    return Claim.objects.filter(actor=actor, key=key).exists()


def _claimed(wish: Claiming, row_id: int, tx_ids: str, own_tx_ids: str) -> Claimed:
    if tx_ids == own_tx_ids:
        return Claimed(row_id, True, wish.actor, wish.key, wish.body_hash, wish.tx_ids, None, "", _now())
    row = Claim.objects.select_related("batch").get(pk=row_id)
    answer = bytes(row.answer) if row.answer is not None else None
    if row.batch is not None:
        answer = zlib.decompress(row.batch.body)
    spans = msgspec.json.decode(row.tx_ids)
    return Claimed(row_id, False, row.actor, row.key, row.body_hash, spans, answer, row.position, row.created)


def release(wishes: list[Claiming]) -> list[None]:
    """Delete the keys of requests that had no effect, unless they were answered meanwhile."""
    for wish in wishes:
        ids = _encode(wish.tx_ids).decode()
        unanswered = Claim.objects.filter(answer__isnull=True, batch__isnull=True)
        unanswered.filter(actor=wish.actor, key=wish.key, tx_ids=ids).delete()
    return [None] * len(wishes)


# --- outcomes ------------------------------------------------------------------------------------


def end(ended: list[Ended]) -> list[None]:
    """Store transactions with their answers. A final outcome is never replaced, even by a late write."""
    now = connection.ops.adapt_datetimefield_value(_now())
    rows = [
        (
            item.tx,
            item.outcome,
            item.body,
            _encode(list(zip(item.legs[::2], item.legs[1::2], strict=True))).decode(),
            item.source,
            item.actor,
            now,
            item.incarnation or None,
        )
        for item in ended
    ]
    legs = [(account, item.tx) for item in ended for account in item.legs[::2]]
    # The key is compared, too: in a restored older database, the id may belong to another key.
    answers = [
        (item.body, item.position, item.claim.id, item.claim.key)
        for item in ended
        if item.claim and item.is_final
    ]
    with connection.cursor() as cursor:
        cursor.executemany(_INSERT_KEPT, rows)
        if legs:
            cursor.executemany(_INSERT_LEG, legs)
        if answers:
            cursor.executemany(_ANSWER_CLAIM, answers)
    _prune(len(ended))
    return [None] * len(ended)


def keep_steps(found: list[Steps]) -> list[bool]:
    """Store the trace events of transactions; False for a transaction that is not stored (yet)."""
    with connection.cursor() as cursor:
        return [_keep_steps(cursor, item) for item in found]


def _keep_steps(cursor: Any, item: Steps) -> bool:
    # As SQL, because the ORM takes several times as long, for each of 300 transactions a second.
    cursor.execute("UPDATE ledger_kept SET steps = %s WHERE tx = %s", (item.body, item.tx))
    return bool(cursor.rowcount)


def end_batch(ended: list[BatchEnded]) -> list[None]:
    """Store the answers of batches; an existing one is replaced."""
    for item in ended:
        body = zlib.compress(item.body, 1)
        batch = _batch_of(item)
        if batch is not None:
            Batch.objects.filter(pk=batch).update(body=body)
        else:
            batch = Batch.objects.create(body=body, is_keyed=item.claim is not None, created=_now()).pk
            Span.objects.bulk_create(
                Span(batch_id=batch, session=session, first=first, last=last, offset=offset)
                for session, first, last, offset in item.spans
            )
        if item.claim is not None:
            Claim.objects.filter(pk=item.claim.id, key=item.claim.key).update(batch=batch)
        if item.singles:
            end(item.singles)
    _prune(PRUNE_EVERY)
    return [None] * len(ended)


def _batch_of(item: BatchEnded) -> int | None:
    """The row of a batch that was written before."""
    if not item.spans:
        return None
    session, first, _, _ = item.spans[0]
    return Span.objects.filter(session=session, first=first).values_list("batch", flat=True).first()


_written = 0


def _prune(count: int) -> None:
    """Delete rows beyond the age and count limits, once every ``PRUNE_EVERY`` rows."""
    global _written  # noqa: PLW0603  (only the writer thread runs this)
    _written += count
    if _written < PRUNE_EVERY:
        return
    _written = 0
    old = _now() - datetime.timedelta(hours=settings.KEY_HOURS)
    Claim.objects.filter(created__lt=old).delete()
    Batch.objects.filter(is_keyed=True, created__lt=old).delete()
    unkeyed = Batch.objects.filter(is_keyed=False).order_by("-pk").values_list("pk", flat=True)
    surplus = list(unkeyed[settings.KEPT_BATCHES_MAX :])
    Batch.objects.filter(pk__in=surplus).delete()
    last = Kept.objects.order_by("-pk").values_list("pk", flat=True).first() or 0
    oldest = last - settings.KEPT_TRANSACTIONS_MAX
    Kept.objects.filter(pk__lte=oldest).delete()
    # Legs are stored in the order of their transactions, so all below the first kept leg are obsolete.
    first = KeptLeg.objects.filter(kept__gt=oldest).order_by("pk").values_list("pk", flat=True).first()
    if first is not None:
        KeptLeg.objects.filter(pk__lt=first).delete()


# --- reading -------------------------------------------------------------------------------------


def find(tx: str) -> Kept | None:
    """A stored transaction by its id."""
    return Kept.objects.filter(tx=tx).defer("steps").first()


def position(body: dict[str, Any]) -> str:
    """Session-Position of an answer: ``account=version`` of each account seen, separated by commas."""
    return ",".join(f"{account}={seen['version']}" for account, seen in body["accounts"].items())


def ended_of(row: Kept) -> Ended:
    """A stored transaction as the record that was written, without its key."""
    legs = tuple(value for leg in msgspec.json.decode(row.legs) for value in leg)
    body = bytes(row.body)
    is_final = row.outcome in (COMMITTED, ABORTED)
    seen = position(msgspec.json.decode(body)) if is_final else ""
    incarnation = row.incarnation or 0
    return Ended(row.tx, row.outcome, body, legs, row.source, row.actor, None, is_final, seen, incarnation)


def steps(tx: str) -> bytes | None:
    """The trace events of a stored transaction, as in :class:`Steps`; None if none are stored."""
    found = Kept.objects.filter(tx=tx).values_list("steps", flat=True).first()
    return None if found is None else bytes(found)


def page(before: int, limit: int, outcome: str = "", account: int = 0) -> Sequence[Kept]:
    """Stored transactions below row ``before``, newest first."""
    if account:
        legs = KeptLeg.objects.filter(account=account, kept__lt=before).select_related("kept")
        if outcome:
            legs = legs.filter(kept__outcome=outcome)
        return [leg.kept for leg in legs.defer("kept__steps").order_by("-kept")[:limit]]
    rows = Kept.objects.filter(pk__lt=before).defer("steps")
    if outcome:
        rows = rows.filter(outcome=outcome)
    return list(rows.order_by("-pk")[:limit])


def oldest() -> datetime.datetime | None:
    """When the oldest stored transaction was answered."""
    return Kept.objects.order_by("pk").values_list("created", flat=True).first()


def final(txs: Sequence[str]) -> dict[str, bytes]:
    """REST bodies of the transactions that are stored with a final outcome."""
    found: dict[str, bytes] = {}
    for start in range(0, len(txs), IDS_MAX):
        rows = Kept.objects.filter(tx__in=txs[start : start + IDS_MAX]).exclude(outcome=UNKNOWN)
        found |= {tx: bytes(body) for tx, body in rows.values_list("tx", "body")}
    return found


def unknown(limit: int) -> Sequence[Kept]:
    """Stored transactions without an outcome, newest first."""
    rows = Kept.objects.filter(outcome=UNKNOWN).exclude(legs="[]").defer("steps")
    return list(rows.order_by("-pk")[:limit])


def find_in_batch(tx_id: TxId) -> tuple[Any, datetime.datetime] | None:
    """The result of a transaction of a batch, and its time."""
    span = (
        Span.objects.filter(session=tx_id.session.hex(), first__lte=tx_id.number, last__gte=tx_id.number)
        .select_related("batch")
        .first()
    )
    if span is None:
        return None
    place = span.offset + tx_id.number - span.first
    return item_of(zlib.decompress(span.batch.body), place), span.batch.created


class _Results(msgspec.Struct):
    results: list[msgspec.Raw]


_results = msgspec.json.Decoder(_Results)


def results_of(body: bytes) -> list[msgspec.Raw]:
    """The results in a batch's answer, each as JSON, so that one can be read without decoding thousands."""
    return _results.decode(body).results


def item_of(body: bytes, place: int) -> Any:
    """One result of a batch's answer."""
    return msgspec.json.decode(results_of(body)[place])
