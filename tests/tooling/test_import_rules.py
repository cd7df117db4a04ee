"""The import contracts in pyproject.toml catch what ARCHITECTURE forbids: each is broken once, in a copy."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def lint(folder: Path) -> subprocess.CompletedProcess[str]:
    tool = Path(sys.executable).with_name("lint-imports")
    return subprocess.run(
        [str(tool), "--no-cache", "--config", "pyproject.toml"],
        cwd=folder, env={**os.environ, "COLUMNS": "1000"}, capture_output=True, text=True, check=False,
    )  # fmt: skip


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    shutil.copytree(ROOT / "consensus", tmp_path / "consensus", ignore=shutil.ignore_patterns("__pycache__"))
    return tmp_path


@pytest.mark.long
def test_the_project_keeps_its_rules() -> None:
    result = lint(ROOT)
    assert result.returncode == 0, result.stdout


BREAKS = (
    ("protocol/types.py", "import consensus.supervisor", "Imports run downward"),
    ("protocol/codec.py", "import consensus.core.paxos", "Imports run downward"),
    (
        "protocol/types.py",
        "import consensus.protocol.topology",
        "Inside the protocol, imports run downward",
    ),
    ("core/bank/state.py", "import consensus.core.paxos", "Inside the core, imports run downward"),
    ("simulation/__init__.py", "import consensus.node", "Imports run downward"),
    ("storage/__init__.py", "import consensus.core.replica", "Storage knows"),
    (
        "verification/checker/__init__.py",
        "import consensus.protocol.types",
        "The checker knows histories only",
    ),
    ("client/__init__.py", "import consensus.storage", "Imports run downward"),
    ("core/replica/__init__.py", "import time", "The core does no input or output"),
    ("core/paxos/__init__.py", "import asyncio", "The core does no input or output"),
    ("redistribution/partitioner/__init__.py", "import consensus.trace", "The partitioner stands alone"),
    ("supervisor/__init__.py", "import django", "consensus never imports Django"),
)
"""Module, line and contract that the line breaks."""


@pytest.mark.long
def test_each_broken_rule_is_found(copy: Path) -> None:
    for module, line, _contract in BREAKS:
        with (copy / "consensus" / module).open("a", encoding="utf-8") as file:
            file.write(f"\n{line}\n")
    result = lint(copy)
    assert result.returncode == 1
    details = result.stdout.partition("Broken contracts")[2]
    for module, line, contract in BREAKS:
        importer = "consensus." + module.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        imported = line.removeprefix("import ")
        found = re.search(
            rf"^{contract}[^\n]*\n-+\n(.*?)(?=^[^\n]*\n---|\Z)", details, re.DOTALL | re.MULTILINE
        )
        assert found and f"{importer} -> {imported} (" in found[1], (module, line, result.stdout)


@pytest.mark.long
def test_a_circle_is_found(copy: Path) -> None:
    """Alone: larger circles hide smaller ones."""
    with (copy / "consensus" / "core" / "replica" / "parts.py").open("a", encoding="utf-8") as file:
        file.write("\nimport consensus.core.replica.replica\n")
    result = lint(copy)
    assert result.returncode == 1
    assert "No module imports itself in a circle BROKEN" in result.stdout
