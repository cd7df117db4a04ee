"""What the statement on an account's page says of times, ids and legs."""

import re
from datetime import UTC, datetime, timedelta

import pytest

from consensus.client import Gap, Line, Statement
from tests.site.test_account_page import nodes, table_rows  # noqa: F401

pytestmark = pytest.mark.usefixtures("nodes")
NOON = datetime(2026, 5, 2, 12, tzinfo=UTC)


def day(number):
    return NOON.replace(day=number)


async def page_of(site, bank, statement):
    bank.statements = [statement]
    return (await site.get("/accounts/1/?until=2026-05-09")).text


def words_in(page, tag):
    html = re.search(rf"<{tag}>(.*?)</{tag}>", page, re.DOTALL)[1]
    return " ".join(re.sub(r"<[^>]*>", " ", html).split())


async def test_a_line_has_its_year_and_id_and_says_if_there_are_more_legs(site, bank):
    lines = [Line("b-7", NOON, 1, 5, 2, 12, legs=3), Line("a-1", NOON, 1, 5, 1, 11, legs=2)]
    page = await page_of(site, bank, Statement(1, lines, [], 10, 12, True, None, day(1)))
    assert words_in(page, "tbody") == (
        "2 2026-05-02 12:00:00 from 5 one of 3 legs b-7 +1 12 1 2026-05-02 12:00:00 from 5 a-1 +1 11"
    )
    assert re.search(r"History since <time[^>]*>2026-05-01 12:00:00<", page)


@pytest.mark.parametrize(
    ("apart_ms", "labels"),
    [
        (0, "2026-05-02 12:00:00"),
        (7, "2026-05-02 12:00:00.000 2026-05-02 12:00:00.007"),
        (1_007, "2026-05-02 12:00:00 2026-05-02 12:00:01"),
    ],
)
async def test_the_ends_of_the_time_axis_never_have_the_same_label(site, bank, apart_ms, labels):
    lines = [
        Line("a-2", NOON + timedelta(milliseconds=apart_ms), 1, 5, 2, 12),
        Line("a-1", NOON, 1, 5, 1, 11),
    ]
    assert (
        words_in(await page_of(site, bank, Statement(1, lines, [], 10, 12, True, None)), "figcaption")
        == labels
    )


async def test_balances_that_a_gap_hides_are_shown_with_their_own_times(site, bank):
    gap = Gap("retention", 2, 4, 5, False, "Gone.", day(1), day(20))
    page = await page_of(
        site, bank, Statement(1, [], [gap], 6, 8, False, None, None, False, day(1), False, day(20))
    )
    assert words_in(page, "tbody") == (
        "Balance on 2026-05-20 12:00:00 ; the period's closing balance is unknown 8 "
        "4–5 after 2026-05-01 12:00:00 before 2026-05-20 12:00:00 Gap. Gone. +2 8"
    )
    assert words_in(page, "tfoot") == "Balance on 2026-05-01 12:00:00 6"


async def test_a_period_before_a_reset_has_no_versions_amount_or_curve(site, bank):
    gap = Gap("restore", 0, 1, 0, False, "It was reset.", None, day(20))
    page = await page_of(
        site, bank, Statement(1, [], [gap], 6, 6, False, None, None, False, day(20), False, day(20))
    )
    assert table_rows(page)[0] == "before Gap. It was reset."
    assert "balance-chart" not in page and "Not complete" in page


async def test_a_benchmark_on_the_live_bank_warns_of_displacing_the_history(site):
    await site.sign_in()
    for bank in ("private", "shown"):
        plan = await site.form("/benchmarks/", {"hx-request": "true"}, bank=bank, look="1")
        assert ("paxos-bank history FILE" in plan.text) == (bank == "shown")
