"""Runs the course's test sets on real node processes, including their cross-cluster transfers.

The results must match those of the oracle, a model that predicts them from the course's rules.
"""

import json

import msgspec
import pytest

from consensus.course.testset.agreement import differences
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import parse
from consensus.course.testset.report import SetReport
from tests.course.testset.test_command import COURSE_SETS_FILE, run_testset_command


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
def test_results_of_the_course_sets_match_the_oracle(capfd: pytest.CaptureFixture[str]) -> None:
    """This also checks that ``testset --json`` writes nothing but the JSON document to stdout."""
    default_size = BankSize(3, 3)
    all_sets = parse(COURSE_SETS_FILE.read_bytes())
    sets = [test_set for test_set in all_sets if bank_for(test_set, default_size)[0] == default_size]
    set_numbers = ",".join(str(test_set.number) for test_set in sets)
    stdout = run_testset_command(
        capfd, str(COURSE_SETS_FILE), "--sets", set_numbers, "--deadline", "1.5", "--json"
    )
    reports = json.loads(stdout)["sets"]
    assert [report["set"] for report in reports] == list(range(1, 11))
    for test_set, report in zip(sets, reports, strict=True):
        assert differences(msgspec.convert(report, SetReport), test_set) == [], f"set {test_set.number}"
    first_report, _, third_report, _, fifth_report, *_ = reports
    assert [row["outcome"] for row in first_report["commands"]] == ["committed"] * 3 + ["ok"] * 2
    assert first_report["balances"]["1811"] == {"1": 14, "2": 14, "3": 14}  # account 1811, by node
    assert first_report["performance"]["latency_ms"]["p99"] > 0
    # In the third set the leader of cluster 3 fails, so that cluster must report a new view (leader term).
    assert sum(view["cluster"] == 3 for view in third_report["views"]) >= 1
    assert {row["outcome"] for row in fifth_report["commands"] if row["kind"] == "transfer"} == {"committed"}
