"""Bulk requests over REST and from the Transactions page. ``test_route_faults.py`` tries every fault."""

import asyncio
import datetime
import gzip
import importlib
import re
import zlib
from array import array
from collections import Counter

import msgspec
import pytest
from asgiref.sync import sync_to_async
from django.core.files.base import ContentFile
from django.db.models import F
from django.test.client import BOUNDARY, MULTIPART_CONTENT, encode_multipart

from consensus.client.bulks.shared import Progress, encode_progress
from consensus.client.results import FENCED, OUT_OF_REACH, TxResult
from consensus.core.bank.origin import Ancestor, Origin
from consensus.protocol.messages.bulk import NOT_RUN
from tests.site.fakes import FakeBank, Site, restore_to, until
from tests.site.restart import kill_site

URL = "/api/transactions/bulk/"
COLUMNS = {"senders": [1, 1, 3], "receivers": [2, 40, 4], "amounts": [7, 7, 1]}
STATUSES = ["committed", "insufficient_funds", "committed"]


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr("bankweb.ledger.paying.keys.STILL_RUNNING_S", -60.0)
    monkeypatch.setattr("bankweb.ledger.paying.resolver.FIRST_WAIT_S", 0.01)
    monkeypatch.setattr("bankweb.decisions.RETRY_S", 0.01)


async def send(site: Site, body=COLUMNS, key="k", **options):
    content_type = "text/csv" if isinstance(body, bytes) else "application/json"
    return await site.post(
        URL, body, headers={"Idempotency-Key": key, "content-type": content_type}, **options
    )


async def settled():
    from bankweb.ledger.files import bulks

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
        b'\xef\xbb\xbfAmount;Memo;To;From\r\n7,00;"a;\nb";2;1\r\n\r\n7;\xe9;40;1\r\n;;;\r\n1;;4;3',
        "sep=\t\nsender\treceiver\tamount\n1\t2\t7\n1\t40\t7\n3\t4\t1\n".encode("utf-16"),
        gzip.compress(b"1, 2, 7\n1, 40, 7\n3, 4, 1\n", mtime=0),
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
        patch.setattr("bankweb.ledger.files.bulk_views.REST_WAIT_S", 0.0)
        answers = [*await asyncio.gather(send(site), send(site)), await send(site)]
    assert {(each.status, each.json["state"], each.json["id"]) for each in answers} == {
        (202, "running", answers[0].json["id"])
    }
    bank.gate.set()
    assert (await send(site)).json["statuses"] == STATUSES
    assert len(bank.submitted) == 3


async def test_a_running_transaction_does_not_hold_the_key_of_a_bulk(site: Site, bank: FakeBank, monkeypatch):
    monkeypatch.setattr("bankweb.ledger.files.bulk_views.REST_WAIT_S", 0.0)
    bank.gate, transfer = asyncio.Event(), {"sender": 5, "receiver": 6, "amount": 1}
    single = asyncio.create_task(site.post("/api/transactions/", transfer, headers={"Idempotency-Key": "k"}))
    await until(lambda: bank.submitted)
    bulk = await send(site)
    bank.gate.set()
    assert ((await single).status, bulk.status) == (200, 202)


async def test_a_runner_that_another_site_has_replaced_sends_no_more(site: Site, bank: FakeBank):
    from bankweb.ledger.models import Bulk

    bank.gate = asyncio.Event()
    request = asyncio.create_task(send(site))
    await until(lambda: bank.submitted)
    await Bulk.objects.aupdate(runner="another")
    bank.gate.set()
    assert ((await request).status, len(bank.submitted)) == (202, 1)


async def test_the_next_site_settles_what_was_in_flight_and_sends_nothing(site: Site, bank: FakeBank):
    from bankweb.ledger.files import bulks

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


def restore(bank: FakeBank, slot: int, *undecided: str) -> None:
    bank.origins = dict.fromkeys((1, 2), Origin(True, (Ancestor(1, slot, undecided),)))
    bank.incarnation += 1


