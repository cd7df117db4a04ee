"""``judge --wrapper java``: prints the small adapter through which the judge talks to a user's bank."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from consensus.course import judge

FOLDER: Final = Path(judge.__file__).parent / "wrappers"
LANGUAGES: Final = {".go": "go", ".java": "java", ".py": "python"}


def wrappers() -> dict[str, Path]:
    """The file of the wrapper for each language."""
    return {LANGUAGES[path.suffix]: path for path in FOLDER.iterdir() if path.suffix in LANGUAGES}


class PrintWrapper(argparse.Action):
    """Prints a wrapper and exits, like ``--help``, so the program argument is not required."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: str | Sequence[Any] | None,
        option_string: str | None = None,
    ) -> None:
        sys.stdout.write(wrappers()[str(values)].read_text(encoding="utf-8"))
        parser.exit()
