"""A file system that can simulate disk faults. ``manage.py verify`` uses it in the bank that it tests."""

import errno
import threading
import time
from typing import Final

from consensus.storage.files import Files

NEMESIS_VARIABLE: Final = "PAXOS_BANK_NEMESIS"
"""Environment variable that enables simulated disk and clock faults in a node's process."""
STALL: Final = "stall"
FAIL: Final = "fail"
FULL: Final = "full"
_ERRNO_BY_KIND: Final = {FAIL: errno.EIO, FULL: errno.ENOSPC}
KINDS: Final = ("", STALL, FAIL, FULL)


class BreakableFiles(Files):
    """The real file system, with faults that :meth:`break_` starts. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._fault_kind = ""
        self._fault_ends_at_s = 0.0

    def break_(self, kind: str, span_ms: float) -> None:
        """Start a fault that lasts ``span_ms`` and affects :meth:`sync_data` and all writes.

        With ``stall``, these calls block. With ``fail`` they raise an I/O error, and with ``full`` they
        report a full disk. An empty ``kind`` ends the current fault.
        """
        assert kind in KINDS
        with self._lock:
            self._fault_kind = kind
            self._fault_ends_at_s = time.monotonic() + span_ms / 1e3

    def _apply_fault(self) -> None:
        with self._lock:
            kind, remaining_s = self._fault_kind, self._fault_ends_at_s - time.monotonic()
        if not kind or remaining_s <= 0:
            return
        if kind == STALL:
            time.sleep(remaining_s)
        else:
            raise OSError(_ERRNO_BY_KIND[kind], "simulated fault")

    def write(self, fd: int, data: bytes, offset: int) -> None:
        self._apply_fault()
        super().write(fd, data, offset)

    def write_durably(self, fd: int, data: bytes, offset: int) -> None:
        self._apply_fault()
        super().write_durably(fd, data, offset)

    def sync_data(self, fd: int) -> None:
        self._apply_fault()
        super().sync_data(fd)
