"""A double click, a lost answer and a reload do nothing twice, and a second wish still does."""

import itertools
import re
import urllib.request
from collections.abc import Callable

import pytest
from playwright.sync_api import Error, Locator, Page, Route, expect

from tests.browser.conftest import Visitor
from tests.browser.stage import back_to_live, fill_transfer_form
from tests.browser.test_after_faults import forget_problems

type Visit = Callable[..., Visitor]
PAUSE_MS = 600
"""Longer than a double click."""
_accounts = itertools.count(2_701)


def two_accounts() -> tuple[str, str]:
    return str(next(_accounts)), str(next(_accounts))


def payments_to(page: Page, account: str) -> int:
    return int(page.request.get(f"/api/accounts/{account}/").json()["version"])


def send_button(page: Page) -> Locator:
    return page.get_by_role("button", name="Send a transfer")


def lose_next_answer(page: Page, path: str) -> None:
    """The site gets the request. Playwright's ``fetch`` would give the browser the answer's cookies."""

    def relay(route: Route) -> None:
        request = route.request
        headers = {name: value for name, value in request.all_headers().items() if name != "accept-encoding"}
        headers["cookie"] = "; ".join(f"{each['name']}={each['value']}" for each in page.context.cookies())
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        opener.open(urllib.request.Request(request.url, request.post_data_buffer, headers)).close()
        route.abort()

    page.route(re.compile(f"{path}$"), relay, times=1)


def reload_error_page(page: Page) -> None:
    """Chromium reports its error page as loaded a moment before it takes commands for it."""
    while True:
        try:
            page.reload()
        except Error as error:
            if "Not attached to an active page" not in error.message:
                raise
            page.wait_for_timeout(50)
        else:
            return


@pytest.mark.parametrize("has_scripts", [True, False])
def test_a_double_click_pays_once_and_a_later_click_pays_again(visit: Visit, has_scripts: bool) -> None:
    visitor = visit(java_script_enabled=has_scripts)
    page, (sender, receiver) = visitor.page, two_accounts()
    visitor.open_live_page() if has_scripts else page.goto("/")
    fill_transfer_form(page, sender, receiver)
    posts: list[str] = []
    page.on("request", lambda request: posts.append(request.url) if request.method == "POST" else None)
    page.wait_for_timeout(PAUSE_MS)
    send_button(page).hover()
    page.mouse.down()
    page.mouse.up()
    if has_scripts:
        page.locator("[data-result=committed]").wait_for(state="attached")
    else:
        page.wait_for_url(re.compile("tx="))
        page.evaluate("document.getAnimations().forEach((each) => { each.currentTime = 0; })")
    page.mouse.down(click_count=2)
    page.mouse.up(click_count=2)
    page.wait_for_timeout(PAUSE_MS)
    assert (len(posts), payments_to(page, receiver)) == (1, 1)

    if has_scripts:
        back_to_live(page)
    fill_transfer_form(page, sender, receiver)
    with page.expect_response("**/transactions/"):
        send_button(page).click()
    assert payments_to(page, receiver) == 2


def test_two_quick_taps_and_a_held_enter_pay_once_each(visit: Visit) -> None:
    page, (sender, receiver) = visit().open_live_page(), two_accounts()
    fill_transfer_form(page, sender, receiver)
    # The second tap hits the new form of the answer, and counts as early however slow this machine is.
    page.evaluate("""async () => {
      const tap = () => document.querySelector("#transfer-form")
        .dispatchEvent(Object.defineProperty(new SubmitEvent("submit", { bubbles: true, cancelable: true }),
          "timeStamp", { value: 1000 }));
      tap();
      const part = document.querySelector("#transfer");
      await new Promise((resolve) => part.addEventListener("htmx:after:settle", resolve));
      tap();
    }""")
    back_to_live(page)
    assert payments_to(page, receiver) == 1

    amount = page.get_by_role("textbox", name="Amount")
    amount.fill("2")
    page.keyboard.down("Enter")
    back_to_live(page)
    page.wait_for_timeout(PAUSE_MS)
    amount.focus()
    page.keyboard.down("Enter")  # without an ``up``, this is the key's repeat
    page.wait_for_timeout(PAUSE_MS)
    assert payments_to(page, receiver) == 2


