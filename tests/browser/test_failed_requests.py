"""After a failed request or a lost session, a page goes on, or says what to do."""

import pytest
from playwright.sync_api import expect

PROXYS_PAGE = "<main><input type=password></main>"


def test_a_proxys_sign_in_page_is_not_swapped_in(visit) -> None:
    page = visit().open_live_page("/accounts/21/")
    page.route("**/accounts/21/**", lambda route: route.fulfill(body=PROXYS_PAGE, content_type="text/html"))
    expect(page.locator("#signed-out")).to_be_visible()
    expect(page.locator("#live")).to_have_attribute("data-link", "signed-out")
    expect(page.locator("input[type=password]")).to_have_count(0)


@pytest.mark.parametrize("file", ["shell/toasts.js", "pages/cluster.js", "base/sentences.json"])
def test_a_page_says_that_a_file_did_not_load(visit, file: str) -> None:
    visitor = visit()
    page = visitor.page
    page.route(f"**/{file}", lambda route: route.abort(), times=1)
    page.goto("/")
    expect(page.locator("#failed")).to_be_visible()
    visitor.page_problems.clear()
    expect(visitor.open_live_page().locator("#failed")).to_be_hidden()
