"""Converts results to REST bodies and records."""

from __future__ import annotations

from typing import Any

import msgspec

from bankweb.ledger.gateway import Legs, incarnation
from bankweb.ledger.records import Claimed, Ended, position
from consensus.client.results import TxResult

encode = msgspec.json.Encoder().encode


def to_body(result: TxResult) -> dict[str, Any]:
    """The REST body of a transaction; ``id`` is None if it was refused before it got one."""
    body = result.to_json()
    if not result.id.session:
        body["id"] = None
    return body


def to_stored(result: TxResult, legs: Legs, source: str, actor: str, claim: Claimed | None = None) -> Ended:
    """The record to store for a transaction's result, whether or not the outcome is final.

    ``source`` is ``form``, ``rest`` or ``batch``. ``actor`` is the user who sent the transaction. ``claim``
    is the stored Idempotency-Key of the request, if it had one.
    """
    body = to_body(result)
    return Ended(
        str(result.id),
        result.outcome,
        encode(body),
        legs,
        source,
        actor,
        claim,
        result.final,
        position(body),
        incarnation(),
    )
