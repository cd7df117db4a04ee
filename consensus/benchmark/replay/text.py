"""Opens a trace as the text of a table, also if it is in JSON Lines, and limits how much of it is read."""

import itertools
import math
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, TextIO

import msgspec

from consensus.benchmark import due
from consensus.benchmark.generator import LoadError
from consensus.files import NoTextError, strict_json, workbooks
from consensus.files.kinds import PACKED
from consensus.files.rows import DIVIDER
from consensus.files.text import open_text

BLOCK_CHARS: Final = 1 << 20
UNPACKED_BYTES_MIN: Final = 256 << 20
"""The size to which any compressed trace may unpack, however small the file is.

A file may exceed it only up to ``UNPACKED_RATIO_MAX`` times its own size.
"""
UNPACKED_RATIO_MAX: Final = 100


@contextmanager
def open_trace(path: str) -> Iterator[TextIO]:
    """Open the trace ``path`` as text. Raises LoadError if it is no text.

    The encoding is detected from the file's beginning. A later byte that does not fit it becomes a lone
    surrogate, so that a stray byte in a memo does no harm.
    """
    size = os.path.getsize(path) if os.path.isfile(path) else math.inf
    bytes_max = max(UNPACKED_BYTES_MIN, UNPACKED_RATIO_MAX * size)
    try:
        with open_text(Path(path), bytes_max, errors="surrogateescape") as file:
            yield file
    except NoTextError as error:
        raise LoadError(f"replay: {path} {error}") from error


def check_line_count(path: str) -> None:
    """Reject a file that has too many lines to replay. Counting them is much faster than parsing."""
    if not (os.path.isfile(path) and os.access(path, os.R_OK)):
        return  # a pipe can be read only once
    with Path(path).open("rb") as stored:
        if workbooks.is_workbook(stored):
            return  # it has limits of its own
        start = stored.read(BLOCK_CHARS)
    estimate = start.count(b"\n") * Path(path).stat().st_size / (len(start) or 1)
    if estimate < due.REPLAY_ROWS_MAX / 2 and not start.startswith(PACKED):
        return  # clearly below the limit, unless the first lines are much longer than the others
    with open_trace(path) as file:
        counts = (text.count("\n") for text in iter(lambda: file.read(BLOCK_CHARS), ""))
        if any(count > due.REPLAY_ROWS_MAX + 1 for count in itertools.accumulate(counts)):  # with a header
            raise too_many_rows_error(path)


def too_many_rows_error(path: str) -> LoadError:
    return LoadError(
        f"replay: {path} has more than {due.REPLAY_ROWS_MAX:,} rows, which is the limit; "
        "replay it in parts, or its first rows with --transactions"
    )


def is_json_lines(lines: Sequence[str]) -> bool:
    """Whether a file that begins with these lines is in JSON Lines format.

    Raises:
        LoadError: the file is one JSON array, which could only be parsed by loading all of it into memory.
    """
    first_line = next((line for line in map(str.lstrip, lines) if line[:1] not in ("", "#", "/", "`")), "")
    if re.match(r"\[\s*([\[{]|$)", first_line):
        raise LoadError(
            "replay: the file is one JSON array; it needs one object per line, as jq -c '.[]' writes them"
        )
    return re.match(r'\{\s*"', first_line) is not None


class ObjectRows:
    """A file-like view of JSON lines: a header with the keys found in ``lines``, then one row per object."""

    def __init__(self, lines: Sequence[str], file: Iterable[str]) -> None:
        self._rows = self._convert_lines(lines, file)

    def readline(self, size: int = -1) -> str:
        return next(self._rows, "")

    def read(self, size: int) -> str:
        rows: list[str] = []
        char_count = 0
        for row in self._rows:
            rows.append(row)
            char_count += len(row)
            if char_count >= size:
                break
        return "".join(rows)

    def _convert_lines(self, lines: Sequence[str], file: Iterable[str]) -> Iterator[str]:
        first_records = list(itertools.starmap(_decode, enumerate(lines, 1)))
        keys = list(dict.fromkeys(key for record in first_records for key in record))
        yield _format_row(keys)
        later_records = itertools.starmap(_decode, enumerate(file, len(lines) + 1))
        for record in itertools.chain(first_records, later_records):
            yield _format_row(map(record.get, keys))


def _decode(line_number: int, line: str) -> dict[str, Any]:
    try:
        record = strict_json.decode(line) if line.strip() else {}
    except msgspec.DecodeError as error:
        raise LoadError(f"replay: line {line_number} is not a JSON object: {error}") from error
    if not isinstance(record, dict):
        raise LoadError(f"replay: line {line_number} is not a JSON object")
    return record


def _format_row(cells: Iterable[Any]) -> str:
    texts = ("" if cell is None else str(cell).replace(DIVIDER, " ") for cell in cells)
    return DIVIDER.join(texts).replace("\n", " ").replace('"', "'") + "\n"
