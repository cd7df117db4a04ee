"""Files that are too large, and what Back shows after a page has fetched parts of itself."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Visitor

Visit = Callable[..., Visitor]
BYTES = 50 << 20


@pytest.fixture
def large(tmp_path: Path) -> Path:
    path = tmp_path / "large.csv"
    with path.open("wb") as file:
        file.truncate(BYTES)
    return path


@pytest.mark.parametrize("address", ["/testsets/", "/benchmarks/"])
def test_a_file_that_is_too_large_stays_in_the_browser(visit: Visit, large: Path, address: str) -> None:
    page = visit().live(address)
    field = page.locator("input[type=file]")
    if not field.is_visible():
        page.get_by_text("All parameters").click()
    expect(page.get_by_text("At most 4.0 MB")).to_be_visible()
    sent = []
    page.on("request", lambda request: sent.append(request) if request.method == "POST" else None)
    field.set_input_files(large)
    said = field.evaluate("field => field.validationMessage")
    assert said == "large.csv is 50 MB; choose one of at most 4.0 MB."
    page.get_by_role("button", name="Upload" if address == "/testsets/" else "Run", exact=True).click()
    assert sent == []
    field.set_input_files([])
    assert "MB" not in field.evaluate("field => field.validationMessage")


def test_without_scripts_the_form_answers_to_it(visit: Visit, large: Path) -> None:
    visitor = visit(java_script_enabled=False)
    page = visitor.page
    page.goto("/testsets/")
    page.locator("input[type=file]").set_input_files(large)
    page.get_by_role("button", name="Upload").click()
    expect(page.get_by_role("heading", name="Upload a file")).to_be_visible()
    expect(page.get_by_role("alert")).to_contain_text("4.0 MB at most")
    visitor.faults[:] = [fault for fault in visitor.faults if "413" not in fault]


@pytest.mark.parametrize("address", ["/shards/", "/redistributions/"])
def test_back_shows_the_whole_page(visit: Visit, address: str) -> None:
    page = visit().live(address)
    part = page.evaluate(
        "address => fetch(address, { headers: { 'HX-Request': 'true' } }).then((answer) => answer.text())",
        address,
    )
    assert "<html" not in part
    page.goto("/help/")
    page.go_back()
    expect(page.get_by_role("banner")).to_be_visible()
