"""Bulk requests over REST and from the Transactions page. ``test_route_faults.py`` tries every fault."""

from __future__ import annotations

import asyncio
import gzip
import re

import pytest
from django.core.files.base import ContentFile
from django.test.client import BOUNDARY, MULTIPART_CONTENT, encode_multipart

from tests.site.fakes import FakeBank, Site, until
from tests.site.restart import kill_site

URL = "/api/transactions/bulk/"
COLUMNS = {"senders": [1, 1, 3], "receivers": [2, 40, 4], "amounts": [7, 7, 1]}
STATUSES = ["committed", "insufficient_funds", "committed"]


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr("bankweb.ledger.keys.STILL_RUNNING_S", -60.0)
    monkeypatch.setattr("bankweb.ledger.resolver.FIRST_WAIT_S", 0.01)
    monkeypatch.setattr("bankweb.decisions.RETRY_S", 0.01)


async def send(site: Site, body=COLUMNS, key="k", **options):
    content_type = "text/csv" if isinstance(body, bytes) else "application/json"
    return await site.post(
        URL, body, headers={"Idempotency-Key": key, "content-type": content_type}, **options
    )


async def settled():
    from bankweb.ledger import bulks

    await until(lambda: not bulks._runners and not bulks._settlers)


async def test_each_transfer_has_a_status_and_a_repeat_sends_nothing(site: Site, bank: FakeBank):
    from bankweb.ledger.models import Bulk, Kept

    first = await send(site)
    assert (first.status, first.json["state"], first.json["statuses"]) == (200, "complete", STATUSES)
    assert first.json["counts"] == {"committed": 2, "insufficient_funds": 1}
    assert (await site.get(f"{URL}{first.json['id']}/")).json == first.json
    await kill_site()
    assert (await send(site, b"1,2,7\n1,40,7\n3,4,1\n")).json == first.json
    assert (await send(site, {**COLUMNS, "amounts": [7, 7, 2]})).json["code"] == "key_reused"
    assert (len(bank.submitted), await Bulk.objects.acount(), await Kept.objects.acount()) == (3, 1, 0)
    assert (await site.get(f"{URL}0123/")).status == 404


@pytest.mark.parametrize(
    "data",
    [
        b'\xef\xbb\xbfAmount;Note;To;From\r\n7,00;"a;\nb";2;1\r\n\r\n7;\xe9;40;1\r\n;;;\r\n1;;4;3',
        "sep=\t\nsender\treceiver\tamount\n1\t2\t7\n1\t40\t7\n3\t4\t1\n".encode("utf-16"),
        gzip.compress(b"1, 2, 7\n1, 40, 7\n3, 4, 1\n"),
    ],
    ids=["spreadsheet", "unicode text", "packed"],
)
async def test_tables_as_programs_write_them(site: Site, data):
    assert (await send(site, data)).json["statuses"] == STATUSES


@pytest.mark.parametrize(
    ("body", "field", "line"),
    [
        (b"1,2,3\n\n1,2,1.5\n", "file", 3),
        (b"1,2,3\n1,2,1.000\n", "file", 2),
        (b"from,to,amount\n1,2,3\n4,4,1\n", "file", 3),
        (b"1,2,3\n1,2,0\n", "file", 2),
        (b"1,2,3\n1,2,9999999999999999999\n", "file", 2),
        (b"1,2,3\n1,2,1,000\n", "file", 2),
        (b"from,to,amount,to\n1,2,3,4\n", "file", 1),
        (b"x1,2,3\n1,2,3\n", "file", 1),
        (b'1,2,3\n1,"2,3\n1,2,3\n', "file", 2),
        (b"from,to,amount\n", "file", None),
        (b"", "file", None),
        (b"%PDF-1.7", "file", None),
        (gzip.compress(b"1,2,3\n" * 99, mtime=0)[:-9], "file", None),
        (gzip.compress(b" " * (17 << 20), mtime=0), "file", None),
        (b"1,2,3" + b"\n" * 2_000_000, "file", None),
        (b"1,2,3\n" * 100_001, "file", None),
        ({**COLUMNS, "receivers": [2, 1, 4]}, "receivers[1]", None),
        ({**COLUMNS, "amounts": [1, 2, True]}, "amounts[2]", None),
        ({**COLUMNS, "amounts": [1, 2]}, "body", None),
        ({**COLUMNS, "senders": []}, "senders", None),
        ([{"sender": 1, "receiver": 2, "amount": 3}], "body", None),
    ],
    ids=lambda value: ascii(value)[:30],
)
async def test_bad_input_names_its_place_and_nothing_is_sent(site: Site, bank: FakeBank, body, field, line):
    answer = await send(site, body)
    assert (answer.status, answer.json["field"], answer.json.get("line")) == (400, field, line), answer.text
    assert not bank.submitted


async def test_a_key_and_a_known_type_are_required(site: Site):
    assert (await site.post(URL, COLUMNS)).json["field"] == "Idempotency-Key"
    headers = {"Idempotency-Key": "k", "content-type": "text/plain"}
    assert (await site.post(URL, b"1,2,3", headers=headers)).status == 415


