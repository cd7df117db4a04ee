"""The shipped sets, transfers across clusters and all, on real workers, against the oracle."""

from __future__ import annotations

from pathlib import Path

import pytest

from consensus.course.testset.agreement import differences
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import TestSet, parse
from consensus.course.testset.runner import SetRunner
from consensus.supervisor.temporary_bank import private_bank, topology_of

FILE = Path(__file__).resolve().parents[3] / "testcases" / "course-testcases.csv"


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_every_set_comes_to_what_the_oracle_says() -> None:
    size = BankSize(3, 3)
    sets: dict[int, TestSet] = {
        each.number: each for each in parse(FILE.read_bytes()) if bank_for(each, size)[0] == size
    }
    assert set(sets) == set(range(1, 11))
    topology = topology_of(3, 3, 9_000, 10)
    async with private_bank(topology, report=lambda _: None) as bank:
        runner = SetRunner(topology, bank.secret, deadline_s=1.5)
        for number, test_set in sets.items():
            report = await runner.run(test_set)
            assert differences(report, test_set) == [], f"set {number}"
            if number == 3:  # it fails the leader of cluster 3, so another node must have taken over there
                assert sum(view["cluster"] == 3 for view in report.views) >= 1
