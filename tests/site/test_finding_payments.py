"""A payment is found again by its reference, its key or its id, over REST and on the pages."""

import asyncio
import csv
import json
import re
from unittest.mock import Mock
from urllib.parse import quote

import pytest
from django.conf import settings
from django.db import OperationalError, connection

from bankweb.ledger.models import Batch, Kept, Referenced, ReferencedLeg
from bankweb.ledger.paying import keys, resolver, sending
from bankweb.ledger.storage import references
from bankweb.store import read
from consensus.protocol.types import KEPT_PREFIX
from tests.site.fakes import Site, restore_to, until
from tests.site.restart import drain_store, kill_site
from tests.site.test_people import create_user, fast_password_hasher, sign_in_with_password
from tests.site.test_personal_tokens import create_token

__all__ = ["fast_password_hasher"]
URL = "/api/transactions/"
TRANSFER = {"sender": 1, "receiver": 2, "amount": 1}
ORDER = {**TRANSFER, "reference": "order 17"}
COLUMNS = {"senders": [5], "receivers": [6], "amounts": [1]}
KEY = {"Idempotency-Key": "k"}
MANUAL = (settings.BASE_DIR / "docs/howto/rest.md").read_text("utf-8")


async def search(site, reference="order 17", more=""):
    return (await site.get(f"{URL}?reference={quote(reference)}{more}")).json["results"]


async def rows_of_page(site, text):
    return re.findall(r'class="line-id muted"\s+title="([^"]+)"', (await page(site, text)))


async def page(site, text):
    return (await site.get(f"/transactions/?q={quote(text)}")).text


@pytest.mark.parametrize("reference", ["x" * 141, "a\n", "\x00", "\x85", "a\u202eb", "\u2069", 17])
async def test_a_bad_reference_is_named(site, bank, reference):
    bad = {**TRANSFER, "reference": reference}
    assert (await site.post(URL, bad)).json["field"] == "reference"
    assert (await site.post(f"{URL}batch/", [ORDER, bad])).json["field"] == "items[1].reference"
    assert not bank.submitted


@pytest.mark.parametrize(
    ("legs", "shown"),
    [
        ([[1, -5], [2, 4], [3, 1]], "1 2 gets 4 3 gets 1 5"),
        ([[3, 5], [1, -2], [2, -3]], "1 pays 2 2 pays 3 3 5"),
        ([[1, -5], *([each, 1] for each in range(2, 7))], "1 2 gets 1 3 gets 1 4 gets 1 and 2 more 5"),
    ],
)
async def test_the_list_says_who_pays_whom_in_a_transaction_of_several_legs(site, legs, shown):
    await site.post(URL, {"legs": legs, "reference": "payout"})
    cells = re.search(r'<td class="payer">.*?(?=<td class="verdict">)', await page(site, "payout"), re.DOTALL)
    assert re.sub("<[^>]+>", " ", cells[0]).split() == shown.split()


async def test_an_empty_reference_is_none(site):
    bodies = [TRANSFER, {**TRANSFER, "reference": ""}, {**TRANSFER, "reference": None}]
    assert len({(await site.post(URL, body, headers=KEY)).body for body in bodies}) == 1
    assert (await site.post(URL, ORDER, headers=KEY)).status == 422
    assert (await site.get(f"{URL}?reference=")).status == 400


async def test_a_reference_outlives_the_other_rows_and_is_searched_with_filters(site):
    single = (await site.post(URL, ORDER)).json
    items = [{**ORDER, "sender": 11}, TRANSFER, {**ORDER, "amount": 99}]
    paid, plain, aborted = (await site.post(f"{URL}batch/", {"items": items})).json["results"]
    assert [each["reference"] for each in (single, paid, plain)] == ["order 17", "order 17", None]
    await Kept.objects.all().adelete()
    await Batch.objects.all().adelete()
    found = await search(site)
    assert [(row["id"], row["outcome"], row["sender"]) for row in found] == [
        (aborted["id"], "aborted", 1), (paid["id"], "committed", 11), (single["id"], "committed", 1),
    ]  # fmt: skip
    assert (await site.get(f"{URL}{paid['id']}/")).json == found[1]
    assert await search(site, more="&outcome=committed&account=1") == found[2:]
    assert await search(site, more=f"&account={ORDER['receiver']}") == found, "the payee finds them too"
    first_page = (await site.get(f"{URL}?reference=order+17&limit=2")).json
    assert first_page["results"] + (await site.get(first_page["next"])).json["results"] == found
    assert await search(site, "order") == []


