"""Failing, killing and pausing nodes from the home page, and watching the bank recover."""

import re
from collections.abc import Callable

from playwright.sync_api import expect

from tests.browser.conftest import Visitor
from tests.browser.stage import back_to_live, open_view, send_transfer
from tests.browser.test_consensus import api_get

type Visit = Callable[..., Visitor]
KNOWS_SLOT_JS = """([node, slot]) => {
  const shown = document.querySelector(`[data-node-row='${node}'] [data-f=watermark]`).textContent;
  return Number(shown.replaceAll(",", "")) >= slot;
}"""


def test_transfer_commits_after_failover_and_the_old_leader_catches_up(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    cluster = page.locator("[data-cluster='2']")
    leader = cluster.locator("[data-node][data-lead]")
    expect(leader).to_have_count(1)
    old_leader_id = str(leader.get_attribute("data-node"))
    summary = page.locator("[data-cluster-row='2'] [data-f=leader]")
    old_summary = summary.inner_text()

    leader.click()
    page.locator(f"#node-{old_leader_id}").get_by_role("button", name="Fail").click()
    expect(page.locator(f"[data-node='{old_leader_id}']")).to_have_attribute("data-state", "failed")
    expect(page.get_by_label("Active faults")).to_contain_text(f"n{old_leader_id} failed")
    back_to_live(page)

    new_leader = cluster.locator(f"[data-node][data-lead]:not([data-node='{old_leader_id}'])")
    expect(new_leader).to_have_count(1)
    expect(summary).not_to_have_text(old_summary)
    # The cluster has nodes 4, 5 and 6. Accept either remaining node as the leader, because on a busy machine
    # the leader may change again during these checks.
    other_nodes_pattern = "|".join(node_id for node_id in "456" if node_id != old_leader_id)
    new_leader_pattern = re.compile(rf"n({other_nodes_pattern}) leads")
    expect(summary).to_contain_text(new_leader_pattern)
    open_view(page, "Events")
    expect(
        page.locator("[data-feed-list] [data-kind='paxos.leader']").filter(has_text=new_leader_pattern).first
    ).to_be_visible()
    open_view(page, "Nodes")

    send_transfer(page, "3101", "3102")
    details_url = page.get_by_role("link", name="Details", exact=True).get_attribute("href")
    [position] = api_get(visitor, f"/api{details_url}")["positions"]
    assert str(position["ballot"][1]) in other_nodes_pattern
    slot = position["slot"]
    page.get_by_role("button", name="Heal everything").click()
    expect(page.get_by_label("Active faults")).to_be_hidden()
    expect(page.locator(f"[data-node='{old_leader_id}']")).to_have_attribute("data-state", "up")
    page.wait_for_function(KNOWS_SLOT_JS, arg=[old_leader_id, slot])


def test_nodes_can_be_killed_restarted_paused_and_resumed(visit: Visit) -> None:
    page = visit().open_live_page("/#node-9")
    drawer = page.locator("#node-9")
    drawer.get_by_role("button", name="Kill").click()
    expect(page.locator("[data-node='9']")).to_have_attribute("data-state", re.compile("down|killed"))
    open_view(page, "Figures")
    page.get_by_text("Each node's role").click()
    page.get_by_role("link", name="n9", exact=True).click()
    drawer.get_by_role("button", name="Restart").click()
    expect(page.locator("[data-node='9']")).to_have_attribute("data-state", "up")
    expect(page.locator("[data-node-row='9'] [data-f=state-tag]")).to_have_text(re.compile("follower|leader"))

    page.goto("/#node-6")
    drawer = page.locator("#node-6")
    drawer.get_by_role("button", name="Pause").click()
    expect(page.locator("[data-node='6']")).to_have_attribute("data-state", "paused")
    page.locator("[data-node='6']").click()
    drawer.get_by_role("button", name="Resume").click()
    expect(page.locator("[data-node='6']")).to_have_attribute("data-state", "up")
