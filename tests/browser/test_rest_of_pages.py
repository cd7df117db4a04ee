"""Buttons and links of the simpler pages: help, the home page, accounts, reset, the shard map."""

import json
import re
import shlex
from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import problems_by_layout
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_get, api_post
from tests.browser.test_frame import CLIPBOARD_PERMISSIONS, read_clipboard

pytestmark = pytest.mark.controls
type Visit = Callable[..., Visitor]


def test_links_on_the_help_page_work(visit: Visit) -> None:
    visitor = visit()
    page = visitor.page
    page.route("**/manual/**", lambda route: route.fulfill(body="<h1>Manual</h1>", content_type="text/html"))
    for name, path in (
        ("Open the manual", "/manual/"),  # its own controls are those of its generator
        ("tutorial", "/manual/tutorial.html"),
        ("a story", "/lab/"),
        ("REST API", "/api/docs/"),
        ("Reset the bank", "/reset/"),
        ("Send a transfer", "/"),
        ("Transactions", "/transactions/"),
        ("Kill the leader", "/lab/scenarios/kill-the-leader/"),
    ):
        page.goto("/help/")
        page.locator("main").get_by_role("link", name=name).click()
        expect(page).to_have_url(re.compile(re.escape(path)))
        expect(page.locator("h1, h2").first).to_be_attached()
    page.goto("/help/")
    for summary in ("Shortcuts", "Marks on the time bar", "Glossary"):
        page.locator("main").get_by_text(summary, exact=True).click()
    expect(page.get_by_role("term").filter(has_text="watermark").first).to_be_visible()
    page.get_by_text("REST error codes").click()
    expect(page.get_by_text("The body is not JSON")).to_be_visible()
    with page.expect_download() as schema_download:
        page.get_by_role("link", name="OpenAPI schema").click()
    assert schema_download.value.suggested_filename


def send(page, status: str) -> str:
    page.wait_for_timeout(500)  # or it would be the second half of a double click
    page.get_by_role("button", name="Send it").click()
    expect(page.locator("#answer [role=status]")).to_contain_text(status)
    return page.locator("#answer > pre").inner_text()


def test_a_route_is_tried_with_its_body_and_headers(visit: Visit, axe: str) -> None:
    page = visit(permissions=CLIPBOARD_PERMISSIONS).open_live_page("/api/docs/")
    page.get_by_role("link", name="Send a transfer").click()
    page.get_by_label("Body, as JSON").fill('{"sender": 771, "receiver": 772, "amount": 3}')
    page.get_by_label("Idempotency-Key").fill("it's once")
    expect(page.locator("#paid")).to_contain_text("771pays 3772 Not sent yet.")
    expect(page.get_by_role("link", name="Play it")).to_be_hidden()
    for _ in range(2):
        assert '"committed"' in send(page, "200 OK: committed")
    expect(page.locator("#paid")).to_contain_text("committed within cluster 1, in ")
    page.get_by_text("Its headers").click()
    expect(page.locator("#answer details pre")).to_contain_text("content-type: application/json")
    page.get_by_role("button", name="Copy").click()
    curl = shlex.split(read_clipboard(page))
    assert "Idempotency-Key: it's once" in curl and json.loads(curl[-1])["sender"] == 771
    page.locator("[data-answer]").first.click()
    assert problems_by_layout(page, axe) == {}

    page.get_by_role("link", name="Play it").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("771 pays 3 to 772")
    page.go_back()
    page.get_by_role("link", name="All routes").click()
    page.get_by_text("Read balances").click()
    assert problems_by_layout(page, axe) == {}
    page.get_by_role("link", name="Read an account").first.click()
    page.locator("[data-in=path]").fill("771")
    assert json.loads(send(page, "200"))["balance"] == 7
    with page.expect_download() as download:
        page.get_by_role("link", name="Save it").click()
    assert json.loads(download.value.path().read_text())["balance"] == 7


