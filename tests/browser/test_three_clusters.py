"""In the sandbox, two-phase commit with two participants is reached by clicks."""

from collections.abc import Callable

from playwright.sync_api import expect

from tests.browser.conftest import Visitor
from tests.browser.stage import choose, play_to_the_end, settled


def test_two_participants_vote_differently_and_then_alike(visit: Callable[..., Visitor]) -> None:
    page = visit().page
    page.goto("/lab/step/#bank=3x1&moves=pay+2+6-7+8&at=end")
    settled(page)
    choose(page, "[data-account='1']", "With 6, pay 3 each to 11")
    captions = " ".join(play_to_the_end(page))
    assert ("Cluster 2 votes no" in captions, "Cluster 3 votes yes" in captions) == (True, True)
    expect(page.locator("[data-request=B][data-outcome-shown=aborted]")).to_be_visible()
    choose(page, "[data-account='1']", "Pay 1 each to 6 and 11")
    play_to_the_end(page)
    expect(page.locator("[data-request=C][data-outcome-shown=committed]")).to_be_visible()
    expect(page.locator("[data-account='11'] .amount")).to_have_text("11")
