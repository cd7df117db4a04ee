"""A management command that cannot start prints the reason in one line."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture
def junk_file(tmp_path: Path) -> Path:
    """A file that is valid neither as a data folder nor as a topology."""
    path = tmp_path / "file"
    path.write_text("nonsense", encoding="utf-8")
    return path


@pytest.mark.long
@pytest.mark.parametrize(
    ("variable", "value", "expected_error"),
    [
        (
            "PAXOS_BANK_DATA",
            "{file}/bank",
            "runsite: data folder {file}/bank cannot be used: a part of the path is a file; ",
        ),
        ("PAXOS_BANK_TOPOLOGY", "{file}", "runsite: topology {file}: "),
    ],
)
def test_invalid_setting_is_reported_in_one_line(
    tmp_path: Path, junk_file: Path, variable: str, value: str, expected_error: str
) -> None:
    environment = {
        **os.environ,
        "DJANGO_SETTINGS_MODULE": "bankweb.settings.local",
        "PAXOS_BANK_DATA": str(tmp_path / "data"),
        variable: value.format(file=junk_file),
    }
    command = [sys.executable, "manage.py", "runsite"]
    result = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 2
    assert result.stderr.startswith(expected_error.format(file=junk_file))
    assert result.stderr.count("\n") == 1, result.stderr
