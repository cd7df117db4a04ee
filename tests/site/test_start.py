"""A management command that cannot start prints the reason in one line."""

from __future__ import annotations

import os
import runpy
import subprocess
import sys
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from bankweb import program
from bankweb.settings import base

ROOT = Path(__file__).parents[2]
COMMAND = ["manage.py", "spectacular", "--file", os.devnull]


@pytest.fixture
def junk_file(tmp_path: Path) -> Path:
    """A file that is valid neither as a data folder nor as a topology."""
    path = tmp_path / "file"
    path.write_text("nonsense", encoding="utf-8")
    return path


def test_unusable_data_folder_is_reported_in_one_line(junk_file: Path) -> None:
    environment = {**os.environ, "PAXOS_BANK_DATA": f"{junk_file}/bank"}
    command = [sys.executable, *COMMAND]
    result = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 2
    assert result.stderr.startswith(
        f"spectacular: data folder {junk_file}/bank cannot be used: a part of the path is a file; "
    )
    assert result.stderr.count("\n") == 1, result.stderr


def test_invalid_topology_is_reported_in_one_line(
    junk_file: Path, small_topology: None, settings: Any, capsys: pytest.CaptureFixture[str]
) -> None:
    """The topology is read only when a command needs it, so this test needs no subprocess."""
    with mock.patch.dict(os.environ, PAXOS_BANK_TOPOLOGY=str(junk_file)):
        settings.BANK_TOPOLOGY = runpy.run_path(base.__file__)["BANK_TOPOLOGY"]
        with pytest.raises(SystemExit) as exit_info:
            program.execute(COMMAND)
    stderr = capsys.readouterr().err
    assert exit_info.value.code == 2
    assert stderr.startswith(f"spectacular: topology {junk_file}: ")
    assert stderr.count("\n") == 1, stderr
