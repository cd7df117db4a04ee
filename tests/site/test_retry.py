"""The field ``retry`` on each path that answers. ``test_route_faults.py`` compares it with the balances."""

import re

import pytest
from django.conf import settings

from bankweb.ledger import reasons
from bankweb.ledger.models import Claim
from bankweb.ledger.paying import sending
from bankweb.rest import retry
from bankweb.rest.problems import Problem
from consensus.client.results import TxResult
from consensus.protocol.messages.client import Refusal, Status
from tests.site.fakes import restore_to
from tests.site.restart import kill_site

URL = "/api/transactions/"
TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
COLUMNS = {"senders": [1, 3], "receivers": [2, 4], "amounts": [1, 1]}
KEY = {"Idempotency-Key": "k"}


@pytest.fixture(autouse=True)
def no_resolver(monkeypatch):
    monkeypatch.setattr("bankweb.ledger.paying.resolver.Resolver.add", lambda *_: None)


def stay_unknown(bank, reason):
    async def resolve(tx_id, **_):
        return TxResult(tx_id, "unknown", reason, (1,), (), None, 0, 1.0)

    bank.resolve = resolve


def test_only_four_aborts_get_a_new_key():
    assert {
        reason
        for reason in reasons.OF_ABORTS
        if retry.after_outcome("aborted", reason, has_key=True, is_item=False) != "no"
    } == {"lock_timeout", "lock_conflict", "participant_unavailable", "coordinator_timeout"}


async def test_the_manual_and_the_document_explain_every_reason(site):
    meanings = reasons.OF_ABORTS | reasons.OF_OPEN_OUTCOMES | reasons.OF_BULKS
    of_nodes = {each.name.lower() for each in (*Status, *Refusal)} - {"committed", "version_unknown"}
    assert of_nodes <= meanings.keys()
    manual = (settings.BASE_DIR / "docs/reference/reasons.md").read_text()
    assert dict(re.findall(r"(?m)^\| `(\w+)` \| (.*) \|$", manual)) == meanings


@pytest.mark.parametrize(
    ("verdict", "headers", "status", "advice", "of_lookup"),
    [
        ("commit", KEY, 200, "no", "no"),
        ("unknown", KEY, 202, "same_key", "same_key"),
        ("unknown", {}, 202, "no", "no"),
        ("refused:no_majority", KEY, 503, "same_key", "same_key"),
        ("refused:no_majority", {}, 503, "same_key", "no"),
    ],
)
async def test_an_answer_and_its_lookup(site, bank, verdict, headers, status, advice, of_lookup):
    bank.verdicts = [verdict]
    stay_unknown(bank, "no_majority")
    answer = await site.post(URL, TRANSFER, headers=headers)
    assert (answer.status, answer.json["retry"]) == (status, advice)
    assert (await site.get(f"{URL}{answer.json['id']}/")).json["retry"] == of_lookup


@pytest.mark.parametrize("reason", ["session_expired", "never_arrived", "too_far_ahead"])
async def test_an_outcome_that_can_never_be_learned_ends_the_loop(site, bank, reason):
    bank.verdicts = ["unknown"]
    await site.post(URL, TRANSFER, headers=KEY)
    stay_unknown(bank, reason)
    repeat = await site.post(URL, TRANSFER, headers=KEY)
    assert (repeat.status, repeat.json["retry"]) == (202, "no")


async def test_a_stored_answer_has_no_retry_and_gets_one(site, bank):
    bank.verdicts = ["lost"]
    await site.post(URL, TRANSFER, headers=KEY)
    for _ in ("resolved", "from the key's row"):
        assert (await site.post(URL, TRANSFER, headers=KEY)).json["retry"] == "new_key"
    assert b"retry" not in bytes((await Claim.objects.aget()).answer)


@pytest.mark.parametrize(
    ("headers", "first", "whole"), [(KEY, "same_key", "same_key"), ({}, "no", "no")], ids=["key", "no key"]
)
async def test_each_item_of_a_batch_has_its_own(site, bank, headers, first, whole):
    bank.verdicts = ["lost", "commit", "refused:overloaded", "commit"]
    items = [TRANSFER] * 3 + [{**TRANSFER, "amount": 99}]
    answer = (await site.post(f"{URL}batch/", items, headers=headers)).json
    assert [item["retry"] for item in answer["results"]] == [first, "no", "new_key", "no"]
    assert answer["retry"] == whole
    if headers:
        answer = (await site.post(f"{URL}batch/", items, headers=headers)).json
        assert [item["retry"] for item in answer["results"]] == ["new_key", "no", "new_key", "no"]
        assert answer["retry"] == "no"


