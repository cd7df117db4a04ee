"""Indexes a trace recording by dividing it into blocks of lines that can be read independently.

A recording has one JSON value per line: a header, events, and keyframes. :mod:`consensus.trace.reader` uses
the blocks to seek. There are two types of recording:

* A *ring* is a folder of files called *segments*. As it grows, the oldest segments are deleted. Each segment
  is one block.
* A single file may hold a gibibyte of uncompressed data. It is divided into blocks at the first seek.

Decompression cannot start at an arbitrary offset of a gzip file. However, a gzip file can consist of several
independently compressed *members*, and :func:`write_gzip_members` writes such files. In them, each block
starts at a member. In other gzip files, each block keeps a copy of the state that the decompressor had at its
start.

The most recently used indexes stay in memory. An index is also stored in a file next to the recording, unless
it contains decompressor states, which cannot be serialized.
"""

import gzip
import os
import zlib
from collections import deque
from collections.abc import Iterable, Iterator
from functools import lru_cache, partial
from itertools import islice
from pathlib import Path
from typing import IO, Any, Final, NamedTuple, Self

import msgspec

from consensus.trace import index_file
from consensus.trace.events import TraceError

BLOCK_BYTES: Final = 8 << 20
"""The uncompressed size at which a block ends, in a recording that is a single file.

A reader seeks to the start of a block, so it scans about this much at most to find an event.
"""
MEMBER_BYTES: Final = 6 << 20
"""The uncompressed size of a *member*: an independently compressed part of a gzip file.

A block ends at the end of a member if it can, since reading can start afresh there. This size is below
``BLOCK_BYTES``, so that the member ends before the block is full.
"""
PIECE_BYTES: Final = 1 << 18
COMPRESSED_PIECE_BYTES: Final = 1 << 14
LINE_BYTES_MAX: Final = 16 << 20
"""The maximum length of a line. A longer one is taken as damage, and reading stops there.

Even the largest keyframe, a snapshot of the state that pages show, is far smaller.
"""
RARE_MAX: Final = 64
"""A kind of event is *rare* in a block if the block has at most this many events of that kind."""
DIGEST_BYTES_MAX: Final = 1 << 15
"""Maximum total size of the rare events that a block's summary (:class:`Digest`) holds."""
SEGMENTS_MAX: Final = 1_750
"""Maximum number of *segments* (the files in a recording's folder) whose summaries are cached.

That is slightly more than the site keeps on disk, which is five recordings of the maximum size.
"""
FILES_MAX: Final = 4
"""Maximum number of single-file recordings whose index is cached in memory.

The limit is low because one index can take 15 MB. It has up to 128 blocks, each with a decompressor's state
(40 KB), a summary of its events, and a compressed snapshot of the state that pages show.
"""
TAIL_CHUNKS: Final = 40
"""Number of chunks that :func:`end_of` keeps from the end of a file.

A *chunk* is the data of one read, cut at line boundaries. Together, these chunks hold a few MB. That is
normally enough to include a keyframe (a snapshot of the state), without which :func:`end_of` must index the
whole file.
"""
GZIP_WBITS: Final = 16 + zlib.MAX_WBITS


class Line(msgspec.Struct, gc=False):
    """The fields that are decoded from every line.

    Attributes:
        ts: the highest timestamp up to this line. The timestamps in the file can go backwards, because the
            nodes' clocks differ slightly.
        k: the kind of the event; empty in a header or a keyframe.
        q: the event's order number in the run.
        v: the schema version in a header; 0 in an event or a keyframe.
    """

    ts: int = 0
    k: str = ""
    q: int = 0
    v: int = 0


class Point(NamedTuple):
    ts: int
    q: int


class Place(NamedTuple):
    """A physical location in a file, at which reading can start.

    Attributes:
        offset: the offset in the file.
        inflate: the zlib decompressor, in its state at ``offset``; None if a new decompressor will do.
        skip: the number of uncompressed bytes to discard before the first line.
    """

    offset: int = 0
    inflate: Any = None
    skip: int = 0


class Digest(NamedTuple):
    """A summary of a block, with its rare events.

    Attributes:
        end: the position after the block.
        common: the kinds of events that the digest leaves out. Such a kind has more than :data:`RARE_MAX`
            events, or its events did not fit into :data:`DIGEST_BYTES_MAX`.
        rare: all events of the other kinds, in order, each as its decoded fields and its raw line.
    """

    end: Point
    common: frozenset[str]
    rare: tuple[tuple[Line, bytes], ...]


