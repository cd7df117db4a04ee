"""Converts a JSON Lines file of transfers to delimited rows, so that the table parser can read it."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.rows import DIVIDER


def is_json_lines(lines: Sequence[str]) -> bool:
    """Whether a file that begins with these lines is in JSON Lines format.

    Raises:
        LoadError: the file is one JSON array, which could only be parsed by loading all of it into memory.
    """
    first_line = next(filter(str.strip, lines), "").lstrip()
    if first_line.startswith(("[{", "[\n")):
        raise LoadError(
            "replay: the file is one JSON array; it needs one object per line, as jq -c '.[]' writes them"
        )
    return first_line.startswith('{"')


class ObjectRows:
    """A file-like view of JSON lines: a header with the first object's keys, then one row per object.

    Args:
        lines: the lines that were already read from the file.
        file: the rest of the file.

    Raises:
        LoadError: a line is not a JSON object. Both ``read`` and ``readline`` may raise this.
    """

    def __init__(self, lines: Sequence[str], file: Iterable[str]) -> None:
        self._rows = self._convert_lines(itertools.chain(lines, file))

    def readline(self, size: int = -1) -> str:
        """The next row; empty at the end. ``size`` is ignored."""
        return next(self._rows, "")

    def read(self, size: int) -> str:
        """Read complete rows until they total at least ``size`` characters, or the file ends."""
        rows: list[str] = []
        char_count = 0
        for row in self._rows:
            rows.append(row)
            char_count += len(row)
            if char_count >= size:
                break
        return "".join(rows)

    def _convert_lines(self, lines: Iterable[str]) -> Iterator[str]:
        decode = msgspec.json.Decoder(dict[str, Any]).decode
        keys: list[str] = []
        for line_number, line in enumerate(lines, 1):
            if not line.strip():
                if keys:
                    yield "\n"  # keeps the line numbers right
                continue
            try:
                record = decode(line)
            except (msgspec.DecodeError, UnicodeEncodeError) as error:
                raise LoadError(f"replay: line {line_number} is not a JSON object: {error}") from error
            if not keys:
                keys = list(record)
                yield _format_row(keys)
            yield _format_row([record.get(key) for key in keys])


def _format_row(cells: Iterable[Any]) -> str:
    texts = ("" if cell is None else str(cell).replace("\n", " ").replace('"', "'") for cell in cells)
    return DIVIDER.join(texts) + "\n"
