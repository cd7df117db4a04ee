"""Moving accounts, and adding, filling, draining and rejoining a cluster, on the map."""

import random
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.map import click_dot, expect_dots, expect_state
from tests.browser.test_consensus import api_get, api_post, auth_headers

pytestmark = [pytest.mark.alone, pytest.mark.timeout(400)]
WAIT_MS = 90_000
ACCOUNTS = 120
GROUP_SIZE = 10


@pytest.fixture
def visitor(browser: Browser, tmp_path: Path) -> Iterator[Visitor]:
    """Its bank has two clusters. Accounts 1 to 10 pay each other, as do 11 to 20, and so on."""
    options = ("--clusters", "2", "--nodes", "1", "--accounts", str(ACCOUNTS), "--balance", "1000")
    with running_bank(tmp_path / "bank", *options) as url:
        viewport = {"width": 1280, "height": 720}
        permissions = ["clipboard-read", "clipboard-write"]
        visitor = Visitor(browser, url, viewport=viewport, reduced_motion="reduce", permissions=permissions)
        visitor.sign_in_without_page()
        rng = random.Random(1)
        firsts = rng.choices(range(1, ACCOUNTS, GROUP_SIZE), k=1_000)
        pairs = [rng.sample(range(first, first + GROUP_SIZE), 2) for first in firsts]
        transfers = [{"sender": payer, "receiver": payee, "amount": 1} for payer, payee in pairs]
        headers = auth_headers(visitor)
        assert visitor.context.request.post("/api/transactions/batch/", headers=headers, data=transfers).ok
        yield visitor
        visitor.close()
    assert visitor.page_problems == []


def click(place: Page | Locator, name: str) -> None:
    place.get_by_role("button", name=name, exact=True).click(timeout=WAIT_MS)


def expect_caption(page: Page, words: str) -> None:
    expect(page.locator("[data-caption]")).to_contain_text(words, timeout=WAIT_MS)


def owners(visitor: Visitor) -> list[int]:
    return list(api_get(visitor, "/api/shard-map/")["cells"])


def copied(place: Locator) -> str:
    """The snippet for curl, after each snippet was copied."""
    place.get_by_text("From a shell or a program").click()
    for name in ("Python", "curl"):
        snippet = place.get_by_role("figure", name=name)
        snippet.get_by_role("button").click()
        expect(snippet).to_contain_text("Copied")
    return str(place.page.evaluate("navigator.clipboard.readText()"))


def test_a_range_a_group_and_an_account_are_picked_and_moved(visitor: Visitor, axe: str) -> None:
    page = visitor.open_live_page("/shards/")
    card, accounts = page.locator(".map-card"), page.get_by_label("Accounts", exact=True)
    page.get_by_role("button", name="Groups").wait_for()
    page.locator(".map-surface").focus()
    for key in ("ArrowRight", "Shift+ArrowRight", "Shift+ArrowRight"):
        page.keyboard.press(key)
    expect(accounts).to_have_value("1-3")
    expect(card).to_contain_text(
        re.compile(r"0\.0 % → [1-9]\.\d %.*may move these 3 accounts again", re.DOTALL)
    )
    expect(card.locator(".move-effect")).to_have_role("status")
    expect(page.locator(".map-surface")).to_have_accessible_name(re.compile("Shift"))
    predicted = re.findall(r"[\d.]+", card.locator("b").inner_text())[1]
    assert """'{"ranges": [[1, 3]], "to": 2}'""" in copied(card)
    assert serious_violations(page, axe) == []
    accounts.press("Enter")
    expect_caption(page, "3 accounts moved to cluster 2")
    expect_dots(page, [2] * 3 + [1] * 57 + [2] * 60)
    run = api_get(visitor, "/api/redistributions/")["results"][0]
    assert run["predicted"]["cross_shard_pct"] == pytest.approx(float(predicted), abs=0.5)

    click_dot(page, 75)
    expect(card.locator(".move-effect")).to_be_empty()
    card.get_by_text("Move…").click()
    accounts.fill("75, 61..63, 62-64")
    expect(card).to_contain_text("5 accounts: 61–64, 75")
    assert page.locator(".map-picture").evaluate("(root) => root.map.picked") == [60, 61, 62, 63, 74]
    accounts.fill("75, 500")
    expect(card).to_contain_text("The bank has accounts 1 to 120.")
    click(card, "Its group of 10")
    expect(accounts).to_have_value("71-80")
    card.get_by_role("combobox").select_option("1")
    addresses: list[str] = []
    page.on("request", lambda request: addresses.append(request.url))
    card.get_by_role("button", name="Move now").evaluate("(button) => { button.click(); button.click(); }")
    expect_caption(page, "10 accounts moved to cluster 1")
    assert sum(address.endswith("/shards/move/") for address in addresses) == 1
    assert expect_dots(page, owners(visitor))[70:80] == [1] * 10
    api_post(visitor, "/api/redistributions/move/", accounts=[100], to=1)
    assert expect_dots(page, lambda: [*owners(visitor)[:99], 1, *[2] * 20])[70] == 1, "the result gives way"
    page.get_by_role("link", name="Plans and load").click()
    page.get_by_role("listitem").filter(has_text="10 of 10").get_by_role("link", name="Watch it").click()
    click(page, "Undo moves")
    expect_caption(page, "10 accounts went back")

    page.goto("/accounts/40/")
    form = page.locator("#move")
    form.get_by_text("Move it to another cluster").click()
    assert """'{"accounts": [40], "to": 2}'""" in copied(form)
    form.get_by_label("Accounts").fill("40, 41")
    form.get_by_role("combobox").select_option("2")
    expect(form).to_contain_text("2 accounts: 40–41")
    shares = form.locator("b").inner_text()
    api_post(visitor, "/api/redistributions/move/", ranges=[[31, 35]], to=2)
    expect(form.locator("b")).not_to_have_text(shares)
    click(form, "Move now")
    expect_state(page, "move")
    expect_caption(page, "2 accounts moved to cluster 2")
    assert owners(visitor)[39:41] == [2, 2]