async def test_the_list_says_what_a_restore_has_undone(site: Site, bank: FakeBank):
    async def tags() -> list[str]:
        return re.findall(r'by a reset or a restore">(.*?)<', (await site.get("/transactions/")).text)

    bank.incarnation = 1
    await send(site)
    assert await tags() == []
    bank.incarnation = 2
    assert await tags() == ["perhaps undone"]
    for slot, expected in ((1, ["1 undone"]), (3, []), (0, ["undone"])):
        restore(bank, slot)
        assert await tags() == expected


async def test_a_fault_behind_perhaps_undone_is_logged(site: Site, bank: FakeBank, monkeypatch, caplog):
    async def fail(row):
        raise KeyError("a fault of the site")

    bank.incarnation = 1
    await send(site)
    bank.incarnation = 2
    monkeypatch.setattr("bankweb.ledger.files.bulks.describe", fail)
    assert "perhaps undone" in (await site.get("/transactions/")).text
    assert "a fault of the site" in caplog.text


async def test_after_a_restore_the_statuses_are_those_of_now(site: Site, bank: FakeBank):
    bank.incarnation = 1
    await send(site)
    bank.verdicts = ["refused:no_majority"]
    unfinished = await send(site, key="open")
    bank.incarnation = 2
    assert (await site.get(f"{URL}{(await send(site)).json['id']}/")).json["counts"] == {"unknown": 3}
    restore(bank, slot=1)
    assert (await send(site)).json["statuses"] == ["committed", "insufficient_funds", "undone"]
    restore(bank, slot=3)
    assert (await send(site)).json["statuses"] == STATUSES
    refused = await send(site, key="open")
    assert (refused.status, refused.json["id"], len(bank.submitted)) == (409, unfinished.json["id"], 4)


async def test_a_request_of_release_0_3_is_judged_after_a_restore(site: Site, bank: FakeBank):
    from bankweb.ledger.models import Bulk

    bank.incarnation = 1
    await send(site)
    progress = msgspec.msgpack.encode([0, b"\0\1\0", []])
    decisions = [(f"{'ab' * 16}-{row}", 1, row + 1, array("I", [row]).tobytes()) for row in range(3)]
    await Bulk.objects.aupdate(
        progress=zlib.compress(zlib.crc32(progress).to_bytes(4) + progress),
        decisions=zlib.compress(msgspec.msgpack.encode(decisions)),
    )
    assert (await send(site)).json["statuses"] == STATUSES
    restore(bank, slot=1)
    assert (await send(site)).json["statuses"] == ["committed", "insufficient_funds", "undone"]


async def test_a_request_that_has_begun_has_its_id_while_the_database_is_away(
    site: Site, bank: FakeBank, database, monkeypatch
):
    monkeypatch.setattr("bankweb.ledger.files.bulk_views.REST_WAIT_S", 0.2)
    bank.gate = asyncio.Event()
    request = asyncio.create_task(send(site))
    await until(lambda: bank.submitted)
    database.fail("gone")
    bank.gate.set()
    first, repeat = await request, await send(site)
    assert (first.status, repeat.status, repeat.json["id"]) == (202, 202, first.json["id"])
    assert (await site.get(first.headers["location"])).json["state"] == "running"
    assert ((await send(site, key="other")).status, len(bank.submitted)) == (503, 1)
    database.heal()
    await settled()
    assert (await send(site)).json["statuses"] == STATUSES


@pytest.mark.parametrize(
    ("url", "body"), [(URL, COLUMNS), ("/api/transactions/", {"sender": 1, "receiver": 2, "amount": 7})]
)
async def test_a_key_is_the_same_with_and_without_quotes(site: Site, bank: FakeBank, url, body):
    from django.apps import apps

    from bankweb.ledger.models import Bulk, Claim

    async def id_under(key):
        return (await site.post(url, body, headers={"Idempotency-Key": key})).json["id"]

    ids = {key: await id_under(key) for key in ("k", "a", "b")}
    assert await id_under('"k"') == ids["k"]
    for model in (Bulk, Claim):  # as release 0.3 stored them
        await model.objects.filter(key="a").aupdate(key='"a"')
        await model.objects.filter(key="b").aupdate(key='"k"')
    migration = importlib.import_module("bankweb.ledger.migrations.0007_previews_and_wide_incarnations")
    await sync_to_async(migration.unquote_keys)(apps, None)
    assert [await id_under(key) for key in ("a", '"a"', "k", '"k"')] == [ids[key] for key in "aakb"]


