"""The story of the first page: fail the leader by a click, see the election, send again, heal."""

from __future__ import annotations

import re
from collections.abc import Callable

from playwright.sync_api import expect

from tests.browser.conftest import Visitor
from tests.browser.test_transfer import fill

Visit = Callable[..., Visitor]
CAUGHT_UP = """([node, slot]) => {
  const shown = document.querySelector(`[data-node='${node}'] [data-f=applied]`).textContent;
  return Number(shown.replaceAll(",", "")) >= slot;
}"""


def test_fail_the_leader_and_send_again(visit: Visit) -> None:
    page = visit().live()
    cluster = page.locator("[data-cluster='2']")
    leader = cluster.locator("[data-node][data-lead]")
    expect(leader).to_have_count(1)
    old = str(leader.get_attribute("data-node"))
    ballot = leader.locator("[data-f=ballot]").inner_text()

    leader.click()
    page.locator(f"#node-{old}").get_by_role("button", name="Fail").click()
    expect(page.locator(f"[data-node='{old}']")).to_have_attribute("data-state", "failed")
    expect(page.get_by_label("Active faults")).to_contain_text(f"n{old} failed")

    new = cluster.locator(f"[data-node][data-lead]:not([data-node='{old}'])")
    expect(new).to_have_count(1)
    expect(new.locator("[data-f=ballot]")).not_to_have_text(ballot)
    # One of the two others leads; on a loaded machine it may lose the lead to the other while this looks.
    others = "|".join(number for number in "456" if number != old)
    leads = re.compile(rf"n({others}) leads")
    expect(cluster.locator("[data-f=leader]")).to_contain_text(leads)
    expect(
        page.locator("[data-feed-list] [data-kind='paxos.leader']").filter(has_text=leads).first
    ).to_be_visible()
    expect(page.locator("[data-kpi=elections]")).not_to_have_text("0")

    fill(page, "3101", "3102")
    expect(page.locator("[data-preview]")).to_contain_text(re.compile(rf"led by n({others})"))
    page.get_by_role("button", name="Send transfer").click()
    result = page.locator("[data-result=committed]")
    expect(result.locator("[data-result-ballot]")).to_have_text(re.compile(rf"\(\d+,({others})\)"))

    applied = int(new.locator("[data-f=applied]").inner_text().replace(",", ""))
    page.get_by_role("button", name="Heal everything").click()
    expect(page.get_by_label("Active faults")).to_be_hidden()
    expect(page.locator(f"[data-node='{old}']")).to_have_attribute("data-state", "up")
    page.wait_for_function(CAUGHT_UP, arg=[old, applied])


def test_a_node_is_killed_and_restarted_and_another_paused_and_resumed(visit: Visit) -> None:
    page = visit().live("/#node-9")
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
