"""A site whose database has lost keys pays no new one, until it has them again or an admin accepts that."""

import asyncio

import pytest
from asgiref.sync import sync_to_async

from bankweb.identity.models import Action
from bankweb.ledger.files import bulks
from bankweb.ledger.gateway import gateway
from bankweb.ledger.models import Bulk, Claim, StoredSession
from bankweb.ledger.paying import lost_keys, resolver, scope
from bankweb.ledger.storage import stored_sessions
from bankweb.orchestration.node_connections import connections
from consensus.client.keyed_sessions import KeyedSessions
from consensus.client.results import TxResult
from consensus.protocol.types import KEYED_MARK, NOTED_MARK
from tests.site.fakes import until
from tests.site.restart import kill_site
from tests.site.test_spent_keys import URL, every_route, let_days_pass, pay, told, transfer

REFUSED = (409, "keys_lost", "no")
ACCEPT = "/api/lost-keys/accept/"


async def pay_and_lose_the_key(site, route="", key="k", meanwhile=None):
    """The site keeps running."""
    copy = [row async for row in StoredSession.objects.all()]
    assert (await pay(site, route, key)).status == 200
    if meanwhile:
        await meanwhile
    for rows in (Claim.objects.filter(key=key), Bulk.objects.filter(key=key), StoredSession.objects.all()):
        await rows.adelete()
    await StoredSession.objects.abulk_create(copy)


@every_route
async def test_an_older_database_answers_its_keys_and_takes_no_others(site, bank, route):
    await pay(site, route, "spent")
    await let_days_pass(site)
    known = await pay(site, route, "known")
    await pay_and_lose_the_key(site, route)
    await kill_site()
    reserved = set(bank.reserved)
    assert [told(await pay(site, route, key)) for key in ("k", "new")] == [REFUSED] * 2
    assert (await pay(site, route, "known", amount=4)).status == 422
    assert (await pay(site, route, "known")).json == known.json
    assert told(await pay(site, route, "spent")) == (409, "answer_expired", "no")
    assert (bank.balances[2], bank.reserved) == (19, reserved)
    assert not await Claim.objects.filter(key__in=("k", "new")).aexists()
    assert (await site.post(URL, transfer(1))).json["outcome"] == "committed"


@every_route
async def test_a_database_that_goes_back_under_the_running_site_is_noticed_at_once(site, bank, route):
    await pay(site, route, "known")
    await pay_and_lose_the_key(site, route)
    assert told(await pay(site, route)) == REFUSED
    assert (await site.get("/api/lost-keys/")).json == {"lost": True}
    assert (bank.balances[2], bank.reserved) == (16, set())
    await site.post(ACCEPT)
    assert (await pay(site, route, "new")).status == 200


async def test_settling_an_earlier_bulk_does_not_hide_that_the_database_goes_back(site, bank, monkeypatch):
    async def stay_in_doubt(tx_id, **_):
        return TxResult(tx_id, "unknown", "session_expired", (1,), (), None, 0, 0.0)

    bank.verdicts = ["unknown"]
    await pay(site, "bulk/", "begun")
    await kill_site()
    monkeypatch.setattr(bank, "resolve", stay_in_doubt)
    monkeypatch.setattr(resolver, "FIRST_WAIT_S", 0.0)
    await pay_and_lose_the_key(site, meanwhile=bulks._settle(await Bulk.objects.aget()))
    assert (await pay(site, "")).status == 409 and bank.balances[2] == 16


async def test_an_admin_accepts_the_loss_once_and_for_good(site, bank):
    await pay_and_lose_the_key(site)
    await kill_site()
    answers = [(await site.post(ACCEPT)).json for _ in range(2)]
    assert answers == [{"accepted": True}, {"accepted": False}]
    assert await Action.objects.filter(command="lost-keys-accept", result="ok").acount() == 1
    await kill_site()
    assert (await pay(site, "", "new")).status == 200
    await pay_and_lose_the_key(site, key="later")
    await kill_site()
    assert told(await pay(site, "", "later")) == REFUSED