def test_after_a_lost_answer_the_outcome_comes_and_another_transfer_is_sent(visit: Visit) -> None:
    visitor = visit()
    page, (sender, receiver), (_, other) = visitor.open_live_page(), two_accounts(), two_accounts()
    fill_transfer_form(page, sender, receiver)
    lose_next_answer(page, "/transactions/")
    send_button(page).click()
    expect(page.locator("[data-result=committed]")).to_contain_text(receiver)
    expect(page.get_by_text("cannot be reached")).to_have_count(0)

    fill_transfer_form(page, sender, other)
    send_button(page).click()
    expect(page.locator(".toast-warning")).to_contain_text(f"from {sender} to {receiver} is committed")
    expect(page.locator("[data-result=committed]")).to_contain_text(other)
    assert (payments_to(page, receiver), payments_to(page, other)) == (1, 1)
    forget_problems(visitor, "ERR_FAILED")


def test_a_lost_answer_outlasts_a_reload_and_send_repeats_it(visit: Visit) -> None:
    visitor = visit()
    page, (sender, receiver) = visitor.open_live_page(), two_accounts()
    page.route(re.compile("part=outcome"), lambda route: route.fulfill(status=204))
    fill_transfer_form(page, sender, receiver)
    lose_next_answer(page, "/transactions/")
    send_button(page).click()
    expect(page.locator("[data-result]")).to_contain_text("may still commit")
    visitor.open_live_page()
    expect(page.locator("[data-result]")).to_contain_text("may still commit")
    expect(page.get_by_label("To account")).to_have_value(receiver)

    send_button(page).click()
    expect(page.locator(".toast-warning")).to_contain_text("not sent again")
    expect(page.locator("[data-result=committed]")).to_be_visible()
    assert payments_to(page, receiver) == 1
    visitor.open_live_page()
    expect(page.locator("[data-result]")).to_have_count(0)
    forget_problems(visitor, "ERR_FAILED")


def test_a_double_click_kills_one_leader(visit: Visit) -> None:
    page = visit().open_live_page()
    commands: list[Route] = []
    page.route(re.compile(r"/nodes/\d+/"), lambda route: commands.append(route))
    page.get_by_role("button", name="Kill the leader").dblclick(delay=100)
    page.wait_for_timeout(PAUSE_MS)
    page.get_by_role("button", name="Kill the leader", include_hidden=True).dispatch_event("click")
    commands[0].fulfill(status=204)
    page.wait_for_timeout(PAUSE_MS)
    assert len(commands) == 1


def test_any_form_gets_its_lost_answer_when_the_error_page_is_reloaded(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/people/")
    page.get_by_label("Name", exact=True).fill("once")
    for label in ("Password", "Password again"):
        page.get_by_label(label, exact=True).fill("abc-9-abc")
    lose_next_answer(page, "/people/")
    with page.expect_event("load"):
        page.get_by_role("button", name="Add this person").click()
    reload_error_page(page)
    expect(page.locator(".toast")).to_contain_text(["once can now sign in", "not done again"])
    forget_problems(visitor, "chrome-error")


def test_the_page_of_a_route_that_pays_keeps_its_key_until_an_answer(visit: Visit) -> None:
    visitor = visit()
    page, (sender, receiver) = visitor.open_live_page("/api/docs/?route=post_transactions"), two_accounts()
    page.get_by_label("Body, as JSON").fill(f'{{"sender": {sender}, "receiver": {receiver}, "amount": 1}}')
    key = page.get_by_label("Idempotency-Key").input_value()
    expect(page.locator("[data-curl]")).to_contain_text(f"Idempotency-Key: {key}")
    lose_next_answer(page, "/api/transactions/")
    for status, payments in (("No answer", 1), ("committed", 1), ("committed", 2)):
        page.get_by_role("button", name="Send it to this bank").click()
        page.wait_for_timeout(PAUSE_MS)
        expect(page.locator("#answer .tag")).to_contain_text(status)
        assert payments_to(page, receiver) == payments
    forget_problems(visitor, "ERR_FAILED")
