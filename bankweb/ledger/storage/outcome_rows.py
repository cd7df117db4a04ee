"""Queries that store the answers to transactions and batches, and read those of single transactions."""

import zlib
from collections.abc import Sequence
from typing import Any, Final

import msgspec
from django.db import connection
from django.utils import timezone
from msgspec.structs import replace

from bankweb.ledger.models import Batch, Claim, Kept, Span
from bankweb.ledger.storage import references
from bankweb.ledger.storage.batch_rows import changing_results, complete_items
from bankweb.ledger.storage.pruning import prune_if_due
from bankweb.ledger.storage.records import (
    REFERENCE_JSON,
    UNKNOWN_OUTCOME_JSON,
    BatchEnded,
    Record,
    Steps,
    decode_result,
    encode,
    record_from_row,
    split_batch_results,
    text_of_spans,
)
from bankweb.ledger.storage.references import IDS_PER_QUERY_MAX
from consensus.client.results import UNKNOWN

# Raw SQL: these statements run for every transaction, and the ORM would take longer than the query itself.
_INSERT_KEPT: Final = """
    INSERT INTO ledger_kept (tx, outcome, body, legs, source, actor, created, incarnation, bank, is_keyed)
    VALUES (%s, %s, %s, %s, %s, %s, %s, %s, %s, %s)
    ON CONFLICT (tx) DO UPDATE SET outcome = excluded.outcome, body = excluded.body
    WHERE ledger_kept.outcome = 'unknown'
"""
_HIGHEST_PLACE: Final = (
    "(SELECT place FROM ledger_keptleg WHERE account = %s AND bank = {} ORDER BY place DESC LIMIT 1)"
)
_INSERT_LEG: Final = f"""
    INSERT INTO ledger_keptleg (account, kept_id, outcome, bank, place)
    SELECT %s, id, %s, coalesce(bank, ''),
        coalesce(%s, {_HIGHEST_PLACE.format("kept.bank")}, {_HIGHEST_PLACE.format("''")}, %s)
    FROM ledger_kept kept WHERE tx = %s
    ON CONFLICT (kept_id, account) DO UPDATE
    SET outcome = excluded.outcome, place = coalesce(%s, ledger_keptleg.place)
    WHERE ledger_keptleg.outcome = 'unknown'
"""
_ANSWER_CLAIM: Final = "UPDATE ledger_claim SET answer = %s WHERE id = %s AND tx_ids = %s AND answer IS NULL"


def store_transactions(ended: list[Record]) -> list[None]:
    """Store transactions with their answers. A final outcome is never replaced, even by a late write."""
    now = connection.ops.adapt_datetimefield_value(timezone.now())
    rows = [
        (
            record.tx,
            record.result.outcome,
            record.body,
            encode(record.leg_pairs).decode(),
            record.source,
            record.actor,
            now,
            record.incarnation or None,
            record.bank,
            record.is_keyed,
        )
        for record in ended
    ]
    leg_rows = [
        (account, record.result.outcome, place, account, account, b"", record.tx, place)
        for record in ended
        for account, place in record.places().items()
    ]
    # The row may be another request's by now: its key was vacated, or the database restored from a backup.
    claim_answers = [
        (record.body, record.claim.id, text_of_spans(record.claim.tx_ids))
        for record in ended
        if record.claim and record.is_final
    ]
    with connection.cursor() as cursor:
        cursor.executemany(_INSERT_KEPT, rows)
        if leg_rows:
            cursor.executemany(_INSERT_LEG, leg_rows)
        if claim_answers:
            cursor.executemany(_ANSWER_CLAIM, claim_answers)
    references.conclude(
        [
            (record.result.outcome, record.body, record.incarnation or None, record.bank, record.tx)
            for record in ended
            if record.reference
        ]
    )
    complete_items({record.tx: record.body for record in ended if record.is_item and record.is_final})
    prune_if_due(len(ended))
    return [None] * len(ended)


def store_steps(found: list[Steps]) -> list[bool]:
    """Store the trace events of transactions. A result is False if its transaction has no row (yet)."""
    with connection.cursor() as cursor:
        return [_update_steps_column(cursor, item) for item in found]


def _update_steps_column(cursor: Any, item: Steps) -> bool:
    # Raw SQL, because this can run 300 times a second and the ORM takes several times as long.
    cursor.execute("UPDATE ledger_kept SET steps = %s WHERE tx = %s", (item.body, item.tx))
    return bool(cursor.rowcount)


