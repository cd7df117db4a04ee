"""What pages say plainly when they stop being about the bank that somebody watches."""

from __future__ import annotations

import json
import re
from collections.abc import Callable

from playwright.sync_api import WebSocketRoute, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.test_transfer import fill

Visit = Callable[..., Visitor]


def test_signing_out_in_another_tab_is_explained_and_signing_in_leads_back(visit: Visit, axe: str) -> None:
    """What was typed is there again, whether somebody follows the notice or tries to send it."""
    visitor = visit(width=390, theme="dark")
    page = visitor.live("/transactions/")
    fill(page, "1001", "1002")
    other = visitor.context.new_page()
    notice = page.locator("#signed-out")
    ways = (
        notice.get_by_role("link", name="Sign in again"),
        page.get_by_role("button", name="Send transfer"),
    )
    for way in ways:
        other.goto(visitor.site)
        other.get_by_role("button", name="You are on").click()
        other.get_by_role("button", name="Sign out").click()
        expect(notice).to_contain_text("This page no longer updates")
        expect(page.locator("[data-live=mode]")).to_have_text("SIGNED OUT")
        if way == ways[0]:
            assert serious_violations(page, axe, within="#signed-out, .shell-top") == []
        way.click()
        page.get_by_label("Token").fill(visitor.site.partition("?token=")[2])
        page.get_by_role("button", name="Sign in").click()
        expect(page).to_have_url(re.compile("/transactions/$"))
        page.locator("#live[data-link=live]").wait_for()
        expect(notice).to_be_hidden()
        expect(page.get_by_label("From account")).to_have_value("1001")
        expect(page.get_by_text("It was not sent")).to_be_visible()


def test_another_history_is_announced_until_it_is_dismissed(visit: Visit, axe: str) -> None:
    """The site comes back with another run, and the page has seen more of the bank than there is now."""
    visitor = visit()
    page = visitor.page
    routes: list[WebSocketRoute] = []

    def relay(route: WebSocketRoute) -> None:
        server = route.connect_to_server()
        is_first = not routes
        routes.append(route)

        def to_site(text: str | bytes) -> None:
            message = json.loads(text)
            if message["type"] == "seen":
                message["slots"] = dict.fromkeys(message["slots"], 10**9)
            server.send(json.dumps(message))

        def to_page(text: str | bytes) -> None:
            assert isinstance(text, str)
            route.send(text.replace('"run":"live-', '"run":"live-older-') if is_first else text)

        route.on_message(to_site)
        server.on_message(to_page)

    page.route_web_socket(re.compile("/ws/live/"), relay)
    page.route(re.compile("/api/recordings/live-older-"), lambda route: route.fulfill(json={}))
    visitor.live()
    routes[0].close(code=1001)
    toast = page.locator("[data-toast]", has_text="The bank has gone back to an earlier state")
    expect(toast).to_contain_text("cluster 1 was at slot 1,000,000,000")
    assert serious_violations(page, axe, within="[data-toast]") == []
    toast.get_by_role("button", name="Dismiss").click()
    expect(toast).to_be_hidden()
