"""The pages with the most script stay within the budget, also after a visit to all their views."""

import re

from playwright.sync_api import Page, expect

from tests.browser.stage import back_to_live, beats, moment_url, open_view, start_transfer
from tests.browser.test_consensus import api_post, force_election
from tests.browser.test_recordings import wait_for_replay

SCRIPT_BYTES_MAX = 200_000


def sent_bytes(page: Page, *including: str) -> int:
    """What the site sends for the scripts that the page has loaded, with no cache in between."""
    entries = "performance.getEntriesByType('resource')"
    for name in including:
        page.wait_for_function(f"(end) => {entries}.some(({{ name }}) => name.endsWith(end))", arg=name)
    urls = {url for url in page.evaluate(f"{entries}.map(({{ name }}) => name)") if url.endswith(".js")}
    return sum(int(page.request.get(url).headers["content-length"]) for url in urls)


def open_shared_views(page: Page) -> None:
    for view in ("Messages", "Log", "Figures", "Events"):
        open_view(page, view)
        if view == "Figures":
            expect(page.locator(".uplot").first).to_be_visible()
    page.locator("[data-kind='paxos.leader']").get_by_role("button", name="Why?").first.click()
    expect(page.get_by_role("dialog")).to_be_visible()
    page.keyboard.press("Escape")


def test_the_live_stage_and_its_recording(visit) -> None:
    visitor = visit()
    force_election(visitor, 3)
    page = visitor.open_live_page("/")
    start_transfer(page, "818", "3818")
    assert "reply" in list(beats(page))
    back_to_live(page)
    open_shared_views(page)
    assert sent_bytes(page, "/beats.js", "/drawings.js", "/causes.js") <= SCRIPT_BYTES_MAX

    page.goto(re.sub(r"/\?recording=([^&]+)&", r"/recordings/\1/?", moment_url(page)))
    wait_for_replay(page)
    open_shared_views(page)
    open_view(page, "Map")
    open_view(page, "Transfers")
    row = page.locator("[data-recorded-rows] tr").filter(has_text="3818")
    row.get_by_role("link", name=re.compile("^Steps of")).click()
    row.get_by_role("button", name="Play").click()
    loaded = ("/beats.js", "/drawings.js", "/causes.js", "/map.js", "/waterfall.js")
    assert sent_bytes(page, *loaded) <= SCRIPT_BYTES_MAX


def test_the_page_of_a_transaction(visit) -> None:
    visitor = visit()
    transaction = api_post(visitor, "/api/transactions/", sender=819, receiver=3819, amount=1)
    page = visitor.open_live_page(f"/transactions/{transaction['id']}/")
    open_view(page, "Messages")
    assert sent_bytes(page, "/waterfall.js", "/drawings.js") <= SCRIPT_BYTES_MAX


def test_a_route_of_the_rest_api(visit) -> None:
    page = visit().open_live_page("/api/docs/?route=post_transactions")
    assert sent_bytes(page, "/apidocs.js") <= SCRIPT_BYTES_MAX


def test_the_sandbox_loads_neither_the_time_bar_nor_the_causes(visit) -> None:
    page, requested = visit().page, []
    page.on("request", lambda request: requested.append(request.url))
    page.goto("/lab/step/#story=one-round&at=1")
    page.locator("[data-choices]").wait_for()
    page.get_by_role("button", name="Save as slides").click()
    assert sent_bytes(page, "/slides.js", "/image.js") <= SCRIPT_BYTES_MAX
    assert not [url for url in requested if url.endswith(("/why.js", "/timebar.js", "/experiments.js"))]
