"""The test sets page: bundled and uploaded CSV files are run one set at a time, by mouse and keyboard.

A set is a numbered group of transactions and commands, with the nodes that are up while it runs.
"""

import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.browser.accessibility import problems_by_layout, serious_violations
from tests.browser.conftest import Visitor
from tests.browser.stage import beats
from tests.browser.test_scenarios import use_stage_controls

type Visit = Callable[..., Visitor]
CSV = """Set Number,Transactions,Live Nodes
1,"(1, 31, 3)","[n1, n2]"
,"(31, 2, 20)",
,(31),
2,F(n1),"[n1, n2]"
,"(1, 2, 1)",
"""


def test_sets_run_one_by_one_on_a_private_bank(visit: Visit, axe: str, tmp_path: Path) -> None:
    visitor = visit()
    page = visitor.open_live_page("/testsets/")
    page.get_by_label("File", exact=True).set_input_files(
        {"name": "mine.csv", "mimeType": "text/csv", "buffer": CSV.replace("31, 3", "31, x").encode()}
    )
    page.get_by_text("Size of the bank").click()
    page.get_by_label("Clusters", exact=True).fill("2")
    page.get_by_label("Nodes in each").fill("1")
    page.get_by_label("Accounts", exact=True).first.fill("60")
    with page.expect_response("**/testsets/") as upload_response:
        page.get_by_role("button", name="Upload").click()
    assert upload_response.value.status == 422
    expect(page.get_by_role("alert")).to_contain_text("line 2, column 12")
    # The browser logs a 422 response as a console error, which would fail the test at teardown.
    visitor.page_problems[:] = [fault for fault in visitor.page_problems if "422" not in fault]

    page.get_by_label("File", exact=True).set_input_files(
        {"name": "mine.csv", "mimeType": "text/csv", "buffer": CSV.encode()}
    )
    page.get_by_role("button", name="Upload").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("mine.csv")
    page.get_by_text("Predict or skip set 1").click()
    for transfer in ("(1, 31, 3)", "(31, 2, 20)"):
        page.get_by_label(f"Does {transfer} commit?").select_option("commits")
    page.get_by_label("Account 1 on n1").fill("7")
    page.get_by_label("Account 31 on n2").fill("30")
    assert serious_violations(page, axe) == []
    place = page.locator("#all-sets").bounding_box()["x"]
    page.locator("#next-set").focus()
    page.keyboard.press("Enter")
    expect(page.locator("#next-set")).not_to_contain_text("watch set 1")
    assert page.locator("#all-sets").bounding_box()["x"] == place
    first_set = page.locator("#set-1")
    expect(first_set).to_contain_text("Your prediction: 2 of 4 right")
    expect(first_set).to_contain_text("(31, 2, 20) did not commit: account 31 had 13, less than 20")
    expect(page.get_by_role("button", name="Next command")).to_be_focused()
    for place, test in enumerate(["must commit", "must abort", "must be 13"], 1):
        if place > 1:
            page.get_by_role("button", name="Next command").click()
        expect(first_set.locator(".set-place")).to_have_text(f"Command {place} of 3")
        card = first_set.locator(".required:visible")
        expect(card).to_contain_text(test)
        expect(page.get_by_role("button", name="Run the rest")).to_be_visible()
        told = ["Passed" in card.inner_text() for _ in beats(page)]
        assert told == [False] * (len(told) - 1) + [True], "the verdict waits for the last beat"
    page.get_by_role("button", name="Next command").press("Enter")
    expect(page.locator("#next-set")).to_be_focused()
    expect(first_set.get_by_text("it holds")).to_be_visible()
    first_set.get_by_role("button", name="Set 1", exact=True).click()
    page.get_by_label("Show all results").check()
    first_set.get_by_text("Balances and figures").click()
    expect(first_set.get_by_role("row", name="1 n1 : 7 ")).to_be_visible()
    # The set plays by itself, from its start to its first command.
    expect(first_set.get_by_role("button", name="1 pays 3 to 31")).to_have_attribute("aria-current", "step")
    expect(page.locator("[data-picture]")).to_contain_text("1 pays 3 to 31")
    kinds = list(beats(page))
    assert kinds.index("vote") < kinds.index("tell") and kinds.index("vote") < kinds.index("reply")
    first_set.get_by_role("button", name="31 pays 20 to 2").click()
    expect(page.locator("[data-picture]")).to_contain_text("31 pays 20 to 2")
    row = first_set.locator("tr:has([aria-current])")
    ahead = [row.get_attribute("data-ahead") is not None for _ in beats(page)]
    assert ahead == [True] * (len(ahead) - 1) + [False], "the list is never ahead of the picture"
    expect(page.locator("[data-outcome-shown=aborted]")).to_be_visible()
    use_stage_controls(page, tmp_path)
    first_set.get_by_role("button", name="read 31").click()
    expect(page.locator("[data-picture]")).to_contain_text("linearizable read")
    assert list(beats(page)) == ["request", "reply"], "a cluster of one node has nobody to ask"
    expect(page.locator("[data-account='31']")).to_contain_text("13")
    first_set.get_by_role("button", name="Set 1", exact=True).click()
    expect(page.locator("[data-phase]")).to_have_text("Start")
    row = first_set.get_by_role("row", name="31 n2 : 13 ")
    row.get_by_text("Why?").click()
    expect(row).to_contain_text("n2 has 13: ")

    page.get_by_text("Print what the bank holds").click()
    page.get_by_label("Account, range or node").fill("1..60")
    page.get_by_role("button", name="PrintBalance").click()
    expect(page.locator("#printed")).to_contain_text("min 7, max 13, total 600, count 60")
    page.get_by_role("button", name="PrintDB").click()
    expect(page.locator("#printed")).to_contain_text("n2 at slot")
    page.get_by_role("button", name="PrintReshard").click()
    expect(page.locator(".printed").first).to_contain_text("(31, c2, c1)", timeout=60_000)
    assert problems_by_layout(page, axe) == {}
    page.set_viewport_size({"width": 1280, "height": 900})

    page.locator("#next-set").click()
    # Set 2 fails n1, the only node of its cluster. The set's transfer then waits until the client gives up.
    expect(page.locator("#run")).to_contain_text("Set 2 is running")
    page.locator("#stop-set").click()
    expect(page.locator("#run")).to_contain_text("Next: watch set 2")
    expect(page.locator("#next-set")).to_be_focused()
    page.get_by_text("Predict or skip set 2").click()
    page.get_by_role("button", name="Skip").click()
    expect(page.locator("#set-2")).to_contain_text("skipped")
    expect(page.locator("[data-verdict=incomplete]")).to_be_visible()
    expect(page.locator("[data-caption]")).to_contain_text("passed")
    expect(page.locator("[data-cell=chosen]").first).to_be_visible()
    # The shortcut "g s" opens the test sets page.
    page.keyboard.press("g")
    page.keyboard.press("s")
    expect(page.get_by_role("link", name="Run 1")).to_be_visible()


