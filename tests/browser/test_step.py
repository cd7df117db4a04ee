"""Breaking Paxos by hand: each rule that is off is broken at par, and stops the same moves when it is on."""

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
from tests.browser.test_verdicts import stored
from tests.simulation.test_stepping import shortest

ROOT = Path(__file__).parents[2]
Visit = Callable[..., Visitor]


def make(page: Page, move: str) -> None:
    """Click what makes ``move``."""
    name, _, rest = move.partition(" ")
    kind = "crash" if rest.endswith(" crash") else name
    slug = re.sub(r"\W+", "-", rest.removesuffix(" crash") if name == "deliver" else move).lower()
    target = page.locator(f"#{kind}-{slug}" if name == "deliver" else f"#act-{slug}")
    target.wait_for(state="attached")
    if not target.is_visible():
        page.locator("details", has=target).locator("summary").click()
    target.click()


@pytest.mark.parametrize(
    "names",
    [("promise", "decision-on-disk"), pytest.param(tuple(RULES), marks=pytest.mark.controls)],
    ids=["two", "all"],
)
def test_each_rule_is_broken_by_hand_at_par_and_then_holds(
    visit: Visit, axe: str, names: tuple[str, ...]
) -> None:
    page = visit().live("/lab/")
    page.get_by_role("link", name="All rules on", exact=True).click()
    for name in names:
        rule = RULES[name]
        page.get_by_role("link", name=rule.title).click()
        expect(page.get_by_role("heading", level=2).first).to_have_text(f"Off: {rule.title.lower()}")
        for number, move in enumerate(shortest(name), start=1):
            make(page, move)
            expect(page.locator(".step-turns a")).to_have_count(number)
        expect(page.locator("#goal-title")).to_have_text("Broken")
        expect(page.locator("#goal-title + .tag")).to_have_text(
            f"{rule.fewest_moves} moves, best possible {rule.fewest_moves}"
        )
        broken = page.url
        page.get_by_role("link", name="The same moves with the rule on").click()
        expect(page.locator("#goal-title")).to_have_text("Here the rule stops it")
        expect(page.get_by_text(rule.sentence)).to_be_visible()
        page.goto(broken)
        expect(page.locator("#goal-title")).to_have_text("Broken")
    assert serious_violations(page, axe) == []
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


@pytest.mark.controls
def test_moves_are_taken_back_branched_and_paid(visit: Visit) -> None:
    page = visit().live("/lab/step/")
    state = page.get_by_text("State ")
    first = state.inner_text()
    make(page, "deliver 1-2 Accept")
    expect(page.locator(".step-turns a")).to_have_count(1)
    make(page, "deliver 2-1 Accepted")
    expect(page.locator("#step-news")).to_contain_text("n1 answers the client: committed")
    page.get_by_text("Arrived; a copy may arrive again").first.click()
    page.get_by_label("Pay from account").fill("5")
    page.get_by_label("to account").fill("6")
    page.get_by_label("amount").fill("9")
    page.get_by_label("ask", exact=True).select_option("n1")
    page.get_by_role("button", name="Pay").click()
    expect(page.locator(".step-turns li").last).to_contain_text("9 from account 5 to 6")
    moves = page.url
    page.get_by_role("button", name="Play them as a recording").click()
    page.locator("body[data-replay-ready]").wait_for()
    expect(page.get_by_role("heading", level=1)).to_contain_text("All rules on, step by step")
    page.goto(moves)
    page.get_by_role("link", name="Accept from n1 arrives at n2").click()
    expect(page.locator(".step-turns a")).to_have_count(1)
    page.get_by_role("link", name="Undo").click()
    expect(page.locator(".step-turns li")).to_have_text(["None yet."])
    assert state.inner_text() == first
    page.get_by_role("link", name="All rules on, two clusters").click()
    make(page, "deliver 1-2 TxPrepare")
    make(page, "wait 1")
    expect(page.locator("#step-news")).to_contain_text("abort")
    page.get_by_role("link", name="All rules on", exact=True).click()
    make(page, "restart 3")
    page.get_by_role("link", name="Start again").click()
    expect(page.locator(".step-turns li")).to_have_text(["None yet."])
    page.get_by_role("link", name=RULES["promise"].title).click()
    make(page, "stand 2")
    page.goto(page.url + "&kept=1")
    page.get_by_role("link", name="Without the rule").click()
    expect(page.locator("#goal-title")).to_contain_text("Off")
    page.goto(page.url + "&kept=1")
    page.get_by_role("link", name="Next rule").click()
    expect(page.locator("#goal-title")).to_have_text(f"Off: {RULES['earlier-values'].title.lower()}")


@pytest.mark.controls
def test_a_failed_run_is_taken_on_by_keyboard_from_the_event_before(
    visit: Visit, axe: str, data_folder: Path
) -> None:
    command = [sys.executable, "manage.py", "simulate", "--seed", "1", "--steps", "500", "--json"]
    environment = {**os.environ, "PAXOS_BANK_DATA": str(data_folder)}
    done = subprocess.run(
        [*command, "--without", "accepted-on-disk"],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        check=False,
    )
    result = json.loads(done.stdout)
    (failure,) = result["failures"]
    parameters = {"seed": 1, "last": 2, "steps": 500, "scenario": ""}
    number = stored(
        data_folder, kind="simulation", name="a rule is off", parameters=parameters, result=result
    )
    visitor = visit()
    page = visitor.page
    page.goto(f"{visitor.origin}/lab/{number}/")
    page.get_by_role("link", name="Open it just before the failure").click()
    title = page.locator("#goal-title")
    expect(title).to_have_text("Seed 1, one event before it fails")
    before = page.get_by_text("State ").inner_text()
    page.locator("#step-go-on").focus()
    page.keyboard.press("Enter")
    expect(title).to_have_text("Broken")
    expect(page.locator(".breaks")).to_contain_text(failure["invariant"])
    page.locator("#step-undo").focus()
    page.keyboard.press("Enter")
    expect(title).to_have_text("Seed 1, one event before it fails")
    assert page.get_by_text("State ").inner_text() == before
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
