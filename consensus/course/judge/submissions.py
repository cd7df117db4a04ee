"""Lists the programs in a folder of student submissions."""

import os
from collections.abc import Collection
from pathlib import Path
from typing import Final, NamedTuple

PROGRAM: Final = "my-bank"


class Submission(NamedTuple):
    """One student's submission. ``program`` is None if there is nothing to run.

    The reason is then in ``fault`` if the student is to blame, and in ``failure`` otherwise.
    """

    name: str
    program: Path | None
    fault: str = ""
    failure: str = ""


def submissions(folder: Path, outputs: Collection[Path] = ()) -> list[Submission]:
    """List the submissions in ``folder``, sorted by name, leaving out the judge's own ``outputs``.

    A submission is either an executable file, or a subfolder that should contain the executable ``my-bank``.
    """
    output_paths = {path.resolve() for path in outputs}
    entries = [entry for entry in sorted(folder.iterdir()) if not entry.name.startswith(".")]
    return [
        submission
        for entry in entries
        if entry.resolve() not in output_paths and (submission := _submission(entry))
    ]


def _submission(entry: Path) -> Submission | None:
    program = entry / PROGRAM if entry.is_dir() else entry
    try:
        if program.is_file() and os.access(program, os.X_OK):
            return Submission(entry.name, program)
        if entry.is_dir():
            return Submission(entry.name, None, f"its folder has no executable file {PROGRAM}")
        if entry.is_file():
            with entry.open("rb") as file:
                if file.read(4).startswith((b"#!", b"\x7fELF")):
                    return Submission(entry.name, None, "it is not executable; run chmod +x")
    except OSError as error:
        return Submission(entry.name, None, failure=f"the judge cannot read {entry}: {error.strerror}")
    return None
