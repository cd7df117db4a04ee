"""Draining a cluster into another, and retiring it, on the map."""

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_post, current_leader
from tests.browser.test_resizing import open_fold_in_place
from tests.browser.test_steering import WAIT_MS, click, expect_caption

pytestmark = [pytest.mark.alone, pytest.mark.timeout(400)]


def test_a_cluster_is_drained_into_another_and_retired(browser, tmp_path, axe):
    with running_bank(tmp_path / "bank", "--clusters", "3", "--nodes", "1", "--accounts", "120") as url:
        visitor = Visitor(browser, url, viewport={"width": 1280, "height": 720}, reduced_motion="reduce")
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/shards/")
        menu = page.locator("#cluster-menu")
        click(page, "Cluster 1")
        menu.get_by_label("Where its accounts go").select_option("3")
        click(menu, "Drain")
        expect_caption(page, "Cluster 1 is drained")
        click(page, "Cluster 1")
        open_fold_in_place(menu.get_by_text("Retire it…"))
        menu.get_by_label("Its heir").select_option("3")
        assert serious_violations(page, axe) == []
        click(menu, "Retire it")
        expect(page.get_by_text("Cluster 1 is retired into cluster 3.")).to_be_visible(timeout=WAIT_MS)
        expect(page.get_by_role("button", name="Cluster 1", exact=True)).to_have_count(0, timeout=WAIT_MS)
        page.reload()
        expect(page.get_by_role("button", name="Cluster 2", exact=True)).to_be_visible(timeout=WAIT_MS)
        visitor.close()
    assert visitor.page_problems == []


def test_a_retirement_says_which_node_it_waits_for_and_when_it_is_over(browser, tmp_path):
    with running_bank(tmp_path / "bank", "--clusters", "2", "--accounts", "40") as url:
        visitor = Visitor(browser, url, reduced_motion="reduce")
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/shards/")
        menu = page.locator("#cluster-menu")
        click(page, "Cluster 1")
        click(menu, "Drain")
        expect_caption(page, "Cluster 1 is drained")
        follower = max({4, 5, 6} - {current_leader(visitor, 2)})
        api_post(visitor, f"/api/nodes/{follower}/kill/")
        click(page, "Cluster 1")
        menu.get_by_text("Retire it…").click()
        click(menu, "Retire it")
        expect_caption(page, "Cluster 1 is retiring. That ends by itself")
        expect_caption(page, f"node {follower}")
        visitor.heal()
        expect_caption(page, "Cluster 1 is retired into cluster 2.")
        visitor.close()
    assert visitor.page_problems == []