@pytest.mark.controls
def test_run_page_fits_a_phone_screen_in_the_dark_theme(visit: Visit, axe: str) -> None:
    page = visit(width=390, theme="dark").open_live_page("/testsets/")
    page.get_by_text("Sets for banks of other sizes").click()
    page.get_by_role("button", name="Step through one-node.csv").click()
    page.get_by_role("button", name="Next").click()
    expect(page.locator("#set-1")).to_contain_text("committed")
    expect(page.locator("[data-picture]")).to_be_in_viewport(ratio=1)
    page.get_by_label("Show all results").check()
    page.get_by_text("Print what the bank holds").click()
    page.get_by_role("button", name="PrintView").click()
    expect(page.locator("#printed")).to_contain_text("c1 led by")
    page.locator("#set-1 [data-command]").first.click()
    expect(page.locator("[data-picture]")).to_be_in_viewport(ratio=1)
    page.locator("[data-picture] svg").click()
    expect(page.locator("[data-node]")).to_have_count(1)
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    assert serious_violations(page, axe) == []


@pytest.mark.controls
def test_file_runs_on_the_live_bank_which_is_then_released(visit: Visit) -> None:
    page = visit().open_live_page("/testsets/")
    page.get_by_label("File", exact=True).set_input_files(
        {"name": "shown.csv", "mimeType": "text/csv", "buffer": CSV.encode()}
    )
    page.get_by_text("Size of the bank").click()
    balance_field = page.get_by_label("Initial balance")
    balance_field.fill("0")
    assert balance_field.evaluate("field => field.checkValidity()")
    balance_field.fill("7")
    page.get_by_label("Bank", exact=True).select_option("shown")
    page.get_by_role("button", name="Upload").click()
    expect(page.locator(".page-head")).to_contain_text("on the live bank")
    page.get_by_role("link", name="Course").click()
    page.get_by_role("link", name=re.compile(r"^Continue run \d+")).first.click()
    expect(page.get_by_role("heading", level=1)).to_have_text("shown.csv")

    page.goto("/testsets/")
    page.get_by_role("button", name="Use the live bank, which resets it").click()
    page.get_by_role("button", name="Next").click()
    page.get_by_label("Show all results").check(timeout=60_000)
    expect(page.locator("#set-1")).to_contain_text("committed")
    page.locator("#set-1 [data-command]").first.click()
    expect(page.locator("[data-picture]")).to_contain_text(" pays ")
    assert {"request", "chosen", "reply"} <= set(beats(page))
    experiment_banner = page.get_by_role("region", name="Experiment on this bank")
    expect(experiment_banner).to_contain_text("course-testcases.csv")
    command_output = page.locator("#printed")
    page.get_by_text("Print what the bank holds").click()
    page.get_by_label("Account, range or node").fill("n1")
    page.get_by_role("button", name="PrintLog").click()
    expect(command_output).to_contain_text("printlog n1")
    page.get_by_role("button", name="PrintView").click()
    expect(command_output).to_contain_text("led by")
    page.get_by_role("button", name="Performance").click()
    expect(command_output).to_contain_text("ms")
    page.locator("#set-1").get_by_text("Balances and figures").click()
    page.locator("#set-1 a.account").first.click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("Statement of account")
    page.go_back()
    page.get_by_role("button", name="Release the bank").click()
    expect(experiment_banner).to_be_hidden()


