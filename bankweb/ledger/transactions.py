"""The REST views that run transactions, list them, look up their outcomes, and switch ambient traffic."""

from django.http import HttpRequest
from django.urls import reverse

from bankweb.identity.action_log import actor_of
from bankweb.ledger import schemas
from bankweb.ledger.background.ambient import ambient
from bankweb.ledger.files.change_sources import known_changes
from bankweb.ledger.lookup import by_key, history
from bankweb.ledger.lookup.account_gaps import gap_document, gaps_of
from bankweb.ledger.lookup.history import look_up
from bankweb.ledger.lookup.replicas import replicas_of
from bankweb.ledger.lookup.steps import steps
from bankweb.ledger.paying import keys, outcomes, requests, sending
from bankweb.ledger.storage import references
from bankweb.ledger.storage.records import Record
from bankweb.orchestration import births
from bankweb.orchestration.bank import topology
from bankweb.rest.bodies import Answer, Document, read_body
from bankweb.rest.cursors import CURSOR, LIMIT, next_url
from bankweb.rest.fields import Param, read_query
from bankweb.rest.problems import Problem, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from bankweb.store import read
from consensus.client.arguments import REFERENCE_MAX
from consensus.client.results import UNKNOWN
from consensus.protocol.types import ClusterId, NodeId, parse_tx_id

OUTCOME = Param(
    "outcome",
    "str",
    "Only transactions with this outcome. A commit that has been undone is not `committed`.",
    choices=("committed", "aborted", "unknown", "refused"),
)
ACCOUNT = Param("account", "int", "Only transactions that touch this account.", least=1)
REFERENCE = Param(
    "reference",
    "str",
    "Only transactions with exactly this reference, also items of batches.",
    most=REFERENCE_MAX,
)
TRACE = Param("trace", "bool", "Record its steps, however busy the site is.", default=False)


async def send_one(
    request: HttpRequest, record: Record, key: str, *, must_trace: bool = False
) -> Answer[schemas.Transaction]:
    [told] = await sending.send([record], key, keys.owner_of(request), must_trace=must_trace)
    body = told.answer(has_key=bool(key))
    if body.outcome == UNKNOWN:
        location = reverse("api-transaction", args=[body.id])
        return Answer(body, 202, {"Location": location, "Retry-After": "1"})
    position = ",".join(f"{account}={after.version}" for account, after in body.accounts.items())
    return Answer(body, headers={"Session-Position": position} if position else {})


class Transactions(BankView):
    @documented(
        "Run one transaction",
        body=schemas.TRANSACTION,
        params=(requests.KEY, TRACE),
        errors=(409, 422, 503),
        statuses=(200, 202),
    )
    async def post(self, request: HttpRequest) -> Answer[schemas.Transaction]:
        """Moves money and answers when it is done.

        Every answer, also an error, says in `retry` how to go on.

        * 200: the outcome is final, either committed or aborted.
        * 202: the outcome is `unknown`. Repeat the request with its key, or poll the URL in `Location`.
        * 503: the bank or the site cannot serve it now; send it again unchanged. Without a key, nothing was
          done. With a key, it may have paid, and the repeat tells.

        To make a read at the level `ryw` (read your writes) see this transaction, send the response's
        `Session-Position` header with that read.
        """
        is_from_page = "HTTP_AUTHORIZATION" not in request.META  # the API's page offers to play it
        must_trace = read_query(request, TRACE)["trace"] or is_from_page
        key = await requests.key_of(request)
        [record] = await requests.read_records(request, "rest", key)
        return await send_one(request, record, key, must_trace=must_trace)

    @documented(
        "List stored transactions",
        params=(OUTCOME, ACCOUNT, REFERENCE, CURSOR, LIMIT),
        errors=(503,),
    )
    async def get(self, request: HttpRequest) -> schemas.KeptTransactionPage:
        """Transactions that were sent individually, by a form or a REST call, newest first.

        The site deletes old transactions from this list. With `account`, the order is that of the account's
        versions, and `gaps` names the changes that are not stored, with the bulk requests that made them.

        With `reference`, it searches the newest million transactions that have one, and there are no `gaps`.
        An empty result does not mean unpaid.
        """
        query = read_query(request, OUTCOME, ACCOUNT, REFERENCE, CURSOR, LIMIT)
        if query["reference"] == "":
            raise invalid("reference", "must not be empty")
        cursor = "" if query["cursor"] is None else str(query["cursor"])
        account, version = None if query["reference"] else query["account"], None
        if account and not cursor and account <= await births.fresh_last_account(account):
            version = (await replicas_of(account)).version  # first, so that a new change is not a gap
        page = await history.page(query, cursor, query["limit"])
        body = schemas.KeptTransactionPage(
            page.rows, next_url(request, int(page.next) if page.next else None)
        )
        if account:
            gaps = await gaps_of(account, page, version, query["outcome"] or "")
            known = await known_changes(account)
            body.gaps = [gap_document(gap, known) for gap in gaps]
        return body


