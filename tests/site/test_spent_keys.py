"""A key never pays again: not after its day, not with another body, another spelling, user or database."""

import datetime
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from channels.testing import HttpCommunicator
from django.utils import timezone

from bankweb.ledger.models import Batch, Bulk, Claim, Database, Kept, SpentKey
from bankweb.ledger.paying import scope
from bankweb.ledger.storage import key_rows, outcome_rows, records
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from consensus.client.errors import ClientSaturatedError
from tests.mutations import callers
from tests.site.fakes import Answer
from tests.site.restart import kill_site

URL = "/api/transactions/"
OWN_ID = f"{'ab' * 16}-1"


def transfer(amount=3):
    return {"sender": 1, "receiver": 2, "amount": amount}


BODIES = {
    "": transfer,
    "batch/": lambda amount=3: [transfer(amount)],
    "bulk/": lambda amount=3: {"senders": [1], "receivers": [2], "amounts": [amount]},
}
every_route = pytest.mark.parametrize("route", BODIES)


async def pay(site, route, key="k", amount=3):
    return await site.post(URL + route, BODIES[route](amount), headers={"Idempotency-Key": key})


def told(answer):
    return answer.status, answer.json.get("reason"), answer.json["retry"]


async def let_days_pass(site):
    friday = timezone.now() - datetime.timedelta(days=3)
    await Claim.objects.aupdate(created=friday)
    await Batch.objects.aupdate(created=friday)
    await Bulk.objects.aupdate(updated=friday)
    await other_traffic(site)


async def other_traffic(site):
    """Which deletes what has expired."""
    headers = {"Idempotency-Key": str(timezone.now())}
    with patch("bankweb.ledger.storage.pruning.PRUNE_EVERY", 1):
        await site.post(f"{URL}batch/", [{"sender": 8, "receiver": 9, "amount": 1}])
    await site.post(f"{URL}bulk/", {"senders": [8], "receivers": [9], "amounts": [1]}, headers=headers)


@every_route
async def test_a_key_whose_answer_is_gone_pays_nothing(site, bank, route):
    await pay(site, route)
    await let_days_pass(site)
    kind = "bulk" if route == "bulk/" else "transaction"
    answers = [await pay(site, route), await pay(site, route, amount=4)]
    answers.append(await site.get(f"{URL}by-key/?key=k&kind={kind}"))
    assert {told(answer) for answer in answers} == {(409, "answer_expired", "no")}
    assert bank.balances[2] == 13 and not bank.reserved and not await Claim.objects.aexists()


async def test_a_key_that_leaves_no_hash_is_detected(site, bank, monkeypatch):
    callers.an_expired_key_leaves_no_hash(monkeypatch)
    with pytest.raises(AssertionError):
        await test_a_key_whose_answer_is_gone_pays_nothing(site, bank, "")


async def test_the_key_of_a_batch_that_expires_first_leaves_a_hash(site, bank):
    await pay(site, "batch/")
    await Batch.objects.aupdate(created=timezone.now() - datetime.timedelta(days=3))
    await other_traffic(site)
    assert ((await pay(site, "batch/")).status, bank.balances[2]) == (409, 13)


async def test_a_spent_id_is_not_called_never_arrived(site):
    await pay(site, "", OWN_ID)
    await let_days_pass(site)
    assert told(await site.get(f"{URL}{OWN_ID}/")) == (409, "answer_expired", "no")


async def test_only_the_newest_hashes_are_kept(site, settings):
    settings.KEPT_KEYS_MAX = 2
    for key in "abc":
        await pay(site, "", key, amount=1)
        await Claim.objects.aupdate(created=timezone.now() - datetime.timedelta(days=3))
        await other_traffic(site)
    assert [(await pay(site, "", key, amount=1)).status for key in "abc"] == [200, 409, 409]


async def test_an_unfinished_bulk_keeps_its_key(site, bank):
    bank.verdicts = ["refused:no_majority"]
    await pay(site, "bulk/")
    await let_days_pass(site)
    assert ((await pay(site, "bulk/")).json["state"], bank.balances[2]) == ("complete", 13)


@every_route
async def test_forgetting_the_keys_deletes_their_hashes(site, bank, workers, route, monkeypatch):
    async def reset(actor, scenario, forget):
        await forget(0)
        return "Done."

    await pay(site, route)
    await let_days_pass(site)
    monkeypatch.setattr("bankweb.orchestration.actions.reset", reset)
    assert (await site.post("/api/reset/", {"forget_keys": True})).status == 200
    assert not await SpentKey.objects.aexists() and (await pay(site, route)).status == 200


