"""``manage.py report`` refuses what it cannot run before a bank starts."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from consensus.cli import report_command
from consensus.course.report import runner

SETS = "Set Number,Transactions,Live Nodes\n1,(21),[n1]\n"


@pytest.fixture(autouse=True)
def no_bank(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*args: Any) -> None:
        raise AssertionError("a bank would start")

    monkeypatch.setattr(runner, "start_temporary_bank", refuse)


@pytest.mark.parametrize(
    ("content", "options", "said"),
    [
        (SETS + "2,(1;2;x),[n1]\n", {}, "line 3, column 8"),
        ("", {}, "the file is empty"),
        ("Set Number,Transactions,Live Nodes\n", {}, "holds no set"),
        (None, {}, "No such file"),
        (SETS, {"cases": "16"}, "--cases: expects numbers from 1 to 15"),
        (SETS, {"accounts": 0}, "accounts"),
        (SETS, {"output": Path("/nowhere/report.html")}, "--output: there is no folder /nowhere"),
    ],
)
def test_what_cannot_run_is_said_before_a_bank_starts(
    content: str | None,
    options: dict[str, Any],
    said: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    path = tmp_path / "sets.csv"
    if content is not None:
        path.write_text(content, encoding="utf-8")
    given = {"file": path, "output": None, "cases": "", "accounts": 9_000, "json": False, "progress": False}
    assert report_command.main({**given, **options}) == 2
    assert said in capsys.readouterr().err
