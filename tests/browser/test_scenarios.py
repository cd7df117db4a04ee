"""Scenarios play on the stage, step by step, on a private bank and on the live one."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from tests.browser.accessibility import problems_by_layout, serious_violations
from tests.browser.conftest import Visitor
from tests.browser.stage import beats, open_view, save
from tests.waiting import until_blocking

type Visit = Callable[..., Visitor]
RUN_MS = 90_000


def start(page: Page, title: str, bank: str) -> Locator:
    """Start a scenario from the lab's page, and return the view beside the stage."""
    page.get_by_role("link", name=title, exact=True).first.click()
    page.get_by_role("button", name=f"Start on {bank} bank").click()
    return page.locator(".story-view[data-in-view]")


def run_step(page: Page) -> None:
    page.get_by_role("button", name="See what happens").click(timeout=RUN_MS)
    wait_for_beats(page)


def wait_for_beats(page: Page) -> None:
    page.locator("[data-in-view][data-round]").wait_for(timeout=RUN_MS)
    page.locator("#stage[data-following]").wait_for()


def expect_verdict(page: Page, verdict: str) -> None:
    expect(page.locator("[data-verdict]")).to_have_text(verdict, timeout=RUN_MS)
    page.locator("#story-go-now").click()
    expect(page.locator("[data-verdict]")).to_be_visible()


def use_stage_controls(page: Page, folder: Path) -> None:
    """Use each control of a stage that has beats."""
    caption = page.locator("[data-caption]")
    page.locator("[data-phase]").first.click()
    first_caption = caption.inner_text()
    page.get_by_role("button", name="One beat forward").click()
    expect(caption).not_to_have_text(first_caption)
    page.get_by_role("button", name="One beat back").click()
    expect(caption).to_have_text(first_caption)
    page.get_by_role("button", name="Play the beats").click()
    page.locator("[data-phase]").last.click()
    page.locator("[data-phase]").first.click()
    folded = page.locator("[data-pick=cluster]").last
    folded.press("Enter")
    expect(folded.locator("title")).to_contain_text("back to all")
    assert first_caption in save(page, folder).read_text(encoding="utf-8")


@pytest.mark.controls
def test_steps_play_in_beats_and_the_answer_comes_with_the_last(
    visit: Visit, axe: str, tmp_path: Path
) -> None:
    page = visit().open_live_page("/lab/scenarios/")
    view = start(page, "Kill the leader", "a private")
    expect(page.locator("[data-account='31']")).to_contain_text("10", timeout=RUN_MS)
    run_step(page)
    assert {"request", "propose", "chosen", "reply"} <= set(beats(page))
    view.get_by_role("button", name="Next step").click()
    view.get_by_label("no node").check()
    assert serious_violations(page, axe) == []
    picture = page.locator("[data-picture]").bounding_box()
    run_step(page)
    kinds = []
    for kind in beats(page):
        kinds.append(kind)
        expect(view.get_by_text("wrong", exact=True)).to_be_visible(visible=kind == "still")
    assert kinds.index("fault") < kinds.index("stand") < kinds.index("elected")
    expect(page.locator(".node[data-state=down]")).to_have_count(1)
    expect(view.get_by_text("Two of three nodes are still a majority")).to_be_visible()
    for rest in ("Which of them wins is chance", "stood for election", "no longer receive"):
        expect(view.locator("details").get_by_text(rest)).to_be_hidden()
    view.get_by_text("Tell me more").click()
    for rest in ("Which of them wins is chance", "stood for election", "no longer receive"):
        expect(view.locator("details").get_by_text(rest)).to_be_visible()
    assert page.locator("[data-picture]").bounding_box() == picture
    use_stage_controls(page, tmp_path)

    view.get_by_role("button", name="Next step").click()
    expect(page.locator("[data-account]")).to_have_count(0)  # a balance would give the answer away
    page.keyboard.type("14")
    page.keyboard.press("Enter")
    expect(view.get_by_text("right", exact=True)).to_be_visible(timeout=RUN_MS)
    expect(page.locator("[data-account='32']")).to_contain_text("14")
    assert {"confirm", "reply"} <= set(beats(page))
    assert problems_by_layout(page, axe) == {}
    for part in (
        page.locator("[data-picture]"),
        page.locator("[data-caption]"),
        view.locator(".button-main"),
    ):
        expect(part).to_be_in_viewport(ratio=1)  # the window is now a phone's

    view.get_by_role("button", name="Next step").click()
    view.get_by_role("button", name="Run the rest").click()
    expect_verdict(page, "all went as expected")
    expect(view).to_contain_text("1 of 2 answers right")
    page.reload()
    page.get_by_role("button", name="Step 2").click()
    wait_for_beats(page)
    assert list(beats(page)) == kinds, "the stored recording tells the same as the one that grew"
    page.locator("[data-picture] svg").click()
    expect(page.locator("[data-cluster]")).to_have_count(1)  # a phone shows only the cluster that takes part
    page.locator("#story-go-now").click()
    view.get_by_role("button", name="From a shell").click()
    expect(page.locator(".snippet").first).to_contain_text("kill-the-leader")
    page.keyboard.press("Escape")

    page.set_viewport_size({"width": 1280, "height": 720})
    view.get_by_role("link", name="Open the recording").click()
    page.locator("body[data-replay-ready]").wait_for()
    for step, name in ((1, "Next step"), (2, "Next step"), (1, "Previous step")):
        page.get_by_role("button", name=name).click()
        expect(page.locator("[data-story-count]")).to_have_text(f"step {step} of 7")
        expect(page.locator("[data-phase]").first).to_have_text("Request" if step == 1 else "Fault")


