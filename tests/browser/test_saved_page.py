"""A recording saved as one HTML file opens from the disk, without a site or a network."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

from playwright.sync_api import Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.test_recordings import opened
from tests.browser.test_shell import send

Visit = Callable[..., Visitor]
BYTES_MAX = 2_000_000


def test_a_saved_page_plays_steps_and_answers_why(visit: Visit, axe: str, tmp_path: Path) -> None:
    visitor = visit()
    page = visitor.live()
    send(page, "731", "732")
    page.get_by_role("link", name="Recordings", exact=True).click()
    page.get_by_role("row").filter(has_text="live").first.get_by_role("link").first.click()
    opened(page)
    page.get_by_role("slider", name="Time", exact=True).press("End")
    page.locator("select[name=format]").select_option("page")
    page.locator("[data-export-span]").select_option(label="the minute before this moment")
    with page.expect_download() as download:
        page.get_by_role("button", name="Export", exact=True).click()
    file = tmp_path / "saved.html"
    download.value.save_as(file)
    assert file.stat().st_size < BYTES_MAX
    assert "csrf" not in file.read_text(encoding="utf-8")

    browser = page.context.browser
    assert browser is not None
    offline = browser.new_context(offline=True, viewport={"width": 1280, "height": 800})
    try:
        _try(offline.new_page(), file, axe)
    finally:
        offline.close()


def _try(page: Page, file: Path, axe: str) -> None:
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.url))
    page.on("pageerror", lambda error: asked.append(str(error)))
    page.goto(file.as_uri())
    opened(page)
    page.get_by_role("slider", name="Time", exact=True).press("End")
    told = page.locator("[data-told]")
    expect(told).to_contain_text("732")
    at = page.locator("[data-at]")
    last = at.inner_text()
    page.get_by_role("button", name="One event back").click()
    expect(at).not_to_have_text(last)
    page.get_by_role("slider", name="Time", exact=True).press("Home")
    first = page.locator(".timebar-clock").inner_text()
    page.get_by_role("button", name="Play", exact=True).click()
    expect(page.locator(".timebar-clock")).not_to_have_text(first)
    page.get_by_role("button", name="Pause", exact=True).click()
    page.get_by_role("slider", name="Time", exact=True).press("End")
    page.locator(".node[data-lead]").first.click()
    page.locator("[data-drawer]:visible").get_by_role("button", name=re.compile("^Why")).click()
    expect(page.locator("#why-dialog [data-why-links] li").first).to_be_visible()
    page.keyboard.press("Escape")
    assert serious_violations(page, axe) == []
    assert [url for url in asked if not url.startswith(("file:", "data:", "blob:"))] == []
