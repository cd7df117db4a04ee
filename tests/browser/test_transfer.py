"""The transfer form: its validation errors and outcomes, with and without JavaScript."""

import re
from collections.abc import Callable

from playwright.sync_api import expect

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


def test_enter_submits_and_the_list_can_be_filtered(visit: Visit) -> None:
    page = visit().open_live_page()
    fill_transfer_form(page, "201", "202", "2")
    with page.expect_response("**/transactions/"):
        page.get_by_role("spinbutton", name="Amount").press("Enter")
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
