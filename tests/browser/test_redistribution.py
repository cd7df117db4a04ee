"""Redistribution on the map. These tests move accounts, so each has a bank of its own."""

import itertools
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, Page, expect

from tests.browser import stage
from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank, write_long_timeout_config
from tests.browser.conftest import Visitor
from tests.browser.map import click_dot, expect_dots, expect_state, show_state
from tests.browser.test_consensus import api_get, api_post
from tests.browser.test_frame import check_legend_toggles
from tests.browser.test_recordings import wait_for_replay
from tests.browser.test_scenarios import start
from tests.waiting import until_blocking

pytestmark = [pytest.mark.alone, pytest.mark.controls, pytest.mark.timeout(400)]
WAIT_MS = 60_000
ACCOUNTS = 360
BY_NUMBER = [1] * 120 + [2] * 120 + [3] * 120
STATES = ["traffic", "groups", "divide", "plan", "move", "result"]


@pytest.fixture
def visitor(browser: Browser, tmp_path: Path) -> Iterator[Visitor]:
    config = write_long_timeout_config(tmp_path / "bank.yaml", accounts=ACCOUNTS, balance=1_000)
    with running_bank(tmp_path / "bank", *config) as url:
        visitor = Visitor(browser, url, viewport={"width": 1280, "height": 720}, reduced_motion="reduce")
        visitor.sign_in()
        yield visitor
        visitor.close()
    assert visitor.page_problems == []


