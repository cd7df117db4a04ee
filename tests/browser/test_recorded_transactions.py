"""Transactions in a recording: the list, each transaction's waterfall chart, and the URL that reopens it."""

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from consensus.protocol.types import AMBIENT_PREFIX
from consensus.trace.events import header
from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.stage import moment_url, open_view, send_transfer, step_to
from tests.browser.test_recordings import wait_for_replay

type Visit = Callable[..., Visitor]
START_US = 1_790_000_000_000_000


@pytest.mark.controls
def test_recorded_transaction_is_found_and_played_in_slow_motion(visit: Visit, axe: str) -> None:
    page = visit().open_live_page()
    send_transfer(page, "808", "3808")
    send_transfer(page, "809", "810")
    page.goto(moment_url(page))
    wait_for_replay(page)
    page.goto(f"/recordings/{re.findall('recording=([^&]+)', page.url)[0]}/")
    wait_for_replay(page)
    open_view(page, "Transfers")
    rows = page.locator("[data-recorded-rows] tr")
    row = rows.filter(has_text="3808")
    expect(row).to_contain_text("committed")
    page.get_by_label("Account", exact=True).fill("808")
    page.get_by_role("button", name="Filter").click()
    expect(page.locator("[data-recorded-said]")).to_have_text("1 transaction, newest first.")
    row.get_by_role("link", name=re.compile("^Steps of")).click()
    expect(page.get_by_role("heading", name="1 from account 808 to 3808: committed")).to_be_focused()
    check_waterfall(page)
    expect(page).to_have_url(re.compile(r"[?&]account=808(&|$)"))
    # The transfer's id starts with ``KEPT_PREFIX`` (b"keep"), which is 6b656570 in hex.
    expect(page).to_have_url(re.compile(r"[?&]tx=6b656570"))
    check_playing_and_stepping(page)
    assert serious_violations(page, axe) == []
    page.reload()
    wait_for_replay(page)
    check_waterfall(page)
    expect(rows).to_have_count(1)
    expect(row).to_have_attribute("aria-current", "true")
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    page.get_by_role("button", name="Close").click()
    expect(page.get_by_role("img", name=re.compile("^Waterfall"))).to_have_count(0)
    expect(page).not_to_have_url(re.compile("tx="))
    page.get_by_label("Outcome").select_option("unknown")
    expect(page.locator("[data-recorded-said]")).to_contain_text("matches the filter")


def check_waterfall(page: Page) -> None:
    """Check the waterfall of a cross-cluster transfer, which is drawn from the recorded events alone."""
    waterfall = page.get_by_role("img", name=re.compile(r"^Waterfall over [\d.,]+ ms and 6 nodes"))
    expect(waterfall).to_be_visible()
    for phase in ("prepare", "votes", "doubt", "decide", "acks"):
        expect(waterfall.locator(f".wf-bar.wf-{phase}").first).to_be_attached()
    applied_rows = page.locator("[data-waterfall-rows] tr").filter(has_text="applied the commit")
    expect(applied_rows).to_have_count(6)


def check_playing_and_stepping(page: Page) -> None:
    step_caption = page.locator("[data-waterfall-step]")
    page.locator("[data-recorded-rows]").get_by_role("button", name="Play").click()
    step_to(page, "vote")
    expect(page.locator("[data-account='3808'][data-locked]")).to_be_in_viewport()
    page.get_by_role("button", name="Back to the recording").click()
    page.locator("[data-waterfall-rows] tr").last.click()
    page.get_by_role("group", name=re.compile("^Waterfall; the arrow keys")).press("Home")
    expect(step_caption).to_contain_text("Step 1 of")
    page.get_by_role("button", name="Step forward").click()
    expect(step_caption).to_contain_text("Step 2 of")
    page.get_by_role("button", name="Step back").click()
    expect(step_caption).to_contain_text("Step 1 of")
    # The jump moves the recording's clock to this step. The waterfall stays on the same step.
    page.get_by_role("button", name="Jump to this moment").click()
    expect(step_caption).to_contain_text("Step 1 of")
    page.locator("[data-recorded-rows] tr a").first.click()
    expect(page.locator("[data-caption]")).to_contain_text("Transfer of 1 from 808 to 3808")


def write_recording(file: Path) -> Path:
    """Write a recording of 60 transfers. Every tenth is ambient traffic, which the site itself generates."""
    cluster = {"id": 1, "nodes": [1, 2, 3], "first": 1, "last": 60}
    lines = [header(run="many", source="replay", t0=START_US, topology={"clusters": [cluster]})]
    for number in range(1, 61):
        session = AMBIENT_PREFIX.hex().ljust(32, "0") if number % 10 == 0 else "1" * 32
        # Keys of trace events: "k" is the kind, "q" the sequence number, "n" the node, "cl" the cluster,
        # and "inc" the bank's incarnation (it changes with each reset).
        common_fields = {
            "tx": f"{session}-{number}",
            "n": 1,
            "cl": 1,
            "inc": 1,
            "ts": START_US + 1_000 * number,
        }
        transfer_fields = {"from": number, "to": 1 + number % 60, "amt": 1}
        lines.append({"k": "tx.submit", "q": 2 * number - 1, **common_fields, **transfer_fields})
        lines.append({"k": "tx.reply", "q": 2 * number, **common_fields, "outcome": "committed", "ms": 1.5})
    file.write_text("".join(json.dumps(line) + "\n" for line in lines), encoding="utf-8")
    return file


@pytest.mark.controls
def test_long_transaction_list_loads_older_rows_on_request(visit: Visit, tmp_path: Path) -> None:
    page = visit().open_live_page("/recordings/")
    page.get_by_label("Recording file").set_input_files(write_recording(tmp_path / "many.ndjson"))
    page.get_by_role("button", name="Upload").click()
    wait_for_replay(page)
    page.goto(f"/recordings/{re.findall('recording=([^&]+)', page.url)[0]}/")
    wait_for_replay(page)
    open_view(page, "Transfers")
    rows = page.locator("[data-recorded-rows] tr")
    expect(rows).to_have_count(50)
    page.get_by_role("button", name="Older transactions").click()
    expect(rows).to_have_count(60)
    expect(page.get_by_role("button", name="Older transactions")).to_be_hidden()
    page.get_by_label("include ambient traffic").uncheck()
    expect(rows).to_have_count(50)
    page.get_by_role("button", name="Older transactions").click()
    expect(rows).to_have_count(54)
    expect(page).to_have_url(re.compile("ambient=0"))