@pytest.mark.controls
def test_replicas_that_differ_are_shown_on_the_live_bank(visit: Visit) -> None:
    page = visit().open_live_page("/lab/scenarios/")
    view = start(page, "A node misses a transfer", "the live")
    run_step(page)
    run_url = page.url
    page.goto("/help/")
    page.get_by_role("region", name="Experiment on this bank").get_by_role("link").click()
    expect(page).to_have_url(run_url)
    page.goto(f"/?scenario={run_url.split('/')[-2]}#story")
    run_step(page)
    assert list(beats(page)) == ["fault", "still"]
    view.get_by_role("button", name="Next step").click()
    run_step(page)
    page.locator("[data-phase]").first.click()
    view.get_by_role("button", name="Show the answer").click()
    expect(page.locator("[data-account^='82'] .amount")).to_have_text(["15", "10"])
    view.get_by_role("button", name="Next step").click()
    view.get_by_role("button", name="Run the rest").click()
    expect_verdict(page, "all went as expected")
    _open_recorded_transfer(page, account=81)
    page.goto(run_url)
    for name in ("Run it again", re.compile("^Next: ")):
        view.get_by_role("button", name=name).click()
        page.get_by_role("button", name="Cancel").click(timeout=RUN_MS)
        expect_verdict(page, "cancelled")


def _open_recorded_transfer(page: Page, account: int) -> None:
    """The site does not store a scenario's transfer, so *Play* on the account's page opens the recording."""
    page.goto(f"/accounts/{account}/")
    play = page.locator(".statement").get_by_role("link", name="Play").first
    until_blocking(lambda: page.request.get(play.get_attribute("href")).ok, "it is recorded")
    play.click()
    expect(page.locator("#steps")).to_be_visible()
    page.goto(f"{page.url.partition('?')[0]}?account={account}#recorded-title")
    page.locator("body[data-replay-ready]").wait_for()
    expect(page.locator("[data-recorded-rows] [data-account]").first).to_have_text(str(account))
    open_view(page, "Nodes")
    page.locator(".node[data-node='1']").click()
    drawer = page.locator("#node-1")
    drawer.get_by_text("All figures of n1").click()
    expect(drawer.locator(".node-values")).to_be_visible()
    drawer.get_by_role("link", name="Close").click()
    expect(drawer).to_be_hidden()
    page.locator(".node[data-node='1']").click()
    drawer.get_by_role("button", name="Why is n1 as it is?").click()
    expect(page.get_by_role("dialog").get_by_role("heading", level=2)).to_contain_text("n1")
    page.keyboard.press("Escape")
    for step, name in ((1, "Next step"), (2, "Next step"), (1, "Previous step")):
        page.get_by_role("button", name=name).click()
        expect(page.locator("[data-story-count]")).to_contain_text(f"step {step} of")


@pytest.mark.controls
def test_queued_scenario_links_to_the_running_one_and_can_stop_it(visit: Visit) -> None:
    page = visit().open_live_page("/lab/scenarios/")
    view = start(page, "Kill the leader", "the live")
    view.get_by_role("button", name="Run the rest").wait_for(timeout=RUN_MS)
    page.goto("/lab/scenarios/first-transfer/")
    page.get_by_role("button", name="Start on the live bank").click()
    view.get_by_role("link", name="Kill the leader").click()
    expect(page.locator("#scenario-title")).to_have_text("Kill the leader")
    page.go_back()
    view.get_by_role("button", name="Stop it now").click()
    view.get_by_role("button", name="Run the rest").wait_for(timeout=RUN_MS)
    page.get_by_role("button", name="Cancel").click()
    expect_verdict(page, "cancelled")


def test_a_batch_plays_as_four_paxos_rounds(visit: Visit) -> None:
    page = visit().open_live_page("/lab/scenarios/")
    start(page, "A leader dies while accounts move", "a private")
    run_step(page)
    kinds, tags = [], []
    for kind in beats(page):
        kinds.append(kind)
        tags += page.locator("[data-account=batch] .card-tag").all_text_contents()
    assert kinds.count("chosen") == 4
    assert list(dict.fromkeys(tags)) == ["owner", "frozen", "copy", "given up"]
    page.get_by_role("button", name="Cancel").click()
    expect_verdict(page, "cancelled")
