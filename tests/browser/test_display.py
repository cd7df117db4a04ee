"""The pages with forced colours, at 200 % zoom, with another keyboard layout, and at first sight."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.stage import open_view, send_transfer, settled

HUES_JS = """(canvas) => {
  if (!canvas.width || !canvas.height) return 0;
  // Chromium warns about a canvas that is read twice.
  const copy = new OffscreenCanvas(canvas.width, canvas.height).getContext("2d");
  copy.drawImage(canvas, 0, 0);
  const { data } = copy.getImageData(0, 0, canvas.width, canvas.height);
  const hues = new Set();
  for (let at = 0; at < data.length; at += 4) {
    const rgb = [...data.subarray(at, at + 3)];
    const most = Math.max(...rgb);
    if (data[at + 3] > 40 && most - Math.min(...rgb) > 60) hues.add(rgb.indexOf(most));
  }
  return hues.size;
}"""
"""How many of red, green and blue dominate somewhere on a canvas."""
STORY = "/lab/step/#story=one-round&at=2"


def expect_hues(page, selector, count):
    page.wait_for_function(
        f"(selector) => [...document.querySelectorAll(selector)].map({HUES_JS}).some((n) => n >= {count})",
        arg=selector,
        polling=200,
    )


def test_forced_colours_leave_the_map_and_the_charts_their_colours(visit):
    page = visit(theme="dark", forced_colors="active").open_live_page()
    send_transfer(page, "2301", "2302")
    open_view(page, "Figures")
    expect_hues(page, ".uplot canvas", 1)
    colours = page.locator(".u-marker:visible").evaluate_all(
        "(all) => all.map((marker) => getComputedStyle(marker).backgroundColor)"
    )
    assert len(set(colours)) == len(colours) > 1
    expect(page.get_by_role("button", name="Figures")).to_have_css("text-decoration-line", "underline")
    page.goto("/shards/")
    expect_hues(page, "canvas.map-dots", 3)


def test_the_sandbox_has_its_navigation_in_a_low_window_but_not_in_a_frame(visit):
    page = visit(viewport={"width": 960, "height": 470}).page
    page.goto(STORY)
    settled(page)
    expect(page.get_by_role("link", name="Learn")).to_be_in_viewport()
    expect(page.get_by_role("button", name="More")).to_be_in_viewport(ratio=1)
    html = page.request.get(STORY).text()
    # The site forbids frames, unlike a playground.
    page.route("**/framed/", lambda route: route.fulfill(body=html, content_type="text/html"))
    slide = '<iframe src="/framed/" width="800" height="450"></iframe>'
    page.route("**/slide/", lambda route: route.fulfill(body=slide, content_type="text/html"))
    page.goto("/slide/")
    frame = page.frame_locator("iframe")
    expect(frame.locator("[data-node='1']")).to_be_visible()
    expect(frame.get_by_role("link", name="Learn")).to_be_hidden()


def test_the_shortcuts_work_with_a_russian_layout(visit):
    def press(key, code):
        page.locator("body").dispatch_event("keydown", {"key": key, "code": code})

    page = visit().page
    page.goto(STORY)
    settled(page)
    press("ю", "Period")
    expect(page).to_have_url(re.compile("at=3"))
    press("з", "KeyP")
    expect(page.locator("html")).to_have_attribute("data-presenting", "")
    press("п", "KeyG")
    press("ь", "KeyM")
    expect(page).to_have_url(re.compile("/shards/"))


@pytest.mark.parametrize("width", [1280, 390])
def test_the_home_page_names_the_accounts_and_its_form_has_its_button(visit, width):
    page = visit(width=width).open_live_page()
    send_transfer(page, "2303", "8303")
    form, outcome = (page.locator(part).bounding_box() for part in ("#transfer", "#outcome .result"))
    assert outcome["x"] >= form["x"] + form["width"] or outcome["y"] >= form["y"] + form["height"]
    expect(page.locator("#transfer").get_by_role("button", name="Send a transfer")).to_be_in_viewport(ratio=1)
    page.reload()
    expect(page.locator("[data-caption]")).to_contain_text("one log")
    expect(page.locator("#transfer")).to_contain_text("Account pays to account")
    expect(page.locator(".ground", has_text="accounts")).to_have_count(3)
