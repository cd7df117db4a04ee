"""Ids of the transactions of one request, as runs of consecutive numbers."""

from __future__ import annotations

from collections.abc import Sequence

from bankweb.ledger.records import Spans
from consensus.protocol.types import TxId


def spans_of(tx_ids: Sequence[TxId]) -> Spans:
    """Ids as runs of consecutive numbers. A run is [session in hex, first number, last number]."""
    spans: Spans = []
    previous: TxId | None = None
    for tx_id in tx_ids:
        if previous is not None and tx_id.session == previous.session and tx_id.number == previous.number + 1:
            spans[-1][2] = tx_id.number  # extend the last run
        else:
            spans.append([tx_id.session.hex(), tx_id.number, tx_id.number])
        previous = tx_id
    return spans


def tx_ids_of(spans: Spans) -> list[TxId]:
    """Inverse of :func:`spans_of`."""
    return [
        TxId(bytes.fromhex(session), number)
        for session, first, last in spans
        for number in range(first, last + 1)
    ]


def indexed_spans_of(tx_ids: Sequence[TxId]) -> list[tuple[str, int, int, int]]:
    """Like :func:`spans_of`, but each run also has the index of its first id in ``tx_ids``.

    A run is (session in hex, first number, last number, index). Empty ids, which belong to transactions that
    were never submitted, are left out.
    """
    runs: list[tuple[str, int, int, int]] = []
    index = 0
    for session, first, last in spans_of(tx_ids):
        if session:
            runs.append((session, first, last, index))
        index += last - first + 1
    return runs