class TransactionBatch(BankView):
    @documented(
        "Run up to 10,000 independent transactions",
        body={"application/json": schemas.BATCH_SCHEMA},
        params=(requests.KEY,),
        errors=(409, 422, 503),
    )
    async def post(self, request: HttpRequest) -> Answer[schemas.BatchResult]:
        """Runs a batch of transactions in any order, and returns the results in the request's order.

        The body is a list, or `{"items": […]}`. If one item is invalid, the whole batch is refused and has no
        effect.
        """
        key = await requests.key_of(request)
        items = await requests.read_records(request, "batch", key)
        told = await sending.send(items, key, keys.owner_of(request))
        return Answer(await outcomes.batch_answer(told, has_key=bool(key)))


class TransactionDetail(BankView):
    @documented("The outcome of a transaction", errors=(404, 409, 503))
    async def get(self, request: HttpRequest, tx_id: str) -> schemas.KeptTransaction:
        """The final outcome of a transaction that was sent through this site.

        If the stored outcome is `unknown`, the site first asks the bank to resolve the transaction, which
        aborts it if it has not run yet. The outcome stays `unknown` only while the transaction's cluster does
        not answer.

        If you chose an `Idempotency-Key` in the form of an id, that key finds your transaction too, with the
        errors of `by-key/`.

        The id of a statement's line that a bulk request has sent gets 404, with that request in `bulk`.
        """
        transaction = await look_up(tx_id) or await by_key.look_up(keys.owner_of(request), tx_id)
        if transaction is None:
            raise await _not_found_problem(tx_id)
        return transaction


async def _not_found_problem(text: str) -> Problem:
    try:
        tx = str(parse_tx_id(text))
    except ValueError as error:
        return Problem("not_found", f"{error}; /api/transactions/by-key/?key= finds a request by its key")
    if bulk := await read(references.bulk_of, tx):
        detail = f"a bulk request has sent this id; /api/transactions/bulk/{bulk}/ has its statuses"
        return Problem("not_found", detail, extra={"bulk": bulk})
    detail = (
        "the site has no record of this id, which does not mean unpaid: it may be too old, or from a program "
        "that talks to the nodes; the payer's statement has every commit"
    )
    return Problem("not_found", detail)


class TransactionSteps(BankView):
    @documented("The steps of a transaction", errors=(404, 503))
    async def get(self, request: HttpRequest, tx_id: str) -> schemas.Steps:
        """Trace events from all nodes involved: locks, votes, the decision, log applications and messages.

        They are recorded for forms, for single REST calls with `?trace=true`, and for a few without.
        Events arrive up to a second late, so repeat the request until `settled` is true.
        """
        transaction = await look_up(tx_id)
        if transaction is None:
            raise await _not_found_problem(tx_id)
        collected = await steps().find(transaction.id)
        clusters = [
            schemas.StepCluster(cluster_id, _members(cluster_id, collected.steps))
            for cluster_id in transaction.clusters
        ]
        return schemas.Steps(
            transaction.id, collected.settled, clusters, collected.steps, transaction.why_untraced
        )


def _members(cluster: ClusterId, steps: list[Document]) -> list[NodeId]:
    """The nodes of ``cluster``. If starting over has dropped it, only the nodes in ``steps`` are known."""
    if cluster in topology().cluster_by_id:
        return list(topology().cluster_by_id[cluster].members)
    return sorted({step["n"] for step in steps if step["k"].startswith("tx.") and step.get("cl") == cluster})


class AmbientTraffic(BankView):
    @documented("Ambient traffic")
    async def get(self, request: HttpRequest) -> schemas.Ambient:
        """Returns the state of the ambient traffic.

        That is ten transfers per second, which the site itself sends so that pages always show activity.
        """
        return ambient().row()

    @documented(
        "Turn ambient traffic on or off",
        body=schemas.AmbientSwitch,
        errors=(503,),
    )
    async def post(self, request: HttpRequest) -> schemas.Ambient:
        """Turns the ambient traffic on or off. The choice survives a restart of the site."""
        switch = read_body(request, schemas.AmbientSwitch)
        await ambient().switch(on=switch.on, actor=actor_of(request))
        return ambient().row()
