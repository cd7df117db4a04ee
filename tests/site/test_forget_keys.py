"""A reset with ``forget_keys``, and the list of faults: what a test suite needs between two tests."""

import asyncio
from functools import partial

import pytest

from bankweb.ledger import reset
from bankweb.ledger.files import bulks
from bankweb.ledger.models import Bulk, Claim
from bankweb.ledger.storage.unstored import unstored
from tests.site.fakes import Site, until
from tests.site.restart import kill_site
from tests.site.test_people import create_user, fast_password_hasher, sign_in_with_password
from tests.site.test_personal_tokens import create_token

__all__ = ["fast_password_hasher"]
URL = "/api/transactions/"
TRANSFER = {"sender": 1, "receiver": 2, "amount": 1}
COLUMNS = {"senders": [5, 7], "receivers": [6, 8], "amounts": [1, 1]}
FORGET = {"forget_keys": True}


@pytest.fixture(autouse=True)
async def nodes_that_reset(bank, workers):
    def begin(incarnation):
        bank.incarnation = incarnation
        for worker in workers.values():
            worker.answers["origin"] = {"incarnation": incarnation, "origin": {"complete": True}}
        return {}

    def begin_at(worker, **arguments):
        worker.seals.begin(**arguments)
        return begin(worker.seals.incarnation)

    begin(1)
    for worker in workers.values():
        worker.answers["begin"] = partial(begin_at, worker)


async def send(site, path="", body=TRANSFER, key="k"):
    return (await site.post(URL + path, body, headers={"Idempotency-Key": key})).json


async def test_every_kind_of_key_pays_anew(site, bank, monkeypatch):
    monkeypatch.setattr(reset, "KEYS_PER_WRITE", 1)
    requests = [("", TRANSFER, "a"), ("batch/", [TRANSFER], "b"), ("bulk/", COLUMNS, "c")]
    for run, body in enumerate((FORGET, FORGET, {"forget_keys": False}), 1):
        for request in requests:
            await send(site, *request)
        assert len(bank.submitted) == 4 * run
        assert (await site.post("/api/reset/", body)).status == 200
    assert (await send(site, *requests[0]))["reason"] == "undone"
    assert await Bulk.objects.acount() == 3


async def test_keys_stay_unless_an_admin_has_reset_the_bank(site, workers):
    await send(site)
    await create_user(site, "ann", "operator")
    token = await create_token((await sign_in_with_password(site, "ann"))[0])
    assert (await Site(site.application).post("/api/reset/", FORGET, token=token)).status == 403
    assert (await site.post("/api/reset/", FORGET | {"start_over": "x"})).status == 400
    assert not workers[1].received("seal")
    del workers[2].answers["begin"], workers[3].answers["begin"]
    assert (await site.post("/api/reset/", FORGET)).status == 504
    assert await Claim.objects.acount() == 1


async def test_a_key_that_has_paid_since_the_reset_stays(site, bank, monkeypatch):
    forget = reset._forget_keys

    async def pay_and_forget(incarnation):
        await send(site)
        await send(site, "bulk/", COLUMNS)
        await forget(incarnation)

    monkeypatch.setattr(reset, "_forget_keys", pay_and_forget)
    await site.post("/api/reset/", FORGET)
    await send(site)
    await send(site, "bulk/", COLUMNS)
    assert len(bank.submitted) == 3


async def test_an_answer_that_waits_for_the_database_is_forgotten_too(site, bank, database, monkeypatch):
    monkeypatch.setattr("bankweb.ledger.storage.unstored.RETRY_S", 60.0)
    database.fail("locked", use=2)  # after the claim
    await send(site)
    assert unstored()
    database.heal()
    await site.post("/api/reset/", FORGET)
    await kill_site()
    assert ((await send(site))["outcome"], len(bank.submitted)) == ("committed", 2)


async def test_a_bulk_that_has_sent_nothing_is_not_continued(site, bank, monkeypatch):
    """It belongs to no incarnation yet, so it could otherwise pay in the new one."""
    may_begin, transfer_many = asyncio.Event(), bank.transfer_many

    async def begin_late(*columns, **options):
        await may_begin.wait()
        return await transfer_many(*columns, **options)

    def forget_and_release(resets, forget=bulks._forget_keys, loop=asyncio.get_running_loop()):  # noqa: B008
        loop.call_soon_threadsafe(may_begin.set)
        return forget(resets)

    bank.transfer_many = begin_late
    monkeypatch.setattr(bulks, "_forget_keys", forget_and_release)
    request = asyncio.create_task(send(site, "bulk/", COLUMNS))
    await until(lambda: bulks._running)
    await site.post("/api/reset/", FORGET)
    assert ((await request)["retry"], bank.submitted) == ("no", [])
    assert (await site.get(f"{URL}bulk/")).json["results"] == []
    assert (await send(site, "bulk/", COLUMNS))["state"] == "complete"


async def test_the_faults_are_listed_until_they_are_healed(site):
    async def listed():
        return [
            (each["kind"], each["node"], each["to"])
            for each in (await site.get("/api/faults/")).json["results"]
        ]

    await site.post("/api/nodes/2/fail/")
    await site.post("/api/links/", {"from": 4, "to": 5, "cut": True})
    assert await listed() == [("failed", 2, None), ("link", 4, 5)]
    await site.post("/api/faults/heal/")
    assert await listed() == []
