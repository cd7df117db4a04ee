"""Converts a JSON Lines file of transfers to delimited rows, so that the table parser can read it."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.rows import DIVIDER


def is_json_lines(lines: Sequence[str]) -> bool:
    """Whether a file that begins with these lines has JSON objects.

    Raises:
        LoadError: the file is one JSON array, which would have to be loaded into memory whole.
    """
    first = next(filter(str.strip, lines), "").lstrip()
    if first.startswith(("[{", "[\n")):
        raise LoadError(
            "replay: the file is one JSON array; it needs one object per line, as jq -c '.[]' writes them"
        )
    return first.startswith('{"')


class ObjectRows:
    """A file-like view of JSON lines: a header with the first object's keys, then one row per object.

    Raises:
        LoadError: a line is not a JSON object; every method may raise this.
    """

    def __init__(self, lines: Sequence[str], file: Iterable[str]) -> None:
        self._rows = self._read(itertools.chain(lines, file))

    def readline(self, size: int = -1) -> str:
        """The next row; empty at the end. ``size`` is ignored."""
        return next(self._rows, "")

    def read(self, size: int) -> str:
        """Whole rows of about ``size`` characters."""
        rows: list[str] = []
        length = 0
        for row in self._rows:
            rows.append(row)
            length += len(row)
            if length >= size:
                break
        return "".join(rows)

    def _read(self, lines: Iterable[str]) -> Iterator[str]:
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
                yield _row(keys)
            yield _row([record.get(key) for key in keys])


def _row(cells: Iterable[Any]) -> str:
    texts = ("" if cell is None else str(cell).replace("\n", " ").replace('"', "'") for cell in cells)
    return DIVIDER.join(texts) + "\n"
