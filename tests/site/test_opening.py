"""Opening accounts over REST and by the form, and what the site then says about their ids."""

import asyncio
import re
from html import unescape
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
from django.conf import settings

from tests.site.fakes import restore_to, until
from tests.site.test_people import FORM_HEADERS

URL = "/api/accounts/"
KEY = {"Idempotency-Key": "k"}


async def test_ids_continue_and_can_be_paid_at_once(site, bank):
    assert (await site.post(URL)).json["opened"] == {"first": 61, "last": 61}
    body = (await site.post(URL, {"count": 3})).json
    assert (body["outcome"], body["retry"], body["accounts"]) == ("committed", "no", {})
    assert body["opened"] == {"first": 62, "last": 64}
    assert (await site.get(f"{URL}count/")).json == {"count": 64}
    paid = await site.post("/api/transactions/", {"sender": 1, "receiver": 64, "amount": 2})
    assert paid.json["outcome"] == "committed" and "opened" not in paid.json
    assert (await site.get(f"{URL}64/")).json["balance"] == 2
    assert (await site.get(f"{URL}65/")).status == 404
    refusal = await site.post("/api/transactions/batch/", [{"legs": [[64, -1], [65, 1]]}])
    assert refusal.json["field"] == "items[0].legs[1][0]" and "1..64" in refusal.json["detail"]


@pytest.mark.parametrize("body", [{"count": 0}, {"count": 4097}, {"count": "1"}, {"balance": 5}, [1]])
async def test_bad_request_opens_nothing(site, bank, body):
    answer = await site.post(URL, body)
    assert (answer.status, answer.json["retry"], bank.last_account) == (400, "no", 60)


async def test_key_opens_once_and_stands_for_its_count(site, bank):
    answers = await asyncio.gather(*(site.post(URL, {"count": 2}, headers=KEY) for _ in range(3)))
    answers.append(await site.get("/api/transactions/by-key/?key=k"))
    assert [answer.json["opened"] for answer in answers] == [{"first": 61, "last": 62}] * 4
    assert (await site.post(URL, {"count": 3}, headers=KEY)).status == 422
    assert bank.last_account == 62


async def test_lost_answer_is_fetched_by_the_key_or_the_id(site, bank):
    bank.verdicts = ["unknown"]
    first = await site.post(URL, headers=KEY)
    assert (first.status, first.json["retry"]) == (202, "same_key") and "opened" not in first.json
    found = (await site.get(first.headers["location"])).json
    assert (found["opened"]["first"], found["is_opening"], found["legs"]) == (61, True, [])
    assert (await site.post(URL, headers=KEY)).json["opened"]["first"] == bank.last_account == 61


async def test_opening_is_no_transaction_of_the_last_initial_account(site, workers):
    await site.post(URL)
    assert (await site.get("/api/transactions/?account=60")).json["results"] == []
    page = await site.get((await site.get("/api/transactions/")).json["results"][0]["url"])
    assert "Opening of account 61" in page.text and "nothing to replay" in page.text
    assert re.search(r"opens <a[^>]*>account 61<", (await site.get("/transactions/")).text)


async def test_opening_that_waits_for_the_database_is_listed_under_no_account(site, workers, monkeypatch):
    from bankweb.ledger.lookup import account_order
    from bankweb.ledger.models import Kept
    from bankweb.ledger.storage import records
    from bankweb.ledger.storage.unstored import unstored

    row = await Kept.objects.aget(tx=(await site.post(URL)).json["id"])
    monkeypatch.setattr(unstored(), "newest", lambda: [(records.record_from_row(row), row.created)])
    assert account_order.pending_entries(60) == []


async def test_reset_undoes_an_opening_and_the_payments_to_it(site, bank, workers):
    bank.incarnation = 1
    opening = (await site.post(URL, headers=KEY)).json

    async def pay():
        body = {"sender": 1, "receiver": 61, "amount": 2}
        return (await site.post("/api/transactions/", body, headers={"Idempotency-Key": "p"})).json

    await pay()
    restore_to(bank, workers)
    del bank.balances[61]
    for repeat in ((await site.post(URL, headers=KEY)).json, await pay()):
        assert (repeat["outcome"], repeat["reason"], repeat["retry"]) == ("aborted", "undone", "no")
        assert "opened" not in repeat
    found = (await site.get(f"/api/transactions/{opening['id']}/")).json
    assert found["undone"] and "opened" not in found


