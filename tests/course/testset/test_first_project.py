"""A file of the first project, on real workers: the command chooses one cluster of five."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.course.testset.test_command import printed

CSV = """Set Number,Transactions,Live Nodes
1,"(D, E, 4)","[n1, n2, n3, n4, n5]"
,LF,
,"(E, F, 9)",
"""


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
def test_the_leader_fails_and_the_others_go_on(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "first.csv"
    path.write_text(CSV, encoding="utf-8")
    [report] = json.loads(printed(capfd, str(path), "--json"))["sets"]
    assert report["notes"] == ["runs on 1 cluster of 5, for which its file is written"]
    assert [row["outcome"] for row in report["commands"]] == ["committed", "ok", "committed"]
    failed = report["commands"][1]["reason"].removesuffix(" was the leader").removeprefix("n")
    for account, before, after in (("4", 6, 6), ("5", 14, 5), ("6", 10, 19)):
        expected = {str(node): after for node in range(1, 6)} | {failed: before}
        assert report["balances"][account] == expected
