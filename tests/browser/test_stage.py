"""The stage on the home page: its first screen, and following a transfer, a kill and a return."""

import re
from collections.abc import Callable
from itertools import groupby
from pathlib import Path

import pytest
from playwright.sync_api import WebSocketRoute, expect

from tests.browser.accessibility import problems_by_layout, serious_violations
from tests.browser.conftest import Visitor
from tests.browser.stage import (
    back_to_live,
    beats,
    moment_url,
    open_view,
    pills,
    read_position,
    save,
    send_transfer,
    start_transfer,
    step_to,
)
from tests.browser.test_consensus import api_get, api_post, current_leader, force_election
from tests.browser.test_recordings import wait_for_replay

type Visit = Callable[..., Visitor]
FIRST_SCREEN_JS = """() => {
  const picture = document.querySelector("[data-picture]");
  const isOnScreen = (element) => {
    const { top, bottom, width } = element.getBoundingClientRect();
    const isShown = element.checkVisibility({ visibilityProperty: true });
    return isShown && top < innerHeight && bottom > 0 && width > 1;
  };
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const texts = [];
  while (walker.nextNode()) {
    const { data, parentElement } = walker.currentNode;
    if (data.trim() && isOnScreen(parentElement)) texts.push([data, parentElement]);
  }
  const sizeOf = (one) => parseFloat(getComputedStyle(one).fontSize) * (one.getScreenCTM?.().a ?? 1);
  const controls = [...document.querySelectorAll("a, button, input, select, summary, [tabindex='0']")];
  const { width, height } = picture.getBoundingClientRect();
  return {
    share: (width * height) / (innerWidth * innerHeight),
    controls: controls.filter((control) => isOnScreen(control) && !picture.contains(control)).length,
    smallest: Math.min(...texts.map(([, element]) => sizeOf(element))),
  };
}"""


def in_order(wanted: list[str], seen: list[str]) -> bool:
    rest = iter(seen)
    return all(item in rest for item in wanted)


def test_first_screen_is_the_picture_and_grows_with_the_window(visit: Visit) -> None:
    page = visit(viewport={"width": 1280, "height": 720}).open_live_page()
    expect(page.locator("[data-node][data-lead]")).to_have_count(3)
    screen = page.evaluate(FIRST_SCREEN_JS)
    assert screen["share"] >= 0.65 and screen["controls"] <= 20, screen
    assert screen["smallest"] >= 12.99, screen
    page.set_viewport_size({"width": 1920, "height": 1080})
    expect(page.locator("[data-picture]")).not_to_have_css("--unit", "1px")
    assert page.evaluate(FIRST_SCREEN_JS)["smallest"] >= 18
    page.keyboard.press("p")
    assert page.evaluate(FIRST_SCREEN_JS)["controls"] == 0
    expect(page.locator("[data-caption]")).to_be_in_viewport(ratio=1)


def test_one_click_plays_two_phase_commit_and_its_paxos_rounds(visit: Visit, axe: str) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    sender = page.get_by_label("From account").input_value()
    balance = api_get(visitor, f"/api/accounts/{sender}/")["balance"]
    page.get_by_role("button", name="Send a transfer").click()
    card = page.locator(f"[data-account='{sender}']")
    kinds, messages, locks = [], [], []
    for kind in beats(page):
        kinds.append(kind)
        messages += pills(page)
        locks.append(card.get_attribute("data-locked") is not None)
    assert kinds.count("chosen") == 4, "each of the two clusters logs a prepare and a decision"
    assert in_order(
        ["request", "tx.prepare", "accept", "accepted", "tx.vote", "tx.decision", "tx.ack"], messages
    )
    assert [is_locked for is_locked, _ in groupby(locks)] == [False, True, False]
    expect(card.locator(".amount")).to_have_text(f"{balance} → {balance - 1}")
    expect(page.locator("#live")).to_contain_text("REPLAY")
    assert problems_by_layout(page, axe) == {}

    # The address opens the same beats again.
    page.set_viewport_size({"width": 1280, "height": 900})
    page.reload()
    assert list(beats(page)).count("chosen") == 4
    back_to_live(page)
    expect(page).not_to_have_url(re.compile("follow="))


