"""No page asks for an address outside the prefix. ``tests/process/test_proxies.py`` adds real proxies."""

from pathlib import Path

from playwright.sync_api import Browser, expect

from consensus.client.rest import RestApi
from consensus.supervisor.served_bank import clean_environment, runbank
from tests.browser.bank import write_long_timeout_config
from tests.browser.conftest import Visitor
from tests.browser.test_pages import PATH_BY_PAGE

PREFIX = "/user/jos%C3%A9%2Bx@uni/bank"
LINKS_JS = "[...document.querySelectorAll('a[href], form')].map((each) => each.href ?? each.action)"


def test_pages_stay_inside_the_prefix(browser: Browser, tmp_path: Path) -> None:
    options = "--no-ambient", *write_long_timeout_config(tmp_path / "nodes.yaml")
    environment = clean_environment() | {"PAXOS_BANK_PREFIX": PREFIX}
    with runbank(tmp_path / "bank", *options, environment=environment) as (url, _):
        visitor = Visitor(browser, url, reduced_motion="reduce")
        visitor.sign_in_without_page()
        for path in PATH_BY_PAGE.values():
            page = visitor.open_live_page(PREFIX + path)
            links = [link for link in page.evaluate(LINKS_JS) if str(link).startswith(visitor.origin)]
            assert [link for link in links if not link.startswith(f"{visitor.origin}{PREFIX}/")] == [], path

        page.goto(f"{PREFIX}/api/docs/?route=post_transactions")
        expect(page.locator("[data-curl]")).to_contain_text(f"{visitor.origin}{PREFIX}/api/transactions/")
        page.get_by_role("button", name="Send it to this bank").click()
        page.get_by_role("link", name="Play it on the stage").click()
        page.locator("#live[data-link]").wait_for(state="attached")

        assert {cookie["path"] for cookie in visitor.context.cookies()} == {f"{PREFIX}/"}
        api = RestApi(url)
        assert api.address == visitor.origin + PREFIX
        assert f"servers:\n- url: {PREFIX}\n" in _schema(api)
        visitor.close()
    assert visitor.page_problems == []


def _schema(api: RestApi) -> str:
    return api.send("GET", "schema/", headers={"Accept": "application/yaml"}, timeout_s=60).data.decode()
