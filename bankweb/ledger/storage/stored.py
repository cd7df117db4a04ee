"""Finds the newest record of a transaction, in the database or among the writes that wait for it."""

from collections.abc import Sequence

from msgspec.structs import replace

from bankweb.ledger.gateway import mapped
from bankweb.ledger.models import RecordRow
from bankweb.ledger.storage import batch_rows, outcome_rows, records, references
from bankweb.ledger.storage.records import Record, StoredClaim, TimedRecord, split_batch_results, tx_ids_of
from bankweb.ledger.storage.unstored import unstored
from bankweb.store import read
from consensus.protocol.types import TxId


def timed(row: RecordRow) -> TimedRecord:
    return records.record_from_row(row), row.created


async def find(tx: str) -> TimedRecord | None:
    """The record of a transaction that has its own row; otherwise None.

    Only a transaction that was sent singly, or whose outcome was unknown at first, has its own row.
    """
    if (pending := unstored().find(tx)) is not None:
        return pending
    row = await read(outcome_rows.find, tx) if tx else None
    return None if row is None else timed(row)


async def find_anywhere(tx_id: TxId) -> TimedRecord | None:
    """Like :func:`find`, but also finds the items of batches and the transactions with a reference."""
    if found := await find(str(tx_id)):
        return found
    if batch := unstored().find_batch(tx_id):
        return batch.item_found()
    if row := await read(references.find, str(tx_id)):
        return timed(row)
    batch = await read(batch_rows.find_batch, tx_id)
    return None if batch is None else batch.item_found()


async def under_key(claim: StoredClaim, items: Sequence[Record] = ()) -> list[Record]:
    """The stored results of the request that first used the key of ``claim``; empty if it has not ended.

    If the caller is repeating that request, ``items`` are the transactions that it has sent now.
    """
    first_id, is_batch = tx_ids_of(claim.tx_ids)[0], (claim.answer or b"").startswith(records.BATCH_JSON)
    if claim.answer is not None and items:
        bodies = split_batch_results(claim.answer) if is_batch else [claim.answer]
        found = await mapped(lambda item, body: replace(item, body=body), items, bodies)
    elif is_batch and (
        batch := unstored().find_batch(first_id) or await read(batch_rows.find_batch, first_id)
    ):
        found = batch.items(slice(None))
    elif claim.answer is not None and not is_batch:  # a key can outlive the transaction's row
        record, _ = await find_anywhere(first_id) or (Record((), "rest", "", is_keyed=True), None)
        found = [replace(record, body=claim.answer, reference=records.reference_in(claim.answer))]
    else:
        row = await find(str(first_id))
        found = [row[0]] if row and not row[0].is_item else []
    found = await mapped(lambda record: record.sent_in(claim.incarnation, claim.bank, claim), found)
    return await with_later_outcomes(found)


async def with_later_outcomes(found: list[Record]) -> list[Record]:
    """Fill in the unknown outcomes that another request has stored since."""
    are_open = await mapped(lambda record: record.is_open, found)
    open_txs = [record.tx for record, is_open in zip(found, are_open, strict=True) if is_open]
    if not open_txs:
        return found
    # Memory comes first, because a write leaves it only once it is in the database.
    pending = (each[0] for each in map(unstored().find, open_txs) if each)
    later = {record.tx: record.body for record in pending if record.is_final}
    later |= await read(outcome_rows.final_bodies, open_txs)
    return [
        replace(record, body=later.get(record.tx, record.body)) if is_open else record
        for record, is_open in zip(found, are_open, strict=True)
    ]
