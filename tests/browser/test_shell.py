"""The frame of every page: hold and step the view, keys, theme, drawer by address, reconnecting."""

from __future__ import annotations

import re
from collections.abc import Callable

from playwright.sync_api import Page, WebSocketRoute, expect

from tests.browser.conftest import Visitor
from tests.browser.test_transfer import fill

Visit = Callable[..., Visitor]


def send(page: Page, sender: str, receiver: str) -> None:
    fill(page, sender, receiver)
    page.get_by_role("button", name="Send transfer").click()
    page.locator("[data-result=committed]").wait_for()


def test_the_view_is_paused_stepped_and_resumed_by_buttons_and_keys(visit: Visit) -> None:
    page = visit().live()
    watermark = page.locator("[data-cluster='1'] [data-f=watermark]")
    send(page, "701", "702")
    expect(watermark).not_to_have_text("0")
    page.get_by_role("button", name="Pause", exact=True).click()
    held = page.get_by_text("View paused, bank running")
    expect(held).to_be_visible()
    before = watermark.inner_text()
    send(page, "703", "704")
    expect(page.locator("[data-live=new]")).not_to_have_text("+0 new")
    assert watermark.inner_text() == before
    where = page.locator("[data-live=where]")
    at = where.inner_text()
    page.get_by_role("button", name="One event forward").click()
    expect(where).not_to_have_text(at)
    page.get_by_role("button", name="One event back").click()
    expect(where).to_have_text(at)
    page.get_by_role("button", name="jump to live").click()
    expect(held).to_be_hidden()
    expect(watermark).not_to_have_text(before)
    check_keyboard_shortcuts(page)


def check_keyboard_shortcuts(page: Page) -> None:
    """The shortcuts work, except while the visitor types in a field."""
    page.locator("#main").focus()
    page.keyboard.press("Space")
    expect(page.get_by_text("View paused, bank running")).to_be_visible()
    page.keyboard.press("Space")
    expect(page.get_by_text("View paused, bank running")).to_be_hidden()
    page.keyboard.press("/")
    expect(page.get_by_label("From account")).to_be_focused()
    page.keyboard.press("g")
    page.keyboard.press("t")
    page.keyboard.press("?")
    expect(page.get_by_role("dialog")).to_be_hidden()
    # The address lets go of the moment that was held a little after the view does.
    expect(page).to_have_url(re.compile(r"://[^/]+/$"))
    page.locator("#main").focus()
    page.keyboard.press("?")
    expect(page.get_by_role("dialog")).to_be_visible()
    page.keyboard.press("Escape")
    page.keyboard.press("g")
    page.keyboard.press("t")
    expect(page).to_have_url(re.compile(r"/transactions/$"))
    page.locator("#live[data-link=live]").wait_for()
    page.keyboard.press("g")
    page.keyboard.press("h")
    expect(page).to_have_url(re.compile(r"/help/$"))


WINDOWS = ((1280, 720), (390, 844), (640, 360))
"""A small laptop, a phone, the laptop zoomed to 200 %."""
IN_VIEW = """(node) => {
  const card = document.querySelector(`[data-node='${node}']`);
  const cluster = card.closest("[data-cluster]").getBoundingClientRect();
  const panel = document.querySelector(`#node-${node}`).getBoundingClientRect();
  const frame = document.querySelector(".shell-top");
  const covered = getComputedStyle(frame).position === "sticky" ? frame.offsetHeight : 0;
  return cluster.top >= covered && cluster.bottom <= panel.top;
}"""
FRAME_SHARE = "document.querySelector('.shell-top').offsetHeight / innerHeight"


def test_a_drawer_opens_and_closes_and_leaves_the_picture_in_view(visit: Visit) -> None:
    page = visit().live()
    page.locator("[data-node='5']").click()
    expect(page.locator("#node-5")).to_be_visible()
    expect(page.locator("#node-5")).to_be_focused()
    expect(page).to_have_url(re.compile("#node-5$"))
    page.keyboard.press("Escape")
    expect(page.locator("#node-5")).to_be_hidden()
    expect(page.locator("[data-node='5']")).to_be_focused()
    page.goto("/#node-4")
    expect(page.locator("#node-4")).to_be_visible()
    for width, height in WINDOWS:
        page.set_viewport_size({"width": width, "height": height})
        for node in "29":
            page.locator(f"[data-node='{node}']").click()
            expect(page.locator(f"#node-{node}")).to_be_in_viewport(ratio=1)
            assert page.evaluate(IN_VIEW, node), (width, height, node)
    button = page.locator("#node-9").get_by_role("button", name="Fail")
    button.click()
    expect(page.locator("#node-9").get_by_role("button", name="Recover")).to_be_in_viewport()
    assert page.evaluate(IN_VIEW, "9"), "a notice of the fault moves nothing away"
    page.locator("#node-9").get_by_role("button", name="Recover").click()
    expect(page.locator("[data-node='9']")).to_have_attribute("data-state", "up")


def test_on_a_narrow_screen_a_button_names_the_page_and_opens_all_entries(visit: Visit) -> None:
    page = visit(width=390).live("/recordings/")
    assert page.evaluate(FRAME_SHARE) < 0.16
    page.get_by_role("button", name="You are on: Recordings").click()
    entries = page.get_by_role("navigation", name="Pages").get_by_role("link")
    for entry in entries.all():
        expect(entry).to_be_in_viewport(ratio=1)
    entries.get_by_text("Consensus").click()
    expect(page.locator("main h1")).to_have_text("Consensus of cluster 1")
    page.locator("#live[data-link=live]").wait_for()
    assert page.evaluate(FRAME_SHARE) < 0.16
    # A laptop that is zoomed to 200 %.
    page.set_viewport_size({"width": 640, "height": 450})
    page.get_by_role("button", name="You are on: Consensus").click()
    expect(entries.last).to_be_visible()


def test_the_theme_can_be_switched_and_stays(visit: Visit) -> None:
    page = visit(theme="dark").live("/help/")
    background = "getComputedStyle(document.body.parentElement).backgroundColor"
    dark = page.evaluate(background)
    page.get_by_role("button", name="Theme: system").click()
    light = page.evaluate(background)
    assert light != dark
    page.reload()
    assert page.evaluate(background) == light
    page.get_by_role("button", name="Theme: light").click()
    assert page.evaluate(background) == dark


def test_a_lost_connection_shows_and_is_taken_up_again(visit: Visit) -> None:
    visitor = visit()
    page = visitor.page
    routes: list[WebSocketRoute] = []
    refusing = False

    def relay(route: WebSocketRoute) -> None:
        if refusing:
            route.close(code=1013)
            return
        routes.append(route)
        route.connect_to_server()

    page.route_web_socket(re.compile("/ws/live/"), relay)
    visitor.live()
    missed = page.locator("[data-live=gaps]")
    expect(missed).to_be_hidden()
    routes[-1].send('{"type": "gap", "from": 1, "to": 1236}')
    expect(missed).to_have_text(re.compile(r"^not every step is shown \(1,2\d\d left out\)$"))
    missed.hover()
    expect(page.get_by_role("tooltip")).to_contain_text("The bank has lost nothing")
    page.locator("[data-checks]").get_by_text("copies").hover()
    expect(page.get_by_role("tooltip")).to_contain_text("the same slots have the same balances")
    refusing, before = True, len(routes)
    routes[-1].close(code=1001)
    expect(page.locator("#live")).to_have_attribute("data-link", "waiting")
    refusing = False
    expect(page.locator("#live")).to_have_attribute("data-link", "live")
    assert len(routes) == before + 1