async def test_a_repeated_json_key_is_refused(site: Site, bank: FakeBank):
    body = b'{"senders": [1], "receivers": [2], "amounts": [1], "amounts": [9]}'
    answer = await site.post(URL, body, headers={"Idempotency-Key": "k"})
    assert (answer.json["code"], bank.submitted) == ("malformed", [])


async def test_an_unfinished_request_is_listed_until_it_is_dropped(site: Site, bank: FakeBank, settings):
    await site.sign_in()
    settings.KEY_HOURS = 0
    ids = []
    for key in "ab":
        bank.verdicts = ["refused:no_majority"]
        ids.append((await send(site, key=key)).json["id"])
    for key in "cdefgh":
        await send(site, key=key)
    first = (await site.get(f"{URL}?limit=1")).json
    second = (await site.get(first["next"])).json
    assert [row["id"] for row in first["results"] + second["results"]] == ids[::-1] and not second["next"]
    assert ids[0] in (await site.get("/transactions/", token=None)).text
    settings.KEY_HOURS, count = 24, len(bank.submitted)
    assert (await site.request("DELETE", f"{URL}{ids[0]}/")).json["reason"] == "dropped"
    assert ((await send(site, key="a")).status, len(bank.submitted)) == (409, count)
    await send(site, key="b")
    assert (await site.get(URL)).json["results"] == []


class Clerk:
    def __init__(self, site: Site, csrf_cookie: str) -> None:
        self.site, self.csrf_cookie = site, csrf_cookie

    async def read(self, url: str) -> str:
        return (await self.site.get(url, token=None)).text

    async def upload(self, text: str, key: str = ""):
        key = key or re.search(r'value="([^"]+)" id="bulk_key"', await self.read("/transactions/"))[1]
        token = self.site.cookies[self.csrf_cookie]
        fields = {"file": ContentFile(text.encode(), "pay.csv"), "key": key, "csrfmiddlewaretoken": token}
        headers = {"content-type": MULTIPART_CONTENT}
        return await self.site.request(
            "POST", URL[4:], encode_multipart(BOUNDARY, fields), headers, token=None
        )

    async def preview(self, text: str) -> str:
        return (await self.upload(text)).headers["location"]

    async def choose(self, url: str, ticks: dict[int, str]) -> str:
        """Ticks offers, given as digits, in each column, and returns the next preview."""
        fields = "".join(f"&column-{place}={digit}" for place, digits in ticks.items() for digit in digits)
        return (await self.site.form(url, do=f"choose{fields}")).headers["location"]

    async def confirm(self, url: str, **fields: str) -> str:
        from bankweb.ledger.gateway import incarnation

        await self.site.form(url, **{"shown_in": str(incarnation()), **fields})
        await settled()
        return url


@pytest.fixture
async def clerk(site: Site, bank: FakeBank, settings) -> Clerk:
    # A row that a preview has left out is sent from an id that the bank lacks, so it aborts.
    bank.balances, bank.versions = Counter(bank.balances), Counter(bank.versions)
    await site.sign_in()
    clerk = Clerk(site, settings.CSRF_COOKIE_NAME)
    await clerk.read("/transactions/")
    return clerk


def hidden_fields(page: str) -> dict[str, str]:
    return dict(re.findall(r'type="hidden" name="(?!csrf|do)(\w+)" value="([\w ]+)"', page))


async def two_days_pass() -> None:
    from bankweb.ledger.models import Bulk

    await settled()
    await Bulk.objects.aupdate(updated=F("updated") - datetime.timedelta(days=2))