def test_a_cluster_is_added_filled_drained_and_rejoined(visitor: Visitor, axe: str) -> None:
    stage = visitor.context.new_page()
    stage.goto("/")
    page = visitor.open_live_page("/shards/")
    menu = page.locator("#cluster-menu")
    page.evaluate("window.isSamePage = true")
    page.get_by_role("link", name="Add a cluster").click()
    assert "/api/clusters/ " in copied(menu)
    click(menu, "Add it")
    expect_caption(page, "Cluster 3 owns no account")
    expect(page.locator(".map-surface")).to_be_focused()
    expect(stage.locator("#node-3")).to_be_attached()  # the drawer is fetched after the node is drawn
    stage.locator("[data-node='3']").click()
    expect(stage.locator("#node-3")).to_be_visible()
    stage.keyboard.press("Escape")

    click(page, "Plan to fill it: cluster 3")
    expect_caption(page, "40 accounts will move to cluster 3, in whole groups")
    expect(page.locator(".map-surface")).to_be_focused()
    click(page, "Move them")
    expect_caption(page, "40 accounts moved to cluster 3")
    assert expect_dots(page, owners(visitor)).count(3) == 40

    page.route("**/api/map/now/*", lambda route: route.fulfill(json={}), times=1)
    page.route("**/shards/clusters/2/", lambda route: route.fulfill(status=204), times=1)
    click(page, "Cluster 2")
    expect(page.get_by_text("The map is not up to date")).to_be_visible()
    expect(menu).to_be_hidden()  # without a new menu, the last one must not open
    click(page, "Cluster 1")
    assert "/api/clusters/1/drain/" in copied(menu)
    assert serious_violations(page, axe) == []
    expect(page.get_by_text("The map is not up to date")).to_be_hidden()
    click(menu, "Drain")
    expect_caption(page, "Cluster 1 is drained")
    assert 1 not in expect_dots(page, owners(visitor))
    radii = page.locator(".map-picture").evaluate(
        "({ map }) => [...map.layout.lands.values()].map(({ r }) => r)"
    )
    assert 3 * radii[0] < radii[1] == radii[2]

    api_post(visitor, "/api/nodes/1/kill/")
    expect(page.locator("[data-checks-chip]")).to_contain_text("no account affected")
    expect_caption(stage, "It is drained, so no account is affected")
    expect_caption(page, "It is drained, so no account is affected")
    visitor.heal()

    click(page, "Cluster 1")
    click(menu, "Rejoin")
    expect_caption(page, "Cluster 1 owns no account")
    click(page, "Cluster 1")
    click(menu, "Plan to fill it")
    expect_caption(page, "will move to cluster 1")
    click(page, "Live map")
    expect(page.get_by_role("button", name="Options", exact=True)).to_be_visible()
    assert page.evaluate("window.isSamePage")
