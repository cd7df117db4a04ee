"""The lab's forms and result pages: every form field reaches the run, and every button works.

A verdict is the stored record of one run in the lab, such as a simulation or a verification.
"""

import datetime
import json
import re
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest
from playwright.sync_api import Page, expect

from consensus.simulation.run import report, run_seed
from consensus.simulation.schedule import load
from tests.browser.conftest import Visitor
from tests.browser.test_consensus import api_get
from tests.browser.test_frame import CLIPBOARD_PERMISSIONS, read_clipboard
from tests.simulation.find_regression import FOLDER, MUTATIONS

pytestmark = pytest.mark.controls
type Visit = Callable[..., Visitor]
RUN_TIMEOUT_MS = 60_000
TEST_SETS_CSV = b"Set Number,Transactions,Live Nodes\n1,(21),[n1]\n"
SCHEDULE = [{"at_us": 20_000, "kind": "crash", "node": 2, "for_us": 300_000}]


def fetch_displayed_verdict(visitor: Visitor) -> dict[str, Any]:
    """Fetch from the REST API the verdict whose page the visitor has open."""
    url_match = re.search(r"/lab/(\d+)/", visitor.page.url)
    assert url_match is not None
    return dict(api_get(visitor, f"/api/verdicts/{url_match[1]}/"))


def insert_verdict(folder: Path, **fields: Any) -> int:
    """Write a finished verdict directly into the site's database, and return its id."""
    row = {
        "created": str(datetime.datetime.now(datetime.UTC).replace(tzinfo=None)),
        "actor": "bank",
        "status": "done",
        "error": "",
        "progress": {},
        "recording": "",
        "verdict": "",
        **fields,
    }
    values = [json.dumps(value) if isinstance(value, dict) else value for value in row.values()]
    placeholders = ", ".join("?" * len(row))
    with closing(sqlite3.connect(folder / "site.sqlite3", timeout=10)) as database, database:
        cursor = database.execute(
            f"INSERT INTO lab_verdict ({', '.join(row)}) VALUES ({placeholders})", values
        )
    assert cursor.lastrowid is not None
    return cursor.lastrowid


def copy_snippet(page: Page, caption: str) -> str:
    """Click the copy button of the snippet with this caption, and return the clipboard's text."""
    figure = page.locator("figure.snippet").filter(has=page.get_by_text(caption, exact=True))
    figure.get_by_role("button").click()
    expect(figure.get_by_role("button")).to_have_text("Copied")
    return read_clipboard(page)


def test_simulation_runs_with_chosen_seeds_and_a_custom_fault_schedule(visit: Visit) -> None:
    visitor = visit(permissions=CLIPBOARD_PERMISSIONS)
    page = visitor.open_live_page("/lab/verify/")
    page.get_by_role("radio", name="Simulated").check()
    form = page.locator("form", has=page.get_by_role("button", name="Simulate", exact=True))
    form.get_by_text("Seeds and faults").click()
    expect(form.locator(".words dd").first).to_be_visible()
    form.get_by_label("What goes wrong").select_option("partitions")
    form.get_by_label("Seed", exact=True).fill("3")
    form.get_by_label("Last seed").fill("4")
    form.get_by_label("Steps under faults").fill("200")
    form.get_by_role("button", name="Simulate", exact=True).click()
    verdict_panel = page.locator("#verdict-state")
    expect(page.locator("h1")).to_contain_text("Every check held", timeout=RUN_TIMEOUT_MS)
    expect(verdict_panel).to_contain_text("2 runs")
    params = fetch_displayed_verdict(visitor)["parameters"]
    assert (params["seed"], params["last"], params["steps"], params["scenario"]) == (3, 4, 200, "partitions")
    page.get_by_text("From a shell").click()
    assert "--seeds 3..4" in copy_snippet(page, "Shell")
    assert '"last": 4' in copy_snippet(page, "curl")

    page.get_by_role("navigation", name="Pages", exact=True).get_by_role("link", name="Verify").click()
    page.get_by_role("radio", name="Simulated").check()
    page.get_by_text("Seeds and faults").click()
    form.get_by_label("Steps under faults").fill("300")
    form.get_by_role("button", name="Simulate these faults").click()
    expect(page.locator("h1")).to_contain_text("Every check held", timeout=RUN_TIMEOUT_MS)
    example_schedule = fetch_displayed_verdict(visitor)["parameters"]["schedule"]
    assert [fault["kind"] for fault in example_schedule] == ["crash_leader", "isolate"]
    page.goto("/lab/verify/")
    page.get_by_role("radio", name="Simulated").check()
    page.get_by_text("Seeds and faults").click()
    page.get_by_label("Faults, each with its time (JSON)").fill(json.dumps(SCHEDULE))
    form.get_by_label("Steps under faults").fill("300")
    form.get_by_role("button", name="Simulate", exact=True).click()
    expect(page.locator("h1")).to_contain_text("Every check held", timeout=RUN_TIMEOUT_MS)
    expect(verdict_panel.locator("ol > li")).to_have_text([re.compile("^crash on n2, from 0.02")])
    page.goto("/lab/verify/")
    expect(page.locator("h1")).to_contain_text("Every check held")
    page.locator(".page-head").get_by_role("link").click()
    page.go_back()
    row = page.locator("#verdicts li").first
    row.get_by_role("link", name="play").click()
    page.locator("body[data-replay-ready]").wait_for()
    page.goto("/lab/verify/")
    row.get_by_role("link").first.click()
    expect(verdict_panel.get_by_role("link", name="Play it")).to_be_visible()


