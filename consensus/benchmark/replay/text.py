"""Opens a trace (a file of recorded transfers) as text, and rejects a trace that has too many rows."""

from __future__ import annotations

from pathlib import Path
from typing import Final, TextIO

from consensus.benchmark import due
from consensus.benchmark.generator import LoadError
from consensus.spreadsheets import NoTextError
from consensus.text_files import DECOMPRESSION_ERRORS, open_as_text

BLOCK_BYTES: Final = 1 << 20


def open_text(path: str) -> TextIO:
    """Open a file as text, decoded by :func:`consensus.text_files.as_text`.

    Raises:
        LoadError: the file cannot be opened, or is not text.
    """
    try:
        return open_as_text(path)
    except NoTextError as error:
        raise LoadError(f"replay: {path} {error}") from error
    except DECOMPRESSION_ERRORS as error:
        raise LoadError(f"replay: {path} cannot be read: {error}") from error


def check_line_count(path: str) -> None:
    """Reject a file that has too many lines to replay. Reading stops as soon as the answer is clear.

    Raises:
        LoadError: the file has too many lines.
    """
    line_count = 0
    try:
        with Path(path).open("rb") as file:
            while block := file.read(BLOCK_BYTES):
                line_count += block.count(b"\n")
                file_bytes, bytes_read = Path(path).stat().st_size, file.tell()
                # The whole file has about line_count * file_bytes / bytes_read lines. Stop reading if that
                # estimate is below half the limit.
                if line_count * file_bytes < bytes_read * due.REPLAY_ROWS_MAX / 2:
                    return  # clearly below the limit, unless the first lines are much longer than the others
                if line_count > due.REPLAY_ROWS_MAX + 1:  # one extra line for the header
                    raise too_many_rows_error(path)
    except OSError as error:
        raise LoadError(f"replay: {path} cannot be read: {error}") from error


def too_many_rows_error(path: str) -> LoadError:
    """The error for a file with too many rows."""
    return LoadError(
        f"replay: {path} has more than {due.REPLAY_ROWS_MAX:,} rows, which is the limit; "
        "replay it in parts, or its first rows with --transactions"
    )