@pytest.mark.controls
def test_beats_play_pause_and_step_and_are_saved_as_a_file(visit: Visit, axe: str, tmp_path: Path) -> None:
    page = visit(reduced_motion="no-preference").open_live_page()
    start_transfer(page, "851", "852")
    stage = page.locator("#stage")
    expect(stage).to_have_attribute("data-following", "propose")
    page.get_by_role("button", name="Pause the beats").click()
    expect(page.locator("#stage[data-playing]")).to_have_count(0)
    step_to(page, "propose")
    expect(page.locator(".pill[data-message=accept]")).to_have_count(2)
    expect(page.locator("[data-cell=accepted] [data-tx=A]")).to_have_count(1)
    expect(page.locator("[data-cell=chosen] [data-tx=A]")).to_have_count(0)
    page.get_by_role("button", name="One beat back").click()
    expect(stage).to_have_attribute("data-following", "request")
    page.get_by_role("button", name="One beat forward").click()
    expect(stage).to_have_attribute("data-following", "propose")
    kinds = list(beats(page))
    assert in_order(["request", "propose", "accept", "chosen", "applied", "reply"], kinds)

    saved = page.context.browser.new_context(offline=True).new_page()  # type: ignore[union-attr]
    try:
        problems: list[str] = []
        saved.on("pageerror", lambda error: problems.append(str(error)))
        saved.on("requestfailed", lambda request: problems.append(request.url))
        saved.goto(save(page, tmp_path).as_uri())
        expect(saved.locator("#stage")).to_have_attribute("data-following", "propose")
        assert list(beats(saved)) == kinds
        assert serious_violations(saved, axe) == []
        slide = tmp_path / "slide.html"
        slide.write_text('<iframe src="saved.html" width="720" height="405"></iframe>', encoding="utf-8")
        saved.goto(slide.as_uri())
        for part in ("[data-caption]", "[data-node='1']", "[data-beat=play]"):
            expect(saved.frame_locator("iframe").locator(part)).to_be_in_viewport(ratio=1)
        assert problems == []
    finally:
        saved.context.close()


