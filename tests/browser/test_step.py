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
from playwright.sync_api import Locator, Page, expect

from consensus.simulation.stepping.play import View, play
from consensus.simulation.stepping.rules import RULES, SOLUTIONS
from tests.browser.accessibility import serious_violations
from tests.browser.conftest import Visitor
from tests.browser.test_verdicts import insert_verdict

ROOT = Path(__file__).parents[2]
Visit = Callable[..., Visitor]
SHOWN = """() => ({
  nodes: [...document.querySelectorAll("[data-node]")]
    .map((node) => [+node.dataset.node, "lead" in node.dataset]),
  cells: [...document.querySelectorAll(".log")]
    .flatMap((log, cluster) => [...log.querySelectorAll("[data-slot]")]
    .flatMap((slot) => [...slot.querySelectorAll(".cell")].map((cell, row) => [
      cluster + row + 1, +slot.dataset.slot, cell.dataset.cell, cell.querySelector("title")?.textContent,
    ]))).filter(([, , state, title]) => state !== "empty" && !title.includes("client begins")),
  pills: [...document.querySelectorAll(".pill")].flatMap(({ dataset: { id } }) => (id.endsWith("older")
    ? [...document.querySelectorAll(`[data-offers="message ${id}"] [data-move^=drop]`)]
      .map((link) => link.dataset.move.slice("drop ".length))
    : [id])),
})"""


def thing(page: Page, move: str) -> Locator:
    """The message or node that offers ``move``."""
    verb, _, operands = move.partition(" ")
    if verb in ("deliver", "drop", "double"):
        return page.locator(f'.pill[data-id="{operands.removesuffix(" crash")}"]')
    return page.locator(f'[data-node="{operands}"]')


def expect_moves(page: Page, count: int) -> None:
    expect(page.locator(".step-turns li")).to_have_count(count)


def click_move(page: Page, move: str) -> None:
    count = page.locator(".step-turns li").count()
    thing(page, move).click()
    page.locator(f'[data-menu] [data-move="{move}"]').click()
    expect_moves(page, count + 1)


def assert_shows(page: Page, view: View) -> None:
    shown = page.evaluate(SHOWN)
    assert shown["nodes"] == [[node.id, node.leads] for node in view.nodes]
    assert sorted(shown["cells"]) == [
        [node.id, entry.slot, state, f"{state}: {entry.value}"]
        for node in view.nodes
        for entry in node.log
        for state in ["chosen" if entry.chosen else "accepted"]
    ]
    assert {message.name for message in view.messages if not message.arrived} <= set(shown["pills"])
    assert set(shown["pills"]) <= {message.name for message in view.messages}


def assert_is_accessible(page: Page, axe: str) -> None:
    assert serious_violations(page, axe) == []
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size({"width": 390, "height": 844})
    assert serious_violations(page, axe) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 390


@pytest.mark.parametrize(
    "rule_names",
    [("promise", "decision-on-disk"), pytest.param(tuple(RULES), marks=pytest.mark.controls)],
    ids=["two", "all"],
)
def test_puzzles_are_solved_on_the_board_and_stopped_by_their_rule(
    visit: Visit, axe: str, rule_names: tuple[str, ...]
) -> None:
    page = visit().open_live_page("/lab/")
    page.get_by_role("link", name="All rules on", exact=True).click()
    for rule_name in rule_names:
        rule, moves = RULES[rule_name], SOLUTIONS[rule_name]
        page.locator("#step-head a").click()
        page.get_by_role("link", name=rule.title).click()
        expect(page.locator("h1 s")).to_have_text(rule.title)
        expect(page.locator("[data-caption]")).to_contain_text(rule.goal)
        for count, move in enumerate(moves):
            assert_shows(page, play(moves[:count], rule_name))
            expect(page.locator("[data-cell=conflict], .card.is-bad")).to_have_count(0)
            click_move(page, move)
        expect(page.locator("[data-cell=conflict], .card.is-bad").first).to_be_visible()
        expect(page.locator("#step-head strong")).to_contain_text(str(rule.fewest_moves))
        broken_url = page.url
        page.locator("#step-on").click()
        expect(page.locator("#stage")).to_have_attribute("data-end", "kept")
        expect(page.locator("#step-head")).to_contain_text(rule.sentence)
        expect(page.locator("[data-cell=conflict], .card.is-bad")).to_have_count(0)
        page.goto(broken_url)
        expect(page.locator("#stage")).to_have_attribute("data-end", "broken")
    assert_is_accessible(page, axe)