@pytest.mark.parametrize("is_dropped", [False, True], ids=["completed", "dropped"])
async def test_an_old_page_does_not_pay_an_expired_request_again(clerk: Clerk, bank: FakeBank, is_dropped):
    bank.verdicts = ["commit", "refused:no_majority"]
    request = (await send(clerk.site)).json
    assert request["state"] == "incomplete"
    await (clerk.confirm(request["url"], do="drop") if is_dropped else send(clerk.site))
    await two_days_pass()
    bank.submitted.clear()
    await clerk.confirm(request["url"])
    assert bank.submitted == []


async def test_an_expired_preview_that_is_confirmed_shows_its_result(clerk: Clerk):
    url = await clerk.preview("1,2,7\n")
    await two_days_pass()
    await clerk.confirm(url)
    assert (await clerk.site.get(f"/api{url}")).json.get("statuses") == ["committed"]


async def test_an_expired_request_answers_until_it_is_deleted(site: Site, monkeypatch):
    monkeypatch.setattr("bankweb.ledger.files.bulks.EXPIRED_PER_REQUEST", 1)
    await send(site, key="older")
    first = await send(site)
    await two_days_pass()
    assert (await send(site)).json["id"] == first.json["id"]
    assert (await send(site)).json["reason"] == "answer_expired"


async def test_a_preview_from_before_a_restore_pays_nothing(clerk: Clerk, bank: FakeBank):
    """It said that the payroll was undone, and the next restore brings that back."""
    bank.incarnation = 1
    await clerk.confirm(await clerk.preview("1,2,1\n"))
    restore(bank, slot=0)
    url = await clerk.preview("1,2,1\n")
    outdated = await clerk.read(url)
    assert "anyway" not in outdated
    restore(bank, slot=1)
    await clerk.confirm(url, **hidden_fields(outdated))
    page = await clerk.read(url)
    assert (len(bank.submitted), "Nothing was paid" in page, "anyway" in page) == (1, True, True)
    await clerk.confirm(url, **hidden_fields(page))
    assert len(bank.submitted) == 2


async def test_a_restore_between_the_click_and_the_first_transfer_stops_the_payment(
    clerk: Clerk, bank: FakeBank, workers, monkeypatch
):
    async def restore_first(*columns, **options):
        restore(bank, slot=0)
        return await FakeBank.transfer_many(bank, *columns, **options)

    bank.incarnation = 1
    url = await clerk.preview("1,2,1\n")
    monkeypatch.setattr(bank, "transfer_many", restore_first)
    page = await clerk.read(await clerk.confirm(url))
    assert (bank.submitted, "reset or restored" in page, "Send the rest" in page) == ([], True, False)


@pytest.mark.parametrize(("slot", "is_named"), [(1, True), (0, False)])
async def test_an_accounts_gap_names_the_bulk_that_a_restore_has_kept(
    clerk: Clerk, bank: FakeBank, workers, slot, is_named
):
    bank.incarnation = 1
    await clerk.confirm(await clerk.preview("1,2,1\n"))
    restore_to(bank, workers, (1, slot, slot))
    await clerk.site.post("/api/transactions/", {"sender": 2, "receiver": 5, "amount": 1})
    [gap] = (await clerk.site.get("/api/transactions/?account=2")).json["gaps"]
    assert bool(gap["sources"]) == is_named


async def test_an_upload_is_paid_only_when_confirmed_and_once(clerk: Clerk, bank: FakeBank):
    refused = await clerk.upload("1,2,7\n1,1,7\n")
    assert (refused.status, "pay.csv: line 2" in refused.text) == (422, True)
    (url,) = {(await clerk.upload("1,2,7\n1,40,7\n", key="k")).headers["location"] for _ in range(2)}
    assert re.findall(r"<dd>\s*(\d+)", await clerk.read(url)) == ["14", "2", "1", "2"]
    assert (
        url not in await clerk.read("/transactions/") and (await clerk.site.get(f"/api{url}")).status == 404
    )
    assert not bank.submitted
    await asyncio.gather(clerk.confirm(url), clerk.confirm(url))
    assert re.findall(r'<rect[^>]*data-kind="(\w+)"', await clerk.read(url)) == ["good", "bad"]
    table = await clerk.read(f"{url}?format=csv")
    assert table.split() == ["sender,receiver,amount,status", "1,2,7,committed", "1,40,7,insufficient_funds"]
    assert url in await clerk.read("/transactions/") and len(bank.submitted) == 2


