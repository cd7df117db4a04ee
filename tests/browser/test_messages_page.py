"""The HTML report of a Maelstrom run, opened from disk. It draws messages as a space-time diagram."""

import json
import re
from pathlib import Path

import msgspec
from playwright.sync_api import Browser, expect

from bankweb.observatory.page_file import write_page
from consensus.course.maelstrom.network import Message
from consensus.course.maelstrom.recording import Recording
from tests.browser.accessibility import serious_violations
from tests.browser.test_recordings import wait_for_replay


def write_report(folder: Path) -> Path:
    """Write the report of a run in which a client adds a value, and the gossip about that value is lost."""
    clock_readings = iter(range(0, 10**9, 3_000_000))  # in nanoseconds, 3 ms apart
    recording = Recording(
        "Maelstrom g-set, 2 nodes", ["n0", "n1"], ["lin-kv", "c1"], lambda: next(clock_readings)
    )
    messages = [
        Message(src, dest, msgspec.Raw(json.dumps({"type": kind, "element": 7}).encode()), id=number)
        for number, (src, dest, kind) in enumerate(
            (("c1", "n0", "add"), ("n0", "c1", "add_ok"), ("n0", "n1", "gossip"))
        )
    ]
    for message, kind in zip(messages[:2], ("add", "add_ok"), strict=True):
        recording.sent(message, kind)
        recording.received(message, kind)
    recording.link_changed("link.cut", "n0", "n1")
    recording.lost(messages[2], "gossip", "cut")
    recording.add_verdict([("n1 lacks 1 of 1 values: 7", 0)])
    recording.write(folder / "run.ndjson.gz")
    write_page(folder / "run.ndjson.gz", folder / "run.html")
    return folder / "run.html"


def test_diagram_shows_each_message_with_its_sender_and_receiver(
    browser: Browser, axe: str, tmp_path: Path
) -> None:
    file = write_report(tmp_path)
    offline_context = browser.new_context(offline=True, viewport={"width": 1280, "height": 800})
    try:
        page = offline_context.new_page()
        script_errors: list[str] = []
        page.on("pageerror", lambda error: script_errors.append(str(error)))
        page.goto(file.as_uri())
        wait_for_replay(page)
        page.get_by_role("slider", name="Time", exact=True).press("End")
        expect(page.locator("[data-caption]")).to_contain_text("n1 lacks 1 of 1 values: 7")
        expect(page.locator(".lane .node-name")).to_have_text(["n0", "n1", "c1"])
        expect(page.locator(".pill > text")).to_have_text(["add", "add_ok", "gossip"])
        expect(page.locator(".pill[data-lost]")).to_have_accessible_name(
            re.compile("^gossip, n0 to n1: lost: cut")
        )
        page.locator(".pill").first.press("Enter")
        expect(page.locator(".stage-tip")).to_contain_text('add, c1 to n0: 3.00 ms on the way. {"type"')
        assert serious_violations(page, axe) == []
        assert script_errors == []
    finally:
        offline_context.close()
