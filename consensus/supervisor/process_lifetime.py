"""Makes child processes die with their parent, and lets a process adopt its orphaned descendants.

On Linux, the kernel does both (prctl(2)). On other systems, such as macOS, orphans cannot be adopted, and a
helper process kills the children. That process is the *guardian* (:mod:`consensus.supervisor.guardian`).
"""

import asyncio
import contextlib
import ctypes
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from consensus import project, signals

_PR_SET_PDEATHSIG: Final = 1
_PR_SET_CHILD_SUBREAPER: Final = 36
_PR_GET_CHILD_SUBREAPER: Final = 37
# The C library is loaded now, not on first use. Loading takes a lock, which is unsafe between fork and exec.
_LIBC: Final = ctypes.CDLL(None, use_errno=True) if sys.platform.startswith("linux") else None

CAN_ADOPT_ORPHANS: Final = (
    _LIBC is not None and _LIBC.prctl(_PR_GET_CHILD_SUBREAPER, ctypes.byref(ctypes.c_int()), 0, 0, 0) == 0
)
"""Whether the kernel can make a process the parent of its orphaned grandchildren."""
_guardian: subprocess.Popen[bytes] | None = None


def keep_exit_statuses() -> None:
    """Make sure that SIGCHLD is not ignored. If it is, the kernel discards the exit statuses of children.

    A process can inherit an ignored SIGCHLD from its parent (signal(7)). Only the main thread can change how
    a signal is handled, so on any other thread this function does nothing.
    """
    on_main_thread = threading.current_thread() is threading.main_thread()
    if on_main_thread and signal.getsignal(signal.SIGCHLD) is signal.SIG_IGN:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)


@contextlib.contextmanager
def cancelled_on_sigterm() -> Iterator[None]:
    """Within the block, SIGTERM cancels the current task, so that it stops its processes on the way out.

    If the signal is ignored or has a handler already, such as the site's or an enclosing block's, that stays.
    """
    is_taken = signals.is_ignored(signal.SIGTERM) or callable(signal.getsignal(signal.SIGTERM))
    if is_taken or threading.current_thread() is not threading.main_thread():
        yield
        return
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task is not None
    loop.add_signal_handler(signal.SIGTERM, task.cancel)
    try:
        yield
    finally:
        loop.remove_signal_handler(signal.SIGTERM)


def die_with_parent(parent: int, by: signal.Signals = signal.SIGKILL) -> None:
    """On Linux, have the kernel kill this process when its parent exits.

    To be exact, the kernel watches the thread in the parent that started this process. ``parent`` is the
    parent's pid. If the parent has already exited, this process exits immediately.
    """
    if _LIBC is None:
        return
    _LIBC.prctl(_PR_SET_PDEATHSIG, int(by), 0, 0, 0)
    if os.getppid() != parent:
        os._exit(1)


def make_die_with_parent_hook() -> Callable[[], None]:
    """Return a ``preexec_fn`` that makes the child process die when this process exits.

    The function also resets SIGTERM to its default, so that the child can be stopped even if this process
    ignores that signal. It takes no lock, so it is safe even if this process has other threads.
    """
    if _LIBC is None:
        tie_to_parent = partial(_register_with_guardian, _guardian_stdin_fd())
    else:
        tie_to_parent = partial(die_with_parent, os.getpid())

    def hook() -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        tie_to_parent()

    return hook


def _guardian_stdin_fd() -> int:
    global _guardian  # noqa: PLW0603  (each process has at most one guardian)
    if _guardian is None or _guardian.poll() is not None:
        command = [sys.executable, "-m", "consensus.supervisor.guardian"]
        # A new session keeps the terminal's Ctrl-C away from the guardian.
        _guardian = subprocess.Popen(
            command, stdin=subprocess.PIPE, cwd=project.folder(), start_new_session=True
        )
    assert _guardian.stdin is not None
    return _guardian.stdin.fileno()


def _register_with_guardian(guardian_fd: int) -> None:
    os.write(guardian_fd, b"%d\n" % os.getpid())


_adoption_lock = threading.Lock()
"""Lets only one thread at a time adopt orphaned processes (see :func:`adopting`).

Adoption is a setting of the whole process, so one thread must not turn it off while another relies on it.
"""


@contextlib.contextmanager
def adopting() -> Iterator[None]:
    """Within the block, orphaned descendants of this process become its children.

    Raises:
        OSError: the kernel does not support that.
    """
    with _adoption_lock:
        _set_subreaper(True)
        try:
            yield
        finally:
            _set_subreaper(False)


def _set_subreaper(enabled: bool) -> None:
    assert _LIBC is not None
    if _LIBC.prctl(_PR_SET_CHILD_SUBREAPER, int(enabled), 0, 0, 0) != 0:
        error_number = ctypes.get_errno()
        raise OSError(error_number, os.strerror(error_number))
