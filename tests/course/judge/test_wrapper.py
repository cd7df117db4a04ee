"""The manual's examples: a first bank, and a wrapper that lets the judge test this project's own bank."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
HOWTO_TEXT = (ROOT / "docs" / "howto" / "judge.md").read_text(encoding="utf-8")
REFERENCE_TEXT = (ROOT / "docs" / "reference" / "judge.md").read_text(encoding="utf-8")
BANK_SOURCE, WRAPPER_SOURCE = re.findall(r"(?ms)^```python\n(.*?)^```$", HOWTO_TEXT + REFERENCE_TEXT)


def test_wrapper_has_at_most_60_nonblank_lines() -> None:
    assert len([line for line in WRAPPER_SOURCE.splitlines() if line.strip()]) <= 60


@pytest.mark.process
def test_this_projects_bank_gets_full_marks(tmp_path: Path) -> None:
    program = tmp_path / "our_bank.py"
    program.write_text(WRAPPER_SOURCE, encoding="utf-8")
    bank_command = shlex.join([sys.executable, str(program)])
    judge_command = [sys.executable, "manage.py", "judge", bank_command, "--json"]
    judge_run = subprocess.run(
        [*judge_command, "--sets", "3,7,106", "--seed", "1", "--require", "pids,prints"],
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PAXOS_BANK_DATA": str(tmp_path / "var")},
        capture_output=True,
        text=True,
        check=False,
    )
    report = json.loads(judge_run.stdout)
    assert [lost_mark for set_result in report["sets"] for lost_mark in set_result["lost"]] == []
    assert (judge_run.returncode, report["marks"], report["remarks"]) == (0, report["of"], [])
    assert "is killed" in report["sets"][2]["title"]


@pytest.mark.process
@pytest.mark.deep
def test_the_guides_bank_loses_the_mark_that_the_guide_shows(tmp_path: Path) -> None:
    (tmp_path / "bank.py").write_text(BANK_SOURCE, encoding="utf-8")
    shutil.copy(ROOT / "consensus" / "course" / "judge" / "wrappers" / "wrapper.py", tmp_path)
    command = [sys.executable, str(ROOT / "manage.py"), "judge", "python3 wrapper.py", "--sets", "1,2"]
    environment = {**os.environ, "PAXOS_BANK_DATA": str(tmp_path / "var")}
    judged = subprocess.run(
        command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
    )
    (shown,) = re.findall(r"(?m)^set 2, .*", HOWTO_TEXT)
    assert (judged.returncode, "Set 1: 5 of 5" in judged.stdout, shown in judged.stdout) == (1, True, True)