async def test_only_the_newest_references_are_kept(site, settings):
    settings.KEPT_REFERENCES_MAX = 3
    await site.post(f"{URL}batch/", [{**TRANSFER, "reference": f"r{n}"} for n in range(4)])
    await site.post(URL, ORDER)
    assert [row.reference async for row in Referenced.objects.order_by("pk")] == ["r2", "r3", "order 17"]
    assert await ReferencedLeg.objects.acount() == 6


@pytest.mark.parametrize(
    ("outcome", "account"), [("", 11), ("committed", 11), ("aborted", 0), ("aborted", 1), ("", 1), ("", 0)]
)
async def test_a_search_costs_the_same_however_many_share_the_reference(site, outcome, account):
    def steps_of_the_database():
        steps = []
        connection.ensure_connection()
        connection.connection.set_progress_handler(lambda: steps.append(1), 1)
        try:
            assert len(references.page("order 17", outcome, account, 2**62, 1)) == 1
        finally:
            connection.connection.set_progress_handler(None, 1)
        return len(steps)

    await site.post(f"{URL}batch/", [{**ORDER, "sender": 11}, {**ORDER, "amount": 99}])
    await drain_store()
    among_few = await read(steps_of_the_database)
    await site.post(f"{URL}batch/", [ORDER, {**ORDER, "sender": 2, "receiver": 1}] * 100)
    await drain_store()
    assert await read(steps_of_the_database) < 2 * among_few


@pytest.mark.parametrize("headers", [KEY, {}], ids=["key", "no key"])
async def test_a_site_killed_after_paying_has_the_reference_and_learns_the_outcome(
    site, bank, monkeypatch, headers
):
    async def crash(*_):
        raise RuntimeError("the process was killed here")

    with monkeypatch.context() as patch:
        patch.setattr(sending, "_conclude", crash)
        await site.post(URL, ORDER, headers=headers)
    await kill_site()
    assert (await site.get("/api/accounts/2/statement/")).json["results"][0]["reference"] == "order 17"
    assert [row["outcome"] for row in await search(site)] == ["unknown"]
    monkeypatch.setattr(keys, "STILL_RUNNING_S", -60.0)
    monkeypatch.setattr(resolver, "FIRST_WAIT_S", 0.0)
    await resolver.resolve_inherited()
    await until(lambda: not resolver.outcome_resolver())
    assert [row["outcome"] for row in await search(site)] == ["committed"]


@pytest.mark.parametrize("headers", [KEY, {}], ids=["key", "no key"])
@pytest.mark.parametrize(("path", "body"), [("", ORDER), ("batch/", [ORDER])])
async def test_what_was_never_submitted_leaves_no_reference(site, monkeypatch, headers, path, body):
    monkeypatch.setattr("bankweb.ledger.storage.unstored.BYTES_MAX", -1)
    assert (await site.post(URL + path, body, headers=headers)).status == 503
    await drain_store()
    assert await search(site) == []


@pytest.mark.parametrize(("path", "body"), [("", ORDER), ("batch/", [ORDER])])
async def test_looking_does_not_disturb_a_payment_on_its_way(site, bank, database, path, body):
    bank.gate, bank.resolve = asyncio.Event(), None
    request = asyncio.create_task(site.post(URL + path, body, headers=KEY))
    await until(lambda: bank.submitted)
    [row] = await search(site)
    assert (await site.get(f"{URL}{row['id']}/")).json["outcome"] == "unknown"
    assert (await site.get(f"{URL}by-key/?key=k")).json["retry"] == "same_key"
    database.fail("locked")
    bank.gate.set()
    await request
    database.heal()
    assert [row["outcome"] for row in await search(site, more="&outcome=committed")] == ["committed"]


