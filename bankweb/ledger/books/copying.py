"""Reads the site's keys, references and bulk requests for a backup, in chunks, while payments continue.

The chunks are read at different times, which does no harm. The backup takes its snapshot of the bank first,
and the site stores a key, a reference or a progress before it sends the payment. So the chunks name every
payment that the snapshot contains.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

from django.db.models import QuerySet

from bankweb.ledger.models import (
    Batch,
    Bulk,
    BulkChanges,
    BulkPart,
    BulkTransfers,
    Claim,
    Kept,
    Referenced,
    Span,
    SpentKey,
    StoredSession,
)
from consensus.backups import chunks

ROWS_MAX: Final = 1_000
HASHES_MAX: Final = 5_000
BYTES_MAX: Final = 1 << 20
"""A chunk ends at this size, or at ``ROWS_MAX`` or ``HASHES_MAX``.

Chunks are small because payments wait while a restore merges one.
"""

type _Read = tuple[chunks.Chunk, Any]
"""A chunk that was read from a table, and the id of its last row, after which the next chunk begins.

The id is None if the table has no further rows.
"""


def chunk_at(cursor: str) -> tuple[chunks.Chunk, str]:
    """Return the chunk at ``cursor``, and the cursor of the next chunk.

    Pass an empty cursor to get the first chunk. The returned cursor is empty after the last chunk.
    """
    table, _, after = (cursor or "0:").partition(":")
    chunk, last = _READERS[int(table)](after)
    if last is not None:
        return chunk, f"{table}:{last}"
    return chunk, f"{int(table) + 1}:" if int(table) + 1 < len(_READERS) else ""


def end() -> chunks.End:
    return chunks.End(list(StoredSession.objects.values_list("id", "last", "lost_from", "lost_to")))


def _after(rows: QuerySet[Any], after: str) -> QuerySet[Any]:
    return (rows.filter(pk__gt=after) if after else rows).order_by("pk")


def _plain(values: Iterable[Any]) -> list[Any]:
    """Convert each memoryview in ``values`` to bytes. PostgreSQL's driver may return those for bytes."""
    return [bytes(value) if isinstance(value, memoryview) else value for value in values]


def _keys(after: str) -> _Read:
    columns = ("actor", "key", "body_hash", "tx_ids", "answer", "created", "incarnation", "bank")
    claims = _after(Claim.objects.all(), after).values_list("pk", "batch", *columns)
    rows, last, size = [], None, 0
    for last, batch_id, *values in claims[:ROWS_MAX]:  # noqa: B007
        rows.append(key := chunks.Key(*_plain(values)))
        if batch_id is not None and (batch := _batch(batch_id)):
            key.batch, size = batch, size + len(batch.body) + len(batch.legs or b"")
        if size > BYTES_MAX:
            break
    return chunks.Keys(rows), last


def _batch(batch_id: int) -> chunks.Batch | None:
    """Read a stored batch, and convert it to the backup's format.

    Returns None if the batch has expired meanwhile. Its Idempotency-Key is then backed up as a spent key,
    which is a hash without an answer.
    """
    spans = Span.objects.filter(batch=batch_id).order_by("offset")
    listed = list(spans.values_list("session", "first", "last", "offset"))
    if (row := Batch.objects.filter(pk=batch_id).first()) is None:
        return None
    body, payers, legs = _plain((row.body, row.payers, row.legs))
    return chunks.Batch(body, payers, legs, listed, row.created, row.incarnation, row.bank)


def _bulks(after: str) -> _Read:
    ids = _after(Bulk.objects.filter(is_draft=False), after).values_list("pk", flat=True)
    rows, last, size = [], None, 0
    for last in ids[: ROWS_MAX // 20]:  # each takes several queries
        if bulk := _bulk(last):
            rows.append(bulk)
            size += len(bulk.columns) + len(bulk.file or b"") + sum(len(data) for _, data in bulk.changes)
        if size > BYTES_MAX:
            break
    return chunks.Bulks(rows), last


def _bulk(bulk_id: str) -> chunks.Bulk | None:
    """Read a bulk request, and convert it to the backup's format; None if it has expired meanwhile.

    The request may still be running. Its row is read last, so that the progress in the row covers all the
    transactions (``parts``) that were read before it.
    """
    parts = list(BulkPart.objects.filter(bulk=bulk_id).values_list("tx", flat=True))
    changed = BulkChanges.objects.filter(bulk=bulk_id).order_by("pk").values_list("block", "changes")
    changes = [(block, bytes(data)) for block, data in changed]
    transfers = BulkTransfers.objects.filter(bulk=bulk_id).values_list("columns", "file").first()
    row = Bulk.objects.filter(pk=bulk_id).values_list(*chunks.BulkRow.__struct_fields__).first()
    if row is None:
        return None
    columns, file = _plain(transfers)
    return chunks.Bulk(chunks.BulkRow(*_plain(row)), columns, file, parts, changes)


def _transactions(table: QuerySet[Any], after: str, *further: str) -> list[chunks.Transaction]:
    columns = ("tx", "outcome", "body", "legs", "source", "actor", "created", "incarnation", "bank")
    rows = _after(table, after).values_list("pk", *columns, "is_keyed", *further)
    return [chunks.Transaction(*_plain(row)) for row in rows[:ROWS_MAX]]


def _references(after: str) -> _Read:
    rows = _transactions(Referenced.objects.all(), after, "reference")
    return chunks.References(rows), rows[-1].number if rows else None


def _listed(after: str) -> _Read:
    rows = _transactions(Kept.objects.all(), after)
    return chunks.Listed(rows), rows[-1].number if rows else None


def _spent_keys(after: str) -> _Read:
    rows = list(_after(SpentKey.objects.all(), after).values_list("pk", "hash")[:HASHES_MAX])
    last = rows[-1][0] if rows else None
    return chunks.SpentKeys([bytes(each) for _, each in rows], last or 0), last


_READERS: Final[tuple[Callable[[str], _Read], ...]] = (_keys, _bulks, _references, _listed, _spent_keys)
"""The functions that read each table for a backup, in the order in which they are called.

A key that expires during the backup moves to the table of spent keys. That table is read last, so that the
backup cannot miss such a key.
"""
