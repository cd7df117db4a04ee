"""The transfer form: its validation errors and outcomes, with and without JavaScript."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import Page, Route, expect

from tests.browser.conftest import Visitor
from tests.browser.stage import back_to_live, fill_transfer_form, start_transfer

type Visit = Callable[..., Visitor]


def test_form_shows_a_validation_error_a_commit_and_an_abort(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    start_transfer(page, "401", "401")
    expect(page.locator(".errors").first).to_be_in_viewport()
    expect(page.locator("[data-caption]")).not_to_contain_text("Sending")
    expect(page.locator("[data-result]")).to_have_count(0)
    expect(page.get_by_label("From account")).to_have_value("401")
    # The browser logs a 422 response as a console error, which would fail the test at teardown.
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "422" not in fault]

    start_transfer(page, "101", "102")
    expect(page.locator("[data-result=committed]")).to_contain_text(
        re.compile(r"left\s+\d+\s+in account\s+101\s+and\s+\d+\s+in account\s+102")
    )
    back_to_live(page)

    start_transfer(page, "301", "302", "1000000")
    result = page.locator("[data-result=aborted]")
    expect(result).to_contain_text("the sender has too little money")
    back_to_live(page)
    expect(result).to_be_in_viewport()


def test_an_amount_with_a_separator_or_a_letter_is_refused_as_it_was_typed(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    amount = page.get_by_role("textbox", name="Amount")
    for typed in ("2,0", "1.000", "1O"):
        fill_transfer_form(page, "211", "212", "")
        amount.press_sequentially(typed)
        with page.expect_response("**/transactions/") as answer:
            amount.press("Enter")
        assert answer.value.status == 422
        expect(page.locator(".errors").first).to_contain_text("digits")
        expect(amount).to_have_value(typed)
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "422" not in fault]


def test_enter_submits_and_the_list_can_be_filtered(visit: Visit) -> None:
    page = visit().open_live_page()
    fill_transfer_form(page, "201", "202", "2")
    with page.expect_response("**/transactions/"):
        page.get_by_role("textbox", name="Amount").press("Enter")
    page.goto("/transactions/")
    rows = page.locator(".transactions tbody tr")
    expect(rows.first).to_contain_text("201")
    expect(rows.first).to_contain_text("committed")
    page.get_by_role("searchbox").fill("202")
    page.get_by_role("button", name="Find").click()
    expect(rows).to_have_count(1)
    page.get_by_label("Outcome").select_option("aborted")
    expect(page.get_by_text("No stored transaction matches this search.")).to_be_visible()
    page.get_by_label("Outcome").select_option("committed")
    rows.first.get_by_role("link", name="Play").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("201 pays 2 to 202")
    expect(page.locator("pre").first).to_contain_text("curl")


def test_shard_map_and_transfer_form_and_fault_buttons_work_without_javascript(visit: Visit) -> None:
    page = visit(java_script_enabled=False).page
    page.goto("/shards/")
    expect(page.locator(".cluster-loads li").filter(has_text="Cluster 1")).to_contain_text("%")
    expect(page.get_by_role("button", name="Redistribute")).to_be_visible()
    page.goto("/")
    start_transfer(page, "601", "602")
    expect(page.locator("[data-result=committed]")).to_be_visible()
    page.get_by_role("link", name="n9", exact=True).click()
    drawer = page.locator("#node-9")
    expect(drawer).to_be_visible()
    drawer.get_by_role("button", name="Fail").click()
    expect(page.get_by_label("Active faults")).to_contain_text("9")
    page.get_by_role("button", name="Heal everything").click()
    expect(page.get_by_label("Active faults")).to_be_hidden()


BEATS_MODULE = r"/stage/beats\b"
"""No replay can begin before the page has loaded this."""


def hold(page: Page, address: str) -> Callable[[], None]:
    """Keep back the next request for an address, until the returned function is called."""
    held: list[Route] = []
    page.route(re.compile(address), lambda route: held.append(route), times=1)

    def release() -> None:
        while not held:
            page.wait_for_timeout(50)
        held[0].continue_()

    return release


def wait_for_the_stage(page: Page, waiting: str) -> None:
    expect(page.locator("[data-caption]")).not_to_contain_text(waiting)


@pytest.mark.parametrize(
    "keys", [["Shift+Tab", "Shift+Tab", "7"], ["Shift+Tab"], ["Control+a"]], ids=" ".join
)
def test_no_replay_hides_the_form_while_the_next_transfer_is_entered(visit: Visit, keys: list[str]) -> None:
    page = visit().page
    release = hold(page, BEATS_MODULE)
    page.goto("/")
    wait_for_the_stage(page, "Connecting")
    fill_transfer_form(page, "39", "150")
    page.get_by_label("To account").press("Enter")
    expect(page.locator("[data-result=committed]")).to_contain_text("150")
    for key in keys:
        page.keyboard.press(key)
    release()
    wait_for_the_stage(page, "Sending")
    expect(page.locator("#transfer-form input:focus")).to_be_visible()

    fill_transfer_form(page, "39", "151")
    page.keyboard.press("Enter")
    expect(page.locator("[data-result=committed]")).to_contain_text("151")
    back_to_live(page)  # nothing was typed after this one, so it has its replay


def test_the_replay_of_a_link_does_not_hide_a_form_that_is_in_use(visit: Visit) -> None:
    page = visit().open_live_page()
    start_transfer(page, "41", "152")
    expect(page).to_have_url(re.compile("follow="))
    release = hold(page, BEATS_MODULE)
    page.reload(wait_until="commit")
    page.get_by_label("From account").fill("42")
    release()
    expect(page.locator(".toast")).to_contain_text("you were entering a transfer")
    expect(page.get_by_label("From account")).to_be_focused()


def test_a_link_to_a_moment_does_not_hide_a_form_that_is_in_use(visit: Visit) -> None:
    page = visit().page
    release = hold(page, r"/api/recordings/[^/]+/$")
    page.goto("/?t=1", wait_until="commit")
    page.get_by_label("From account").fill("42")
    release()
    expect(page.locator(".toast")).to_contain_text("you were entering a transfer")
    expect(page.get_by_label("From account")).to_be_focused()