async def test_a_preview_counts_the_short_payers_beyond_those_that_it_shows(clerk: Clerk, bank: FakeBank):
    page = await clerk.read(
        await clerk.preview("".join(f"{payer},40,{5 + payer}\n" for payer in range(1, 13)))
    )
    assert ">7 payers lack the money" in page and "The first 5 of 12 payers" in page
    assert page.count("has only 10") == 5
    widths = [int(width) for width in re.findall(r'<rect[^>]*width="(\d+)%"', page)]
    assert widths == [100, 59, 94, 59, 88, 59, 82, 59, 76, 59], "17 to 13, and each one's 10, on one scale"


async def test_a_preview_names_a_short_payer_and_guesses_no_balance(clerk: Clerk, bank: FakeBank):
    url = await clerk.preview("1,2,7\n1,3,7\n4,5,1\n")
    page = await clerk.read(url)
    assert ("has only 10" in page, "has 10" in page) == (True, True)
    bank.read_refusal = "no_majority"
    assert (await clerk.read(url)).count("has an unknown balance") == 2


@pytest.mark.parametrize("again", ["1,2,1\n1,3,99\n", "1,3,2\n1,2,1\n"], ids=["same", "mended and sorted"])
async def test_rows_that_were_paid_before_need_a_confirmation_that_names_them(clerk: Clerk, bank, again):
    first, second = await clerk.preview("1,2,1\n1,3,99\n"), await clerk.preview(again)
    await clerk.confirm(first)
    await clerk.confirm(second)  # its preview was older than the payment
    page = await clerk.read(second)
    assert bank.balances[2] == 11 and first in page and "1 of 2 paid" in page
    await clerk.confirm(second, seen=re.search(r'name="seen" value="(\w+)"', page)[1])
    assert bank.balances[2] == 12


async def test_the_result_is_the_clerks_own_file_and_paid_rows_are_not_paid_again(
    clerk: Clerk, bank: FakeBank
):
    header = "Name;Amount;From;To;Status"
    url = await clerk.confirm(await clerk.preview(f"May\n{header}\nZoë;3;1;2;new\n\nAl;99;1;3;open\n"))
    assert re.search(r'<td class="num muted">5</td>.*?>Al<', await clerk.read(url), re.DOTALL)
    unpaid = await clerk.read(f"{url}?format=csv&rows=unpaid")
    assert unpaid.splitlines() == [f"{header};transfer status", "Al;99;1;3;open;insufficient_funds"]
    mended = (await clerk.read(f"{url}?format=csv")).replace("99", "4")
    assert ((await send(clerk.site, mended.encode())).json["line"], len(bank.submitted)) == (2, 2)
    url = await clerk.confirm(await clerk.preview(mended))
    assert [bank.balances[account] for account in (1, 2, 3)] == [3, 13, 14]
    result = await clerk.read(f"{url}?format=csv")
    assert result.splitlines() == [f"{header};transfer status", "Al;4;1;3;open;committed"]
    assert (await clerk.upload(result)).status == 422


@pytest.mark.parametrize(
    ("size", "stray", "lines", "gaps"),
    [
        (6, 5, "1 2 3 4 5 6", ""),
        (20, 9, "1 2 3 4 9 20", "4 10"),
        (8, 6, "1 2 3 4 5 6 7 8", ""),
        (1, 1, "1", ""),
    ],
)
async def test_a_preview_shows_the_row_that_will_fail_and_hides_no_single_row(
    clerk, size, stray, lines, gaps
):
    rows = "".join(f"1,{99_999 if line == stray else 2},1\n" for line in range(1, size + 1))
    page = await clerk.read(await clerk.preview(rows))
    assert re.findall(r'"num muted">(\d+)<', page) == lines.split()
    assert re.findall(r">(\d+) more<", page) == gaps.split()


