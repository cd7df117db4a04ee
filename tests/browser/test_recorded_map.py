"""The shard map shows which cluster owned each account at the displayed time.

This holds both for a recording and for a live page whose view is paused.
"""

import json
import re
from collections.abc import Callable
from pathlib import Path

from playwright.sync_api import Page, expect

from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.map import expect_dots
from tests.browser.stage import open_view
from tests.browser.test_recordings import wait_for_replay

type Visit = Callable[..., Visitor]
START_US = 1_790_000_000_000_000
# Keys of trace events: "k" is the kind, "n" the node, "cl" the cluster, "inc" the bank's incarnation (it
# changes with each reset), "q" the sequence number, and "ts" the time in microseconds.
MIGRATION_BATCH = {"n": 1, "cl": 1, "inc": 1, "plan": "p", "batch": 1, "to": 2, "accounts": [7, 8]}
EVENTS = (
    # Account 100 has already moved to cluster 1. A row is: account, owner, epoch.
    {"k": "map.moved", "inc": 1, "rows": [100, 1, 1]},
    # Accounts 7 and 8 move from cluster 1 to cluster 2.
    {"k": "mig.start", **MIGRATION_BATCH},
    {"k": "mig.flip", **MIGRATION_BATCH, "epochs": [1, 1]},
    {"k": "map.epoch", "n": 4, "cl": 2, "inc": 1, "epoch": 1, "accounts": [7, 8], "epochs": [1, 1]},
)


def write_recording(file: Path) -> Path:
    """Write ``EVENTS``, one second apart, as the recording of a bank with 120 accounts."""
    clusters = [
        {"id": 1, "nodes": [1, 2, 3], "first": 1, "last": 60},
        {"id": 2, "nodes": [4, 5, 6], "first": 61, "last": 120},
    ]
    header = {
        "v": 1,
        "run": "moves",
        "src": "replay",
        "sha": "",
        "seed": 0,
        "t0": START_US,
        "truncated": False,
    }
    lines = [{**header, "topology": {"clusters": clusters}, "sampling": None}]
    lines += [
        {"q": sequence_number, "ts": START_US + sequence_number * 1_000_000, **event}
        for sequence_number, event in enumerate(EVENTS, 1)
    ]
    file.write_text("".join(json.dumps(line) + "\n" for line in lines), encoding="utf-8")
    return file


def test_shard_map_shows_account_owners_at_the_displayed_time(visit: Visit, axe: str, tmp_path: Path) -> None:
    page = visit().open_live_page("/recordings/")
    page.get_by_label("Recording file").set_input_files(write_recording(tmp_path / "moves.ndjson"))
    page.get_by_role("button", name="Upload").click()
    wait_for_replay(page)
    recording_name = re.findall("recording=([^&]+)", page.url)[0]
    page.goto(f"/recordings/{recording_name}/?t={START_US}")
    wait_for_replay(page)
    open_view(page, "Map")
    expect_dots(page, [1] * 60 + [2] * 60)
    step_forward = page.get_by_role("button", name="One event forward")
    step_forward.click()
    step_forward.click()
    before_the_flip = [1] * 60 + [2] * 39 + [1] + [2] * 20
    expect_dots(page, before_the_flip)
    step_forward.click()
    after_the_flip = [1] * 6 + [2, 2] + before_the_flip[8:]
    expect_dots(page, after_the_flip)
    assert serious_violations(page, axe) == []
    expect(page).to_have_url(re.compile(r"[?&]q=3(&|$)"))
    page.reload()
    wait_for_replay(page)
    expect_dots(page, after_the_flip)
    page.get_by_role("button", name="One event back").click()
    expect_dots(page, before_the_flip)
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    check_paused_live_map(page)


def check_paused_live_map(page: Page) -> None:
    """The live map shows the displayed moment while paused, and the latest state after it resumes."""
    page.goto("/shards/")
    page.locator("#live[data-link=live]").wait_for()
    expect(page.locator("#stage[data-resting]")).to_be_visible()
    page.keyboard.press("Space")
    expect(page.get_by_role("button", name="Back to live")).to_be_visible()
    expect(page.get_by_role("button", name="Redistribute")).to_be_hidden()
    expect(page.locator(".map-surface")).to_have_attribute("aria-label", re.compile("cluster 1 owns 3,000"))
    page.keyboard.press("l")  # back to live
    expect(page.get_by_role("region", name="Time", exact=True)).to_be_hidden()
