"""File locks that keep experiments on one bank from overlapping.

There are two locks. A benchmark needs only ``load``. A redistribution needs only ``placement``. So these two
kinds may run at the same time. Every other experiment needs both.

Both the Django site and the commands that are run with ``--bank`` take these locks. The lock files are in the
bank's data folder. A lock is released at the latest when the process that holds it exits.
"""

import asyncio
import fcntl
import json
import os
import signal
import uuid
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import IO, Any, Final

from consensus import signals
from consensus.supervisor.process_lifetime import cancelled_on_sigterm

LOCK_HELD_VARIABLE: Final = "PAXOS_BANK_EXPERIMENT"
"""The environment variable that tells a child process that its parent holds the experiment lock for it."""
FOLDER: Final = "experiments"
LOAD: Final = "load"
PLACEMENT: Final = "placement"
LOCKS_BY_KIND: Final = {"benchmark": (LOAD,), "redistribution": (PLACEMENT,)}
"""The locks that each kind of experiment needs. Kinds that are not listed need both."""
END_REQUEST: Final = "end"
POLL_S: Final = 0.5


class ExperimentLock:
    def __init__(self, locks: ExitStack) -> None:
        self._locks = locks

    def release(self) -> None:
        self._locks.close()


def claim(folder: Path, about: dict[str, Any]) -> ExperimentLock | dict[str, Any]:
    """Lock the bank in ``folder`` for an experiment, without waiting.

    Args:
        about: describes the experiment. ``what`` is its kind, and ``title`` is its name for people. ``path``
            is the URL path of its page on the site, if it has one.

    Returns:
        The lock. If another experiment is in the way, that experiment's ``about`` instead.

    Raises:
        OSError: the folder cannot be written.
    """
    (folder / FOLDER).mkdir(parents=True, exist_ok=True)
    with ExitStack() as locks:
        for name in LOCKS_BY_KIND.get(about["what"], (LOAD, PLACEMENT)):
            file = locks.enter_context((folder / FOLDER / f"{name}.lock").open("a+", encoding="utf-8"))
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return _read_holder_description(file)
            with suppress(OSError):  # on a full disk, the lock works without a description
                file.truncate(0)
                file.write(json.dumps(about))
                file.flush()
            locks.callback(_erase, file)
        return ExperimentLock(locks.pop_all())
    raise AssertionError("unreachable")


def _erase(file: IO[str]) -> None:
    with suppress(OSError):
        file.truncate(0)


def commands(folder: Path) -> list[dict[str, Any]]:
    """The descriptions of the shell commands that hold a lock. Each has an ``id`` for :func:`ask_to_end`."""
    found = {}
    for name in (LOAD, PLACEMENT):
        with suppress(OSError), (folder / FOLDER / f"{name}.lock").open("r+", encoding="utf-8") as file:
            about = _read_holder_description(file)
            if "id" not in about:
                continue  # a try for a free lock could keep somebody else from taking it
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                found[about["id"]] = about
            else:
                file.truncate(0)  # its holder was killed
    return list(found.values())


def ask_to_end(folder: Path, command_id: str) -> None:
    """Ask the command that holds an experiment lock to stop, by writing its id to a file that it watches.

    A signal could reach the wrong process, since process ids differ between containers.
    """
    (folder / FOLDER / END_REQUEST).write_text(command_id, encoding="utf-8")


async def _interrupt_when_asked(folder: Path, command_id: str) -> None:
    while True:
        await asyncio.sleep(POLL_S)
        with suppress(OSError):
            if (folder / FOLDER / END_REQUEST).read_text(encoding="utf-8") == command_id:
                signal.raise_signal(signal.SIGTERM if signals.is_ignored(signal.SIGINT) else signal.SIGINT)
                return


def _read_holder_description(file: IO[str]) -> dict[str, Any]:
    file.seek(0)
    try:
        description: dict[str, Any] = json.loads(file.read())
    except ValueError:  # the holder has not written its description yet
        description = {}
    return {"what": "experiment", "title": "another experiment", "path": "", **description}


@asynccontextmanager
async def claimed(folder: Path, about: dict[str, Any], report: Callable[[str], None]) -> AsyncIterator[None]:
    """Hold the lock within the ``with`` block. If the bank is in use, call ``report`` once, and wait."""
    if os.environ.get(LOCK_HELD_VARIABLE):
        yield
        return
    has_reported = False
    about = {**about, "id": uuid.uuid4().hex}
    while not isinstance(lock_or_holder := claim(folder, about), ExperimentLock):
        if not has_reported:
            holder_title = lock_or_holder["title"]
            report(
                f"{holder_title} is using the bank; this command waits until that is over (Ctrl-C cancels)"
            )
        has_reported = True
        await asyncio.sleep(POLL_S)
    listener = asyncio.create_task(_interrupt_when_asked(folder, about["id"]))
    try:
        with cancelled_on_sigterm():  # the bank runs on, so the command must end its faults
            yield
    finally:
        listener.cancel()
        lock_or_holder.release()
