"""The import contracts in pyproject.toml catch the imports that the architecture forbids.

The tests add forbidden imports to a copy of the project, and check that ``lint-imports`` reports them.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def run_import_linter(folder: Path) -> subprocess.CompletedProcess[str]:
    tool = Path(sys.executable).with_name("lint-imports")
    return subprocess.run(
        [str(tool), "--no-cache", "--config", "pyproject.toml"],
        cwd=folder, env={**os.environ, "COLUMNS": "1000"}, capture_output=True, text=True, check=False,
    )  # fmt: skip


@pytest.fixture
def project_copy(tmp_path: Path) -> Path:
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    for package in ("consensus", "bankweb"):
        shutil.copytree(ROOT / package, tmp_path / package, ignore=shutil.ignore_patterns("__pycache__"))
    return tmp_path


@pytest.mark.long
def test_project_satisfies_its_import_contracts() -> None:
    result = run_import_linter(ROOT)
    assert result.returncode == 0, result.stdout


VIOLATIONS = (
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
    ("core/twophase/__init__.py", "import random", "The core does no input or output"),
    ("core/paxos/log.py", "import consensus.core.bank.state", "Paxos knows nothing of the bank"),
    ("redistribution/partitioner/__init__.py", "import consensus.trace", "The partitioner stands alone"),
    ("supervisor/__init__.py", "import django", "consensus never imports Django"),
)
"""Each entry is a module, an import to add to it, and the beginning of the broken contract's name."""


@pytest.mark.long
def test_each_forbidden_import_is_reported(project_copy: Path) -> None:
    for module, import_line, _contract in VIOLATIONS:
        with (project_copy / "consensus" / module).open("a", encoding="utf-8") as file:
            file.write(f"\n{import_line}\n")
    result = run_import_linter(project_copy)
    assert result.returncode == 1
    details = result.stdout.partition("Broken contracts")[2]
    for module, import_line, contract in VIOLATIONS:
        importer = "consensus." + module.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        imported = import_line.removeprefix("import ")
        # The report has a section for each broken contract, under a heading that is underlined with dashes.
        contract_section = re.search(
            rf"^{contract}[^\n]*\n-+\n(.*?)(?=^[^\n]*\n---|\Z)", details, re.DOTALL | re.MULTILINE
        )
        assert contract_section and f"{importer} -> {imported} (" in contract_section[1], (
            module,
            import_line,
            result.stdout,
        )


@pytest.mark.long
def test_import_cycle_is_reported(project_copy: Path) -> None:
    """This is a separate run, because ``VIOLATIONS`` creates larger cycles that would hide this one."""
    with (project_copy / "consensus" / "core" / "replica" / "admission.py").open(
        "a", encoding="utf-8"
    ) as file:
        file.write("\nimport consensus.core.replica.replica\n")
    result = run_import_linter(project_copy)
    assert result.returncode == 1
    assert "No module imports itself in a circle BROKEN" in result.stdout