@pytest.mark.parametrize("reference", ['=1+1;@x, "<b>"', "a;=b", "-1", " =x", "plain text"])
async def test_both_statements_show_a_reference_escaped(site, workers, reference):
    from consensus.files.downloads import csv_text

    await site.post(URL, TRANSFER)
    await site.post(URL, {**TRANSFER, "reference": reference})
    [[_, escaped]] = csv.reader([csv_text([("", reference)])])
    for account in (1, 2):
        lines = (await site.get(f"/api/accounts/{account}/statement/")).json["results"]
        assert [line["reference"] for line in lines] == [reference, None]
        table = csv.DictReader((await site.get(f"/api/accounts/{account}/statement.csv")).text.splitlines())
        assert [row["reference"] for row in table] == [escaped, "", ""]


async def test_pages_escape_a_reference_or_say_that_it_is_missing(site, workers, monkeypatch):
    from tests.site.populated import populate

    await populate(site, workers)
    paid = (await site.post(URL, {**TRANSFER, "reference": "<b>bold</b>"})).json
    for path in ("/transactions/", f"/transactions/{paid['id']}/", "/accounts/2/"):
        text = (await site.get(path)).text
        assert "&lt;b&gt;bold" in text and "<b>bold" not in text, path
    assert "References are missing" not in text
    monkeypatch.setattr("bankweb.ledger.storage.references.of_lines", Mock(side_effect=OperationalError))
    assert "References are missing" in (await site.get("/accounts/2/")).text


@pytest.mark.parametrize(("path", "body"), [("", ORDER), ("batch/", [ORDER, TRANSFER])])
async def test_a_key_answers_like_a_repeat_and_sends_nothing(site, bank, workers, path, body):
    bank.incarnation = 1
    first = await site.post(URL + path, body, headers={"Idempotency-Key": "a+b/1"})
    bank.submitted.clear()
    await Kept.objects.all().adelete()
    await Referenced.objects.all().adelete()
    for key in ("a+b/1", '"a+b/1"'):
        assert (await site.get(f"{URL}by-key/?key={quote(key)}")).json == first.json
    restore_to(bank, workers)
    repeat = await site.post(URL + path, body, headers={"Idempotency-Key": "a+b/1"})
    assert (await site.get(f"{URL}by-key/?key=a%2Bb/1")).json == repeat.json
    assert "undone" in repeat.text and not bank.submitted


async def test_a_key_finds_an_outcome_that_was_unknown(site, bank):
    bank.verdicts = ["unknown"]
    await site.post(URL, TRANSFER, headers=KEY)
    assert (await site.get(f"{URL}by-key/?key=k")).json["outcome"] == "committed"


async def test_a_key_without_an_answer_is_not_reported_missing(site, bank, monkeypatch):
    bank.gate = asyncio.Event()
    request = asyncio.create_task(site.post(URL, TRANSFER, headers=KEY))
    await until(lambda: bank.submitted)
    at_work = await site.get(f"{URL}by-key/?key=k")
    await kill_site()
    request.cancel()
    monkeypatch.setattr(keys, "STILL_RUNNING_S", -60.0)
    abandoned = await site.get(f"{URL}by-key/?key=k")
    bank.gate.set()
    assert [(each.status, each.json["retry"]) for each in (at_work, abandoned)] == [
        (409, "same_key"), (503, "same_key"),
    ]  # fmt: skip


async def test_keys_are_apart_by_user_and_kind(site, bank):
    bank.verdicts = ["commit", "refused:no_majority"]
    single = (await site.post(URL, TRANSFER, headers=KEY)).json
    bulk = (await site.post(f"{URL}bulk/", COLUMNS, headers=KEY)).json
    assert (await site.get(f"{URL}by-key/?key=k&kind=bulk")).json == bulk
    assert len(bank.submitted) == 2, "it is not continued"
    assert await rows_of_page(site, "k") == [single["id"]] and "a bulk request" in await page(site, "k")
    await create_user(site, "ann", "operator")
    browser, _ = await sign_in_with_password(site, "ann")
    token = await create_token(browser)
    for query in ("key=k", "key=k&kind=bulk"):
        missing = await Site(site.application).get(f"{URL}by-key/?{query}", token=token)
        assert missing.status == 404 and "does not mean unpaid" in missing.json["detail"]
    assert "No stored transaction" in (await browser.get("/transactions/?q=k", token=None)).text
    for query in ("", "key=", "key=%7F", "key=k&kind=x"):
        assert (await site.get(f"{URL}by-key/?{query}")).status == 400


