"""The report form on real banks, from a file of one's own."""

from __future__ import annotations

import msgspec
import pytest

from consensus.course.report import htmlfile, runner
from consensus.course.report.answers import CaseResult
from consensus.course.report.cases import CASES, Case
from consensus.course.report.runner import fill
from consensus.course.testset.parser import parse
from tests.process.small_bank import small_topology

SETS = b"""Set Number,Transactions,Live Nodes
3,"(7001, 7002, 4)","[n1, n2, n3, n4, n5, n6, n7, n8, n9, n10]"
,F(n7),
,"(7001, 7004, 7)",
,"(7004, 7005, 5)",
9,"(21, 5001, 2)","[n1, n2, n3, n4, n5, n6, n7, n8]"
,"(22, 5001, 1)",
,"(5001, 23, 4)",
,"(22, 23, 1)",
"""
BY_NUMBER = {case.number: case for case in CASES}


class Heard:
    """A listener that remembers."""

    def __init__(self) -> None:
        self.begun: list[int] = []
        self.ended: list[int] = []

    def begins(self, case: Case) -> None:
        self.begun.append(case.number)

    def ends(self, filled: CaseResult) -> None:
        self.ended.append(filled.case)


async def test_the_form_is_answered_from_the_events_of_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "topology_of", small_topology)
    heard = Heard()
    cases = [BY_NUMBER[number] for number in (3, 7, 9, 11)]
    leader, absent, moved, load = await fill(cases, parse(SETS), heard)
    assert sorted(heard.begun) == [3, 9, 11] and sorted(heard.ended) == [3, 7, 9, 11]

    assert leader.ok, leader.wrong
    assert leader.notes == ["this bank has no n10"]
    (table,) = leader.tables
    assert table.accounts == [7001, 7002, 7003, 7004, 7005]
    assert [(row.node, row.down, row.balances) for row in table.rows] == [
        (7, True, [6, 14, 10, 10, 10]), (8, False, [6, 14, 10, 5, 15]), (9, False, [6, 14, 10, 5, 15]),
    ]  # fmt: skip
    assert leader.reasons is not None and leader.views is not None
    assert leader.reasons.commands[2] == "account 7001 had 6, less than 7: 10 at first, -4 by (7001, 7002, 4)"
    assert leader.reasons.balances[7003] == "all nodes have 10: no transfer changed it"
    assert leader.reasons.balances[7005] == "n7 has 10, the others 15: n7 failed before (7004, 7005, 5)"
    assert [view["why"] for view in leader.views] == ["n7, which led before, failed"]

    assert absent.wrong == ["the file has no set 7; it has 3, 9"]

    assert moved.ok, moved.wrong
    assert moved.reshard is not None and moved.reshard["moves"] == [(5001, 2, 1)]
    (afterwards,) = moved.reshard["balances"]
    assert [row["balances"] for row in afterwards["table"]["rows"]] == [[9], [9], [9]]
    assert afterwards["why"] == "of its 3 transfers 3 went across clusters, and 0 would now"

    assert load.ok, load.wrong
    assert load.benches[0]["committed"] + load.benches[0]["reads"] == 200
    written = htmlfile.render_html(
        {
            "file": "own <sets>.csv",
            "cases": msgspec.to_builtins([leader, absent, moved, load], str_keys=True),
            "passed": 3,
            "commit": "",
            "machine": {},
        }
    )
    for said in ("own &lt;sets&gt;.csv", "n7 (down)", "(5001, c2, c1)", "the file has no set 7"):
        assert said in written, said
