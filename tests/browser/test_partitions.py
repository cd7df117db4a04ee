"""The Partitions page: uploading a graph, partitioning it, and downloading the result."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor

WAIT_MS = 90_000
"""Long enough for the partitioner to load its compiled code, or to compile it first."""


@pytest.mark.controls
@pytest.mark.timeout(300)
def test_uploaded_graph_is_partitioned_and_the_result_downloaded(
    visit: Callable[..., Visitor], axe: str, tmp_path: Path
) -> None:
    visitor = visit()
    page = visitor.open_live_page("/redistributions/")
    page.get_by_role("link", name="My graph").click()
    page.get_by_text("What is in this file?").click()
    page.get_by_role("button", name="Divide the example").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("example.hgr in 2 parts")
    page.get_by_role("link", name="Another file").click()
    page.get_by_text("Balance and seed").click()
    expect(page.get_by_label("Seed")).to_be_visible()

    invalid_file = tmp_path / "broken.hgr"
    invalid_file.write_text("2 3\n1 2\n1 7\n")
    page.get_by_label("hMETIS file").set_input_files(invalid_file)
    page.get_by_role("button", name="Divide my graph").click()
    expect(page.get_by_role("alert")).to_have_text("line 3: expected a number from 1 to 3, not '7'")
    # The browser itself logs the 422 response as an error.
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "422" not in fault]

    chain_file = tmp_path / "ladder.hgr"
    # In hMETIS format: a header (59 edges, 60 vertices), then one edge from each vertex to the next.
    chain_file.write_text("\n".join(["59 60", *(f"{vertex} {vertex + 1}" for vertex in range(1, 60))]))
    page.get_by_label("hMETIS file").set_input_files(chain_file)
    page.get_by_label("Parts", exact=True).fill("3")
    page.get_by_label("Allowed weight above the mean").fill("0")  # the error has unfolded it
    page.get_by_label("Seed").fill("4")
    page.get_by_role("button", name="Divide my graph").click()
    with page.expect_download(timeout=WAIT_MS) as download:
        page.get_by_role("link", name="Download the parts").click(timeout=WAIT_MS)
    assert download.value.suggested_filename == "ladder.hgr.part.3"
    part_by_vertex = Path(download.value.path()).read_text().split()
    assert [part_by_vertex.count(part) for part in "012"] == [20, 20, 20]
    expect(page.get_by_role("img", name=re.compile("^3 groups of dots"))).to_be_visible()
    page.get_by_text("More figures").click()
    expect(page.get_by_role("list", name="How even").get_by_role("listitem")).to_contain_text(
        ["20 vertices"] * 3
    )
    assert serious_violations(page, axe) == []

    page.get_by_label("Parts", exact=True).fill("2")
    page.get_by_text("Balance and seed").click()
    page.get_by_label("Allowed weight above the mean").fill("5")
    page.get_by_label("Seed").fill("5")
    page.get_by_role("button", name="Divide my graph").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("ladder.hgr in 2 parts")
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("#partition-state .tag")).to_have_text(re.compile("cancelled|done"), timeout=WAIT_MS)
    page.get_by_role("link", name="ladder.hgr").last.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("ladder.hgr in 3 parts")
    page.goto("/partitions/")
    page.get_by_role("link", name="ladder.hgr").last.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("ladder.hgr in 3 parts")

    page.goto("/shards/")
    page.get_by_label("Account", exact=True).fill("7")
    page.get_by_role("button", name="Why?").click()
    expect(page.locator("#why")).to_contain_text("Account 7 has not moved. It lives in cluster 1")
    assert visitor.page_problems == []
