"""The waterfall chart and the slow-motion animation on the page of a transfer across clusters."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.browser.accessibility import problems_by_layout
from tests.browser.conftest import Visitor
from tests.browser.test_transfer import fill_transfer_form

Visit = Callable[..., Visitor]


def send_and_open_details(page: Page, sender: str, receiver: str, amount: str = "1") -> Page:
    """Send a transfer with the form on the Transactions page, and open the transfer's detail page."""
    fill_transfer_form(page, sender, receiver, amount)
    page.get_by_role("button", name="Send transfer").click()
    page.locator("[data-outcome]").get_by_role("link", name="Details").click()
    page.locator("[data-steps-ready]").wait_for()
    return page


def test_cross_cluster_transfer_shows_its_phases_and_messages_in_a_waterfall(visit: Visit, axe: str) -> None:
    page = visit().open_live_page("/transactions/")
    fill_transfer_form(page, "801", "3801", "2")
    expect(page.locator("[data-preview]")).to_have_text(
        re.compile(
            r"^Clusters 1 and 2 must both agree: n\d coordinates, n\d takes part \(two-phase commit\)\.$"
        )
    )
    send_and_open_details(page, "801", "3801", "2")
    expect(page.get_by_role("heading", level=1)).to_contain_text("2 from account 801 to 3801")
    picture = page.get_by_role("img", name=re.compile(r"^Waterfall over [\d.,]+ ms and 6 nodes"))
    expect(picture).to_be_visible()
    for phase in ("prepare", "votes", "doubt", "decide", "acks"):
        expect(picture.locator(f".wf-bar.wf-{phase}").first).to_be_attached()
    expect(picture.locator(".wf-bar.wf-locks")).to_have_count(6)
    for message in ("tx-prepare", "tx-vote", "tx-decision", "tx-ack"):
        expect(picture.locator(f".wf-arrow.wf-{message}").first).to_be_attached()
    rows = page.locator("[data-waterfall-rows] tr")
    for step_text in (
        "received a prepare",
        "votes yes",
        "decided for its group: commit",
        "applied the commit",
    ):
        expect(rows.filter(has_text=step_text).first).to_be_attached()
    expect(rows.filter(has_text="applied the commit")).to_have_count(6)
    expect(page.locator("pre").first).to_contain_text('{"sender": 801, "receiver": 3801, "amount": 2}')
    # The test browser prefers reduced motion, so the animation advances in discrete steps.
    page.get_by_role("button", name="Play in slow motion").click()
    expect(page.locator("[data-waterfall-step]")).to_contain_text("Step 1 of")
    expect(page.locator("[data-waterfall-step]")).to_contain_text("received a prepare")
    page.get_by_role("slider", name="Moment").fill("0")
    expect(page.locator("main h1")).to_have_count(1)
    assert problems_by_layout(page, axe) == {}
    page.set_viewport_size({"width": 1280, "height": 900})
    check_stepping_by_key_button_and_click(page)

    row_count_before_reload = rows.count()
    page.reload()
    page.locator("[data-steps-ready]").wait_for()
    expect(rows.filter(has_text="applied the commit")).to_have_count(6)
    assert rows.count() >= row_count_before_reload


def check_stepping_by_key_button_and_click(page: Page) -> None:
    waterfall = page.get_by_role("group", name=re.compile("^Waterfall; the arrow keys"))
    step_caption = page.locator("[data-waterfall-step]")
    waterfall.press("ArrowRight")
    expect(step_caption).to_contain_text(
        re.compile(r"Step 1 of \d+, 0.00 ms: Transfer of 2 from 801 to 3801 arrived")
    )
    page.get_by_role("button", name="Step forward").click()
    expect(step_caption).to_contain_text("Step 2 of")
    rows = page.locator("[data-waterfall-rows] tr")
    expect(rows.nth(1)).to_have_attribute("aria-current", "step")
    waterfall.press("End")
    expect(rows.last).to_have_attribute("aria-current", "step")
    rows.nth(2).click()
    expect(step_caption).to_contain_text("Step 3 of")
    page.get_by_role("button", name="Step back").click()
    expect(step_caption).to_contain_text("Step 2 of")
    # The button moves the time bar to this transaction, and the waterfall follows the time bar.
    page.get_by_role("button", name="Jump to this moment").click()
    expect(page.locator("#held")).to_contain_text("View paused, bank running")
    expect(step_caption).to_contain_text("Step 1 of")
    page.keyboard.press("l")  # back to the live view
    expect(page.locator("#held")).to_be_hidden()