class Block(NamedTuple):
    """The lines of a file from ``place`` on.

    Attributes:
        start: the position before the block; None if unknown (no keyframe has been written yet).
        keyframe: the position of the first keyframe in the block; None if there is none.
        lines: the number of lines; None for all up to the end of the file.
        digest: the block's digest; None until it is needed.
        folded: a cache for the state that the events before the block produce. The list is empty until a
            reader appends that state, compressed. None if the block has no such cache.
    """

    path: Path
    place: Place = Place()
    start: Point | None = None
    keyframe: Point | None = None
    lines: int | None = None
    digest: Digest | None = None
    folded: list[bytes] | None = None


class _StoredBlock(NamedTuple):
    """A block of a recording, as it is saved in the index file.

    ``offset`` is where the block begins in the recording. Decompression can start afresh there.
    """

    offset: int
    start: Point | None
    keyframe: Point | None
    lines: int | None
    digest: Digest


_decode_lines: Final = msgspec.json.Decoder(Line).decode_lines


def _is_keyframe(line: Line) -> bool:
    return not line.k and not line.v


def malformed_line_error(error: msgspec.DecodeError) -> TraceError:
    return TraceError(f"a line is not a JSON object of the schema: {error}")


class _Decompressor:
    """Reads the uncompressed data of a file in pieces, up to the end or to damaged gzip data."""

    def __init__(self, file: IO[bytes], place: Place, *, is_gzip: bool) -> None:
        self._file = file
        self._is_gzip = is_gzip
        self._zlib_decompressor = (
            zlib.decompressobj(GZIP_WBITS) if place.inflate is None else place.inflate.copy()
        )
        self.member_offset: int | None = None
        """The file offset of the gzip member that starts with the latest piece; None if no member does."""
        file.seek(place.offset)

    def next_place(self) -> Place:
        return Place(self._file.tell(), self._zlib_decompressor.copy())

    def read_piece(self) -> bytes:
        if not self._is_gzip:
            return self._file.read(PIECE_BYTES)
        piece = b""
        self.member_offset = None
        while not piece:
            compressed_data = b""
            if self._zlib_decompressor.eof:  # another gzip member may follow
                compressed_data = self._zlib_decompressor.unused_data
                self.member_offset = self._file.tell() - len(compressed_data)
                self._zlib_decompressor = zlib.decompressobj(GZIP_WBITS)
            compressed_data = compressed_data or self._file.read(COMPRESSED_PIECE_BYTES)
            if not compressed_data:
                break
            try:
                piece = self._zlib_decompressor.decompress(compressed_data)
            except zlib.error:
                break
        return piece


def raw(block: Block) -> Iterator[bytes]:
    """The complete lines of a block, without newlines. Yields nothing if the segment has been deleted."""
    return islice((line for chunk in _chunks(block) for line in _split_lines(chunk)), block.lines)


def read(block: Block) -> Iterator[tuple[Line, bytes]]:
    """The lines of a block, each with its decoded :class:`Line`.

    Raises:
        TraceError: a line is not JSON of the schema.
    """
    highest_ts = 0 if block.start is None else block.start.ts
    return islice(_decode_with_rising_times(_chunks(block), highest_ts), block.lines)


def _decode_with_rising_times(chunks: Iterable[bytes], highest_ts: int) -> Iterator[tuple[Line, bytes]]:
    """Decode lines, and replace each line's time with the highest time so far.

    ``highest_ts`` is the highest time before the first chunk.
    """
    for chunk in chunks:
        try:
            lines = _decode_lines(chunk)
        except msgspec.DecodeError as error:
            raise malformed_line_error(error) from error
        for line in lines:
            if line.ts < highest_ts:
                line.ts = highest_ts
            else:
                highest_ts = line.ts
        yield from zip(lines, _split_lines(chunk), strict=True)


def _split_lines(chunk: bytes) -> list[bytes]:
    return [raw_line for raw_line in chunk.split(b"\n") if raw_line and not raw_line.isspace()]


