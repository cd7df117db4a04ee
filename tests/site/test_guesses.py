"""Predict first: the form before a test set, and each answer marked after it."""

from __future__ import annotations

from bankweb.testsets.predictions import ACCOUNTS_MAX, grade_guess, guess_of, questions
from consensus.course.report.reasons import explain
from consensus.course.testset.parser import TestSet, parse
from consensus.course.testset.report import CommandResult, SetReport
from consensus.protocol.topology_file import generate
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Site
from tests.site.test_testsets import added, bench, settled

__all__ = ["bench"]

TOPOLOGY = generate(accounts=90)
SET = parse(
    b'Set Number,Transactions,Live Nodes\n1,"(1, 2, 2)",[n1-n9]\n,F(n2),\n,"(1, 2, 9)",\n,"(1, 31, 1)",\n'
)[0]


def report_of(test_set: TestSet, outcomes: list[str], balances: dict[str, dict[str, int]]) -> SetReport:
    rows = [
        CommandResult(command.text, None, command.kind, outcome, accounts=command.accounts)
        for command, outcome in zip(test_set.commands, outcomes, strict=True)
    ]
    return SetReport(1, list(test_set.live), rows, balances, [], {}, [])


REPORT = report_of(
    SET,
    ["committed", "ok", "aborted", "committed"],
    {"1": {"1": 7, "2": 8, "3": 7}, "2": {"1": 12, "2": 12, "3": 12}, "31": {"4": 11, "5": 11, "6": 11}},
)


def test_the_form_asks_about_transfers_and_balances_where_accounts_live() -> None:
    asked = questions(SET, TOPOLOGY)
    assert asked is not None
    assert [each["place"] for each in asked["commands"]] == [0, None, 2, 3]
    tables = [
        (each["cluster"], each["accounts"], [row["node"] for row in each["rows"]]) for each in asked["tables"]
    ]
    assert tables == [(1, [1, 2], [1, 2, 3]), (2, [31], [4, 5, 6])]


def test_a_set_that_nobody_would_fill_in_is_not_asked_about() -> None:
    rows = "".join(f',"({2 * i}, {2 * i + 1}, 1)",\n' for i in range(1, 2 + ACCOUNTS_MAX // 2))
    large = parse(f"Set Number,Transactions,Live Nodes\n1,,[n1-n9]\n{rows}".encode())[0]
    assert questions(large, TOPOLOGY) is None


def test_each_answer_is_marked_and_wrong_ones_have_a_reason_from_the_run() -> None:
    fields = {
        "commits-0": "yes", "commits-2": "yes", "commits-3": "maybe", "commits-9": "yes",
        "balance-1-1": "7", "balance-1-2": "7", "balance-1-9": "7",
        "balance-31-4": " 11 ", "balance-31-5": "x",
    }  # fmt: skip
    guess = guess_of(fields, SET, TOPOLOGY)
    assert guess is not None
    found = grade_guess(guess, REPORT, TOPOLOGY, explain(SET, REPORT.commands, REPORT.balances, TOPOLOGY))
    assert (found["right"], found["total"]) == (3, 6)
    assert [each["right"] for each in found["commands"]] == [True, False]
    cells = {
        (cell["account"], row["node"]): cell["right"]
        for table in found["tables"]
        for row in table["rows"]
        for cell in row["cells"]
    }
    assert cells == {(1, 1): True, (1, 2): False, (1, 3): None, (31, 4): True, (31, 5): False, (31, 6): None}
    lacks_money, behind, other = found["reasons"]
    assert lacks_money.startswith("(1, 2, 9) did not commit: account 1 had 8, less than 9")
    assert behind == "1: n2 has 8, the others 7: n2 failed before (1, 31, 1)"
    assert other.startswith("31: all nodes have 11")


def test_an_empty_form_is_no_prediction() -> None:
    assert guess_of({"commits-0": "", "balance-1-1": " "}, SET, TOPOLOGY) is None


async def test_the_page_asks_before_next_and_marks_after_it(site: Site, bench: type[FakeBench]) -> None:
    run = await added(site)
    await site.sign_in()
    page = (await site.get(f"/testsets/{run}/", token=None)).text
    assert "Predict set 1 first" in page and 'name="balance-1-1"' in page
    await site.form(f"/testsets/{run}/next/", **{"commits-0": "no", "balance-1-1": "7"})
    await settled(site, run)
    page = (await site.get(f"/testsets/{run}/", token=None)).text
    assert "Your prediction: 1 of 2 right" in page
    assert "(1, 2, 3) committed: each cluster had a majority" in page
    assert "Predict set 2 first" in page
    await site.form(f"/testsets/{run}/next/")
    await settled(site, run)
    assert (await site.get(f"/testsets/{run}/", token=None)).text.count("Your prediction") == 1
