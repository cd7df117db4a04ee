"""A site that answers slowly: the page says so, and nothing on it moves away under a click."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Route, expect

from tests.browser.conftest import Visitor
from tests.browser.test_transfer import fill

Visit = Callable[..., Visitor]
WORDS = "The site is working on it…"
TOPS = """[...document.querySelectorAll("main, main .panel")].slice(0, 6).map(
  (one) => Math.round(one.getBoundingClientRect().y))"""
"""Where the page's main part and its first panels begin."""


def test_a_click_that_takes_long_is_acknowledged(visit: Visit) -> None:
    page = visit().live("/transactions/")
    pending = page.locator("[data-pending]")
    waiting: list[Route] = []
    page.route(
        re.compile(r"/transactions/$"),
        lambda route: waiting.append(route) if route.request.method == "POST" else route.continue_(),
    )
    fill(page, "2201", "2202")
    page.get_by_role("button", name="Send transfer").click()
    expect(pending).to_have_text(WORDS)
    waiting[0].continue_()
    expect(page.locator("[data-result=committed]")).to_be_visible()
    expect(pending).to_be_hidden()
    # An answer without a page leaves this one as it is, so that it can be looked at.
    page.route(re.compile("/help/"), lambda route: route.fulfill(status=204))
    page.get_by_role("link", name="Help").click()
    expect(pending).to_have_text(WORDS)


@pytest.mark.parametrize(("path", "width"), [("/", 1280), ("/", 390), ("/lab/", 1280)])
def test_nothing_moves_when_the_scripts_arrive(visit: Visit, path: str, width: int) -> None:
    page = visit(width=width).page
    waiting: list[Route] = []
    page.route(re.compile("/js/shell.js"), lambda route: waiting.append(route))
    page.goto(path, wait_until="commit")
    page.locator("footer").wait_for()
    # Text moves a little when the font arrives, whatever the scripts do.
    page.evaluate("document.fonts.load(`1em ${getComputedStyle(document.body).fontFamily}`).then(() => {})")
    while not waiting:
        page.wait_for_timeout(50)
    before = page.evaluate(TOPS)
    waiting[0].continue_()
    page.locator("#live[data-link=live]").wait_for()
    expect(page.locator("[data-checks] > li").first).to_be_visible(timeout=30_000)
    assert page.evaluate(TOPS) == before


def test_the_first_page_leads_to_answers_and_to_any_account(visit: Visit) -> None:
    page = visit().live("/")
    for question in (
        "Why did a transfer abort?",
        "Why did an account move?",
        "Why does one node show a different balance?",
        "Why does the bank go on when a leader dies?",
    ):
        page.get_by_role("link", name=question).click()
        expect(page.get_by_text(question.removesuffix("?")).first).to_be_in_viewport()
        page.go_back()
    page.get_by_label("Look at account").fill("2007")
    page.get_by_role("button", name="Open").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Account 2007")