async def test_open_payment_gets_an_outcome_after_a_reset_has_taken_its_payer_away(site, bank, workers):
    bank.incarnation = 1
    await site.post(URL)
    bank.verdicts, body = ["lost"], {"sender": 61, "receiver": 1, "amount": 2}
    assert (await site.post("/api/transactions/", body, headers=KEY)).status == 202
    restore_to(bank, workers)
    del bank.balances[61]
    assert (await site.post("/api/transactions/", body, headers=KEY)).json.get("outcome") == "aborted"


async def test_no_account_is_called_unknown_while_nobody_can_tell(site, bank, workers):
    bank.read_refusal = "no_majority"
    payment = await site.post("/api/transactions/", {"sender": 1, "receiver": 61, "amount": 2})
    assert (payment.status, payment.json["retry"]) == (503, "same_key")
    for path in (f"{URL}61/", f"{URL}61/replicas/", "/accounts/61/"):
        assert (await site.get(path)).status == 503, path


async def test_form_opens_once_however_often_it_is_sent(site, bank):
    await site.sign_in()
    bank.verdicts = ["unknown"]
    unanswered = await site.form("/accounts/", count=2, key="form-1")
    page = await site.get(unanswered.headers["location"], token=None)
    assert "may still be opened" in page.text and 'value="form-1"' in page.text
    for _ in range(2):
        assert (await site.form("/accounts/", count=2, key="form-1")).headers["location"] == "/accounts/61/"
    assert (await site.form("/accounts/", count=0, key="form-2")).status == 422
    assert bank.last_account == 62


async def opening_form_at(site, address):
    while (page := await site.get(address, token=None)).status == 302:
        address = page.headers["location"]
    form = page.text.partition('id="opening-form"')[2].partition("</form>")[0]
    return dict(re.findall(r'name="(count|key|owner)" value="([^"]*)"', form))


@pytest.mark.parametrize("has_signed_in_again", [False, True])
async def test_an_unanswered_opening_outlasts_its_session(site, bank, has_signed_in_again):
    await site.sign_in()
    form = await opening_form_at(site, "/accounts/1/") | {"count": 2}
    bank.verdicts = ["unknown"]
    await site.form("/accounts/", **form)
    del site.cookies[settings.SESSION_COOKIE_NAME]
    headers = FORM_HEADERS | {"referer": "http://localhost/accounts/"}
    if has_signed_in_again:
        await site.sign_in()
        refusal = await site.request("POST", "/accounts/", urlencode(form).encode(), headers, token=None)
        back = unescape(re.search(r'href="([^"]+)">Back to the form', refusal.text)[1])
    else:
        refusal = await site.form("/accounts/", headers, **form)
        [back] = parse_qs(urlsplit(refusal.headers["location"]).query)["next"]
        await site.sign_in()
    again = await site.form("/accounts/", **await opening_form_at(site, back) | {"count": 2})
    assert (again.headers["location"], bank.last_account) == ("/accounts/61/", 62)


async def test_another_users_opening_is_not_sent_again(site, bank):
    await site.sign_in()
    theirs = {"count": 2, "key": "form-1", "owner": "%237"}
    page = await site.get((await site.form("/accounts/", **theirs)).headers["location"], token=None)
    assert "Another user" in page.text and 'value="form-1"' not in page.text
    assert bank.last_account == 60


@pytest.mark.parametrize("verdict", ["unknown", "lost", "refused:no_majority"])
async def test_form_with_another_count_tells_of_the_first_opening_and_opens_no_more(site, bank, verdict):
    await site.sign_in()
    bank.verdicts = [verdict]
    await site.form("/accounts/", count=2, key="form-1")
    changed = await site.form("/accounts/", count=5, key="form-1")
    if verdict == "unknown":
        assert (changed.headers["location"], bank.last_account) == ("/accounts/61/", 62)
    else:
        assert (changed.status, bank.last_account) == (422, 60) and 'value="form-1"' not in changed.text


