"""The examples of docs/howto/extend.md work as they are written, in a copy of the project."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from importlib.util import cache_from_source
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TEXT = (ROOT / "docs" / "howto" / "extend.md").read_text(encoding="utf-8")
EXAMPLES = {
    title: re.findall(r"^```(\w+)\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    for title, section in re.findall(r"^## (Add a .+?)\n(.*?)(?=^## |\Z)", TEXT, re.MULTILINE | re.DOTALL)
}
QUICK_START = "--no-migrations --assert=plain -p no:xdist -p no:anyio -p no:hypothesispytest"
"""Options that spare pytest the work that the tests in the examples do not need."""


def test_each_example_has_a_patch_and_a_command():
    assert list(EXAMPLES) == ["Add a workload", "Add a fault", "Add a page"]
    assert all([kind for kind, _ in blocks] == ["diff", "sh"] for blocks in EXAMPLES.values())


def copy_project(target):
    """Copy the sources with their bytecode: to compile them takes longer than an example."""
    names = subprocess.run(
        ["git", "ls-files", "-co", "--exclude-standard"], cwd=ROOT, capture_output=True, text=True, check=True
    )
    for name in names.stdout.splitlines():
        source, place = ROOT / name, target / name
        if not source.is_file() or name.startswith(("docs", "tests/data")) or source.match("test_*.py"):
            continue
        place.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, place)
        if source.suffix == ".py" and os.path.exists(cache_from_source(str(source))):
            (place.parent / "__pycache__").mkdir(exist_ok=True)
            shutil.copy(cache_from_source(str(source)), place.parent / "__pycache__")


@pytest.mark.process
def test_the_examples_work(tmp_path, monkeypatch):
    # Importing the site sets this variable, with which pytest would load the settings too early.
    monkeypatch.delenv("DJANGO_SETTINGS_MODULE", raising=False)
    monkeypatch.setenv("PYTEST_ADDOPTS", QUICK_START)
    copy_project(tmp_path)
    for title, ((_, patch), (_, command)) in EXAMPLES.items():
        applied = subprocess.run(
            ["git", "apply", "-"], cwd=tmp_path, input=patch, capture_output=True, text=True, check=False
        )
        assert applied.returncode == 0, f"{title}: {applied.stderr}"
        shell = command.replace(".venv/bin/python", sys.executable)
        done = subprocess.run(shell, shell=True, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{title}: {done.stdout}{done.stderr}"
