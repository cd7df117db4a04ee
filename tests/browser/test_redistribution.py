"""From a load to a better placement with nothing but clicks, on a bank of its own: its accounts move."""

from __future__ import annotations

import asyncio
import itertools
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, Page, expect

from consensus.redistribution.plans import warm
from tests.browser.accessibility import serious_violations
from tests.browser.bank import patient, running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import act, ask
from tests.browser.test_frame import toggled

pytestmark = [pytest.mark.alone, pytest.mark.controls]
WAIT_MS = 60_000


@pytest.fixture(scope="module")
def compiled() -> None:
    """The partitioner, which beside a load that takes the whole machine would need minutes to compile."""
    with ThreadPoolExecutor(1) as beside:  # Playwright has a loop in this thread.
        beside.submit(lambda: asyncio.run(warm())).result()


@pytest.fixture
def bank(compiled: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """One on which nothing has moved."""
    folder = tmp_path_factory.mktemp("redistribution") / "bank"
    with running_bank(folder, *patient(folder.with_suffix(".yaml"), accounts=240, balance=1_000)) as url:
        yield url


@pytest.mark.timeout(300)
@pytest.mark.parametrize("everything", [False, True], ids=["usual", "everything"])
def test_learn_and_move(browser: Browser, bank: str, axe: str, everything: bool) -> None:
    """``everything``: also what is rarely wanted, so that no control is left out."""
    visitor = Visitor(browser, bank, viewport={"width": 1280, "height": 900})
    page = visitor.sign_in()
    _too_little_traffic_for_a_plan(page)
    assert serious_violations(page, axe) == []
    if everything:
        _start_a_load_for_the_plan(page)
    else:
        _start_a_load(page)
    _plan_and_move(page)
    if not everything:
        done = page.url
        _plan_again_without_a_gain(page)
        _stop_the_load(page)
        page.goto(done)
    _see_what_it_brought(page)
    assert serious_violations(page, axe) == []
    if everything:
        _ask_why_and_read_the_charts(page)
        _take_back_in_steps(visitor)
        _redistribute_within_bounds(visitor)
        _stop_the_load(page)
    _look_at_the_map(page)
    assert serious_violations(page, axe) == []
    _turn_the_trigger_on_and_off(page)
    visitor.close()
    assert visitor.faults == []


def _too_little_traffic_for_a_plan(page: Page) -> None:
    page.goto("/transactions/")
    page.get_by_role("link", name="Send a transfer").click()
    expect(page).to_have_url(re.compile("#id_sender$"))
    page.get_by_role("link", name="Redistribution", exact=True).click()
    expect(page.locator("#traffic")).to_contain_text("There are no transfers at the moment")
    page.get_by_role("button", name="Make a plan").click()
    expect(page.locator("#state")).to_contain_text("too thin", timeout=WAIT_MS)


def _start_a_load_for_the_plan(page: Page) -> None:
    """The page of the refused plan has the button that brings what was missing."""
    page.get_by_role("button", name="Start the load and plan again").click()
    expect(page.locator("#state .tag").first).to_have_text("planned", timeout=WAIT_MS)
    page.get_by_role("link", name="Redistribution", exact=True).click()
    page.get_by_role("link", name="make a plan").click()


def _start_a_load(page: Page) -> None:
    page.get_by_role("link", name="Redistribution", exact=True).click()
    page.get_by_role("button", name="Start the “communities” load").click()
    page.get_by_role("link", name="Watch the load").click()
    expect(page.locator("#bench-state")).to_contain_text("operations in", timeout=WAIT_MS)
    expect(page.locator("[data-course=rate] canvas")).to_be_visible()
    page.goto("/redistributions/")
    # Some thousand transactions: fewer would be refused as too thin.
    expect(page.locator("#traffic .big").nth(2)).to_have_text(
        re.compile(r"([4-9]|\d\d+),\d{3}"), timeout=WAIT_MS
    )


def _plan_and_move(page: Page) -> None:
    page.get_by_role("button", name="Make a plan").click()
    go = page.get_by_role("button", name="Redistribute", exact=True)
    go.wait_for(timeout=WAIT_MS)
    expect(page.locator("#state .figures")).to_contain_text("predicted")
    expect(page.get_by_role("row", name="shares").first).to_contain_text("transactions with C")
    expect(page.locator("[data-graph=text]")).to_contain_text("ties cross clusters")
    go.click()
    expect(page.locator("#state .tag").first).to_have_text("done", timeout=WAIT_MS)


def _see_what_it_brought(page: Page) -> None:
    expect(page.locator("[data-share-text]")).to_contain_text("across clusters. Before")
    expect(page.locator("#state .figures")).to_contain_text("Throughput")
    page.get_by_role("row", name="shares").first.get_by_role("link").click()
    expect(page.locator("#why h2")).to_have_text(re.compile(r"Why account \d+ moved"))
    expect(page.locator("#why")).to_contain_text("need no two-phase commit")
    expect(page.locator("#why")).to_contain_text("out of service for")
    share = page.locator("#state .figures tbody tr").nth(2).locator("td").first.inner_text()
    assert float(share.split()[0]) < 30
    expect(page.locator("[data-graph=text]")).to_contain_text("After")
    course = page.locator("[data-course]")
    expect(course).to_have_attribute(
        "aria-label", re.compile(r"^After [1-9]\d* moves \d{1,2}\.\d % of the initial cut")
    )
    page.get_by_role("button", name="Play the moves").click()


def _plan_again_without_a_gain(page: Page) -> None:
    """Partners share a cluster now. The pages say so, and lead to an example and to the last moves."""
    heading = page.get_by_role("heading", level=1)
    page.goto("/redistributions/")
    page.locator("#why a[href$='#why']").first.click()
    expect(page.locator("#why h2")).to_have_text(re.compile(r"Why account \d+ moved"))
    page.goto("/redistributions/")
    page.locator("#traffic").get_by_role("link", name="Learn and move").click(timeout=WAIT_MS)
    expect(heading).to_have_text("Learn and move")
    page.goto("/redistributions/")
    page.get_by_label("Accounts moved, at most").fill("1")
    page.get_by_role("button", name="Make a plan").click()
    expect(page.locator("#state")).to_contain_text("would not pay", timeout=WAIT_MS)
    refused = page.url
    page.goto(refused)  # the page reloads itself when the plan is over, which would swallow a click
    page.get_by_role("link", name="See a plan that works").click()
    expect(heading).to_have_text("Learn and move")
    page.goto(refused)
    page.get_by_role("button", name="Plan again", exact=True).click()
    expect(page).not_to_have_url(refused)
    expect(page.locator("#state .tag").first).to_have_text(re.compile("planned|refused"), timeout=WAIT_MS)


def _stop_the_load(page: Page) -> None:
    """It takes the whole machine, which what follows, and every other test meanwhile, would wait for."""
    page.goto("/redistributions/")
    page.get_by_role("button", name="Stop the load").click()
    expect(page.get_by_role("button", name="Start the")).to_be_visible(timeout=WAIT_MS)


def _look_at_the_map(page: Page) -> None:
    page.get_by_role("link", name="Shards", exact=True).click()
    expect(page.get_by_role("heading", name="On the move")).to_be_visible()
    canvas = page.locator("[data-map=canvas]")
    expect(canvas).to_have_attribute("aria-label", re.compile("Map of 240 accounts"))
    canvas.focus()
    page.keyboard.press("ArrowRight")
    page.keyboard.press("ArrowDown")
    expect(page.locator("#map-cursor")).to_contain_text("accesses in the last 10 s")
    expect(page.locator("#shard-tables")).to_contain_text("accounts moved")


def _turn_the_trigger_on_and_off(page: Page) -> None:
    page.goto("/redistributions/")
    again = "Start again only after it fell below, %"
    marks = {"Start above, % across clusters": "97", again: "96", "Or start above, % uneven load": "500"}
    for label, value in {**marks, "Measured over, seconds": "45"}.items():
        page.get_by_label(label).fill(value)
    page.get_by_role("button", name="Turn on").click()
    page.get_by_label(again).fill("95")
    page.get_by_role("button", name="Save").click()
    for label, value in {**marks, again: "95", "Measured over, seconds": "45"}.items():
        expect(page.get_by_label(label)).to_have_value(re.compile(rf"{value}(\.0)?"))
    page.get_by_role("button", name="Turn off").click()
    expect(page.get_by_role("button", name="Turn on")).to_be_visible()


def _ask_why_and_read_the_charts(page: Page) -> None:
    """Of a redistribution that is done: why an account moved, where that leads, and both charts."""
    address = page.url.partition("?")[0]
    toggled(page.locator("[data-share]"), lines=5)
    toggled(page.locator("[data-course]"), lines=3)
    why = page.locator("#why")
    moved = page.locator(".moves-wrap tbody td a").nth(1).inner_text()
    why.get_by_label("Account").fill(moved)
    why.get_by_role("button", name="Why?").click()
    expect(why.locator("h2")).to_have_text(re.compile(f"Why account {moved} moved"))
    partner = why.locator(".why-partners a").first
    account = partner.inner_text()
    partner.click()
    expect(page).to_have_url(re.compile(rf"/accounts/{account}/$"))
    page.goto(f"/accounts/{moved}/")
    page.get_by_role("link", name="Why it moved").click()
    why.get_by_role("link", name="the moment on the map").click()
    expect(page.locator("#held")).to_contain_text("View paused, bank running")
    expect(page.locator("#map-cursor")).to_contain_text(f"Account {moved}: ")
    page.goto(address)


def _take_back_in_steps(visitor: Visitor) -> None:
    """A redistribution is taken back, held, let go on, and stopped; its why leads to what it undoes."""
    page = visitor.page
    done = page.url

    def cut() -> None:
        """What is on its way between the clusters stays there, whoever leads: followers pass messages on."""
        for one, other in itertools.combinations(range(1, 10), 2):
            if (one - 1) // 3 != (other - 1) // 3:
                act(visitor, "/api/links/", **{"from": one, "to": other, "both": True, "cut": True})

    cut()
    page.get_by_role("button", name="Take it back").click()
    expect(page.locator(".page-head")).to_contain_text("undoes")
    back = page.url
    page.get_by_role("link", name="Shard map").click()
    page.locator("[data-moves=ends] a").first.click()
    expect(page).to_have_url(re.compile(rf"{re.escape(back)}\?account=\d+#why"))
    page.locator("#why").get_by_role("link").first.click()
    expect(page).to_have_url(re.compile(re.escape(done)))
    page.goto("/redistributions/")
    page.get_by_role("link", name="One is in progress").click()
    expect(page).to_have_url(back)
    tag = page.locator("#state .tag").first
    page.locator("#state").get_by_role("button", name="Pause").click()
    act(visitor, "/api/faults/heal/")
    expect(tag).to_have_text("paused", timeout=WAIT_MS)
    cut()
    page.get_by_role("button", name="Resume").click()
    expect(tag).to_have_text("running", timeout=WAIT_MS)
    page.get_by_role("button", name="Stop here").click()
    act(visitor, "/api/faults/heal/")
    expect(tag).to_have_text("aborted", timeout=WAIT_MS)
    # At its end the page loads itself anew for its moves, and a click just then would come to nothing.
    page.goto(back)
    page.locator(".page-head").get_by_role("link").click()
    expect(page).to_have_url(done)


def _redistribute_within_bounds(visitor: Visitor) -> None:
    """Plan and move at once, within bounds. Whether so few moves are worth it is the planner's to say."""
    page = visitor.page
    page.goto("/redistributions/")
    page.get_by_label("Accounts moved, at most").fill("40")
    page.get_by_label("Price of a move").fill("0.5")
    page.get_by_role("button", name="Plan and redistribute").click()
    expect(page.locator("#state .tag").first).to_have_text(re.compile("done|refused"), timeout=WAIT_MS)
    told = ask(visitor, f"/api{urlsplit(page.url).path}")
    assert told["options"] == {"max_moves": 40, "price": 0.5, "wait_s": 900.0}
    assert told["progress"]["total"] <= 40
    page.goto("/redistributions/")
    page.get_by_role("link", name=told["id"][:8]).click()
    expect(page.locator(".page-head .mono").first).to_have_text(told["id"][:8])
