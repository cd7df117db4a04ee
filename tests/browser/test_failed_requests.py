"""After a failed request or a lost session, a page goes on, or says what to do."""

import pytest
from playwright.sync_api import expect

from tests.browser.stage import settled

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


def test_the_sandbox_goes_on_after_a_failed_request_and_names_a_lost_session(visit) -> None:
    visitor = visit()
    page = visitor.page
    page.goto("/lab/step/#one=3&moves=prepare+1+X")
    settled(page)
    page.route(lambda url: "first=" in url and "ahead" not in url, lambda route: route.abort(), times=1)
    page.locator("[data-pick=offer][data-id='1-2 Prepare 1']").click()
    expect(page.locator("#toasts")).to_contain_text("cannot be reached")
    settled(page)
    expect(page.get_by_role("button", name="One beat forward")).to_be_enabled()

    visitor.context.clear_cookies()
    page.locator("[data-pick=offer][data-id='1-3 Prepare 1']").click()
    expect(page.locator("#toasts")).to_contain_text("signed out")
    visitor.page_problems[:] = [each for each in visitor.page_problems if "ERR_FAILED" not in each]