def click(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click(timeout=WAIT_MS)


def unfold(page: Page, name: str) -> None:
    """Use one of the controls that a result keeps under *More*."""
    click(page, "More")
    page.locator("#map-folded").get_by_text(name, exact=True).click()


def shard_map(visitor: Visitor) -> list[int]:
    return list(api_get(visitor, "/api/shard-map/")["cells"])


def shown_run(visitor: Visitor) -> Any:
    return api_get(visitor, f"/api{urlsplit(visitor.page.url).path.removeprefix(visitor.prefix)}")


def shown_shares(page: Page) -> list[float]:
    return [
        float(share)
        for share in re.findall(r"[\d.]+", page.locator("[data-figure=share] strong").inner_text())
    ]


def cut_between(visitor: Visitor, cluster: int, other: int) -> None:
    """Stall the batches between two clusters. Followers forward messages, so their links are cut too."""
    for node, peer in itertools.product(*(range(3 * one - 2, 3 * one + 1) for one in (cluster, other))):
        api_post(visitor, "/api/links/", **{"from": node, "to": peer, "both": True, "cut": True})


def test_one_click_sorts_the_bank(visitor: Visitor, axe: str, tmp_path: Path) -> None:
    page = visitor.page
    click(page, "Redistribute")
    expect_state(page, "result")
    run, url, sorted_owners = shown_run(visitor), page.url, expect_dots(page, shard_map(visitor))
    shares = [run[name]["cross_shard_pct"] for name in ("before", "observed")]
    assert shares[0] > 55 > 20 > shares[1]
    assert shown_shares(page) == pytest.approx(shares, abs=0.5)
    expect(page.locator("[data-caption]")).to_have_text(re.compile(r"\d\s%\s→\s\d+\s%"))
    assert serious_violations(page, axe) == []
    _step_through_the_states(page, sorted_owners)
    _ask_why(page, run["moves"][0][0])
    _look_at_the_charts(visitor, url)
    _follow_a_batch(visitor, url)

    click(page, "More")
    file = stage.save(page, tmp_path)
    saved = visitor.context.new_page()
    saved.goto(file.as_uri())
    for state, owners in (("traffic", BY_NUMBER), ("result", sorted_owners)):
        show_state(saved, state)
        expect_dots(saved, owners)
    assert shown_shares(saved) == pytest.approx(shares, abs=0.5)
    saved.close()

    click(page, "Undo moves")
    expect(page).not_to_have_url(url)
    expect_state(page, "result")
    assert expect_dots(page, BY_NUMBER) == shard_map(visitor)
    expect(page.locator("#state")).to_contain_text(f"Plan {shown_run(visitor)['id'][:8]}")
    page.goto(f"{page.url}?account={run['moves'][0][0]}")
    page.locator("#why").get_by_role("link", name=run["id"][:8]).click()
    page.go_back()
    page.locator("#state").get_by_role("link", name=run["id"][:8]).click()
    expect_dots(page, sorted_owners)
    _watch_the_recording(visitor, run, sorted_owners, tmp_path)


def _step_through_the_states(page: Page, sorted_owners: list[int]) -> None:
    unfold(page, "Play again")
    click(page, "Pause the beats")
    show_state(page, "traffic")
    expect_dots(page, BY_NUMBER)
    for state in STATES[1:]:
        left = page.locator(".map-picture").get_attribute("data-state")
        while page.locator(".map-picture").get_attribute("data-state") == left:  # Divide has several beats
            click(page, "One beat forward")
        expect_state(page, state)
    click(page, "One beat back")
    moment = page.get_by_role("slider", name="Moment of the move")
    for key, owners in (("End", sorted_owners), ("Home", BY_NUMBER)):
        moment.press(key)
        expect_dots(page, owners)
    for _ in range(5):
        moment.press("PageUp")
    owners, flows = page.locator(".map-picture").evaluate(
        "({ map: { scene } }) => [[...scene.owners], scene.flows ?? []]"
    )
    to_go = Counter((now, end) for now, end in zip(owners, sorted_owners, strict=True) if now != end)
    assert {(flow["from"], flow["to"]): flow["count"] for flow in flows} == to_go
    assert to_go and owners != list(BY_NUMBER), "the moves are under way"
    show_state(page, "plan")
    expect(page.locator("#live")).to_contain_text("REPLAY")
    flows = page.locator(".map-picture").evaluate("(root) => root.map.scene.flows")
    routes = Counter((was, now) for was, now in zip(BY_NUMBER, sorted_owners, strict=True) if was != now)
    assert {(flow["from"], flow["to"]): flow["count"] for flow in flows} == routes
    show_state(page, "groups")
    page.reload()
    expect_state(page, "groups")
    page.get_by_role("link", name="Divide by hand").click()
    expect(page).to_have_url(re.compile("/shards/by-hand/"))
    page.go_back()
    show_state(page, "result")


def _ask_why(page: Page, account: int) -> None:
    picture, card, why = page.locator("[data-picture]"), page.locator(".map-card"), page.locator("#why")
    click_dot(page, account)
    expect(card).to_contain_text(re.compile(rf"Account {account}\D.*moved from"))
    expect(picture).to_have_attribute("data-zoomed", "")
    for name, path in (
        ("Balance", f"/accounts/{account}/"),
        ("Divide by hand", "/shards/by-hand/"),
    ):
        card.get_by_role("link", name=name).click()
        expect(page).to_have_url(re.compile(re.escape(path)))
        page.go_back()
    card.get_by_role("link", name="Why?").click()
    expect(why.locator("h2")).to_have_text(f"Why account {account} moved")
    click(page, "Show all")
    expect(picture).not_to_have_attribute("data-zoomed", "")
    page.keyboard.press("ArrowRight")
    expect(card).to_contain_text(re.compile(r"Account 1\D"))
    page.keyboard.press("Escape")
    why.locator(".why-partners a").first.click()
    expect(page).to_have_url(re.compile(r"/accounts/\d+/$"))
    page.go_back()
    why.get_by_label("Account").fill(str(account))
    why.get_by_role("button", name="Why?").click()
    why.get_by_role("link", name="the moment on the map").click()
    expect(page.get_by_role("region", name="Time", exact=True)).to_be_visible()
    expect(card).to_contain_text(f"Account {account}")
    page.goto(f"/accounts/{account}/")
    page.get_by_role("link", name="Why it moved").click()
    expect(why.locator("h2")).to_have_text(f"Why account {account} moved")
    expect(page.locator("[data-charts]")).to_be_visible()
    expect(why.locator("h2")).to_be_in_viewport()


def _look_at_the_charts(visitor: Visitor, url: str) -> None:
    page = visitor.page
    page.goto(url)
    page.locator("[data-charts]").scroll_into_view_if_needed()
    for name, lines in (("share", 2), ("rate", 2), ("course", 3)):
        chart = page.locator(f"[data-chart={name}]")
        expect(chart).to_have_attribute("aria-label", re.compile(r"latest values: [^:]* \d"))
        check_legend_toggles(chart, lines)
        chart.press("Home")
        expect(chart).to_have_attribute("aria-label", re.compile(r", at -?\d"))
    page.get_by_text("All figures, and").click()
    measured = page.get_by_role("row", name="measured").get_by_role("cell").nth(1).inner_text()
    is_ascribed = shown_run(visitor)["speedup"] is not None  # on a busy machine it may not be
    rates = page.locator(".state-bars[data-unit=''] [data-of=measured] + strong")
    expect(rates).to_have_text([measured.removesuffix(" /s")] if is_ascribed else [])
    page.locator("#state").get_by_role("link", name="moves").click()
    expect(page).to_have_url(re.compile("/moves/$"))


def _use_the_time_line(visitor: Visitor, batches: list[Any]) -> None:
    """It has the focus after the way back from the stage, and that batch is chosen."""
    page = visitor.page
    chart, chosen = page.get_by_role("img", name="Time line"), page.locator(".timeline-batch")
    expect(chart).to_be_focused()
    played = chosen.inner_text()
    chart.press("Enter")
    page.get_by_role("link", name="Back to the time line").click()
    expect(chosen).to_have_text(played)
    expect(page.locator("#timeline h2")).to_contain_text(f"{len(batches)} batches")
    lanes = Counter(f"{batch['from']} → {batch['to']}" for batch in batches)
    for name, count in lanes.items():
        expect(page.get_by_role("row", name=name).get_by_role("cell").first).to_have_text(str(count))
    chart.press("End")
    expect(chosen).to_contain_text(f"Batch {batches[-1]['number']}:")
    zoom_out = page.get_by_role("button", name="Zoom out")
    page.get_by_role("button", name="Zoom in").click()
    zoom_out.click()
    expect(zoom_out).to_be_disabled()


def _follow_a_batch(visitor: Visitor, url: str) -> None:
    page, batches = visitor.page, api_get(visitor, f"/api{urlsplit(url).path}batches/")["batches"]
    page.goto(url)
    offers = page.locator(".timeline-clips").get_by_role("link")
    expect(offers.first).to_be_visible()
    for index in range(offers.count()):
        number = (offers.nth(index).get_attribute("aria-label") or "").rpartition(" ")[2]
        offers.nth(index).click()
        expect(page.locator("#stage[data-following]")).to_contain_text(f"batch {number}")
        has_rolled_back = batches[int(number)]["phase"] == "rolled_back"  # on a busy machine
        phases = re.compile("Freeze.*Roll back" if has_rolled_back else "FreezeCopy")
        expect(page.get_by_role("group", name="Phases")).to_contain_text(phases)
        page.get_by_role("link", name="Back to the time line").click()
        expect(page.locator(".timeline-batch")).to_contain_text(f"Batch {number}:")
    _use_the_time_line(visitor, batches)
    dots = api_get(visitor, f"/api{urlsplit(url).path}picture/")["dots"]
    kept = {clip["number"] for clip in api_get(visitor, f"/api{urlsplit(url).path}timeline/")["clips"]}
    page.goto(f"{url}?account={dots[batches[min(kept)]['dots'][0]]}")
    page.get_by_role("link", name="Its batch").click()
    expect(page.locator("#stage[data-following]")).to_be_visible()
    page.goto(url)


def _watch_the_recording(visitor: Visitor, run: Any, sorted_owners: list[int], folder: Path) -> None:
    """The recording and its saved page show the plan before the first batch, and then the result."""
    page = visitor.page
    recording = next(one for one in api_get(visitor, "/api/recordings/")["results"] if one["src"] == "live")
    started = page.evaluate("time => 1000 * Date.parse(time)", run["started"])
    # A recording advances by events, and the plan's last one comes only after its end is stored.
    events = api_get(visitor, f"/api/recordings/{recording['id']}/events?kinds=mig.done")["events"]
    ended = max(event["ts"] for event in events if event.get("plan") == run["id"])
    for time, state, owners in (
        (started - 100_000, "plan", BY_NUMBER),
        (ended + 100_000, "result", sorted_owners),
    ):
        page.goto(f"/recordings/{recording['id']}/?t={time}&view=map")
        wait_for_replay(page)
        expect_state(page, state)
        expect_dots(page, owners)
    click_dot(page, run["moves"][-1][0])
    click(page, "Follow its batch")
    expect(page.locator("#stage[data-following]:not([data-mapped])")).to_be_visible()
    click(page, "Back to the recording")
    click(page, "Show all")
    export = f"/api/recordings/{recording['id']}/export?format=page&from={ended}&to={ended + 200_000}"
    (folder / "recording.html").write_bytes(visitor.context.request.get(export).body())
    saved = visitor.context.new_page()
    saved.goto((folder / "recording.html").as_uri() + f"?t={ended + 100_000}")
    click(saved, "Map")
    expect_state(saved, "result")
    expect_dots(saved, sorted_owners)


def test_every_dot_has_its_owner_while_a_leader_is_killed(visitor: Visitor, axe: str) -> None:
    page = visitor.open_live_page("/shards/")
    click(page, "Options")
    click(page, "Plan only")
    expect_state(page, "plan")
    expect_dots(page, BY_NUMBER)
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    page.set_viewport_size({"width": 1280, "height": 720})
    planned = list(BY_NUMBER)
    for account, _, target in shown_run(visitor)["moves"]:
        planned[account - 1] = target

    # With these links cut, the plan can begin and cannot end.
    cut_between(visitor, 2, 3)
    click(page, "Move them")
    expect(page.locator(".map-facts")).to_have_text(re.compile(r"^[1-9]\d* of"), timeout=WAIT_MS)
    leader = api_get(visitor, "/api/clusters/")["results"][1]["leader"]
    click(page, "Cluster 2")
    click(page, f"Kill its leader, n{leader}")
    expect(page.locator("[data-caption]")).to_contain_text("lost its leader", timeout=WAIT_MS)
    expect(page.locator("#timeline")).to_contain_text(f"node {leader} down", timeout=WAIT_MS)
    assert expect_dots(page, lambda: shard_map(visitor)) not in (BY_NUMBER, planned)
    expect(page.get_by_role("button", name="Pause the beats")).to_be_disabled()
    click(page, "Pause moves")
    expect(page.get_by_role("button", name="Resume moves")).to_be_visible()
    assert expect_dots(page, lambda: shard_map(visitor)) not in (BY_NUMBER, planned)
    page.goto("/redistributions/")
    page.get_by_role("link", name="One is in progress").click()
    expect_state(page, "move")
    (recording,) = api_get(visitor, "/api/recordings/")["results"]
    rollbacks = f"/api/recordings/{recording['id']}/events?kinds=mig.abort"
    until_blocking(lambda: api_get(visitor, rollbacks)["events"], timeout_s=WAIT_MS / 1e3)
    click(page, "Cluster 2")
    click(page, "Heal it")
    until_blocking(lambda: not api_get(visitor, "/api/faults/")["results"])
    click(page, "Resume moves")
    expect_state(page, "result")
    assert expect_dots(page, planned) == shard_map(visitor)
    page.get_by_role("link", name="Play a rollback").click()
    expect(page.get_by_role("group", name="Phases")).to_contain_text(re.compile("Freeze.*Roll back.*Drop"))
    page.get_by_role("link", name="Back to the time line").click()
    expect(page.locator(".timeline-batch")).to_contain_text("roll")

    until_blocking(lambda: api_get(visitor, f"/api/nodes/{leader}/")["connected"])
    for pair in ((1, 2), (1, 3), (2, 3)):
        cut_between(visitor, *pair)
    for name in ("Undo moves", "Pause moves", "Stop here"):
        click(page, name)
    visitor.heal()
    expect_state(page, "result")
    assert expect_dots(page, shard_map(visitor)) != BY_NUMBER
    page.goto("/shards/")
    expect_dots(page, shard_map(visitor))


def test_own_transfers_come_together_by_number(visitor: Visitor) -> None:
    pairs = [(1, 121), (121, 241), (5, 300), (200, 340)]
    for sender, receiver in pairs:
        api_post(visitor, "/api/transactions/", sender=sender, receiver=receiver, amount=1)
    page, card = visitor.open_live_page("/shards/?account=121"), visitor.page.locator(".map-card")
    expect(card.locator(".cluster-tag")).to_have_text(["1", "241"])
    for name, path in (("Why?", "/redistributions/"), ("Balance", "/accounts/")):
        card.get_by_role("link", name=name).click()
        expect(page).to_have_url(re.compile(path))
        page.goto("/shards/?account=121")
    click(page, "Show all")
    page.reload()
    expect(page.get_by_role("button", name="Move only my")).to_be_visible()
    click_dot(page, 241)
    page.keyboard.press("Escape")
    show_state(page, "groups")
    page.get_by_role("link", name="Divide by hand").click()
    page.goto("/shards/")
    click(page, "Move only my 7 accounts")
    expect_state(page, "result")
    assert shown_shares(page) == [4, 0]
    owners = shard_map(visitor)
    assert all(owners[sender - 1] == owners[receiver - 1] for sender, receiver in pairs)

    page.goto("/shards/")
    expect(page.locator(".map-facts")).to_contain_text("trial transfers")
    asking = f"/redistributions/{api_post(visitor, '/api/redistributions/')['id']}/"  # too few, so it asks
    page.goto(asking)
    page.get_by_role("link", name="See a plan that works").click(timeout=WAIT_MS)
    expect(page).to_have_url(re.compile("/lab/scenarios/learn-and-move/"))
    page.goto(asking)
    click(page, "Send trial transfers")
    page.wait_for_selector(".map-picture[data-state=move]", timeout=WAIT_MS)
    expect_state(page, "result")
    assert [api_get(visitor, f"/api/accounts/{account}/")["balance"] for account in (1, 241)] == [999, 1_001]
    page.goto("/shards/?account=122")  # 121 was spared
    card.get_by_role("link", name="Divide by hand").click()
    page.goto("/redistributions/")
    page.locator("#why a[href$='#why']").first.click()
    expect(page.locator("#why h2")).to_have_text(re.compile(r"Why account \d+ moved"))
    # Nothing is left to gain.
    page.goto("/redistributions/")
    click(page, "Redistribute")
    expect(page.locator("#state")).to_have_attribute("data-status", "refused", timeout=WAIT_MS)
    expect_state(page, "result")
    refused_url = page.url
    unfold(page, "Redistribute again")
    expect(page).to_have_url(re.compile(rf"/redistributions/(?!{refused_url.split('/')[-2]})\w+/"))


def test_a_partition_of_ones_own_is_shown_applied_and_measured(visitor: Visitor, tmp_path: Path) -> None:
    page = visitor.open_live_page("/redistributions/")
    page.get_by_text("Try your own partitioner").click()
    click(page, "Start a load")
    page.get_by_role("link", name="A load is running").click()
    page.goto("/redistributions/")
    click(page, "Options")
    page.get_by_role("button", name="Close the options").click()
    expect(page.get_by_label("How many accounts")).to_be_hidden()
    page.get_by_role("button", name="Options", exact=True).click()
    page.get_by_label("How many accounts").fill("120")
    page.get_by_text("For experts").click()
    page.get_by_label("as costly as").fill("0.5")
    expect(page.get_by_label("trial ones if too few")).to_be_checked()
    page.get_by_label("Those sent so far").check()
    click(page, "Plan only")
    expect_state(page, "plan")
    assert 0 < shown_run(visitor)["progress"]["total"] <= 120
    page.goto("/redistributions/")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download the traffic").click()
    assert download.value.suggested_filename.endswith(".hgr")

    file, in_turn = tmp_path / "mine.part", [account % 3 for account in range(ACCOUNTS)]
    for blocks in (in_turn[1:], in_turn):
        file.write_text("".join(f"{block}\n" for block in blocks))
        page.get_by_label("Your partition").set_input_files(file)
        click(page, "Show it on the map")
        if blocks is not in_turn:
            expect(page.get_by_role("alert")).to_contain_text(str(ACCOUNTS))
            visitor.page_problems[:] = [problem for problem in visitor.page_problems if "422" not in problem]
    expect_state(page, "plan")
    run = shown_run(visitor)
    assert shown_shares(page)[1] == pytest.approx(run["predicted"]["cross_shard_pct"], abs=0.5)
    ours = float(page.locator("[data-figure=rate] strong").inner_text().split()[0])
    assert ours == pytest.approx(run["ours"]["cross_shard_pct"], abs=0.5)
    click(page, "Move them")
    expect_state(page, "result")
    assert len(set(zip(in_turn, expect_dots(page, shard_map(visitor)), strict=True))) == 3
    assert shown_shares(page)[1] == pytest.approx(shown_run(visitor)["observed"]["cross_shard_pct"], abs=0.5)
    page.goto("/redistributions/")
    click(page, "Stop the load")
    page.get_by_role("link", name=run["id"][:8]).click()
    _turn_automatic_trigger_on_and_off(page)


def test_learn_and_move_plays_on_the_map(visitor: Visitor) -> None:
    page = visitor.open_live_page("/lab/scenarios/")
    view = start(page, "Learn and move", "the live")
    for state in ("traffic", "plan", "result"):
        if state != "result":  # a step without a question starts with "Next step"
            click(page, "See what happens")
        page.locator("[data-in-view][data-round]").wait_for(timeout=3 * WAIT_MS)
        show_state(page, state)
        if state == "plan":
            show_state(page, "move")
            page.get_by_role("slider", name="Moment of the move").press("End")
        else:
            told = float(view.locator(".story-told").text_content().split()[0])  # type: ignore[union-attr]
            assert shown_shares(page)[-1] == pytest.approx(told, abs=0.55)
        assert (expect_dots(page, shard_map(visitor)) == BY_NUMBER) == (state == "traffic")
        page.get_by_role("img", name="Map of").press("ArrowRight")
        click(page, "Show all")
        page.locator("[data-phase]").last.click()
        view.get_by_role("button", name="Next step").click()
        if state == "traffic":
            view.get_by_role("radio").first.check()


def _turn_automatic_trigger_on_and_off(page: Page) -> None:
    page.goto("/redistributions/")
    page.locator("summary", has_text="Redistribute automatically").click()
    rearm_label = "After plans that save too little"
    thresholds = {
        "Plan when over": "97",
        rearm_label: "96",
        "or the load is over": "500",
    }
    for label, value in {**thresholds, "Look every": "45"}.items():
        page.get_by_label(label).fill(value)
    page.get_by_role("button", name="Turn on").click()
    page.get_by_label(rearm_label).fill("95")
    page.get_by_role("button", name="Save").click()
    for label, value in {**thresholds, rearm_label: "95", "Look every": "45"}.items():
        expect(page.get_by_label(label)).to_have_value(re.compile(rf"{value}(\.0)?"))
    page.get_by_role("button", name="Turn off").click()
    expect(page.get_by_role("button", name="Turn on")).to_be_visible()
