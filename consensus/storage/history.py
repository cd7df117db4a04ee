"""The files of a node's history. They are never changed, and the oldest make room for new ones.

Layout, in the folder of an incarnation::

    history/<first>-<last>.blocks   the blocks of these slots, after the length of their head and the head
    history.marks                   the ``Marks``

A failing disk stops nothing here: ``trouble`` says what has happened, and the slots become a gap.
Only :meth:`HistoryFiles.__init__` is for the event loop; the other methods are for threads.
"""

from __future__ import annotations

import logging
import re
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from consensus.history.blocks import Block, Column, Damaged, Sealed, checked, seal
from consensus.history.holdings import Excuses, Span, joined, widest, without
from consensus.protocol.messages.bulk import PackedBulk
from consensus.protocol.types import AccountId, Slot, TxId
from consensus.storage.files import Files

FILE_BYTES_MAX: Final = 4 << 20
FILES_MIN: Final = 8
"""With a small bound, files are smaller, so that dropping one does not take most of the history."""
_PAGE_BYTES: Final = 4_096
_LENGTH_BYTES: Final = 4
_NAME: Final = re.compile(r"(\d{1,19})-(\d{1,19})\.blocks")

_log = logging.getLogger(__name__)


class Unreadable(Exception):
    """A file cannot be read. If it is damaged or gone, ``stored`` has only its intact blocks from now on."""


class Marks(msgspec.Struct, frozen=True):
    """``dropped`` is the last slot that this node has dropped for room.

    ``prepared_bulks`` has the transfers of the bulks that were undecided when the newest file was written.
    """

    excuses: Excuses = {}
    dropped: Slot = 0
    prepared_bulks: list[tuple[TxId, PackedBulk]] = []


class _Head(msgspec.Struct, array_like=True):
    """The span and size of each block, and the lowest version of each account, so that queries skip files."""

    blocks: list[tuple[Span, int]]
    accounts: Column
    versions: Column


class File(NamedTuple):
    span: Span
    size: int

    @property
    def name(self) -> str:
        return f"{self.span.first:012}-{self.span.last:012}.blocks"


