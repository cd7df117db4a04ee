"""Accounts are opened on their page, and the map gives each a dot."""

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_get, api_post

pytestmark = pytest.mark.controls


def test_a_double_click_opens_once_and_an_open_map_grows(browser, tmp_path, axe):
    with running_bank(tmp_path / "bank", "--nodes", "1", "--accounts", "3") as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/accounts/1/")
        expect(page.get_by_label("How many")).to_be_hidden()
        page.locator("#opening summary").click()
        page.get_by_label("How many").fill("30")
        page.get_by_role("button", name="Open new accounts").dblclick()
        expect(page.get_by_role("heading", level=1)).to_have_text("Statement of account 4")
        assert api_get(visitor, "/api/accounts/count/") == {"count": 33}
        assert serious_violations(page, axe) == []

        expect(visitor.open_live_page("/?view=events").get_by_text("30 accounts were opened")).to_be_visible()

        page = visitor.open_live_page("/shards/")
        expect(page.get_by_label("Map of 33 accounts")).to_be_visible()
        api_post(visitor, "/api/accounts/", count=7)
        expect(page.get_by_label("Map of 40 accounts")).to_be_visible(timeout=20_000)
        visitor.close()
