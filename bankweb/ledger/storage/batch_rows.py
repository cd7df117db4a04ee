"""Queries that find and change single items of a stored batch, whose answer is one compressed value."""

import datetime
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from typing import Final, NamedTuple

import msgspec

from bankweb.ledger.gateway import Legs
from bankweb.ledger.models import Batch, Span
from bankweb.ledger.storage.records import (
    UNKNOWN_OUTCOME_JSON,
    Record,
    TimedRecord,
    join_batch_results,
    reference_in,
    split_batch_results,
)
from consensus.protocol.types import TxId, parse_tx_id

UNPACKED_MAX: Final = 4


def complete_items(body_by_tx: dict[str, bytes]) -> None:
    """Replace the ``unknown`` outcomes in stored batches with the results in ``body_by_tx``.

    A batch item whose outcome was unknown also has a row of its own. Updating only that row is not enough,
    because it may be deleted before the batch is.
    """
    body_by_id = {parse_tx_id(tx): body for tx, body in body_by_tx.items()}
    for session in sorted({tx_id.session for tx_id in body_by_id}):
        bodies = {tx_id.number: body for tx_id, body in body_by_id.items() if tx_id.session == session}
        spans = Span.objects.filter(session=session.hex(), first__lte=max(bodies), last__gte=min(bodies))
        for span in spans.order_by("first"):
            if numbers := [number for number in bodies if span.first <= number <= span.last]:
                with changing_results(span.batch_id) as stored:
                    for number in numbers:
                        if UNKNOWN_OUTCOME_JSON in stored[index := span.offset + number - span.first]:
                            stored[index] = bodies[number]


@contextmanager
def changing_results(batch_id: int) -> Iterator[list[bytes]]:
    row = Batch.objects.filter(pk=batch_id)
    body = row.select_for_update().values_list("body", flat=True).get()
    results = split_batch_results(zlib.decompress(body))
    yield results
    row.update(body=zlib.compress(join_batch_results(results), level=1))


def _span_of(tx_id: TxId) -> Span | None:
    earlier_spans = Span.objects.filter(session=tx_id.session.hex(), first__lte=tx_id.number)
    span = earlier_spans.select_related("batch").order_by("-first").first()
    return span if span is not None and tx_id.number <= span.last else None


def payer_in_batch(tx_id: TxId) -> int:
    """The payer of the batch item ``tx_id``; 0 if it is not stored."""
    span = _span_of(tx_id)
    if span is None or span.batch.payers is None:
        return 0
    return msgspec.msgpack.decode(span.batch.payers, type=list[int])[span.offset + tx_id.number - span.first]


class StoredBatch(NamedTuple):
    """A batch from the database, or one that waits to be written there (:mod:`.unstored`).

    ``index_found`` is the position in the batch of the transaction that was looked up.
    """

    bodies: Sequence[bytes]
    legs: Sequence[Legs]
    incarnation: int
    bank: str
    is_keyed: bool
    created: datetime.datetime
    index_found: int

    def items(self, which: slice) -> list[Record]:
        bodies = self.bodies[which]
        legs = self.legs[which] or [()] * len(bodies)
        return [
            Record(
                each, "batch", "", None, self.incarnation, self.bank, body, reference_in(body), self.is_keyed
            )
            for each, body in zip(legs, bodies, strict=True)
        ]

    def item_found(self) -> TimedRecord:
        return self.items(slice(self.index_found, self.index_found + 1))[0], self.created


def find_batch(tx_id: TxId) -> StoredBatch | None:
    span = _span_of(tx_id)
    if span is None:
        return None
    row, index = span.batch, span.offset + tx_id.number - span.first
    bodies, legs = _unpacked(bytes(row.body), bytes(row.legs or b""))
    return StoredBatch(bodies, legs, row.incarnation or 0, row.bank or "", row.is_keyed, row.created, index)


@lru_cache(UNPACKED_MAX)
def _unpacked(body: bytes, legs: bytes) -> tuple[Sequence[bytes], Sequence[Legs]]:
    """The results and the legs of a stored batch's items.

    They are cached, because whoever looks up one item often looks up the others. The cache's key is the
    content, so a changed batch is unpacked anew.
    """
    results = split_batch_results(zlib.decompress(body))
    return results, msgspec.msgpack.decode(legs, type=list[Legs]) if legs else []
