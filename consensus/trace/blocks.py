"""The index of a trace recording, which divides it into blocks of lines that can be read independently.

A recording has one JSON value per line: a header, events, and *keyframes* (snapshots of the state that the
events produce). It is either a *ring*, a folder of segment files whose oldest ones are dropped, or a single
file. :mod:`consensus.trace.reader` uses the blocks to seek.

Each segment of a ring is one block. A single file, which may hold a gibibyte of uncompressed data, is divided
into blocks at the first seek. A gzip file can consist of several independently compressed *members*. If the
file was written that way (by :func:`members`), each block starts at a member. Otherwise each block keeps a
copy of the decompressor's state at its start.

The most recently used indexes stay in memory. An index is also stored in a file next to the recording, unless
it contains decompressor states, which cannot be serialized.
"""

from __future__ import annotations

import gzip
import os
import zlib
from collections import deque
from collections.abc import Iterable, Iterator
from functools import lru_cache
from itertools import islice
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

import msgspec

from consensus.trace import index_file
from consensus.trace.events import TraceError

BLOCK_BYTES: Final = 8 << 20
"""Uncompressed size of a block of a single file: the most that a reader scans to find an event."""
MEMBER_BYTES: Final = 6 << 20
"""Uncompressed size of a gzip member. It is smaller than a block, so that blocks end where members do."""
PIECE_BYTES: Final = 1 << 18
"""Bytes that are read at a time from an uncompressed file."""
COMPRESSED_PIECE_BYTES: Final = 1 << 14
"""Bytes that are read at a time from a compressed file."""
LINE_BYTES_MAX: Final = 16 << 20
"""A longer line means that the file is corrupt. Even the largest keyframe is far smaller."""
RARE_MAX: Final = 64
"""A block's :class:`Digest` holds the events of a kind only if there are at most this many."""
DIGEST_BYTES_MAX: Final = 1 << 15
SEGMENTS_MAX: Final = 700
"""Maximum number of segments whose digests are cached.

That is slightly more than the site keeps on disk (five full rings).
"""
FILES_MAX: Final = 4
"""Maximum number of single files whose index is cached.

One index takes up to 15 MB: 128 blocks, each with a 40 KB decompressor state, a digest and a compressed
snapshot of the displayed state.
"""
TAIL_CHUNKS: Final = 40
"""Number of chunks that :func:`end_of` keeps from the end of a file.

They hold a few MB, which is more than the distance between two keyframes.
"""
GZIP_WBITS: Final = 16 + zlib.MAX_WBITS
"""The ``wbits`` argument with which zlib reads the gzip format."""


class Line(msgspec.Struct, gc=False):
    """The fields that are decoded from every line.

    ``v``, the schema version, is set only in headers, and ``k``, the kind, only in events. A keyframe has
    neither. ``q`` is the event's order number in the run. ``ts`` is the highest timestamp up to this line.
    The line's own timestamp could go backwards, because the nodes' clocks differ slightly.
    """

    ts: int = 0
    k: str = ""
    q: int = 0
    v: int = 0


class Point(NamedTuple):
    """A position in a recording: the highest time and the highest order number so far."""

    ts: int
    q: int


class Place(NamedTuple):
    """Where to start reading: a file offset, the decompressor's state, and the output bytes to skip."""

    offset: int = 0
    inflate: Any = None
    skip: int = 0


class Digest(NamedTuple):
    """A summary of a block, with its rare events.

    Attributes:
        end: the position after the block.
        common: the kinds with more than :data:`RARE_MAX` events, or whose events did not fit.
        rare: all events of the other kinds, in order.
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
        folded: caches the compressed state at the block's start once a reader has computed it.
    """

    path: Path
    place: Place = Place()
    start: Point | None = None
    keyframe: Point | None = None
    lines: int | None = None
    digest: Digest | None = None
    folded: list[bytes] | None = None


class _StoredBlock(NamedTuple):
    """A block as stored in the index file; ``offset`` is the start of a gzip member."""

    offset: int
    start: Point | None
    keyframe: Point | None
    lines: int | None
    digest: Digest


_decode_lines: Final = msgspec.json.Decoder(Line).decode_lines


def _is_keyframe(line: Line) -> bool:
    return not line.k and not line.v


def malformed(error: msgspec.DecodeError) -> TraceError:
    return TraceError(f"a line is not a JSON object of the schema: {error}")


