"""Resizing a cluster on the map."""

import re
from collections import Counter
from functools import partial
from html import unescape

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_get, api_post
from tests.browser.test_pages import PATH_BY_PAGE
from tests.browser.test_steering import WAIT_MS, click, expect_caption
from tests.process.served import until

pytestmark = [pytest.mark.alone, pytest.mark.timeout(400)]

RECORD_WHAT_IS_TOLD = """() => {
  window.told = [];
  setInterval(() => {
    const parts = document.querySelectorAll("[data-caption], [data-offers] button, [data-command=rollback]");
    for (const part of parts)
      if (part.checkVisibility() && !told.includes(part.innerText)) told.push(part.innerText);
  }, 20);
}"""


def open_fold_in_place(summary):
    """A second click must meet the summary again, and not a button that cannot be undone."""
    closed = summary.bounding_box()
    for _ in range(3):
        summary.click()
        assert summary.bounding_box() == pytest.approx(closed, abs=1)


def test_a_new_cluster_takes_the_place_of_one_that_is_resized(browser, tmp_path, axe):
    with running_bank(tmp_path / "bank", "--clusters", "2", "--nodes", "1", "--accounts", "120") as url:
        visitor = Visitor(browser, url, viewport={"width": 1280, "height": 850})
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/shards/")
        menu = page.locator("#cluster-menu")
        click(page, "Cluster 1")
        open_fold_in_place(menu.get_by_text("Resize it…"))
        expect(menu.get_by_text("That cluster gets a new number")).to_be_visible()
        assert serious_violations(page, axe) == []
        page.evaluate(RECORD_WHAT_IS_TOLD)
        held = []
        page.route("**/resize/", lambda route: held.append(route))
        click(menu, "Resize it")
        for _ in range(2):
            page.wait_for_event("response", lambda response: "/api/map/now/" in response.url)
        expect_caption(page, "Resizing cluster 1")
        held[0].continue_()
        expect_caption(page, "The resize is done: cluster 3, with 3 nodes")
        told = page.evaluate("told")
        assert not [each for each in told if re.search("being added|partners|fill|Undo", each)], told
        expect(page.get_by_role("button", name="Cluster 1", exact=True)).to_have_count(0, timeout=WAIT_MS)
        expect(page.get_by_role("button", name="Cluster 3", exact=True)).to_be_visible()
        visitor.close()
    assert visitor.page_problems == []


def is_resized(visitor: Visitor, cluster: int) -> bool:
    change = api_get(visitor, "/api/map/now/")["change"]
    return bool(change) and change["cluster"] == cluster and change["is_over"]


def links_of(html: str) -> set[str]:
    return {unescape(link).partition("#")[0] for link in re.findall(r'<a\s[^>]*?href="(/[^"]*)"', html)}


def test_every_link_works_on_a_bank_without_its_first_clusters(browser, tmp_path):
    options = "--clusters", "2", "--nodes", "1", "--accounts", "40", "--no-ambient"
    with running_bank(tmp_path / "bank", *options) as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        page, request = visitor.page, visitor.context.request
        api_post(visitor, "/api/transactions/", sender=1, receiver=40, amount=1)
        names = visitor.open_live_page("/shards/").locator(".map-names button")
        expect(names).to_have_text(["Cluster 1", "Cluster 2"])
        page.evaluate("Object.defineProperty(document, 'hidden', { value: true, configurable: true })")
        for cluster, nodes in ((1, 3), (2, 2)):
            api_post(visitor, f"/api/clusters/{cluster}/resize/", nodes=nodes)
            until(partial(is_resized, visitor, cluster), "the resize is done")
        page.evaluate("delete document.hidden")
        expect(names).to_have_text(["Cluster 3", "Cluster 4"])
        api_post(visitor, "/api/transactions/", sender=1, receiver=40, amount=1)

        waiting, seen, count_by_kind = {*PATH_BY_PAGE.values(), "/accounts/1/"}, set(), Counter()
        while waiting:
            seen.add(path := waiting.pop())
            kind = re.sub(r"=[^&]*|[0-9a-f-]{8,}|\d+", "", path)
            count_by_kind[kind] += 1
            if count_by_kind[kind] <= 4 and not path.startswith(("/manual/", "/admin/", "/sign-in/")):
                answer = request.get(path)
                assert answer.ok, (path, answer.status, answer.text()[:300])
                if "html" in answer.headers.get("content-type", ""):
                    waiting |= links_of(answer.text()) - seen
        assert any("/redistributions/" in path and "account=" in path for path in seen)

        expect(visitor.open_live_page().locator("#stage")).to_contain_text("20 accounts, 20 moved in")
        drain = api_get(visitor, "/api/redistributions/")["results"][0]["id"]
        visitor.open_live_page(f"/redistributions/{drain}/")
        expect(names.filter(has_text="Cluster 2")).to_be_disabled()
        page.goto("/people/")
        expect(page.get_by_text("began to drain cluster 2")).to_be_visible()
        for path in ("/shards/clusters/1/", "/api/nodes/1/", "/consensus/1/"):
            assert "is retired" in request.get(path).text(), path
        page.goto("/testsets/")
        expect(page.locator("[value=shown]")).to_have_count(0)
        visitor.close()
    assert visitor.page_problems == []


def test_a_page_that_has_missed_a_retirement_goes_on_without_a_reload(browser, tmp_path):
    with running_bank(tmp_path / "bank", "--clusters", "2", "--nodes", "1", "--accounts", "40") as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        page, sockets, is_reachable = visitor.page, [], True

        def connect(socket):
            sockets.append(socket)
            if is_reachable:
                socket.connect_to_server()

        page.route_web_socket(re.compile("/ws/live/"), connect)
        visitor.open_live_page().evaluate("window.isSamePage = true")
        is_reachable = False
        sockets[-1].close()
        api_post(visitor, "/api/clusters/1/resize/", nodes=2)
        until(partial(is_resized, visitor, 1), "the resize is done")
        is_reachable = True
        sockets[-1].close()
        expect(page.get_by_role("button", name="Cluster 3: open")).to_be_visible()
        expect(page.get_by_role("button", name="Cluster 1: open")).to_have_count(0)
        assert page.evaluate("window.isSamePage")
        visitor.close()


def test_a_resize_says_that_it_waits_for_a_dead_cluster(browser, tmp_path):
    with running_bank(tmp_path / "bank", "--clusters", "2", "--nodes", "1", "--accounts", "40") as url:
        visitor = Visitor(browser, url, reduced_motion="reduce")
        visitor.sign_in_without_page()
        page = visitor.open_live_page("/shards/")
        api_post(visitor, "/api/nodes/2/kill/")
        click(page, "Cluster 1")
        page.get_by_text("Resize it…").click()
        click(page, "Resize it")
        expect(page.locator("[data-caption]")).to_contain_text(
            re.compile("Cluster 1 is being resized.* cluster 2"), timeout=WAIT_MS
        )
        visitor.heal()
        expect_caption(page, "The resize is done")
        visitor.close()
    assert visitor.page_problems == []
