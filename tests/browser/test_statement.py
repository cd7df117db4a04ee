"""The controls of the statement on an account's page."""

import csv
import re
from datetime import UTC, datetime, timedelta

import pytest
from playwright.sync_api import expect

from tests.browser.bank import running_bank, write_long_timeout_config
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_post, auth_headers

pytestmark = pytest.mark.controls
SINGLES = 60


def test_a_statement_is_paged_narrowed_and_downloaded(browser, tmp_path):
    options = write_long_timeout_config(tmp_path / "nodes.yaml", accounts=30, balance=100)
    with running_bank(tmp_path / "bank", *options) as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        first_day = datetime.now(UTC).date()
        for _ in range(SINGLES):
            api_post(visitor, "/api/transactions/", sender=1, receiver=2, amount=1)
        bulk = {"senders": [1, 1], "receivers": [3, 4], "amounts": [2, 3]}
        headers = auth_headers(visitor) | {"Idempotency-Key": "two"}
        assert visitor.context.request.post("/api/transactions/bulk/", headers=headers, data=bulk).ok
        page = visitor.open_live_page("/accounts/1/")
        statement = page.get_by_role("region", name="Its transfers")
        statement.get_by_text("2 transfers").click()
        expect(statement.get_by_role("listitem")).to_have_count(2)
        statement.get_by_role("listitem").get_by_role("link", name="4", exact=True).click()
        expect(page).to_have_url(re.compile("/accounts/4/$"))
        page.go_back()

        with page.expect_download() as download:
            page.get_by_role("link", name="Download as CSV").click()
        assert download.value.path().read_bytes().startswith(b"\xef\xbb\xbfkind,")
        with download.value.path().open(encoding="utf-8-sig") as file:
            assert sum(int(row["amount"] or 0) for row in csv.DictReader(file)) == -SINGLES - 5
        page.get_by_role("link", name="Older").click()
        expect(statement.get_by_role("row", name="Opening balance")).to_contain_text("100")
        page.get_by_role("link", name="Newest").click()
        expect(statement.get_by_text("2 transfers")).to_be_visible()

        later = (first_day + timedelta(days=2)).isoformat()
        page.get_by_label("First day").fill(later)
        page.get_by_label("Last day").fill(later)
        page.get_by_role("button", name="Show this period").click()
        expect(statement).to_contain_text("None in this period")
        page.get_by_role("link", name="Single transfers").click()
        expect(page).to_have_url(re.compile(r"/transactions/\?account=1$"))
        assert visitor.page_problems == []

        for node in (1, 2, 3):
            api_post(visitor, f"/api/nodes/{node}/kill/")
        page.goto("/accounts/1/")
        page.get_by_role("link", name="See the nodes").click()
        expect(page.locator("body")).to_have_attribute("data-page", "cluster")
        visitor.close()
