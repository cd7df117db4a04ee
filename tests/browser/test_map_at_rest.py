"""What the map shows after a redistribution, beside ambient traffic."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.map import expect_dots
from tests.browser.test_consensus import api_get

pytestmark = [pytest.mark.alone, pytest.mark.timeout(400)]
WAIT_MS = 180_000
"""The first plan of an installation compiles the planner."""


@pytest.fixture
def visitor(browser: Browser, tmp_path: Path) -> Iterator[Visitor]:
    options = ("--nodes", "1", "--accounts", "900", "--balance", "1000", "--ambient")
    with running_bank(tmp_path / "bank", *options) as url:
        visitor = Visitor(browser, url, viewport={"width": 1280, "height": 720}, reduced_motion="reduce")
        visitor.sign_in_without_page()
        yield visitor
        visitor.close()
    assert visitor.page_problems == []


def share_at_rest(page: Page) -> float:
    figure = page.locator("[data-figure=share]")
    expect(figure).to_have_attribute("data-of", "last_traffic")
    expect(figure).to_contain_text(re.compile("trial transfers.*sent"))
    return float(figure.locator("strong").inner_text().split()[0])


def test_shards_keeps_the_result_of_one_click_until_it_is_undone(visitor: Visitor) -> None:
    page = visitor.open_live_page("/shards/")
    picture, caption = page.locator(".map-picture"), page.locator("[data-caption]")
    expect(page.locator("[data-figure=share]")).to_contain_text("ambient")
    page.get_by_role("button", name="Redistribute").click()
    expect(picture).to_have_attribute("data-state", "result", timeout=WAIT_MS)
    plan_url, (run,) = page.url, api_get(visitor, "/api/redistributions/")["results"]
    before, after = (run[name]["cross_shard_pct"] for name in ("before", "observed"))
    assert before > 55 > 20 > after

    for arrive in (page.get_by_role("link", name="Shards", exact=True).click, page.reload):
        arrive()
        assert share_at_rest(page) == pytest.approx(after, abs=0.52), "only rounding may differ"
        expect(picture).to_have_attribute("data-layout", "homes")
        expect(caption).not_to_contain_text("Redistribute")
    expect_dots(page, api_get(visitor, "/api/shard-map/")["cells"])

    page.get_by_role("switch", name="Ambient traffic").click()
    expect(page.locator("[data-ambient]")).to_have_text("off")

    page.goto(plan_url)
    page.get_by_role("button", name="Undo moves").click()
    expect(caption).to_contain_text("went back", timeout=WAIT_MS)
    page.get_by_role("button", name="Live map").click()
    assert share_at_rest(page) == pytest.approx(before, abs=3)
    expect(caption).to_contain_text("Redistribute")

    page.goto(plan_url)
    expect(caption).to_contain_text("Accounts have moved since")
    expect(page.locator("[data-live=mode]")).not_to_have_text("LIVE")
    expect(page.get_by_role("button", name="Undo moves")).to_be_hidden()
