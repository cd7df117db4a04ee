"""Reads recordings: a folder of segments, or one ``.ndjson`` or ``.ndjson.gz`` file.

A recording holds events and *keyframes*, which are snapshots of the state that the events produce. The state
at any point is computed by folding the events after the last keyframe (:mod:`consensus.trace.fold`). ``q`` is
an event's order number, and ``k`` is its kind.

A recording may still be in progress, or interrupted by a crash. So an incomplete last line, or truncated gzip
data, is treated as the end of the segment and not as an error.
"""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.trace import blocks
from consensus.trace import fold as folding
from consensus.trace.blocks import Block, Line
from consensus.trace.copy_on_write import State
from consensus.trace.events import SCHEMA_VERSION, TraceError, TraceEvent
from consensus.trace.recorder import KEYFRAME_EVENTS, SEGMENT_SUFFIX

BUFFER_BYTES: Final = blocks.PIECE_BYTES
LINE_BYTES_MAX: Final = blocks.LINE_BYTES_MAX
PENDING_MAX: Final = 2 * KEYFRAME_EVENTS
"""Maximum number of events to buffer before folding them.

Other programs' recordings may have no keyframes, so the buffer could otherwise grow without limit.
"""


class Recording:
    """A recording on disk, opened for reading.

    Attributes:
        header: the header of the oldest segment; ``truncated`` is true if older segments were dropped.

    Raises:
        TraceError: there is no recording, or it does not start with a header of this schema.
    """

    def __init__(self, path: Path) -> None:
        self._is_ring = path.is_dir()
        self._paths = sorted(path.glob(f"*{SEGMENT_SUFFIX}")) if self._is_ring else [path]
        if not self._paths or not self._paths[0].exists():
            raise TraceError(f"{path}: there is no recording")
        header = next(_lines(self._paths[0]), None)
        if header is None or header.get("v") != SCHEMA_VERSION or "topology" not in header:
            raise TraceError(f"{path}: does not start with a header of schema {SCHEMA_VERSION}")
        self.header = header
        first_segment_name = f"000001{SEGMENT_SUFFIX}"
        if self._is_ring and self._paths[0].name != first_segment_name:
            self.header = {**header, "truncated": True}

    def lines(self, paths: list[Path] | None = None) -> Iterator[dict[str, Any]]:
        """The events and keyframes in order, without headers; only from the segments ``paths``, if given."""
        for path in self._paths if paths is None else paths:
            for line in _lines(path):
                if "v" not in line:  # only headers have a schema version
                    yield line

    def events(
        self, first: int = 0, last: int | None = None, kinds: Collection[str] | None = None
    ) -> Iterator[TraceEvent]:
        """The events with ``first <= q <= last``, limited to ``kinds`` if that is given."""
        for line in self.lines():
            if "state" in line or line["q"] < first:
                continue
            if last is not None and line["q"] > last:
                return
            if kinds is None or line["k"] in kinds:
                yield line

    def _blocks(self) -> Sequence[Block]:
        return [Block(path) for path in self._paths] if self._is_ring else blocks.blocks_of(self._paths[0])

    def _blocks_from(self, ts: int, q: int = -1) -> Sequence[Block]:
        """The last block that starts at or before time ``ts`` or number ``q``, and all later blocks.

        Pass -1 for the criterion that should not apply.
        """
        all_blocks = self._blocks()
        first, beyond = 0, len(all_blocks)
        while beyond - first > 1:
            middle = (first + beyond) // 2
            start = blocks.opened(all_blocks[middle]).start
            if start is not None and (start.ts <= ts or start.q <= q):
                first = middle
            else:
                beyond = middle
        return all_blocks[first:]

    def between(self, first: int, last: int, kinds: Collection[str] | None = None) -> Iterator[TraceEvent]:
        """The events from time ``first`` to ``last`` (UTC microseconds), limited to ``kinds`` if given.

        An event's time here is the highest ``ts`` up to that event. The clocks of nodes differ slightly, and
        a seek needs times that never decrease.
        """
        for _, raw in self.raw_between(first, last, kinds):
            yield _decoded(raw)

    def raw_between(
        self, first: int, last: int, kinds: Collection[str] | None = None, after: int = 0
    ) -> Iterator[tuple[int, bytes]]:
        """Like :meth:`between`, but yield (order number, JSON line), for order numbers above ``after``."""
        for line, raw in self._lines_for_kinds(self._blocks_from(first - 1, after), kinds):
            if line.ts > last:
                return
            if line.ts >= first and line.q > after and line.k and (kinds is None or line.k in kinds):
                yield line.q, raw

    def _lines_for_kinds(
        self, selected: Sequence[Block], kinds: Collection[str] | None
    ) -> Iterator[tuple[Line, bytes]]:
        """The lines of the given blocks. A block is not read if its cached digest holds all wanted events."""
        for block in selected:
            # The newest segment may still grow, so it has no digest.
            if kinds is None or (self._is_ring and block is selected[-1]):
                yield from blocks.read(block)
                continue
            digest = blocks.digest_of(block)
            wants_only_rare_kinds = digest.common.isdisjoint(kinds)
            yield from digest.rare if wants_only_rare_kinds else blocks.read(block)

    def having(self, part: bytes, after: int = 0, quiet: int | None = None) -> Iterator[TraceEvent]:
        """The events with ``q > after`` whose line contains ``part``, in order.

        Other lines are not decoded. If ``quiet`` is given, the search stops once that many lines have passed
        since the last match.
        """
        lines_since_match = 0
        has_matched = False
        for block in self._blocks_from(-1, after):
            for raw in blocks.raw(block):
                lines_since_match += 1
                if part in raw:
                    line = _decoded(raw)
                    if "k" in line and line["q"] > after:
                        has_matched, lines_since_match = True, 0
                        yield line
                elif has_matched and quiet is not None and lines_since_match > quiet:
                    return

    def state_at_time(self, at: int) -> State:
        """The state at ``at`` (UTC microseconds), folded from the last keyframe before it.

        Raises:
            TraceError: the recording starts later.
        """
        return self._state("ts", at, from_start=at >= self.header["t0"])

    def state_at(self, q: int) -> State:
        """The state after the event ``q``, folded from the last keyframe before it.

        Raises:
            TraceError: the recording starts after ``q``.
        """
        return self._state("q", q, from_start=True)

    def _state(self, name: str, value: int, *, from_start: bool) -> State:
        """The state after the last line whose field ``name`` is not above ``value``."""
        state = folding.begin(self.header) if from_start and not self.header["truncated"] else None
        pending: list[bytes] = []
        for block in self._blocks_for_state(name, value):
            # `block.folded` caches the state at the block's start: an empty list until that is computed,
            # or None if the block has no cache.
            if block.folded:
                state, pending = _decode(zlib.decompress(block.folded[0])), []
            elif block.folded is not None and state is not None:
                state, pending = _folded(state, pending), []
                block.folded.append(zlib.compress(_encode(state), 1))
            for line, raw in blocks.read(block):
                if getattr(line, name) > value:
                    return _folded(state, pending)
                if line.k:  # an event
                    pending.append(raw)
                elif not line.v:  # not a header either, so a keyframe
                    state, pending = _decoded(raw)["state"], []
                if state is not None and len(pending) >= PENDING_MAX:
                    state, pending = _folded(state, pending), []
        return _folded(state, pending)

    def _blocks_for_state(self, name: str, value: int) -> Sequence[Block]:
        """The blocks to read for the state at which the field ``name`` reaches ``value``.

        Reading starts at the last block with a keyframe or a cached state at or before that point. If there
        is no such block, it starts at the first one.
        """
        all_blocks = self._blocks()
        later_blocks = self._blocks_from(value) if name == "ts" else self._blocks_from(-1, value)
        first = len(all_blocks) - len(later_blocks)
        while first and not all_blocks[first].folded:
            keyframe = blocks.opened(all_blocks[first]).keyframe
            if keyframe is not None and getattr(keyframe, name) <= value:
                break
            first -= 1
        return all_blocks[first:]

    def raw(self) -> Iterator[bytes]:
        """The lines of all events and keyframes in order, without headers."""
        for path in self._paths:
            for line, raw in blocks.read(Block(path)):
                if not line.v:
                    yield raw + b"\n"

    def span(self) -> tuple[int, int, int, int]:
        """The first and last time (UTC microseconds), and the first and last order number."""
        first = next(self.lines(), None)
        last = blocks.end_of(self._paths[-1])
        start = self.header["t0"] if first is None or not self.header["truncated"] else first["ts"]
        first_q = 0 if first is None else first["q"]
        return start, max(last.ts, start), first_q, last.q

    def stamp(self) -> tuple[str, str, int, int]:
        """A value that changes whenever :meth:`span` may change, because segments grow or are dropped."""
        last = self._paths[-1].stat()
        return self._paths[0].name, self._paths[-1].name, last.st_size, last.st_mtime_ns


_decode: Final = msgspec.json.Decoder(dict[str, Any]).decode
_encode: Final = msgspec.json.Encoder().encode


def _lines(path: Path) -> Iterator[dict[str, Any]]:
    return map(_decoded, blocks.raw(Block(path)))


def _decoded(raw: bytes) -> dict[str, Any]:
    try:
        return _decode(raw)
    except msgspec.DecodeError as error:
        raise blocks.malformed(error) from error


def _folded(state: State | None, events: list[bytes]) -> State:
    if state is None:
        raise TraceError("the time is before the start of the recording")
    return folding.fold_all(state, list(map(_decoded, events)))
