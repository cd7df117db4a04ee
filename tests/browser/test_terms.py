"""The tooltip that defines a term."""

from collections.abc import Callable

from playwright.sync_api import Page, expect

from tests.browser.conftest import Visitor

type Visit = Callable[..., Visitor]

SCROLL_BY = """(pixels) => new Promise((resolve) => {
  addEventListener("scroll", resolve, { once: true, capture: true });
  document.querySelector("[data-layer=figures]").scrollBy(0, -pixels);
})"""
"""Scrolls the page, and returns after the page's own listeners have run."""


def distance_to_tooltip(page: Page, term_selector: str) -> float:
    term = page.locator(term_selector).bounding_box()
    tooltip = page.get_by_role("tooltip").bounding_box()
    assert term and tooltip
    return tooltip["y"] - term["y"]


def test_tooltip_stays_with_its_term_until_the_visitor_leaves_it(visit: Visit) -> None:
    page = visit(width=390).open_live_page("/?view=figures")
    tooltip = page.get_by_role("tooltip")
    described = page.locator("[aria-describedby=term-tip]")
    page.get_by_text("Each node's role").click()
    first_term, second_term = (page.locator("#nodes .term[tabindex]:visible").nth(index) for index in (0, 1))

    page.locator("[data-chart=latency] canvas").wait_for()
    first_term.focus()
    first_term.evaluate("term => term.scrollIntoView({ block: 'center' })")
    distance = distance_to_tooltip(page, ".term:focus")
    page.evaluate(SCROLL_BY, 40)
    expect(tooltip).to_be_visible()
    expect(first_term).to_have_attribute("aria-describedby", "term-tip")
    assert distance_to_tooltip(page, ".term:focus") == distance

    # The pointer takes the tooltip over, and the first term's loss of focus does not close it.
    second_term.hover()
    expect(second_term).to_have_attribute("aria-describedby", "term-tip")
    expect(described).to_have_count(1)
    first_term.blur()
    expect(tooltip).to_be_visible()

    # Live updates remove terms, and a removed element gets no "pointerout".
    second_term.evaluate("term => term.remove()")
    page.mouse.move(1, 1)
    expect(tooltip).to_be_hidden()
    expect(described).to_have_count(0)
