"""Builds the command line and the memory limit for a user's program that is judged or benchmarked."""

from __future__ import annotations

import os
import shlex
import shutil
from pathlib import Path
from typing import Final

from consensus.cli.command import UsageError
from consensus.supervisor.capacity import this_machine

MEMORY_SHARE: Final = 0.75
"""By default, all processes of a program together may use this share of the free memory."""


def memory_limit_gb() -> float:
    """The default memory limit for a program, based on the memory that is free now."""
    return MEMORY_SHARE * this_machine().memory / 2**30


def resolve_command(text: str) -> list[str]:
    """Split a command line into arguments, and resolve the program to an absolute path.

    Raises:
        UsageError: there is no such program, or it cannot be run; the message says what to do.
    """
    if not text.strip():
        raise UsageError("the program is missing; name it as in: ./my-bank")
    try:
        # An existing path is not split, because it may contain spaces.
        arguments = [text] if Path(text).exists() else shlex.split(text)
    except ValueError as error:
        raise UsageError(f"{text}: {error}") from error
    program = Path(arguments[0])
    if program.is_file() and not os.access(program, os.X_OK):
        raise UsageError(
            f"{program} is not executable; run chmod +x, or name its interpreter: 'python3 {program}'"
        )
    executable = str(program.absolute()) if program.is_file() else shutil.which(arguments[0])
    if executable is None:
        raise UsageError(f"there is no program {arguments[0]}")
    return [executable, *arguments[1:]]
