"""Balances above 2^53, which a JavaScript number would round."""

from pathlib import Path

from playwright.sync_api import Browser, expect

from tests.browser.bank import running_bank, write_long_timeout_config
from tests.browser.conftest import Visitor
from tests.browser.stage import start_transfer, step_to

BALANCE = 2**56 + 2


def test_balances_are_shown_to_the_last_digit(browser: Browser, tmp_path: Path) -> None:
    options = write_long_timeout_config(tmp_path / "nodes.yaml", accounts=30, balance=BALANCE)
    with running_bank(tmp_path / "bank", *options) as url:
        visitor = Visitor(browser, url, reduced_motion="reduce")
        visitor.sign_in_without_page()
        page = visitor.open_live_page()
        start_transfer(page, "1", "30")
        step_to(page, "reply")
        expect(page.locator("[data-account='1']")).to_contain_text(f"{BALANCE - 1:,}")
        expect(page.locator("[data-account='30']")).to_contain_text(f"{BALANCE + 1:,}")
        page.goto("/accounts/1/")
        expect(page.locator("main")).to_contain_text(str(BALANCE - 1))
        assert visitor.page_problems == []
        visitor.close()
