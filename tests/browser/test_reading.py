"""An upload form shows a progress notice when the response takes longer than a second."""

import time
from collections.abc import Callable

from playwright.sync_api import Route, expect

from tests.browser.conftest import Visitor

type Visit = Callable[..., Visitor]
CSV = b'Set Number,Transactions,Live Nodes\n1,"(1, 2, 1)",[n1]\n'


def test_slow_upload_shows_a_progress_notice(visit: Visit) -> None:
    page = visit().open_live_page("/testsets/")
    delayed_posts: list[Route] = []

    def delay_post(route: Route) -> None:
        if route.request.method == "POST":
            delayed_posts.append(route)
        else:
            route.continue_()

    page.route("**/testsets/", delay_post)
    file_input = page.get_by_label("File", exact=True)
    file_input.set_input_files({"name": "mine.csv", "mimeType": "text/csv", "buffer": CSV})
    # Playwright cannot inspect a page while a navigation is pending, so the page reports the notice's text
    # through a callback.
    notice_texts: list[str] = []
    page.expose_function("shown", lambda text: notice_texts.append(text))
    page.evaluate(
        """() => {
          const words = document.querySelector("[data-reading]");
          new MutationObserver(() => window.shown(words.innerText)).observe(words, { attributes: true });
        }"""
    )
    page.get_by_role("button", name="Upload").click(no_wait_after=True)
    deadline = time.monotonic() + 20
    while not notice_texts and time.monotonic() < deadline:
        page.wait_for_timeout(50)
    assert "The site is reading the upload" in notice_texts[0]
    delayed_posts[0].continue_()
    expect(page.get_by_role("heading", name="mine.csv")).to_be_visible()
