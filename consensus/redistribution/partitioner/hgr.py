"""Parses hypergraphs in hMETIS format. It needs only NumPy, so checking a file does not load Numba.

The first line has the number of nets, the number of vertices and an optional format: 1 if nets have weights,
10 if vertices have weights, 11 if both do. Then comes one line per net (hyperedge): its weight, if any, and
its vertices, numbered from 1. If vertices have weights, one line per vertex follows. ``%`` begins a comment
line. (Karypis and Kumar, hMETIS 1.5.3 manual, section 4.)
"""

from __future__ import annotations

import gzip
import io
import re
import zlib
from dataclasses import dataclass
from typing import Final, NamedTuple, NoReturn

import numpy as np

from consensus.redistribution.partitioner.traffic import Ids, Ints
from consensus.spreadsheets import encoding_of

VERTICES_MAX: Final = 2**31 - 1
WEIGHT_MAX: Final = 2**40
FORMATS: Final = {0: (False, False), 1: (True, False), 10: (False, True), 11: (True, True)}
"""Maps each format code to (nets have weights, vertices have weights)."""
DIGITS_MAX: Final = 18
CHUNK: Final = 8 << 20
"""The number of bytes parsed at a time. It bounds memory, as parsing needs several times this size."""
GZIP_MAGIC: Final = b"\x1f\x8b"
_COMMENT: Final = re.compile(rb"^[ \t]*%[^\n]*", re.MULTILINE)
_SPACE, _DIGIT, _OTHER = 0, 1, 2
_KIND_OF_BYTE: Final = np.full(256, _OTHER, dtype=np.uint8)
_KIND_OF_BYTE[list(b" \t\n\r\v\f")] = _SPACE
_KIND_OF_BYTE[list(b"0123456789")] = _DIGIT


class HmetisError(ValueError):
    """The file is not in this format; the message starts with the file name and line number.

    Attributes:
        line: the number of the line, from 1; 0 if the error is in no particular line.
        cause: the message without that prefix.
    """

    line: int = 0
    cause: str = ""


@dataclass(frozen=True, slots=True)
class ParsedHypergraph:
    """A hypergraph exactly as its file describes it, including duplicate nets and nets of one vertex.

    It has n vertices, m nets and p pins. A *pin* is one occurrence of a vertex in a net.

    Attributes:
        vertices: n. Vertices are numbered from 0.
        net_start: shape (m + 1,); the pins of net e are ``pins[net_start[e]:net_start[e + 1]]``.
        pins: shape (p,).
        net_weight: shape (m,), or None if the file has no net weights.
        vertex_weight: shape (n,), or None if the file has no vertex weights.
    """

    vertices: int
    net_start: Ints
    pins: Ids
    net_weight: Ints | None
    vertex_weight: Ints | None


class _Rows(NamedTuple):
    """The numbers of each line: row i has ``numbers[start[i]:start[i + 1]]`` and is line ``line[i]``."""

    numbers: Ints
    start: Ints
    line: Ints


def parse(data: bytes, name: str, *, bytes_max: int | None = None) -> ParsedHypergraph:
    """Parse ``data``, the content of a file; errors call it ``name``.

    The file may be compressed with gzip. UTF-16, a byte-order mark and CRLF line ends are accepted.

    Raises:
        HmetisError: the file is not in the format, or has more than ``bytes_max`` bytes of text.
    """
    rows = _rows(_plain_text(data, name, bytes_max), name)
    nets, vertices, weighted_nets, weighted_vertices = _parse_header(rows, name)
    expected_rows = 1 + nets + (vertices if weighted_vertices else 0)
    row_count = len(rows.line)
    net_start, pins, net_weight = _nets(rows, min(nets, row_count - 1), vertices, weighted_nets, name)
    if row_count < 1 + nets:
        _fail(name, rows.line[-1], f"the file ends before net {row_count} of {nets}")
    vertex_weight = (
        _weights(rows, 1 + nets, min(expected_rows, row_count), name) if weighted_vertices else None
    )
    if row_count < expected_rows:
        _fail(name, rows.line[-1], f"the file ends before the weight of vertex {row_count - nets}")
    if row_count > expected_rows:
        _fail(name, rows.line[expected_rows], "more lines than the first line announces")
    return ParsedHypergraph(vertices, net_start, pins, net_weight, vertex_weight)


