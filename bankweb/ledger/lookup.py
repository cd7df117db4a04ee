"""Finds a transaction by its id, and asks the bank for the outcome if the site has it as ``unknown``."""

from __future__ import annotations

import datetime
from typing import Any

import msgspec

from bankweb.ledger import history, records, undone
from bankweb.ledger.gateway import OUTCOME_DELETED_REASONS, gateway
from bankweb.ledger.models import Claim
from bankweb.ledger.records import to_record, tx_ids_of
from bankweb.ledger.unstored import unstored
from bankweb.rest.problems import Problem
from bankweb.store import read
from consensus.client.results import UNKNOWN
from consensus.protocol.types import TxId, parse_tx_id


async def look_up(text: str) -> dict[str, Any] | None:
    """The transaction whose id is ``text``; None if the id is malformed or the site has no record of it."""
    try:
        tx_id = parse_tx_id(text)
    except ValueError:
        return None
    transaction = await history.find(str(tx_id))
    if transaction is None:
        batch_item = unstored().find_in_batch(tx_id) or await read(records.find_in_batch, tx_id)
        if batch_item is None:
            return None
        transaction = history.describe_batch_item(*batch_item)
    if transaction["outcome"] == UNKNOWN:
        return await _resolve_outcome(tx_id, transaction)
    await undone.annotate([transaction])
    return transaction


async def look_up_by_key(owner: str, key: str) -> dict[str, Any] | None:
    """Like :func:`look_up`, for the id that the client library has sent as its Idempotency-Key."""
    try:
        key = str(parse_tx_id(key))
    except ValueError:
        return None
    spans = await read(Claim.objects.filter(actor=owner, key=key).values_list("tx_ids", flat=True).first)
    tx_ids = [] if spans is None else tx_ids_of(msgspec.json.decode(spans))
    if len(tx_ids) != 1:
        return None
    transaction = await look_up(str(tx_ids[0]))
    if transaction is None:
        detail = "the request with this key has arrived, but its answer is not stored; send it again under it"
        raise Problem("unavailable", detail)
    return transaction


async def _resolve_outcome(tx_id: TxId, transaction: dict[str, Any]) -> dict[str, Any]:
    """Ask the bank for the outcome, store it if it is final, and return the updated transaction."""
    legs = tuple(value for leg in transaction["legs"] for value in leg)
    result = await gateway().resolve(tx_id, legs, tuple(transaction["clusters"]))
    record = to_record(result, legs, transaction["source"], transaction["actor"])
    if result.final:
        await unstored().store(record)
    elif result.reason in OUTCOME_DELETED_REASONS:
        # The bank may have deleted the outcome because another request has already fetched and stored it.
        stored_transaction = await history.find(str(tx_id))
        if stored_transaction is not None and stored_transaction["outcome"] != UNKNOWN:
            return stored_transaction
    created: datetime.datetime = transaction["created"]
    return history.describe_record(record, created)
