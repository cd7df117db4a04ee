"""Notices that a page shows when the visitor is signed out, or when the bank has lost history."""

import json
import re
from collections.abc import Callable

import pytest
from playwright.sync_api import WebSocketRoute, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.menu import choose
from tests.browser.stage import fill_transfer_form
from tests.browser.test_consensus import api_post

type Visit = Callable[..., Visitor]


def test_sign_out_in_another_tab_shows_a_notice_and_keeps_the_input(visit: Visit, axe: str) -> None:
    """Signing in restores the form, whether the visitor clicked the notice's link or submitted the form."""
    visitor = visit(width=390, theme="dark")
    page = visitor.open_live_page()
    fill_transfer_form(page, "1001", "1002")
    other_tab = visitor.context.new_page()
    notice = page.locator("#signed-out")
    sign_in_triggers = (
        notice.get_by_role("link", name="Sign in again"),
        page.get_by_role("button", name="Send a transfer"),
    )
    for trigger in sign_in_triggers:
        other_tab.goto(visitor.site)
        choose(other_tab, "Sign out")
        expect(notice).to_contain_text("This page no longer updates")
        expect(page.locator("[data-live=mode]")).to_have_text("SIGNED OUT")
        if trigger == sign_in_triggers[0]:
            assert serious_violations(page, axe) == []
        trigger.click()
        page.get_by_label("Token").fill(visitor.site.partition("?token=")[2])
        page.get_by_role("button", name="Sign in").click()
        expect(page).to_have_url(f"{visitor.origin}/")
        page.locator("#live[data-link=live]").wait_for()
        expect(notice).to_be_hidden()
        expect(page.get_by_label("From account")).to_have_value("1001")
        expect(page.get_by_text("It was not sent")).to_be_visible()


def test_bank_rollback_is_announced_until_dismissed(visit: Visit, axe: str) -> None:
    """After a reconnect, the site has a different run id and fewer slots than the page has displayed."""
    visitor = visit()
    page = visitor.page
    routes: list[WebSocketRoute] = []

    def relay_with_edits(route: WebSocketRoute) -> None:
        server = route.connect_to_server()
        is_first_connection = not routes
        routes.append(route)

        def forward_to_site(text: str | bytes) -> None:
            message = json.loads(text)
            # In a "seen" message, the page reports the last slot that it displayed for each cluster.
            if message["type"] == "seen":
                message["slots"] = dict.fromkeys(message["slots"], 10**9)
            server.send(json.dumps(message))

        def forward_to_page(text: str | bytes) -> None:
            assert isinstance(text, str)
            # Alter the run id on the first connection, so that the second appears to be a new run.
            route.send(text.replace('"run":"live-', '"run":"live-older-') if is_first_connection else text)

        route.on_message(forward_to_site)
        server.on_message(forward_to_page)

    page.route_web_socket(re.compile("/ws/live/"), relay_with_edits)
    page.route(re.compile("/api/recordings/live-older-"), lambda route: route.fulfill(json={}))
    visitor.open_live_page()
    routes[0].close(code=1001)  # "going away"
    toast = page.locator("[data-toast]", has_text="The bank has gone back to an earlier state")
    expect(toast).to_contain_text("cluster 1 was at slot 1,000,000,000")
    assert serious_violations(page, axe, within="[data-toast]") == []
    toast.get_by_role("button", name="Dismiss").click()
    expect(toast).to_be_hidden()


@pytest.mark.controls
def test_load_is_ended_from_the_notice_without_leaving_the_page(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/help/")
    load = api_post(visitor, "/api/benchmarks/", bank="shown", duration=600, rate=5, read_only=100)
    notice = page.get_by_role("region", name="Experiment on this bank")
    notice.get_by_role("button", name="End").click()
    expect(notice).to_contain_text("See the result of")
    expect(notice.get_by_role("button")).to_have_count(0)
    assert page.url.endswith("/help/")
    notice.get_by_role("link").click()
    expect(page).to_have_url(f"{visitor.origin}/benchmarks/{load['id']}/")
    expect(page.locator("#bench-state")).to_contain_text("cancelled")


@pytest.mark.controls
def test_scenario_is_ended_from_the_notice(visit: Visit) -> None:
    visitor = visit()
    run = api_post(visitor, "/api/scenarios/", name="first-transfer", bank="shown", by_step=True)
    page = visitor.open_live_page("/help/")
    notice = page.get_by_role("region", name="Experiment on this bank")
    notice.get_by_role("button", name="End").click()
    expect(notice).to_contain_text("See the result of")
    page.goto(f"/lab/{run['id']}/")
    expect(page.locator("main .tag").first).to_have_text("cancelled")
    page.goto("/lab/scenarios/")
    page.locator("#verdicts").get_by_role("link", name="play").first.click()
    page.locator("body[data-replay-ready]").wait_for()
