"""Recordings, histories and fault schedules still load after a Windows editor or shell has re-saved them."""

import gzip
import io
import json
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest

from consensus.cli import check_history as check_history_command
from consensus.simulation import schedule
from consensus.simulation.schedule import Fault, ScheduleError
from consensus.trace.checking import validate_recording
from consensus.verification.checker.history import write
from tests.verification.checker.histories import random_correct_history

TRACES = Path(__file__).parent / "data" / "traces"
ENCODERS: dict[str, Callable[[str], bytes]] = {
    "byte-order mark": lambda text: text.encode("utf-8-sig"),
    "utf-16 of PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "windows": lambda text: text.replace("\n", "\r\n").encode() + b"\r\n\r\n",
}


@pytest.mark.parametrize("file_format", ENCODERS)
def test_resaved_recording_validates_the_same(file_format: str) -> None:
    text = (TRACES / "failover.ndjson").read_text("utf-8")
    expected = list(validate_recording(io.BytesIO(text.encode())))
    data = ENCODERS[file_format](text)
    assert len(expected) > 10
    assert list(validate_recording(io.BytesIO(data))) == expected
    assert list(validate_recording(io.BytesIO(gzip.compress(data)))) == expected


@pytest.mark.parametrize("file_format", [*ENCODERS, "gzip"])
def test_resaved_history_gets_the_same_verdict(
    file_format: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def check_history() -> Any:
        status = check_history_command.main({"file": path, "json": True})
        output = capsys.readouterr()
        assert status == 0, output.err
        return json.loads(output.out)

    path = tmp_path / "history.ndjson"
    write(path, random_correct_history(Random(1), 30, 5))
    expected, text = check_history(), path.read_text("utf-8")
    path.write_bytes(ENCODERS[file_format](text) if file_format in ENCODERS else gzip.compress(text.encode()))
    assert check_history() == expected


@pytest.mark.parametrize("file_format", ENCODERS)
def test_resaved_schedule_has_the_same_faults(file_format: str, tmp_path: Path) -> None:
    path = tmp_path / "found.json"
    faults = [Fault(5, "crash", 2), Fault(9, "cut", 1, 3, 100)]
    path.write_bytes(ENCODERS[file_format](json.dumps(schedule.to_plain(faults), indent=1)))
    assert schedule.load(path).schedule == faults


def test_excel_workbook_is_refused_as_a_schedule(tmp_path: Path) -> None:
    path = tmp_path / "found.json"
    # The first bytes of an .xls file.
    path.write_bytes(b"\xd0\xcf\x11\xe0\xa1")
    with pytest.raises(ScheduleError, match=r"found\.json is an old Excel workbook"):
        schedule.load(path)
