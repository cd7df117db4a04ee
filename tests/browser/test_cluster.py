"""The home page: link faults, node drawers, the event feed, charts, locks and unknown outcomes."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Visitor
from tests.browser.menu import choose_level
from tests.browser.stage import back_to_live, open_view, start_transfer
from tests.browser.test_consensus import api_post, auth_headers, force_election
from tests.browser.test_frame import check_legend_toggles

pytestmark = pytest.mark.controls
type Visit = Callable[..., Visitor]
PAUSE_NODES_JS = """([nodes, headers]) => Promise.all(nodes.map((node) =>
    fetch(`/api/nodes/${node}/pause/`, { method: "POST", headers }).then((answer) => answer.status)))"""


def test_link_dialog_adds_delay_and_loss_and_healing_removes_them(visit: Visit) -> None:
    page = visit().open_live_page("/?view=figures")
    fault_list = page.locator("#faults")
    break_link_button = page.get_by_role("button", name="Break a link")
    dialog = page.get_by_role("dialog", name="A link between nodes")

    break_link_button.click()
    dialog.get_by_role("button", name="Close").click()
    expect(dialog).to_be_hidden()

    break_link_button.click()
    dialog.get_by_label("From").select_option("8")
    dialog.get_by_label("To").select_option("3")
    dialog.locator("[data-link-value=delay_ms]").fill("120")
    dialog.get_by_role("button", name="Delay").click()
    expect(fault_list).to_contain_text("n8 → n3 delayed by 120 ms")
    expect(fault_list).to_contain_text("n3 → n8 delayed by 120 ms")
    break_link_button.click()
    dialog.locator("[data-link-value=loss]").fill("35")
    dialog.get_by_label("and back").uncheck()
    dialog.get_by_role("button", name="Lose", exact=True).click()
    expect(fault_list).to_contain_text(re.compile("n8 → n3 .*35 %"))
    expect(fault_list).to_contain_text("n3 → n8 delayed by 120 ms")
    page.get_by_role("button", name="Heal everything").click()
    expect(fault_list).to_be_hidden()


def test_node_drawer_fails_and_recovers_its_node_and_can_be_closed(visit: Visit) -> None:
    page = visit().open_live_page("/#node-8")
    drawer = page.locator("#node-8")
    drawer.get_by_role("button", name="Fail").click()
    expect(page.locator("[data-node='8']")).to_have_attribute("data-state", "failed")
    page.locator("[data-node='8']").click()
    drawer.get_by_role("button", name="Recover").click()
    expect(page.locator("[data-node='8']")).to_have_attribute("data-state", "up")
    page.locator("[data-node='8']").click()
    drawer.get_by_text("All figures of n8").click()
    expect(drawer.get_by_text("Checkpoint on disk, at slot")).to_be_visible()
    drawer.get_by_role("link", name="Close").click()
    expect(drawer).to_be_hidden()
    expect(page.locator("[data-node='8']")).to_be_focused()


def test_feed_follows_the_selected_filter_and_explanation_level(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    force_election(visitor, 2)
    feed_rows = page.locator("[data-feed-list] > li")
    start_transfer(page, "321", "322", "999999")
    page.locator("[data-result=aborted]").wait_for(state="attached")
    back_to_live(page)
    open_view(page, "Events")
    page.get_by_role("button", name="Transfers").click()
    expect(feed_rows.first).to_contain_text("321")
    expect(page.locator("[data-feed-list] > li:not([data-kind^='tx.'])")).to_have_count(0)
    feed_rows.first.get_by_role("button", name="Why?").click()
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("heading", level=2)).to_have_text("Why did the transaction abort?")
    page.keyboard.press("Escape")

    page.get_by_role("button", name="Nodes and checks", exact=True).click()
    expect(page.locator("[data-feed-list] > [data-kind^='tx.']")).to_have_count(0)
    election_rows = page.locator("[data-feed-list] > [data-kind='paxos.leader']")
    plain_text = str(election_rows.first.text_content())
    # Find the row by the start of its sentence, which is the same at both levels of explanation.
    sentence_start = plain_text[len("00:00:00") :].partition(" promised")[0]
    election_row = election_rows.filter(has_text=sentence_start).first
    choose_level(page, "course")
    expect(election_row).not_to_have_text(plain_text)
    election_row.get_by_role("button", name="Why?").click()
    expect(dialog.get_by_role("heading", level=2)).to_have_text(re.compile(r"^Why does n\d lead cluster"))
    dialog.get_by_label("Explain").select_option("plain")
    page.keyboard.press("Escape")
    expect(election_row).to_have_text(plain_text)
    page.get_by_role("button", name="All", exact=True).click()
    expect(page.locator("[data-feed-list] > [data-kind^='tx.']").first).to_be_visible()
    # Rewind to the start of the recording, when the feed had no transfers yet.
    page.get_by_role("button", name="Transfers").click()
    page.get_by_role("button", name="Rewind").click()
    page.get_by_role("slider", name="Time", exact=True).focus()
    page.keyboard.press("Home")
    expect(page.locator("[data-feed-empty]")).to_be_visible()
    back_to_live(page)
    feed_rows.get_by_role("link", name="from 321 to 322 aborted").first.click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("321 pays 999,999 to 322")


def test_chart_legends_hide_and_show_lines(visit: Visit) -> None:
    page = visit().open_live_page("/?view=figures")
    for name in ("throughput", "latency"):
        check_legend_toggles(page.locator(f"[data-chart={name}]"), lines=2)


def test_locks_are_explained_and_an_unknown_outcome_can_be_queried_again(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    transfer = api_post(visitor, "/api/transactions/", sender=325, receiver=3325, amount=1)
    # A real lock lasts only milliseconds, so the node's list of locks is faked. Everything else is real.
    lock = {"account": 3325, "tx": transfer["id"], "coordinator": 1}
    page.route("**/api/nodes/5/locks/", lambda route: route.fulfill(json={"node": 5, "locks": [lock]}))
    page.locator("[data-node='5']").click()
    page.get_by_role("button", name="Why is n5 as it is?").click()
    dialog = page.get_by_role("dialog")
    locks = dialog.locator("[data-why-locks]")
    expect(locks).to_contain_text("Account 3325 is locked: its transaction is prepared here")
    locks.get_by_role("button", name="Why?").click()
    expect(dialog.get_by_role("heading", level=2)).to_have_text("Why did the transaction commit?")

    # Pause all nodes of a cluster, so that the outcome of a transfer is unknown until they resume.
    # They must pause simultaneously. Otherwise, the remaining nodes would start an election, and there would
    # be no leader to send the transfer to.
    assert page.evaluate(PAUSE_NODES_JS, [[7, 8, 9], auth_headers(visitor)]) == [200, 200, 200]
    page.keyboard.press("Escape")
    start_transfer(page, "6325", "6326")
    # The client waits 20 seconds for an answer.
    page.locator("[data-result=unknown]").get_by_role("link", name="Details").click(timeout=60_000)
    api_post(visitor, "/api/faults/heal/")
    page.get_by_role("link", name="Ask again").click()
    expect(page.locator("#transaction")).to_contain_text(re.compile("committed|aborted"))
    expect(page.locator("#transaction")).to_contain_text("learned later")
    expect(page.locator("#transaction")).not_to_contain_text(" ms")
