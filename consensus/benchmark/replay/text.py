"""Opens a trace as the text of a table, also if it is in JSON Lines, and limits how much of it is read."""

from __future__ import annotations

import itertools
import math
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, TextIO

import msgspec

from consensus.benchmark import due
from consensus.benchmark.generator import LoadError
from consensus.spreadsheets import COMPRESSED_MAGICS, ZIP, NoTextError
from consensus.text_files import DECOMPRESSION_ERRORS, open_as_text, strict_json, workbooks
from consensus.text_files.rows import DIVIDER

BLOCK_BYTES: Final = 1 << 20
UNPACKED_CHARS_MIN: Final = 256 << 20
"""Any file may unpack to this much, and a larger one to ``UNPACKED_RATIO_MAX`` times its size."""
UNPACKED_RATIO_MAX: Final = 100


def open_text(path: str) -> TextIO:
    try:
        return open_as_text(path)
    except NoTextError as error:
        raise LoadError(f"replay: {path} {error}") from error
    except DECOMPRESSION_ERRORS as error:
        raise LoadError(f"replay: {path} cannot be read: {error}") from error


def check_line_count(path: str) -> None:
    """Reject a file that has too many lines to replay. Reading stops as soon as the answer is clear."""
    line_count = 0
    try:
        if not Path(path).is_file():
            return  # a pipe can be read only once
        with Path(path).open("rb") as file:
            if file.read(len(ZIP)).startswith((ZIP, *COMPRESSED_MAGICS)):
                _check_unpacked(path)
                return
            file.seek(0)
            while block := file.read(BLOCK_BYTES):
                line_count += block.count(b"\n")
                file_bytes, bytes_read = Path(path).stat().st_size, file.tell()
                # The whole file has about line_count * file_bytes / bytes_read lines. Stop reading if that
                # estimate is below half the limit.
                if line_count * file_bytes < bytes_read * due.REPLAY_ROWS_MAX / 2:
                    return  # clearly below the limit, unless the first lines are much longer than the others
                if line_count > due.REPLAY_ROWS_MAX + 1:  # one extra line for the header
                    raise too_many_rows_error(path)
    except DECOMPRESSION_ERRORS as error:
        raise LoadError(f"replay: {path} cannot be read: {error}") from error


def _check_unpacked(path: str) -> None:
    """The size of a packed file says nothing about its lines. Counting them is much faster than parsing."""
    with Path(path).open("rb") as packed:
        if workbooks.is_workbook(packed):
            return  # it has limits of its own
    line_count, meter = 0, Meter(path)
    with open_text(path) as file:
        while text := meter.counted(file.read(BLOCK_BYTES)):
            line_count += text.count("\n")
            if line_count > due.REPLAY_ROWS_MAX + 1:
                raise too_many_rows_error(path)


class Meter:
    """Counts the text that comes out of a file, so that a small upload cannot cause much work."""

    def __init__(self, path: str) -> None:
        self._path, self._chars = path, 0
        size = Path(path).stat().st_size if Path(path).is_file() else math.inf
        self._chars_max = max(UNPACKED_CHARS_MIN, UNPACKED_RATIO_MAX * size)

    def counted(self, text: str) -> str:
        self._chars += len(text)
        if self._chars > self._chars_max:
            raise LoadError(
                f"replay: {self._path} unpacks to more than {self._chars_max:,} characters, "
                "which is the limit for a file of its size; replay it as plain CSV"
            )
        return text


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