@pytest.mark.parametrize(
    ("title", "sets"),
    [("A single node", 1), pytest.param("Four small clusters", 3, marks=pytest.mark.controls)],
)
def test_one_click_on_the_list_ends_in_a_verdict(visit: Visit, title: str, sets: int) -> None:
    page = visit().open_live_page("/testsets/")
    page.get_by_text("Sets for banks of other sizes").click()
    page.get_by_role("listitem").filter(has_text=title).get_by_role("button", name="Run").click()
    verdict = page.get_by_role("region", name="The verdict")
    expect(verdict.get_by_role("link")).to_contain_text(["passed"] * sets, timeout=120_000)


@pytest.mark.controls
def test_file_runs_whole_and_ends_in_one_verdict(visit: Visit, axe: str) -> None:
    page = visit().open_live_page("/testsets/")
    page.get_by_text("Sets for banks of other sizes").click()
    page.get_by_role("button", name="Step through one-node.csv").click()
    expect(page.get_by_role("region", name="Set 1 is next").get_by_role("listitem").first).to_be_visible()
    expect(page.locator("[data-node][data-state=up]")).to_have_count(1)
    expect(page.locator("[data-picture] [data-account]").first).to_contain_text("is to pay")
    page.get_by_role("button", name="Run all").click()
    verdict = page.locator("[data-verdict=passed]")
    glance = page.get_by_role("region", name="The verdict")
    expect(glance.get_by_role("link")).to_contain_text("passed", timeout=60_000)
    assert serious_violations(page, axe) == []
    glance.get_by_role("link").press("Enter")
    expect(page.get_by_role("button", name="Set 1", exact=True)).to_be_focused()
    expect(page.locator("#set-1 [data-command]").first).to_have_attribute("aria-current", "step")
    page.get_by_role("link", name="All sets at a glance").click()
    expect(verdict).to_be_hidden()
    page.go_back()
    page.get_by_role("link", name="Set 1: right").click()
    expect(page.locator("#set-1-title")).to_be_in_viewport()
    assert serious_violations(page, axe) == []
    page.get_by_label("Show all results").check()
    page.locator("#set-1 [data-command]").first.click()
    assert "reply" in list(beats(page))

    # On a phone the sets are below the stage, and a command brings it back.
    page.set_viewport_size({"width": 390, "height": 844})
    page.get_by_text("Print what the bank holds").click()
    page.get_by_role("button", name="PrintReshard").scroll_into_view_if_needed()
    expect(verdict).not_to_be_in_viewport()
    page.locator("#set-1 [data-command]").first.click()
    expect(page.locator("[data-picture]")).to_be_in_viewport(ratio=1)
    assert serious_violations(page, axe) == []
    page.goto("/testsets/")
    latest = page.get_by_role("region", name="The latest result")
    expect(latest.locator("[data-mark]")).to_have_attribute("data-mark", "right")
    assert problems_by_layout(page, axe) == {}
    latest.get_by_role("link").click()
    expect(glance).to_be_visible()


@pytest.mark.controls
def test_after_a_whole_run_only_the_chosen_set_is_listed(visit: Visit) -> None:
    page = visit().open_live_page("/testsets/")
    content = b'Set Number,Transactions,Live Nodes\n1,"(1, 2, 3)",[n1]\n2,"(4, 5, 6)",[n1]\n'
    page.get_by_label("File", exact=True).set_input_files(
        {"name": "two.csv", "mimeType": "text/csv", "buffer": content}
    )
    page.get_by_text("Size of the bank").click()
    page.get_by_label("Clusters", exact=True).fill("1")
    page.get_by_label("Nodes in each").fill("1")
    page.get_by_role("button", name="Upload").click()
    page.get_by_role("button", name="Run all").click()
    page.get_by_role("region", name="The verdict").get_by_role("link").first.click(timeout=60_000)
    listed = page.locator("#run h2:visible")
    expect(listed).to_have_text(["Set 1"])
    page.get_by_role("link", name="Set 2: right").click()
    expect(listed).to_have_text(["Set 2", "Print what the bank holds now"])
