"""Reads files written by spreadsheets and Windows programs, with their encodings, separators and numbers.

Small files of any kind are read through :func:`decode_file`, large ones through :mod:`consensus.text_files`.
"""

from __future__ import annotations

import codecs
import re
from typing import Final

SEPARATORS: Final = (",", ";", "\t")
"""The characters that may separate cells.

Spreadsheets use semicolons in countries with decimal commas, and tabs when they save as "Unicode text".
"""
SEPARATOR_PREFIX: Final = "sep="
"""A first line with this prefix declares the separator; it is not a row of the table."""

_PLAIN_NUMBER: Final = re.compile(r"([+-]?\d{1,18})(?:[.,]0{1,2})?")
# Groups: the sign and first digit, the digits after the decimal mark, and the exponent.
_SCIENTIFIC_NUMBER: Final = re.compile(r"([+-]?\d)(?:[.,](\d{1,17}))?E\+?(\d{1,2})", re.IGNORECASE)
COMPRESSED_MAGICS: Final = (b"\x1f\x8b", b"BZh", b"\xfd7zX")
"""The first bytes of files compressed with gzip, bzip2 and xz."""
ZIP: Final = b"PK\x03\x04"
"""The first bytes of a ZIP archive. An Excel workbook is one, too."""
START_BYTES: Final = 512
"""So many of its first bytes show what a file is."""
_ARCHIVES: Final = {
    **dict(zip(COMPRESSED_MAGICS, ("gzip", "bzip2", "xz"), strict=True)),
    b"\x28\xb5\x2f\xfd": "zstd",
    b"7z\xbc\xaf": "7-Zip",
    b"Rar!\x1a\x07": "RAR",
    b"\x04\x22\x4d\x18": "LZ4",
    b"LZIP\x01": "lzip",
    b"\x5d\x00\x00": "LZMA",
    b"\x1f\x9d": "compress",
    b"MSCF\x00": "Cabinet",
}
_TAR: Final = re.compile(rb".{257}ustar[\0 ][0 ]|.{99}\0[0-7 ]{6}[0-7 \0]{18}", re.DOTALL)
"""The header of a member: with POSIX's mark, or else with a padded name, and then numbers in octal."""
BINARY_FORMATS: Final = {
    ZIP: "a workbook other than .xlsx, or an archive of several files; save the sheet as CSV, or unpack it",
    b"PK\x05\x06": "an empty archive",
    b"\xd0\xcf\x11\xe0": "an old Excel workbook, or one with a password; save the sheet as CSV",
    b"%PDF": "a PDF; save the table in it as CSV",
    b"PAR1": "a Parquet file; save the table as CSV",
    b"SQLi": "a database; save the table as CSV",
    **{magic: f"an archive, packed with {packer}; unpack it" for magic, packer in _ARCHIVES.items()},
}
"""Maps the first bytes of binary file formats to a message that says what the file is and what to do."""


class NoTextError(ValueError):
    """A file is not text; the message says what it is, as in "is a PDF"."""


def decode_file(data: bytes) -> str:
    """The text of a whole file, with all line endings converted to line feeds.

    Bytes that are not UTF-8 are read as Windows-1252, which older programs in Western Europe write.

    Raises:
        NoTextError: it is not text, or it is compressed and so might not fit into memory when unpacked.
    """
    if data.startswith((*COMPRESSED_MAGICS, ZIP)):
        raise NoTextError("is packed as an archive, or is a workbook; unpack it, or save it as text")
    check_text(data)
    encoding = encoding_of(data)
    error_handler = "surrogateescape" if encoding == "utf-8-sig" else "strict"
    try:
        text = data.decode(encoding, error_handler)
    except UnicodeDecodeError as error:
        raise NoTextError(f"is not text, though it begins like {encoding.upper()}") from error
    return repair_legacy_encoding(text).replace("\r\n", "\n").replace("\r", "\n")


def is_archive(start: bytes) -> bool:
    return start.startswith((ZIP, *_ARCHIVES)) or _TAR.match(start) is not None


def check_text(start: bytes) -> None:
    """Reject a binary file. ``start`` should have its first ``START_BYTES`` or more.

    Raises:
        NoTextError: it is not text.
    """
    if _TAR.match(start):
        raise NoTextError("is a tar archive; unpack it, and take the file in it")
    for magic, description in BINARY_FORMATS.items():
        if start.startswith(magic):
            raise NoTextError(f"is {description}")
    # Only UTF-16 and UTF-32 text has zero bytes, so a file in any other encoding must not have one.
    if b"\0" in start[:4] and encoding_of(start) == "utf-8-sig":
        raise NoTextError("is not text")


def repair_legacy_encoding(text: str) -> str:
    """Repair text that was decoded as UTF-8 with the error handler ``surrogateescape``.

    If some bytes were not valid UTF-8, the whole text is decoded again as Windows-1252.
    """
    try:
        text.encode()  # fails on the lone surrogates that stand for invalid bytes
    except UnicodeEncodeError:
        return text.encode("utf-8", "surrogateescape").decode("cp1252", "replace")
    return text


def encoding_of(data: bytes) -> str:
    """Name of a table's encoding, from its first bytes.

    UTF-16 and UTF-32 are recognised by a byte-order mark, and UTF-16 also by the zero bytes in its first
    characters. Anything else is treated as UTF-8.
    """
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return "utf-32"
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    odd_bytes, even_bytes = data[1:4:2], data[0:4:2]
    if odd_bytes and not any(odd_bytes) and all(even_bytes):
        return "utf-16-le"
    if even_bytes and not any(even_bytes) and all(odd_bytes):
        return "utf-16-be"
    return "utf-8-sig"


def separator_of(first: str) -> tuple[str, bool]:
    """Find the separator of cells from a table's first line, ``first``.

    The line may declare the separator, as in ``sep=;``. Otherwise the separator is the character in
    :data:`SEPARATORS` that the line contains most often.

    Returns:
        The separator, and whether the line is a declaration instead of a row.
    """
    line = first.rstrip("\r\n")
    after_prefix = line[len(SEPARATOR_PREFIX) :]
    if line.lower().startswith(SEPARATOR_PREFIX) and after_prefix in SEPARATORS:
        return after_prefix, True
    return max(SEPARATORS, key=line.count), False


def whole_number(text: str) -> int | None:
    """Parse a whole number of at most 18 digits, such as ``12``, ``12.0``, ``12,00`` or ``1.2E+01``.

    Returns None if the text is not a whole number, or if it is ambiguous. ``1.000`` is ambiguous because it
    means a thousand in some countries. ``3E+03`` is ambiguous because a spreadsheet also rounds 3001 to that.
    """
    if plain_match := _PLAIN_NUMBER.fullmatch(text):
        return int(plain_match[1])
    scientific_match = _SCIENTIFIC_NUMBER.fullmatch(text)
    if scientific_match is None:
        return None
    fraction, exponent = scientific_match[2] or "", int(scientific_match[3])
    may_be_rounded = len(fraction) < exponent
    has_decimals = bool(fraction[exponent:].strip("0"))
    if may_be_rounded or has_decimals:
        return None
    return int(scientific_match[1] + fraction[:exponent])
