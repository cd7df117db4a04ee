"""Fills in the course's report form on real banks, from a user's own CSV file of test sets.

The form consists of numbered cases. Cases 1 to 10 run the test set with the same number, and the later
cases run benchmarks.
"""

import msgspec
import pytest

from consensus.course.report import htmlfile, runner
from consensus.course.report.answers import CaseResult
from consensus.course.report.cases import CASES, Case
from consensus.course.report.runner import fill
from consensus.course.testset.parser import parse
from tests.process.small_bank import small_topology

TEST_SETS_CSV = b"""Set Number,Transactions,Live Nodes
3,"(7001, 7002, 4)","[n1, n2, n3, n4, n5, n6, n7, n8, n9, n10]"
,F(n7),
,"(7001, 7004, 7)",
,"(7004, 7005, 5)",
9,"(21, 5001, 2)","[n1, n2, n3, n4, n5, n6, n7, n8]"
,"(22, 5001, 1)",
,"(5001, 23, 4)",
,"(22, 23, 1)",
"""
CASE_BY_NUMBER = {case.number: case for case in CASES}


class RecordingListener:
    """Records the numbers of the cases that begin and end."""

    def __init__(self) -> None:
        self.begun_cases: list[int] = []
        self.ended_cases: list[int] = []

    def begins(self, case: Case) -> None:
        self.begun_cases.append(case.number)

    def ends(self, filled: CaseResult) -> None:
        self.ended_cases.append(filled.case)


async def test_report_form_is_filled_from_the_test_sets_of_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "topology_of", small_topology)
    listener = RecordingListener()
    cases = [CASE_BY_NUMBER[number] for number in (3, 7, 9, 11)]
    failover_case, missing_case, reshard_case, benchmark_case = await fill(
        cases, parse(TEST_SETS_CSV), listener
    )
    assert sorted(listener.begun_cases) == [3, 9, 11] and sorted(listener.ended_cases) == [3, 7, 9, 11]

    assert failover_case.ok, failover_case.wrong
    assert failover_case.notes == ["this bank has no n10"]
    (table,) = failover_case.tables
    assert table.accounts == [7001, 7002, 7003, 7004, 7005]
    assert [(row.node, row.down, row.balances) for row in table.rows] == [
        (7, True, [6, 14, 10, 10, 10]), (8, False, [6, 14, 10, 5, 15]), (9, False, [6, 14, 10, 5, 15]),
    ]  # fmt: skip
    assert failover_case.reasons is not None and failover_case.views is not None
    assert (
        failover_case.reasons.commands[2]
        == "account 7001 had 6, less than 7: 10 at first, -4 by (7001, 7002, 4)"
    )
    assert failover_case.reasons.balances[7003] == "all nodes have 10: no transfer changed it"
    assert (
        failover_case.reasons.balances[7005] == "n7 has 10, the others 15: n7 failed before (7004, 7005, 5)"
    )
    assert [view["why"] for view in failover_case.views] == ["n7, which led before, failed"]

    assert missing_case.wrong == ["the file has no set 7; it has 3, 9"]

    assert reshard_case.ok, reshard_case.wrong
    assert reshard_case.reshard is not None
    assert reshard_case.reshard["moves"] == [(5001, 2, 1)]  # account, from, to
    (after_reshard,) = reshard_case.reshard["balances"]
    assert [row["balances"] for row in after_reshard["table"]["rows"]] == [[9], [9], [9]]
    assert after_reshard["why"] == "of its 3 transfers 3 went across clusters, and 0 would now"

    assert benchmark_case.ok, benchmark_case.wrong
    assert benchmark_case.benches[0]["committed"] + benchmark_case.benches[0]["reads"] == 200
    html = htmlfile.render_html(
        {
            "file": "own <sets>.csv",
            "cases": msgspec.to_builtins(
                [failover_case, missing_case, reshard_case, benchmark_case], str_keys=True
            ),
            "passed": 3,
            "commit": "",
            "machine": {},
        }
    )
    for expected_text in ("own &lt;sets&gt;.csv", "n7 (down)", "(5001, c2, c1)", "the file has no set 7"):
        assert expected_text in html, expected_text