class HistoryFiles:
    """``stored``, their ``spans`` and ``marks`` are replaced and never changed, so any thread may read them.

    ``first_excuses`` hold if the history is new. ``accounts`` is the highest account id.
    """

    def __init__(
        self, files: Files, incarnation: Path, bytes_max: int, accounts: int, first_excuses: Excuses
    ) -> None:
        self._set_stored([])
        self.marks = Marks(first_excuses)
        self.trouble = ""
        self.is_closed = False
        self.file_bytes = min(FILE_BYTES_MAX, bytes_max // FILES_MIN)
        self._files, self._bytes_max, self._accounts = files, bytes_max, accounts
        self._folder, self._marks_path = incarnation / "history", incarnation / "history.marks"
        self._written_marks: Marks | None = None
        self._lock = threading.RLock()
        with self._surviving("reading", self._marks_path), suppress(FileNotFoundError):
            data = files.read(self._marks_path)
            self.marks = Marks()
            self.marks = self._written_marks = msgspec.msgpack.decode(checked(data), type=Marks)
        with self._surviving("listing", self._folder), suppress(FileNotFoundError):
            self._list()

    def _list(self) -> None:
        found = []
        for name in self._files.names(self._folder):
            if match := _NAME.fullmatch(name):
                found.append(File(Span(int(match[1]), int(match[2])), (self._folder / name).stat().st_size))
            elif name.endswith(".new"):
                with self._surviving("removing", self._folder / name):
                    self._files.remove(self._folder / name)
        self._set_stored(found)

    def _set_stored(self, files: Iterable[File]) -> None:
        self.stored = tuple(sorted(files))
        self.spans = joined(file.span for file in self.stored)
        self.size = sum(file.size for file in self.stored)

    @contextmanager
    def _surviving(self, action: str, path: Path) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # even a defect here must not keep the checkpoint from being written
            self._report(action, path, error)

    def _report(self, action: str, path: Path, error: Exception) -> None:
        trouble = f"{action} {path} failed: {getattr(error, 'strerror', None) or error}"
        if trouble != self.trouble and not self.is_closed:
            is_defect = not isinstance(error, OSError | Damaged)
            _log.error("the history may have a gap until peers fill it: %s", trouble, exc_info=is_defect)
        self.trouble = trouble

    # --- writing ---------------------------------------------------------------------------

    def write(
        self,
        blocks: Sequence[Sealed],
        excuses: Excuses,
        prepared_bulks: list[tuple[TxId, PackedBulk]] | None = None,
    ) -> bool:
        """Store those of ``blocks`` that are neither stored nor dropped. Returns False if the disk fails.

        The prepared bulks are written last: until then, the journal from the last checkpoint on has them.
        """
        is_written = False
        with self._lock, self._surviving("writing", self._folder):
            self.marks = replace(self.marks, excuses=widest(self.marks.excuses, excuses))
            present = [Span(0, self.marks.dropped), *self.spans]
            new_blocks = [block for block in blocks if without(block.span, present)]
            for group in self._groups(new_blocks):
                self._store(group)
            self._make_room()
            if prepared_bulks is not None:
                self.marks = replace(self.marks, prepared_bulks=prepared_bulks)
            if self.marks != self._written_marks and not self.is_closed:
                self._replace(self._marks_path, seal(self.marks))
                self._written_marks = self.marks
            self.trouble, is_written = "" if new_blocks else self.trouble, True
        return is_written

    def _groups(self, blocks: list[Sealed]) -> Iterator[list[Sealed]]:
        """Consecutive blocks, each group for one file."""
        group: list[Sealed] = []
        size = 0
        for block in sorted(blocks):
            if group and (block.span.first != group[-1].span.last + 1 or size >= self.file_bytes):
                yield group
                group, size = [], 0
            group.append(block)
            size += len(block.data)
        if group:
            yield group

    def _store(self, blocks: list[Sealed]) -> None:
        head = seal(self._head_of(blocks))
        data = b"".join([len(head).to_bytes(_LENGTH_BYTES), head, *(block.data for block in blocks)])
        file = File(Span(blocks[0].span.first, blocks[-1].span.last), len(data))
        self._make_room(file)
        if file.span.last > self.marks.dropped and not self.is_closed:
            if not self._folder.is_dir():
                self._folder.mkdir()
                self._files.sync_folder(self._folder.parent)
            self._replace(self._folder / file.name, data)
            self._set_stored((*self.stored, file))

    def _replace(self, path: Path, data: bytes) -> None:
        try:
            self._files.replace_file(path, data)
        finally:  # on a full disk, the journal needs the room of a half-written file
            self._files.remove(path.with_name(f"{path.name}.new"))

    def _head_of(self, blocks: list[Sealed]) -> _Head:
        """An account's versions rise along the log, so the first block that has it has the lowest."""
        is_new = np.ones(self._accounts + 1, np.bool_)
        all_accounts, all_versions = [np.zeros(0, np.int64)], [np.zeros(0, np.int64)]
        for block in blocks:
            accounts, versions = block.open().versions()
            if len(legs := is_new[accounts].nonzero()[0]):
                legs = legs[versions[legs].argsort()]
                new_accounts, firsts = np.unique(accounts[legs], return_index=True)
                all_accounts.append(new_accounts)
                all_versions.append(versions[legs[firsts]])
                is_new[new_accounts] = False
        columns = (Column.of(np.concatenate(each)) for each in (all_accounts, all_versions))
        return _Head([(block.span, len(block.data)) for block in blocks], *columns)

    def _make_room(self, *new: File) -> None:
        """Drop the oldest slots, which may be those of ``new``, until the rest is within the bound."""
        room = self._bytes_max
        for file in sorted((*self.stored, *new), reverse=True):
            room -= -(-file.size // _PAGE_BYTES) * _PAGE_BYTES
            if room < 0:
                dropped = max(self.marks.dropped, file.span.last)
                self.marks = replace(
                    self.marks, dropped=dropped, excuses=widest(self.marks.excuses, {"retention": dropped})
                )
                break
        while self.stored and self.stored[0].span.last <= self.marks.dropped:
            oldest = self.stored[0]
            self._set_stored(self.stored[1:])
            self._files.remove(self._folder / oldest.name)

    # --- reading ---------------------------------------------------------------------------

    def blocks_with(self, file: File, account: AccountId, high: int) -> Iterator[Block]:
        """The blocks of ``file``, newest first; none if it has no version of ``account`` up to ``high``."""
        with self._discarding_if_damaged(file), (self._folder / file.name).open("rb") as stream:
            head = _read_head(stream, file)
            if any(head.versions[i] <= high for i in head.accounts.find(account)):
                offset = stream.tell() + sum(size for _, size in head.blocks)
                for span, size in reversed(head.blocks):
                    offset = stream.seek(offset - size)
                    yield Sealed(span, stream.read(size)).open()

    def block_of(self, file: File, slot: Slot) -> Sealed | None:
        with self._discarding_if_damaged(file), (self._folder / file.name).open("rb") as stream:
            for span, size in _read_head(stream, file).blocks:
                if span.has(slot):
                    checked(data := stream.read(size))
                    return Sealed(span, data)
                stream.seek(size, 1)
        return None

    @contextmanager
    def _discarding_if_damaged(self, file: File) -> Iterator[None]:
        try:
            yield
        except (FileNotFoundError, Damaged) as error:
            with self._lock:
                if file in self.stored:  # or else it was dropped meanwhile
                    self._set_stored(each for each in self.stored if each != file)
                    with self._surviving("renaming", self._folder / file.name), suppress(FileNotFoundError):
                        self._files.rename(self._folder / file.name, self._folder / "damaged")
                        self.write(list(_intact_blocks(self._folder / "damaged", file)), {})
                    self._report("reading", self._folder / file.name, error)
            raise Unreadable(self.trouble) from error
        except OSError as error:
            self._report("reading", self._folder / file.name, error)
            raise Unreadable(self.trouble) from error


def _intact_blocks(path: Path, file: File) -> Iterator[Sealed]:
    with path.open("rb") as stream, suppress(Damaged):
        for span, size in _read_head(stream, file).blocks:
            with suppress(Damaged):
                checked(data := stream.read(size))
                yield Sealed(span, data)


def _read_head(stream: BinaryIO, file: File) -> _Head:
    length = min(file.size, int.from_bytes(stream.read(_LENGTH_BYTES)))
    head = msgspec.msgpack.decode(checked(stream.read(length)), type=_Head)
    if Span(head.blocks[0][0].first, head.blocks[-1][0].last) != file.span:
        raise Damaged("it has other slots than its name says")
    return head
