"""Runs a test set in the format of the course's first project, on real node processes.

That format names accounts by letters (A is account 1), and ``LF`` makes the leader fail. For such a file,
``manage.py testset`` chooses a bank with one cluster of five nodes.
"""

import json
from pathlib import Path

import pytest

from tests.course.testset.test_command import run_testset_command

CSV = """Set Number,Transactions,Live Nodes
1,"(D, E, 4)","[n1, n2, n3, n4, n5]"
,LF,
,"(E, F, 9)",
"""


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
def test_transfers_commit_after_the_leader_fails(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "first.csv"
    path.write_text(CSV, encoding="utf-8")
    [report] = json.loads(run_testset_command(capfd, str(path), "--json"))["sets"]
    assert report["notes"] == ["runs on 1 cluster of 5, for which its file is written"]
    assert [row["outcome"] for row in report["commands"]] == ["committed", "ok", "committed"]
    failed_node = report["commands"][1]["reason"].removesuffix(" was the leader").removeprefix("n")
    for account, balance_before_failure, final_balance in (("4", 6, 6), ("5", 14, 5), ("6", 10, 19)):
        expected = {str(node): final_balance for node in range(1, 6)} | {failed_node: balance_before_failure}
        assert report["balances"][account] == expected
