"""Pages that little happens on: what each of their buttons and links does."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from tests.browser.conftest import Visitor
from tests.browser.test_consensus import act, ask
from tests.browser.test_transfer import fill
from tests.waiting import until_blocking

pytestmark = pytest.mark.controls
Visit = Callable[..., Visitor]


def test_the_help_page_leads_on(visit: Visit) -> None:
    visitor = visit()
    page = visitor.page
    for name, address in (
        ("Send a transfer", "/#transfer"),
        ("Consensus", "/consensus/"),
        ("browsable documentation", "/api/docs/"),
        ("Reset the bank", "/reset/"),
        ("Cluster", "/"),
        ("account", "/accounts/1/"),
        ("Transactions", "/transactions/"),
        ("Redistribution", "/redistributions/"),
        ("Kill the leader", "/lab/scenarios/kill-the-leader/"),
    ):
        page.goto("/help/")
        page.locator("main").get_by_role("link", name=name).click()
        expect(page).to_have_url(re.compile(re.escape(address)))
        expect(page.locator("h1, h2").first).to_be_attached()
    page.goto("/help/")
    page.get_by_text("REST error codes").click()
    expect(page.get_by_text("The body is not JSON")).to_be_visible()
    with page.expect_download() as schema:
        page.get_by_role("link", name="OpenAPI schema").click()
    assert schema.value.suggested_filename


def test_the_first_page_leads_to_answers_and_to_accounts(visit: Visit) -> None:
    page = visit().live()
    expect(page.locator(".story-cards a").first).to_be_in_viewport(ratio=1)
    for answer in ("leader", "balance", "abort", "move"):
        page.locator(f".stories-questions a[href$='#why-{answer}']").click()
        expect(page.locator(f"#why-{answer}")).to_be_in_viewport()
        page.go_back()
    for address in ("/", "/accounts/1/"):
        page.goto(address)
        page.get_by_label("Look at account").fill("765")
        page.get_by_role("button", name="Open", exact=True).click()
        expect(page.get_by_role("heading", level=1)).to_have_text("Account 765")
    page.locator("main").get_by_role("link", name="Send a transfer").click()
    expect(page).to_have_url(re.compile("/transactions/#id_sender$"))


def test_accounts_are_links_wherever_a_transfer_stands(visit: Visit) -> None:
    visitor = visit()
    page = visitor.live()
    heading = page.get_by_role("heading", level=1)
    for address in ("/", "/transactions/"):
        page.goto(address)
        fill(page, "766", "767")
        page.get_by_role("button", name="Send transfer").click()
        page.locator("[data-result=committed] a.account").first.click()
        expect(heading).to_have_text("Account 766")
    page.locator(".crumbs").get_by_role("link", name="Transactions").click()
    page.locator("table.transactions tbody a.account").first.click()
    expect(heading).to_have_text("Account 766")
    page.goto("/")
    fill(page, "766", "767")
    page.get_by_role("button", name="Send transfer").click()
    page.locator("[data-result=committed]").get_by_role("link", name="Details").click()
    own = page.url
    for place in ("h1", "[aria-labelledby=accounts-title]"):
        page.locator(f"{place} a.account").first.click()
        expect(heading).to_have_text("Account 766")
        page.goto(own)
    page.goto("/transactions/?account=8999")
    page.get_by_role("link", name="Show all").click()
    expect(page.locator("table.transactions")).to_be_visible()
    for address, name in (("/lab/", "First transfer"), ("/redistributions/", "Learn and move")):
        page.goto(address)
        page.locator("main").get_by_role("link", name=name, exact=True).click()
        expect(heading).to_have_text(name)


def test_a_scenario_on_the_live_bank_is_looked_back_at_repeated_and_followed(visit: Visit) -> None:
    page = visit().live()
    page.get_by_role("link", name="First transfer", exact=True).click()
    page.get_by_role("button", name="Start on the live bank").click()
    story = page.locator("#story")
    state = story.locator(".tag").first
    rest = story.get_by_role("button", name="Run the rest by itself")
    rest.wait_for(timeout=60_000)
    page.get_by_role("region", name="Experiment on this bank").get_by_role("link").click()
    rest.click(timeout=60_000)
    expect(state).to_have_text("all went as expected", timeout=60_000)
    story.get_by_text("All steps so far").click()
    story.get_by_role("link", name="after the scenario began").first.click()
    page.locator("body[data-replay-ready]").wait_for()
    page.go_back()
    done = page.url
    _follow_a_transfer_of_a_scenario(page, 21)
    page.goto(done)
    for name in ("Run it again", re.compile("^Next: ")):
        story.get_by_role("button", name=name).click()
        story.get_by_role("button", name="Cancel").click(timeout=60_000)
        expect(state).to_have_text("cancelled", timeout=60_000)


def _follow_a_transfer_of_a_scenario(page: Page, account: int) -> None:
    """The site has not stored it, so the account's page finds it in the recording."""
    address = f"/accounts/{account}/"
    until_blocking(lambda: "#steps" in page.request.get(f"{address}?part=recorded").text(), "it is recorded")
    page.goto(address)
    page.get_by_role("link", name="The list below").click()
    expect(page.locator("#its-title")).to_be_in_viewport()
    page.locator("main a[href$='#steps']").first.click()
    expect(page.locator("#steps")).to_be_visible()
    page.goto(address)
    page.get_by_role("link", name="Open the recording").click()
    page.locator("body[data-replay-ready]").wait_for()
    page.locator(".node[data-node='1']").click()
    drawer = page.locator("#node-1")
    drawer.get_by_text("All figures of n1").click()
    expect(drawer.locator(".node-values")).to_be_visible()
    drawer.get_by_role("link", name="Close").click()
    expect(drawer).to_be_hidden()
    page.locator(".node[data-node='1']").click()
    drawer.get_by_role("button", name="Why is n1 as it is?").click()
    expect(page.get_by_role("dialog").get_by_role("heading", level=2)).to_contain_text("n1")


