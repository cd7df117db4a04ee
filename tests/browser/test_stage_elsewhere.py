"""The stage's controls work on every page that has a stage, not only at home."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import Visitor
from tests.browser.menu import choose
from tests.browser.stage import (
    back_to_live,
    go_to_the_diagrams_first_beat,
    open_view,
    start_transfer,
    step_to,
)
from tests.browser.test_consensus import api_post, force_election
from tests.browser.test_frame import check_legend_toggles
from tests.browser.test_recordings import wait_for_replay
from tests.browser.test_scenarios import run_step, start

type Visit = Callable[..., Visitor]
pytestmark = pytest.mark.controls


def re_enact(page: Page, transfer: str) -> None:
    step_to(page, "chosen")
    page.get_by_role("button", name="What if?").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("A re-enactment")
    expect(page.locator("[data-request=A]")).to_contain_text(transfer)


def use_the_diagram(page: Page) -> None:
    open_view(page, "Messages")
    step_to(page, "chosen")
    page.locator("[data-pick=arrow]").first.press("Enter")
    expect(page.locator(".stage-tip")).to_contain_text(" to n")
    go_to_the_diagrams_first_beat(page)
    open_view(page, "Nodes")


def test_a_transfers_page(visit: Visit) -> None:
    visitor = visit()
    transfer = api_post(visitor, "/api/transactions/", sender=961, receiver=962, amount=1)
    path = f"/transactions/{transfer['id']}/"
    page = visitor.open_live_page(path)
    use_the_diagram(page)
    re_enact(page, "961 pays 1 to 962")
    page.goto(path)
    step_to(page, "chosen")
    page.locator("#stage [data-account='962']").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("account 962")


def test_a_recordings_page(visit: Visit) -> None:
    visitor = visit()
    force_election(visitor, 2)
    page = visitor.open_live_page()
    start_transfer(page, "963", "964", "999999")
    page.locator("[data-result=aborted]").wait_for(state="attached")
    back_to_live(page)
    start_transfer(page, "963", "964")
    page.locator("[data-result=committed]").wait_for(state="attached")
    back_to_live(page)
    page.locator("#outcome").get_by_role("link", name="964").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("account 964")
    choose(page, "Recordings")
    page.locator("[data-row^=live]").first.get_by_role("link").first.click()
    wait_for_replay(page)
    page.get_by_role("slider", name="Time", exact=True).press("End")
    cluster = page.locator("[data-pick=cluster]").last
    cluster.press("Enter")
    expect(cluster.locator("title")).to_contain_text("back to all")
    open_view(page, "Figures")
    for name in ("throughput", "latency"):
        check_legend_toggles(page.locator(f"[data-chart={name}]"), lines=2)
    open_view(page, "Events")
    events = page.get_by_role("region", name="Events")
    for name, kind, question in (
        ("Nodes and checks", "paxos.leader", "lead cluster"),
        ("Transfers", "tx.", "abort"),
    ):
        events.get_by_role("button", name=name).click()
        events.locator(f"[data-kind^='{kind}']").get_by_role("button", name="Why?").first.click()
        expect(page.get_by_role("dialog").get_by_role("heading", level=2)).to_contain_text(question)
        page.keyboard.press("Escape")
    events.get_by_role("button", name="All", exact=True).click()
    events.locator("li", has_text=re.compile("963.*committed")).get_by_role(
        "button", name="Play"
    ).first.click()
    use_the_diagram(page)
    re_enact(page, "963 pays 1 to 964")


def test_a_scenarios_page(visit: Visit) -> None:
    page = visit().open_live_page("/lab/scenarios/")
    start(page, "Kill the leader", "a private")
    run_step(page)
    re_enact(page, "31 pays 4 to 32")
    page.go_back()
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("[data-verdict]")).to_have_text("cancelled")


def test_a_test_sets_page(visit: Visit) -> None:
    page = visit().open_live_page("/testsets/")
    page.get_by_role("button", name="Step through course-testcases.csv").click()
    page.get_by_role("button", name="Next").click()
    page.get_by_label("Show all results").check(timeout=60_000)
    page.get_by_role("button", name="Run the rest").click()
    expect(page.locator("#run")).to_contain_text("Set 2 is running")
    page.locator("#stop-set").click()
    expect(page.locator("#run")).to_contain_text("Next: watch set")
    page.locator("#set-1").get_by_role("button", name=" pays ").first.click()
    re_enact(page, " pays ")