def test_abort_at_the_payer_shows_the_undo_at_the_payee(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    # The payer's round is slowed, or its abort could reach the payee's cluster before that has locked.
    leader = current_leader(visitor, 1)
    for follower in {1, 2, 3} - {leader}:
        api_post(visitor, "/api/links/", **{"from": follower, "to": leader, "delay_ms": 150})
    start_transfer(page, "853", "3853", "500")
    card = page.locator("[data-account='3853']")
    amounts = [card.locator(".amount").text_content() for _ in beats(page)]
    assert [amount for amount, _ in groupby(amounts)] == ["10", "10 → 510", "510 → 10"]
    expect(page.locator("[data-outcome-shown=aborted]")).to_be_visible()
    visitor.heal()


def test_kill_plays_the_election_and_restart_the_catching_up(visit: Visit) -> None:
    page = visit().open_live_page()
    page.get_by_role("button", name="Cluster 2: open").press("Enter")
    expect(page.locator("[data-link='1-2']")).to_have_count(0)
    old_leader = page.locator("[data-cluster='2'] [data-lead]").get_attribute("data-node")
    page.get_by_role("button", name="Kill the leader").click()
    kinds = list(beats(page))
    assert in_order(
        ["fault", "silence", "timeout", "stand", "promise", "elected", "newview", "chosen"], kinds
    )
    dead = page.locator(f"[data-node='{old_leader}']")
    expect(dead).to_have_attribute("data-state", "down")
    expect(page.locator("[data-cluster='2'] [data-lead]")).to_have_count(1)
    expect(page.locator("[data-cell=chosen]", has_text="NEW-VIEW").first).to_be_visible()

    # A replay has no button that reaches the live bank, and a click on a node only says so.
    expect(page.get_by_role("button", name=re.compile("Kill|Restart|Send a|Redistribute"))).to_have_count(0)
    dead.click()
    expect(page.locator("#toasts")).to_contain_text("replay")
    back_to_live(page)
    page.get_by_role("button", name=f"Restart n{old_leader}").click()
    step_to(page, "return")
    missing = page.locator("[data-cell=empty]").count()
    assert "caught up" in list(beats(page))
    assert page.locator("[data-cell=empty]").count() < missing
    expect(dead).to_have_attribute("data-state", "up")


def test_kill_is_played_from_the_recording_if_the_page_misses_its_events(visit: Visit) -> None:
    visitor = visit()
    routes: list[WebSocketRoute] = []
    is_deaf = False

    def relay(route: WebSocketRoute) -> None:
        routes.append(route)
        route.connect_to_server().on_message(lambda message: None if is_deaf else route.send(message))

    visitor.page.route_web_socket(re.compile("/ws/live/"), relay)
    page = visitor.open_live_page()
    old_leader = current_leader(visitor, 1)
    expect(page.locator(f"[data-node='{old_leader}'][data-lead]")).to_be_visible()
    is_deaf = True
    with page.expect_response(re.compile("/kill/")):
        page.get_by_role("button", name="Kill the leader").click()
    routes[0].close(code=1001)  # "going away"
    is_deaf = False
    assert in_order(["fault", "stand", "promise", "elected", "chosen"], list(beats(page)))
    visitor.heal()


def test_arrow_keys_reach_nodes_links_slots_and_clusters(visit: Visit) -> None:
    page = visit().open_live_page()
    send_transfer(page, "854", "855")
    expect(page.locator("[data-picture] svg [tabindex='0']")).to_have_count(1)
    page.get_by_label("From account").focus()
    page.keyboard.press("Shift+Tab")
    expect(page.locator("[data-pick=node]:focus")).to_have_count(1)
    page.keyboard.press("Shift+Tab")
    expect(page.locator("[data-picture] :focus")).to_have_count(0)
    page.keyboard.press("Tab")
    reached = set()
    for key in ["ArrowLeft"] * 2 + ["ArrowUp"] * 3 + ["ArrowRight"] + ["ArrowDown"] * 6:
        page.keyboard.press(key)
        reached.add(page.evaluate("document.activeElement.dataset.pick"))
    assert reached == {"node", "link", "slot", "cluster"}


@pytest.mark.controls
@pytest.mark.parametrize("place", ["live", "recording"])
def test_slots_events_and_paused_moments_open_on_the_stage(visit: Visit, place: str, tmp_path: Path) -> None:
    visitor = visit()
    force_election(visitor, 3)
    page = visitor.open_live_page()
    sender = "856" if place == "live" else "858"
    send_transfer(page, sender, "857")
    address = moment_url(page)
    if place == "recording":
        address = re.sub(r"/\?recording=([^&]+)&", r"/recordings/\1/?", address)
    page.goto(address)
    wait_for_replay(page)
    leave = page.get_by_role("button", name="Back to the recording")
    menu = page.locator("[data-slot-menu]")
    slot = page.locator("[data-pick=slot]", has_text=f"{sender}→857")
    slot.click()
    menu.get_by_role("button", name="Why?").click()
    expect(page.get_by_role("dialog").get_by_role("heading", level=2)).to_contain_text("Why is slot")
    page.keyboard.press("Escape")
    slot.click()
    menu.get_by_role("button", name="Play this slot").click()
    assert in_order(["propose", "accept", "chosen", "applied"], list(beats(page)))
    for name in ("One beat back", "One beat forward", "Play the beats"):
        page.get_by_role("button", name=name).click()
    assert save(page, tmp_path).stat().st_size < 500_000
    leave.click()

    open_view(page, "Events")
    page.locator("[data-feed-list] li").filter(has_text="leads cluster 3").first.get_by_role(
        "button", name="Play"
    ).click()
    assert in_order(["fault", "stand", "promise", "elected"], list(beats(page)))
    leave.click()

    open_view(page, "Nodes")
    # Paused on the sending of an Accept, the message is drawn and its slot is not yet chosen.
    page.locator("#main").focus()
    position = read_position(page)
    while not re.search(r"n[1-3] sent Accept\b", position):
        page.keyboard.press(",")
        position = read_position(page, other_than=position)
    expect(page.locator(".pill[data-hue='1'][data-message=accept]").last).to_be_visible()
    number = re.findall(r"slot (\d+)", position)[0]
    column = page.locator(f"[data-hue='1'] [data-slot='{number}']")
    expect(column.locator("[data-cell=accepted]").first).to_be_visible()
    expect(column.locator("[data-cell=chosen]")).to_have_count(0)
    page.get_by_role("button", name="Explain this step").click()
    step_to(page, "chosen")


def test_a_phone_shows_the_last_round_from_its_accept(visit: Visit) -> None:
    page = visit(width=390).open_live_page("/?view=messages")
    expect(page.locator(".recent-messages").get_by_text("Accept", exact=True).first).to_be_visible()


def test_phases_get_their_names_back_in_a_wider_window(visit: Visit) -> None:
    page = visit(width=390).open_live_page()
    start_transfer(page, "2641", "8641")
    step_to(page, "vote")
    dots = page.locator(".stage-phases[data-crowded]")
    expect(dots).to_have_count(1)
    page.set_viewport_size({"width": 1280, "height": 720})
    expect(dots).to_have_count(0)