async def test_form_gets_a_new_key_after_an_abort(site, bank):
    await site.sign_in()
    bank.verdicts = ["lost"]
    await site.form("/accounts/", count=1, key="form-1")
    aborted = await site.form("/accounts/", count=1, key="form-1")
    assert "is aborted" in aborted.text and 'value="form-1"' not in aborted.text


async def test_pages_and_the_live_state_follow_the_reports_of_the_present_incarnation(
    site, workers, monkeypatch
):
    from bankweb.observatory.live import live_feed
    from bankweb.orchestration import births
    from bankweb.redistribution.map.owners import OwnersWatch

    status = workers[4].status | {"births": [[60, 0], [70, 2]]}
    monkeypatch.setattr(type(workers[4]), "status", status)
    await workers[4].report()
    await until(lambda: births.last_account() == 70)
    OwnersWatch().on_report(4, status, [], 0)
    await until(lambda: live_feed().state.get("births") == [60, 0, 70, 2])
    monkeypatch.setattr(type(workers[4]), "status", status | {"incarnation": 2, "births": []})
    await workers[5].report()
    await until(lambda: births.last_account() == 60 and "births" not in live_feed().state)


TYPO = {"sender": 1, "receiver": 61, "amount": 3}
DOORS = pytest.mark.parametrize(
    ("path", "body_of"), [("/api/transactions/", dict), ("/api/transactions/batch/", lambda each: [each])]
)


@DOORS
async def test_request_that_named_no_account_stays_refused_and_a_corrected_one_may_use_its_key(
    site, bank, path, body_of
):
    first = await site.post(path, body_of(TYPO), headers=KEY)
    assert (await site.post(path, body_of(TYPO), headers=KEY)).json == first.json
    await site.post(URL)
    again = await site.post(path, body_of(TYPO), headers=KEY)
    assert [(each.status, each.json["retry"]) for each in (first, again)] == [(400, "no")] * 2
    assert bank.balances[1] == 10
    corrected = [await site.post(path, body_of(TYPO | {"receiver": 6}), headers=KEY) for _ in range(2)]
    assert (await site.post(path, body_of(TYPO), headers=KEY)).status == 400
    assert (await site.post(path, body_of(TYPO | {"receiver": 6}), headers=KEY)).json == corrected[0].json
    assert (bank.balances[1], bank.balances[6]) == (7, 13)
    assert (await site.post(path, body_of(TYPO), headers={"Idempotency-Key": "new"})).status == 200
    assert bank.balances[61] == 3


async def test_refusal_that_cannot_be_stored_is_not_final(site, monkeypatch):
    from django.db import OperationalError

    def fail(group):
        raise OperationalError("database is locked")

    monkeypatch.setattr("bankweb.store._apply", fail)
    answer = await site.post("/api/transactions/", TYPO, headers=KEY)
    assert (answer.status, answer.json["retry"]) == (503, "same_key")


async def test_request_is_not_refused_if_its_repeat_has_overtaken_it_and_paid(site, bank):
    async def count_and_be_overtaken(at_least):
        del bank.count_accounts
        await site.post(URL)
        await site.post("/api/transactions/", TYPO, headers=KEY)
        return 60

    bank.count_accounts = count_and_be_overtaken
    answer = await site.post("/api/transactions/", TYPO, headers=KEY)
    assert (answer.json["outcome"], bank.balances[61]) == ("committed", 3)


async def test_an_opening_is_found_again_by_its_reference(site, bank, workers):
    body = {"count": 2, "reference": "customer 17"}
    assert (await site.post(URL, body, headers=KEY)).json["reference"] == "customer 17"
    [found] = (await site.get("/api/transactions/?reference=customer%2017")).json["results"]
    assert (found["opened"], found["is_opening"]) == ({"first": 61, "last": 62}, True)
    assert (await site.post(URL, body | {"reference": "customer 18"}, headers=KEY)).status == 422
    refused = await site.post(URL, {"reference": "a\nb"})
    assert (refused.status, refused.json["field"], bank.last_account) == (400, "reference", 62)
