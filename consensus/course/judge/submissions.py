"""Lists the programs in a folder of student submissions."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final, NamedTuple

PROGRAM: Final = "my-bank"


class Submission(NamedTuple):
    """One student's submission. If there is nothing to run, ``program`` is None and ``fault`` says why."""

    name: str
    program: Path | None
    fault: str = ""


def submissions(folder: Path) -> list[Submission]:
    """Each executable file in ``folder``, and the program ``my-bank`` in each of its subfolders."""
    result = []
    for entry in sorted(folder.iterdir()):
        if entry.name.startswith("."):
            continue
        program = entry / PROGRAM if entry.is_dir() else entry
        if program.is_file() and os.access(program, os.X_OK):
            result.append(Submission(entry.name, program))
        elif entry.is_dir():
            result.append(Submission(entry.name, None, f"its folder has no executable file {PROGRAM}"))
    return result