async def test_the_pages_and_the_log_tell_of_it_before_anybody_pays(site, bank, caplog):
    await site.sign_in()
    await pay_and_lose_the_key(site)
    await kill_site()
    starts = bank.starts
    await lost_keys.watch().begin()
    await until(lambda: lost_keys.REMEDY in caplog.text)
    assert bank.starts == starts and "bank_site_keys_lost 1.0" in (await site.get("/api/metrics/")).text
    assert 'href="/lost-keys/"' in (await site.get("/transactions/")).text
    form = await site.form("/transactions/", **transfer(), key="ab" * 8)
    assert form.status == 422 and "has lost keys" in form.text
    assert "Accept the loss" in (await site.get("/lost-keys/")).text
    assert (await site.form("/lost-keys/")).status == 302
    assert 'href="/lost-keys/"' not in (await site.get("/transactions/")).text


async def test_an_unfinished_bulk_request_is_not_continued(site, bank):
    bank.verdicts = ["refused:overloaded"]
    assert (await pay(site, "bulk/", "begun")).json["state"] == "incomplete"
    await pay_and_lose_the_key(site)
    await kill_site()
    assert told(await pay(site, "bulk/", "begun")) == REFUSED and bank.balances[2] == 13


async def test_a_cluster_that_was_silent_at_first_stops_a_bulk_before_its_flight(site, bank):
    await pay_and_lose_the_key(site)
    await kill_site()
    await gateway().client()
    bank.closed = {1, 2}
    assert await lost_keys.refusal_of_files() is None
    balances, stopped = dict(bank.balances), (await pay(site, "bulk/", "late")).json
    assert (stopped["reason"], bank.balances) == ("unavailable", balances)
    bank.closed = set()
    assert (await lost_keys.hindrance(bank.session, 1, 10))[0] == "keys_lost"


async def test_a_silent_cluster_holds_up_only_its_own_payers(site, bank, monkeypatch):
    answer = bank.keyed_sessions
    monkeypatch.setattr(bank, "keyed_sessions", lambda id: answer(id) if id == 1 else asyncio.Event().wait())
    monkeypatch.setattr(lost_keys, "LOOK_WAIT_S", 0.01)
    bank.moved[9] = 2
    assert [(await pay(site, route)).status for route in ("", "bulk/")] == [200, 200]


async def test_a_payer_that_has_moved_unnoticed_is_checked_at_its_new_cluster(site, bank, monkeypatch):
    await pay_and_lose_the_key(site)
    await kill_site()
    answer = bank.keyed_sessions

    async def only_the_new_owner_knows(cluster):
        return await answer(2) if cluster == 2 else KeyedSessions("", 0, {bank.session.hex(): 0}, True)

    async def read_teaches_the_owner(*_):
        bank.moved[1] = 2

    monkeypatch.setattr(bank, "keyed_sessions", only_the_new_owner_knows)
    monkeypatch.setattr(type(bank.balances), "__call__", read_teaches_the_owner)
    assert told(await pay(site, "")) == REFUSED


async def test_a_deposed_leaders_old_list_does_not_count(site, bank, monkeypatch):
    await pay_and_lose_the_key(site)
    await kill_site()
    answer, old_lists = bank.keyed_sessions, [KeyedSessions("", 0, {}, False)] * 2

    async def old_lists_first(cluster):
        return old_lists.pop() if old_lists else await answer(cluster)

    monkeypatch.setattr(bank, "keyed_sessions", old_lists_first)
    assert told(await pay(site, "")) == REFUSED
    old_lists += [KeyedSessions("", 0, {}, False)] * 2
    assert (await site.get("/api/lost-keys/")).json == {"lost": True}