class _Decompressor:
    """Reads the uncompressed data of a file in pieces, up to the end or to damaged gzip data."""

    def __init__(self, file: IO[bytes], place: Place, *, is_gzip: bool) -> None:
        self._file = file
        self._is_gzip = is_gzip
        self._inflate = zlib.decompressobj(GZIP_WBITS) if place.inflate is None else place.inflate.copy()
        self.member_offset: int | None = None
        """The file offset of the gzip member that began with the last piece; None if none began."""
        file.seek(place.offset)

    def place(self) -> Place:
        """Where to start reading to get the next piece."""
        return Place(self._file.tell(), self._inflate.copy())

    def read_piece(self) -> bytes:
        """The next piece; empty at the end."""
        if not self._is_gzip:
            return self._file.read(PIECE_BYTES)
        piece = b""
        self.member_offset = None
        while not piece:
            data = b""
            if self._inflate.eof:  # another gzip member may follow
                data = self._inflate.unused_data
                self.member_offset = self._file.tell() - len(data)
                self._inflate = zlib.decompressobj(GZIP_WBITS)
            data = data or self._file.read(COMPRESSED_PIECE_BYTES)
            if not data:
                break
            try:
                piece = self._inflate.decompress(data)
            except zlib.error:
                break
        return piece


def raw(block: Block) -> Iterator[bytes]:
    """The complete lines of a block, without newlines. Yields nothing if the segment has been deleted."""
    return islice((line for chunk in _chunks(block) for line in _split(chunk)), block.lines)


def read(block: Block) -> Iterator[tuple[Line, bytes]]:
    """The lines of a block, each with its decoded :class:`Line`.

    Raises:
        TraceError: a line is not JSON of the schema.
    """
    highest_ts = 0 if block.start is None else block.start.ts
    return islice(_decode_with_rising_times(_chunks(block), highest_ts), block.lines)


def _decode_with_rising_times(chunks: Iterable[bytes], highest_ts: int) -> Iterator[tuple[Line, bytes]]:
    """Decode lines, raising each line's time to the highest time so far, which starts at ``highest_ts``."""
    for chunk in chunks:
        try:
            lines = _decode_lines(chunk)
        except msgspec.DecodeError as error:
            raise malformed(error) from error
        for line in lines:
            if line.ts < highest_ts:
                line.ts = highest_ts
            else:
                highest_ts = line.ts
        yield from zip(lines, _split(chunk), strict=True)


def _split(chunk: bytes) -> list[bytes]:
    return [raw_line for raw_line in chunk.split(b"\n") if raw_line and not raw_line.isspace()]


def _chunks(block: Block) -> Iterator[bytes]:
    """The data of a file from the start of a block on, in pieces of complete lines."""
    try:
        file = block.path.open("rb", buffering=0)
    except FileNotFoundError:
        return
    with file:
        source = _Decompressor(file, block.place, is_gzip=block.path.suffix == ".gz")
        skip = block.place.skip
        partial_line = b""
        while piece := source.read_piece():
            chunk, newline, partial_line = (partial_line + piece[skip:]).rpartition(b"\n")
            skip = max(0, skip - len(piece))
            if newline:
                yield chunk
            elif len(partial_line) > LINE_BYTES_MAX:
                return


def _digest(lines: Iterable[tuple[Line, bytes]]) -> Digest:
    end = Point(0, 0)
    common: set[str] = set()
    rare: dict[str, list[tuple[Line, bytes]]] = {}
    for line, raw_line in lines:
        end = Point(line.ts, line.q or end.q)
        kind = line.k
        if not kind or kind in common:
            continue
        kind_events = rare.setdefault(kind, [])
        kind_events.append((line, raw_line))
        if len(kind_events) > RARE_MAX:
            common.add(kind)
            del rare[kind]
    # Keep the kinds that need the least space; those that do not fit count as common.
    bytes_left = DIGEST_BYTES_MAX
    for kind, kind_events in sorted(rare.items(), key=lambda item: _size(item[1])):
        bytes_left -= _size(kind_events)
        if bytes_left < 0:
            common.add(kind)
            del rare[kind]
    events = sorted(
        (event for kind_events in rare.values() for event in kind_events), key=lambda event: event[0].q
    )
    return Digest(end, frozenset(common), tuple(events))


def _size(events: list[tuple[Line, bytes]]) -> int:
    return sum(len(raw_line) for _, raw_line in events)


# --- segments of a ring -----------------------------------------------------------------


def opened(block: Block) -> Block:
    """Return a segment's block with its start filled in, if the segment's first keyframe is written."""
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
    """The position of the keyframe after a segment's header. ``size`` and ``mtime_ns`` only key the cache."""
    lines = (line for line, _ in read(Block(path)))
    second_line = next(islice(lines, 1, 2), None)
    if second_line is None or not _is_keyframe(second_line):
        return None
    return Point(second_line.ts, second_line.q)


