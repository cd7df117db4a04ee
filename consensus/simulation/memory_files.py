"""Files that exist only in memory, so that the real recovery code can run on simulated disks."""

from __future__ import annotations

import errno
from pathlib import Path

from consensus.storage.files import Files


class MemoryFiles(Files):
    """An in-memory :class:`Files`. Every write is durable immediately, so the sync methods do nothing.

    Torn writes are simulated one layer above, in :mod:`consensus.simulation.disk`.
    """

    def __init__(self) -> None:
        self.content: dict[Path, bytearray] = {}
        self._content_by_fd: dict[int, bytearray] = {}
        self._next_fd = 3  # after stdin, stdout and stderr

    def open(self, path: Path) -> int:
        """Create the file, or truncate it if it exists."""
        fd = self._next_fd
        self._next_fd += 1
        self._content_by_fd[fd] = self.content[path] = bytearray()
        return fd

    def bytes_of(self, fd: int) -> bytearray:
        """The content of an open file. It is not a copy: changing it changes the file."""
        return self._content_by_fd[fd]

    def write(self, fd: int, data: bytes, offset: int) -> None:
        content = self._content_by_fd[fd]
        if len(content) < offset:
            content.extend(bytes(offset - len(content)))
        content[offset : offset + len(data)] = data

    def write_durably(self, fd: int, data: bytes, offset: int) -> None:
        self.write(fd, data, offset)

    def zero(self, fd: int, start: int, end: int) -> None:
        if end > start:
            self.write(fd, bytes(end - start), start)

    def sync_data(self, fd: int) -> None:
        pass

    def sync(self, fd: int) -> None:
        pass

    def sync_folder(self, path: Path) -> None:
        pass

    def close(self, fd: int) -> None:
        del self._content_by_fd[fd]

    def read(self, path: Path) -> bytes:
        content = self.content.get(path)
        if content is None:
            raise FileNotFoundError(errno.ENOENT, "no such file", str(path))
        return bytes(content)

    def rename(self, old: Path, new: Path) -> None:
        self.content[new] = self.content.pop(old)

    def remove(self, path: Path) -> None:
        self.content.pop(path, None)

    def names(self, path: Path) -> list[str]:
        """The names of the files in the folder ``path``."""
        return sorted(file.name for file in self.content if file.parent == path)
