"""Checks of every page, in the light and the dark theme, on wide and narrow screens.

A page must be accessible, log no error, request nothing from another origin, and cut off no content.
"""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import problems_by_layout, serious_violations
from tests.browser.conftest import Visitor
from tests.sweeps import sweep

type Visit = Callable[..., Visitor]
PATH_BY_PAGE = {
    "cluster": "/",
    "figures": "/?view=figures",
    "transactions": "/transactions/",
    "shards": "/shards/",
    "redistributions": "/redistributions/",
    "benchmarks": "/benchmarks/",
    "testsets": "/testsets/",
    "help": "/help/",
    "api": "/api/docs/",
    "reset": "/reset/",
    "lab": "/lab/",
    "scenarios": "/lab/scenarios/",
    "verify": "/lab/verify/",
    "people": "/people/",
    "scenario": "/lab/scenarios/first-transfer/",
    "account": "/accounts/1/",
    "partitions": "/partitions/",
    "by-hand": "/shards/by-hand/",
    "recordings": "/recordings/",
}

DUPLICATE_IDS_JS = (
    "[...document.querySelectorAll('[id]')].map(({ id }) => id).filter((id, i, all) => all.indexOf(id) < i)"
)
"""Lists the ids that occur more than once on a page. Labels and links would reach only the first element."""


@pytest.mark.parametrize("name", sweep(PATH_BY_PAGE, list(PATH_BY_PAGE)[::3], pytest.mark.controls))
def test_page_has_unique_ids_fits_the_screen_and_is_accessible(visit: Visit, axe: str, name: str) -> None:
    page = visit().open_live_page(PATH_BY_PAGE[name])
    expect(page.locator("main h1")).to_have_count(1)
    if name == "figures":
        page.locator("[data-chart=latency] canvas").wait_for()
    assert page.evaluate(DUPLICATE_IDS_JS) == []
    assert problems_by_layout(page, axe) == {}
    if name == "cluster":
        page.goto("/#node-1")
        expect(page.locator("#node-1")).to_be_visible()
        assert page.evaluate(DUPLICATE_IDS_JS) == []
        assert problems_by_layout(page, axe, "#node-1") == {}


def test_sign_in_page_is_accessible(browser: object, site: str, axe: str) -> None:
    visitor = Visitor(browser, site)  # type: ignore[arg-type]
    visitor.page.goto("/sign-in/")
    expect(visitor.page.get_by_label("Token")).to_be_visible()
    assert serious_violations(visitor.page, axe) == []
    assert visitor.page_problems == []
    visitor.close()


def test_unknown_url_shows_a_404_page_that_links_to_the_cluster(visit: Visit) -> None:
    visitor = visit()
    response = visitor.page.goto("/nothing/here/")
    assert response is not None and response.status == 404
    expect(visitor.page.get_by_role("heading", level=1)).to_be_visible()
    visitor.page.get_by_role("link", name="To the stage").click()
    expect(visitor.page.locator("#stage")).to_be_visible()
    # The browser itself logs the 404 response as an error.
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "404" not in fault]


def test_messages_are_drawn_as_dots_or_as_rates_under_reduced_motion(visit: Visit) -> None:
    page = visit().open_live_page()
    rate, dots = page.locator(".link .rate").first, page.locator(".link .dots").first
    expect(rate).to_be_visible()
    expect(dots).to_be_hidden()  # ``visit`` asks for reduced motion by default
    page.emulate_media(reduced_motion="no-preference")
    expect(dots).to_be_visible()
    expect(rate).to_be_hidden()
