"""Banks of other sizes, on real workers: the shipped set of each against the oracle."""

from __future__ import annotations

from pathlib import Path

import pytest

from consensus.course.testset.agreement import differences
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import parse
from consensus.course.testset.runner import SetRunner
from consensus.supervisor.temporary_bank import private_bank, topology_of

FOLDER = Path(__file__).resolve().parents[3] / "testcases"
SIZES = {
    "four-clusters-120-accounts.csv": (4, 3, 120),
    "one-node.csv": (1, 1, 9_000),
    "five-clusters-of-five.csv": (5, 5, 9_000),
}


@pytest.mark.process
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.deep] * ("five" in name)) for name in SIZES]
)
@pytest.mark.usefixtures("small_journals")
async def test_the_set_of_a_size(name: str) -> None:
    clusters, size, accounts = SIZES[name]
    topology = topology_of(clusters, size, accounts, 10)
    async with private_bank(topology, report=lambda _: None) as bank:
        runner = SetRunner(topology, bank.secret, deadline_s=1.5)
        for test_set in parse((FOLDER / name).read_bytes()):
            report = await runner.run(test_set)
            oracle = Oracle(clusters, size, accounts)
            assert differences(report, test_set, oracle) == [], f"set {test_set.number}"


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_a_recovery_does_not_commit_a_transfer_that_had_no_majority() -> None:
    """The deadline passes while the coordinator still waits for the other cluster's vote."""
    (test_set,) = parse(b'Set Number,Transactions,Live Nodes\n1,"(1, 11, 1)","[n1]"\n,R(n2),\n')
    topology = topology_of(2, 1, 20, 10)
    async with private_bank(topology, report=lambda _: None) as bank:
        report = await SetRunner(topology, bank.secret, deadline_s=0.1).run(test_set)
    assert report.balances == {"1": {"1": 10}, "11": {"2": 10}}
