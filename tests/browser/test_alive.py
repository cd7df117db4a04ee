"""Two features of the home page: ambient traffic and the "Why?" dialog.

Ambient traffic is a stream of background transfers.
"""

import re
from collections.abc import Callable

from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.menu import choose_level
from tests.browser.stage import open_view
from tests.browser.test_consensus import api_post

type Visit = Callable[..., Visitor]


def test_ambient_traffic_is_labelled_and_has_a_switch(visit: Visit) -> None:
    page = visit().open_live_page()
    switch = page.get_by_role("switch", name="Ambient traffic")
    expect(switch).to_have_attribute("aria-checked", "false")
    switch.click()
    expect(page.locator("[data-ambient]")).to_have_text("10 a second")
    expect(page.get_by_text("payments of zero")).to_be_in_viewport()
    open_view(page, "Events")
    page.get_by_role("button", name="Transfers").click()
    expect(page.locator("[data-feed-list] .tag", has_text="ambient").first).to_be_visible()
    page.get_by_role("button", name="All", exact=True).click()
    expect(page.locator("[data-feed-list] .tag", has_text="ambient")).to_have_count(0)
    switch.click()
    expect(page.locator("[data-ambient]")).to_have_text("off")
    expect(page.locator(".toast").last).to_contain_text("off, and stays off")
    page.reload()
    expect(page.get_by_role("switch", name="Ambient traffic")).to_have_attribute("aria-checked", "false")


def test_why_dialog_has_detail_levels_and_tooltips_and_survives_a_failover(visit: Visit, axe: str) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    leader = page.locator(".node[data-lead]").first
    leader_id = leader.get_attribute("data-node")
    leader.click()
    page.get_by_role("button", name=f"Why is n{leader_id} as it is?").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("heading", level=2)).to_have_text(
        re.compile(f"^Why does n{leader_id} lead cluster")
    )
    reasons = dialog.locator("[data-why-links] li")
    expect(reasons.first).to_contain_text(f"n{leader_id} leads cluster")
    api_post(visitor, f"/api/nodes/{leader_id}/fail/")
    expect(page.locator(f".node[data-node='{leader_id}'][data-lead]")).to_have_count(0)
    dialog.get_by_label("Explain").select_option("paper")
    expect(reasons.first).to_contain_text("[Lamport, Paxos Made Simple")
    expect(reasons.first).to_contain_text(f"n{leader_id} leads cluster")
    visitor.heal()
    term = dialog.locator(".term[tabindex]").first
    term.focus()
    tooltip = page.get_by_role("tooltip")
    expect(tooltip).to_be_visible()
    expect(term).to_have_attribute("aria-describedby", "term-tip")
    assert serious_violations(page, axe, within="dialog[open], #term-tip") == []
    page.keyboard.press("Escape")
    expect(tooltip).to_be_hidden()
    page.reload()
    expect(page.locator("[data-level]").first).to_have_value("paper")
    choose_level(page, "plain")
