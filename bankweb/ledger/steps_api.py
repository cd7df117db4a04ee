"""The REST endpoint that returns the trace events ("steps") of a transaction."""

from __future__ import annotations

from django.http import HttpRequest, HttpResponse

from bankweb.ledger import schemas
from bankweb.ledger.lookup import look_up
from bankweb.ledger.steps import steps
from bankweb.orchestration.bank import topology
from bankweb.rest.fields import read_query
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, answer


class TransactionSteps(BankView):
    @documented("The steps of a transaction", schemas.Steps, errors=(404, 503))
    async def get(self, request: HttpRequest, tx_id: str) -> HttpResponse:
        """Trace events from all nodes involved: locks, votes, the decision, log applications and messages.

        Transactions from forms, and up to 50 single REST calls a second, are recorded in full. Transactions
        in batches are not. Events arrive up to a second late, so repeat the request until `settled` is true.
        """
        read_query(request)  # refuses unknown query parameters
        transaction = await look_up(tx_id)
        if transaction is None:
            raise Problem("not_found", "no transaction with this id was sent through this site")
        collected_steps = await steps().find(transaction["id"])
        clusters = [
            {"id": cluster_id, "nodes": list(topology().cluster_by_id[cluster_id].members)}
            for cluster_id in transaction["clusters"]
        ]
        body = {
            "id": transaction["id"],
            "settled": collected_steps.settled,
            "clusters": clusters,
            "steps": collected_steps.steps,
        }
        return answer(body)