async def test_the_line_of_a_bulk_leads_to_its_request(site):
    bulk = (await site.post(f"{URL}bulk/", COLUMNS, headers=KEY)).json["id"]
    [line] = (await site.get("/api/accounts/6/statement/")).json["results"]
    lookup = await site.get(f"{URL}{line['id']}/")
    assert (line["bulk"], lookup.status, lookup.json["bulk"]) == (bulk, 404, bulk)
    assert (await site.get(f"/transactions/{line['id']}/")).headers["location"].endswith(f"/{bulk}/")
    assert "a bulk request" in await page(site, line["id"])
    assert "bulk" not in (await site.get(f"{URL}{line['id']}0/")).json


async def test_an_item_of_a_batch_has_its_legs_and_clusters(site):
    [item] = (await site.post(f"{URL}batch/", [{**TRANSFER, "receiver": 60}])).json["results"]
    found = (await site.get(f"{URL}{item['id']}/")).json
    assert (found["legs"], [side["cluster"] for side in found["sides"]]) == ([[1, -1], [60, 1]], [1, 2])


async def test_one_field_finds_accounts_ids_references_and_keys(site):
    of_account = (await site.post(URL, {**TRANSFER, "receiver": 17})).json["id"]
    numbered = (await site.post(URL, {**TRANSFER, "reference": "17"})).json["id"]
    [item] = [each["id"] for each in (await site.post(f"{URL}batch/", [ORDER], headers=KEY)).json["results"]]
    assert await rows_of_page(site, "17") == [numbered, of_account]
    assert await rows_of_page(site, '"17"') == [numbered]
    for text in ("order 17", "k", item):
        assert await rows_of_page(site, text) == [item], text
    for text in ("9" * 200, "x" * 201, "\x00", "²"):
        assert "No stored transaction" in await page(site, text) or "errors" in await page(site, text)


@pytest.mark.parametrize(("path", "body"), [("batch/", [TRANSFER]), ("bulk/", COLUMNS)])
async def test_an_empty_table_does_not_deny_what_was_sent_otherwise(site, path, body):
    assert "No transfer has been sent singly" in await page(site, "")
    await site.post(URL + path, body, headers=KEY)
    text = await page(site, "")
    assert "No transfer" not in text and 'type="search"' in text


async def test_the_manual_shows_a_batch_that_paid_nothing(site, bank):
    shown = json.loads(re.search(r"```json\n(.*)", MANUAL)[1])
    bank.verdicts = ["refused:no_majority"]
    answer = await site.post(f"{URL}batch/", [TRANSFER], headers=KEY)
    assert (answer.status, answer.json["retry"]) == (200, shown["retry"])
    assert shown["results"][0].items() <= answer.json["results"][0].items()


async def test_the_manual_names_the_error_of_a_batch_with_an_unknown_account(site, bank):
    answer = await site.post(f"{URL}batch/", [TRANSFER, {**TRANSFER, "receiver": 10**6}])
    assert (answer.status, bank.submitted) == (400, []) and f"`{answer.json['field']}`" in MANUAL


async def test_the_manuals_search_leaves_out_the_same_reference_of_others(site):
    own, _ = [(await site.post(URL, {**ORDER, "sender": sender})).json["id"] for sender in (21, 22)]
    recipe = re.search(r"`(/api/transactions/\?reference=.*?)`", MANUAL)[1]
    assert [row["id"] for row in (await site.get(recipe)).json["results"]] == [own]


async def test_a_search_has_the_limit_of_a_reference(site):
    assert await search(site, "x" * 140) == []
    for text in ("%00", "x" * 141):
        assert "140 characters" in (await site.get(f"{URL}?reference={text}")).json["detail"]


