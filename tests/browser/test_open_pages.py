"""What stays open shows the present: the stage's traffic, a paid file after a reset, and the menu."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_post, auth_headers

pytestmark = pytest.mark.alone


@pytest.fixture(scope="module")
def small_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    options = ("--clusters", "2", "--nodes", "1", "--accounts", "120", "--balance", "1000")
    with running_bank(tmp_path_factory.mktemp("open") / "bank", *options) as url:
        yield url


@pytest.fixture
def visitor(browser: Browser, small_site: str) -> Iterator[Visitor]:
    visitor = Visitor(browser, small_site, viewport={"width": 1366, "height": 768})
    visitor.sign_in_without_page()
    yield visitor
    visitor.close()


def test_the_form_leaves_room_for_the_name_of_the_traffic_between_clusters(visitor: Visitor) -> None:
    page = visitor.open_live_page("/")
    name = page.locator(".arc-name")
    for _ in range(100):  # the name is drawn only while transfers cross
        api_post(visitor, "/api/transactions/", sender=1, receiver=120, amount=1)
        if tops := name.evaluate_all("all => all.map((each) => each.getBoundingClientRect().top)"):
            break
        page.wait_for_timeout(200)
    assert page.locator("#transfer").evaluate("form => form.getBoundingClientRect().bottom") <= tops[0]


def test_the_open_page_of_a_paid_file_follows_a_reset(visitor: Visitor) -> None:
    paid = visitor.context.request.post(
        "/api/transactions/bulk/",
        headers=auth_headers(visitor) | {"Idempotency-Key": "file"},
        data={"senders": [1, 2], "receivers": [3, 4], "amounts": [1, 1]},
    ).json()
    page = visitor.open_live_page(paid["url"])
    expect(page.locator("#bulk .answer")).to_contain_text(re.compile(r"committed\s+2"))
    api_post(visitor, "/api/reset/")
    expect(page.locator("#bulk .answer")).to_contain_text(re.compile(r"undone\s+2"))
    page.goto("/transactions/")
    expect(page.locator("#bulks .tag").first).to_have_text("undone")
    assert visitor.page_problems == []


def test_the_menu_counts_an_added_cluster(visitor: Visitor) -> None:
    page = visitor.open_live_page("/help/")
    expect(page.locator("#menu")).to_contain_text("2 nodes in 2 clusters")
    assert visitor.context.request.post("/api/clusters/", headers=auth_headers(visitor), timeout=90_000).ok
    expect(page.locator("#menu")).to_contain_text("3 nodes in 3 clusters")
