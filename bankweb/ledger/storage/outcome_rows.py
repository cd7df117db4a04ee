"""Queries that store the answers to transactions and batches, and read those of single transactions."""

import zlib
from collections.abc import Sequence
from typing import Final

import msgspec
from django.utils import timezone
from msgspec.structs import replace

from bankweb.ledger.models import Batch, Kept
from bankweb.ledger.storage import references
from bankweb.ledger.storage.batch_rows import changing_results, complete_items
from bankweb.ledger.storage.pruning import ROWS_PER_BATCH, prune_if_due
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
from bankweb.store import execute, execute_for, sql_time
from consensus.client.results import UNKNOWN

_INSERT_KEPT: Final = """
    INSERT INTO ledger_kept (tx, outcome, body, legs, source, actor, is_keyed, incarnation, bank, created)
    VALUES {} ON CONFLICT (tx) DO UPDATE SET outcome = excluded.outcome, body = excluded.body
    WHERE ledger_kept.outcome = 'unknown' RETURNING tx, id, coalesce(bank, '')
"""
_INSERT_LEGS: Final = """
    INSERT INTO ledger_keptleg (account, kept_id, outcome, bank, place) VALUES {}
    ON CONFLICT (kept_id, account) DO UPDATE SET outcome = excluded.outcome
"""
_HIGHEST_PLACE: Final = """
    SELECT place FROM ledger_keptleg WHERE account = %s AND bank = %s AND kept_id < %s
    ORDER BY place DESC LIMIT 1
"""
_ANSWER_CLAIMS: Final = """
    UPDATE ledger_claim SET answer = given.column3 FROM (VALUES {}) given
    WHERE id = given.column1 AND tx_ids = given.column2 AND answer IS NULL
"""
_INSERT_SPANS: Final = 'INSERT INTO ledger_span (batch_id, session, first, last, "offset") VALUES {}'
_LINK_CLAIM: Final = "UPDATE ledger_claim SET batch_id = %s WHERE id = %s AND tx_ids = %s"


def store_transactions(ended: list[Record]) -> list[None]:
    """Store transactions with their answers. A final outcome is never replaced, even by a late write."""
    by_tx = {record.tx: record for record in ended}
    if len(by_tx) < len(ended):  # a statement can change a row only once
        return [store_transactions([record])[0] for record in ended]
    now = sql_time(timezone.now())
    rows = ((*_columns(record), now) for record in ended)
    _store_legs([(by_tx[tx], row_id, bank) for tx, row_id, bank in execute_for(_INSERT_KEPT, rows)])
    # The row may be another request's by now: its key was vacated, or the database restored from a backup.
    answers = (
        (record.claim.id, text_of_spans(record.claim.tx_ids), record.body)
        for record in ended
        if record.claim and record.is_final
    )
    execute_for(_ANSWER_CLAIMS, answers)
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


def _columns(record: Record) -> tuple[object, ...]:
    request = encode(record.leg_pairs).decode(), record.source, record.actor, record.is_keyed
    return record.tx, record.result.outcome, record.body, *request, record.incarnation or None, record.bank


def _store_legs(stored: list[tuple[Record, int, str]]) -> None:
    """Link the accounts to transactions, each of which is given with its row's id and its bank."""
    legs = [
        (account, row_id, record.result.outcome, bank, place)
        for record, row_id, bank in stored
        for account, place in record.places().items()
    ]
    execute_for(f"{_INSERT_LEGS}, place = excluded.place", [leg for leg in legs if leg[-1]])
    execute_for(_INSERT_LEGS, [_at_highest_place(*leg[:-1]) for leg in legs if not leg[-1]])


def _at_highest_place(account: int, row_id: int, outcome: str, bank: str) -> tuple[object, ...]:
    found = execute(_HIGHEST_PLACE, (account, bank, row_id)) or execute(_HIGHEST_PLACE, (account, "", row_id))
    return account, row_id, outcome, bank, found[0][0] if found else b""


def store_steps(found: list[Steps]) -> list[bool]:
    """Store the trace events of transactions. A result is False if its transaction has no row (yet)."""
    return [bool(Kept.objects.filter(tx=tx).update(steps=body)) for tx, body in found]


def store_batches(ended: list[BatchEnded]) -> list[None]:
    """Store the responses to batches. If a batch is already stored, only its unknown outcomes change."""
    for batch in ended:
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
            execute_for(_INSERT_SPANS, [(batch_id, *span) for span in batch.spans])
            # An item may have been resolved and stored while this write was held up.
            complete_items(final_bodies([item.tx for item in batch.singles if item.is_open]))
        if batch.claim is not None:
            execute(_LINK_CLAIM, (batch_id, batch.claim.id, text_of_spans(batch.claim.tx_ids)))
        _conclude_references(batch)
    prune_if_due(ROWS_PER_BATCH * len(ended))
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
    found = execute("SELECT batch_id FROM ledger_span WHERE session = %s AND first = %s", (session, first))
    return found[0][0] if found else None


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
    rows = execute_for("SELECT tx, body FROM ledger_kept WHERE tx IN ({}) AND outcome != 'unknown'", zip(txs))
    return {tx: bytes(body) for tx, body in rows}


def unresolved_rows(limit: int) -> Sequence[Kept]:
    rows = Kept.objects.filter(outcome=UNKNOWN).exclude(legs="[]").defer("steps")
    return list(rows.order_by("-pk")[:limit])
