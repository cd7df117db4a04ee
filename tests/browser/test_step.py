"""The step-by-step page, on which a visitor breaks Paxos by hand.

A move is one action of the visitor, such as delivering a message or restarting a node. With a safety rule
switched off, the right moves violate an invariant. With the rule on, the same moves are stopped.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from consensus.simulation.stepping.rules import RULES
from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.test_verdicts import insert_verdict
from tests.simulation.test_stepping import shortest_breaking_moves

ROOT = Path(__file__).parents[2]
Visit = Callable[..., Visitor]


def click_move(page: Page, move: str) -> None:
    """Click the control for ``move``, for example "deliver 1-2 Accept" or "restart 3"."""
    verb, _, arguments = move.partition(" ")
    if verb == "deliver":
        id_prefix = "crash" if arguments.endswith(" crash") else "deliver"
        id_text = arguments.removesuffix(" crash")
    else:
        id_prefix, id_text = "act", move
    slug = re.sub(r"\W+", "-", id_text).lower()
    control = page.locator(f"#{id_prefix}-{slug}")
    control.wait_for(state="attached")
    if not control.is_visible():
        page.locator("details", has=control).locator("summary").click()
    control.click()


@pytest.mark.parametrize(
    "rule_names",
    [("promise", "decision-on-disk"), pytest.param(tuple(RULES), marks=pytest.mark.controls)],
    ids=["two", "all"],
)
def test_fewest_moves_break_safety_with_a_rule_off_and_are_stopped_with_it_on(
    visit: Visit, axe: str, rule_names: tuple[str, ...]
) -> None:
    page = visit().open_live_page("/lab/")
    page.get_by_role("link", name="All rules on", exact=True).click()
    for rule_name in rule_names:
        rule = RULES[rule_name]
        page.get_by_role("link", name=rule.title).click()
        expect(page.get_by_role("heading", level=2).first).to_have_text(f"Off: {rule.title.lower()}")
        for move_count, move in enumerate(shortest_breaking_moves(rule_name), start=1):
            click_move(page, move)
            expect(page.locator(".step-turns a")).to_have_count(move_count)
        expect(page.locator("#goal-title")).to_have_text("Broken")
        expect(page.locator("#goal-title + .tag")).to_have_text(
            f"{rule.fewest_moves} moves, best possible {rule.fewest_moves}"
        )
        broken_url = page.url
        page.get_by_role("link", name="The same moves with the rule on").click()
        expect(page.locator("#goal-title")).to_have_text("Here the rule stops it")
        expect(page.get_by_text(rule.sentence)).to_be_visible()
        page.goto(broken_url)
        expect(page.locator("#goal-title")).to_have_text("Broken")
    assert serious_violations(page, axe) == []
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


@pytest.mark.controls
def test_move_history_payment_form_and_navigation_links_work(visit: Visit) -> None:
    page = visit().open_live_page("/lab/step/")
    state_label = page.get_by_text("State ")
    initial_state = state_label.inner_text()
    click_move(page, "deliver 1-2 Accept")
    expect(page.locator(".step-turns a")).to_have_count(1)
    click_move(page, "deliver 2-1 Accepted")
    expect(page.locator("#step-news")).to_contain_text("n1 answers the client: committed")
    page.get_by_text("Arrived; a copy may arrive again").first.click()
    page.get_by_label("Pay from account").fill("5")
    page.get_by_label("to account").fill("6")
    page.get_by_label("amount").fill("9")
    page.get_by_label("ask", exact=True).select_option("n1")
    page.get_by_role("button", name="Pay").click()
    expect(page.locator(".step-turns li").last).to_contain_text("9 from account 5 to 6")
    url_after_payment = page.url
    page.get_by_role("button", name="Play them as a recording").click()
    page.locator("body[data-replay-ready]").wait_for()
    expect(page.get_by_role("heading", level=1)).to_contain_text("All rules on, step by step")
    page.goto(url_after_payment)
    page.get_by_role("link", name="Accept from n1 arrives at n2").click()
    expect(page.locator(".step-turns a")).to_have_count(1)
    page.get_by_role("link", name="Undo").click()
    expect(page.locator(".step-turns li")).to_have_text(["None yet."])
    assert state_label.inner_text() == initial_state
    page.get_by_role("link", name="All rules on, two clusters").click()
    click_move(page, "deliver 1-2 TxPrepare")
    click_move(page, "wait 1")
    expect(page.locator("#step-news")).to_contain_text("abort")
    page.get_by_role("link", name="All rules on", exact=True).click()
    click_move(page, "restart 3")
    page.get_by_role("link", name="Start again").click()
    expect(page.locator(".step-turns li")).to_have_text(["None yet."])
    page.get_by_role("link", name=RULES["promise"].title).click()
    click_move(page, "stand 2")  # n2 becomes a candidate
    # With kept=1, the page replays the same moves with the rule switched on.
    page.goto(page.url + "&kept=1")
    page.get_by_role("link", name="Without the rule").click()
    expect(page.locator("#goal-title")).to_contain_text("Off")
    page.goto(page.url + "&kept=1")
    page.get_by_role("link", name="Next rule").click()
    expect(page.locator("#goal-title")).to_have_text(f"Off: {RULES['earlier-values'].title.lower()}")


@pytest.mark.controls
def test_failed_simulation_is_stepped_by_keyboard_from_just_before_the_failure(
    visit: Visit, axe: str, data_folder: Path
) -> None:
    command = [sys.executable, "manage.py", "simulate", "--seed", "1", "--steps", "500", "--json"]
    environment = {**os.environ, "PAXOS_BANK_DATA": str(data_folder)}
    process = subprocess.run(
        [*command, "--without", "accepted-on-disk"],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        check=False,
    )
    result = json.loads(process.stdout)
    (failure,) = result["failures"]
    parameters = {"seed": 1, "last": 2, "steps": 500, "scenario": ""}
    verdict_id = insert_verdict(
        data_folder, kind="simulation", name="a rule is off", parameters=parameters, result=result
    )
    visitor = visit()
    page = visitor.page
    page.goto(f"{visitor.origin}/lab/{verdict_id}/")
    page.get_by_role("link", name="Open it just before the failure").click()
    title = page.locator("#goal-title")
    expect(title).to_have_text("Seed 1, one event before it fails")
    state_before_failure = page.get_by_text("State ").inner_text()
    page.locator("#step-go-on").focus()
    page.keyboard.press("Enter")
    expect(title).to_have_text("Broken")
    expect(page.locator(".breaks")).to_contain_text(failure["invariant"])
    page.locator("#step-undo").focus()
    page.keyboard.press("Enter")
    expect(title).to_have_text("Seed 1, one event before it fails")
    assert page.get_by_text("State ").inner_text() == state_before_failure
    assert serious_violations(page, axe) == []
    page.get_by_text("Clients and faults: ").click()
    page.locator(".step-others a").first.click()
    expect(page.locator(".step-turns a")).to_have_count(1)
    page.locator("[id^=act-restart]").first.click()
    expect(page.locator(".step-turns a")).to_have_count(2)
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
