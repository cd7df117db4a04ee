"""Stores and reads lessons. A lesson is a scenario that a user has written.

Each lesson is a YAML file in the subfolder ``lessons/`` of the data folder. Users upload the file on the
lab's page, or copy it there by hand. A lesson's name is its file name without ``.yaml``.
Files are read on each use, so changes take effect immediately.
"""

import re
import secrets
from pathlib import Path
from typing import Final, NamedTuple

from django.conf import settings

from bankweb.rest.problems import Problem, invalid
from consensus.atomic import replacing
from consensus.scenarios.parser import BYTES_MAX, parse
from consensus.scenarios.scenario import scenarios
from consensus.scenarios.steps import Scenario, ScenarioError

SUFFIX: Final = ".yaml"
LESSONS_MAX: Final = 200
NAME: Final = re.compile(r"[a-z0-9]+(?:-[a-z0-9]+)*")
NAME_MAX: Final = 60


class Lesson(NamedTuple):
    name: str
    scenario: Scenario | None
    errors: str


def lessons() -> list[Lesson]:
    try:
        files = sorted(path for path in _folder().iterdir() if path.suffix == SUFFIX)
    except FileNotFoundError:
        return []
    return [_read_lesson(path) for path in files[:LESSONS_MAX] if _is_valid_name(path.stem)]


def find(name: str) -> Scenario | None:
    """Find a built-in scenario or a lesson by name; None when there is none."""
    if name in scenarios():
        return scenarios()[name]
    path = path_of(name)
    if not _is_valid_name(name) or not path.is_file():
        return None
    lesson = _read_lesson(path)
    if lesson.scenario is None:
        raise Problem("conflict", f"this lesson cannot run. {lesson.errors}")
    return lesson.scenario


def path_of(name: str) -> Path:
    return _folder() / f"{name}{SUFFIX}"


def save(file_name: str, data: bytes) -> str:
    """Store a lesson and return its name. It replaces a lesson with the same name."""
    slug = re.sub(r"[^a-z0-9]+", "-", Path(file_name).stem.lower()).strip("-")
    name = slug[:NAME_MAX].strip("-")
    if not name:
        raise invalid("lesson", "needs a file name with letters or digits, like my-lesson.yaml")
    if name in scenarios():
        raise invalid(
            "lesson", f"cannot be called {name}: a built-in scenario has that name; rename the file"
        )
    try:
        parse(data, file_name)
    except ScenarioError as error:
        raise invalid("lesson", f"is not a valid scenario. {error}") from error
    path = path_of(name)
    if not path.exists() and len(lessons()) >= LESSONS_MAX:
        raise Problem("overloaded", f"there are {LESSONS_MAX} lessons; delete one first")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with replacing(path, path.with_suffix(f".{secrets.token_hex(4)}.new")) as draft:
            draft.touch(0o600)
            draft.write_bytes(data)
    except OSError as error:
        raise Problem("unavailable", f"the lesson could not be stored: {error.strerror}") from error
    return name


def remove(name: str) -> bool:
    if not _is_valid_name(name):
        return False
    try:
        path_of(name).unlink()
    except FileNotFoundError:
        return False
    return True


def _read_lesson(path: Path) -> Lesson:
    try:
        with path.open("rb") as file:
            # Read one byte more than the limit, so that ``parse`` can tell that a file is too large.
            scenario = parse(file.read(BYTES_MAX + 1), path.name)
        return Lesson(path.stem, scenario, errors="")
    except (OSError, ScenarioError) as error:
        return Lesson(path.stem, scenario=None, errors=str(error))


def _is_valid_name(text: str) -> bool:
    return len(text) <= NAME_MAX and NAME.fullmatch(text) is not None


def _folder() -> Path:
    return Path(settings.BANK_DATA) / "lessons"