@pytest.mark.parametrize(("verdict", "status"), [("unknown", "insufficient_funds"), ("lost", "not_run")])
async def test_the_unknown_is_settled_and_a_repeat_runs_the_rest(site: Site, bank: FakeBank, verdict, status):
    bank.verdicts = ["commit", verdict]
    first = await send(site)
    assert (first.status, first.json["statuses"]) == (202, ["committed", "unknown", "not_run"])
    await settled()
    now = (await site.get(first.headers["location"])).json
    assert (now["state"], now["statuses"]) == ("incomplete", ["committed", status, "not_run"])
    assert (await send(site)).json["statuses"] == STATUSES
    assert (bank.balances[1], bank.balances[3]) == (3, 9)


async def test_a_repeat_joins_the_running_request(site: Site, bank: FakeBank, monkeypatch):
    bank.gate = asyncio.Event()
    with monkeypatch.context() as patch:
        patch.setattr("bankweb.ledger.bulk_views.REST_WAIT_S", 0.0)
        answers = [*await asyncio.gather(send(site), send(site)), await send(site)]
    assert {(each.status, each.json["state"], each.json["id"]) for each in answers} == {
        (202, "running", answers[0].json["id"])
    }
    bank.gate.set()
    assert (await send(site)).json["statuses"] == STATUSES
    assert len(bank.submitted) == 3


async def test_a_runner_that_another_site_has_replaced_sends_no_more(site: Site, bank: FakeBank):
    from bankweb.ledger.models import Bulk

    bank.gate = asyncio.Event()
    request = asyncio.create_task(send(site))
    await until(lambda: bank.submitted)
    await Bulk.objects.aupdate(runner="another")
    bank.gate.set()
    assert ((await request).status, len(bank.submitted)) == (202, 1)


async def test_the_next_site_settles_what_was_in_flight_and_sends_nothing(site: Site, bank: FakeBank):
    from bankweb.ledger import bulks

    bank.gate = asyncio.Event()
    row = await bulks.send("ann", "ann", "k", bulks.Transfers(*COLUMNS.values()), "", 0.0)
    await until(lambda: bank.submitted)
    await kill_site()
    bank.gate.set()
    await bulks.settle_inherited()
    await settled()
    now = (await site.get(f"{URL}{row.id}/")).json
    assert (now["reason"], now["statuses"]) == ("interrupted", ["committed", "not_run", "not_run"])


async def test_a_full_disk_holds_the_request_up(site: Site, bank: FakeBank, database):
    database.fail("full")
    assert (await send(site)).status == 503
    database.fail("full", 3)  # after the claim and the first progress
    request = asyncio.create_task(send(site))
    await until(lambda: len(database.uses) > 5)
    assert len(bank.submitted) == 1
    database.heal()
    assert (await request).json["statuses"] == STATUSES


async def test_after_a_restore_the_statuses_are_those_of_now(site: Site, bank: FakeBank, workers):
    bank.incarnation = 1
    await send(site)
    bank.verdicts = ["refused:no_majority"]
    assert (await send(site, key="open")).status == 202
    bank.incarnation = 2
    assert (await send(site)).status == 503
    origin = {"complete": True, "ancestors": [{"incarnation": 1, "slot": 1}]}
    workers[1].answers["origin"] = {"incarnation": 2, "origin": origin}
    assert (await send(site)).json["statuses"] == ["committed", "insufficient_funds", "undone"]
    assert ((await send(site, key="open")).status, len(bank.submitted)) == (409, 4)


async def test_upload_shows_its_result_and_is_sent_once(site: Site, bank: FakeBank, settings):
    await site.sign_in()
    page = (await site.get("/transactions/", token=None)).text
    key = re.search(r'value="([^"]+)" id="bulk_key"', page)[1]

    async def upload(text):
        token = site.cookies[settings.CSRF_COOKIE_NAME]
        fields = {"file": ContentFile(text, "pay.csv"), "key": key, "csrfmiddlewaretoken": token}
        headers = {"content-type": MULTIPART_CONTENT}
        return await site.request("POST", URL[4:], encode_multipart(BOUNDARY, fields), headers, token=None)

    refused = await upload("1,2,7\n1,1,7\n")
    assert (refused.status, "pay.csv: line 2" in refused.text) == (422, True)
    (url,) = {(await upload("1,2,7\n1,40,7\n")).headers["location"] for _ in range(2)}
    await settled()
    page = (await site.get(url, token=None)).text
    assert re.findall(r'<rect[^>]*data-kind="(\w+)"', page) == ["good", "bad"]
    table = (await site.get(f"{url}?format=csv", token=None)).text
    assert table.split() == ["sender,receiver,amount,status", "1,2,7,committed", "1,40,7,insufficient_funds"]
    assert url in (await site.get("/transactions/", token=None)).text and len(bank.submitted) == 2
