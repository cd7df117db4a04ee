"""The "Run it again" button repeats a run that has finished or was cancelled."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from tests.browser.conftest import Visitor
from tests.browser.test_benchmarks import (
    SMALL_BANK_FIELDS,
    fetch_run_parameters,
    fill_benchmark_form,
    submit_benchmark_form,
)

pytestmark = pytest.mark.controls
type Visit = Callable[..., Visitor]


def test_cancelled_benchmark_runs_again_with_the_same_parameters(visit: Visit) -> None:
    visitor = visit()
    page = visitor.open_live_page()
    fill_benchmark_form(page, **SMALL_BANK_FIELDS, Seconds=60)
    first_run_url = submit_benchmark_form(page)
    first_parameters = fetch_run_parameters(visitor)
    page.get_by_role("button", name="Cancel").click()
    page.get_by_role("button", name="Run it again").click()
    expect(page).not_to_have_url(first_run_url)
    assert fetch_run_parameters(visitor) == first_parameters
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("#bench-state .tag").first).to_have_text("cancelled")


def test_finished_simulation_runs_again(visit: Visit) -> None:
    page = visit().open_live_page("/lab/verify/")
    page.get_by_role("radio", name="Simulated").check()
    simulation_form = page.locator("form", has=page.get_by_role("button", name="Simulate", exact=True))
    simulation_form.get_by_text("Seeds and faults").click()
    simulation_form.get_by_label("Seed", exact=True).fill("7")
    simulation_form.get_by_label("Steps under faults").fill("300")
    simulation_form.get_by_role("button", name="Simulate", exact=True).click()
    heading = page.locator("h1")
    expect(heading).to_contain_text("Every check held", timeout=60_000)
    first_run_url = page.url
    page.get_by_role("button", name="Run it again").click()
    expect(page).not_to_have_url(first_run_url)
    expect(page).to_have_url(re.compile(r"/lab/\d+/$"))
    expect(heading).to_contain_text("Every check held", timeout=60_000)
