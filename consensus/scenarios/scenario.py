"""Loads the built-in scenarios from ``files/``."""

from functools import cache
from pathlib import Path
from typing import Final

from consensus.files import read_start
from consensus.scenarios.parser import BYTES_MAX, parse
from consensus.scenarios.steps import FIRST_SCENARIO, Scenario

FOLDER: Final = Path(__file__).parent / "files"
LESSON: Final = Path(__file__).parent / "lesson.yaml"
"""An example file that users can copy to write their own scenario (a *lesson*)."""


def read(path: Path) -> Scenario:
    return parse(read_start(path, BYTES_MAX), path.name)


@cache
def scenarios() -> dict[str, Scenario]:
    """All built-in scenarios by name, in the order in which their ``next`` fields link them."""
    by_name = {path.stem: read(path) for path in sorted(FOLDER.glob("*.yaml"))}
    ordered_by_name: dict[str, Scenario] = {}
    name = FIRST_SCENARIO
    while name not in ordered_by_name:  # the links form a cycle
        ordered_by_name[name] = by_name[name]
        name = by_name[name].next
    return ordered_by_name