def _chunks(block: Block) -> Iterator[bytes]:
    try:
        file = block.path.open("rb", buffering=0)
    except FileNotFoundError:
        return
    with file:
        decompressor = _Decompressor(file, block.place, is_gzip=block.path.suffix == ".gz")
        bytes_to_skip = block.place.skip
        partial_line = b""
        while piece := decompressor.read_piece():
            chunk, newline, partial_line = (partial_line + piece[bytes_to_skip:]).rpartition(b"\n")
            bytes_to_skip = max(0, bytes_to_skip - len(piece))
            if newline:
                yield chunk
            elif len(partial_line) > LINE_BYTES_MAX:
                return


def _build_digest(lines: Iterable[tuple[Line, bytes]]) -> Digest:
    end = Point(0, 0)
    common_kinds: set[str] = set()
    rare_events_by_kind: dict[str, list[tuple[Line, bytes]]] = {}
    for line, raw_line in lines:
        end = Point(line.ts, line.q or end.q)
        kind = line.k
        if not kind or kind in common_kinds:
            continue
        kind_events = rare_events_by_kind.setdefault(kind, [])
        kind_events.append((line, raw_line))
        if len(kind_events) > RARE_MAX:
            common_kinds.add(kind)
            del rare_events_by_kind[kind]
    # Keep the kinds that need the least space; those that do not fit count as common.
    bytes_left = DIGEST_BYTES_MAX
    for kind, kind_events in sorted(rare_events_by_kind.items(), key=lambda item: _total_bytes(item[1])):
        bytes_left -= _total_bytes(kind_events)
        if bytes_left < 0:
            common_kinds.add(kind)
            del rare_events_by_kind[kind]
    events = [event for kind_events in rare_events_by_kind.values() for event in kind_events]
    events.sort(key=lambda line_and_raw: line_and_raw[0].q)
    return Digest(end, frozenset(common_kinds), tuple(events))


def _total_bytes(events: list[tuple[Line, bytes]]) -> int:
    return sum(len(raw_line) for _, raw_line in events)


# --- segments of a ring -----------------------------------------------------------------


def with_start_position(block: Block) -> Block:
    """Return ``block`` with ``start`` filled in: the time and event number at which the block begins.

    They are read from the keyframe (a snapshot of the state) at the head of the block's file. ``start`` stays
    None if that keyframe has not been written yet.
    """
    if block.start is not None:
        return block
    point = _first_keyframe(block.path, *_size_and_mtime(block.path))
    return block._replace(start=point, keyframe=point)


def _size_and_mtime(path: Path) -> tuple[int, int]:
    try:
        stat = os.stat(path)
    except FileNotFoundError:
        return 0, 0
    return stat.st_size, stat.st_mtime_ns


@lru_cache(SEGMENTS_MAX)
def _first_keyframe(path: Path, size: int, mtime_ns: int) -> Point | None:
    """The time and event number of the keyframe in the file's second line; None if there is none.

    ``size`` and ``mtime_ns`` are only part of the cache key, so that a changed file is read again.
    """
    lines = (line for line, _ in read(Block(path)))
    second_line = next(islice(lines, 1, 2), None)
    if second_line is None or not _is_keyframe(second_line):
        return None
    return Point(second_line.ts, second_line.q)


def digest_of(block: Block) -> Digest:
    """The summary of a block's events (see :class:`Digest`).

    If the block does not hold one, it is computed from the block's file, and cached until that file changes.
    """
    return _segment_digest(block.path, *_size_and_mtime(block.path)) if block.digest is None else block.digest


@lru_cache(SEGMENTS_MAX)
def _segment_digest(path: Path, size: int, mtime_ns: int) -> Digest:
    file_stamp = (size, mtime_ns)
    digest = index_file.load(path, file_stamp, Digest)
    if digest is None:
        digest = _build_digest(read(Block(path)))
        index_file.save(path, file_stamp, digest)
    return digest


def end_of(path: Path) -> Point:
    """The time and event number at which a recording's file ends.

    They come from the file's stored index, or else from its last lines. If those lines include no keyframe (a
    snapshot of the state), the whole file is indexed instead.
    """
    stored_blocks = index_file.load(path, _size_and_mtime(path), list[_StoredBlock])
    if stored_blocks:
        return stored_blocks[-1].digest.end
    tail_chunks = deque(_chunks(Block(path)), TAIL_CHUNKS)
    lines = [line for line, _ in _decode_with_rising_times(tail_chunks, 0)]
    if any(_is_keyframe(line) for line in lines):
        return Point(lines[-1].ts, lines[-1].q)
    return digest_of(blocks_of(path)[-1]).end


