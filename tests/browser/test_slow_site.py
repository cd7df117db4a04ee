"""When the site responds slowly, the page shows a notice, and its layout does not shift."""

import re
import time
from collections.abc import Callable

import pytest
from playwright.sync_api import Route, WebSocketRoute, expect

from tests.browser.conftest import Visitor
from tests.browser.menu import choose
from tests.browser.stage import fill_transfer_form, start_transfer, step_to
from tests.waiting import until_blocking

type Visit = Callable[..., Visitor]
PENDING_TEXT = "The site is working on it…"
PANEL_TOPS_JS = """[...document.querySelectorAll("main, main .panel")].slice(0, 6).map(
  (one) => Math.round(one.getBoundingClientRect().y))"""
"""Returns the y coordinates of the page's main element and of its first five panels."""


def test_slow_request_shows_a_pending_notice(visit: Visit) -> None:
    page = visit().open_live_page()
    pending_notice = page.locator("[data-pending]")
    delayed_requests: list[Route] = []
    page.route(
        re.compile(r"/transactions/$"),
        lambda route: delayed_requests.append(route) if route.request.method == "POST" else route.continue_(),
    )
    fill_transfer_form(page, "2201", "2202")
    page.get_by_role("button", name="Send a transfer").click()
    expect(pending_notice).to_have_text(PENDING_TEXT)
    delayed_requests[0].continue_()
    expect(pending_notice).to_be_hidden()
    # A 204 response leaves the current page in place, so the test can inspect the notice.
    page.route(re.compile("/help/"), lambda route: route.fulfill(status=204))
    choose(page, "Help")
    expect(pending_notice).to_have_text(PENDING_TEXT)


@pytest.mark.parametrize(("path", "width"), [("/", 1280), ("/", 390), ("/lab/", 1280)])
def test_layout_does_not_shift_when_the_scripts_arrive(visit: Visit, path: str, width: int) -> None:
    page = visit(width=width).page
    delayed_requests: list[Route] = []
    page.route(re.compile("/js/main.js"), lambda route: delayed_requests.append(route))
    page.goto(path, wait_until="commit")
    page.locator("#toasts").wait_for(state="attached")
    # Wait for the font, because its arrival shifts the text slightly, regardless of the scripts.
    page.evaluate("document.fonts.load(`1em ${getComputedStyle(document.body).fontFamily}`).then(() => {})")
    while not delayed_requests:
        page.wait_for_timeout(50)
    tops_before_scripts = page.evaluate(PANEL_TOPS_JS)
    delayed_requests[0].continue_()
    page.locator("#live[data-link=live]").wait_for()
    expect(page.locator("[data-checks-chip]")).to_be_visible()
    assert page.evaluate(PANEL_TOPS_JS) == tops_before_scripts


@pytest.mark.parametrize("script", ["main.js", "pages/cluster.js"])
def test_click_before_the_scripts_arrive_takes_effect_once_they_have(visit: Visit, script: str) -> None:
    page = visit().page
    delayed_requests: list[Route] = []
    page.route(re.compile(f"/js/{script}"), lambda route: delayed_requests.append(route))
    page.goto("/", wait_until="commit")
    button = page.get_by_role("button", name="Messages")
    button.click()
    while not delayed_requests:
        page.wait_for_timeout(50)
    delayed_requests[0].continue_()
    expect(button).to_have_attribute("aria-pressed", "true")


def test_transfer_sent_before_the_scripts_arrive_is_played(visit: Visit) -> None:
    page = visit().page
    delayed_requests: list[Route] = []
    page.route(re.compile("/js/pages/cluster.js"), lambda route: delayed_requests.append(route))
    page.goto("/")
    start_transfer(page, "2311", "2312")
    while not delayed_requests:
        page.wait_for_timeout(50)
    delayed_requests[0].continue_()
    step_to(page, "reply")
    expect(page.locator("[data-account='2311'] .amount")).to_have_text("10 → 9")


def test_click_before_the_first_data_acts_on_that_data(visit: Visit) -> None:
    # A fake clock stays in its context. These options keep that context from other tests.
    page = visit(timezone_id="Etc/GMT").page
    page.clock.install()
    page.clock.pause_at(time.time() + 60)  # so the page does not give up waiting
    sockets: list[WebSocketRoute] = []
    page.route_web_socket(re.compile("/ws/live/"), lambda socket: sockets.append(socket))
    commands: list[str] = []

    def answer_command(route: Route) -> None:
        commands.append(route.request.url)
        route.fulfill(status=204)

    page.route(re.compile(r"/nodes/\d+/"), answer_command)
    page.goto("/")
    while not sockets:
        page.wait_for_timeout(50)
    page.get_by_role("button", name="Kill the leader").dispatch_event("click")
    sockets[0].connect_to_server()

    def has_sent_command() -> bool:
        page.clock.run_for(1)
        return bool(commands)

    until_blocking(has_sent_command, "the page acts on the click")
    assert [url.split("/")[-2] for url in commands] == ["kill"]
