"""Keeps the file of ``history --position``, which lets each export continue where the last one ended.

No transfer may be exported twice or skipped, but the exported file and the position file cannot change at
once. So an export takes these steps, each of which is durable before the next:

1. It writes a hidden file. If it is killed now, the next export deletes that, and reads the transfers again.
2. It notes the hidden file in the position as *pending*. If it is killed now, the next export finishes it.
3. It hard-links the file to its final name, which fails if that is taken, and reports gaps in the history.
4. It advances the position, and deletes the hidden name.
"""

import fcntl
import filecmp
import os
import re
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final, Literal, Self

import msgspec

from consensus.client.exports.history_export import Export
from consensus.client.exports.history_position import Position
from consensus.client.exports.history_reading import Gap
from consensus.storage.files import Files
from consensus.supervisor.folder import write_durably

VERSION: Final = 2
BYTES_MAX: Final = 16 << 20
_HIDDEN_NAME: Final = re.compile(r"\..+\.[0-9a-f]{8}\.new", re.DOTALL)


class PositionError(OSError):
    """The position cannot be used; the text says why and what to do."""


class Piece(msgspec.Struct, frozen=True):
    """Describes the file that one export of the history has written.

    ``began_anew`` says that the bank was reset or restored since the previous export.
    """

    file: str
    bank: str
    incarnation: int
    began_anew: bool
    transfers: int
    gaps: list[Gap]


class _Pending(msgspec.Struct, frozen=True):
    piece: Piece
    hidden: str
    size: int
    reached: Position


class _Header(msgspec.Struct, frozen=True):
    format: Literal["paxos-bank history position"]
    version: int


class _Document(_Header, frozen=True):
    reached: Position
    pending: _Pending | None


def _document(reached: Position, pending: _Pending | None = None) -> _Document:
    return _Document("paxos-bank history position", VERSION, reached, pending)


class PositionFile:
    """A context manager that locks and reads an export's position file. Raises :class:`PositionError`.

    The lock is on a separate file, because each write replaces the position file. That lock file holds the
    path of the latest export's temporary (*hidden*) file.
    """

    def __init__(self, path: Path) -> None:
        self._path = path.resolve()
        self._files = Files()
        self._stored = _document(Position())

    def __enter__(self) -> Self:
        with self._naming_errors("locked"):
            self._lock = self._path.with_name(f".{self._path.name}.lock").open("a+b", buffering=0)
        try:
            with self._naming_errors("read"):
                fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                self._load()
                self._delete_leftovers()
        except BaseException:
            self._lock.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock, self._naming_errors("read"):
            self._load()  # a write that has failed may yet have replaced it
            self._delete_leftovers()

    @property
    def reached(self) -> Position:
        return self._stored.reached

    @property
    def pending(self) -> Piece | None:
        return self._stored.pending.piece if self._stored.pending else None

    # --- the steps of an export --------------------------------------------------------------

    @contextmanager
    def hidden_file(self, path: Path) -> Iterator[BinaryIO]:
        path = path.resolve()
        self._hidden = path.with_name(f".{path.name}.{secrets.token_hex(4)}.new")
        self._delete_leftovers()
        self._lock.truncate(0)
        self._lock.write(os.fsencode(self._hidden))
        self._files.sync(self._lock.fileno())  # or a power cut could leave a file that nobody deletes
        self._files.sync_folder(self._path.parent)
        with self._hidden.open("xb") as file:
            yield file
            file.flush()
            self._files.sync(file.fileno())
        self._files.sync_folder(path.parent)

    def note_pending(self, path: Path, export: Export) -> Piece:
        """Record that the export is fully written to its temporary file, and only needs the name ``path``.

        Call this once :meth:`hidden_file` has been written.
        """
        end = export.end
        piece = Piece(
            str(path.resolve()), end.bank, end.incarnation, export.began_anew, export.transfers, export.gaps
        )
        pending = _Pending(piece, str(self._hidden), self._hidden.stat().st_size, end)
        self._store(_document(self.reached, pending))
        return piece

    def complete(self, report: Callable[[Piece], None]) -> bool:
        """Give the export's temporary file its final name, and advance the position past its transfers.

        If the file is gone or the name is taken, the position stays, and the result is False. ``report`` is
        called before the position advances, so that a kill cannot keep the export's gaps from being reported.
        """
        pending = self._stored.pending
        assert pending is not None
        if is_named := self._name(pending):
            report(pending.piece)
        self._store(_document(pending.reached if is_named else self.reached))
        return is_named

    def _name(self, pending: _Pending) -> bool:
        hidden, path = Path(pending.hidden), Path(pending.piece.file)
        if hidden.exists():
            is_named = _add_name(hidden, path) or (
                path.is_file() and filecmp.cmp(hidden, path, shallow=False)
            )
        else:
            is_named = path.is_file() and path.stat().st_size == pending.size
        if is_named:
            self._files.sync_folder(path.parent)
        return is_named

    # --- its files ---------------------------------------------------------------------------

    def _load(self) -> None:
        with suppress(FileNotFoundError), self._path.open("rb") as file:
            data = file.read(BYTES_MAX)
            try:
                version = msgspec.json.decode(data, type=_Header).version
                if version > VERSION:
                    raise PositionError(f"{self._path} has version {version}, which needs a later release")
                self._stored = msgspec.json.decode(data, type=_Document)
            except (ValueError, msgspec.DecodeError, RecursionError) as error:
                raise PositionError(
                    f"{self._path} is damaged, or no position of an export ({error}). "
                    "To export from the start, name a file that does not exist"
                ) from error

    def _store(self, document: _Document) -> None:
        with self._naming_errors("written"):
            write_durably(self._path, msgspec.json.format(msgspec.json.encode(document), indent=1) + b"\n")
        self._stored = document

    def _delete_leftovers(self) -> None:
        """Delete the temporary files that a killed export has left.

        These are drafts of the position file, and the exported file unless the position notes it as complete.
        """
        for path in self._path.parent.iterdir():
            if re.fullmatch(rf"\.{re.escape(self._path.name)}\.[0-9a-f]{{8}}\.new", path.name):
                path.unlink()
        if self._stored.pending is None:
            self._lock.seek(0)
            hidden = Path(os.fsdecode(self._lock.read()))
            if _HIDDEN_NAME.fullmatch(hidden.name):
                with suppress(OSError, ValueError):  # its folder may be out of use, or its path torn
                    hidden.unlink(missing_ok=True)
                    self._files.sync_folder(hidden.parent)

    @contextmanager
    def _naming_errors(self, participle: str) -> Iterator[None]:
        try:
            yield
        except PositionError:
            raise
        except BlockingIOError as error:
            raise PositionError(f"another export is using {self._path}; wait until it has ended") from error
        except OSError as error:
            raise PositionError(f"{self._path} cannot be {participle}: {error.strerror or error}") from error


def _add_name(hidden: Path, path: Path) -> bool:
    """Give the file ``hidden`` the name ``path``. Returns False if that name is taken."""
    try:
        os.link(hidden, path)
    except OSError:  # it is taken, or this file system has no hard links
        if os.path.lexists(path):
            return False
        hidden.rename(path)
    return True
