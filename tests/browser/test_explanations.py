"""Where a page says more than it draws: cells without words, balances that were not recorded, the course."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.bank import ROOT
from tests.browser.stage import settled, start_transfer, step_to
from tests.browser.test_after_faults import heal_and_wait
from tests.browser.test_consensus import api_get, api_post
from tests.browser.test_frame import CLIPBOARD_PERMISSIONS, read_clipboard
from tests.browser.test_sandbox import Visit, opened

pytestmark = pytest.mark.controls


def test_a_blank_cell_explains_itself_to_the_pointer_and_the_keyboard(visit: Visit) -> None:
    page = opened(visit, "#bank=1x3&moves=pay+1+1-2+5&at=1")
    tip = page.locator(".stage-tip")
    page.locator("[data-slot='1'] .cell").first.hover()
    expect(tip).to_contain_text(re.compile("At n1, .*housekeeping"))
    page.locator("[data-caption]").hover()
    expect(tip).to_have_count(0)
    page.locator("[data-slot='3']").press("Enter")
    expect(tip).to_contain_text("no node has accepted")


def test_what_if_takes_the_last_known_balance_of_a_cluster_without_a_majority(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    balance = api_get(visitor, "/api/accounts/8643/")["balance"]
    for node in (7, 8):
        api_post(visitor, f"/api/nodes/{node}/fail/")
    start_transfer(page, "2643", "8643")
    step_to(page, "reply")
    page.get_by_role("button", name="What if?").click()
    settled(page)
    expect(page.get_by_text("Account 8643 has its last known balance.")).to_be_visible()
    expect(page.locator("[data-account='8643'] .amount")).to_have_text(str(balance))
    heal_and_wait(visitor)


def test_the_course_leads_to_the_judge_and_the_phases(visit: Visit) -> None:
    page = visit(permissions=CLIPBOARD_PERMISSIONS).page
    page.route("**/manual/**", lambda route: route.fulfill(body="<h1>Manual</h1>", content_type="text/html"))
    panel = page.get_by_role("region", name="Test your own bank")
    for name, path in (("Connect your bank", "howto/judge"), ("The nine phases", "phases")):
        page.goto("/testsets/")
        panel.get_by_role("button", name="Copy").click()
        assert read_clipboard(page).startswith("paxos-bank judge")
        panel.get_by_role("link", name=name).click()
        expect(page).to_have_url(re.compile(f"/manual/{path}.html$"))
        assert (ROOT / "docs" / f"{path}.md").exists()
