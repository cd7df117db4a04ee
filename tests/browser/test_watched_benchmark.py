"""The page of a benchmark while it runs, and the way from its form to its charts."""

import math
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_get, api_post, current_leader

type Visit = Callable[..., Visitor]
RUN_TIMEOUT_MS = 60_000
NOTE_DRAWN_TEXTS = """{
  window.drawnTexts = new Set();
  const { fillText } = CanvasRenderingContext2D.prototype;
  CanvasRenderingContext2D.prototype.fillText = function (text, ...place) {
    window.drawnTexts.add(text);
    fillText.call(this, text, ...place);
  };
}"""


def test_the_page_of_a_running_benchmark_follows_it_and_marks_a_killed_leader(visit: Visit) -> None:
    visitor = visit()
    page = visitor.page
    page.add_init_script(NOTE_DRAWN_TEXTS)
    run = api_post(visitor, "/api/benchmarks/", bank="live", duration=600, warmup=0, rate=40, read_only=100)
    visitor.open_live_page(f"/benchmarks/{run['id']}/")
    state, chart = page.locator("#bench-state"), page.locator("[data-course=rate]")
    try:
        expect(state).to_contain_text(re.compile(r"now [\d.]+ succeed a second"), timeout=RUN_TIMEOUT_MS)
        expect(chart).to_have_attribute("aria-label", re.compile(r"succeeded [1-9]\d*, aborted 0\."))
        leader = current_leader(visitor, 1)
        api_post(visitor, f"/api/nodes/{leader}/kill/")
        expect(chart).to_have_attribute("aria-label", re.compile(rf"node {leader} down\..* node \d elected"))
        assert f"node {leader} down" in page.evaluate("[...drawnTexts]")
    finally:
        visitor.heal()
        page.get_by_role("button", name="Cancel").click()
    expect(state).to_contain_text("It was cancelled after", timeout=RUN_TIMEOUT_MS)
    course = api_get(visitor, f"/api/benchmarks/{run['id']}/")["course"]
    rates = page.locator("[data-course-rows] tr td:nth-of-type(1)")
    expect(rates).to_have_text(
        [f"{rate:.1f}" if 0 < rate < 9.95 else f"{math.floor(rate + 0.5)}" for _, rate, _, _ in course]
    )


@pytest.mark.timeout(240)
@pytest.mark.controls
def test_benchmark_is_started_watched_downloaded_and_cancelled(visit: Visit, axe: str) -> None:
    """On a phone, in the dark theme."""
    visitor = visit(width=390, theme="dark")
    page = visitor.page
    page.goto("/benchmarks/")
    page.get_by_label("Preset").select_option("high-throughput")
    page.get_by_text("All parameters").click()
    page.get_by_label("Operations", exact=True).fill("400")
    page.get_by_label("Accounts", exact=True).fill("60")
    page.get_by_label("Nodes in each").fill("1")
    page.get_by_label("Warm-up, seconds").fill("0")
    page.get_by_label("Zipf exponent").fill("1")
    with page.expect_response(lambda response: response.request.is_navigation_request()) as form_response:
        page.get_by_role("button", name="Run", exact=True).click()
    assert form_response.value.status == 422
    expect(page.get_by_role("alert")).to_contain_text("goes with distribution zipf")
    page.get_by_label("Accounts drawn").select_option("zipf")
    page.get_by_label("Name").fill("from the page")
    page.get_by_role("button", name="Run", exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text("from the page")
    expect(page.locator("#bench-state")).to_contain_text("money conserved", timeout=RUN_TIMEOUT_MS)
    expect(page.locator("#bench-state")).to_contain_text("replicas agree")
    expect(page.locator("#bench-state .load-mix")).to_contain_text("100 % transfers within a cluster")
    expect(page.locator("#bench-figures")).to_contain_text(re.compile(r"p99 [\d.,]+ m?s"))
    assert serious_violations(page, axe) == []
    chart = page.get_by_role("img", name=re.compile("^Operations per second"))
    chart.focus()
    page.keyboard.press("End")
    expect(chart).to_have_attribute("aria-label", re.compile(r"at [\d.]+ s: succeeded [\d,]+, aborted \d+\."))
    page.get_by_text("The same as a table").click()
    expect(page.locator("[data-course-rows] tr").first).to_be_visible()
    with page.expect_download() as png_download:
        page.get_by_role("button", name="Latency as a PNG").click()
    assert png_download.value.suggested_filename.endswith("latency.png")
    assert Path(png_download.value.path()).read_bytes().startswith(b"\x89PNG")
    with page.expect_download() as report_download:
        page.get_by_role("link", name="Report (HTML)").click()
    assert "from the page" in Path(report_download.value.path()).read_text()
    page.get_by_role("link", name="Compare", exact=True).click()
    expect(page.locator("[data-plot=distribution] .main-svg").first).to_be_visible(timeout=RUN_TIMEOUT_MS)
    expect(page.locator("[data-plot=sweep]")).to_be_hidden()
    assert serious_violations(page, axe) == []
    page.goto("/benchmarks/")
    expect(page.locator("#ticks li", has_text="from the page").locator("strong")).to_have_text(
        re.compile(r"\d")
    )
    assert serious_violations(page, axe) == []
    _check_selection_survives_polling(page)
    # The browser logs a 422 response as a console error, which would fail the test at teardown.
    # The preview of a half-filled form can get a 422 as well.
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "422" not in fault]


def _check_selection_survives_polling(page: Page) -> None:
    """While a benchmark runs, the page polls the list of runs. A checkbox must stay checked and focused."""
    page.get_by_label("Preset").select_option("high-throughput")
    page.get_by_text("All parameters").click()
    page.get_by_label("Seconds", exact=True).fill("60")
    page.get_by_label("Rate per second").fill("20")
    page.get_by_label("Accounts", exact=True).fill("60")
    page.get_by_label("Nodes in each").fill("1")
    page.get_by_label("Name").fill("a long one")
    page.get_by_role("button", name="Run", exact=True).click()
    expect(page.locator("[data-course-rows] tr").first).to_be_attached(timeout=RUN_TIMEOUT_MS)
    running_benchmark_url = page.url
    page.goto("/benchmarks/")
    checkbox = page.locator("#ticks li", has_text="from the page").get_by_role("checkbox")
    checkbox.check()
    checkbox.focus()
    # Wait for two refreshes of the list.
    for _ in range(2):
        with page.expect_response(re.compile(r"/benchmarks/\?run=")):
            pass
    expect(checkbox).to_be_checked()
    expect(checkbox).to_be_focused()
    page.goto(running_benchmark_url)
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("#bench-state")).to_contain_text("cancelled", timeout=RUN_TIMEOUT_MS)
    page.goto("/benchmarks/")
    expect(page.locator("#ticks")).to_have_attribute("hx-trigger", "change")
