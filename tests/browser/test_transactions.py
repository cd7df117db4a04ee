"""The transaction list with its filter and pagination, and the pages of one transaction and one account."""

import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank, write_long_timeout_config
from tests.browser.conftest import Visitor
from tests.browser.stage import open_view, start_transfer, step_to
from tests.browser.test_consensus import api_get, api_post
from tests.browser.test_frame import CLIPBOARD_PERMISSIONS, read_clipboard
from tests.waiting import until_blocking

pytestmark = pytest.mark.controls
type Visit = Callable[..., Visitor]
PAGE_SIZE = 50
MORE_THAN_A_PAGE = PAGE_SIZE + 1


def test_list_is_paginated_and_its_filter_can_be_cleared(visit: Visit) -> None:
    visitor = visit()
    for _ in range(MORE_THAN_A_PAGE):
        api_post(visitor, "/api/transactions/", sender=751, receiver=752, amount=1)
    page = visitor.open_live_page("/transactions/?account=751")
    rows = page.locator(".transactions tbody tr")
    newest_row_text = rows.first.text_content()
    page.get_by_role("link", name="Older transactions").click()
    expect(rows).to_have_count(MORE_THAN_A_PAGE - PAGE_SIZE)
    expect(rows.first).not_to_have_text(newest_row_text)
    page.get_by_role("searchbox").fill("8999")
    page.get_by_role("button", name="Find").click()
    page.get_by_role("link", name="Show all").click()
    expect(page.get_by_role("searchbox")).to_have_value("")
    expect(rows.first).to_be_visible()


def test_transaction_page_has_copyable_commands_and_shows_its_slot(visit: Visit) -> None:
    visitor = visit(permissions=CLIPBOARD_PERMISSIONS)
    transaction = api_post(visitor, "/api/transactions/", sender=753, receiver=754, amount=3)
    page = visitor.open_live_page(f"/transactions/{transaction['id']}/")
    duration = f"{transaction['latency_ms']:.1f} ms"
    expect(page.locator("#transaction")).to_contain_text(duration)
    page.get_by_text("From a shell or a program").click()
    for caption, expected_text in (("curl", "curl -X POST"), ("Python", "import "), ("Shell", "753")):
        figure = page.locator("figure.snippet").filter(has=page.get_by_text(caption, exact=True))
        button = figure.get_by_role("button")
        button.click()
        expect(button).to_have_text("Copied")
        assert expected_text in read_clipboard(page)
        assert read_clipboard(page) == figure.locator("pre").text_content()
    slot = transaction["positions"][0]["slot"]
    open_view(page, "Messages")
    step_to(page, "chosen")
    expect(page.locator(".lane [data-cell=chosen]").first).to_contain_text(str(slot))
    open_view(page, "Nodes")
    expect(page.locator(".lane")).to_have_count(0)
    page.goto("/transactions/?account=753")
    expect(page.locator(".transactions tbody tr").first).to_contain_text(transaction["id"])
    page.get_by_role("link", name="Send a transfer on the stage").click()
    expect(page.get_by_label("From account")).to_be_visible()


def test_account_page_lists_its_transactions_and_updates_live(visit: Visit, axe: str) -> None:
    visitor = visit()
    api_post(visitor, "/api/transactions/", sender=2861, receiver=2862, amount=3)
    page = visitor.open_live_page("/accounts/")
    page.get_by_label("Another account").fill("2861")
    page.get_by_role("button", name="Show", exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Statement of account 2861")
    balances = page.locator("[data-replica] strong")
    expect(balances).to_have_text(["7", "7", "7"])
    expect(page.get_by_text("It has been in cluster 1 since")).to_be_visible()
    api_post(visitor, "/api/transactions/", sender=2861, receiver=2863, amount=2)
    expect(balances).to_have_text(["5", "5", "5"])
    expect(page.locator(".statement tbody tr")).to_have_count(2)
    assert serious_violations(page, axe) == []
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    page.get_by_role("link", name="2863", exact=True).click()
    expect(page.get_by_role("heading", level=1)).to_have_text("Statement of account 2863")
    page.get_by_role("link", name="Play").first.click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("2861 pays 2 to 2863")


def test_transfers_and_links_play_after_a_restart_from_what_is_left(browser: Browser, tmp_path: Path) -> None:
    folder = tmp_path / "bank"
    options = write_long_timeout_config(tmp_path / "bank.yaml")
    with running_bank(folder, *options) as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        start_transfer(visitor.open_live_page(), "21", "7000", "2")
        sent = api_post(visitor, "/api/transactions/", sender=200, receiver=7200, amount=2)
        steps_url = f"/api/transactions/{sent['id']}/steps/"
        until_blocking(lambda: api_get(visitor, steps_url)["settled"], timeout_s=60)
        lock = next(step for step in api_get(visitor, steps_url)["steps"] if step["k"] == "tx.lock")
        until_blocking(lambda: list(folder.glob("clips/*.gz")), timeout_s=60)
        visitor.close()
    (earlier_recording,) = folder.glob("recordings/live-*")
    to_transfer = f"/transactions/{sent['id']}/", f"/?follow=tx:{sent['id']}@{lock['ts']}"
    to_slot = f"/?follow=slot:{lock['cl']}.{lock['s']}@{lock['ts']}"
    with running_bank(folder, *options) as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        for link in (*to_transfer, to_slot):
            step_to(visitor.open_live_page(link), "chosen")

        shutil.rmtree(earlier_recording)
        for link in to_transfer:
            page = visitor.open_live_page(link)
            page.get_by_role("button", name="Unlock").click()
            expect(page.locator("[data-caption]")).to_contain_text("Committed in cluster 3")
            expect(page.locator("#stage")).to_contain_text("Its Paxos rounds are no longer recorded")
        page.set_viewport_size({"width": 390, "height": 664})
        page.wait_for_function("""() => {
          const boxOf = (selector) => document.querySelector(selector).getBoundingClientRect();
          return innerWidth < 400 && boxOf("[data-picture]").bottom <= boxOf(".stage-note").top;
        }""")
        expect(visitor.open_live_page(to_slot).locator(".toast")).to_contain_text("no longer recorded")

        page = visitor.open_live_page("/recordings/")
        page.locator(".transactions").get_by_role("link", name="Play").click()
        page.get_by_role("button", name="Unlock").wait_for()
        page.get_by_role("button", name="Lock", exact=True).click()
        expect(page.locator(".pill[data-message=accept]")).to_have_count(2)
        for link, heading in (
            ("21", "Statement of account 21"),
            ("Show all transfers", "Transfers sent through this site"),
        ):
            page.goto("/recordings/")
            page.locator("main").get_by_role("link", name=link, exact=True).click()
            expect(page.locator("h1")).to_have_text(heading)
        visitor.close()
        assert visitor.page_problems == []
