"""Resizing a cluster on the map."""

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_steering import WAIT_MS, click

pytestmark = [pytest.mark.alone, pytest.mark.timeout(400)]


def test_a_new_cluster_takes_the_place_of_one_that_is_resized(browser, tmp_path, axe):
    with running_bank(tmp_path / "bank", "--clusters", "2", "--nodes", "1", "--accounts", "120") as url:
        visitor = Visitor(browser, url, viewport={"width": 1280, "height": 720})
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/shards/")
        menu = page.locator("#cluster-menu")
        click(page, "Cluster 1")
        menu.get_by_text("Resize it…").click()
        expect(menu.get_by_text("That cluster gets a new number")).to_be_visible()
        assert serious_violations(page, axe) == []
        click(menu, "Resize it")
        expect(page.get_by_text("60 moved")).to_be_visible(timeout=WAIT_MS)
        expect(page.get_by_role("button", name="Cluster 1", exact=True)).to_have_count(0, timeout=WAIT_MS)
        expect(page.get_by_role("button", name="Cluster 3", exact=True)).to_be_visible()
        visitor.close()
    assert visitor.page_problems == []
