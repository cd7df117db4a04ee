"""Runs a student's program in a bubblewrap sandbox, with its own user, processes, network and environment.

The sandbox starts empty, and gets the installed software and the program's folder. A list of things to hide
could miss some, such as the seed of the hidden test sets in a grading script, other students' marks, or the
sockets in ``/run``.
"""

import contextlib
import os
import shutil
import stat
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

NOBODY_ID: Final = 65_534
PROBE_TIMEOUT_S: Final = 60.0
SYSTEM_FOLDERS: Final = ("usr", "bin", "sbin", "lib", "lib32", "lib64", "etc", "opt", "sys", "nix", "snap")
PRIVATE_FOLDERS: Final = ("/home", "/root", "/tmp", "/run")
"""Folders whose software is kept out of a student's sandbox, even if it is on ``PATH``."""
KEPT_VARIABLES: Final = ("PATH", "LANG", "LC_ALL", "TZ", "JAVA_HOME")
COPY_BYTES_MAX: Final = 1 << 30
OWN_PIDS: Final = (1, 2)
"""Inside the sandbox, the ids of bubblewrap's init process and of the program itself."""


class SandboxError(Exception):
    """The sandbox cannot run this program, through no fault of the program."""


@contextlib.contextmanager
def sandbox(command: Sequence[str], program_path: Path, hidden: Sequence[Path] = ()) -> Iterator[list[str]]:
    """Yield ``command`` wrapped in a sandbox, after checking that the sandbox can reach the needed files.

    The sandbox never runs as root. So if the judge does, and only root may read the program, the sandbox gets
    a temporary copy. Raises :class:`SandboxError` if the program or its interpreter is out of reach.
    """
    with contextlib.ExitStack() as stack:
        source = program_path.resolve()
        if os.geteuid() == 0 and not _is_public(source):
            source = stack.enter_context(_copy_for_nobody(source))
        for path, test in _needed_files(command):
            if error := _try(isolated(["/bin/sh", "-c", test, path], program_path, hidden, source)):
                raise SandboxError(f"the sandbox cannot reach {path}: {error}")
        yield isolated(command, program_path, hidden, source)


def isolated(
    command: Sequence[str], program_path: Path, hidden: Sequence[Path] = (), source: Path | None = None
) -> list[str]:
    """Wrap the command in a sandbox, where it can write to ``/tmp`` only.

    Args:
        hidden: files and folders that appear empty, apart from ``program_path``.
        source: what to show at ``program_path``, if not the original.
    """
    # The environment is dropped before bwrap starts, because the program can read that of bwrap's init.
    args = ["env", "-i", "HOME=/tmp"]
    args += [f"{name}={os.environ[name]}" for name in KEPT_VARIABLES if name in os.environ]
    if os.geteuid() == 0:  # otherwise the sandboxed user would have root's privileges
        args += ["setpriv", f"--reuid={NOBODY_ID}", f"--regid={NOBODY_ID}", "--clear-groups"]
    args += ["bwrap", "--unshare-user", "--uid", f"{NOBODY_ID}", "--gid", f"{NOBODY_ID}", "--die-with-parent"]
    args += ["--unshare-pid", "--unshare-net", "--unshare-ipc", "--unshare-uts"]
    args += ["--proc", "/proc", "--dev", "/dev", "--tmpfs", "/tmp"]
    args += _mounts(program_path, source or program_path, hidden)
    working_dir = program_path if program_path.is_dir() else program_path.parent
    return [*args, "--remount-ro", "/", "--chdir", str(working_dir), "--", *command]


def why_unavailable() -> str:
    """The reason why programs cannot be sandboxed on this system; empty if they can."""
    if shutil.which("bwrap") is None:
        return "bwrap was not found; install the package bubblewrap"
    return _try(isolated(["/bin/sh", "-c", ":"], Path("/usr")))


def pid_inside(pid: int) -> int | None:
    """The id that a process has in its sandbox; None if it is in none, or has ended."""
    try:
        own_ids, ids = _pids_by_namespace(os.getpid()), _pids_by_namespace(pid)
    except FileNotFoundError, ProcessLookupError:
        return None
    return ids[len(own_ids)] if len(ids) > len(own_ids) else None


def _pids_by_namespace(pid: int) -> list[int]:
    lines = Path(f"/proc/{pid}/status").read_bytes().split(b"\n")
    return [int(word) for line in lines if line.startswith(b"NSpid:") for word in line.split()[1:]]


def _try(command: list[str]) -> str:
    try:
        probe = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=PROBE_TIMEOUT_S
        )
    except OSError as error:
        return str(error)
    except subprocess.TimeoutExpired:
        return f"bwrap did not end within {PROBE_TIMEOUT_S:g} s"
    if probe.returncode == 0:
        return ""
    return " ".join(probe.stderr.decode(errors="replace").split()) or f"bwrap ended with {probe.returncode}"