def store_batches(ended: list[BatchEnded]) -> list[None]:
    """Store the responses to batches. If a batch is already stored, only its unknown outcomes change."""
    for batch in ended:
        if batch.claim is not None:  # sites that answer the same key take turns
            Claim.objects.select_for_update().filter(pk=batch.claim.id).values_list("pk").first()
        if batch.singles:
            store_transactions(batch.singles)
        batch_id = _stored_batch_id(batch)
        if batch_id is not None:
            _complete_batch(batch_id, batch.body)
        else:
            batch_id = Batch.objects.create(
                body=zlib.compress(batch.body, level=1),
                payers=msgspec.msgpack.encode(batch.payers) if batch.payers else None,
                legs=msgspec.msgpack.encode(batch.legs) if batch.legs else None,
                is_keyed=batch.claim is not None,
                created=timezone.now(),
                incarnation=batch.incarnation or None,
                bank=batch.bank,
            ).pk
            Span.objects.bulk_create(
                Span(batch_id=batch_id, session=session, first=first, last=last, offset=offset)
                for session, first, last, offset in batch.spans
            )
            # An item may have been resolved and stored while this write was held up.
            complete_items(final_bodies([item.tx for item in batch.singles if item.is_open]))
        if batch.claim is not None:
            Claim.objects.filter(pk=batch.claim.id, tx_ids=text_of_spans(batch.claim.tx_ids)).update(
                batch=batch_id
            )
        _conclude_references(batch)
    prune_if_due(0, len(ended))
    return [None] * len(ended)


def _complete_batch(batch_id: int, body: bytes) -> None:
    """Replace the unknown outcomes of a stored batch with those in ``body``.

    Known outcomes stay. Once one site has stored an outcome, the bank deletes it, and tells any other site
    ``unknown``.
    """
    learned = {}
    with changing_results(batch_id) as stored:
        for index, new in enumerate(split_batch_results(body)):
            was_unknown = UNKNOWN_OUTCOME_JSON in stored[index]
            if was_unknown:
                stored[index] = new
            if was_unknown != (UNKNOWN_OUTCOME_JSON in new):
                learned[decode_result(stored[index]).id] = stored[index]
    singles = Kept.objects.filter(outcome=UNKNOWN).defer("steps").in_bulk(list(learned), field_name="tx")
    if singles:
        store_transactions([replace(record_from_row(singles[tx]), body=learned[tx]) for tx in singles])


def _conclude_references(batch: BatchEnded) -> None:
    if REFERENCE_JSON in batch.body:
        items = [(decode_result(body), body) for body in split_batch_results(batch.body)]
        references.conclude(
            [
                (result.outcome, body, batch.incarnation or None, batch.bank, result.id)
                for result, body in items
                if result.reference and result.id
            ]
        )


def _stored_batch_id(batch: BatchEnded) -> int | None:
    if not batch.spans:
        return None
    session, first, _, _ = batch.spans[0]
    return Span.objects.filter(session=session, first=first).values_list("batch", flat=True).first()


def find(tx: str) -> Kept | None:
    return Kept.objects.filter(tx=tx).defer("steps").first()


def steps(tx: str) -> bytes | None:
    body = Kept.objects.filter(tx=tx).values_list("steps", flat=True).first()
    return None if body is None else bytes(body)


def page(before: int, limit: int, outcome: str = "") -> Sequence[Kept]:
    rows = Kept.objects.filter(outcome=outcome) if outcome else Kept.objects.all()
    return list(rows.filter(pk__lt=before).defer("steps").order_by("-pk")[:limit])


def among(txs: Sequence[str], last_pk: int, outcome: str) -> set[str]:
    """Those of ``txs`` that :func:`page` lists from the row ``last_pk`` down."""
    rows = Kept.objects.filter(tx__in=txs).values_list("tx", "pk", "outcome")
    return {tx for tx, pk, stored in rows if pk <= last_pk and outcome in ("", stored)}


def final_bodies(txs: Sequence[str]) -> dict[str, bytes]:
    bodies: dict[str, bytes] = {}
    for start in range(0, len(txs), IDS_PER_QUERY_MAX):
        rows = Kept.objects.filter(tx__in=txs[start : start + IDS_PER_QUERY_MAX]).exclude(outcome=UNKNOWN)
        bodies |= {tx: bytes(body) for tx, body in rows.values_list("tx", "body")}
    return bodies


def unresolved_rows(limit: int) -> Sequence[Kept]:
    rows = Kept.objects.filter(outcome=UNKNOWN).exclude(legs="[]").defer("steps")
    return list(rows.order_by("-pk")[:limit])
