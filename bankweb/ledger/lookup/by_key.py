"""Tells a user what became of the request with one of their Idempotency-Keys. Nothing here pays."""

import datetime
from typing import Final

from django.http import HttpRequest

from bankweb.identity.request_keys import KEY_BYTES_MAX, is_key
from bankweb.ledger import schemas
from bankweb.ledger.files import bulk_views, bulks
from bankweb.ledger.lookup import history
from bankweb.ledger.paying import keys, outcomes, requests
from bankweb.ledger.paying.outcomes import Told
from bankweb.ledger.storage import spent_keys
from bankweb.rest.bodies import Body
from bankweb.rest.fields import Param, read_query
from bankweb.rest.problems import Problem, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from consensus.protocol.types import parse_tx_id

KEY: Final = Param("key", "str", "The request's Idempotency-Key, percent-encoded.", is_required=True)
KIND: Final = Param(
    "kind",
    "str",
    "Bulk requests have keys of their own. `transaction` also finds a batch.",
    default="transaction",
    choices=("transaction", "bulk"),
)


class ByKey(BankView):
    @documented(
        "What became of your request with this key",
        {200: schemas.KEYED_REQUEST},
        params=(KEY, KIND),
        errors=(404, 409, 503),
    )
    async def get(self, request: HttpRequest) -> Body:
        """Answers like a repeat of the transaction, batch or bulk request, but never sends a transfer.

        It finds only the keys of the user who asks.

        * 404: the site does not have the key. That never means unpaid: the request may be on its way.
        * 409 with `retry: same_key`: the request is still at work. Any other 409 is as for a repeat.
        * 503 with `retry: same_key`: the site has the key but no answer, which only a repeat can fetch.
        """
        query, owner = read_query(request, KEY, KIND), keys.owner_of(request)
        if not is_key(query["key"]):
            raise invalid("key", f"must be 1..{KEY_BYTES_MAX} printable ASCII characters")
        key = await requests.stored_key(owner, query["key"], is_bulk=query["kind"] == "bulk")
        if query["kind"] == "bulk":
            if bulk_id := await bulks.id_under_key(owner, key):
                return await bulk_views.look_up(bulk_id)
            await keys.refuse_if_spent(spent_keys.of_bulk(owner, key))
        elif found := await _find(owner, key):
            told, _ = found
            if told[0].record.is_item:
                return await outcomes.batch_answer(told, has_key=True)
            return told[0].answer(has_key=True)
        detail = "the site has no such request of yours, which does not mean unpaid; repeat it with its key"
        raise Problem("not_found", detail)


async def look_up(owner: str, tx_id: str) -> schemas.KeptTransaction | None:
    """Find the transaction that ``owner`` has sent with the text ``tx_id`` as its Idempotency-Key.

    The client library uses keys that have the form of a transaction id. Returns None if there is no such key.
    """
    try:
        key = str(parse_tx_id(tx_id))
    except ValueError:
        return None
    return await transaction_under(owner, await requests.stored_key(owner, key))


async def transaction_under(owner: str, key: str) -> schemas.KeptTransaction | None:
    found = await _find(owner, key)
    if found is None or len(found[0]) != 1:
        return None
    [(record, now)], created = found
    return history.describe(record, created, now)


async def _find(owner: str, key: str) -> tuple[list[Told], datetime.datetime] | None:
    is_running = keys.is_running(owner, key)  # first, because it may end while the database is read
    if claim := await keys.find(owner, key):
        return await outcomes.under_key(claim, is_running=is_running), claim.created
    if is_running:
        raise keys.still_at_work_problem()
    await keys.refuse_if_spent((owner, key))
    return None