def read_rows(data: bytes, name: str) -> tuple[Ints, Ints, Ints]:
    """Return all numbers of a file, the index at which each row begins, and each row's line number.

    Raises:
        HmetisError: a word is not a number.
    """
    return _rows(_plain_text(data, name, None), name)


def _plain_text(data: bytes, name: str, bytes_max: int | None) -> bytes:
    """The text as ASCII, with LF as line ends and comments blanked out."""
    if data.startswith(GZIP_MAGIC):
        try:
            with gzip.GzipFile(fileobj=io.BytesIO(data)) as file:
                data = file.read(-1 if bytes_max is None else bytes_max + 1)
        except (OSError, EOFError, zlib.error) as error:
            _fail(name, 0, f"the gzip file is damaged: {error}")
    if bytes_max is not None and len(data) > bytes_max:
        _fail(name, 0, f"more than {bytes_max >> 20} MB of text")
    encoding = encoding_of(data)
    if encoding != "utf-8-sig":
        data = data.decode(encoding, "replace").encode()
    data = data.removeprefix("\N{ZERO WIDTH NO-BREAK SPACE}".encode())
    if b"\r" in data:
        data = data.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
    return _COMMENT.sub(b"", data) if b"%" in data else data


def _rows(data: bytes, name: str) -> _Rows:
    numbers: list[Ints] = []
    starts: list[Ints] = []
    lines: list[Ints] = []
    at, number_count, line = 0, 0, 1
    while at < len(data):
        # Extend the chunk to the end of its last line.
        newline = data.find(b"\n", min(at + CHUNK, len(data)) - 1)
        end = newline + 1 if newline >= 0 else len(data)
        chunk_rows = _parse_chunk(data[at:end], name, line)
        numbers.append(chunk_rows.numbers)
        starts.append(chunk_rows.start[:-1] + number_count)
        lines.append(chunk_rows.line)
        number_count += len(chunk_rows.numbers)
        line += data.count(b"\n", at, end)
        at = end
    empty = np.zeros(0, dtype=np.int64)
    return _Rows(
        np.concatenate([empty, *numbers]),
        np.concatenate([empty, *starts, np.array([number_count], dtype=np.int64)]),
        np.concatenate([empty, *lines]),
    )


def _parse_chunk(data: bytes, name: str, line: int) -> _Rows:
    """Parse whole lines; the first has the number ``line``."""
    text = np.frombuffer(data, dtype=np.uint8)
    kinds = _KIND_OF_BYTE[text]
    newlines = np.flatnonzero(text == ord("\n"))
    is_digit = np.concatenate(([False], kinds == _DIGIT, [False]))
    # The offsets at which runs of digits begin and end, alternately.
    edges = np.flatnonzero(is_digit[1:] != is_digit[:-1])
    number_start, number_length = edges[::2], edges[1::2] - edges[::2]
    invalid_bytes = np.flatnonzero(kinds == _OTHER)
    overlong_numbers = number_start[number_length > DIGITS_MAX]
    error_offsets = invalid_bytes[:1].tolist() + overlong_numbers[:1].tolist()
    if error_offsets:
        at = min(error_offsets)
        word_start = max(data.rfind(space, 0, at) for space in (b" ", b"\t", b"\n")) + 1
        word = data[word_start : word_start + 200].split()[0].decode("utf-8", "replace")
        _fail(
            name,
            line + int(np.searchsorted(newlines, at)),
            f"expected a number from 0 to 10^18, not {word!r:.30}",
        )
    numbers = np.zeros(len(number_start), dtype=np.int64)
    # Convert all numbers together, one digit per iteration.
    for digit in range(int(number_length.max(initial=0))):
        unfinished = np.flatnonzero(number_length > digit)
        numbers[unfinished] = 10 * numbers[unfinished] + (text[number_start[unfinished] + digit] - ord("0"))
    line_of_number = np.searchsorted(newlines, number_start)
    begins_row = np.concatenate(([True], line_of_number[1:] != line_of_number[:-1]))
    row_start = np.flatnonzero(begins_row) if len(number_start) else number_start
    return _Rows(numbers, np.append(row_start, len(number_start)), line_of_number[row_start] + line)


