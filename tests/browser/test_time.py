"""The time bar, on every page that has one: its buttons, sliders, election marks and shareable link."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import Visitor
from tests.browser.stage import back_to_live, moment_url, read_position
from tests.browser.test_consensus import force_election
from tests.browser.test_frame import CLIPBOARD_PERMISSIONS, read_clipboard
from tests.browser.test_recordings import wait_for_replay

pytestmark = pytest.mark.controls
type Visit = Callable[..., Visitor]
MARK_CENTER_JS = """() => {
  const box = document.querySelector(".time-mark.mark-of-election").getBoundingClientRect();
  const [x, y] = [box.x + box.width / 2, box.y + box.height / 2];
  return [x, y];
}"""
HOVERED_MARK_TITLE_JS = (
    "([x, y]) => document.elementFromPoint(x, y).closest('[data-time=marks] [title]:hover')?.title"
)
"""Returns the tooltip of the mark under the pointer, if there is one."""


def check_time_bar_controls(page: Page) -> None:
    """Use every control on the time bar of a paused view, and check that the view follows."""
    bar = page.get_by_role("region", name="Time", exact=True)
    position_label = page.locator("[data-live=where]")

    def click_and_read_position(button: str) -> str:
        previous_position = read_position(page)
        bar.get_by_role("button", name=button).click()
        return read_position(page, other_than=previous_position)

    start_position = read_position(page)
    click_and_read_position("One event back")
    assert click_and_read_position("One event forward") == start_position
    latest_election = click_and_read_position("Previous election")
    click_and_read_position("Previous election")
    assert click_and_read_position("Next election") == latest_election
    page.keyboard.press("[")
    read_position(page, other_than=latest_election)
    page.keyboard.press("]")
    expect(position_label).to_have_text(latest_election)

    speed = bar.get_by_role("slider", name="Speed")
    speed.focus()
    page.keyboard.press("End")
    expect(speed).to_have_attribute("aria-valuetext", "16×")
    expect(page).to_have_url(re.compile("speed=100"))
    play = bar.locator("[data-time=play]")
    previous_position = position_label.inner_text()
    play.click()
    expect(position_label).not_to_have_text(previous_position)
    play.click()

    bar.get_by_role("slider", name="Time").focus()
    page.keyboard.press("Home")
    expect(position_label).to_have_text(re.compile("^at event"))
    # The marks keep sliding until the pointer is over them, so the pointer can miss.
    mark_title = None
    while mark_title is None:
        mark_center = page.evaluate(MARK_CENTER_JS)
        page.mouse.move(*mark_center)
        mark_title = page.evaluate(HOVERED_MARK_TITLE_JS, mark_center)
    page.mouse.click(*mark_center)
    # Remove the tooltip's first word and any "and N more" at its end.
    event_text = re.sub(r" and \d+ more$", "", mark_title.partition(" ")[2])
    expect(position_label).to_contain_text(event_text)
    link = bar.get_by_role("link", name="Link to this moment")
    link.click()
    expect(page.locator(".toast").last).to_have_text(re.compile("is in the clipboard"))
    address = str(link.get_attribute("href"))
    assert read_clipboard(page).endswith(address)
    assert re.search(r"recording=.*&t=\d+", address)


def test_time_bar_moves_the_view_on_live_pages_and_in_a_recording(visit: Visit) -> None:
    visitor = visit(permissions=CLIPBOARD_PERMISSIONS)
    # Cause two elections, so that the time bar has two marks.
    for _ in range(2):
        force_election(visitor, cluster=3)
    page = visitor.open_live_page("/shards/")
    bar = page.get_by_role("region", name="Time", exact=True)
    expect(bar).to_be_hidden()
    page.get_by_role("button", name="Rewind").click()
    expect(page.locator("#timebar .mark-of-election").nth(1)).to_be_attached()
    check_time_bar_controls(page)
    page.get_by_role("button", name="Back to live").click()
    expect(bar).to_be_hidden()

    page = visitor.open_live_page("/transactions/")
    page.keyboard.press("Space")
    page.get_by_role("button", name="jump to live").click()
    expect(page.locator("#held")).to_be_hidden()

    page = visitor.open_live_page()
    page.get_by_role("button", name="Rewind").click()
    expect(page.locator("#timebar .mark-of-election").nth(1)).to_be_attached()
    check_time_bar_controls(page)
    back_to_live(page)

    address = moment_url(page)
    recording_match = re.search(r"recording=([^&]+)", address)
    assert recording_match is not None
    query = address[address.index("?") :]
    page.goto(f"/recordings/{recording_match[1]}/{query}")
    wait_for_replay(page)
    check_time_bar_controls(page)