def test_a_queued_scenario_leads_to_the_one_before_it_and_can_stop_it(visit: Visit) -> None:
    page = visit().live("/lab/scenarios/kill-the-leader/")
    story = page.locator("#story")
    rest = story.get_by_role("button", name="Run the rest by itself")
    page.get_by_role("button", name="Start on the live bank").click()
    rest.wait_for(timeout=60_000)
    page.goto("/lab/scenarios/first-transfer/")
    page.get_by_role("button", name="Start on the live bank").click()
    story.get_by_role("link", name="Kill the leader").click()
    expect(page.locator("#scenario-title")).to_have_text("Kill the leader")
    page.go_back()
    story.get_by_role("button", name="Stop it now").click()
    rest.wait_for(timeout=60_000)
    story.get_by_role("button", name="Cancel").click()
    expect(story.locator(".tag").first).to_have_text("cancelled", timeout=60_000)


def test_a_scenario_on_its_own_bank_leads_to_its_steps_and_its_command(visit: Visit) -> None:
    page = visit().live("/lab/scenarios/first-transfer/")
    page.get_by_role("button", name="Start on a private bank").click()
    panel = page.locator("#scenario-panel")
    panel.get_by_role("button", name="Run the rest by itself").click(timeout=60_000)
    expect(panel.locator(".tag").first).to_have_text("all went as expected", timeout=60_000)
    page.get_by_text("The same from a shell").click()
    expect(page.locator(".snippet").first).to_contain_text("first-transfer")
    moment = panel.get_by_role("link", name="after the scenario began").first
    panel.get_by_text("All steps so far").click()
    expect(moment).to_be_hidden()
    panel.get_by_text("All steps so far").click()
    moment.click()
    page.locator("body[data-replay-ready]").wait_for()


def test_reset_asks_first_and_then_begins_anew(visit: Visit) -> None:
    visitor = visit()
    page = visitor.live("/help/")
    act(visitor, "/api/transactions/", sender=761, receiver=762, amount=2)
    assert ask(visitor, "/api/accounts/762/")["balance"] > 10
    page.get_by_role("link", name="Reset the bank").click()
    page.get_by_role("link", name="Keep the bank as it is").click()
    expect(page.locator("#stage")).to_be_visible()
    assert ask(visitor, "/api/accounts/762/")["balance"] > 10
    page.goto("/reset/")
    page.get_by_role("button", name="Reset everything").click()
    expect(page.locator("#stage")).to_be_visible()
    expect(page.locator(".toast")).to_have_count(1)
    expect(page.locator("#toasts > .toast")).to_contain_text("The bank was reset (incarnation")
    assert ask(visitor, "/api/accounts/762/")["balance"] == 10


def test_the_shard_map_is_pointed_at_and_its_accounts_lead_to_their_transactions(visit: Visit) -> None:
    visitor = visit()
    page = visitor.live("/shards/")
    tables = page.locator("#shard-tables")
    start = tables.get_by_role("link", name="Start a load")
    # Nobody has used any account for ten seconds.
    start.click(timeout=30_000)
    expect(page.get_by_role("heading", level=1)).to_have_text("Redistribution")
    page.goto("/shards/")
    page.locator("main").get_by_role("link", name="Redistribute").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Redistribution")
    page.goto("/shards/")
    page.get_by_label("Why did an account move earlier?").fill("763")
    page.get_by_role("button", name="Why?").click()
    expect(page.locator("#why").get_by_role("status")).to_contain_text("Account 763 has not moved")
    for _ in range(3):
        act(visitor, "/api/transactions/", sender=763, receiver=764, amount=1)
    page.goto("/shards/")
    tables.get_by_role("link", name="763").click()
    expect(page).to_have_url(re.compile(r"/accounts/763/$"))
    page.goto("/shards/")
    canvas = page.locator("[data-map=canvas]")
    expect(canvas).to_have_attribute("aria-label", re.compile(r"^Map of [\d,]+ accounts"))
    canvas.focus()
    page.keyboard.press("ArrowRight")
    cursor = page.locator("#map-cursor")
    by_key = cursor.inner_text()
    canvas.click(position={"x": 3, "y": 3})
    expect(page).to_have_url(re.compile(r"/accounts/1/$"))
    assert "accesses in the last 10 s" in by_key
