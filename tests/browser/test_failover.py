"""Failing, killing and pausing nodes from the Cluster page, and watching the bank recover."""

from __future__ import annotations

import re
from collections.abc import Callable

from playwright.sync_api import expect

from tests.browser.conftest import Visitor
from tests.browser.test_transfer import fill_transfer_form

Visit = Callable[..., Visitor]
HAS_APPLIED_SLOT_JS = """([node, slot]) => {
  const shown = document.querySelector(`[data-node='${node}'] [data-f=applied]`).textContent;
  return Number(shown.replaceAll(",", "")) >= slot;
}"""


def test_transfer_commits_after_failover_and_the_old_leader_catches_up(visit: Visit) -> None:
    page = visit().open_live_page()
    cluster = page.locator("[data-cluster='2']")
    leader = cluster.locator("[data-node][data-lead]")
    expect(leader).to_have_count(1)
    old_leader_id = str(leader.get_attribute("data-node"))
    old_ballot = leader.locator("[data-f=ballot]").inner_text()

    leader.click()
    page.locator(f"#node-{old_leader_id}").get_by_role("button", name="Fail").click()
    expect(page.locator(f"[data-node='{old_leader_id}']")).to_have_attribute("data-state", "failed")
    expect(page.get_by_label("Active faults")).to_contain_text(f"n{old_leader_id} failed")

    new_leader = cluster.locator(f"[data-node][data-lead]:not([data-node='{old_leader_id}'])")
    expect(new_leader).to_have_count(1)
    expect(new_leader.locator("[data-f=ballot]")).not_to_have_text(old_ballot)
    # The cluster has nodes 4, 5 and 6. Accept either remaining node as the leader, because on a busy machine
    # the leader may change again during these checks.
    other_nodes_pattern = "|".join(node_id for node_id in "456" if node_id != old_leader_id)
    new_leader_pattern = re.compile(rf"n({other_nodes_pattern}) leads")
    expect(cluster.locator("[data-f=leader]")).to_contain_text(new_leader_pattern)
    expect(
        page.locator("[data-feed-list] [data-kind='paxos.leader']").filter(has_text=new_leader_pattern).first
    ).to_be_visible()
    expect(page.locator("[data-kpi=elections]")).not_to_have_text("0")

    fill_transfer_form(page, "3101", "3102")
    expect(page.locator("[data-preview]")).to_contain_text(re.compile(rf"led by n({other_nodes_pattern})"))
    page.get_by_role("button", name="Send transfer").click()
    result = page.locator("[data-result=committed]")
    expect(result.locator("[data-result-ballot]")).to_have_text(
        re.compile(rf"\(\d+,({other_nodes_pattern})\)")
    )

    applied_slot = int(new_leader.locator("[data-f=applied]").inner_text().replace(",", ""))
    page.get_by_role("button", name="Heal everything").click()
    expect(page.get_by_label("Active faults")).to_be_hidden()
    expect(page.locator(f"[data-node='{old_leader_id}']")).to_have_attribute("data-state", "up")
    page.wait_for_function(HAS_APPLIED_SLOT_JS, arg=[old_leader_id, applied_slot])


def test_nodes_can_be_killed_restarted_paused_and_resumed(visit: Visit) -> None:
    page = visit().open_live_page("/#node-9")
    drawer = page.locator("#node-9")
    drawer.get_by_role("button", name="Kill").click()
    expect(page.locator("[data-node='9']")).to_have_attribute("data-state", re.compile("down|killed"))
    drawer.get_by_role("button", name="Restart").click()
    expect(page.locator("[data-node='9']")).to_have_attribute("data-state", "up", timeout=30_000)
    expect(page.locator("[data-node='9'] [data-f=role]")).to_have_text(re.compile("follower|leader"))

    page.goto("/#node-6")
    drawer = page.locator("#node-6")
    drawer.get_by_role("button", name="Pause").click()
    expect(page.locator("[data-node='6']")).to_have_attribute("data-state", "paused")
    drawer.get_by_role("button", name="Resume").click()
    expect(page.locator("[data-node='6']")).to_have_attribute("data-state", "up")
