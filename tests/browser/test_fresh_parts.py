"""An open page follows what others do to the bank, and says what it is waiting for."""

import random
import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.map import expect_state
from tests.browser.test_consensus import api_get, api_post, auth_headers

pytestmark = pytest.mark.alone


@pytest.fixture(scope="module")
def small_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    options = ("--clusters", "2", "--nodes", "1", "--accounts", "120", "--balance", "1000")
    with running_bank(tmp_path_factory.mktemp("fresh") / "bank", *options) as url:
        yield url


@pytest.fixture
def visitor(browser: Browser, small_site: str) -> Iterator[Visitor]:
    visitor = Visitor(browser, small_site, viewport={"width": 1280, "height": 900}, reduced_motion="reduce")
    visitor.sign_in_without_page()
    yield visitor
    visitor.close()


def test_the_list_of_transactions_gains_a_transfer_and_keeps_its_filter(visitor: Visitor) -> None:
    api_post(visitor, "/api/transactions/", sender=1, receiver=2, amount=1)
    page = visitor.open_live_page("/transactions/")
    page.get_by_role("searchbox").fill("3")
    page.get_by_role("button", name="Find").click()
    expect(page.locator("#rows")).to_contain_text("No stored transaction")
    api_post(visitor, "/api/transactions/", sender=3, receiver=4, amount=7)
    expect(page.locator("#rows td.num")).to_have_text(["7"])
    assert visitor.page_problems == []


def test_the_map_the_plans_and_an_account_follow_a_redistribution_from_elsewhere(visitor: Visitor) -> None:
    rng = random.Random(1)
    pairs = [rng.sample(range(rng.randrange(1, 13), 121, 12), 2) for _ in range(1_000)]
    transfers = [{"sender": payer, "receiver": payee, "amount": 1} for payer, payee in pairs]
    headers = auth_headers(visitor)
    assert visitor.context.request.post("/api/transactions/batch/", headers=headers, data=transfers).ok
    page = visitor.open_live_page("/shards/")
    expect(page.locator("#plans")).to_contain_text("Nothing has been planned")
    run = api_post(visitor, "/api/redistributions/", dry_run=True)
    account = api_get(visitor, f"/api/redistributions/{run['id']}/")["moves"][0][0]
    statement = visitor.context.new_page()
    statement.goto(f"/accounts/{account}/")
    api_post(visitor, f"/api/redistributions/{run['id']}/apply/")
    expect(statement.get_by_label("Owners")).to_contain_text("has moved 1 time")
    statement.close()
    page.locator("#plans").scroll_into_view_if_needed()
    expect(page.locator("#plans")).to_contain_text("accounts moved")
    expect(page.locator("#last-moved")).to_contain_text("The newest redistribution moved")
    page.get_by_role("link", name="Watch it").click()
    expect_state(page, "result")
    expect(page.get_by_role("button", name="Undo moves")).to_be_visible()
    assert visitor.page_problems == []


def test_a_load_that_has_ended_is_no_longer_said_to_run(visitor: Visitor) -> None:
    page = visitor.open_live_page("/shards/")
    page.get_by_text("Try your own partitioner").click()
    page.get_by_role("button", name="Start a load").click()
    benchmark = page.get_by_role("link", name="A load is running").get_attribute("href")
    page.get_by_role("button", name="Stop the load").focus()
    assert visitor.context.request.delete(f"/api{benchmark}", headers=auth_headers(visitor)).ok
    expect(page.get_by_role("button", name="Start a load")).to_be_visible()
    assert visitor.page_problems == []


@pytest.mark.parametrize(
    ("path", "words"), [("/", "Connecting to the bank"), ("/shards/", "Loading the map")]
)
def test_a_picture_says_that_it_is_waiting_for_its_data(visitor: Visitor, path: str, words: str) -> None:
    page = visitor.page
    page.route("**/api/map/**", lambda route: None)
    page.route_web_socket("**/ws/live/**", lambda route: None)
    page.goto(path)
    expect(page.locator("[data-caption]")).to_contain_text(words)


def test_a_repeated_error_is_shown_once(visitor: Visitor) -> None:
    page = visitor.open_live_page("/accounts/1/")
    page.route(re.compile("seen="), lambda route: route.abort())
    for _ in range(3):
        page.wait_for_event("requestfailed")
    assert page.locator(".toast").count() == 1
