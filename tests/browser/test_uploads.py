"""Uploads, and the browser's Back button after a page has fetched an HTML fragment."""

import re
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from tests.browser.accessibility import problems_by_layout
from tests.browser.bank import running_bank
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import auth_headers

type Visit = Callable[..., Visitor]
OVERSIZED_BYTES = 50 * 1024 * 1024


@pytest.fixture
def oversized_file(tmp_path: Path) -> Path:
    path = tmp_path / "large.csv"
    with path.open("wb") as file:
        file.truncate(OVERSIZED_BYTES)
    return path


@pytest.mark.parametrize("address", ["/testsets/", "/benchmarks/"])
def test_oversized_file_is_rejected_before_it_is_uploaded(
    visit: Visit, oversized_file: Path, address: str
) -> None:
    page = visit().open_live_page(address)
    field = page.locator("input[type=file]").first
    if not field.is_visible():
        page.get_by_text("All parameters").click()
    page.locator("input[type=file]").first.focus()
    expect(page.get_by_text("At most 4.0 MB").first).to_be_visible()
    post_requests = []
    page.on("request", lambda request: post_requests.append(request) if request.method == "POST" else None)
    field.set_input_files(oversized_file)
    validation_message = field.evaluate("field => field.validationMessage")
    assert validation_message == "large.csv is 50 MB; choose one of at most 4.0 MB."
    page.get_by_role("button", name="Upload" if address == "/testsets/" else "Run", exact=True).click()
    assert post_requests == []
    field.set_input_files([])
    assert "MB" not in field.evaluate("field => field.validationMessage")


def test_server_rejects_an_oversized_file_without_javascript(visit: Visit, oversized_file: Path) -> None:
    visitor = visit(java_script_enabled=False)
    page = visitor.page
    page.goto("/testsets/")
    page.locator("input[type=file]").first.set_input_files(oversized_file)
    page.get_by_role("button", name="Upload").click()
    expect(page.get_by_role("heading", name="Your own sets")).to_be_visible()
    expect(page.get_by_role("alert")).to_contain_text("4.0 MB at most")
    # The browser logs a 413 response as a console error, which would fail the test at teardown.
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "413" not in fault]


def test_back_shows_the_full_page_instead_of_a_fetched_fragment(visit: Visit) -> None:
    address = "/transactions/"
    page = visit().open_live_page(address)
    fragment = page.evaluate(
        "address => fetch(address, { headers: { 'HX-Request': 'true' } }).then((answer) => answer.text())",
        address,
    )
    assert "<html" not in fragment
    page.goto("/help/")
    page.go_back()
    expect(page.get_by_role("banner")).to_be_visible()


def preview(page: Page, file: Path) -> None:
    page.goto("/transactions/")
    page.get_by_label("A file with the columns").set_input_files(file)
    page.get_by_role("button", name="Preview").click()
    expect(page.locator("#bulk")).to_have_attribute("data-state", "draft")


@pytest.mark.parametrize("width", [1360, 390])
def test_preview_of_a_wide_file_shows_its_amounts_and_statuses(
    visit: Visit, tmp_path: Path, width: int
) -> None:
    file = tmp_path / "wide.csv"
    file.write_text(
        "Reference,Booking date,Description,Debtor IBAN,Creditor IBAN,Currency,Status,Instructed Amount\n"
        "INV-2027-000123,2027-01-04,Rent for the office in January,861,3861,EUR,cancelled,1250000\n"
    )
    page = visit(width=width).open_live_page("/transactions/")
    preview(page, file)
    expect(page.locator(".remarks")).to_contain_text("'Status' says 'cancelled'")
    page.get_by_role("button", name="This row").click()
    expect(page.get_by_role("button", name="Pay a total of at most")).to_be_visible()
    amount = page.locator(".bulk-rows").get_by_role("cell", name="1250000")
    page.locator("#rows-title").evaluate("title => title.scrollIntoView()")
    expect(amount).to_be_in_viewport(ratio=0.95)


def test_preview_and_result_say_what_is_not_paid(visit: Visit, tmp_path: Path) -> None:
    file = tmp_path / "wages.csv"
    rows = [f"871,{872 + index},6,5,{status}" for index, status in enumerate(["open", *["cancelled"] * 3])]
    file.write_text("\n".join(["From,To,Amount,Net pay,Status", *rows]))
    page = visit().open_live_page("/transactions/")
    preview(page, file)
    page.get_by_role("checkbox", name="open").uncheck()
    page.get_by_role("checkbox", name="cancelled").check()
    page.get_by_role("button", name="Ticked rows").click()
    expect(page.locator(".answer > div").first).to_have_text(re.compile(r"at most\s*18\s*$"))
    remarks = [re.compile(text) for text in ("Left out: 1", "not 'Net pay'", "says 'cancelled'")]
    expect(page.locator(".remarks > li")).to_have_text(remarks)
    page.get_by_role("button", name="Pay a total of at most").click()
    expect(page.locator("[data-state=complete] .remarks > li")).to_have_text(remarks)