async def test_an_evicted_session_is_still_sent_in_so_that_the_client_replaces_it(site, bank, monkeypatch):
    async def without_the_session(_):
        return KeyedSessions("", 0, {}, False)

    await pay(site, "")
    monkeypatch.setattr(bank, "keyed_sessions", without_the_session)
    await lost_keys.watch().look()
    assert await lost_keys.hindrance(bank.session, 1, 0.01) is None
    assert (await pay(site, "", "new")).status == 200


async def test_a_reset_ends_the_alarm_and_a_restore_brings_it_back(site, bank):
    await pay_and_lose_the_key(site)
    backup, seen = set(bank.keyed), []
    for bank.keyed in (backup, set(), backup):
        bank.incarnation += 1
        seen.append((await site.get("/api/lost-keys/")).json["lost"])
    assert seen == [True, False, True]


@every_route
async def test_a_database_that_cannot_be_compared_pays_nothing(site, bank, route, monkeypatch):
    from django.db import OperationalError

    def fail(_):
        raise OperationalError("disk I/O error")

    await pay_and_lose_the_key(site)
    await kill_site()
    monkeypatch.setattr(stored_sessions, "lacking", fail)
    assert ((await pay(site, route)).status, bank.balances[2]) == (503, 13)


async def test_a_further_site_with_its_own_database_raises_no_alarm(site, bank):
    await pay_and_lose_the_key(site)
    await kill_site()
    connections().is_first_site = False
    assert await scope.refusal_of_new_keys()
    assert (await site.get("/api/lost-keys/")).json == {"lost": False}
    assert (await site.post(ACCEPT)).json["reason"] == "other_site"


@pytest.mark.parametrize(("mark", "key"), [(KEYED_MARK, {"Idempotency-Key": "k"}), (NOTED_MARK, {})])
async def test_a_statement_admits_that_it_lacks_references(site, bank, mark, key):
    async def are_missing(account):
        return (await site.get(f"/api/accounts/{account}/statement/")).json["references_missing"]

    bank.session = mark.ljust(16)
    await site.post(f"{URL}batch/", [transfer(), {**transfer(), "reference": "rent"}], headers=key)
    assert not await are_missing(1)
    await StoredSession.objects.all().adelete()
    assert [await are_missing(1), await are_missing(5)] == [True, False]
    assert (await site.post(ACCEPT)).json == {"accepted": bool(key)}
    assert (await site.get("/api/accounts/1/statement.csv")).headers["references-missing"] == "true"


@pytest.mark.parametrize(
    ("one", "other", "merged"),
    [
        ((5, 0, 0), (9, 0, 0), (9, 0, 0)),
        ((9, 1, 9), (9, 0, 0), (9, 0, 0)),
        ((9, 1, 7), (4, 0, 0), (9, 5, 7)),
        ((9, 1, 7), (8, 0, 0), (9, 0, 0)),
        ((9, 1, 7), (8, 3, 8), (9, 3, 7)),
    ],
)
async def test_two_databases_together_lack_only_what_both_lack(site, one, other, merged):
    for first, second in ((one, other), (other, one)):
        await StoredSession.objects.all().adelete()
        for row in (first, second, second):
            await sync_to_async(stored_sessions.merge)([StoredSession("s", *row)])
        assert await StoredSession.objects.values_list("last", "lost_from", "lost_to").aget() == merged


@every_route
async def test_a_new_key_that_a_doubled_header_has_joined_is_refused(site, bank, route):
    statuses = [(await pay(site, route, key)).status for key in ("k, k", "k,k ,  k", "k, l", "k,", "k")]
    assert (statuses, bank.balances[2]) == ([400, 400, 200, 200, 200], 19)
    for rows in (Claim.objects, Bulk.objects):  # as an earlier release has stored it
        await rows.filter(key="k").aupdate(key="k, k")
    assert ((await pay(site, route, "k, k")).status, bank.balances[2]) == (200, 19)


async def test_a_joined_key_adds_no_cluster(site):
    assert (await site.post("/api/clusters/", headers={"Idempotency-Key": "k, k"})).status == 400
