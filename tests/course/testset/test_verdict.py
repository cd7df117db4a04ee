"""The verdict on a file of test sets."""

import pytest
from msgspec.structs import replace

from consensus.course.testset.agreement import Verdict, deviations
from consensus.course.testset.parser import parse
from consensus.course.testset.report import CommandResult, SetReport
from consensus.protocol.topology_file import generate

TOPOLOGY = generate(clusters=2, nodes=1, accounts=10, balance=10)


@pytest.mark.parametrize(("level", "is_wrong"), [("linearizable", True), ("eventual", False)])
def test_stale_read_is_wrong_only_at_a_level_that_forbids_it(level, is_wrong):
    (test_set,) = parse(f'Set,Transactions,Live Nodes\n1,"(1, 2, 3)","[n1, n2]"\n,"(1, {level})",\n'.encode())
    results = [
        CommandResult("(1, 2, 3)", "linearizable", "transfer", "committed"),
        CommandResult("(1)", level, "read", "ok", balance=10),
    ]
    report = SetReport(1, [1, 2], results, {"1": {"1": 7}, "2": {"1": 13}}, [], {}, ["a remark"])
    assert bool(deviations(report, test_set, TOPOLOGY)) == is_wrong
    first, second = TOPOLOGY.clusters
    uneven = replace(TOPOLOGY, clusters=(replace(first, last_account=3), replace(second, first_account=4)))
    assert deviations(report, test_set, uneven) is None


def test_one_wrong_set_fails_the_file_and_one_unjudged_set_keeps_it_from_passing():
    assert Verdict.of([(1, []), (2, [])]).outcome == "passed"
    assert Verdict.of([(1, []), (2, None)]).outcome == "incomplete"
    verdict = Verdict.of([(1, []), (2, None), (7, ["a balance"])])
    assert (verdict.outcome, "Set 7" in str(verdict)) == ("failed", True)
