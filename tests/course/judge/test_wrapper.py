"""The program in docs/howto/judge.md, through which the judge asks a bank of this project."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.supervisor.small_journals import WITH_SMALL_JOURNALS

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs" / "howto" / "judge.md").read_text(encoding="utf-8")
(WRAPPER,) = re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)


def test_it_is_short() -> None:
    assert len([line for line in WRAPPER.splitlines() if line.strip()]) <= 60


@pytest.mark.process
def test_the_bank_has_full_marks(tmp_path: Path) -> None:
    program = tmp_path / "our_bank.py"
    program.write_text(WRAPPER, encoding="utf-8")
    bank = shlex.join([sys.executable, *WITH_SMALL_JOURNALS, str(program)])
    command = [sys.executable, "manage.py", "judge", bank, "--json"]
    done = subprocess.run(
        [*command, "--sets", "3,7,106", "--seed", "1"],
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PAXOS_BANK_DATA": str(tmp_path / "var")},
        capture_output=True,
        text=True,
        check=False,
    )
    document = json.loads(done.stdout)
    assert [lost for each in document["sets"] for lost in each["lost"]] == []
    assert (done.returncode, document["marks"], document["remarks"]) == (0, document["of"], [])
