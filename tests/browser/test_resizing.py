"""Resizing a cluster on the map."""

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_steering import WAIT_MS, click, expect_caption

pytestmark = [pytest.mark.alone, pytest.mark.timeout(400)]


def open_fold_in_place(summary):
    """A second click must meet the summary again, and not a button that cannot be undone."""
    closed = summary.bounding_box()
    for _ in range(3):
        summary.click()
        assert summary.bounding_box() == pytest.approx(closed, abs=1)


def test_a_new_cluster_takes_the_place_of_one_that_is_resized(browser, tmp_path, axe):
    with running_bank(tmp_path / "bank", "--clusters", "2", "--nodes", "1", "--accounts", "120") as url:
        visitor = Visitor(browser, url, viewport={"width": 1280, "height": 850})
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/shards/")
        menu = page.locator("#cluster-menu")
        click(page, "Cluster 1")
        open_fold_in_place(menu.get_by_text("Resize it…"))
        expect(menu.get_by_text("That cluster gets a new number")).to_be_visible()
        assert serious_violations(page, axe) == []
        click(menu, "Resize it")
        expect_caption(page, "Resizing cluster 1")
        expect(page.get_by_text("60 moved")).to_be_visible(timeout=WAIT_MS)
        expect(page.get_by_role("button", name="Cluster 1", exact=True)).to_have_count(0, timeout=WAIT_MS)
        expect(page.get_by_role("button", name="Cluster 3", exact=True)).to_be_visible()
        visitor.close()
    assert visitor.page_problems == []