def test_a_route_takes_a_file_and_shows_a_refusal_or_a_lost_answer(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/api/docs/?route=post_transactions_bulk")
    page.get_by_label("Body, as JSON").fill("{")
    page.get_by_label("Idempotency-Key").fill("5 €")
    expect(page.locator("[data-in=header]:invalid")).to_have_count(1)
    page.get_by_label("Idempotency-Key").fill("a file")
    assert "JSON" in send(page, "400")
    file = {"name": "pay.csv", "mimeType": "text/plain", "buffer": b"from,to,amount\n773,774,1\n"}
    page.get_by_label("Body, from a file").set_input_files(file)
    page.get_by_label("Its type").select_option("text/csv")
    assert '"committed": 1' in send(page, "200")
    page.route("**/bulk/", lambda route: route.abort())
    assert "may have been done" in send(page, "No answer")
    refused, lost = visitor.page_problems
    assert "400" in refused and "ERR_FAILED" in lost
    visitor.page_problems.clear()


def test_a_route_is_found_in_the_list_and_takes_a_query(visit: Visit) -> None:
    page = visit().open_live_page("/api/docs/#/accounts/get_accounts")
    link = page.get_by_role("link", name="List accounts")
    expect(link).to_be_in_viewport()
    link.click()
    page.get_by_label("limit").fill("2")
    assert len(json.loads(send(page, "200"))["results"]) == 2
    page.go_back()
    page.get_by_role("link", name="token", exact=True).click()
    expect(page).to_have_url(re.compile("/people/"))


def test_an_account_is_found_by_its_number(visit: Visit) -> None:
    page = visit().open_live_page()
    page.get_by_role("link", name="Accounts").click()
    page.get_by_label("Another account").fill("765")
    page.get_by_role("button", name="Show", exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Statement of account 765")
    page.locator("main").get_by_role("link", name="Send a transfer").click()
    expect(page).to_have_url(re.compile(r"/\?sender=765$"))


def test_account_numbers_in_transfers_link_to_account_pages(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    heading = page.get_by_role("heading", level=1)
    api_post(visitor, "/api/transactions/", sender=766, receiver=767, amount=1)
    page.goto("/transactions/")
    page.locator(".transactions a.account").first.click()
    expect(heading).to_have_text("Statement of account 766")
    page.get_by_role("link", name="Play").first.click()
    expect(heading).to_contain_text("766 pays 1")
    details_url = page.url
    for container in ("h1", ".facts"):
        page.locator(f"{container} a.account").first.click()
        expect(heading).to_have_text("Statement of account 766")
        page.goto(details_url)
    page.goto("/transactions/?account=8999")
    page.get_by_role("link", name="Show all").click()
    expect(page.locator(".transactions")).to_be_visible()
    for path, name in (("/lab/scenarios/", "First transfer"), ("/redistributions/", "Learn and move")):
        page.goto(path)
        page.locator("main").get_by_role("link", name=name, exact=True).click()
        expect(heading).to_have_text(name)


def test_reset_asks_for_confirmation_and_then_restores_balances(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/help/")
    api_post(visitor, "/api/transactions/", sender=761, receiver=762, amount=2)
    assert api_get(visitor, "/api/accounts/762/")["balance"] > 10  # 10 is the initial balance
    page.locator("main").get_by_role("link", name="Reset the bank").click()
    page.get_by_role("link", name="Keep the bank as it is").click()
    expect(page.locator("#stage")).to_be_visible()
    assert api_get(visitor, "/api/accounts/762/")["balance"] > 10
    page.goto("/reset/")
    page.get_by_role("button", name="Reset everything").click()
    expect(page.locator("#stage")).to_be_visible()
    expect(page.locator(".toast")).to_have_count(1)
    expect(page.locator("#toasts > .toast")).to_contain_text("The bank was reset: every account")
    assert api_get(visitor, "/api/accounts/762/")["balance"] == 10


def test_shard_map_responds_to_keys_and_clicks_and_links_to_accounts(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/shards/")
    tables = page.locator("#shard-tables")
    page.locator("#why").get_by_label("Account").fill("763")
    page.get_by_role("button", name="Why?").click()
    expect(page.locator("#why").get_by_role("status")).to_contain_text("Account 763 has not moved")
    for _ in range(3):
        api_post(visitor, "/api/transactions/", sender=763, receiver=764, amount=1)
    page.goto("/shards/")
    tables.scroll_into_view_if_needed()  # they are read anew while they are in sight
    tables.get_by_role("link", name="763").click()
    expect(page).to_have_url(re.compile(r"/accounts/763/$"))


def test_the_map_leads_to_its_plans_and_a_phone_keeps_its_bar(visit: Visit) -> None:
    page = visit(width=390).open_live_page("/shards/")
    page.get_by_role("link", name="Plans and load").click()
    expect(page.get_by_role("heading", name="What did redistributing achieve?")).to_be_in_viewport()
    assert page.evaluate("document.documentElement.scrollHeight <= innerHeight")
