"""Stores a node's history of transfers in immutable files. The oldest are deleted to make room for new ones.

Layout, in the folder of an incarnation::

    history/<first>-<last>.blocks   the transfers of these slots, in blocks; see history_file.py
    history/<first>-<last>.aside    the same, but perhaps undone since; see ``HistoryFiles.begin``
    history.marks                   metadata; see ``Marks``
    history.floor-<bytes>           see history_room.py
    history-<id>/, history-<id>.marks   the same for a retired cluster

*Excuses* say why slots are missing: for each cause, the last slot that it explains. The *bound* is how much
of the disk the history may take (``history_room.py``).

A disk error here does not stop the node: ``trouble`` says what has happened, and the slots become a gap. Only
``__init__`` and ``begin`` run on the event loop; the other methods run on threads.
"""

import logging
import re
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from operator import attrgetter
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from consensus.history.blocks import Block, Damaged, Sealed, checked, seal
from consensus.history.holdings import Excuses, Span, common, edges, joined, widest, without
from consensus.history.times import Stamp, Times, merged
from consensus.protocol.messages.bulk import PackedBulk
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, Slot, TxId
from consensus.storage import history_file
from consensus.storage.files import Files
from consensus.storage.history_file import File
from consensus.storage.history_room import Room

FILE_BYTES_MAX: Final = 4 << 20
FILES_MIN: Final = 8
"""The least number of files into which a history of the maximum size is divided.

History is deleted a file at a time, so one file must not hold most of it.
"""
_NAME: Final = re.compile(r"(\d{1,19})-(\d{1,19})\.(blocks|aside)")
_by_span: Final = attrgetter("span")

_log = logging.getLogger(__name__)


class Unreadable(Exception):
    """A history file cannot be read.

    If it is damaged or gone, ``HistoryFiles.stored`` lists only its intact blocks from now on.
    """


class Marks(msgspec.Struct, frozen=True):
    """The metadata of a node's history, which are stored beside its files of transfers.

    ``dropped`` is the last slot that was deleted to save space. ``prepared_bulks`` has the transfers of the
    bulks that were undecided when the newest file was written, and ``written`` is the last slot that the
    files had then. Release 0.7 stored neither ``written`` nor ``times``.
    """

    excuses: Excuses = {}
    dropped: Slot = 0
    prepared_bulks: list[tuple[TxId, PackedBulk]] = []
    times: Times = Times()
    written: Slot | None = None


def make_room_for_start(files: Files, topology: Topology, incarnation: Path) -> None:
    """If the disk is nearly full, delete old history so that the node can start.

    Call this before the checkpoint and the journal are opened, since opening them needs room too.
    """
    HistoryFiles(files, incarnation, topology, {}).make_room(topology.limits.segment_bytes)


