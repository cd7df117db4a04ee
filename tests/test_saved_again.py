"""Files of the bank that editors and shells of Windows have saved again hold the same as before."""

from __future__ import annotations

import argparse
import gzip
import io
import json
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest

from consensus.cli import check_history_command
from consensus.simulation import schedule
from consensus.simulation.schedule import Fault, ScheduleError
from consensus.trace.checking import validate_recording
from consensus.verification.checker.history import write
from tests.verification.checker.histories import serial

TRACES = Path(__file__).parent / "data" / "traces"
SAVED: dict[str, Callable[[str], bytes]] = {
    "byte-order mark": lambda text: text.encode("utf-8-sig"),
    "utf-16 of PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "windows": lambda text: text.replace("\n", "\r\n").encode() + b"\r\n\r\n",
}


@pytest.mark.parametrize("form", SAVED)
def test_recordings(form: str) -> None:
    text = (TRACES / "failover.ndjson").read_text("utf-8")
    expected = list(validate_recording(io.BytesIO(text.encode())))
    data = SAVED[form](text)
    assert len(expected) > 10
    assert list(validate_recording(io.BytesIO(data))) == expected
    assert list(validate_recording(io.BytesIO(gzip.compress(data)))) == expected


@pytest.mark.parametrize("form", [*SAVED, "gzip"])
def test_histories(form: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def verdict() -> Any:
        status = check_history_command.main(argparse.Namespace(file=path, json=True))
        said = capsys.readouterr()
        assert status == 0, said.err
        return json.loads(said.out)

    path = tmp_path / "history.ndjson"
    write(path, serial(Random(1), 30, 5))
    expected, text = verdict(), path.read_text("utf-8")
    path.write_bytes(SAVED[form](text) if form in SAVED else gzip.compress(text.encode()))
    assert verdict() == expected


@pytest.mark.parametrize("form", SAVED)
def test_schedules(form: str, tmp_path: Path) -> None:
    path = tmp_path / "found.json"
    faults = [Fault(5, "crash", 2), Fault(9, "cut", 1, 3, 100)]
    path.write_bytes(SAVED[form](json.dumps(schedule.to_plain(faults), indent=1)))
    assert schedule.load(path).schedule == faults


def test_a_schedule_that_is_a_workbook_is_refused_in_a_line(tmp_path: Path) -> None:
    path = tmp_path / "found.json"
    path.write_bytes(b"\xd0\xcf\x11\xe0\xa1")
    with pytest.raises(ScheduleError, match=r"found\.json is an old Excel workbook"):
        schedule.load(path)
