"""The container of a backup: a ZIP archive whose members are written and read piece by piece.

The archive is written under a hidden name, which only its owner can read, and gets its name when it is whole
and durable. A backup that is killed leaves that *draft* behind, and the next one in its folder deletes it.
"""

import fcntl
import lzma
import os
import secrets
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import IO, Final
from zipfile import ZIP_DEFLATED, BadZipFile, ZipFile, ZipInfo

from consensus.atomic import target_of
from consensus.storage.files import Files

PIECE_BYTES: Final = 1 << 20
SYNC_BYTES: Final = 1 << 20
"""The backup's file is synced each time it has grown by this many bytes.

Syncing a large file at once would stall the journals of nodes on the same disk.
"""
READ_BYTES_MAX: Final = 256 << 20
"""The largest member, or line of a member, that is read in one piece. No backup comes near it."""
_GZIP_START: Final = b"\x1f\x8b"
_DRAFT_SUFFIX: Final = ".unfinished-backup"
_OWNER_ONLY: Final = 0o600
# What zipfile and its decompressors raise, depending on which byte is damaged.
_DAMAGE: Final = (
    BadZipFile,
    zlib.error,
    lzma.LZMAError,
    EOFError,
    RuntimeError,
    OSError,
    KeyError,
    ValueError,
)


class BackupError(Exception):
    """The backup was not made or not restored; the text says why and what to do."""


class Archive:
    """A backup that is open for reading. The methods raise :class:`BackupError` if it is damaged.

    A member's checksum is compared at its end, so act on a member only after reading all of it.
    """

    def __init__(self, file: IO[bytes], name: str) -> None:
        self.name = name
        with self.reporting_damage():
            self._zip = ZipFile(file)

    def __contains__(self, member: str) -> bool:
        return member in self.members

    @property
    def members(self) -> list[str]:
        return self._zip.namelist()

    def size(self, member: str) -> int:
        with self.reporting_damage():
            return self._zip.getinfo(member).file_size

    def pieces(self, member: str) -> Iterator[bytes]:
        with self.reporting_damage(), self._zip.open(member) as file:
            while piece := file.read(PIECE_BYTES):
                yield piece

    def lines(self, member: str) -> Iterator[bytes]:
        with self.reporting_damage(), self._zip.open(member) as file:
            while line := file.readline(READ_BYTES_MAX):
                yield line

    def read(self, member: str) -> bytes:
        if self.size(member) > READ_BYTES_MAX:
            raise BackupError(f"{self.name} is damaged: {member} has more than {READ_BYTES_MAX >> 20} MiB")
        return b"".join(self.pieces(member))

    def verify(self, is_wanted: Callable[[str], bool] = lambda member: True) -> None:
        """Compare the members with their checksums."""
        for member in filter(is_wanted, self.members):
            for _ in self.pieces(member):
                pass

    @contextmanager
    def reporting_damage(self) -> Iterator[None]:
        """Turn the block's errors from damaged data into :class:`BackupError`. Use it around decoding too."""
        try:
            yield
        except _DAMAGE as error:
            raise BackupError(f"{self.name} is damaged, or is not a backup of a bank: {error}") from error


class Draft:
    """A backup that is being written, one member at a time. The methods raise :class:`BackupError`."""

    def __init__(self, archive: ZipFile, file: IO[bytes], path: Path) -> None:
        self._zip, self._file = archive, file
        self.path = path
        """The name that it will get. It can be changed to another name in the same folder."""
        self._synced_bytes = 0

    @contextmanager
    def member(self, name: str) -> Iterator[Callable[[bytes], None]]:
        """Add a file called ``name`` to the archive, and yield a function that appends bytes to it."""
        info = ZipInfo(name, max(time.localtime()[:6], (1980, 1, 1, 0, 0, 0)))
        info.compress_type, info.compress_level = ZIP_DEFLATED, 1
        with _writing(self.path):
            file = self._zip.open(info, "w", force_zip64=True)

        def append(data: bytes) -> None:
            with _writing(self.path):
                file.write(data)
                if self._file.tell() - self._synced_bytes >= SYNC_BYTES:
                    self._file.flush()
                    os.fsync(self._file.fileno())
                    self._synced_bytes = self._file.tell()

        try:
            yield append
        finally:
            with _writing(self.path):
                file.close()

    def add(self, name: str, data: bytes) -> None:
        with self.member(name) as append:
            append(data)


@contextmanager
def opened(path: Path) -> Iterator[Archive]:
    with _failing(f"{path} cannot be read"):
        file = path.open("rb")
    with file:
        if file.peek().startswith(_GZIP_START):
            raise BackupError(f"{path} is compressed with gzip; unpack it with gunzip, and name the result")
        yield Archive(file, str(path))


@contextmanager
def drafted(path: Path) -> Iterator[Draft]:
    """Yield a new draft. It replaces ``path`` if the block raises nothing and its checksums are right."""
    with _writing(path):
        path = target_of(path)
    hidden = path.with_name(f".{secrets.token_hex(8)}{_DRAFT_SUFFIX}")
    _delete_abandoned_drafts(path.parent)
    with _writing(path):
        file = os.fdopen(os.open(hidden, os.O_RDWR | os.O_CREAT | os.O_EXCL, _OWNER_ONLY), "w+b")
    archive = ZipFile(file, "w")
    try:
        with suppress(OSError):  # where there are no locks, no draft is taken for abandoned
            fcntl.flock(file, fcntl.LOCK_EX)
        yield (draft := Draft(archive, file, path))
        with _writing(path):
            archive.close()
            file.flush()
            Files().sync(file.fileno())
            Archive(file, f"what was written for {path}").verify()
            hidden.replace(target_of(draft.path))
            Files().sync_folder(path.parent)
    finally:
        for clean_up in (hidden.unlink, archive.close, file.close):
            with suppress(OSError, ValueError):  # these can only follow from an error that is on its way
                clean_up()


def _delete_abandoned_drafts(folder: Path) -> None:
    """Delete the unfinished archives (*drafts*) that killed backup commands have left in ``folder``.

    A running backup locks its draft before it writes the first byte, so empty and locked drafts are kept.
    """
    for draft in folder.glob(f".*{_DRAFT_SUFFIX}"):
        with suppress(OSError), draft.open("r+b") as file:
            if draft.stat().st_size:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                draft.unlink()


def _writing(path: Path) -> AbstractContextManager[None]:
    return _failing(f"{path} cannot be written")


@contextmanager
def _failing(text: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BackupError(f"{text}: {error.strerror or error}") from error