def test_file_of_transfers_shows_its_statuses(visit: Visit, tmp_path: Path, axe: str) -> None:
    file = tmp_path / "pay.csv"
    file.write_text("from,to,amount\n851,3851,1\n852,853,1000000\n")
    page = visit().open_live_page("/transactions/")
    preview(page, file)
    expect(page.locator(".answer dd")).to_have_text(["1", "1 of 2"])
    expect(page.locator(".bulk-payers > [data-kind=bad]")).to_have_text(
        re.compile("852.*has only", re.DOTALL)
    )
    page.get_by_role("button", name="Pay a total of at most").click()
    expect(page.locator("[data-state=complete] .answer dd")).to_have_text(["1", "1"])
    assert not any(problems_by_layout(page, axe).values())
    with page.expect_download() as download:
        page.get_by_role("link", name="All statuses as CSV").click()
    assert download.value.path().read_text().split()[1:] == [
        "851,3851,1,committed",
        "852,853,1000000,insufficient_funds",
    ]
    with page.expect_download() as download:
        page.get_by_role("link", name="The 1 unpaid").click()
    assert download.value.path().read_text().split()[1:] == ["852,853,1000000,insufficient_funds"]
    page.get_by_role("link", name="852").click()
    expect(page.get_by_role("heading", name="Account 852")).to_be_visible()
    page.goto("/accounts/3851/")
    page.get_by_role("link", name="pay.csv").click()
    expect(page.get_by_role("heading", name="pay.csv")).to_be_visible()

    preview(page, file)
    expect(page.get_by_text("1 of 2 paid")).to_be_visible()
    for place, link, heading in (
        (".remarks", "pay.csv", "pay.csv"),
        (".bulk-payers", "851", "account 851"),
        (".bulk-rows", "3851", "account 3851"),
    ):
        page.locator(place).get_by_role("link", name=link, exact=True).click()
        expect(page.get_by_role("heading", level=1)).to_contain_text(heading)
        page.go_back()
    assert not any(problems_by_layout(page, axe).values())
    page.get_by_role("link", name="Do not pay").click()
    page.get_by_role("link", name="All files and bulks").click()
    expect(page.get_by_role("heading", name="Files and bulks")).to_be_visible()
    page.get_by_role("link", name="pay.csv").click()
    expect(page.locator("#bulk")).to_have_attribute("data-state", "complete")
    preview(page, file)
    page.get_by_role("button", name="anyway").click()
    expect(page.locator("[data-state=complete] .answer dd")).to_have_text(["1", "1"])


@pytest.mark.controls
def test_an_old_file_is_found_by_its_name_and_among_the_older_files(browser, tmp_path: Path) -> None:
    file = tmp_path / "january.csv"
    file.write_text("from,to,amount\n1,2,3\n1,999,3\n")
    with running_bank(tmp_path / "bank", "--clusters", "1", "--nodes", "1", "--accounts", "60") as url:
        visitor = Visitor(browser, url)
        visitor.sign_in_without_page()
        page = visitor.page
        preview(page, file)
        expect(page.locator(".answer dd").nth(1)).to_have_text("1 of 2")
        page.get_by_role("button", name="Pay a total").click()
        expect(page.locator("#bulk")).to_have_attribute("data-state", "complete")
        for sender in range(3, 53):
            headers = auth_headers(visitor) | {"Idempotency-Key": f"bulk-{sender}"}
            body = {"senders": [sender], "receivers": [1], "amounts": [1]}
            assert page.request.post("/api/transactions/bulk/", headers=headers, data=body).ok

        link = page.get_by_role("link", name="january.csv")
        page.goto("/transactions/")
        expect(link).to_have_count(0)
        page.get_by_role("searchbox").fill("january")
        page.get_by_role("button", name="Find").click()
        link.click()
        expect(page.get_by_role("heading", name="january.csv")).to_be_visible()

        page.goto("/transactions/bulk/")
        expect(link).to_have_count(0)
        page.get_by_role("link", name="Older files").click()
        link.click()
        expect(page.get_by_role("heading", name="january.csv")).to_be_visible()
        page.go_back()
        page.locator("main").get_by_role("link", name="Transactions").click()
        expect(page.get_by_role("searchbox")).to_be_visible()
        visitor.close()
    assert visitor.page_problems == []


def test_any_column_can_choose_rows(visit: Visit, tmp_path: Path) -> None:
    file = tmp_path / "staff.csv"
    file.write_text("from,to,amount,Department\n881,882,1,Sales\n881,883,2,IT\n")
    page = visit().open_live_page("/transactions/")
    preview(page, file)
    page.get_by_text("Choose by Department").click()
    page.get_by_role("checkbox", name="Sales").uncheck()
    page.get_by_role("button", name="Only the ticked rows").click()
    expect(page.get_by_role("button", name="Pay a total of 2")).to_be_visible()
    page.get_by_role("link", name="Do not pay").click()
    preview(page, file)
    page.get_by_role("button", name="Pay a total of 3").click()
    expect(page.locator("[data-state=complete] .answer dd")).to_have_text(["2"])


@pytest.mark.parametrize(
    ("button", "shown"), [("Send the rest", "finished"), ("Drop the rest", "was dropped")]
)
def test_rest_of_a_file_is_sent_or_dropped(
    visit: Visit, tmp_path: Path, data_folder: Path, button: str, shown: str
) -> None:
    file = tmp_path / "rest.csv"
    file.write_text("854,855,1000000\n")
    page = visit().open_live_page("/transactions/")
    preview(page, file)
    # With this bank's long timeouts, a real outage would take a minute to end the request.
    with closing(sqlite3.connect(data_folder / "site.sqlite3", timeout=30)) as database, database:
        update = "UPDATE ledger_bulk SET is_draft = 0, reason = 'no_majority' WHERE id = ?"
        database.execute(update, [page.url.split("/")[-2]])
    page.goto("/transactions/")
    page.get_by_role("list", name="Unfinished").get_by_role("link", name="rest.csv").click()
    page.get_by_role("button", name=button).click()
    expect(page.get_by_text(shown)).to_be_visible()
