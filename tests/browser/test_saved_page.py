"""A recording saved as one HTML file opens from the disk, without a site or a network."""

import re
from collections.abc import Callable
from pathlib import Path

from playwright.sync_api import Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.menu import choose
from tests.browser.stage import open_about, open_view, send_transfer, step_to
from tests.browser.test_recordings import wait_for_replay

type Visit = Callable[..., Visitor]
PAGE_BYTES_MAX = 2_000_000


def test_saved_page_supports_playing_stepping_and_the_why_dialog(
    visit: Visit, axe: str, tmp_path: Path
) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    send_transfer(page, "731", "732")
    choose(page, "Recordings")
    page.locator("[data-row^=live]").first.get_by_role("link").first.click()
    wait_for_replay(page)
    page.get_by_role("slider", name="Time", exact=True).press("End")
    open_about(page)
    page.locator("select[name=format]").select_option("page")
    page.locator("[data-export-span]").select_option(label="the minute before this moment")
    with page.expect_download() as download:
        page.get_by_role("button", name="Export", exact=True).click()
    file = tmp_path / "saved.html"
    download.value.save_as(file)
    assert file.stat().st_size < PAGE_BYTES_MAX
    field = "csrfmiddlewaretoken"  # a short word would occur in the page's Base64 by chance
    assert field in page.content() and field not in file.read_text(encoding="utf-8")

    browser = page.context.browser
    assert browser is not None
    offline_context = browser.new_context(offline=True, viewport={"width": 1280, "height": 800})
    try:
        _check_saved_page(offline_context.new_page(), file, axe)
    finally:
        offline_context.close()


def _check_saved_page(page: Page, file: Path, axe: str) -> None:
    urls_and_errors: list[str] = []
    page.on("request", lambda request: urls_and_errors.append(request.url))
    page.on("pageerror", lambda error: urls_and_errors.append(str(error)))
    page.goto(file.as_uri())
    wait_for_replay(page)
    page.get_by_role("slider", name="Time", exact=True).press("End")
    open_view(page, "Events")
    event_list = page.locator("[data-feed-list]")
    expect(event_list).to_contain_text("732")
    current_event = page.locator("[data-live=where]")
    last_event_text = str(current_event.text_content())
    page.get_by_role("button", name="One event back").click()
    expect(current_event).not_to_have_text(last_event_text)
    page.get_by_role("slider", name="Time", exact=True).press("Home")
    start_time = page.locator(".timebar-clock").inner_text()
    page.locator("#timebar").get_by_role("button", name="Play").click()
    expect(page.locator(".timebar-clock")).not_to_have_text(start_time)
    page.get_by_role("button", name="Pause", exact=True).click()
    page.get_by_role("slider", name="Time", exact=True).press("End")
    event_list.locator("li", has_text="732").first.get_by_role("button", name="Play").click()
    step_to(page, "chosen")
    page.get_by_role("button", name="Back to the recording").click()
    open_view(page, "Nodes")
    page.locator(".node[data-lead]").first.click()
    page.locator("[data-drawer]:visible").get_by_role("button", name=re.compile("^Why")).click()
    expect(page.locator("#why-dialog [data-why-links] li").first).to_be_visible()
    page.keyboard.press("Escape")
    assert serious_violations(page, axe) == []
    # There was no network request and no script error.
    assert [url for url in urls_and_errors if not url.startswith(("file:", "data:", "blob:"))] == []
