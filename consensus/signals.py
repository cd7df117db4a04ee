"""How the bank's programs treat the signals that ask them to stop.

A SIGHUP or SIGTERM that was ignored at the start stays ignored, as ``nohup`` requires. Otherwise a closed
terminal counts as SIGTERM, so a program needs to handle only that.
"""

import signal
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop


def is_ignored(number: signal.Signals) -> bool:
    return signal.getsignal(number) is signal.SIG_IGN


def hang_up_as_sigterm() -> None:
    """From now on, SIGHUP raises SIGTERM, unless it is ignored or has a handler."""
    if (
        threading.current_thread() is threading.main_thread()
        and signal.getsignal(signal.SIGHUP) is signal.SIG_DFL
    ):
        signal.signal(signal.SIGHUP, _on_hang_up)


def _on_hang_up(*_: object) -> None:
    # The shell and the kernel may each send one, and the second must not interrupt the clean-up.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    signal.raise_signal(signal.SIGTERM)


def on_stop(loop: AbstractEventLoop, stop: Callable[[], object]) -> None:
    """Call ``stop`` at Ctrl-C, at SIGTERM, and when the terminal closes."""
    hang_up_as_sigterm()
    # Also if it is ignored: a script's background job inherits that unasked, and is stopped by ``kill -INT``.
    loop.add_signal_handler(signal.SIGINT, stop)
    if not is_ignored(signal.SIGTERM):
        loop.add_signal_handler(signal.SIGTERM, stop)
