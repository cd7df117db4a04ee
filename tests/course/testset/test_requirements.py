"""What the course's rules require of each command, as a set's page shows it."""

from types import SimpleNamespace

from bankweb.testsets.files import Sizes
from bankweb.testsets.words import demand, moments_of
from consensus.course.testset.agreement import Requirement, requirements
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


def test_a_requirement_names_the_failed_nodes_of_its_own_cluster() -> None:
    (test_set,) = parse(CSV.encode())
    topology, _ = Sizes().topology_for(test_set)
    faults = [CommandResult(f"F(n{node})", None, "fail", "ok", node=node) for node in (5, 2, 3)]
    moments = moments_of(SimpleNamespace(live=list(topology.nodes), commands=faults))
    reasons = [
        demand(test_set.commands[0], Requirement(outcome, None, True), topology, up)[1]
        for outcome, up in zip(("committed", "committed", "none"), moments[1:], strict=True)
    ]
    assert reasons == [
        "All of its nodes are up.",
        "n2 has failed, but a majority is left.",
        "n2, n3 have failed: cluster 1 has no majority.",
    ]
