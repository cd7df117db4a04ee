"""Lists the programs in a folder of student submissions."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final, NamedTuple

PROGRAM: Final = "my-bank"
"""The name that the executable must have if a submission is a folder."""


class Submission(NamedTuple):
    """One student's submission. If there is nothing to run, ``program`` is None and ``fault`` says why."""

    name: str
    program: Path | None
    fault: str = ""


def submissions(folder: Path) -> list[Submission]:
    """List the submissions in ``folder``, sorted by name.

    A submission is either an executable file, or a subfolder that should contain the executable ``my-bank``.
    """
    submission_list = []
    for entry in sorted(folder.iterdir()):
        if entry.name.startswith("."):
            continue
        program = entry / PROGRAM if entry.is_dir() else entry
        if program.is_file() and os.access(program, os.X_OK):
            submission_list.append(Submission(entry.name, program))
        elif entry.is_dir():
            submission_list.append(
                Submission(entry.name, None, f"its folder has no executable file {PROGRAM}")
            )
    return submission_list
