"""Runs a student's program in a sandbox: as another user, with a private loopback network."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Final

NOBODY_ID: Final = 65_534
"""The user and group id of ``nobody``."""
PROBE_TIMEOUT_S: Final = 10.0
HIDDEN_FOLDERS: Final = ("/home", "/root", "/tmp")
"""Folders that appear empty to the program."""


def isolated(command: Sequence[str], program_path: Path, submissions_folder: Path | None = None) -> list[str]:
    """Wrap the command in a bubblewrap sandbox, where it can write to ``/tmp`` only.

    Args:
        command: the program and its arguments.
        program_path: the program's file or folder, which stays visible even if it is inside a hidden folder.
        submissions_folder: the folder with all students' programs, which is also hidden.
    """
    working_dir = program_path if program_path.is_dir() else program_path.parent
    args = ["bwrap", "--unshare-user", "--uid", f"{NOBODY_ID}", "--gid", f"{NOBODY_ID}"]
    if os.geteuid() == 0:  # otherwise the sandboxed user would have root's privileges
        args = ["setpriv", f"--reuid={NOBODY_ID}", f"--regid={NOBODY_ID}", "--clear-groups", *args]
    args += ["--unshare-net", "--unshare-ipc", "--unshare-uts", "--die-with-parent"]
    args += ["--ro-bind", "/", "/", "--dev", "/dev"]
    hidden_paths = [Path(folder) for folder in HIDDEN_FOLDERS]
    if submissions_folder:
        hidden_paths.append(submissions_folder)
    for path in hidden_paths:
        if path.is_dir():
            args += ["--tmpfs", str(path)]
    args += ["--ro-bind", str(program_path), str(program_path), "--chdir", str(working_dir)]
    return [*args, "--", *command]


def why_unavailable() -> str:
    """The reason why programs cannot be sandboxed on this system; empty if they can."""
    if shutil.which("bwrap") is None:
        return "bwrap was not found; install the package bubblewrap"
    command = isolated(["/bin/true"], Path("/usr"))
    try:
        probe = subprocess.run(command, capture_output=True, text=True, check=False, timeout=PROBE_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    if probe.returncode == 0:
        return ""
    return " ".join(probe.stderr.split()) or f"bwrap ended with {probe.returncode}"
