"""The REST routes of statements. ``test_end_to_end.py`` compares them with a real bank's."""

import csv
import re
import threading
from datetime import UTC, date, datetime

import pytest

from consensus.client import Gap, HistoryError, Line, ReadError, ReadValues, Statement
from consensus.client.statements.statement import Request, time_of
from tests.site.fakes import FakeBank, Site

URL, CSV = "/api/accounts/1/statement/", "/api/accounts/1/statement.csv"
NOON, CURSOR = datetime(2027, 1, 2, 12, tzinfo=UTC), "1_1_3_0_0_9"
NEWER = Statement(
    1, [Line("a-2", NOON, -3, 2, 6, 8)], [Gap("lost", 2, 4, 5, False, "gone")], 9, 8, False, CURSOR
)
OLDER = Statement(
    1, [Line("a-1", NOON, 4, None, 3, 9)], [Gap("upgrade", -5, 1, 2, True, "old")], 5, 9, False, None
)


async def test_a_page_has_its_lines_gaps_and_the_address_of_the_next(site: Site, bank: FakeBank) -> None:
    bank.statements = [NEWER, OLDER]
    page = (await site.get(f"{URL}?since=2027-01-01&until=2027-01-02T13:00%2B01:00&limit=1")).json
    assert page["results"] == [
        {"id": "a-2", "time": "2027-01-02T12:00:00Z", "amount": -3, "partner": 2, "version": 6, "balance": 8}
        | {"legs": None, "reference": None, "bulk": None}
    ]
    assert (page["gaps"][0]["cause"], page["opening_balance"], page["complete"]) == ("lost", 9, False)
    assert (await site.get(page["next"])).json["next"] is None
    assert bank.statement_requests[1] == Request.checked(1, date(2027, 1, 1), NOON, 1, CURSOR)


@pytest.mark.parametrize(
    "query",
    ["since=yesterday", "since=", "until=2027-02-30", "until=2026-01-01&since=2027-01-01", "cursor=7"],
)
async def test_a_bad_parameter_is_named(site: Site, query: str) -> None:
    for url in (URL, CSV):
        answer = await site.get(f"{url}?{query}")
        assert (answer.status, answer.json["field"]) == (400, query.partition("=")[0])


async def test_a_failure_has_its_status_and_reason(site: Site, bank: FakeBank) -> None:
    down = ReadError("down", ReadValues("refused", "no_majority", 1, 0, {}, 0, 1.0))
    for url in (URL, CSV):
        bank.statements = [down, HistoryError("later", "busy"), HistoryError("anew", "reset")]
        answers = [(await site.get(url)).json for _ in range(3)]
        assert [(each["status"], each["reason"]) for each in answers] == [
            (503, "no_majority"),
            (503, "busy"),
            (409, "reset"),
        ]
        assert (await site.get(url.replace("/1/", "/61/"))).json["field"] == "account"


async def test_only_a_download_for_spreadsheets_has_a_byte_order_mark(site: Site, bank: FakeBank) -> None:
    bank.statements = [NEWER, OLDER] * 2
    plain, marked = [(await site.get(CSV + query)).text for query in ("", "?bom=true")]
    assert plain.startswith("kind,") and marked == f"\ufeff{plain}"


async def test_the_download_has_all_pages_with_their_gaps(site: Site, bank: FakeBank) -> None:
    bank.statements = [NEWER, OLDER]
    assert (await site.get(CSV)).text.splitlines() == [
        "kind,time,id,amount,partner,version,balance,cause,detail,reference",
        "transfer,2027-01-02T12:00:00.000+00:00,a-2,-3,2,6,8,,,",
        "gap,,,2,,5,,lost,gone,",
        "transfer,2027-01-02T12:00:00.000+00:00,a-1,4,,3,9,,,",
        "brought_forward,,,-5,,2,,upgrade,old,",
        "opening,,,,,,5,,,",
    ]


def test_the_library_has_the_fields_of_the_schema() -> None:
    from bankweb.ledger import schemas

    pairs = ((Statement, schemas.Statement), (Line, schemas.StatementLine), (Gap, schemas.StatementGap))
    for sent, documented in pairs:
        assert set(sent.__struct_fields__) == set(documented.__struct_fields__)


async def test_without_the_database_a_statement_says_that_references_are_missing(
    site: Site, bank: FakeBank, database
) -> None:
    bank.statements = [OLDER] * 4
    assert (await site.get(URL)).json["references_missing"] is False
    assert "references-missing" not in (await site.get(CSV)).headers
    database.fail("gone")
    page, table = (await site.get(URL)).json, await site.get(CSV)
    assert (page["references_missing"], page["results"][0]["id"]) == (True, "a-1")
    assert table.headers["references-missing"] == "true" and "a-1" in table.text


async def test_a_download_outlasts_a_database_that_fails_halfway(
    site: Site, bank: FakeBank, database
) -> None:
    bank.statements = [NEWER, OLDER]
    database.fail("gone", use=2)
    table = await site.get(CSV)
    assert "references-missing" not in table.headers and "a-1" in table.text
    assert table.text.splitlines()[-1].startswith("opening,,,,,,5,,References are missing")