class HistoryFiles:
    """The files of one cluster's history on one node.

    Any thread may read the attributes, since their values are replaced whole and never changed in place.

    Args:
        first_excuses: for a new history, the reasons why earlier slots are missing.
        is_in_use: whether ``files`` may from now on ask this history to free disk space for other writes.
        retired: the retired cluster whose history this is, or 0 for the node's own cluster.
    """

    def __init__(
        self,
        files: Files,
        incarnation: Path,
        topology: Topology,
        first_excuses: Excuses,
        is_in_use: bool = True,
        retired: ClusterId = 0,
    ) -> None:
        self._set_files([], [])
        self.marks = Marks(first_excuses)
        self.room = Room(files, incarnation, topology.limits)
        self.trouble = ""
        self.is_closed = False
        self.file_bytes = min(FILE_BYTES_MAX, topology.limits.history_bytes // FILES_MIN)
        self._files = files
        self._folder = incarnation / (f"history-{retired}" if retired else "history")
        self._marks_path = self._folder.with_suffix(".marks")
        self._written_marks: Marks | None = None
        self._lock = threading.RLock()
        with self._surviving("reading", self._marks_path), suppress(FileNotFoundError):
            data = files.read(self._marks_path)
            self.marks = Marks()
            self.marks = self._written_marks = msgspec.msgpack.decode(checked(data), type=Marks)
        with self._surviving("listing", self._folder), suppress(FileNotFoundError):
            self._list()
        if is_in_use:
            files.room_maker = self.make_room

    def _list(self) -> None:
        found: dict[str, list[File]] = {"blocks": [], "aside": []}
        for name in self._files.names(self._folder):
            path = self._folder / name
            if match := _NAME.fullmatch(name):
                found[match[3]].append(File(path, Span(int(match[1]), int(match[2])), path.stat().st_size))
            elif _NAME.fullmatch(name.removesuffix(".new")):
                with self._surviving("removing", path):
                    self._files.remove(path)
        self._set_files(found["blocks"], found["aside"])

    def _set_files(self, stored: Iterable[File], aside: Iterable[File]) -> None:
        self.stored, self.aside = tuple(sorted(stored, key=_by_span)), tuple(sorted(aside, key=_by_span))
        self.spans = joined(file.span for file in self.stored)
        self.size = sum(file.size for file in (*self.stored, *self.aside))

    def _forget(self, gone: Iterable[File]) -> None:
        gone = set(gone)
        self._set_files(set(self.stored) - gone, set(self.aside) - gone)

    def _remove(self, gone: Sequence[File]) -> None:
        if gone:
            self._forget(gone)
        for file in gone:
            self._files.remove(file.path)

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

    # --- slots that may be of another log ----------------------------------------------------

    def begin(self, checkpoint: Slot, times: Times) -> None:
        """At the node's start, set aside the history after slot ``checkpoint``, and apply the size limit.

        Those slots may be wrong: if an older copy was put over the node's folder, they were undone, and the
        log will reuse their numbers. But after a mere crash they are valid, and may be the only copy. So they
        are kept for :meth:`take_back`.
        """
        marks, retention = self.marks, self.marks.excuses.get("retention", 0)
        self.marks = replace(
            marks,
            dropped=min(marks.dropped, checkpoint),
            excuses=marks.excuses | {"retention": checkpoint} if retention > checkpoint else marks.excuses,
            times=replace(marks.times, stamps=[each for each in marks.times.stamps if each[0] <= checkpoint]),
        )
        doubted = [file for file in self.stored if file.span.last > checkpoint]
        self._forget(doubted)
        with self._surviving("setting aside a part of", self._folder):
            for file in doubted:
                self._set_aside(file, checkpoint)
            if marks.written is not None:  # the marks were put back too, and know nothing of later files
                self._remove([file for file in self.aside if file.span.last > marks.written])
            if self._folder.is_dir():  # also for what a killed process has renamed
                self._files.sync_folder(self._folder)
        self.write([], {}, times)

    def _set_aside(self, file: File, checkpoint: Slot) -> None:
        if file.span.first <= checkpoint:
            with self._surviving("writing", self._folder):
                for group in self._groups(self._lacking_parts(file, [Span(1, checkpoint)])):
                    self._add(*self._encoded(group))
        path = file.path.with_suffix(".aside")
        self._files.rename(file.path, path)
        others = (each for each in self.aside if each.path != path)
        self._set_files(self.stored, (*others, File(path, file.span, file.size)))

    def take_back(self, spans: list[Span]) -> bool:
        """Return the slots ``spans`` to the history, from the files that :meth:`begin` has set aside.

        The result says whether the history now has all these slots.
        """
        with self._lock, self._surviving("reading", self._folder):
            for file in self.aside:
                if not (wanted := common([file.span], spans)):
                    continue
                with suppress(FileNotFoundError):
                    if not self.write(self._lacking_parts(file, wanted), {}):
                        break
                if not self._has(wanted):  # it is damaged or gone
                    self._remove([file])
        return self._has(spans)

    def _has(self, spans: list[Span]) -> bool:
        return not any(without(span, self.spans) for span in spans)

    def _lacking_parts(self, file: File, spans: list[Span]) -> list[Sealed]:
        lacking = common(spans, without(file.span, self.spans))
        return [
            Sealed.of(block.open().within(part))
            for block in file.intact_blocks()
            for part in common([block.span], lacking)
        ]

    def _superseded(self, new: Sequence[Sealed] = ()) -> list[File]:
        """The files that were set aside at the start, and are no longer needed.

        Each of their slots is stored again, is in ``new``, or was deleted as too old by this node or a peer.
        """
        settled = [Span(0, self.marks.excuses.get("retention", 0)), *self.spans, *map(_by_span, new)]
        return [file for file in self.aside if not without(file.span, settled)]

    # --- writing ---------------------------------------------------------------------------

    def write(
        self,
        blocks: Sequence[Sealed],
        excuses: Excuses,
        times: Times = Times(),  # noqa: B008  (it is frozen)
        prepared_bulks: list[tuple[TxId, PackedBulk]] | None = None,
    ) -> bool:
        """Store the ``blocks`` of transfers that are new, and the metadata. Returns False if the disk fails.

        Blocks whose slots were deleted as too old are not stored again. ``prepared_bulks`` are the transfers
        of the undecided bulks. They are written last, with the metadata; if the node crashes before that, it
        recovers them from its journal.
        """
        is_written = False
        with self._lock, self._surviving("writing", self._folder):
            marks = self.marks
            self.marks = replace(
                marks, excuses=widest(marks.excuses, excuses), times=merged(marks.times, times)
            )
            present = [Span(0, self.marks.dropped), *self.spans]
            new_blocks = [block for block in blocks if without(block.span, present)]
            superseded = self._superseded(new_blocks)
            for group in self._groups(new_blocks):
                file, data = self._encoded(group)
                self._keep_within_bound(superseded, file)
                self._add(file, data)
            self._remove(self._superseded())
            self._keep_within_bound([])
            if prepared_bulks is not None:
                self.marks = replace(self.marks, prepared_bulks=prepared_bulks)
            self._write_marks()
            self.trouble, is_written = "" if new_blocks else self.trouble, True
        return is_written

    def write_before_checkpoint(
        self, blocks: Sequence[Sealed], excuses: Excuses, times: Times, bulks: list[tuple[TxId, PackedBulk]]
    ) -> None:
        """Like :meth:`write`, but delete old history if the coming checkpoint needs the disk space.

        That is done both before and after the write, since the history's own metadata need some space too.
        """
        with self._surviving("making room in", self._folder):
            needed = self.room.checkpoint_bytes()
            self.make_room(needed, is_exact=False)
            self.write(blocks, excuses, times, bulks)
            self.make_room(needed, is_exact=False)

    def _groups(self, blocks: list[Sealed]) -> Iterator[list[Sealed]]:
        """Divide ``blocks`` into groups, one per file. A group ends at a gap, or when its file is full."""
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

    def _encoded(self, blocks: list[Sealed]) -> tuple[File, bytes]:
        data = history_file.encode(blocks)
        span = Span(blocks[0].span.first, blocks[-1].span.last)
        return File(self._folder / f"{span.first:012}-{span.last:012}.blocks", span, len(data)), data

    def _add(self, file: File, data: bytes) -> None:
        if file.span.last > self.marks.dropped and not self.is_closed:
            if not self._folder.is_dir():
                self._folder.mkdir()
                self._files.sync_folder(self._folder.parent)
            self._replace(file.path, data)
            self._set_files((*self.stored, file), self.aside)

    def _write_marks(self) -> None:
        times = merged(self.marks.times, Times(list(self._stamps_at_gaps())))
        written = max((file.span.last for file in (*self.stored[-1:], *self.aside)), default=0)
        self.marks = replace(
            self.marks, times=times.near(edges(self.spans, self.marks.excuses)), written=written
        )
        if self.marks != self._written_marks and not self.is_closed:
            self._replace(self._marks_path, seal(self.marks))
            self._written_marks = self.marks

    def _stamps_at_gaps(self) -> Iterator[Stamp]:
        """Yield a (slot, time) for both ends of each run of stored slots, so that the gaps can be dated.

        The times are those of the run's first and last commit. Ends that the metadata have already are
        skipped.
        """
        stamped = dict(self.marks.times.stamps)
        for span in self.spans:
            files = [file for file in self.stored if span.has(file.span.first)]
            if span.first - 1 not in stamped:
                yield from _stamp_of(files, span.first - 1, is_last=False)
            if span.last not in stamped:
                yield from _stamp_of(files[::-1], span.last, is_last=True)

    def _replace(self, path: Path, data: bytes) -> None:
        try:
            self._files.replace_file(path, data)
        finally:  # on a full disk, the journal needs the room of a half-written file
            self._files.remove(path.with_name(f"{path.name}.new"))

    # --- room --------------------------------------------------------------------------------

    def make_room(self, needed: int, is_exact: bool = True) -> None:
        """Delete old history, if that helps the journal or the checkpoint to write ``needed`` bytes.

        Those writes come first, because the node must stop if one fails. If ``is_exact`` is False, ``needed``
        is only an upper bound.
        """
        with self._surviving("making room in", self._folder):
            if not self.room.lack(needed):
                return
            with self._lock:
                dropped = self.marks.dropped
                self._keep_within_bound([])
                if lack := self.room.lack(needed):
                    files = sorted((*self.stored, *self.aside), key=_by_span)
                    sizes = [file.size_on_disk for file in files]
                    helps = self.room.can_help(needed, is_exact, sizes)
                    if helps and (count := self.room.give_up(sum(sizes), lack, sizes)):
                        self._drop_through(files[count - 1])
                if self.marks.dropped != dropped:
                    self._write_marks()

    def _keep_within_bound(self, superseded: list[File], *new: File) -> None:
        """Delete the oldest slots until the history, with the files ``new``, is within its size limit.

        If necessary, even slots in ``new`` are dropped. The files in ``superseded`` are about to be deleted,
        so their size does not count.
        """
        gave_way = self.room.gives_way
        room = self.room.bound(_size_on_disk(*self.stored, *self.aside), _size_on_disk(*new))
        if self.room.gives_way and not gave_way:
            _log.warning("the disk is nearly full: the history stops growing, and drops its oldest slots")
        counted = [*self.stored, *new, *(file for file in self.aside if file not in superseded)]
        newest = max((file.span.last for file in (*self.stored, *new)), default=0)
        # What was set aside ahead of the log may be false, and so must not displace what is true.
        while _size_on_disk(*counted) > room and counted[-1].span.first > newest:
            self._remove([counted.pop()])
        for file in sorted(counted, key=_by_span, reverse=True):
            room -= file.size_on_disk
            if room < 0:
                self._drop_through(file)
                break
        self._remove([file for file in self.stored if file.span.last <= self.marks.dropped])

    def _drop_through(self, file: File) -> None:
        """Delete ``file`` and all older files, and record their slots as deleted for good.

        The slots of a file that was set aside as untrusted are not recorded as deleted. They may have been
        undone, and the log may then use their numbers again.
        """
        older = [each for each in (*self.stored, *self.aside) if each.span.last <= file.span.last]
        trusted = [each for each in (*older, file) if each not in self.aside]
        if trusted:
            marks, newest = self.marks, max(trusted, key=_by_span)
            dropped = max(marks.dropped, newest.span.last)
            self.marks = replace(
                marks,
                dropped=dropped,
                excuses=widest(marks.excuses, {"retention": dropped}),
                times=merged(marks.times, Times(_stamp_of([newest], newest.span.last, is_last=True))),
            )
        self._remove(older)

    # --- reading ---------------------------------------------------------------------------

    def blocks_with(self, file: File, account: AccountId, high: int) -> Iterator[Block]:
        with self._discarding_if_damaged(file):
            yield from file.blocks_with(account, high)

    def block_of(self, file: File, slot: Slot) -> Sealed:
        with self._discarding_if_damaged(file):
            return file.block_of(slot)

    def check(self) -> None:
        """Check for history files that were deleted or truncated, and for a disk that is nearly full."""
        for file in self.stored:
            with suppress(Unreadable), self._discarding_if_damaged(file):  # ``trouble`` has the reason
                file.check_length()
        self.write([], {})

    @contextmanager
    def _discarding_if_damaged(self, file: File) -> Iterator[None]:
        try:
            yield
        except (FileNotFoundError, Damaged) as error:
            with self._lock:
                if file in self.stored:  # or else it was dropped meanwhile
                    self._forget([file])
                    with self._surviving("renaming", file.path), suppress(FileNotFoundError):
                        damaged = File(self._folder / "damaged", file.span, file.size)
                        self._files.rename(file.path, damaged.path)
                        self.write(list(damaged.intact_blocks()), {})
                    self.write([], {})  # for the times around the new gap
                    self._report("reading", file.path, error)
            raise Unreadable(self.trouble) from error
        except OSError as error:
            self._report("reading", file.path, error)
            raise Unreadable(self.trouble) from error


def _size_on_disk(*files: File) -> int:
    return sum(file.size_on_disk for file in files)


def _stamp_of(files: list[File], slot: Slot, is_last: bool) -> list[Stamp]:
    """Return ``[(slot, time)]`` with the time of the first commit in ``files``, or the last if ``is_last``.

    Only the first file that has commits is used. The result is empty if there is none. An unreadable file is
    no error here, since queries report it.
    """
    with suppress(OSError, Damaged):
        for file in files:
            if (time_ms := file.outermost_time_ms(is_last)) is not None:
                return [(slot, time_ms)]
    return []
