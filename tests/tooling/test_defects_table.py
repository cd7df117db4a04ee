"""The table of defects in tests/defects.md is complete, and everything that it names exists.

Each row has a defect's number, its description, its tests and its mutations. A *mutation* is a function that
removes a rule that prevents the defect, so that a test can check that the defect is then detected.
"""

import ast
import re
from functools import cache
from pathlib import Path

import pytest

TESTS_DIR = Path(__file__).parents[1]
PAGE_TEXT = (TESTS_DIR / "defects.md").read_text(encoding="utf-8")
ROWS = {
    int(number): (re.findall(r"`([^`]+)`", tests), re.findall(r"`([^`]+)`", mutations))
    for number, tests, mutations in re.findall(
        r"^\| (\d+) \| [^|]+ \| ([^|]*) \| ([^|]*) \|$", PAGE_TEXT, re.MULTILINE
    )
}
"""(tests, mutations) by defect number. Each test or mutation is written as ``path::function``."""
DEFECT_COUNT = 72

SITE_MUTATIONS_PREFIX = "consensus.sandbox.boards."
"""Mutations that the site also offers are defined in this package, and the tests import them."""


@cache
def function_docstrings(path: str) -> dict[str, str]:
    """Docstrings by name, for the functions that a file defines or imports from the site's mutations."""
    tree = ast.parse((TESTS_DIR / path).read_text(encoding="utf-8"))
    docstring_by_name = {
        node.name: ast.get_docstring(node) or ""
        for node in tree.body
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    }
    for node in tree.body:
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(SITE_MUTATIONS_PREFIX):
            imported_docstrings = function_docstrings(f"../{node.module.replace('.', '/')}.py")
            docstring_by_name |= {
                alias.name: imported_docstrings[alias.name]
                for alias in node.names
                if alias.name in imported_docstrings
            }
    return docstring_by_name


@cache
def names_used_by_tests() -> set[str]:
    """All names that the tests with mutations refer to. Defining a function does not count."""
    used_names: set[str] = set()
    folders = ("simulation", "mutations", "core/twophase", "virtual")
    for path in (path for folder in folders for path in TESTS_DIR.glob(f"{folder}/*.py")):
        tree = ast.parse(path.read_text(encoding="utf-8"))
        for node in ast.walk(tree):
            if isinstance(node, ast.Attribute):
                used_names.add(node.attr)
            elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
                used_names.add(node.id)
    return used_names


def test_every_defect_number_appears_once() -> None:
    assert list(ROWS) == list(range(1, DEFECT_COUNT + 1))
    assert len(re.findall(r"^\| \d+ \|", PAGE_TEXT, re.MULTILINE)) == DEFECT_COUNT


@pytest.mark.parametrize("number", ROWS)
def test_tests_and_mutations_of_a_row_exist(number: int) -> None:
    tests, mutations = ROWS[number]
    assert tests
    for reference in tests:
        path, _, name = reference.partition("::")
        assert name.startswith("test_") and name in function_docstrings(path), reference
    for reference in mutations:
        path, _, name = reference.partition("::")
        assert name in function_docstrings(path), reference
        assert name in names_used_by_tests(), f"no test uses the mutation {name}"


def test_numbered_mutation_is_listed_in_the_rows_of_its_defects() -> None:
    for path in ("mutations/cluster.py", "mutations/two_phase.py", "mutations/migration.py"):
        for name, docstring in function_docstrings(path).items():
            # A docstring may begin with defect numbers, as in "3, 7: ...".
            prefix_match = re.match(r"([\d, ]+):", docstring)
            for number in re.findall(r"\d+", prefix_match[1]) if prefix_match else []:
                assert f"{path}::{name}" in ROWS[int(number)][1], (name, number)
