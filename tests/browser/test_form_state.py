"""The transfer form comes back whole, with its key, and only to the user who had filled it in."""

import re

import pytest
from playwright.sync_api import expect

from tests.browser.menu import choose
from tests.browser.stage import back_to_live, fill_transfer_form, start_transfer
from tests.browser.test_after_faults import forget_problems
from tests.browser.test_paying_once import lose_next_answer, payments_to, send_button
from tests.browser.test_people import PASSWORD


def entries(page):
    return [
        page.locator(f"#transfer-form [name={name}]").input_value()
        for name in ("sender", "receiver", "amount")
    ]


def sign_in(visitor, page, name=""):
    if name:
        page.get_by_label("Name", exact=True).fill(name)
        page.get_by_label("Password", exact=True).fill(PASSWORD)
        page.get_by_label("Password", exact=True).press("Enter")
    else:
        page.locator("[name=token]").fill(visitor.site.partition("?token=")[2])
        page.locator("[name=token]").press("Enter")
    page.locator("#live[data-link=live]").wait_for()


def pay(page, sender, receiver):
    start_transfer(page, sender, receiver, "2")
    page.locator("[data-result=committed]").wait_for(state="attached")
    back_to_live(page)


def leave_open(page, sender, receiver):
    """Pay, but let neither the answer nor the outcome reach the page."""
    page.route(re.compile("part=outcome"), lambda route: route.fulfill(status=204))
    lose_next_answer(page, "/transactions/")
    start_transfer(page, sender, receiver, "2")
    expect(page.locator("[data-result]")).to_contain_text("may still commit")


@pytest.mark.parametrize(("amount", "receiver"), [("3", "2952"), ("2", "2954")], ids=["changed", "unchanged"])
def test_a_transfer_that_an_ended_session_has_stopped_comes_back_whole(visit, amount, receiver):
    visitor = visit()
    page, sender = visitor.open_live_page(), str(int(receiver) - 1)
    pay(page, sender, receiver)
    if amount != "2":
        page.get_by_role("textbox", name="Amount").fill(amount)
    visitor.context.clear_cookies(name=re.compile("session"))
    send_button(page).click()
    sign_in(visitor, page)
    expect(page.get_by_text("It was not sent")).to_be_visible()
    assert entries(page) == [sender, receiver, amount]
    expect(page.locator("[data-result]")).to_have_count(0)
    send_button(page).click()
    expect(page.locator("[data-result=committed]")).to_contain_text(receiver)
    assert payments_to(page, receiver) == 2
    forget_problems(visitor, "401")


def test_signing_out_and_in_calls_no_committed_transfer_unsent(visit):
    visitor = visit()
    page = visitor.open_live_page()
    pay(page, "2955", "2956")
    address = page.url
    choose(page, "Sign out")
    page.goto(address)
    sign_in(visitor, page)
    assert entries(page) == ["2955", "2956", "2"]
    expect(page.get_by_text("It was not sent")).to_have_count(0)


def test_an_open_transfer_outlasts_a_mistake_and_a_link_in_the_address(visit):
    visitor = visit()
    page = visitor.open_live_page("/?sender=1&receiver=2&amount=1")
    leave_open(page, "2957", "2958")
    fill_transfer_form(page, "2957", "2957", "2")
    send_button(page).click()
    expect(page.locator("#transfer .errors")).to_be_visible()
    page.get_by_label("To account").fill("2958")
    visitor.open_live_page("/?sender=1&receiver=2&amount=1")
    expect(page.locator("[data-result]")).to_contain_text("may still commit")
    assert entries(page) == ["2957", "2958", "2"]
    send_button(page).click()
    expect(page.locator(".toast-warning")).to_contain_text("not sent again")
    assert payments_to(page, "2958") == 1
    forget_problems(visitor, "ERR_FAILED", "422")


def test_an_open_transfer_stays_its_users(visit):
    visitor = visit()
    page = visitor.open_live_page("/people/")
    page.get_by_label("Name", exact=True).fill("tessa")
    page.get_by_label("Role", exact=True).select_option("teller")
    for label in ("Password", "Password again"):
        page.get_by_label(label, exact=True).fill(PASSWORD)
    page.get_by_role("button", name="Add this person").click()
    expect(page.get_by_text("tessa can now sign in")).to_be_visible()
    suggested = entries(visitor.open_live_page())
    leave_open(page, "2959", "2960")

    choose(page, "Sign out")
    sign_in(visitor, page, "tessa")
    assert entries(page) == suggested
    expect(page.locator("[data-result]")).to_have_count(0)

    choose(page, "Sign out")
    sign_in(visitor, page)
    expect(page.locator("[data-result]")).to_contain_text("may still commit")
    expect(page.get_by_text("It was not sent")).to_have_count(0)
    send_button(page).click()
    expect(page.locator(".toast-warning")).to_contain_text("not sent again")
    assert payments_to(page, "2960") == 1
    forget_problems(visitor, "ERR_FAILED")
