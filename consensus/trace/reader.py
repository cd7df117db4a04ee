"""Reads recordings of trace events.

A recording is either one ``.ndjson`` or ``.ndjson.gz`` file, or a *ring*: a folder of files called
*segments*, in which new segments replace the oldest ones. To seek, the reader uses *blocks*, which are runs
of lines that can be read independently (:mod:`consensus.trace.blocks`).

Each file starts with a header. The other lines are events and keyframes. The state at any point is computed
by *folding* (applying) the events that follow the last keyframe; see :mod:`consensus.trace.fold`. An event
has an order number ``q``, a time ``ts`` and a kind ``k``.

A recording may still be in progress, or a crash may have interrupted it. An incomplete last line or truncated
gzip data is therefore treated as the end of the file, not as an error.
"""

import zlib
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.trace import blocks
from consensus.trace import fold as folding
from consensus.trace.blocks import Block, Line
from consensus.trace.copy_on_write import State
from consensus.trace.events import SCHEMA_VERSION, TraceError, TraceEvent, is_newer
from consensus.trace.recorder import KEYFRAME_EVENTS, SEGMENT_SUFFIX
from consensus.trace.schema import YEAR_10000_US

PENDING_MAX: Final = 2 * KEYFRAME_EVENTS
"""Maximum number of events that are buffered before they are applied, when computing a state.

Normally the next keyframe (a snapshot of the state) makes the buffered events unnecessary. But other
programs' recordings may have no keyframes, so the buffer could otherwise grow without limit.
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
        header = next(_decoded_lines(self._paths[0]), None)
        if header is not None and is_newer(header):
            raise TraceError(f"{path}: a newer release has written this recording")
        if header is None or header.get("v") != SCHEMA_VERSION or "topology" not in header:
            raise TraceError(f"{path}: does not start with a header of schema {SCHEMA_VERSION}")
        self.header = header
        first_segment_name = f"000001{SEGMENT_SUFFIX}"
        if self._is_ring and self._paths[0].name != first_segment_name:
            self.header = {**header, "truncated": True}

    def whole_header(self) -> dict[str, Any]:
        """The recording's header, with the clusters that were added later appended to its topology."""
        added = list(self.between(0, YEAR_10000_US, ["cluster.add"]))
        return {**self.header, "topology": {"clusters": [*self.header["topology"]["clusters"], *added]}}

    def lines(self) -> Iterator[dict[str, Any]]:
        """The events and keyframes in order, without the headers, which alone have a schema version."""
        return (line for path in self._paths for line in _decoded_lines(path) if "v" not in line)

    def events(self) -> Iterator[TraceEvent]:
        return (line for line in self.lines() if "state" not in line)

    def _blocks(self) -> Sequence[Block]:
        return [Block(path) for path in self._paths] if self._is_ring else blocks.blocks_of(self._paths[0])

    def _blocks_from(self, ts: int, q: int = -1) -> Sequence[Block]:
        """The last block that starts at or before time ``ts`` or event ``q``, and all later blocks.

        Pass -1 for the criterion that should not apply.
        """
        all_blocks = self._blocks()
        # Binary search: the wanted block's index is at least `low` and less than `high`.
        low, high = 0, len(all_blocks)
        while high - low > 1:
            middle = (low + high) // 2
            block_start = blocks.with_start_position(all_blocks[middle]).start
            if block_start is not None and (block_start.ts <= ts or block_start.q <= q):
                low = middle
            else:
                high = middle
        return all_blocks[low:]

    def between(self, first: int, last: int, kinds: Collection[str] | None = None) -> Iterator[TraceEvent]:
        """The events from time ``first`` to ``last`` (UTC microseconds), limited to ``kinds`` if given.

        A seek needs times that never decrease, but the clocks of nodes differ slightly. For this search, the
        time of an event is therefore the highest ``ts`` among that event and all events before it.
        """
        for _, raw in self.raw_between(first, last, kinds):
            yield _decode_line(raw)

    def raw_between(
        self, first: int, last: int, kinds: Collection[str] | None = None, after: int = 0
    ) -> Iterator[tuple[int, bytes]]:
        """Like :meth:`between`, but yield (order number, JSON line), for order numbers above ``after``."""
        for line, raw in self._lines_for_kinds(self._blocks_from(ts=first - 1, q=after), kinds):
            if line.ts > last:
                return
            # Only events have a kind `k`; headers and keyframes do not.
            if line.ts >= first and line.q > after and line.k and (kinds is None or line.k in kinds):
                yield line.q, raw

    def _lines_for_kinds(
        self, selected_blocks: Sequence[Block], kinds: Collection[str] | None
    ) -> Iterator[tuple[Line, bytes]]:
        """Lines of the given blocks, including at least all events of ``kinds``.

        A block's *digest* is a cached summary that holds its events of rare kinds. If only such kinds are
        wanted, the events come from the digest, and the block is not read.
        """
        for block in selected_blocks:
            # The newest segment may still grow, so it has no digest.
            if kinds is None or (self._is_ring and block is selected_blocks[-1]):
                yield from blocks.read(block)
                continue
            digest = blocks.digest_of(block)
            wants_only_rare_kinds = digest.common.isdisjoint(kinds)
            yield from digest.rare if wants_only_rare_kinds else blocks.read(block)

    def events_containing(
        self, part: bytes, after: int = 0, quiet: int | None = None
    ) -> Iterator[TraceEvent]:
        """The events with ``q > after`` whose line contains the bytes ``part``, in order.

        Other lines are not decoded. ``quiet`` limits the search: after a match, it stops when that many
        lines in a row do not match.
        """
        lines_since_match = 0
        has_matched = False
        for block in self._blocks_from(ts=-1, q=after):
            for raw in blocks.raw(block):
                lines_since_match += 1
                if part in raw:
                    line = _decode_line(raw)
                    if "k" in line and line["q"] > after:
                        has_matched, lines_since_match = True, 0
                        yield line
                elif has_matched and quiet is not None and lines_since_match > quiet:
                    return

    def state_at_time(self, at: int) -> State:
        """The state at the time ``at`` (UTC microseconds), folded from the last keyframe before it.

        Raises:
            TraceError: the recording starts later.
        """
        starts_at_header = at >= self.header["t0"] and not self.header["truncated"]
        state = folding.begin(self.header) if starts_at_header else None
        pending_events: list[bytes] = []
        for block in self._blocks_for_state(at):
            # `block.folded` is a list that caches the compressed state at the block's start. The list is
            # empty until that state has been computed. A block without a cache has None instead.
            if block.folded:
                state, pending_events = _decode(zlib.decompress(block.folded[0])), []
            elif block.folded is not None and state is not None:
                state, pending_events = _fold_raw_events(state, pending_events), []
                block.folded.append(zlib.compress(_encode(state), 1))
            for line, raw in blocks.read(block):
                if line.ts > at:
                    return _fold_raw_events(state, pending_events)
                if line.k:  # an event
                    pending_events.append(raw)
                elif not line.v:  # a keyframe, because a header would have a schema version `v`
                    state, pending_events = _decode_line(raw)["state"], []
                if state is not None and len(pending_events) >= PENDING_MAX:
                    state, pending_events = _fold_raw_events(state, pending_events), []
        return _fold_raw_events(state, pending_events)

    def _blocks_for_state(self, at: int) -> Sequence[Block]:
        """The blocks to read in order to compute the state at the time ``at``.

        Reading starts at the last block with a keyframe or a cached state at or before that point. If there
        is no such block, it starts at the first one.
        """
        all_blocks = self._blocks()
        first_index = len(all_blocks) - len(self._blocks_from(at))
        while first_index and not all_blocks[first_index].folded:
            keyframe = blocks.with_start_position(all_blocks[first_index]).keyframe
            if keyframe is not None and keyframe.ts <= at:
                break
            first_index -= 1
        return all_blocks[first_index:]

    def raw(self) -> Iterator[bytes]:
        for path in self._paths:
            for line, raw in blocks.read(Block(path)):
                if not line.v:  # only headers have a schema version
                    yield raw + b"\n"

    def span(self) -> tuple[int, int, int, int]:
        """The first and the last time (UTC microseconds), then the first and the last order number."""
        first_line = next(self.lines(), None)
        end_position = blocks.end_of(self._paths[-1])
        if first_line is not None and self.header["truncated"]:
            start_ts = first_line["ts"]
        else:
            start_ts = self.header["t0"]
        first_q = 0 if first_line is None else first_line["q"]
        return start_ts, max(end_position.ts, start_ts), first_q, end_position.q

    def stamp(self) -> tuple[str, str, int, int]:
        """A cache key that changes whenever the recording grows or loses its oldest file."""
        stat = self._paths[-1].stat()
        return self._paths[0].name, self._paths[-1].name, stat.st_size, stat.st_mtime_ns


_decode: Final = msgspec.json.Decoder(dict[str, Any]).decode
_encode: Final = msgspec.json.Encoder().encode


def _decoded_lines(path: Path) -> Iterator[dict[str, Any]]:
    return map(_decode_line, blocks.raw(Block(path)))


def _decode_line(raw: bytes) -> dict[str, Any]:
    try:
        return _decode(raw)
    except msgspec.DecodeError as error:
        raise blocks.malformed_line_error(error) from error


def _fold_raw_events(state: State | None, events: list[bytes]) -> State:
    if state is None:
        raise TraceError("the time is before the start of the recording")
    return folding.fold_all(state, list(map(_decode_line, events)))
