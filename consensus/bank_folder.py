"""Tells whether a bank runs in a data folder, and whether that folder still exists.

A copy of the folder has the original's ports, secret and process ids, so an answer from the nodes proves
nothing. The file locks of the running processes are the one thing that is not copied.
"""

import asyncio
import errno
import fcntl
import os
import shutil
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

PID_FILE: Final = "supervisor.pid"
CREATED_FILE: Final = "created.json"
FREE_BYTES_MIN: Final = 16 << 20
"""The free space below which a disk counts as full.

With less, a node may have no room for the next segment of its journal.
"""


def lock(fd: int) -> None:
    """Lock ``fd`` exclusively.

    A shared lock only makes this call wait, since it comes from a brief test by :func:`is_locked`.

    Raises:
        BlockingIOError: another process holds the exclusive lock.
    """
    while True:
        try:
            return fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
            fcntl.flock(fd, fcntl.LOCK_UN)
            time.sleep(0.001)


def is_locked(path: Path) -> bool:
    """Whether a process holds the exclusive lock on ``path``. True for a file of another user."""
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError, PermissionError:
        return True
    except FileNotFoundError, NotADirectoryError:
        return False
    return False


def is_stopped(folder: Path) -> bool:
    """Whether ``folder`` is the data folder of a local bank, and none of its nodes runs.

    It is False for a folder that has only the topology file and the secret of a bank elsewhere. The nodes'
    locks are tested, and not just the supervisor's: a copied bank that is starting holds that lock while its
    topology still has the original's ports.
    """
    if not (folder / CREATED_FILE).exists() and not (folder / PID_FILE).exists():
        return False
    return not any(map(is_locked, list(folder.glob("node-*/lock")) or [folder / PID_FILE]))


def why_nodes_are_down(folder: Path) -> str:
    """A message for the user when no node answers although the supervisor runs; "" if it does not run."""
    if not is_locked(folder / PID_FILE):
        return ""
    down = f"the bank in {folder} runs, but all its nodes are down"
    if is_disk_full(folder):
        return f"{down}: its disk is full; free some space"
    return f"{down}; see the Bank page, or their logs in {folder / 'logs'}"


def is_disk_full(folder: Path) -> bool:
    return shutil.disk_usage(folder).free < FREE_BYTES_MIN


class HeldFolder:
    """Holds a data folder open, so that it is still found after a rename, or when another takes its name.

    With ``witness``, it holds that file in the folder instead, so that an emptied folder counts as deleted.
    """

    def __init__(self, path: Path, witness: str = "") -> None:
        self._path = path
        self._fd = os.open(path / witness, os.O_RDONLY | os.O_CLOEXEC)

    def is_deleted(self) -> bool:
        try:
            return os.fstat(self._fd).st_nlink == 0
        except OSError as error:
            return error.errno in (errno.ENOENT, errno.ESTALE)  # how network file systems say it

    async def until_deleted(self, poll_s: float = 1.0) -> str:
        """Wait until the folder is deleted, and return a sentence that tells the user so.

        From then on, writes to the files that are still open would be lost.
        """
        while not self.is_deleted():  # noqa: ASYNC110  (no portable notification exists)
            await asyncio.sleep(poll_s)
        return f"the data folder {self._path} was deleted, so nothing more can be stored"

    def remove(self, name: str) -> None:
        with suppress(FileNotFoundError):
            os.unlink(name, dir_fd=self._fd)

    def close(self) -> None:
        os.close(self._fd)