async def test_a_preview_counts_transfers_and_excepts_the_rows_that_it_left_out(clerk: Clerk):
    text = "from,to,amount,Status\n1,2,3,committed\n1,2,2,new\n1,3,1,\n"
    await clerk.confirm(await clerk.preview(text))
    page = await clerk.read(await clerk.preview(text))
    assert "Pay 2 transfers anyway" in page and "Left out: 1" in page


async def test_a_previews_total_leaves_out_the_rows_that_will_fail(clerk: Clerk):
    page = await clerk.read(await clerk.preview("1,2,7\n1,99999,100\n3,4,11\n2,5,17\n"))
    assert re.findall(r"<dd>\s*(\d+)", page)[0] == "24", "account 2 can pay 17 with the 7 that it gets"
    assert re.findall(r"Line (\d) will not be paid", page) == ["2", "3"]


async def test_a_preview_names_the_rows_that_will_fail_in_their_order(clerk: Clerk):
    page = await clerk.read(await clerk.preview("1,2,3\n3,4,30\n5,99999,1\n"))
    assert re.findall(r"Line (\d) will not be paid", page) == ["2", "3"]
    assert "may fail" not in page


DOUBTFUL = (
    "id,from,to,amount,Ccy,State\n7,1,2,1,EUR,new\n7,1,2,1,EUR,new\n8,1,3,2,USD,new\n9,1,4,3,EUR,failed\n"
)


async def test_a_preview_pays_nothing_until_each_question_has_had_its_click(clerk: Clerk, bank: FakeBank):
    url = await clerk.preview(DOUBTFUL)
    await clerk.confirm(url)
    assert re.findall(r"Line (\d):", await clerk.read(url)) == ["4", "5", "3"]
    assert await clerk.choose(url, {4: "0"}) == url and not bank.submitted
    (url,) = {await clerk.choose(url, {0: "012", 4: "0", 5: "0", 9: "01"}) for _ in range(2)}
    await clerk.confirm(url)
    assert [bank.balances[account] for account in (2, 3, 4)] == [12, 10, 10]


async def test_the_ticked_values_are_paid_whatever_the_amounts_of_the_others(clerk: Clerk, bank: FakeBank):
    url = await clerk.preview("from,to,amount,Status\n1,2,1,open\n1,3,2,later\n1,4,tbd,void\n1,5,0,void\n")
    boxes = re.findall(
        r'value="(\d)"\s*(checked)?>\s*<span class="breaks">&#x27;(\w+)', await clerk.read(url)
    )
    assert boxes == [("0", "", "void"), ("1", "checked", "open"), ("2", "", "later")]
    assert (await clerk.site.form(url, do="all")).headers["location"] == url
    assert "line 4: amount" in await clerk.read(url)
    await clerk.confirm(await clerk.choose(url, {3: "12"}))
    assert [bank.balances[account] for account in (2, 3, 4)] == [11, 12, 10]


async def test_a_column_that_raises_no_doubt_can_choose_rows(clerk: Clerk, bank: FakeBank):
    url = await clerk.preview("from,to,amount,Department\n1,2,1,Sales\n1,3,2,IT\n")
    assert "Pay a total of 3" in await clerk.read(url)
    unticked = await clerk.site.form(url, has_ticks="", shown_in="1", **{"column-3": "1"})
    assert unticked.headers["location"] != url and not bank.submitted, "Pay does not pay an unticked row"
    await clerk.confirm(unticked.headers["location"])
    assert [bank.balances[account] for account in (2, 3)] == [10, 12]


@pytest.mark.parametrize("is_interrupted", [False, True])
async def test_a_confirmation_pays_no_row_that_its_preview_has_left_out(clerk, bank, is_interrupted):
    url = await clerk.preview("1,2,1\n3,4,50\n5,99999,9\n")
    page = await clerk.read(url)
    bank.balances[3], bank.balances[99_999] = 100, 0
    bank.verdicts = ["refused:no_majority"] * is_interrupted
    await clerk.confirm(url, **hidden_fields(page))
    await clerk.confirm(url)
    assert [bank.balances[account] for account in (2, 4, 99_999)] == [11, 10, 0]
    statuses = (await clerk.site.get(f"/api{url}")).json["statuses"]
    assert statuses == ["committed", "insufficient_funds", "unknown_account"]


