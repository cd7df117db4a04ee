"""Runs test sets on banks of non-default sizes, with real node processes.

The results of the shipped files must match those of the oracle, a model that predicts them.
"""

from pathlib import Path

import pytest

from consensus.course.testset.agreement import differences
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import parse
from consensus.course.testset.runner import SetRunner
from consensus.supervisor.temporary_bank import private_bank, topology_of

SHIPPED_SETS_DIR = Path(__file__).resolve().parents[3] / "testcases"
SIZE_BY_FILE = {
    "four-clusters-120-accounts.csv": (4, 3, 120),
    "one-node.csv": (1, 1, 9_000),
    "five-clusters-of-five.csv": (5, 5, 9_000),
}
"""For each file: the numbers of clusters, of nodes per cluster, and of accounts."""


@pytest.mark.process
@pytest.mark.parametrize("name", SIZE_BY_FILE)
@pytest.mark.usefixtures("small_journals")
@pytest.mark.deep
async def test_shipped_sets_match_the_oracle_on_their_bank_size(name: str) -> None:
    clusters, nodes_per_cluster, accounts = SIZE_BY_FILE[name]
    topology = topology_of(clusters, nodes_per_cluster, accounts, balance=10)
    async with private_bank(topology, report=lambda _: None) as bank:
        runner = SetRunner(topology, bank.secret, deadline_s=1.5)
        for test_set in parse((SHIPPED_SETS_DIR / name).read_bytes()):
            report = await runner.run(test_set)
            oracle = Oracle(clusters, nodes_per_cluster, accounts)
            assert differences(report, test_set, oracle) == [], f"set {test_set.number}"


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_node_recovery_does_not_commit_a_transfer_that_had_no_majority() -> None:
    """The deadline passes while the coordinator still waits for the other cluster's vote."""
    (test_set,) = parse(b'Set Number,Transactions,Live Nodes\n1,"(1, 11, 1)","[n1]"\n,R(n2),\n')
    topology = topology_of(clusters=2, nodes=1, accounts=20, balance=10)
    async with private_bank(topology, report=lambda _: None) as bank:
        report = await SetRunner(topology, bank.secret, deadline_s=0.1).run(test_set)
    assert report.balances == {"1": {"1": 10}, "11": {"2": 10}}  # by account, then by node
