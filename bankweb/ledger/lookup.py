"""Finds a transaction by its id, and resolves its outcome if that is unknown."""

from __future__ import annotations

import datetime
from typing import Any

from bankweb.ledger import history, records
from bankweb.ledger.gateway import OUTCOME_DELETED_REASONS, gateway
from bankweb.ledger.results import to_stored
from bankweb.ledger.unstored import unstored
from bankweb.store import read
from consensus.client.results import UNKNOWN
from consensus.protocol.types import TxId, parse_tx_id


async def look_up(text: str) -> dict[str, Any] | None:
    """Describe a transaction (:func:`bankweb.ledger.history.describe`); None if it is not known here."""
    try:
        tx_id = parse_tx_id(text)
    except ValueError:
        return None
    transaction = await history.find(str(tx_id))
    if transaction is None:
        in_batch = unstored().find_in_batch(tx_id) or await read(records.find_in_batch, tx_id)
        if in_batch is None:
            return None
        transaction = history.describe_batch_item(*in_batch)
    return transaction if transaction["outcome"] != UNKNOWN else await _resolved(tx_id, transaction)


async def _resolved(tx_id: TxId, transaction: dict[str, Any]) -> dict[str, Any]:
    legs = tuple(value for leg in transaction["legs"] for value in leg)
    result = await gateway().resolve(tx_id, legs, tuple(transaction["clusters"]))
    record = to_stored(result, legs, transaction["source"], transaction["actor"])
    if result.final:
        await unstored().keep(record)
    elif result.reason in OUTCOME_DELETED_REASONS:
        # The bank may have deleted the outcome because another request has already fetched and stored it.
        stored = await history.find(str(tx_id))
        if stored is not None and stored["outcome"] != UNKNOWN:
            return stored
    created: datetime.datetime = transaction["created"]
    return history.describe_ended(record, created)
