"""The guides in the core's ``__init__.py`` files name functions and files that exist."""

import ast
import re
from pathlib import Path

import pytest

from consensus import core

CORE = Path(core.__file__).parent
ROOT = CORE.parents[1]
GUIDES = ("paxos", "twophase", "migration", "replica")


def methods_in(*files: Path) -> list[str]:
    """Every ``Class.method`` of the files, from top to bottom."""
    return [
        f"{cls.name}.{method.name}"
        for file in files
        for cls in ast.parse(file.read_text(encoding="utf-8")).body
        if isinstance(cls, ast.ClassDef)
        for method in cls.body
        if isinstance(method, ast.FunctionDef)
    ]


def guide_of(package: str) -> str:
    return (CORE / package / "__init__.py").read_text(encoding="utf-8")


def methods_named(package: str) -> list[str]:
    return re.findall(r"\b[A-Z]\w+\.[a-z_]+\b", guide_of(package))


@pytest.mark.parametrize("package", GUIDES)
def test_a_guide_names_methods_that_exist(package: str) -> None:
    named = methods_named(package)
    assert len(named) > 5
    assert set(named) - set(methods_in(*CORE.rglob("*.py"))) == set()


@pytest.mark.parametrize("package", ["", *GUIDES])
def test_a_guide_names_files_that_exist(package: str) -> None:
    named = re.findall(r"[\w/-]+\.(?:py|md)\b", guide_of(package))
    assert named
    assert [n for n in named if not any((base / n).exists() for base in (CORE / package, CORE, ROOT))] == []


def test_paxos_is_read_from_top_to_bottom_in_two_files() -> None:
    in_order = methods_in(CORE / "paxos" / "paxos.py")
    assert set(methods_named("paxos")) <= {*in_order, *methods_in(CORE / "paxos" / "acceptor.py")}
    steps = re.findall(r"^    (Paxos\.\w+)", guide_of("paxos"), re.MULTILINE)
    assert len(steps) > 15 and steps == sorted(steps, key=in_order.index)
