"""Opens files, compressed or not, as text. The modules read tables, JSON and YAML, and fill templates."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import zipfile
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any, Final, cast

from consensus.spreadsheets import COMPRESSED_MAGICS, START_BYTES, ZIP, NoTextError, check_text, encoding_of
from consensus.text_files import workbooks

DECOMPRESSION_ERRORS: Final = (OSError, EOFError, zlib.error, lzma.LZMAError, zipfile.BadZipFile)
"""Errors raised when reading a compressed file that is damaged or incomplete."""


def read_start(path: Path, bytes_max: int) -> bytes:
    """The file's first ``bytes_max + 1`` bytes: enough to see that it is too large."""
    with path.open("rb") as file:
        return file.read(bytes_max + 1)


def whole_line(file: Any, chars_max: int) -> str:
    """The next line of a text file; empty at the end.

    Raises:
        NoTextError: the line is longer than ``chars_max``.
    """
    line: str = file.readline(chars_max + 1)
    if len(line) > chars_max:
        raise NoTextError(f"has a line of more than {chars_max:,} characters, which is the limit")
    return line


def whole_lines(file: Any, chars_max: int) -> Iterator[str]:
    return iter(lambda: whole_line(file, chars_max), "")


def open_as_text(path: str | Path) -> io.TextIOWrapper:
    """Open a file as a text stream; see :func:`as_text`.

    Raises:
        NoTextError: it is not text.
        OSError: it cannot be read. Reading may raise any of ``DECOMPRESSION_ERRORS``, too.
    """
    file = Path(path).open("rb")  # noqa: SIM115  (the returned stream owns the file)
    try:
        return as_text(file)
    except BaseException:
        file.close()
        raise


def as_text(file: IO[bytes]) -> io.TextIOWrapper:
    """A text stream over ``file``, compressed or not, with all line endings converted to line feeds.

    An Excel workbook is read as CSV.

    Bytes that are not UTF-8 become lone surrogates. That way, two different names in a legacy encoding
    stay different, and the encoding need not be guessed. :func:`.spreadsheets.repair_legacy_encoding` turns
    the surrogates into letters.

    Raises:
        NoTextError: it is not text.
        OSError: it cannot be read. Reading may raise any of ``DECOMPRESSION_ERRORS``, too.
    """
    byte_stream: Any = file if hasattr(file, "peek") else io.BufferedReader(cast("io.RawIOBase", file))
    first_bytes = byte_stream.peek(START_BYTES)
    if first_bytes.startswith(ZIP):
        if not byte_stream.seekable():
            raise NoTextError("is an archive or a workbook, which cannot be read from a pipe")
        if workbooks.is_workbook(byte_stream):
            with byte_stream:
                return io.TextIOWrapper(io.BytesIO(workbooks.as_csv(byte_stream).encode()), encoding="utf-8")
        if member := _open_only_member(byte_stream):
            byte_stream, first_bytes = member, _start_of_unpacked(member)
    openers: tuple[Any, ...] = (gzip.open, bz2.open, lzma.open)
    for magic, open_compressed in zip(COMPRESSED_MAGICS, openers, strict=True):
        if first_bytes.startswith(magic):
            byte_stream = open_compressed(byte_stream)
            first_bytes = _start_of_unpacked(byte_stream)
            break
    check_text(first_bytes)
    encoding = encoding_of(first_bytes)
    error_handler = "surrogateescape" if encoding == "utf-8-sig" else "replace"
    return io.TextIOWrapper(byte_stream, encoding=encoding, errors=error_handler)


def _start_of_unpacked(stream: Any) -> bytes:
    start: bytes = stream.peek(START_BYTES)
    if start.startswith(ZIP):
        raise NoTextError("is an archive with a workbook or another archive in it; unpack it")
    return start


def _open_only_member(file: Any) -> Any:
    """Open the only file in a ZIP archive. Returns None if there are several."""
    try:
        archive = zipfile.ZipFile(file)
        # Skip folders, and the metadata entry that macOS adds for each file.
        file_names = [
            name for name in archive.namelist() if name[-1] != "/" and not name.startswith("__MACOSX/")
        ]
        return archive.open(file_names[0]) if len(file_names) == 1 else None
    except (zipfile.BadZipFile, NotImplementedError, RuntimeError) as error:  # damaged, or with a password
        raise NoTextError(f"is an archive that cannot be unpacked ({error})") from error
    finally:
        file.seek(0)
