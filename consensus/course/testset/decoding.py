"""Decodes a file of test sets in any encoding that common programs write, and cleans up its cells."""

from __future__ import annotations

import io
import re
import unicodedata
from typing import Final

from consensus.course.testset.errors import Cell, FaultError, slice_cell
from consensus.spreadsheets import COMPRESSED_MAGICS, NoTextError, check_text, encoding_of
from consensus.text_files import workbooks

BYTES_MAX: Final = 16 << 20

_LOOK_ALIKES: Final = str.maketrans(
    {
        **dict.fromkeys("\u2010\u2011\u2012\u2013\u2014\u2212\udc96\udc97", "-"),
        **dict.fromkeys("\u201c\u201d\u201e\u2018\u2019\udc91\udc92\udc93\udc94", '"'),
        **dict.fromkeys("\u200b\u2060\ufeff", ""),
        "\udca0": " ",
    }
)
"""Maps the typographic dashes, quotes and spaces of word processors and web pages to ASCII.

Zero-width characters are removed. The keys from U+DC80 to U+DCFF are surrogate escapes: they stand for the
same characters in a file that was saved in the Windows encoding cp1252.
"""
COMMENT: Final = re.compile(r"(#(?![A-Z0-9/]+[!?]|N/A)|//)[^\n]*")
"""Matches a comment. Spreadsheet errors such as ``#REF!`` and ``#N/A`` do not count as comments."""
_SPACES_AND_QUOTES: Final = " \t\n\r\f\v\"'`"


def decode(data: bytes) -> str:
    """Decode a file in UTF-8, or in UTF-16 or UTF-32 as written by spreadsheets. A workbook becomes CSV.

    A byte that is not valid UTF-8 becomes a surrogate escape. Such a byte does no harm in a comment. If it
    makes a cell invalid, :func:`~consensus.course.testset.errors.cell_error` reports the wrong encoding.

    Raises:
        FaultError: the file is too large, or not text.
    """
    if len(data) > BYTES_MAX:
        raise FaultError(1, 1, f"the file has more than {BYTES_MAX} bytes; split it")
    try:
        if workbooks.is_workbook(io.BytesIO(data)):
            return _within_limit(workbooks.as_csv(io.BytesIO(data)))
        check_text(data)
    except NoTextError as error:
        raise FaultError(1, 1, f"the file {error}") from error
    if data.startswith(COMPRESSED_MAGICS):
        raise FaultError(1, 1, "the file is compressed; unpack it")
    encoding = encoding_of(data)
    if encoding == "utf-8-sig":
        return data.decode(encoding, "surrogateescape")
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        encoding_name = encoding[: len("utf-16")].upper()  # UTF-16 or UTF-32, without the byte order
        cause = (
            f"not {encoding_name} text, though it begins like it ({error.reason}); "
            "save the file as CSV in UTF-8"
        )
        raise FaultError(1, 1, cause) from error


def _within_limit(sheet_text: str) -> str:
    if len(sheet_text) > BYTES_MAX:
        raise FaultError(1, 1, f"the sheet has more than {BYTES_MAX} characters; split it")
    return sheet_text


def tidy(cell: Cell) -> Cell:
    """Remove surrounding spaces and quotes, and replace typographic and full-width characters with ASCII."""
    text = cell.text
    if not text:
        return cell
    if not text.isascii():
        text = unicodedata.normalize("NFKC", text.translate(_LOOK_ALIKES))
        cell = Cell(text, cell.line, cell.column)
    stripped_text = text.strip(_SPACES_AND_QUOTES)
    if stripped_text == text:
        return cell
    start = len(text) - len(text.lstrip(_SPACES_AND_QUOTES))
    return slice_cell(cell, start, start + len(stripped_text))
