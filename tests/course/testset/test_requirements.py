"""What the course's rules require of each command, as a set's check list shows it."""

from types import SimpleNamespace

from bankweb.testsets.files import Sizes
from consensus.course.testset.agreement import requirements
from consensus.course.testset.parser import parse
from consensus.course.testset.report import CommandResult

CSV = 'Set Number,Transactions,Live Nodes\n1,"(1, 2, 3)","[n1, n2, n3]"\n,"(1, 2, 30)",\n,(1),\n,F(n3),\n'


def test_a_wrong_outcome_and_a_wrong_balance_are_not_met() -> None:
    (test_set,) = parse(CSV.encode())
    topology, _ = Sizes().topology_for(test_set)
    results = [
        CommandResult("(1, 2, 3)", None, "transfer", "committed"),
        CommandResult("(1, 2, 30)", None, "transfer", "committed"),
        CommandResult("(1)", None, "read", "ok", balance=10),
        CommandResult("F(n3)", None, "fail", "ok", node=3),
    ]
    assert requirements(SimpleNamespace(commands=results), test_set, topology) == [
        ("committed", None, True),
        ("aborted", None, False),
        ("ok", 7, False),
        None,
    ]