async def test_a_question_that_an_earlier_release_has_stored_pays_nothing(clerk: Clerk, bank: FakeBank):
    from bankweb.ledger.models import BulkTransfers

    url = await clerk.preview("1,2,1\n")
    sheet = {"header": [], "places": [0, 1, 2], "lines": [], "rows": [], "question": [], "source": b"1,2,1"}
    await BulkTransfers.objects.aupdate(file=zlib.compress(msgspec.msgpack.encode(sheet)))
    assert "Upload the file again" in await clerk.read(await clerk.confirm(url)) and not bank.submitted


async def test_every_file_is_listed_and_is_found_by_its_name(clerk: Clerk, monkeypatch):
    monkeypatch.setattr("bankweb.ledger.bulk_pages.LISTED_MAX", 5)
    url = await clerk.confirm(await clerk.preview("1,2,1\n"))
    for key in "abcde":
        await send(clerk.site, key=key)
    assert url in await clerk.read("/transactions/?q=PAY.c") and url not in await clerk.read("/transactions/")
    assert "?skip=5" in await clerk.read(URL[4:]) and url in await clerk.read(f"{URL[4:]}?skip=5")


async def test_all_rows_over_rest_leaves_out_only_what_may_be_paid(site: Site, bank: FakeBank):
    body = b"from,to,amount,Hold,status\n1,2,1,y,not_run\n1,3,1,n,not_run\n1,4,1,n,unknown\n"
    headers = {"Idempotency-Key": "k", "content-type": "text/csv"}
    assert "all_rows=true" in (await site.post(URL, body, headers=headers)).json["detail"]
    answer = (await site.post(f"{URL}?all_rows=true", body, headers=headers)).json
    assert any("'Hold'" in remark for remark in answer["remarks"])
    assert [bank.balances[account] for account in (2, 3, 4)] == [11, 11, 10]


async def test_send_the_rest_does_not_pay_what_a_later_request_has_paid(clerk: Clerk, bank: FakeBank):
    bank.verdicts = ["commit", "refused:no_majority"]
    url = await clerk.confirm(await clerk.preview("1,2,1\n1,3,1\n"))
    await send(clerk.site, b"1,3,1\n")
    await clerk.confirm(url)
    assert bank.balances[3] == 11


async def test_an_incomplete_upload_gives_its_reason_as_a_past_one(clerk: Clerk, bank: FakeBank):
    bank.verdicts = ["refused:no_majority"]
    page = await clerk.read(await clerk.confirm(await clerk.preview("1,2,1\n")))
    assert re.search(r"when it stopped:\s+.*majority", page)


async def test_rows_that_may_still_run_are_not_offered_for_mending(clerk: Clerk, bank: FakeBank):
    bank.verdicts = ["commit", "refused:no_majority"]
    url = await clerk.confirm(await clerk.preview("1,2,1\n1,3,1\n"))
    assert (await clerk.read(f"{url}?format=csv&rows=unpaid")).split()[1:] == []
    assert "1 still waiting" in await clerk.read(await clerk.preview("1,3,1\n"))
    await clerk.confirm(url, do="drop")
    await clerk.confirm(url)
    assert (await clerk.read(f"{url}?format=csv&rows=unpaid")).split()[1:] == ["1,3,1,not_run"]


async def test_an_accounts_history_names_the_bulk(clerk: Clerk, bank: FakeBank):
    bank.incarnation = 1
    url = await clerk.confirm(await clerk.preview("1,2,1\n1,2,2\n"))
    await bank.submit((3, -1, 2, 1))
    await clerk.site.post("/api/transactions/", {"sender": 2, "receiver": 5, "amount": 1})
    (gap,) = (await clerk.site.get("/api/transactions/?account=2")).json["gaps"]
    assert gap["sources"] == [
        {"first_version": 1, "last_version": 2, "balance": 13, "bulk": url.split("/")[-2]},
    ]


