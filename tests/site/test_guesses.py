"""A user may predict the results of a test set in a form. After the run, each answer is graded."""

from bankweb.testsets.predictions import ACCOUNTS_MAX, grade_guess, guess_of, questions
from consensus.course.report.reasons import explain
from consensus.course.testset.parser import TestSet, parse
from consensus.course.testset.report import CommandResult, SetReport
from consensus.protocol.topology_file import generate
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Site
from tests.site.test_testsets import bench, create_run, wait_until_idle

__all__ = ["bench"]

TOPOLOGY = generate(accounts=90)
TEST_SET = parse(
    b'Set Number,Transactions,Live Nodes\n1,"(1, 2, 2)",[n1-n9]\n,F(n2),\n,"(1, 2, 9)",\n,"(1, 31, 1)",\n'
)[0]


def make_report(test_set: TestSet, outcomes: list[str], balances: dict[str, dict[str, int]]) -> SetReport:
    rows = [
        CommandResult(command.text, None, command.kind, outcome, accounts=command.accounts)
        for command, outcome in zip(test_set.commands, outcomes, strict=True)
    ]
    return SetReport(1, list(test_set.live), rows, balances, [], {}, [])


REPORT = make_report(
    TEST_SET,
    ["committed", "ok", "aborted", "committed"],
    # Balances by account, then by node.
    {"1": {"1": 7, "2": 8, "3": 7}, "2": {"1": 12, "2": 12, "3": 12}, "31": {"4": 11, "5": 11, "6": 11}},
)


def test_form_asks_for_transfer_outcomes_and_for_balances_on_the_owning_nodes() -> None:
    form = questions(TEST_SET, TOPOLOGY)
    assert form is not None
    # "place" is the index of a command. The form does not ask about F(n2), which fails a node.
    assert [command["place"] for command in form["commands"]] == [0, None, 2, 3]
    tables = [
        (table["cluster"], table["accounts"], [row["node"] for row in table["rows"]])
        for table in form["tables"]
    ]
    assert tables == [(1, [1, 2], [1, 2, 3]), (2, [31], [4, 5, 6])]


def test_set_with_too_many_accounts_has_no_form() -> None:
    rows = "".join(f',"({2 * i}, {2 * i + 1}, 1)",\n' for i in range(1, 2 + ACCOUNTS_MAX // 2))
    large_set = parse(f"Set Number,Transactions,Live Nodes\n1,,[n1-n9]\n{rows}".encode())[0]
    assert questions(large_set, TOPOLOGY) is None


def test_each_answer_is_graded_and_wrong_ones_are_explained_from_the_run() -> None:
    # The fields are named commits-<index of the command> and balance-<account>-<node>.
    fields = {
        "commits-0": "yes", "commits-2": "yes", "commits-3": "maybe", "commits-9": "yes",
        "balance-1-1": "7", "balance-1-2": "7", "balance-1-9": "7",
        "balance-31-4": " 11 ", "balance-31-5": "x",
    }  # fmt: skip
    guess = guess_of(fields, TEST_SET, TOPOLOGY)
    assert guess is not None
    grading = grade_guess(
        guess, REPORT, TOPOLOGY, explain(TEST_SET, REPORT.commands, REPORT.balances, TOPOLOGY)
    )
    assert (grading["right"], grading["total"]) == (3, 6)
    assert [command["right"] for command in grading["commands"]] == [True, False]
    is_right_by_account_and_node = {
        (cell["account"], row["node"]): cell["right"]
        for table in grading["tables"]
        for row in table["rows"]
        for cell in row["cells"]
    }
    assert is_right_by_account_and_node == {
        (1, 1): True,
        (1, 2): False,
        (1, 3): None,
        (31, 4): True,
        (31, 5): False,
        (31, 6): None,
    }
    insufficient_funds_reason, lagging_node_reason, wrong_balance_reason = grading["reasons"]
    assert insufficient_funds_reason.startswith("(1, 2, 9) did not commit: account 1 had 8, less than 9")
    assert lagging_node_reason == "1: n2 has 8, the others 7: n2 failed before (1, 31, 1)"
    assert wrong_balance_reason.startswith("31: all nodes have 11")


def test_empty_form_is_no_prediction() -> None:
    assert guess_of({"commits-0": "", "balance-1-1": " "}, TEST_SET, TOPOLOGY) is None


async def test_page_shows_the_form_before_a_set_runs_and_the_grade_afterwards(
    site: Site, bench: type[FakeBench]
) -> None:
    run_id = await create_run(site)
    await site.sign_in()
    page = (await site.get(f"/testsets/{run_id}/", token=None)).text
    assert "Predict or skip set 1" in page and 'name="balance-1-1"' in page
    await site.form(f"/testsets/{run_id}/next/", **{"commits-0": "no", "balance-1-1": "7"})
    await wait_until_idle(site, run_id)
    page = (await site.get(f"/testsets/{run_id}/", token=None)).text
    assert "Your prediction: 1 of 2 right" in page
    assert "(1, 2, 3) committed: each cluster had a majority" in page
    assert "Predict or skip set 2" in page
    await site.form(f"/testsets/{run_id}/next/")
    await wait_until_idle(site, run_id)
    assert (await site.get(f"/testsets/{run_id}/", token=None)).text.count("Your prediction") == 1
