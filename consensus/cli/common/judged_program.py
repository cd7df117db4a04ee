"""Helpers for the commands that run a user's program: its command line, its limits, and a page of its run."""

import os
import shlex
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

from consensus import project
from consensus.cli.common.command import UsageError
from consensus.course.judge.isolation import SandboxError
from consensus.supervisor.capacity import this_machine

type WritePage = Callable[[Path, Path], None]
"""Renders the recording at the first path as a web page at the second."""
PAGE_SUFFIX: Final = ".html"
MEMORY_SHARE: Final = 0.75
"""By default, all processes of a program together may use this share of the free memory."""


def memory_limit_gb() -> float:
    return MEMORY_SHARE * this_machine().memory / 2**30


def resolve_command(text: str) -> list[str]:
    if not text.strip():
        raise UsageError("the program is missing; name it as in: ./my-bank")
    try:
        # An existing path is not split, because it may contain spaces.
        arguments = [text] if Path(text).exists() else shlex.split(text)
    except ValueError as error:
        raise UsageError(f"{text}: {error}") from error
    program = Path(arguments[0])
    if program.is_file() and not os.access(program, os.X_OK):
        with_interpreter = shlex.quote(f"python3 {project.shell_path(program)}")
        raise UsageError(
            f"{program} is not executable; run chmod +x, or name its interpreter: {with_interpreter}"
        )
    executable = os.path.abspath(program) if program.is_file() else shutil.which(arguments[0])
    if executable is None:
        raise UsageError(f"there is no program {arguments[0]}")
    return [executable, *arguments[1:]]


def own_files(command: list[str]) -> Path:
    """Choose the folder or file that a single sandboxed program may see. A class's programs do not use this.

    Normally it is the current folder. If ``command`` is just a path outside the current folder, it is that
    path's folder. A folder with many other files, such as the home folder, is never chosen. The program then
    sees only its own folder or file, or SandboxError is raised if ``command`` has arguments.
    """
    program, folder = Path(command[0]), Path.cwd()

    def is_shared(path: Path) -> bool:
        return Path.home().is_relative_to(path) or path == Path("/tmp")

    if len(command) == 1:
        candidates = [folder, program.parent] if program.is_relative_to(folder) else [program.parent]
        return next((path for path in candidates if not is_shared(path)), program)
    if is_shared(folder):
        raise SandboxError(
            f"the sandbox would show all of {folder}; run the judge in the program's own folder"
        )
    return folder