@pytest.mark.parametrize(
    ("reason", "rest"),
    [
        ("resumed", "unknown"),
        ("forgotten", "unknown"),
        ("session_expired", "unknown"),
        ("deadline", "not_run"),
    ],
)
async def test_a_database_that_may_be_older_than_the_bank_calls_nothing_unpaid(site: Site, reason, rest):
    from bankweb.ledger.models import Bulk

    bulk_id = (await send(site)).json["id"]
    await settled()
    progress = encode_progress(Progress(0, bytes([0, NOT_RUN, NOT_RUN]), []))
    await Bulk.objects.aupdate(progress=zlib.compress(progress), reason=reason)
    assert (await site.get(f"{URL}{bulk_id}/")).json["statuses"] == ["committed", rest, rest]


@pytest.mark.parametrize("event", ["failed repeat", "killed repeat", "restore"])
async def test_the_rest_of_a_request_stays_in_doubt(site: Site, bank: FakeBank, event):
    from bankweb.ledger.files import bulks
    from bankweb.ledger.models import Bulk

    bank.incarnation = 1
    bank.verdicts = ["commit", "refused:no_majority", "refused:no_majority"]
    url = (await send(site)).headers["location"]
    await Bulk.objects.aupdate(reason="resumed")
    if event == "restore":
        restore(bank, slot=9)
    if event == "killed repeat":
        await Bulk.objects.aupdate(ended=None)
        await bulks.settle_inherited()
    else:
        await send(site)
    await settled()
    assert (await site.get(url)).json["statuses"] == ["committed", "unknown", "unknown"]


async def test_what_is_in_flight_after_a_fence_is_still_settled(site: Site, bank: FakeBank):
    from bankweb.ledger.models import Bulk

    bank.verdicts = ["refused:no_majority", "unknown"]
    url = (await send(site)).headers["location"]
    await Bulk.objects.aupdate(reason="session_expired", detail=FENCED)
    assert (await send(site)).json["statuses"][0] == "unknown"
    await settled()
    assert (await site.get(url)).json["statuses"][0] == "committed"


@pytest.mark.parametrize("reason", OUT_OF_REACH)
async def test_nobody_keeps_asking_for_a_number_out_of_reach(site: Site, bank: FakeBank, monkeypatch, reason):
    from bankweb.ledger.paying import resolver

    async def resolve(tx_id, **_):
        return TxResult(tx_id, "unknown", reason, (1,), (), None, 0, 2.0)

    monkeypatch.setattr(bank, "resolve", resolve)
    bank.verdicts = ["unknown", "unknown"]
    await site.post("/api/transactions/", {"sender": 2, "receiver": 5, "amount": 1})
    assert (await send(site)).json["statuses"][0] == "unknown"
    await settled()
    await until(lambda: not resolver.outcome_resolver())


async def test_rest_refuses_a_doubtful_table_until_its_options_answer(site: Site, bank: FakeBank):
    headers, query = {"Idempotency-Key": "k", "content-type": "text/csv"}, "?"
    for line, column, option in (
        (4, "Ccy", "where=Ccy=EUR"), (5, "State", "where=state%3DNew"), (3, "id", "allow_copies=true"),
    ):  # fmt: skip
        refusal = await site.post(URL + query, DOUBTFUL.encode(), headers=headers)
        assert (refusal.status, refusal.json["line"], bank.submitted) == (400, line, [])
        assert f"column '{column}'" in refusal.json["detail"]
        query += f"&{option}"
    answer = (await site.post(URL + query, DOUBTFUL.encode(), headers=headers)).json
    assert answer["counts"] == {"committed": 2} and "Left out: 2" in answer["remarks"][0]
    assert (await site.get(f"{URL}{answer['id']}/")).json == answer
    assert (await site.post(URL + query, COLUMNS, headers={"Idempotency-Key": "j"})).json["field"] == "where"