async def test_the_search_for_an_account_leads_to_its_statement(site):
    await site.post(URL, TRANSFER)
    await site.post(f"{URL}batch/", [{**TRANSFER, "receiver": 32}])
    for query, account in (("q=32", 32), ("q=+32+", 32), ("account=32", 32), ("q=1", 1)):
        text = (await site.get(f"/transactions/?{query}")).text
        assert f'href="/accounts/{account}/">The statement' in text, query


async def test_the_page_finds_a_reference_by_its_beginning_in_any_case_and_rest_does_not(site):
    sent = ("Miete März", "MIETE MÄRZ", "Miete Mai", "Miete März", "Mehl")
    ids = [(await site.post(URL, {**TRANSFER, "reference": each})).json["id"] for each in sent]
    for text, found in {
        "miete märz": (3, 1, 0),
        "MIE": (3, 2, 1, 0),
        '"Miete März"': (3, 0),
        "%": (),
    }.items():
        assert await rows_of_page(site, text) == [ids[index] for index in found], text
    assert "that begin with" in await page(site, "mie") and "that begin with" not in await page(site, "Mehl")
    assert await search(site, "miete märz") == await search(site, "Miete") == []
    await site.post(f"{URL}batch/", [{**TRANSFER, "reference": f"Miete {n}"} for n in range(47)])
    assert "only the first" not in await page(site, "mie"), "there are exactly 50"
    await site.post(URL, {**TRANSFER, "reference": "Miete Juni"})
    assert "only the first 50 references" in await page(site, "mie")


async def test_the_page_finds_an_id_by_the_end_that_it_shows(site):
    single = (await site.post(URL, TRANSFER)).json["id"]
    items = [row["id"] for row in (await site.post(f"{URL}batch/", [ORDER, TRANSFER])).json["results"]]
    await drain_store()
    for tx in (single, *items):
        assert await rows_of_page(site, f"…{tx[-11:]}") == await rows_of_page(site, tx[-11:].upper()) == [tx]
        assert (await site.get(f"{URL}{tx[-11:]}/")).status >= 400


async def test_spaces_around_a_search_count_if_a_reference_has_them(site):
    padded = (await site.post(URL, {**TRANSFER, "reference": " pad "})).json["id"]
    order = (await site.post(URL, ORDER)).json["id"]
    assert await rows_of_page(site, " pad ") == [padded]
    assert await rows_of_page(site, " order 17 ") == await rows_of_page(site, f"{order} ") == [order]
    assert "must match exactly" in await page(site, "pad")


async def test_a_bulk_request_is_listed_in_words_and_found_by_its_id(site):
    bulk = (await site.post(f"{URL}bulk/", COLUMNS, headers=KEY)).json["id"]
    text = await page(site, bulk)
    assert f'{bulk}/">a bulk request' in text
    assert "Sent over REST" in text and "1 transfer ·" in text


async def test_a_file_is_told_that_its_references_are_not_stored(site):
    file, headers = b"id,from,to,amount,Reference\n7,1,2,1,order 17\n", KEY | {"Content-Type": "text/csv"}
    [remark] = (await site.post(f"{URL}bulk/", file, headers=headers)).json["remarks"]
    assert "no references" in remark and "'Reference'" in remark


@pytest.mark.parametrize("is_traced", [True, False])
async def test_only_what_is_traced_offers_to_play(site, bank, is_traced):
    if is_traced:
        bank.session = KEPT_PREFIX + bytes(12)
    await (site.post(URL, ORDER) if is_traced else site.post(f"{URL}batch/", [ORDER]))
    [row] = await search(site)
    assert ("Play<" in await page(site, "order 17")) == is_traced
    text = (await site.get(row["url"])).text
    assert ("Waiting for the nodes" in text, "nothing to replay" in text) == (is_traced, not is_traced)


async def test_a_refusal_blames_only_the_payers_cluster(site, bank):
    bank.verdicts = ["refused:unavailable"]
    answer = await site.post(URL, {**TRANSFER, "receiver": 60})
    assert answer.status == 503 and answer.json["detail"].startswith("cluster 1 refused")
