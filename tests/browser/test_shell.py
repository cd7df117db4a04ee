"""Features that all pages share: pausing and stepping, shortcuts, themes, node drawers, reconnecting."""

import re
from collections.abc import Callable

from playwright.sync_api import Page, WebSocketRoute, expect

from tests.browser.conftest import Visitor
from tests.browser.menu import choose
from tests.browser.stage import back_to_live, read_position, send_transfer
from tests.browser.test_consensus import api_post

type Visit = Callable[..., Visitor]


def test_view_is_paused_stepped_and_resumed_by_buttons_and_keys(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    watermark = page.locator("[data-node-row='1'] [data-f=watermark]")
    send_transfer(page, "701", "702")
    expect(watermark).not_to_have_text("0")
    page.get_by_role("button", name="Rewind").click()
    paused_notice = page.locator("#stage[data-held]")
    expect(paused_notice).to_be_visible()
    paused_watermark = watermark.inner_text()
    api_post(visitor, "/api/transactions/", sender=703, receiver=704, amount=1)
    expect(page.locator("[data-live=new]")).not_to_have_text("+0 new")
    assert watermark.inner_text() == paused_watermark
    position = page.locator("[data-live=where]")
    paused_position = read_position(page)
    page.get_by_role("button", name="One event forward").click()
    read_position(page, other_than=paused_position)
    page.get_by_role("button", name="One event back").click()
    expect(position).to_have_text(paused_position)
    back_to_live(page)
    expect(paused_notice).to_be_hidden()
    expect(watermark).not_to_have_text(paused_watermark)
    check_keyboard_shortcuts(page)


def check_keyboard_shortcuts(page: Page) -> None:
    """The shortcuts work, except while the visitor types in a field."""
    page.locator("#main").focus()
    page.keyboard.press("Space")
    expect(page.locator("#stage[data-held]")).to_be_visible()
    page.keyboard.press("Space")
    expect(page.locator("#stage[data-held]")).to_be_hidden()
    # "/" focuses the transfer form. There, "g t" (go to Transactions) and "?" (list shortcuts) do nothing.
    page.keyboard.press("/")
    expect(page.get_by_label("From account")).to_be_focused()
    page.keyboard.press("g")
    page.keyboard.press("t")
    page.keyboard.press("?")
    expect(page.get_by_role("dialog")).to_be_hidden()
    # The paused moment is removed from the URL shortly after the view resumes.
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


VIEWPORT_SIZES = ((1280, 720), (390, 844), (640, 360))
"""Width and height of a small laptop, a phone, and that laptop zoomed to 200 %."""
TOP_BAR_FRACTION_JS = "document.querySelector('.shell-top').offsetHeight / innerHeight"
"""The fraction of the window's height that the top bar occupies."""


def test_node_drawer_opens_and_closes_beside_its_node(visit: Visit) -> None:
    page = visit().open_live_page()
    page.locator("[data-node='5']").click()
    expect(page.locator("#node-5")).to_be_visible()
    expect(page.locator("#node-5")).to_be_focused()
    expect(page).to_have_url(re.compile("#node-5$"))
    page.keyboard.press("Escape")
    expect(page.locator("#node-5")).to_be_hidden()
    expect(page.locator("[data-node='5']")).to_be_focused()
    page.goto("/#node-4")
    expect(page.locator("#node-4")).to_be_visible()
    page.keyboard.press("Escape")
    for width, height in VIEWPORT_SIZES:
        page.set_viewport_size({"width": width, "height": height})
        for node in ("2", "9"):
            page.locator(f"[data-node='{node}']").click()
            expect(page.locator(f"#node-{node}")).to_be_in_viewport(ratio=1)
            page.keyboard.press("Escape")


def test_narrow_screen_names_the_current_page_and_has_all_pages_in_the_menu(visit: Visit) -> None:
    page = visit(width=390).open_live_page("/recordings/")
    assert page.evaluate(TOP_BAR_FRACTION_JS) < 0.16
    expect(page.locator(".subnav [aria-current=page]")).to_have_text("Recordings")
    page.get_by_role("button", name="Menu").click()
    navigation_links = page.get_by_role("navigation", name="All pages").get_by_role("link")
    for link in navigation_links.all():
        expect(link).to_be_in_viewport(ratio=1)
    navigation_links.get_by_text("Transactions").click()
    expect(page.locator(".subnav [aria-current=page]")).to_have_text("Transactions")
    page.locator("#live[data-link=live]").wait_for()
    assert page.evaluate(TOP_BAR_FRACTION_JS) < 0.16
    # A laptop that is zoomed to 200 %.
    page.set_viewport_size({"width": 640, "height": 450})
    page.get_by_role("button", name="Menu").click()
    expect(navigation_links.last).to_be_visible()


def test_theme_can_be_switched_and_survives_a_reload(visit: Visit) -> None:
    page = visit(theme="dark").open_live_page("/help/")
    background_js = "getComputedStyle(document.body.parentElement).backgroundColor"
    dark_background = page.evaluate(background_js)
    choose(page, "Theme: system")
    light_background = page.evaluate(background_js)
    assert light_background != dark_background
    page.reload()
    assert page.evaluate(background_js) == light_background
    choose(page, "Theme: light")
    assert page.evaluate(background_js) == dark_background


def test_page_reports_missed_events_and_reconnects_after_a_disconnect(visit: Visit) -> None:
    visitor = visit()
    page = visitor.page
    routes: list[WebSocketRoute] = []
    is_refusing = False

    def relay(route: WebSocketRoute) -> None:
        if is_refusing:
            route.close(code=1013)  # "try again later"
            return
        routes.append(route)
        route.connect_to_server()

    page.route_web_socket(re.compile("/ws/live/"), relay)
    visitor.open_live_page()
    gap_notice = page.locator("[data-live=gaps]")
    page.get_by_role("button", name="spot checks hold").click()
    expect(page.locator("[data-checks] > li")).to_have_count(4)
    expect(gap_notice).to_be_hidden()
    routes[-1].send('{"type": "gap", "from": 1, "to": 1236}')
    expect(gap_notice).to_be_visible()
    expect(gap_notice).to_have_text(re.compile(r"^1,2\d\d events"))
    is_refusing, connection_count = True, len(routes)
    routes[-1].close(code=1001)  # "going away"
    expect(page.locator("#live")).to_have_attribute("data-link", "waiting")
    is_refusing = False
    expect(page.locator("#live")).to_have_attribute("data-link", "live")
    assert len(routes) == connection_count + 1


BAR_JS = """() => {
  const bar = document.querySelector(".bar");
  const seen = [...bar.querySelectorAll("*")].filter((element) => element.checkVisibility());
  return {
    controls: seen.filter((element) => element.matches("a, button")).length,
    words: bar.innerText.match(/[a-z]{3,}/gi).length,
    smallest: Math.min(...seen.map((element) => parseFloat(getComputedStyle(element).fontSize))),
  };
}"""


def test_bar_is_small_and_gives_way_to_a_presentation(visit: Visit) -> None:
    page = visit().open_live_page("/help/")
    expect(page.locator("[data-checks-chip]")).to_be_visible()
    bar = page.evaluate(BAR_JS)
    assert page.locator(".bar").evaluate("(bar) => bar.offsetHeight") == 48
    assert bar["controls"] <= 9 and bar["words"] <= 12 and bar["smallest"] >= 13, bar
    choose(page, "Present")
    expect(page.locator(".bar")).to_be_hidden()
    page.keyboard.press("Escape")
    expect(page.locator(".bar")).to_be_visible()
    page.keyboard.press("p")
    expect(page.locator(".bar")).to_be_hidden()
    page.keyboard.press("p")
    expect(page.locator(".bar")).to_be_visible()


SHOW_CHECKS_JS = """async (checks) => {
  const { showChecks } = await import("bank/shell/checks.js");
  showChecks({ isConnected: true, view: { nodes: {}, clusters: {}, checks } });
  const chip = document.querySelector("[data-checks-chip]");
  return [chip.dataset.state, chip.textContent];
}"""


def test_chip_turns_red_with_the_first_check_that_fails(visit: Visit) -> None:
    page = visit().open_live_page("/help/")
    good, bad = {"ok": True, "detail": ""}, {"ok": False, "detail": ""}
    assert page.evaluate(SHOW_CHECKS_JS, {"one": good, "two": good})[0] == "holds"
    assert page.evaluate(SHOW_CHECKS_JS, {"one": good, "two": bad, "three": bad}) == ["broken", "NOT two"]
