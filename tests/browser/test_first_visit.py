"""A newcomer's first visit: send a transfer, kill a leader, run a benchmark, replay the election."""

import re
from collections.abc import Callable

from playwright.sync_api import expect

from tests.browser.conftest import Visitor
from tests.browser.menu import choose
from tests.browser.stage import back_to_live, open_view, read_position, send_transfer

type Visit = Callable[..., Visitor]


def test_first_visit_covers_transfer_failover_benchmark_and_replay(visit: Visit) -> None:
    page = visit().open_live_page()
    # Send a transfer and open its details.
    send_transfer(page, "2101", "5101")
    result = page.locator("[data-result=committed]")
    result.get_by_role("link", name="Details").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("2101 pays 1 to 5101")
    expect(
        page.get_by_role("img", name=re.compile("lanes|waterfall|step", re.IGNORECASE)).first
    ).to_be_visible()

    # Kill a leader and see that a newly elected leader commits the next transfer.
    choose(page, "Stage")
    page.locator("#live[data-link=live]").wait_for()
    cluster = page.locator("[data-cluster='1']")
    leader = cluster.locator("[data-node][data-lead]")
    old_leader_id = str(leader.get_attribute("data-node"))
    leader.click()
    page.locator(f"#node-{old_leader_id}").get_by_role("button", name="Kill").click()
    back_to_live(page)
    new_leader = cluster.locator(f"[data-node][data-lead]:not([data-node='{old_leader_id}'])")
    expect(new_leader).to_have_count(1)
    new_leader_id = str(new_leader.get_attribute("data-node"))
    open_view(page, "Events")
    feed = page.locator("[data-feed-list]")
    expect(feed).to_contain_text(f"n{new_leader_id} stood for election: no heartbeat from n{old_leader_id}")
    leader_event = feed.locator("[data-kind='paxos.leader']").first
    expect(leader_event).to_contain_text(f"n{new_leader_id} leads")
    open_view(page, "Nodes")
    send_transfer(page, "2102", "2103")

    # Start a benchmark and watch it.
    choose(page, "Benchmarks")
    page.get_by_text("All parameters").click()
    page.get_by_label("Operations", exact=True).fill("200")
    page.get_by_role("button", name="Run", exact=True).click()
    expect(page.locator("#bench-state")).to_contain_text("money conserved", timeout=90_000)
    expect(page.locator("#bench-state")).to_contain_text("replicas agree")

    # Go back to the moment of the election, and open the link to that moment.
    choose(page, "Stage")
    page.locator("#live[data-link=live]").wait_for()
    page.get_by_role("button", name="Rewind").click()
    # A rival's candidacy has a mark too, and on a loaded machine so have later elections.
    position = read_position(page)
    while f"n{new_leader_id} leads" not in position:
        page.get_by_role("button", name="Previous election").click()
        position = read_position(page, other_than=position)
    open_view(page, "Events")
    leader_events = page.locator("[data-feed-list] [data-kind='paxos.leader']").filter(
        has_text=f"n{new_leader_id} leads"
    )
    expect(leader_events.first).to_be_visible()
    moment_url = page.get_by_role("link", name="Link to this moment").get_attribute("href")
    assert moment_url is not None
    page.goto(moment_url)
    page.locator("body[data-replay-ready]").wait_for()
    expect(page.locator("#live")).to_contain_text("REPLAY")
    expect(cluster.locator(f"[data-node='{new_leader_id}'][data-lead]")).to_have_count(1)
    open_view(page, "Events")
    expect(page.locator("[data-feed-list]")).to_contain_text(f"n{new_leader_id} leads")

    # Restart the killed node, because later tests share this bank.
    page.goto(f"/#node-{old_leader_id}")
    page.locator("#live[data-link=live]").wait_for()
    page.locator(f"#node-{old_leader_id}").get_by_role("button", name="Restart").click()
    expect(page.locator(f"[data-node='{old_leader_id}']")).to_have_attribute(
        "data-state", "up", timeout=30_000
    )


def test_a_phone_starts_the_first_verification_above_its_picture(visit: Visit) -> None:
    page = visit(width=390).open_live_page("/lab/verify/")
    start = page.get_by_role("button", name="Run it now")
    expect(start).to_be_in_viewport()
    start.click()
    expect(page).to_have_url(re.compile(r"/lab/\d+/"))
    page.get_by_role("button", name="Cancel").click()
    expect(page.get_by_role("button", name="Run it again")).to_be_visible()
