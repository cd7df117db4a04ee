"""Finds and kills the processes that a student's program has started, even if they outlive it."""

import contextlib
from collections.abc import Iterator
from typing import Final

import psutil

from consensus.supervisor.process_lifetime import CAN_ADOPT_ORPHANS, adopting

KILL_TIMEOUT_S: Final = 3.0
KILL_ROUNDS_MAX: Final = 5


class Descendants:
    """This process's descendants that were started since :meth:`watch`.

    An orphaned process cannot be traced to the program that started it. So only one program may run at a
    time, or one group of programs that are stopped together, such as the nodes of a cluster.
    """

    def __init__(self) -> None:
        self.reaped_by_asyncio: set[int] = set()  # this class must not reap them
        self._this_process = psutil.Process()
        self._preexisting_pids = {child.pid for child in self._this_process.children()}

    @classmethod
    @contextlib.contextmanager
    def watch(cls) -> Iterator[Descendants]:
        """Track all descendants during the block, and kill any that remain afterwards.

        On Linux, this process adopts the descendants whose parent has exited. Other systems do not allow
        that, so such orphans are not found there.
        """
        with adopting() if CAN_ADOPT_ORPHANS else contextlib.nullcontext():
            descendants = cls()
            try:
                yield descendants
            finally:
                descendants.kill()

    def alive(self) -> list[psutil.Process]:
        return [process for process in self._descendants() if _is_running(process)]

    def kill(self) -> None:
        """Send SIGKILL to all descendants, including any that start in the meantime."""
        for _ in range(KILL_ROUNDS_MAX):
            for process in self._descendants():
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.kill()
            children_to_reap = [
                child for child in self._new_children() if child.pid not in self.reaped_by_asyncio
            ]
            if not children_to_reap:
                return
            psutil.wait_procs(children_to_reap, timeout=KILL_TIMEOUT_S)

    def _new_children(self) -> list[psutil.Process]:
        return [child for child in self._this_process.children() if child.pid not in self._preexisting_pids]

    def _descendants(self) -> list[psutil.Process]:
        # Each call of `children` scans all processes of the machine, so it is not called for each new child.
        everyone = self._this_process.children(recursive=True)
        foreign = {process for process in everyone if process.pid in self._preexisting_pids}
        for child in list(foreign):
            with contextlib.suppress(psutil.NoSuchProcess):
                foreign.update(child.children(recursive=True))
        return [process for process in everyone if process not in foreign]


def _is_running(process: psutil.Process) -> bool:
    try:
        return bool(process.status() != psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return False
