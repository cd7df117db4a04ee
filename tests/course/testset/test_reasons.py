"""The sentences with which a report explains the balances and failed commands of a test set.

``(1,2,4)`` transfers 4 from account 1 to account 2. ``F(n2)`` makes node 2 fail, and ``R(n2)`` recovers it.
``Reasons.balances`` has a sentence for each account, and ``Reasons.commands`` has one for each command.
"""

from collections.abc import Iterable

from consensus.course.report.reasons import Reasons, explain
from consensus.course.testset.agreement import for_oracle
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import parse
from consensus.course.testset.report import CommandResult
from consensus.protocol.topology_file import generate

ALL_NODES = range(1, 10)


def explain_set(commands: str, live: Iterable[int] = ALL_NODES) -> Reasons:
    """Explain a set of space-separated ``commands``, using the results that the oracle (a model) predicts."""
    nodes = " ".join(f"n{node}" for node in live)
    rows = [f'1,"{command}",{nodes}' for command in commands.split()]
    (test_set,) = parse("\n".join(["Set Number,Transactions,Live Nodes", *rows]).encode())
    expected = Oracle().run(test_set.live, map(for_oracle, test_set.commands))
    results = [
        CommandResult(command.text, None, command.kind, outcome)
        for command, outcome in zip(test_set.commands, expected.outcomes, strict=True)
    ]
    return explain(
        test_set, results, expected.balances, generate(clusters=3, nodes=3, accounts=9_000, balance=10)
    )


def test_failed_node_misses_only_later_transfers() -> None:
    reason_by_account = explain_set("(1,2,1) F(n2) (5,1,1)").balances
    assert reason_by_account[1] == "n2 has 9, the others 10: n2 failed before (5,1,1)"
    assert reason_by_account[2] == "all nodes have 11: 10 at first, +1 by (1,2,1)"
    reasons_if_failure_is_last = explain_set("(1,2,1) (5,1,1) F(n2)").balances
    assert reasons_if_failure_is_last[1] == "all nodes have 10: 10 at first, -1 by (1,2,1), +1 by (5,1,1)"


def test_recovered_node_catches_up_only_if_its_cluster_has_a_majority() -> None:
    assert "n2" not in explain_set("F(n2) (1,2,1) R(n2)").balances[1]
    reason_without_majority = explain_set("F(n2) (1,2,1) F(n1) F(n3) R(n2)").balances[1]
    assert reason_without_majority.endswith("n2 recovered when cluster 1 had no majority and missed (1,2,1)")
    assert "n2" not in explain_set("F(n2) (1,2,1) F(n1) F(n3) R(n2) R(n3)").balances[1]


def test_node_that_is_down_from_the_start_keeps_the_initial_balance() -> None:
    reason_by_account = explain_set("(1,4000,1)", live=(1, 2, 4, 5, 6, 7, 8, 9)).balances
    assert (
        reason_by_account[1]
        == "n3 has 10, the others 9: n3 had failed before the set began and missed (1,4000,1)"
    )
    assert reason_by_account[4000] == "all nodes have 11: 10 at first, +1 by (1,4000,1)"


def test_every_unsuccessful_command_gets_a_reason() -> None:
    command_reasons = explain_set("(1,2,4) (1,2,7) (2,2,1) F(n4) F(n5) (1,4000,1) (4000) (1,2,6)").commands
    assert command_reasons == [
        "",
        "account 1 had 6, less than 7: 10 at first, -4 by (1,2,4)",
        "it moves no money from one account to another",
        "",
        "",
        "cluster 2 had no majority: only n6 of n4, n5 and n6 took part",
        "cluster 2 had no majority: only n6 of n4, n5 and n6 took part",
        "",
    ]
