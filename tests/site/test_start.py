"""What stops the site's commands from starting is said in one line."""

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
def file(tmp_path: Path) -> Path:
    """Neither a folder nor a topology."""
    path = tmp_path / "file"
    path.write_text("nonsense", encoding="utf-8")
    return path


def test_a_wrong_setting_is_one_line(file: Path) -> None:
    environment = {**os.environ, "PAXOS_BANK_DATA": f"{file}/bank"}
    command = [sys.executable, *COMMAND]
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert done.stderr.startswith(
        f"spectacular: data folder {file}/bank cannot be used: a part of the path is a file; "
    )
    assert done.stderr.count("\n") == 1, done.stderr


def test_a_wrong_topology_is_one_line(
    file: Path, small_topology: None, settings: Any, capsys: pytest.CaptureFixture[str]
) -> None:
    """It is read when a command needs it, so this needs no new process."""
    with mock.patch.dict(os.environ, PAXOS_BANK_TOPOLOGY=str(file)):
        settings.BANK_TOPOLOGY = runpy.run_path(base.__file__)["BANK_TOPOLOGY"]
        with pytest.raises(SystemExit) as ended:
            program.execute(COMMAND)
    said = capsys.readouterr().err
    assert ended.value.code == 2
    assert said.startswith(f"spectacular: topology {file}: ")
    assert said.count("\n") == 1, said