def digest_of(block: Block) -> Digest:
    """The digest of a block. For a segment it is computed once, and again whenever the segment has grown."""
    return _segment_digest(block.path, *_size_and_mtime(block.path)) if block.digest is None else block.digest


@lru_cache(SEGMENTS_MAX)
def _segment_digest(path: Path, size: int, mtime_ns: int) -> Digest:
    stamp = (size, mtime_ns)
    digest = index_file.load(path, stamp, Digest)
    if digest is None:
        digest = _digest(read(Block(path)))
        index_file.save(path, stamp, digest)
    return digest


def end_of(path: Path) -> Point:
    """The position after the last line of a file.

    It comes from the stored index or, without an index, from the last keyframe and the lines after it.
    Without a keyframe near the end, the whole file is read.
    """
    stored = index_file.load(path, _size_and_mtime(path), list[_StoredBlock])
    if stored:
        return stored[-1].digest.end
    tail = deque(_chunks(Block(path)), TAIL_CHUNKS)
    lines = [line for line, _ in _decode_with_rising_times(tail, 0)]
    if any(_is_keyframe(line) for line in lines):
        return Point(lines[-1].ts, lines[-1].q)
    return digest_of(blocks_of(path)[-1]).end


# --- a single file ----------------------------------------------------------------------


def blocks_of(path: Path) -> tuple[Block, ...]:
    """The blocks of a single file. The first call reads all of it."""
    return _divided(path, *_size_and_mtime(path))


@lru_cache(FILES_MAX)
def _divided(path: Path, size: int, mtime_ns: int) -> tuple[Block, ...]:
    stamp = (size, mtime_ns)
    stored = index_file.load(path, stamp, list[_StoredBlock])
    if stored is not None:
        return tuple(
            Block(path, Place(entry.offset), entry.start, entry.keyframe, entry.lines, entry.digest, [])
            for entry in stored
        )
    blocks = _read_blocks(path)
    if all(block.place.inflate is None for block in blocks):
        index_file.save(
            path,
            stamp,
            [
                (block.place.offset, block.start, block.keyframe, block.lines, block.digest)
                for block in blocks
            ],
        )
    return tuple(blocks)


def _read_blocks(path: Path) -> list[Block]:
    blocks: list[Block] = []
    start, place = Point(0, 0), Place()
    for chunks, next_place in _block_chunks(path):
        lines = list(_decode_with_rising_times(chunks, start.ts))
        keyframes = (Point(line.ts, line.q) for line, _ in lines if _is_keyframe(line))
        digest = _digest(lines)
        blocks.append(Block(path, place, start, next(keyframes, None), len(lines), digest, []))
        start, place = digest.end, next_place
    return blocks


def _block_chunks(path: Path) -> Iterator[tuple[list[bytes], Place]]:
    """Yield a file's lines, about :data:`BLOCK_BYTES` at a time, each with the place of the next block."""
    with path.open("rb", buffering=0) as file:
        source = _Decompressor(file, Place(), is_gzip=path.suffix == ".gz")
        chunks: list[bytes] = []
        partial_line = b""
        size = 0
        while len(partial_line) <= LINE_BYTES_MAX:
            place = source.place() if size >= BLOCK_BYTES else None
            piece = source.read_piece()
            if not piece:
                break
            if source.member_offset is not None and not partial_line and size >= MEMBER_BYTES:
                # This gzip member begins at the start of a line, so the next block can begin with it.
                yield chunks, Place(source.member_offset)
                chunks, size = [], 0
            elif place is not None and (after_newline := piece.find(b"\n") + 1):
                # The block is full. It ends with the first newline of this piece.
                yield [*chunks, partial_line + piece[: after_newline - 1]], place._replace(skip=after_newline)
                chunks, partial_line, piece, size = [], b"", piece[after_newline:], 0
            size += len(piece)
            chunk, _, partial_line = (partial_line + piece).rpartition(b"\n")
            chunks.append(chunk)
        yield chunks, Place()


def members(lines: Iterable[bytes], file: IO[bytes]) -> Iterator[None]:
    """Write ``lines`` to ``file`` as several gzip members, so that a reader can start at each of them.

    The result is a normal gzip file. This yields after each line, so that the caller can limit the size.
    """
    remaining_lines = iter(lines)
    is_done = False
    while not is_done:
        size = 0
        is_done = True
        with gzip.GzipFile(fileobj=file, mode="wb", compresslevel=6, mtime=0) as member:
            for line in remaining_lines:
                member.write(line)
                yield
                size += len(line)
                if size >= MEMBER_BYTES:
                    is_done = False
                    break