def _parse_header(rows: _Rows, name: str) -> tuple[int, int, bool, bool]:
    """The first line: the number of nets and of vertices, and whether nets and vertices are weighted."""
    fields = rows.numbers[: rows.start[1]].tolist() if len(rows.line) else []
    line = rows.line[0] if fields else 1
    if len(fields) not in (2, 3):
        _fail(name, line, "expected the number of nets, of vertices and perhaps a format")
    for number in fields[:2]:
        if number > VERTICES_MAX:
            _fail(name, line, f"expected a number from 0 to {VERTICES_MAX}, not '{number}'")
    format_code = fields[2] if len(fields) == 3 else 0
    if format_code not in FORMATS:
        _fail(name, line, f"format '{format_code}' is none of 0, 1, 10, 11")
    return fields[0], fields[1], *FORMATS[format_code]


def _nets(rows: _Rows, count: int, vertices: int, weighted: bool, name: str) -> tuple[Ints, Ids, Ints | None]:
    """The index at which each net's pins begin, the pins numbered from 0, and the nets' weights."""
    start = rows.start[1 : count + 2]
    numbers = rows.numbers[start[0] : start[-1]]
    start = start - start[0]
    is_pin = np.ones(len(numbers), dtype=np.bool_)
    weight = None
    if weighted:
        is_pin[start[:-1]] = False
        weight = numbers[start[:-1]]
    too_large = (is_pin & (numbers > vertices)) | (~is_pin & (numbers > WEIGHT_MAX))
    out_of_range = (numbers < 1) | too_large
    numbers_min = 2 if weighted else 1
    # Each of these two lists holds the first row with that error, or is empty. Row 0 is the header.
    invalid_row = np.searchsorted(start, np.flatnonzero(out_of_range)[:1], side="right").tolist()
    pinless_row = (np.flatnonzero(np.diff(start) < numbers_min)[:1] + 1).tolist()
    if pinless_row and (not invalid_row or pinless_row[0] <= invalid_row[0]):
        _fail(name, rows.line[pinless_row[0]], "a net without vertices")
    if invalid_row:
        at = int(np.flatnonzero(out_of_range)[0])
        maximum = vertices if is_pin[at] else WEIGHT_MAX
        _fail(name, rows.line[invalid_row[0]], f"expected a number from 1 to {maximum}, not '{numbers[at]}'")
    pins = (numbers[is_pin] - 1).astype(np.int32)
    if weighted:
        start = start - np.arange(len(start))  # ``pins`` lacks the weight of each earlier net
    return start, pins, weight


def _weights(rows: _Rows, first: int, end: int, name: str) -> Ints:
    """The vertex weights, one per row."""
    overlong_row = np.flatnonzero(np.diff(rows.start[first : end + 1]) != 1)[:1].tolist()
    if overlong_row:
        _fail(name, rows.line[first + overlong_row[0]], "expected one vertex weight")
    weights = rows.numbers[rows.start[first] : rows.start[end]]
    overweight_row = np.flatnonzero(weights > WEIGHT_MAX)[:1].tolist()
    if overweight_row:
        expected = f"expected a number from 0 to {WEIGHT_MAX}, not '{weights[overweight_row[0]]}'"
        _fail(name, rows.line[first + overweight_row[0]], expected)
    return weights


def _fail(name: str, line: int, cause: str) -> NoReturn:
    error = HmetisError(f"{name}:{line}: {cause}" if line else f"{name}: {cause}")
    error.line, error.cause = int(line), cause
    raise error