def test_verification_uses_the_values_of_its_form_and_can_be_cancelled(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page("/lab/verify/")
    form = page.locator("form", has=page.get_by_role("button", name="Start"))
    form.get_by_label("Seconds").fill("60")
    form.get_by_text("Clients and faults").click()
    form.get_by_label("Clients").fill("3")
    form.get_by_label("Seed").fill("11")
    fault_checkboxes = form.get_by_role("checkbox")
    fault_kinds = [str(checkbox.get_attribute("value")) for checkbox in fault_checkboxes.all()]
    for checkbox in fault_checkboxes.all():
        checkbox.check()
        checkbox.uncheck()
    form.get_by_label(fault_kinds[-1], exact=True).check()
    form.get_by_role("button", name="Start").click()
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("h1")).to_have_text("It was cancelled.", timeout=RUN_TIMEOUT_MS)
    params = fetch_displayed_verdict(visitor)["parameters"]
    assert (params["duration"], params["clients"], params["seed"]) == (60, 3, 11)
    assert params["faults"] == fault_kinds[-1:]


def test_lesson_is_uploaded_started_cancelled_and_deleted(visit: Visit, tmp_path: Path) -> None:
    page = visit().open_live_page("/lab/scenarios/")
    with page.expect_download() as download:
        page.get_by_role("link", name="Take an example").click()
    lesson_file = tmp_path / download.value.suggested_filename
    download.value.save_as(lesson_file)
    page.get_by_label("A lesson (YAML file)").set_input_files(lesson_file)
    page.get_by_role("button", name="Add", exact=True).click()
    expect(page).to_have_url(re.compile("/lab/scenarios/my-lesson/$"))
    expect(page.get_by_text("It asks the others for what it missed.")).to_be_visible()
    page.get_by_role("button", name="Start on a private bank").click()
    lesson_panel = page.locator("#scenario-panel")
    expect(lesson_panel.get_by_role("heading", name="One node dies")).to_be_visible()
    lesson_panel.get_by_role("button", name="Cancel").click()
    expect(lesson_panel.locator("[data-verdict]")).to_have_text("cancelled", timeout=RUN_TIMEOUT_MS)
    lesson_panel.get_by_role("button", name="Run it again").click()
    lesson_panel.get_by_role("button", name="Cancel").click()
    expect(lesson_panel.locator("[data-verdict]")).to_have_text("cancelled", timeout=RUN_TIMEOUT_MS)
    page.goto("/lab/scenarios/")
    page.locator("#verdicts").get_by_role("link", name="One node dies").first.click()
    expect(lesson_panel.locator("[data-verdict]")).to_have_text("cancelled")
    page.goto("/lab/scenarios/")
    page.get_by_role("link", name="One node dies", exact=True).click()
    page.get_by_role("button", name="Delete this lesson").click()
    expect(page.get_by_text("The lesson my-lesson is deleted.")).to_be_visible()