async def test_a_bulk_has_the_same_key_only_while_it_can_be_resumed(site, bank):
    from bankweb.ledger.models import Bulk

    async def send(key):
        return (await site.post(f"{URL}bulk/", COLUMNS, headers={"Idempotency-Key": key})).json

    bank.verdicts = ["commit", "refused:no_majority"]
    assert [(await send("a"))["retry"] for _ in range(2)] == ["same_key", "no"]
    bank.verdicts = ["refused:no_majority"] * 2
    dropped, lost = await send("b"), await send("c")
    assert (await site.request("DELETE", f"{URL}bulk/{dropped['id']}/")).json["retry"] == "no"
    assert (await send("b"))["retry"] == "no"
    await Bulk.objects.filter(id=lost["id"]).aupdate(reason="forgotten")
    assert (await site.get(f"{URL}bulk/{lost['id']}/")).json["retry"] == "no"


@pytest.mark.parametrize("path", ["", "batch/", "bulk/", "batch"])
async def test_errors_before_the_view_have_it_too(site, settings, monkeypatch, path):
    settings.BODY_BYTES_MAX = 100
    answers = [
        await site.post(URL + path, b"{", headers=KEY),
        await site.post(URL + path, b"{", headers=KEY, token="wrong"),
        await site.post(URL + path, b" " * 101, headers=KEY),
    ]
    assert [(each.status, each.json["retry"]) for each in answers] == [(400, "no"), (401, "no"), (413, "no")]
    assert "retry" not in (await site.get(URL + "?a=b")).json


@pytest.mark.parametrize(
    ("error", "headers", "expected"),
    [
        (RuntimeError(), KEY, (500, "same_key")),
        (RuntimeError(), {}, (500, "no")),
        (Problem("unavailable", "the client is closed"), KEY, (503, "same_key")),
        (Problem("unavailable", "the client is closed"), {}, (504, "no")),
    ],
)
@pytest.mark.parametrize("is_batch", [False, True])
async def test_a_failure_after_the_payment(site, bank, monkeypatch, error, headers, expected, is_batch):
    async def fail(*_):
        raise error

    monkeypatch.setattr(sending, "_conclude", fail)
    url, body = (f"{URL}batch/", [TRANSFER]) if is_batch else (URL, TRANSFER)
    answer = await site.post(url, body, headers=headers)
    assert ((answer.status, answer.json["retry"]), bank.balances[1]) == (expected, 7)
    if headers:
        early = await site.post(url, body, headers=headers)
        assert (early.status, early.json["retry"]) == (409, "same_key")


async def test_a_restore_changes_it(site, bank, workers):
    """The backup has the abort undecided, so a new key could pay twice."""
    bank.incarnation, bank.verdicts = 1, ["commit", "lost"]
    undone = await site.post(URL, TRANSFER, headers={"Idempotency-Key": "paid"})
    await site.post(URL, TRANSFER, headers=KEY)
    aborted = (await site.post(URL, TRANSFER, headers=KEY)).json
    assert aborted["retry"] == "new_key"
    await kill_site()
    restore_to(bank, workers, (1, 0, 0))
    workers[1].answers["origin"]["origin"]["ancestors"][0]["undecided"] = [aborted["id"]]
    stay_unknown(bank, "no_majority")
    answers = [
        await site.post(URL, TRANSFER, headers=KEY),
        await site.get(f"{URL}by-key/?key=k"),
        await site.get(f"{URL}{aborted['id']}/"),
        await site.post(URL, TRANSFER, headers={"Idempotency-Key": "paid"}),
        await site.get(f"{URL}{undone.json['id']}/"),
    ]
    assert [each.status for each in answers] == [409, 409, 200, 200, 200]
    assert [each.json["retry"] for each in answers] == ["no"] * 5


@pytest.mark.parametrize(("url", "body"), [(URL, TRANSFER), (f"{URL}batch/", [TRANSFER])])
async def test_a_site_that_has_heard_no_node_advises_no_new_key(site, bank, url, body):
    """The bank may have been restored meanwhile, from a backup that has the abort undecided."""

    async def advice():
        answer = (await site.post(url, body, headers=KEY)).json
        return answer.get("results", [answer])[0]["retry"]

    bank.incarnation, bank.verdicts = 1, ["lost"]
    assert [await advice(), await advice()] == ["same_key", "new_key"]
    await kill_site()
    bank.incarnation = 0
    assert await advice() == "same_key"
    bank.incarnation = 1
    assert await advice() == "new_key"


async def test_an_item_after_a_restore_is_repeated_only_while_a_cluster_is_silent(site, bank, workers):
    async def advice():
        [item] = (await site.post(f"{URL}batch/", [TRANSFER], headers=KEY)).json["results"]
        return item["outcome"], item["retry"]

    bank.incarnation = 1
    await advice()
    bank.incarnation = 9
    stay_unknown(bank, "session_expired")
    for node, expected in ((1, "same_key"), (4, "no")):
        workers[node].answers["origin"] = {"incarnation": 9, "origin": {"complete": False}}
        assert await advice() == ("unknown", expected)
