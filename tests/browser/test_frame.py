"""The frame around every page: navigation, buttons, shortcuts, toasts, sign-out and the "Why" dialog."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.browser.conftest import Visitor
from tests.browser.menu import choose
from tests.browser.stage import send_transfer

pytestmark = pytest.mark.controls
type Visit = Callable[..., Visitor]
CLIPBOARD_PERMISSIONS = ["clipboard-read", "clipboard-write"]
PAGES_BY_SECTION = {
    "Bank": ("Stage", "Transactions", "Accounts", "Recordings"),
    "Shards": ("Map", "My graph", "Partitioner by hand"),
    "Learn": ("Stories", "Sandbox", "Help"),
    "Measure": ("Benchmarks", "Verify"),
    "Course": ("Test sets",),
}
PAGE_BY_KEY = {
    "t": "Transactions",
    "v": "Recordings",
    "m": "Map",
    "h": "Help",
    "b": "Benchmarks",
    "s": "Test sets",
    "c": "Stage",
}


def read_clipboard(page: Page) -> str:
    """Return the text in the clipboard. The visitor needs ``permissions=COPIES``."""
    return str(page.evaluate("navigator.clipboard.readText()"))


def check_legend_toggles(chart: Locator, lines: int) -> None:
    """Check that a click on a line's legend entry hides the line, and that a second click shows it."""
    legend_entries = chart.locator(".u-series:not(:first-child)")
    expect(legend_entries).to_have_count(lines)
    # The first legend entry is the x axis. A click on the plot fills in its value.
    chart.locator(".u-over").click()
    expect(chart.locator(".u-series:first-child .u-value")).not_to_have_text("–")
    for legend_entry in legend_entries.all():
        legend_entry.locator("th").click()
        expect(legend_entry).to_have_class(re.compile("u-off"))
        legend_entry.locator("th").click()
        expect(legend_entry).not_to_have_class(re.compile("u-off"))


def test_navigation_links_and_shortcuts_open_their_pages(visit: Visit) -> None:
    page = visit().open_live_page()
    sections = page.get_by_role("navigation", name="Sections")
    pages = page.get_by_role("navigation", name="Pages", exact=True)
    expect(sections.get_by_role("link")).to_have_count(5)
    current = page.locator("#menu [aria-current=page]")
    for section, names in PAGES_BY_SECTION.items():
        sections.get_by_role("link", name=section).click()
        expect(current).to_have_text(names[0])
        for name in names:
            choose(page, name)
            expect(current).to_have_text(name)
            expect(sections.locator("[aria-current]")).to_have_text(section)
        for name in names if len(names) > 1 else ():
            pages.get_by_role("link", name=name).click()
            expect(current).to_have_text(name)
    choose(page, "Reset the bank…")
    expect(page.get_by_role("button", name="Reset everything")).to_be_visible()
    page.get_by_role("link", name="Paxos Bank").click()
    expect(current).to_have_text("Stage")
    for key, name in PAGE_BY_KEY.items():
        page.locator("#live[data-link=live]").wait_for()
        page.keyboard.press("g")
        page.keyboard.press(key)
        expect(current).to_have_text(name)


def test_keys_and_buttons_pause_and_step_the_view_and_list_the_shortcuts(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    page.keyboard.press("Tab")
    skip_link = page.get_by_role("link", name="Skip to content")
    expect(skip_link).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.locator("#main")).to_be_focused()

    send_transfer(page, "731", "732")
    page.locator("#main").focus()
    paused_notice, position = (
        page.locator("#stage[data-held], #held:visible"),
        page.locator("[data-live=where]"),
    )
    # Space pauses the view, "," and "." step back and forward, and "L" returns to live.
    page.keyboard.press("Space")
    expect(paused_notice).to_be_visible()
    paused_position = position.inner_text()
    page.keyboard.press(",")
    expect(position).not_to_have_text(paused_position)
    page.keyboard.press(".")
    expect(position).to_have_text(paused_position)
    page.keyboard.press("L")
    expect(paused_notice).to_be_hidden()

    page = visitor.open_live_page("/help/")
    page.keyboard.press("Space")
    expect(paused_notice).to_be_visible()
    page.keyboard.press("Space")
    expect(paused_notice).to_be_hidden()
    choose(page, "Keyboard shortcuts")
    shortcuts = page.get_by_role("dialog", name="Keyboard shortcuts")
    expect(shortcuts).to_contain_text("Previous election, next election")
    shortcuts.get_by_role("button", name="Close").click()
    expect(shortcuts).to_be_hidden()


def test_action_shows_a_toast_that_can_be_dismissed(visit: Visit) -> None:
    page = visit().open_live_page("/?view=figures")
    page.get_by_role("button", name="Break a link").click()
    page.get_by_role("dialog").get_by_role("button", name="Heal").click()
    toast = page.locator(".toast")
    expect(toast).to_have_count(1)
    toast.get_by_role("button", name="Dismiss").click()
    expect(toast).to_have_count(0)


def test_signing_out_ends_the_session_and_the_token_signs_in_again(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/help/")
    choose(page, "Sign out")
    expect(page).to_have_url(re.compile("/sign-in/"))
    page.goto("/help/")
    expect(page).to_have_url(re.compile("/sign-in/"))
    page.get_by_label("Token").fill("wrong")
    page.get_by_role("button", name="Sign in").click()
    expect(page.get_by_role("alert")).to_have_text("This is not the token of this bank.")
    page.get_by_label("Token").fill(visitor.site.partition("?token=")[2])
    page.get_by_role("button", name="Sign in").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Help")
    # The browser itself logs the 403 response to the wrong token as an error.
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "403" not in fault]


def test_why_dialog_links_to_the_recorded_moment_of_a_cause(visit: Visit) -> None:
    page = visit().open_live_page()
    dialog = page.get_by_role("dialog")
    send_transfer(page, "733", "734")
    slot = page.locator("[data-pick=slot]", has_text="733→734")
    slot.click()
    page.locator("[data-slot-menu] [data-why]").click()
    expect(dialog.get_by_role("heading", level=2)).to_have_text(
        re.compile(r"^Why is slot [\d,]+ of cluster 1 as it is")
    )
    expect(dialog.locator("[data-why-links]")).to_contain_text("and so a majority")
    dialog.get_by_role("button", name="Close").click()
    expect(dialog).to_be_hidden()
    slot.click()
    page.locator("[data-slot-menu] [data-why]").click()
    dialog.locator("[data-why-links] a").first.click()
    page.locator("body[data-replay-ready]").wait_for()
    expect(page).to_have_url(re.compile(r"/\?recording=live-.*&t=\d+"))

    page.get_by_role("link", name="Stage").first.click()
    page.locator("#live[data-link=live]").wait_for()
    page.locator("[data-node='7']").click()
    page.get_by_role("button", name="Why is n7 as it is?").click()
    link = dialog.locator("[data-why-links] a").first
    link_time = link.inner_text()
    link.click()
    page.locator("body[data-replay-ready]").wait_for()
    expect(page.locator("[data-time=clock]")).to_contain_text(link_time)