# --- a single file ----------------------------------------------------------------------


def blocks_of(path: Path) -> tuple[Block, ...]:
    """The blocks of a single file. The first call reads the whole file, unless its index is stored."""
    return _load_or_build_blocks(path, *_size_and_mtime(path))


@lru_cache(FILES_MAX)
def _load_or_build_blocks(path: Path, size: int, mtime_ns: int) -> tuple[Block, ...]:
    file_stamp = (size, mtime_ns)
    stored_blocks = index_file.load(path, file_stamp, list[_StoredBlock])
    if stored_blocks is not None:
        return tuple(
            Block(path, Place(entry.offset), entry.start, entry.keyframe, entry.lines, entry.digest, [])
            for entry in stored_blocks
        )
    blocks = _read_blocks(path)
    if all(block.place.inflate is None for block in blocks):
        rows = [(each.place.offset, each.start, each.keyframe, each.lines, each.digest) for each in blocks]
        index_file.save(path, file_stamp, rows)
    return tuple(blocks)


def _read_blocks(path: Path) -> list[Block]:
    blocks: list[Block] = []
    start, place = Point(0, 0), Place()
    for chunks, next_place in _block_chunks(path):
        lines = list(_decode_with_rising_times(chunks, start.ts))
        keyframes = (Point(line.ts, line.q) for line, _ in lines if _is_keyframe(line))
        digest = _build_digest(lines)
        blocks.append(Block(path, place, start, next(keyframes, None), len(lines), digest, []))
        start, place = digest.end, next_place
    return blocks


def _block_chunks(path: Path) -> Iterator[tuple[list[bytes], Place]]:
    """Divide a file into blocks. For each, yield its data and the place where the next block begins.

    The data is a list of *chunks*, each of which holds whole lines.
    """
    with path.open("rb", buffering=0) as file:
        decompressor = _Decompressor(file, Place(), is_gzip=path.suffix == ".gz")
        chunks: list[bytes] = []
        partial_line = b""
        block_bytes = 0
        while len(partial_line) <= LINE_BYTES_MAX:
            place_if_full = decompressor.next_place() if block_bytes >= BLOCK_BYTES else None
            piece = decompressor.read_piece()
            if not piece:
                break
            if decompressor.member_offset is not None and not partial_line and block_bytes >= MEMBER_BYTES:
                # This gzip member begins at the start of a line, so the next block can begin with it.
                yield chunks, Place(decompressor.member_offset)
                chunks, block_bytes = [], 0
            elif place_if_full is not None and (after_newline := piece.find(b"\n") + 1):
                # The block is full. It ends with the first newline of this piece.
                yield (
                    [*chunks, partial_line + piece[: after_newline - 1]],
                    place_if_full._replace(skip=after_newline),
                )
                chunks, partial_line, piece, block_bytes = [], b"", piece[after_newline:], 0
            block_bytes += len(piece)
            chunk, _, partial_line = (partial_line + piece).rpartition(b"\n")
            chunks.append(chunk)
        yield chunks, Place()


class LineWriter:
    """Writes the lines of a recording to ``file``, which it leaves open.

    The result is a normal gzip file. A new member begins after ``member_bytes`` uncompressed bytes, so that a
    reader can start there. The same lines give the same bytes, as no member holds a name or a time.
    """

    def __init__(self, file: IO[bytes], *, level: int = 6, member_bytes: int | None = None) -> None:
        self._open_member = partial(gzip.GzipFile, "", "wb", level, file, mtime=0)
        self._member_bytes = member_bytes or MEMBER_BYTES
        self._member, self._written_bytes = self._open_member(), 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._member.close()

    def write(self, lines: bytes) -> None:
        if self._written_bytes >= self._member_bytes:
            self._member.close()
            self._member, self._written_bytes = self._open_member(), 0
        self._written_bytes += self._member.write(lines)

    def flush(self) -> None:
        self._member.flush()


def write_gzip_members(lines: Iterable[bytes], file: IO[bytes]) -> Iterator[None]:
    """Write with a :class:`LineWriter`, and yield after each line, so that the caller can watch the file."""
    with LineWriter(file) as writer:
        for line in lines:
            writer.write(line)
            yield