def _needed_files(command: Sequence[str]) -> Iterator[tuple[str, str]]:
    """The files that the command needs, each with a shell test of whether the sandbox can reach it.

    They are the program, the arguments that are existing paths, and the interpreter on its ``#!`` line.
    """
    otherwise = "|| { echo it is neither installed software nor in the folder of the program >&2; exit 1; }"
    yield command[0], f'test -x "$0" {otherwise}'
    for argument in command[1:]:
        if os.path.exists(argument):
            yield argument, f'test -r "$0" {otherwise}'
    with contextlib.suppress(OSError), Path(command[0]).open("rb") as file:
        first_line = os.fsdecode(file.readline(256))
        for word in first_line[2:].split() if first_line.startswith("#!") else ():
            if shutil.which(word):
                yield word, f'test -x "$(command -v "$0")" {otherwise}'


# --- what the sandbox shows -----------------------------------------------


def _mounts(program_path: Path, source: Path, hidden: Sequence[Path]) -> list[str]:
    software, real_program_path = _software(), program_path.resolve()
    hidden = [path.resolve() for path in hidden if path.exists()]
    # Hidden paths need a mask only where they lie inside something that is shown.
    masks = {_first_closed(path) or path for path in hidden} | {_first_closed(program_path)}
    mounts = [(path, ["--ro-bind", str(path)]) for path in software]
    mounts += [(path, _mask(path)) for path in masks if path and any(map(path.is_relative_to, software))]
    mounts += [(program_path, ["--ro-bind", str(source)])]
    mounts += [
        (program_path / path.relative_to(real_program_path), _mask(path))
        for path in hidden
        if real_program_path in path.parents
    ]
    mounts.sort(key=lambda mount: len(mount[0].parts))  # a mount covers the earlier ones below it
    return [word for path, args in mounts for word in (*args, str(path))]


def _mask(path: Path) -> list[str]:
    return ["--tmpfs"] if path.is_dir() else ["--ro-bind", os.devnull]


def _software() -> list[Path]:
    """The system's folders, and the installations elsewhere whose ``bin`` is on ``PATH``."""
    folders = [path for name in SYSTEM_FOLDERS if (path := Path("/", name)).is_dir()]
    for entry in map(Path, os.get_exec_path()):
        prefix = entry.parent if entry.name == "bin" and len(entry.parts) > 2 else entry
        is_left_out = any(
            prefix.is_relative_to(other) or other.is_relative_to(prefix)
            for other in (*folders, *map(Path, PRIVATE_FOLDERS), Path.home())
        )
        if entry.is_absolute() and not is_left_out and os.access(entry, os.X_OK) and not _first_closed(entry):
            folders.append(prefix)
    return folders


# --- programs that only root can read ---------------------------------------


def _first_closed(path: Path) -> Path | None:
    """If the judge runs as root, the outermost folder above ``path`` that other users cannot enter.

    The sandbox runs as another user, so such a folder blocks it. Returns None if there is none.
    """
    if os.geteuid() != 0:
        return None
    parents = reversed(path.resolve().parents)
    return next((folder for folder in parents if not folder.stat().st_mode & stat.S_IXOTH), None)


def _is_public(path: Path) -> bool:
    """Whether other users can reach ``path``, and may read and execute all in it that its owner may."""
    modes = (entry.lstat().st_mode for entry in _tree(path))
    return not _first_closed(path) and all(mode >> 6 & 0o5 & ~mode == 0 for mode in modes)


def _tree(path: Path) -> Iterator[Path]:
    yield path
    if path.is_dir() and not path.is_symlink():
        for entry in path.iterdir():
            yield from _tree(entry)


@contextlib.contextmanager
def _copy_for_nobody(path: Path) -> Iterator[Path]:
    with contextlib.ExitStack() as stack:
        try:
            if sum(entry.lstat().st_size for entry in _tree(path)) > COPY_BYTES_MAX:
                raise SandboxError(
                    f"{path} is private to root, and at more than {COPY_BYTES_MAX >> 30} GB too large to copy"
                )
            # TMPDIR may be private, too.
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="paxos-bank-", dir="/tmp")))
            for entry in _tree(path):
                copy = folder / entry.relative_to(path.parent)
                # A link stays a link: following it would hand the program any file of root's.
                if entry.is_symlink() or entry.is_file():
                    shutil.copy2(entry, copy, follow_symlinks=False)
                elif entry.is_dir():
                    copy.mkdir(mode=0o700)
            for entry in reversed(list(_tree(folder))):
                os.lchown(entry, NOBODY_ID, NOBODY_ID)
        except OSError as error:
            raise SandboxError(f"{path} could not be copied for the sandbox: {error}") from error
        yield folder / path.name
