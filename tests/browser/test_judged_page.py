"""The HTML report of a test set in which the course judge deducted a mark.

The test opens the report from disk, as a student would.
"""

import gzip
import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from bankweb.observatory.page_file import write_page
from tests.browser.accessibility import serious_violations
from tests.course.judge.test_judging import PROGRAMS

ROOT = Path(__file__).parents[2]
PAGE_BYTES_MAX = 2_000_000
SETS = """Set Number,Transactions,Live Nodes
1,"(7418, 7419, 2)","[n1, n2, n4, n5, n6, n7, n8, n9]"
,F(n7),
,(7418),
,"(1, 2, 3)",
"""


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The page of a set in which the failure of n7 loses a committed transfer."""
    folder = tmp_path_factory.mktemp("judged")
    (folder / "sets.csv").write_text(SETS, encoding="utf-8")
    program = f"{sys.executable} {PROGRAMS / 'loses_on_crash.py'}"
    options = ["--file", str(folder / "sets.csv"), "--save", str(folder)]
    judge = subprocess.run([sys.executable, "manage.py", "judge", program, *options], cwd=ROOT, check=False)
    assert judge.returncode == 1
    return folder / "set-1.html"


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    context = browser.new_context(offline=True, viewport={"width": 1280, "height": 800})
    page, script_errors = context.new_page(), []
    page.on("pageerror", lambda error: script_errors.append(str(error)))
    yield page
    context.close()
    assert script_errors == []


def expect_answer(page: Page, asked: str, possible: str, came: str) -> None:
    expect(page.locator("[data-answer] dt + dd")).to_have_text([asked, possible, came])


def test_each_command_is_shown_with_what_was_possible_and_what_came(
    page: Page, axe: str, saved: Path
) -> None:
    assert saved.stat().st_size < PAGE_BYTES_MAX
    page.goto(saved.as_uri())
    expect(page.locator("[data-answer]")).to_have_attribute("data-verdict", "lost", timeout=60_000)
    expect_answer(page, "the balance of 7418", "8", "10")
    expect(page.locator("[data-request=A]")).to_contain_text("7418 pays 2 to 7419, committed before")
    expect(page.locator("[data-account='7418']")).to_contain_text("10 ≠ 8")
    for node, state in ((3, "failed"), (7, "failed"), (8, "up")):
        expect(page.locator(f"#stage [data-node='{node}']")).to_have_attribute("data-state", state)
    assert serious_violations(page, axe) == []
    assert page.evaluate("[...document.fonts].map(({ status }) => status)") == ["loaded"]

    page.set_viewport_size({"width": 390, "height": 844})
    expect(page.locator("[data-cluster]")).to_have_attribute("data-hue", "3")  # alone, it keeps its colour
    page.set_viewport_size({"width": 1280, "height": 800})

    page.locator("[data-requests]").get_by_role("button", name="7418 pays 2 to 7419").click()
    expect_answer(page, "7418 pays 2 to 7419", "committed", "committed")
    expect(page.locator("[data-account='7419']")).to_contain_text("10 → 12")
    expect(page.locator("#stage [data-node='7']")).to_have_attribute("data-state", "up")
    page.get_by_role("button", name="Next mistake").click()
    expect_answer(page, "the balance of 7418", "8", "10")
    page.keyboard.press(".")
    expect_answer(page, "1 pays 3 to 2", "committed", "committed")
    page.get_by_role("button", name="Previous mistake").click()
    expect_answer(page, "the balance of 7418", "8", "10")
    page.keyboard.press("]")
    page.keyboard.press(",")
    expect(page.locator("#stage [data-node='3']")).to_contain_text("failed: 10")
    expect(page.locator("#stage [data-node='2']")).to_contain_text("prints 13")


def test_recording_of_release_0_2_opens(page: Page, saved: Path, tmp_path: Path) -> None:
    """It has no ``args`` in its requests, and no request for a transfer."""
    lines = map(json.loads, gzip.decompress(saved.with_suffix(".ndjson.gz").read_bytes()).splitlines())
    old_lines = [line for line in lines if line.pop("args", {}).get("op") != "transfer"]
    (tmp_path / "old.ndjson.gz").write_bytes(
        gzip.compress("".join(f"{json.dumps(line)}\n" for line in old_lines).encode())
    )
    write_page(tmp_path / "old.ndjson.gz", tmp_path / "old.html")
    page.goto((tmp_path / "old.html").as_uri())
    expect(page.locator("[data-caption]")).to_contain_text("(7418): expected 8", timeout=60_000)
    expect(page.locator("[data-requests] tr").first).to_contain_text("2 from 7418 to 7419")
