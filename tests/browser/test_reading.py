"""A form that sends a file says so when the answer takes longer than a second."""

from __future__ import annotations

import time
from collections.abc import Callable

from playwright.sync_api import Route, expect

from tests.browser.conftest import Visitor

Visit = Callable[..., Visitor]
CSV = b'Set Number,Transactions,Live Nodes\n1,"(1, 2, 1)",[n1]\n'


def test_a_file_that_takes_long_to_read(visit: Visit) -> None:
    page = visit().live("/testsets/")
    held: list[Route] = []

    def hold(route: Route) -> None:
        if route.request.method == "POST":
            held.append(route)
        else:
            route.continue_()

    page.route("**/testsets/", hold)
    file = page.locator("input[type=file]")
    file.set_input_files({"name": "mine.csv", "mimeType": "text/csv", "buffer": CSV})
    # Playwright looks at nothing while a navigation is pending, so the page says itself what it shows.
    shown: list[str] = []
    page.expose_function("shown", lambda words: shown.append(words))
    page.evaluate(
        """() => {
          const words = document.querySelector("[data-reading]");
          new MutationObserver(() => window.shown(words.innerText)).observe(words, { attributes: true });
        }"""
    )
    page.get_by_role("button", name="Upload").click(no_wait_after=True)
    until = time.monotonic() + 20
    while not shown and time.monotonic() < until:
        page.wait_for_timeout(50)
    assert "The site is reading the upload" in shown[0]
    held[0].continue_()
    expect(page.get_by_role("heading", name="mine.csv")).to_be_visible()
