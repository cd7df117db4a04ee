"""The systemd units: systemd accepts them, and the commands in them exist."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest
from django.core.management import call_command

from bankweb.program import commands


@pytest.fixture
def units(capsys: pytest.CaptureFixture[str]) -> list[Path]:
    """The unit files, from the folder whose path the ``units`` command prints."""
    with pytest.raises(SystemExit) as exit_info:
        call_command("units")
    assert not exit_info.value.code
    return sorted(Path(capsys.readouterr().out.strip()).glob("*.service"))


def test_units_run_existing_commands(units: list[Path]) -> None:
    commands_per_unit = [
        re.findall(r"^ExecStart=paxos-bank (\w+) ", unit.read_text(), re.MULTILINE) for unit in units
    ]
    assert commands_per_unit == [["node"], ["site"]]
    assert {"node", "site"} <= set(commands())


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze (Debian: systemd)")
def test_systemd_accepts_the_units(units: list[Path], tmp_path: Path) -> None:
    for unit in units:
        # Turn a template unit into an instance, and replace the program with one that is surely installed.
        unit_copy = tmp_path / unit.name.replace("@", "@1")
        unit_copy.write_text(unit.read_text().replace("ExecStart=paxos-bank", "ExecStart=/bin/true"))
        result = subprocess.run(
            ("systemd-analyze", "verify", str(unit_copy)), capture_output=True, text=True, check=False
        )
        assert (result.returncode, result.stderr) == (0, "")