@pytest.mark.parametrize(
    ("route", "cause"),
    [("", "refused"), ("", "closed"), ("", "full"), ("batch/", "closed"), ("batch/", "full")],
)
async def test_a_refused_key_takes_only_the_same_body(site, bank, monkeypatch, route, cause):
    def saturated(**_):
        raise ClientSaturatedError("too many are pending")

    with monkeypatch.context() as patch:
        if cause == "full":
            patch.setattr(bank, "new_tx_id", saturated)
        bank.closed = {1} if cause == "closed" else set()
        bank.verdicts = ["refused:no_majority"] if cause == "refused" else []
        refusal = await pay(site, route)
        assert (refusal.status, refusal.json["retry"]) == (503, "same_key")
    bank.closed = set()
    await kill_site()
    assert (await site.get(f"{URL}by-key/?key=k")).status == 404
    assert [(await pay(site, route, amount=amount)).status for amount in (5, 3, 3)] == [422, 200, 200]
    assert bank.balances[2] == 13


async def test_a_saturated_site_does_not_deny_an_earlier_payment(site, bank, monkeypatch):
    def saturated(**_):
        raise ClientSaturatedError("too many are pending")

    first = await pay(site, "")
    monkeypatch.setattr(bank, "new_tx_id", saturated)
    assert (await pay(site, "")).body == first.body


async def test_a_late_answer_to_a_refused_try_does_not_answer_the_next(site, bank):
    """Another site has resolved the first try. Its abort would tell the caller to pay under a new key."""
    from asgiref.sync import sync_to_async
    from msgspec.structs import replace

    bank.verdicts = ["lost"]
    await pay(site, "")
    stale = await sync_to_async(key_rows.find_claim)("local", "k")
    record = records.record_from_row(await Kept.objects.aget())
    await kill_site()
    await sync_to_async(key_rows.release)([records.Claiming("local", "k", stale.body_hash, stale.tx_ids)])
    bank.verdicts = ["unknown"]
    await pay(site, "")
    aborted = replace(record, claim=stale, body=record.body.replace(b'"unknown"', b'"aborted"'))
    await sync_to_async(outcome_rows.store_transactions)([aborted])
    assert ((await pay(site, "")).json["outcome"], bank.balances[2]) == ("committed", 13)


# --- spellings ---------------------------------------------------------------------------------------


async def post_with(site, route, *headers):
    import json

    fixed = [
        ("host", "localhost"),
        ("authorization", "Token the-token"),
        ("content-type", "application/json"),
    ]
    raw = [(name.encode(), value.encode()) for name, value in (*fixed, *headers)]
    body = json.dumps(BODIES[route]()).encode()
    communicator = HttpCommunicator(site.application, "POST", URL + route, body, raw)
    response = await communicator.get_response(10)
    await communicator.wait(10)
    return Answer(response)


@every_route
@pytest.mark.parametrize(
    "headers",
    [
        [("idempotency-key", "k")] * 2,
        [("x-idempotency-key", "k")],
        [("idempotence-key", "k")],
        *([("idempotency-key", text)] for text in ('"k', '"k", "k"', r'"a\nb"', '"a"b"', '""')),
    ],
)
async def test_a_header_that_would_give_another_key_is_refused(site, bank, route, headers):
    answer = await post_with(site, route, *headers)
    assert (answer.status, answer.json["field"], bank.submitted) == (400, "Idempotency-Key", [])


@every_route
@pytest.mark.parametrize(
    ("first", "second", "payments"),
    [
        (r"a\b", r'"a\\b"', 1),
        ('a"b', r'"a\"b"', 1),
        ("a, b", '"a, b";v=1', 1),
        ("x" * 200, f'"{"x" * 200}"', 1),
        (r'"\"k\""', '"k"', 2),
    ],
    ids=["backslash", "quote", "comma", "longest", "quoted quotes"],
)
async def test_a_quoted_key_is_read_as_the_draft_says(site, bank, route, first, second, payments):
    assert [(await pay(site, route, key)).status for key in (first, second, first)] == [200] * 3
    assert len(bank.submitted) == payments