async def test_a_statement_does_not_wait_for_a_database_that_hangs(
    site: Site, bank: FakeBank, monkeypatch
) -> None:
    is_back = threading.Event()
    monkeypatch.setattr("bankweb.ledger.storage.references.of_lines", lambda _: is_back.wait(20))
    monkeypatch.setattr("bankweb.ledger.lookup.statements.REFERENCES_WAIT_S", 0.01)
    bank.statements = [OLDER]
    page = await site.get(URL)
    is_back.set()
    assert page.json["references_missing"] is True


async def test_the_download_reads_a_page_at_a_time_and_shows_a_failure(
    site: Site, bank: FakeBank, rf
) -> None:
    from bankweb.ledger.lookup.statements import AccountStatementCsv
    from bankweb.rest.problems import Problem

    bank.statements = [NEWER, HistoryError("anew", "reset")]
    pieces = aiter(await AccountStatementCsv().get(rf.get(CSV), 1))
    assert b"a-2" in await anext(pieces) and len(bank.statements) == 1
    assert await anext(pieces) == b"error,,,,,,,,The older lines are missing: anew,\n"
    with pytest.raises(Problem):
        await anext(pieces)


@pytest.mark.parametrize(
    ("query", "meant"),
    [
        ("until=2027-01-03-05:00", "2027-01-04T05:00Z"),
        ("since=2027-01-03-05:00", "2027-01-03T05:00Z"),
        ("since=2027-01-03%2B05:30", "2027-01-02T18:30Z"),
        ("until=20270103-05", "2027-01-04T05:00Z"),
        ("until=2027-01-03Z", "2027-01-04T00:00Z"),
        ("until=2027-01-03 05:00", "2027-01-03T05:00Z"),
        ("until=20270103 0500", "2027-01-03T05:00Z"),
        ("until=2027-01-03T12:00-05:00", "2027-01-03T17:00Z"),
        ("since=2027-01-03T12:00:00.123+00:00", "2027-01-03T12:00:00.123Z"),
        ("since=2027-01-03+12:00+0100", "2027-01-03T11:00Z"),
        ("since=2027-01-03+12:00:00++01", "2027-01-03T11:00Z"),
    ],
)
async def test_a_zone_may_follow_a_day_and_may_have_lost_its_plus(site: Site, bank: FakeBank, query, meant):
    assert (await site.get(f"{URL}?{query.replace(' ', '%20')}")).status == 200
    [request] = bank.statement_requests
    assert time_of(request.since_ms or request.until_ms) == datetime.fromisoformat(meant)


CUT_OFF = Statement(1, [], [Gap("unreachable", 4, 1, 3, True, "silent")], 9, 9, False, None)
DOWN = ReadError("down", ReadValues("refused", "no_majority", 1, 0, {}, 0, 1.0))


async def test_a_download_fails_if_a_gap_comes_from_the_accounts_own_cluster(site: Site, bank: FakeBank, rf):
    from bankweb.ledger.lookup.statements import AccountStatementCsv
    from bankweb.rest.problems import Problem

    bank.statements = [CUT_OFF, DOWN]
    assert (await site.get(CSV)).status == 503
    bank.statements = [NEWER, CUT_OFF, DOWN]
    pieces = aiter(await AccountStatementCsv().get(rf.get(CSV), 1))
    assert b"a-2" in await anext(pieces) and (await anext(pieces)).startswith(b"error,")
    with pytest.raises(Problem):
        await anext(pieces)


@pytest.mark.parametrize(("again", "has"), [(OLDER, ",a-1,"), (CUT_OFF, ",unreachable,")])
async def test_a_download_goes_on_while_the_own_cluster_answers(site: Site, bank: FakeBank, again, has):
    bank.statements = [NEWER, CUT_OFF, NEWER, again]
    *_, last = rows = (await site.get(CSV)).text.splitlines()
    assert has in rows[3] and last.startswith("opening,")


async def test_the_times_of_gaps_balances_and_the_history_are_in_both_forms(site: Site, bank: FakeBank):
    days = [NOON.replace(day=day) for day in (11, 12, 13, 14, 15)]
    gap = Gap("retention", 2, 4, 5, False, "Gone.", days[0], days[1])
    page = Statement(1, [], [gap], 6, 8, False, None, days[2], False, days[3], False, days[4])
    bank.statements = [page, page]
    body = (await site.get(URL)).json
    times = [body["gaps"][0]["after"], body["gaps"][0]["before"]]
    times += [body[name] for name in ("history_begins", "opening_time", "closing_time")]
    assert list(map(datetime.fromisoformat, times)) == days
    assert (body["opening_known"], body["closing_known"]) == (False, False)
    in_gap, opening = csv.DictReader((await site.get(CSV)).text.splitlines())
    assert re.findall(r"2027-01-(\d\d)", in_gap["detail"]) == ["11", "12"]
    assert datetime.fromisoformat(opening["time"]) == days[3]
    assert re.findall(r"2027-01-(\d\d)", opening["detail"]) == ["14", "15", "13"]
