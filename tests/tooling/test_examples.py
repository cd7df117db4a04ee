"""The examples of docs/howto/extend.md work as they are written, in a copy of the project."""

import os
import re
import shutil
import subprocess
import sys
from importlib.util import cache_from_source
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PAGE_TEXT = (ROOT / "docs" / "howto" / "extend.md").read_text(encoding="utf-8")
EXAMPLES = {
    title: re.findall(r"^```(\w+)\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    for title, section in re.findall(r"^## (.+?)\n(.*?)(?=^## |\Z)", PAGE_TEXT, re.MULTILINE | re.DOTALL)
}
"""The code blocks of each example, as (language, code), by the example's heading."""
FAST_PYTEST_OPTIONS = "--no-migrations --assert=plain -p no:xdist -p no:anyio -p no:hypothesispytest"
"""Options that make pytest start faster, by turning off features that the examples' tests do not need."""


def test_each_example_has_a_patch_and_a_command():
    assert list(EXAMPLES) == [
        "Add a workload",
        "Add a fault of a link",
        "Add a fault of a node",
        "Add a page",
        "Try Flexible Paxos",
    ]
    for blocks in EXAMPLES.values():
        assert [language for language, _ in blocks] in (["diff", "sh"], ["diff", "sh"] * 2)


def copy_project(target):
    """Copy the sources with their bytecode, because compiling them takes longer than running an example."""
    git_listing = subprocess.run(
        ["git", "ls-files", "-co", "--exclude-standard"], cwd=ROOT, capture_output=True, text=True, check=True
    )
    for name in git_listing.stdout.splitlines():
        source, destination = ROOT / name, target / name
        if not source.is_file() or name.startswith(("docs", "tests/data")) or source.match("test_*.py"):
            continue
        destination.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, destination)
        if source.suffix == ".py" and os.path.exists(cache_from_source(str(source))):
            (destination.parent / "__pycache__").mkdir(exist_ok=True)
            shutil.copy(cache_from_source(str(source)), destination.parent / "__pycache__")


@pytest.mark.process
@pytest.mark.deep
def test_the_examples_work(tmp_path, monkeypatch):
    # Importing the site sets this variable. It would make the examples' pytest load the settings too early.
    monkeypatch.delenv("DJANGO_SETTINGS_MODULE", raising=False)
    monkeypatch.setenv("PYTEST_ADDOPTS", FAST_PYTEST_OPTIONS)
    copy_project(tmp_path)
    blocks = [(title, code) for title, its_blocks in EXAMPLES.items() for _, code in its_blocks]
    for (title, patch), (_, command) in zip(blocks[::2], blocks[1::2], strict=True):
        apply_result = subprocess.run(
            ["git", "apply", "-"], cwd=tmp_path, input=patch, capture_output=True, text=True, check=False
        )
        assert apply_result.returncode == 0, f"{title}: {apply_result.stderr}"
        shell_command = command.replace("paxos-bank ", "python manage.py ")
        shell_command = shell_command.replace("python ", f"{sys.executable} ")
        command_result = subprocess.run(
            shell_command, shell=True, cwd=tmp_path, capture_output=True, text=True, check=False
        )
        assert command_result.returncode == 0, f"{title}: {command_result.stdout}{command_result.stderr}"
