"""The shipped sets, transfers across clusters and all, on real workers, against the oracle."""

from __future__ import annotations

import json

import msgspec
import pytest

from consensus.course.testset.agreement import differences
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import parse
from consensus.course.testset.report import SetReport
from tests.course.testset.test_command import FILE, printed


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
def test_every_set_comes_to_what_the_oracle_says(capfd: pytest.CaptureFixture[str]) -> None:
    """The sets run through ``testset --json``, whose document is all that stdout gets."""
    size = BankSize(3, 3)
    sets = [each for each in parse(FILE.read_bytes()) if bank_for(each, size)[0] == size]
    numbers = ",".join(str(each.number) for each in sets)
    documents = json.loads(printed(capfd, str(FILE), "--sets", numbers, "--deadline", "1.5", "--json"))[
        "sets"
    ]
    assert [document["set"] for document in documents] == list(range(1, 11))
    for test_set, document in zip(sets, documents, strict=True):
        assert differences(msgspec.convert(document, SetReport), test_set) == [], f"set {test_set.number}"
    first, _, third, _, fifth, *_ = documents
    assert [row["outcome"] for row in first["commands"]] == ["committed"] * 3 + ["ok"] * 2
    assert first["balances"]["1811"] == {"1": 14, "2": 14, "3": 14}
    assert first["performance"]["latency_ms"]["p99"] > 0
    # The third set fails the leader of cluster 3, so another node must have taken over there.
    assert sum(view["cluster"] == 3 for view in third["views"]) >= 1
    assert {row["outcome"] for row in fifth["commands"] if row["kind"] == "transfer"} == {"committed"}