@every_route
@pytest.mark.parametrize("text", [r'"a\"b"', '"half'])
async def test_a_key_that_was_stored_with_its_quotes_still_holds(site, bank, route, text):
    await pay(site, route)
    for model in (Claim, Bulk):
        await model.objects.aupdate(key=text)
    assert (await pay(site, route, text)).status == 200
    await let_days_pass(site)
    assert ((await pay(site, route, text)).status, bank.balances[2]) == (409, 13)


# --- scopes ------------------------------------------------------------------------------------------


@every_route
async def test_a_key_that_names_another_scope_pays_nothing(site, bank, route, monkeypatch):
    async def scoped_key():
        return f"{b'site'.hex()}{(await site.get('/api/clusters/')).json['scope']}{'0' * 16}-1"

    key = await scoped_key()
    assert (await pay(site, route, key)).status == 200
    for model in (Database, Claim, Bulk):  # the site begins with an empty database
        await model.objects.all().adelete()
    monkeypatch.setattr(scope, "_database", Database())
    answers = [await pay(site, route, key), await site.get(f"{URL}{key}/")]
    assert {told(answer) for answer in answers} == {(409, "other_scope", "no")}
    assert bank.balances[2] == 13 and answers[0].json["scope"] in await scoped_key()


@pytest.fixture
def two_sites(site, monkeypatch):
    from msgspec.structs import replace

    listed = replace(topology(), sites=("https://first:8000", "https://second:8000"))
    monkeypatch.setattr(scope, "topology", lambda: listed)


@every_route
async def test_a_further_site_takes_new_keys_only_in_the_database_of_the_first(
    site, bank, two_sites, route, monkeypatch
):
    monkeypatch.setattr(scope, "connection", SimpleNamespace(vendor="postgresql"))
    assert told(await pay(site, route)) == (503, "unavailable", "same_key")
    connections().is_first_site = False
    assert told(await pay(site, route)) == (409, "other_site", "no") and not bank.submitted
    connections().is_first_site = True
    await scope.identify_database()
    connections().is_first_site = False
    assert (await pay(site, route)).status == 200
    await Database.objects.aupdate(first_site="https://former:8000")
    assert [(await pay(site, route, key)).status for key in ("k", "new")] == [200, 409]
    assert bank.balances[2] == 13


@pytest.mark.parametrize(("is_first", "status"), [(False, 409), (None, 503)])
async def test_a_copy_of_the_first_sites_file_is_not_a_shared_database(
    site, bank, two_sites, is_first, status
):
    connections().is_first_site = True
    await scope.identify_database()
    connections().is_first_site = is_first
    assert ((await pay(site, "")).status, bank.submitted) == (status, [])


async def test_a_site_that_the_topology_does_not_list_takes_no_new_key(site, bank, monkeypatch):
    from msgspec.structs import replace

    monkeypatch.setattr(scope, "topology", lambda: replace(topology(), sites=("https://first:8000",)))
    assert ((await pay(site, "")).status, bank.submitted) == (503, [])


# --- one function tells an outcome -------------------------------------------------------------------


async def test_an_id_finds_what_its_key_still_has(site):
    await pay(site, "", OWN_ID)
    await Kept.objects.all().adelete()
    assert (await site.get(f"{URL}{OWN_ID}/")).json["outcome"] == "committed"


@pytest.mark.parametrize("query", ["", "&reference=r", "&account=1"])
async def test_a_search_for_commits_finds_none_that_is_undone(site, bank, workers, query):
    bank.incarnation = 1
    for _ in range(3):
        await site.post(URL, transfer(1) | {"reference": "r"})
    bank.incarnation = 2
    for node in (1, 4):
        workers[node].answers["origin"] = {"incarnation": 2, "origin": {"complete": True}}
    page = (await site.get(f"{URL}?outcome=committed&limit=1{query}")).json
    assert (page["results"], page["next"]) == ([], None)
    assert len((await site.get(f"{URL}?limit=9{query}")).json["results"]) == 3


async def test_a_search_by_the_key_of_a_batch_filters_before_it_cuts(site):
    items = [{"sender": 1 + n % 20, "receiver": 30, "amount": 99 if n == 55 else 1} for n in range(60)]
    results = (await site.post(f"{URL}batch/", items, headers={"Idempotency-Key": "wages"})).json["results"]
    page = (await site.get("/transactions/?q=wages&outcome=aborted")).text
    assert [index for index, result in enumerate(results) if f"/{result['id']}/" in page] == [55]
