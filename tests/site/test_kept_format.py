"""The site can still read the files in which an earlier release stored runs of test sets."""

import shutil
from pathlib import Path
from typing import Any

from bankweb.testsets import stored_runs

FORMAT_1_FILE = Path(__file__).parents[1] / "data" / "testsets" / "format-1.run"
"""Two test sets for three clusters of three nodes. Only the first set was run, and it has a prediction."""


def test_run_stored_in_format_1_is_read_completely(tmp_path: Path, settings: Any) -> None:
    settings.BANK_DATA = tmp_path
    (tmp_path / "testsets").mkdir()
    shutil.copy(FORMAT_1_FILE, tmp_path / "testsets" / "7.run")
    ((run, sets, finished_sets),) = stored_runs.read_all()
    assert (run.number, run.name, run.sizes.clusters, run.on_show) == (7, "kept.csv", 3, False)
    assert [[command.text for command in test_set.commands] for test_set in sets] == [
        ["(11, 12, 3)", "F(n2)", "(12, 4011, 20)", "(12)"],
        ["(1, 2, 1)"],
    ]
    (finished_set,) = finished_sets
    assert finished_set.report is not None and finished_set.guess is not None
    assert [(row.outcome, row.balance) for row in finished_set.report.commands] == [
        ("committed", None), ("ok", None), ("aborted", None), ("ok", 13),
    ]  # fmt: skip
    # Balances by account, then by node.
    assert finished_set.report.balances == {
        "11": {"1": 7, "2": 7, "3": 7}, "12": {"1": 13, "2": 13, "3": 13},
        "4011": {"4": 10, "5": 10, "6": 10},
    }  # fmt: skip
    assert finished_set.guess.balances == {(11, 1): "7"}  # the prediction for account 11 on node 1