def message_kinds_in_flight(page: Page, slider: Locator, position: int) -> list[str]:
    """Move the slider to ``position``, and return the kinds of the messages that are drawn in flight."""
    slider.fill(str(position))
    class_lists = page.locator(".ms-flight").evaluate_all(
        "flights => flights.map(({ classList }) => [...classList])"
    )
    return [
        name.removeprefix("ms-") for class_list in class_lists for name in class_list if name != "ms-flight"
    ]


@pytest.mark.controls
def test_slow_motion_plays_the_messages_in_sync_with_the_waterfall(visit: Visit) -> None:
    page = send_and_open_details(
        visit(reduced_motion="no-preference").open_live_page("/transactions/"), "806", "3806"
    )
    clock = page.locator("[data-microscope-clock]")
    expect(clock).to_have_text(re.compile(r"^0.00 of [\d.]+ ms$"))
    picture = page.get_by_role("img", name=re.compile("^Slow motion at 0.00 of"))
    expect(picture).to_have_attribute("aria-label", re.compile("submit from client to n\\d"))
    step_caption = page.locator("[data-waterfall-step]")
    play = page.get_by_role("button", name="Play in slow motion")
    play.click()
    expect(step_caption).to_have_attribute("aria-live", "off")
    expect(step_caption).not_to_contain_text("Before the first step")
    pause = page.get_by_role("region", name="In slow motion").get_by_role("button", name="Pause")
    pause.click()
    expect(step_caption).to_have_attribute("aria-live", "polite")
    # Moving the slider from start to end shows each two-phase-commit message in flight, in protocol order.
    slider = page.get_by_role("slider", name="Moment")
    kinds_in_order = dict.fromkeys(
        kind
        for position in range(0, int(slider.get_attribute("max") or 0) + 1, 5)
        for kind in message_kinds_in_flight(page, slider, position)
    )
    assert [kind for kind in kinds_in_order if kind.startswith("tx-")] == [
        "tx-prepare", "tx-vote", "tx-decision", "tx-ack",
    ]  # fmt: skip
    # The waterfall and the animation show the same moment, whichever of them is moved.
    rows = page.locator("[data-waterfall-rows] tr")
    rows.last.click()
    total_duration = (clock.text_content() or "").split(" of ")[1]
    expect(clock).to_have_text(f"{total_duration.removesuffix(' ms')} of {total_duration}")
    expect(page.locator(".ms-place[data-mark=apply]")).to_have_count(6)
    slider.fill("0")
    expect(clock).to_contain_text("0.00 of")
    expect(page.locator(".ms-place[data-mark]")).to_have_count(0)
    expect(step_caption).to_contain_text("Before the first step")
    expect(page.locator("[data-waterfall-rows] tr[aria-current]")).to_have_count(0)
    page.get_by_role("combobox", name="Speed").select_option("4×")
    play.click()
    expect(step_caption).to_contain_text("applied the commit")


def test_waterfall_of_an_abort_shows_the_no_vote_and_its_reason(visit: Visit) -> None:
    page = send_and_open_details(visit().open_live_page("/transactions/"), "804", "3804", "999999")
    expect(page.locator(".wf-mark.wf-no").first).to_be_attached()
    expect(page.locator("[data-waterfall-rows]")).to_contain_text("the sender has too little money")
