"""Decodes an uploaded file, in any of the encodings that common programs write."""

from __future__ import annotations

import re
import unicodedata
from typing import Final

from consensus.course.testset.errors import Cell, FaultError, part
from consensus.spreadsheets import COMPRESSED_MAGICS, NoTextError, check_text, encoding_of

BYTES_MAX: Final = 16 << 20
"""The largest file that is accepted."""

_LOOK_ALIKES: Final = str.maketrans(
    {
        **dict.fromkeys("\u2010\u2011\u2012\u2013\u2014\u2212\udc96\udc97", "-"),
        **dict.fromkeys("\u201c\u201d\u201e\u2018\u2019\udc91\udc92\udc93\udc94", '"'),
        **dict.fromkeys("\u200b\u2060\ufeff", ""),
        "\udca0": " ",
    }
)
"""Maps typographic characters from word processors and web pages, and their cp1252 bytes, to ASCII."""
COMMENT: Final = re.compile(r"(#(?![A-Z0-9/]+[!?]|N/A)|//)[^\n]*")
"""A comment, but not ``#REF!`` and the like, which spreadsheets write for a failed formula."""
_SPACES_AND_QUOTES: Final = " \t\n\r\f\v\"'`"


def decode(data: bytes) -> str:
    """Decode a file in UTF-8, or in UTF-16 or UTF-32 as written by spreadsheets.

    A byte that is not UTF-8 becomes a surrogate escape. It is ignored in comments; elsewhere
    :func:`~consensus.course.testset.errors.fault` reports it.

    Raises:
        FaultError: the file is too large, or not text.
    """
    if len(data) > BYTES_MAX:
        raise FaultError(1, 1, f"the file has {len(data)} bytes, more than {BYTES_MAX}; split it")
    try:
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
        name = encoding[:6].upper()  # UTF-16 or UTF-32, without a byte order
        cause = f"not {name} text, though it begins like it ({error.reason}); save the file as CSV in UTF-8"
        raise FaultError(1, 1, cause) from error


def tidy(cell: Cell) -> Cell:
    """Remove surrounding spaces and quotes, and replace typographic and full-width characters with ASCII."""
    text = cell.text
    if not text:
        return cell
    if not text.isascii():
        text = unicodedata.normalize("NFKC", text.translate(_LOOK_ALIKES))
        cell = Cell(text, cell.line, cell.column)
    inner = text.strip(_SPACES_AND_QUOTES)
    if inner == text:
        return cell
    start = len(text) - len(text.lstrip(_SPACES_AND_QUOTES))
    return part(cell, start, start + len(inner))
