"""``manage.py report`` rejects invalid files and options before it starts a bank."""

from pathlib import Path
from typing import Any

import pytest

from consensus.cli import report as report_command
from consensus.course.report import runner

VALID_CSV = "Set Number,Transactions,Live Nodes\n1,(21),[n1]\n"


@pytest.fixture(autouse=True)
def forbid_starting_a_bank(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_on_start(*args: Any) -> None:
        raise AssertionError("a bank would start")

    monkeypatch.setattr(runner, "start_temporary_bank", fail_on_start)


@pytest.mark.parametrize(
    ("content", "options", "expected_error"),
    [
        (VALID_CSV + "2,(1;2;x),[n1]\n", {}, "line 3, column 8"),
        ("", {}, "the file is empty"),
        ("Set Number,Transactions,Live Nodes\n", {}, "holds no set"),
        (None, {}, "No such file"),
        (VALID_CSV, {"cases": "16"}, "--cases: expects numbers from 1 to 15"),
        (VALID_CSV, {"accounts": 0}, "accounts"),
        (VALID_CSV, {"output": Path("/nowhere/report.html")}, "--output: there is no folder /nowhere"),
    ],
)
def test_invalid_input_is_reported_before_a_bank_starts(
    content: str | None,
    options: dict[str, Any],
    expected_error: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    path = tmp_path / "sets.csv"
    if content is not None:
        path.write_text(content, encoding="utf-8")
    default_options = {
        "file": path,
        "output": None,
        "cases": "",
        "accounts": 9_000,
        "json": False,
        "progress": False,
    }
    assert report_command.main({**default_options, **options}) == 2
    assert expected_error in capsys.readouterr().err
