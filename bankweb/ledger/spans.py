"""Converts the transaction ids of a request to a compact form for storage, and back.

An id consists of a client session and a number. A *span* stands for ids with the same session and consecutive
numbers.
"""

from __future__ import annotations

from collections.abc import Sequence

from bankweb.ledger.records import Spans
from consensus.protocol.types import TxId


def spans_of(tx_ids: Sequence[TxId]) -> Spans:
    """Group ids into spans. A span is [session in hex, first number, last number]."""
    spans: Spans = []
    previous_id: TxId | None = None
    for tx_id in tx_ids:
        if (
            previous_id is not None
            and tx_id.session == previous_id.session
            and tx_id.number == previous_id.number + 1
        ):
            spans[-1][2] = tx_id.number  # the new last number of the current span
        else:
            spans.append([tx_id.session.hex(), tx_id.number, tx_id.number])
        previous_id = tx_id
    return spans


def tx_ids_of(spans: Spans) -> list[TxId]:
    """Inverse of :func:`spans_of`."""
    return [
        TxId(bytes.fromhex(session), number)
        for session, first, last in spans
        for number in range(first, last + 1)
    ]


def indexed_spans_of(tx_ids: Sequence[TxId]) -> list[tuple[str, int, int, int]]:
    """Like :func:`spans_of`, but each span also has the index of its first id in ``tx_ids``.

    A span is (session in hex, first number, last number, index). Empty ids, which belong to transactions that
    were never submitted, are left out.
    """
    indexed_spans: list[tuple[str, int, int, int]] = []
    index = 0
    for session, first, last in spans_of(tx_ids):
        if session:
            indexed_spans.append((session, first, last, index))
        index += last - first + 1
    return indexed_spans
