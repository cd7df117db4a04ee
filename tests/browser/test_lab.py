"""The Lab page: simulated runs, and fault injection on a real bank."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor

type Visit = Callable[..., Visitor]


def test_simulated_run_gets_a_verdict_and_can_be_replayed(visit: Visit, axe: str) -> None:
    visitor = visit()
    page = visitor.open_live_page("/lab/verify/")
    page.get_by_role("radio", name="Simulated").check()
    form = page.locator("form", has=page.get_by_role("button", name="Simulate", exact=True))
    form.get_by_label("What goes wrong").select_option("leader-crashes")
    form.get_by_text("Seeds and faults").click()
    form.get_by_label("Seed", exact=True).fill("7")
    form.get_by_label("Steps under faults").fill("5000")
    form.get_by_role("button", name="Simulate", exact=True).click()
    verdict = page.locator("#verdict-state")
    expect(page.locator("h1")).to_contain_text("Every check held", timeout=60_000)
    expect(verdict.locator(".findings [data-kind=good]")).to_have_count(4)
    expect(verdict.locator(".lanes rect[data-look=down]").first).to_be_visible()
    expect(verdict.locator(".commits rect").first).to_be_visible()
    verdict.get_by_text("More figures").click()
    expect(verdict.get_by_text("steps a second")).to_be_visible()
    assert serious_violations(page, axe) == []
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    page.set_viewport_size({"width": 1280, "height": 800})
    play_link = page.get_by_role("link", name="Play it")
    assert play_link.get_attribute("href").endswith("&play=1")
    play_link.click()
    page.locator("body[data-replay-ready]").wait_for()
    expect(page.locator(".node")).to_have_count(9)


def test_invalid_fault_schedule_shows_an_error_at_its_field(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/lab/verify/")
    page.get_by_role("radio", name="Simulated").check()
    page.get_by_text("Seeds and faults").click()
    page.get_by_label("Faults, each with its time (JSON)").fill('[{"at_us": 5, "kind": "flood"}]')
    page.get_by_role("button", name="Simulate", exact=True).click()
    expect(page.get_by_role("alert")).to_contain_text("unknown kind 'flood'")
    (console_error,) = visitor.page_problems
    assert "422" in console_error, "the browser logs the page's error status"
    visitor.page_problems.clear()


@pytest.mark.controls
def test_queued_run_links_to_the_one_before_it(visit: Visit) -> None:
    page = visit().open_live_page("/lab/verify/")
    page.get_by_role("radio", name="Simulated").check()
    expect(page.get_by_role("button", name="Start")).to_be_hidden()
    page.get_by_role("radio", name="Real").check()
    page.get_by_role("button", name="Start").click()
    first_url = page.url
    page.goto("/lab/verify/")
    page.get_by_role("radio", name="Simulated").check()
    page.get_by_role("button", name="Simulate", exact=True).click()
    second_url = page.url
    page.locator(f"#verdict-state p a[href$='/{first_url.split('/')[-2]}/']").click()
    expect(page).to_have_url(first_url)
    page.get_by_role("button", name="Cancel").click()
    page.goto(second_url)
    expect(page.locator("h1")).to_contain_text("Every check held", timeout=60_000)


@pytest.mark.alone
@pytest.mark.controls
def test_real_bank_under_injected_faults_gets_the_verdict_ok(visit: Visit, axe: str) -> None:
    page = visit().open_live_page("/lab/verify/")
    form = page.locator("form", has=page.get_by_role("button", name="Start"))
    form.get_by_label("Seconds").fill("6")
    form.get_by_text("Clients and faults").click()
    for fault_kind in ("partition", "clock", "disk", "pause"):
        form.get_by_label(fault_kind).uncheck()
    form.get_by_role("button", name="Start").click()
    verdict = page.locator("#verdict-state")
    expect(verdict.get_by_text("operations so far")).to_be_visible(timeout=60_000)
    expect(page.locator("h1")).to_contain_text("Every check held", timeout=90_000)
    expect(verdict.locator(".lanes rect").first).to_be_visible()
    assert serious_violations(page, axe) == []


@pytest.mark.controls
def test_a_run_with_many_faults_shows_their_kinds_and_then_each_node(visit: Visit, axe: str) -> None:
    page = visit().open_live_page("/lab/verify/")
    page.get_by_role("radio", name="Simulated").check()
    page.get_by_role("button", name="Simulate", exact=True).click()
    expect(page.locator("h1")).to_contain_text("Every check held", timeout=60_000)
    expect(page.locator(".by-kind rect[data-look=down]").first).to_be_visible()
    counts = [
        int(words.split()[0]) for words in page.locator(".by-kind > [data-look] strong").all_inner_texts()
    ]
    expect(page.locator("h1")).to_contain_text(f"under {sum(counts)} simulated faults")
    expect(page.locator(".is-crowded")).to_be_hidden()
    page.get_by_text("Each fault, node by node").click()
    expect(page.locator(".is-crowded")).to_be_visible()
    assert serious_violations(page, axe) == []
    page.goto("/lab/verify/")
    page.get_by_text("Each fault, node by node").click()
    expect(page.locator(".is-crowded")).to_be_visible()
