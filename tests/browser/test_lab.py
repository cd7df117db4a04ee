"""The lab: a simulated run is started, judged and played; a real bank is broken, and found whole."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor

Visit = Callable[..., Visitor]


def test_a_simulated_run_is_judged_and_played_in_the_same_viewer(visit: Visit, axe: str) -> None:
    visitor = visit()
    page = visitor.live("/lab/")
    form = page.locator("form", has=page.get_by_role("button", name="Simulate", exact=True))
    form.get_by_label("What goes wrong").select_option("leader-crashes")
    form.get_by_label("Seed", exact=True).fill("7")
    form.get_by_label("Steps under faults").fill("500")
    form.get_by_role("button", name="Simulate", exact=True).click()
    state = page.locator("#verdict-state")
    expect(state.locator(".tag").first).to_have_text("ok", timeout=60_000)
    expect(state.get_by_role("row", name="crashes")).to_be_visible()
    assert serious_violations(page, axe) == []
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    page.set_viewport_size({"width": 1280, "height": 800})
    play = page.get_by_role("link", name="Play it")
    assert play.get_attribute("href").endswith("&play=1")
    play.click()
    page.locator("body[data-replay-ready]").wait_for()
    expect(page.locator(".node")).to_have_count(9)


def test_a_schedule_that_is_none_is_explained_at_its_field(visit: Visit) -> None:
    visitor = visit()
    page = visitor.live("/lab/")
    page.get_by_text("Choose the faults and their times").click()
    page.get_by_label("Faults, each with its time (JSON)").fill('[{"at_us": 5, "kind": "flood"}]')
    page.get_by_role("button", name="Simulate", exact=True).click()
    expect(page.get_by_role("alert")).to_contain_text("unknown kind 'flood'")
    (refused,) = visitor.faults
    assert "422" in refused, "the browser notes the status of the page itself"
    visitor.faults.clear()


@pytest.mark.alone
@pytest.mark.controls
def test_a_real_bank_is_broken_and_judged(visit: Visit, axe: str) -> None:
    page = visit().live("/lab/")
    form = page.locator("form", has=page.get_by_role("button", name="Start"))
    form.get_by_label("Seconds").fill("6")
    for kind in ("partition", "clock", "disk", "pause"):
        form.get_by_label(kind).uncheck()
    form.get_by_role("button", name="Start").click()
    state = page.locator("#verdict-state")
    expect(state.get_by_text("operations in")).to_be_visible(timeout=60_000)
    expect(state.get_by_text("money conserved")).to_be_visible(timeout=90_000)
    expect(state.locator(".tag").first).to_have_text("ok")
    expect(state.locator("svg.timeline rect").first).to_be_visible()
    assert serious_violations(page, axe) == []


def start(page: Page, title: str, where: str = "Start on a private bank") -> None:
    """Begin a scenario from the list on the page."""
    page.get_by_role("link", name=title, exact=True).click()
    page.get_by_role("button", name=where).click()


def test_a_scenario_runs_a_step_per_click_and_marks_a_guess(visit: Visit, axe: str) -> None:
    page = visit().live("/")
    start(page, "First transfer")
    story = page.locator("#scenario-panel")
    expect(story.get_by_text("Does this transfer commit")).to_be_visible(timeout=60_000)
    assert serious_violations(page, axe) == []
    story.get_by_label("it aborts").check()
    story.get_by_role("button", name="See what happens").click()
    expect(story).to_contain_text("You said it aborts. The right answer: it commits")
    story.get_by_label("Your answer, a number").fill("7")
    story.get_by_label("Your answer, a number").press("Enter")
    expect(story).to_contain_text("1 of 2 answers right")
    expect(story.get_by_role("group", name="The nodes now")).to_contain_text("account 42 7")
    story.get_by_role("button", name="Next step").click()
    expect(story.locator(".tag").first).to_have_text("all went as expected", timeout=60_000)
    expect(story.get_by_text("n1, n2 and n3 each hold 7")).to_be_visible()
    assert serious_violations(page, axe) == []
    story.get_by_role("link", name="Play the recording").click()
    page.locator("body[data-replay-ready]").wait_for()
    page.go_back()
    story.get_by_role("button", name="Next: Across clusters").click()
    expect(page.get_by_role("heading", name="Across clusters")).to_be_visible()
    expect(story.get_by_role("button", name="Run the rest by itself")).to_be_visible(timeout=60_000)
    story.get_by_role("button", name="Run the rest by itself").click()
    expect(story.locator(".tag").first).to_have_text("all went as expected", timeout=60_000)
