"""``judge --wrapper java``: prints the source code of a *wrapper* in the given language."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from consensus.course import judge

WRAPPERS_FOLDER: Final = Path(judge.__file__).parent / "wrappers"
LANGUAGE_BY_SUFFIX: Final = {".go": "go", ".java": "java", ".py": "python"}


def wrappers() -> dict[str, Path]:
    return {
        LANGUAGE_BY_SUFFIX[path.suffix]: path
        for path in WRAPPERS_FOLDER.iterdir()
        if path.suffix in LANGUAGE_BY_SUFFIX
    }


class PrintWrapper(argparse.Action):
    """Prints a wrapper and exits.

    Like ``--help``, it exits during parsing, so the user can omit the required ``program`` argument.
    """

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: str | Sequence[Any] | None,
        option_string: str | None = None,
    ) -> None:
        language = str(values)
        sys.stdout.write(wrappers()[language].read_text(encoding="utf-8"))
        parser.exit()
