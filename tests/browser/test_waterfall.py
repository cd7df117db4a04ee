"""The waterfall chart and the stage on the page of a transfer across clusters."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.browser.accessibility import problems_by_layout
from tests.browser.conftest import Visitor
from tests.browser.stage import beats, pills, save, start_transfer

type Visit = Callable[..., Visitor]
NO_EVENTS = {"events": [], "next": None}


def send_and_open_details(page: Page, sender: str, receiver: str, amount: str = "1") -> Page:
    """Send a transfer on the stage, and open its page from the list."""
    with page.expect_response("**/transactions/"):
        start_transfer(page, sender, receiver, amount)
    page.goto(f"/transactions/?account={sender}")
    page.locator(".transactions").get_by_role("link", name="Play").first.click()
    page.locator("[data-steps-ready]").wait_for()
    return page


def test_cross_cluster_transfer_shows_its_phases_and_messages_in_a_waterfall(visit: Visit, axe: str) -> None:
    page = send_and_open_details(visit().open_live_page(), "801", "3801", "2")
    expect(page.get_by_role("heading", level=1)).to_contain_text("801 pays 2 to 3801")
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


@pytest.mark.controls
@pytest.mark.parametrize("is_recorded", [True, False])
def test_stage_plays_the_transaction_even_if_only_its_steps_are_left(
    visit: Visit, is_recorded: bool, tmp_path: Path
) -> None:
    page = send_and_open_details(visit().open_live_page(), "806", "3806")
    if not is_recorded:
        page.route(re.compile(r"/api/recordings/[^/]+/events"), lambda route: route.fulfill(json=NO_EVENTS))
        page.route(re.compile("part=clip"), lambda route: route.fulfill(status=204))
        page.reload()
    messages = dict.fromkeys(message for _ in beats(page) for message in pills(page))
    assert [kind for kind in messages if kind.startswith("tx.")] == [
        "tx.prepare",
        "tx.vote",
        "tx.decision",
        "tx.ack",
    ]
    assert ("accept" in messages) == is_recorded
    expect(page.locator("[data-beat=note]")).to_be_visible(visible=not is_recorded)
    for name in ("One beat back", "One beat forward", "Play the beats"):
        page.get_by_role("button", name=name).click()
    page.get_by_role("button", name=re.compile("^Cluster 1: ")).press("Enter")
    assert save(page, tmp_path).exists()


@pytest.mark.controls
def test_waterfall_of_an_abort_shows_the_no_vote_and_its_reason(visit: Visit) -> None:
    page = send_and_open_details(visit().open_live_page(), "804", "3804", "999999")
    expect(page.locator(".wf-mark.wf-no").first).to_be_attached()
    expect(page.locator("[data-waterfall-rows]")).to_contain_text("the sender has too little money")
