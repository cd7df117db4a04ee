"""Runs a program in a sandbox: as another user, with a private loopback network."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Final

NOBODY: Final = 65_534
PROBE_TIMEOUT_S: Final = 10.0
HIDDEN: Final = ("/home", "/root", "/tmp")
"""Folders that appear empty to the program."""


def isolated(command: Sequence[str], own: Path, others: Path | None = None) -> list[str]:
    """Wrap the command in a bubblewrap sandbox, where it can write to ``/tmp`` only.

    Args:
        command: the program and its arguments.
        own: the program's file or folder, which stays visible even if it is inside a hidden folder.
        others: the folder with all students' programs, which is also hidden.
    """
    working_dir = own if own.is_dir() else own.parent
    args = ["bwrap", "--unshare-user", "--uid", f"{NOBODY}", "--gid", f"{NOBODY}"]
    if os.geteuid() == 0:  # otherwise the sandboxed user would have root's privileges
        args = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", *args]
    args += ["--unshare-net", "--unshare-ipc", "--unshare-uts", "--die-with-parent"]
    args += ["--ro-bind", "/", "/", "--dev", "/dev"]
    for path in (*map(Path, HIDDEN), *([others] if others else [])):
        if path.is_dir():
            args += ["--tmpfs", str(path)]
    return [*args, "--ro-bind", str(own), str(own), "--chdir", str(working_dir), "--", *command]


def why_not() -> str:
    """The reason why programs cannot be sandboxed on this system; empty if they can."""
    if shutil.which("bwrap") is None:
        return "bwrap was not found; install the package bubblewrap"
    command = isolated(["/bin/true"], Path("/usr"))
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=PROBE_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    return " ".join(done.stderr.split()) or f"bwrap ended with {done.returncode}" if done.returncode else ""