def test_keyboard_drops_doubles_and_delivers_and_the_tree_keeps_each_try(visit: Visit) -> None:
    page = visit().open_live_page("/lab/step/")
    page.locator("[data-node='1']").focus()
    for key in ("ArrowDown", "Enter", "ArrowDown", "ArrowDown", "Enter"):
        page.keyboard.press(key)
    expect(page.locator(".pill")).to_have_count(3)
    expect(page.locator(".pill:focus")).to_have_count(1)
    page.keyboard.press(",")
    expect(page.locator(".pill")).to_have_count(2)
    for key in ("Enter", "ArrowDown", "Enter"):
        page.keyboard.press(key)
    expect(page.locator(".pill")).to_have_count(1)
    expect(page.locator("[data-picture] :focus")).to_have_count(1)
    page.locator(".pill").dblclick()
    expect(page.locator("[data-cell=accepted]")).to_have_count(2)
    page.go_back()
    expect(page.locator("[data-cell=accepted]")).to_have_count(1)
    page.reload()
    expect(page.locator("[data-try]")).to_have_text(
        ["start", *map(re.compile, ("double", "drop", "^Accept"))]
    )
    page.locator("[data-try]", has_text="double").click()
    expect(page.locator(".pill")).to_have_count(3)


@pytest.mark.controls
def test_hints_lead_back_from_a_dead_end_and_on_to_the_next_puzzle(visit: Visit) -> None:
    page = visit().open_live_page("/lab/step/?rule=majority-accepts")
    click_move(page, "deliver 1-3 Accept")
    page.locator("#step-hint").click()
    page.get_by_role("link", name="Go back").click()
    for count in range(RULES["majority-accepts"].fewest_moves):
        expect_moves(page, count)
        expect(page.locator("[data-tone=pointed]")).to_have_count(1)
        page.locator("#step-go-on").click()
    expect(page.locator("[data-cell=conflict]")).to_have_count(2)
    expect(page.locator("[data-account=client]")).to_contain_text("5 lost")
    page.locator("#step-on").click()
    page.locator("#step-off").click()
    expect(page.locator("[data-cell=conflict]")).to_have_count(2)
    page.locator("#step-next").click()
    expect(page.locator("h1 s")).to_have_text(RULES["promise"].title)


@pytest.mark.controls
def test_list_of_moves_payment_form_and_recording_work(visit: Visit, axe: str) -> None:
    page = visit().open_live_page("/lab/step/")
    page.get_by_text("The possible moves as a list").click()
    page.locator('#step-moves [data-move="deliver 1-2 Accept"]').click()
    expect_moves(page, 1)
    click_move(page, "deliver 2-1 Accepted")
    expect(page.locator("[data-account=client]")).to_contain_text("committed")
    page.get_by_label("Pay from account").fill("5")
    page.get_by_label("to account").fill("6")
    page.get_by_label("amount").fill("9")
    page.get_by_label("ask", exact=True).select_option("n1")
    page.get_by_role("button", name="Pay", exact=True).click()
    expect(page.locator("[data-slot='3']")).to_contain_text("pay 9")
    url_after_payment = page.url
    page.get_by_role("button", name="Play them as a recording").click()
    page.locator("body[data-replay-ready]").wait_for()
    expect(page.get_by_role("heading", level=1)).to_contain_text("All rules on, step by step")
    page.goto(url_after_payment)
    page.get_by_role("link", name="All rules on, two clusters").click()
    expect(page.locator("[data-locked]")).to_have_count(1)
    click_move(page, "deliver 1-2 TxPrepare")
    expect(page.locator("[data-locked]")).to_have_count(2)
    click_move(page, "wait 1")
    expect(page.locator("[data-outcome-shown]")).to_have_attribute("data-outcome-shown", "aborted")
    thing(page, "restart 2").click()
    assert_is_accessible(page, axe)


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
    expect(page.get_by_role("heading", level=1)).to_contain_text(failure["invariant"])
    state_before_failure = page.get_by_text("State ").inner_text()
    page.locator("[data-node]").first.wait_for()
    page.locator("#step-go-on").focus()
    page.keyboard.press("Enter")
    expect(page.locator("#stage")).to_have_attribute("data-end", "broken")
    expect(page.locator("[data-caption]")).to_contain_text(failure["invariant"])
    page.locator("#step-undo").focus()
    page.keyboard.press("Enter")
    expect_moves(page, 0)
    assert page.get_by_text("State ").inner_text() == state_before_failure
    page.get_by_text("The possible moves as a list").click()
    page.locator("[data-offers=others] a").first.click()
    expect_moves(page, 1)
    page.locator("[data-pick=cluster][data-id='1'] .cluster-name").click()
    click_move(page, "restart 1")
    assert_is_accessible(page, axe)