def test_failed_seed_can_be_copied_as_a_test_and_run_again(
    visit: Visit, data_folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # To get a failed run, replay a saved regression with the mutation that brings its bug back.
    regression = load(FOLDER / "merged_values_are_chosen.json")
    assert regression.seed is not None and regression.steps is not None
    MUTATIONS[regression.finds](monkeypatch)
    run = run_seed(regression.seed, regression.steps, regression.schedule, small=False)
    monkeypatch.undo()
    visitor = visit(permissions=CLIPBOARD_PERMISSIONS)
    verdict_id = insert_verdict(
        data_folder,
        kind="simulation",
        name="a rule is gone",
        parameters={
            "seed": regression.seed,
            "last": regression.seed + 1,
            "steps": regression.steps,
            "scenario": "",
        },
        result=msgspec.to_builtins(report([run])),
    )
    page = visitor.open_live_page(f"/lab/{verdict_id}/")
    verdict_panel = page.locator("#verdict-state")
    expect(verdict_panel.get_by_role("heading", level=2)).to_contain_text(regression.invariant)
    expect(verdict_panel.locator(".findings [data-kind=bad]")).to_contain_text(regression.invariant[1:])
    expect(verdict_panel.locator("ol").last).to_contain_text(regression.schedule[0].kind)
    verdict_panel.get_by_text("Copy as test").click()
    exported = json.loads(copy_snippet(page, "schedule.json"))
    assert exported["invariant"] == regression.invariant and len(exported["schedule"]) == len(
        regression.schedule
    )
    verdict_panel.get_by_role("button", name="Run and play it").click()
    expect(page).not_to_have_url(re.compile(f"/lab/{verdict_id}/"))
    expect(verdict_panel.get_by_role("link", name="Play it")).to_be_visible(timeout=RUN_TIMEOUT_MS)
    assert fetch_displayed_verdict(visitor)["parameters"]["seed"] == regression.seed


def test_course_report_can_be_started_cancelled_downloaded_and_run_again(
    visit: Visit, data_folder: Path
) -> None:
    visitor = visit()
    page = visitor.open_live_page("/testsets/")
    page.get_by_role("button", name="Make the report").click()
    page.get_by_text("The whole case").nth(1).click()
    expect(page.locator("#case-2").get_by_text("n6 fails")).to_be_visible()
    expect(page.locator(".page-head")).to_contain_text("report")
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("#verdict-state .tag").first).to_have_text("cancelled", timeout=RUN_TIMEOUT_MS)
    page.goto("/report/")
    page.locator("#report").get_by_role("link", name="cancelled").click()
    expect(page.locator("#verdict-state .tag").first).to_have_text("cancelled")
    case = {
        "case": 1, "title": "Within a shard", "ok": True, "wrong": [], "inputs": [], "sets": [],
        "benches": [], "reshard": None, "seconds": 2.5,
    }  # fmt: skip
    verdict_id = insert_verdict(
        data_folder,
        kind="report",
        name="the course's form",
        parameters={},
        result={"cases": [case], "passed": 1, "commit": "", "machine": {}},
    )
    for path in ("/report/", f"/lab/{verdict_id}/"):
        page.goto(path)
        expect(page.get_by_text("1 of 1 cases")).to_be_visible()
        page.get_by_text("The whole case").click()
        expect(page.get_by_text("To hand in:")).to_be_visible()
        with page.expect_download() as download:
            page.get_by_role("link", name="Download the report").click()
        assert download.value.suggested_filename == f"report-{verdict_id}.html"
        assert "Within a shard" in Path(download.value.path()).read_text(encoding="utf-8")
        with page.expect_download() as download:
            page.get_by_role("link", name="JSON").click()
        assert download.value.suggested_filename == f"report-{verdict_id}.json"
    page.goto("/testsets/")
    page.get_by_role("link", name="The course's report").click()
    expect(page.locator("#report")).to_be_in_viewport()
    upload = {"name": "own.csv", "mimeType": "text/csv", "buffer": TEST_SETS_CSV}
    page.get_by_text("Use my own file").click()
    page.get_by_label("Test sets, if").set_input_files(upload)
    page.locator("#report").get_by_label("Accounts").fill("90")
    page.get_by_role("button", name="Run it again").click()
    expect(page.locator(".cases > li")).to_have_count(15)
    expect(page.locator(".cases > li", has_text="running").first).to_be_visible(timeout=RUN_TIMEOUT_MS)
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("#verdict-state .tag").first).to_have_text("cancelled", timeout=RUN_TIMEOUT_MS)
    params = fetch_displayed_verdict(visitor)["parameters"]
    assert (params["name"], params["accounts"]) == ("own.csv", 90)
