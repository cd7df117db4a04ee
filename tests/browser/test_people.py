"""Users with individual logins: signing in, what the viewer role may do, and personal API tokens."""

import re
from collections.abc import Callable
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import problems_by_layout
from tests.browser.conftest import Visitor
from tests.browser.menu import choose
from tests.browser.test_consensus import api_post
from tests.browser.test_frame import CLIPBOARD_PERMISSIONS, read_clipboard

type Visit = Callable[..., Visitor]
pytestmark = pytest.mark.controls
PASSWORD = "abc-9-abc"


def add_viewer(visitor: Visitor, name: str) -> None:
    page = visitor.open_live_page("/people/")
    expect(page.get_by_role("heading", name="Add a person")).to_be_visible()
    if page.get_by_label(f"Role of {name}").count():
        return  # an earlier test on this bank created the user
    page.get_by_label("Name", exact=True).fill(name)
    page.get_by_label("Role", exact=True).select_option("viewer")
    page.get_by_label("Password", exact=True).fill(PASSWORD)
    page.get_by_label("Password again").fill(PASSWORD)
    page.get_by_role("button", name="Add this person").click()
    expect(page.get_by_text(f"{name} can now sign in.")).to_be_visible()


def test_admin_changes_a_role_and_a_password_and_finds_that_in_the_log(visit: Visit, axe: str) -> None:
    visitor = visit(permissions=CLIPBOARD_PERMISSIONS)
    add_viewer(visitor, "cleo")
    page = visitor.open_live_page("/help/")
    choose(page, "People")
    page.locator("summary", has_text="For scripts").click()
    page.get_by_role("button", name="Copy").click()
    assert read_clipboard(page).startswith('curl -H "Authorization: Token $')
    page.locator("summary", has_text="of cleo").click()
    page.get_by_label("Role of cleo").select_option("operator")
    page.get_by_label("New password of cleo").fill("another-9")
    page.get_by_role("button", name="Save cleo").click()
    expect(page.get_by_text("cleo is an operator, with a new password.")).to_be_visible()
    expect(page.locator(".rows > li").first).to_contain_text("gave cleo the role operator")
    assert problems_by_layout(page, axe) == {}
    search = page.get_by_label("Search the actions")
    search.fill("CLEO")
    search.press("Enter")
    expect(page.locator("#log li")).to_contain_text(["changed cleo", "added cleo"])
    expect(page.locator("#log li")).to_have_count(2)
    search.fill("nobody's deed")
    search.press("Enter")
    expect(page.locator("#log li")).to_have_text("No action matches.")


def test_an_admin_is_asked_before_she_steps_down(visit: Visit, axe: str) -> None:
    visitor = visit()
    add_viewer(visitor, "dora")
    page = visitor.page

    def save(role: str) -> None:
        page.locator("summary", has_text="of dora").click()
        page.get_by_label("Role of dora").select_option(role)
        page.get_by_role("button", name="Save dora").click()

    save("admin")
    expect(page.get_by_text("dora is an admin.")).to_be_visible()
    page.goto("about:blank")  # an open page would go on asking, and be refused
    visitor.context.clear_cookies()
    page.goto("/people/")
    page.get_by_label("Name").fill("dora")
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Sign in").click()
    save("viewer")
    page.get_by_role("link", name="Stay an admin").click()
    save("viewer")
    expect(page.get_by_role("heading", name="Give up being an admin?")).to_be_visible()
    page.wait_for_load_state()
    assert problems_by_layout(page, axe) == {}
    page.get_by_role("button", name="Give it up").click()
    expect(page.get_by_text("dora is a viewer.")).to_be_visible()


def test_a_search_of_the_log_goes_on_to_earlier_actions(visit: Visit) -> None:
    visitor = visit()
    for _ in range(21):
        api_post(visitor, "/api/faults/heal/")
    page = visitor.open_live_page("/people/?q=heal")
    expect(page.locator("#log .deed")).to_have_count(20)
    page.get_by_role("link", name="Earlier actions").click()
    expect(page).to_have_url(re.compile(r"\?q=heal&page=2#log$"))
    expect(page.locator("#log .deed").first).to_contain_text("heal")


def test_viewer_has_read_only_access_in_the_browser_and_by_token(visit: Visit, axe: str) -> None:
    visitor = visit()
    add_viewer(visitor, "ann")
    api_post(visitor, "/api/transactions/", sender=971, receiver=972, amount=1)  # an empty list has no filter
    page = visitor.page
    page.goto("about:blank")  # an open page would go on asking, and be refused
    visitor.context.clear_cookies()
    page.goto("/transactions/")
    page.get_by_label("Name").fill("ann")
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Sign in").click()
    expect(page).to_have_url(re.compile("/transactions/$"))
    page.locator("#live[data-link=live]").wait_for()
    expect(page.get_by_text("You are a viewer")).to_be_visible()
    expect(page.get_by_role("button", name="Preview")).to_be_disabled()
    expect(page.get_by_role("button", name="Find")).to_be_enabled()
    assert problems_by_layout(page, axe) == {}

    choose(page, "Tokens")
    page.get_by_label("What is it for?").fill("a nightly report")
    page.get_by_label("Valid for, in days").fill("3")
    page.get_by_role("button", name="Make a token").click()
    token = page.locator("pre").first.inner_text()
    assert problems_by_layout(page, axe) == {}
    for button in page.locator("[data-copy]").all():
        button.click()
    page.get_by_role("link", name="REST API").click()
    page.wait_for_url("**/api/docs/")
    page.goto("/tokens/")
    token_headers = {"Authorization": f"Token {token}"}
    page.goto("about:blank")
    visitor.context.clear_cookies()
    assert visitor.context.request.get("/api/nodes/", headers=token_headers).ok
    transfer_body = urlencode({"sender": 1001, "receiver": 1002, "amount": 1})
    response = visitor.context.request.post("/api/transactions/", headers=token_headers, data=transfer_body)
    assert response.status == 403


def test_token_can_be_revoked(visit: Visit) -> None:
    visitor = visit(width=390)
    add_viewer(visitor, "ben")
    page = visitor.page
    page.goto("about:blank")  # an open page would go on asking, and be refused
    visitor.context.clear_cookies()
    page.goto("/tokens/")
    page.get_by_label("Name").fill("ben")
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Sign in").click()
    page.get_by_label("What is it for?").fill("a script")
    page.get_by_role("button", name="Make a token").click()
    page.get_by_role("button", name="Revoke").first.click()
    expect(page.get_by_text("The token “a script” is revoked.")).to_be_visible()
