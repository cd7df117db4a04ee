"""A disk that fails on demand, and damage to files."""

import errno
import threading
from pathlib import Path

from consensus.storage.files import Files


class FaultyFiles(Files):
    """Records durable writes, and makes them fail or stall on demand.

    Attributes:
        error: if set, durable writes fail with this errno.
        error_on_open: if set, :meth:`open` fails with this errno.
        gate: durable writes stall while this event is cleared, for 10 seconds at most.
        writes: the offset and data of each durable write.
        writers: the id of the thread that made each durable write.
        write_started: set when a durable write starts, before it waits for ``gate``.
    """

    def __init__(self) -> None:
        self.error: int | None = None
        self.error_on_open: int | None = None
        self.gate = threading.Event()
        self.gate.set()
        self.writes: list[tuple[int, bytes]] = []
        self.writers: list[int] = []
        self.write_started = threading.Event()

    def open(self, path: Path) -> int:
        if self.error_on_open is not None:
            raise OSError(self.error_on_open, errno.errorcode[self.error_on_open])
        return super().open(path)

    def write_durably(self, fd: int, data: bytes, offset: int) -> None:
        self.write_started.set()
        self.gate.wait(10)
        if self.error is not None:
            raise OSError(self.error, errno.errorcode[self.error])
        self.writes.append((offset, data))
        self.writers.append(threading.get_ident())
        super().write_durably(fd, data, offset)


def flip_bit(path: Path, byte: int, bit: int = 0) -> None:
    """Flip one bit of a file."""
    data = bytearray(path.read_bytes())
    data[byte] ^= 1 << bit
    path.write_bytes(bytes(data))


def zero_range(path: Path, start: int, end: int) -> None:
    """Overwrite a byte range with zeros, as if the sectors were never written."""
    data = bytearray(path.read_bytes())
    data[start:end] = bytes(end - start)
    path.write_bytes(bytes(data))
