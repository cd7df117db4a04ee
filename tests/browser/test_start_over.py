"""Starting over from the dialog of a reset, while another page is open."""

import pytest
from playwright.sync_api import expect

from consensus.supervisor.experiment_lock import claim
from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import auth_headers

pytestmark = [pytest.mark.alone, pytest.mark.timeout(400)]
WAIT_MS = 90_000


def test_the_added_cluster_is_dropped_and_open_pages_come_back(browser, tmp_path, axe):
    with running_bank(tmp_path / "bank", "--clusters", "2", "--nodes", "1", "--accounts", "20") as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/reset/")
        page.locator("body:has(#reset) #live[data-link=live]").wait_for()
        added = visitor.context.request.post("/api/clusters/", headers=auth_headers(visitor), timeout=WAIT_MS)
        assert added.status == 201
        map_page = visitor.context.new_page()
        map_page.goto("/shards/")
        third = map_page.get_by_role("button", name="Cluster 3", exact=True)
        expect(third).to_be_visible()

        expect(page.locator("#bank-now")).to_have_attribute("viewBox", "0 0 360 112")
        start_over = page.get_by_role("button", name="Start over")
        expect(start_over).to_be_hidden()
        page.get_by_role("checkbox", name="cluster 3").check()
        expect(page.get_by_role("button", name="Reset everything")).to_be_hidden()
        expect(page.locator("#dropping")).to_contain_text("History exports cannot continue")
        assert serious_violations(page, axe) == []
        experiment = claim(tmp_path / "bank", {"what": "benchmark", "title": "Run 7", "path": ""})
        start_over.click()
        expect(page.locator("#toasts")).to_contain_text("Run 7 uses the bank")
        experiment.release()
        start_over.click()
        expect(page.get_by_role("progressbar", name="Starting over")).to_be_visible()

        for each, name in ((page, "cluster"), (map_page, "shards")):
            expect(each.locator(f'body[data-clusters="1,2"][data-page="{name}"]')).to_be_visible(
                timeout=WAIT_MS
            )
        expect(map_page.get_by_role("button", name="Cluster 2", exact=True)).to_be_visible()
        expect(third).to_have_count(0)
        map_page.close()
        visitor.close()
    # The browser logs each connection that fails while the site restarts.
    assert [each for each in visitor.page_problems if each.startswith("script error")] == []
