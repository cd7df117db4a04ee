"""Tells from its first bytes what a file is, and unpacks those kinds that hold a text or a table.

The package ``filetype`` (1.2) misses Parquet, LZMA and old tar files, and takes tables that begin with "BMW"
or "GIFT" for pictures.
"""

import base64
import bz2
import gzip
import io
import lzma
import re
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import IO, Any, Final, cast

from consensus.files import NoTextError, workbooks
from consensus.files.workbooks import ZIP

START_BYTES: Final = 512
"""The number of bytes at the start of a file from which its format is recognised."""
DAMAGE_ERRORS: Final = (OSError, EOFError, zlib.error, lzma.LZMAError, zipfile.BadZipFile)
"""What reading a packed file raises if it is damaged or incomplete."""
_OPENERS: Final[dict[bytes, Any]] = {b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zX": lzma.open}
PACKED: Final = (ZIP, *_OPENERS)
"""The first bytes of the files that :func:`unpacked` opens."""
_ARCHIVES: Final = {
    **dict(zip(_OPENERS, ("gzip", "bzip2", "xz"), strict=True)),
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
"""Matches the first header of a tar archive.

It has either the POSIX mark "ustar", or a zero-padded file name followed by octal numbers.
"""
_REFUSED: Final = {
    ZIP: "a workbook other than .xlsx, or an archive of several files; save the sheet as CSV, or unpack it",
    b"PK\x05\x06": "an empty archive",
    b"\xd0\xcf\x11\xe0": "an old Excel workbook, or one with a password; save the sheet as CSV",
    b"%PDF": "a PDF; save the table in it as CSV",
    **dict.fromkeys((b"\x89PNG", b"\xff\xd8\xff"), "a picture; save the table as CSV"),
    b"PAR1": "a Parquet file; save the table as CSV",
    b"SQLi": "a database; save the table as CSV",
    **{magic: f"an archive, packed with {packer}; unpack it" for magic, packer in _ARCHIVES.items()},
}
_NO_TABLES: Final = {
    "a web page": re.compile(r"\s*<(?:!doctype html|html|head|meta|body|table)\b", re.IGNORECASE),
    "XML": re.compile(r"\s*<\?xml\b"),
    "JSON": re.compile(r'\s*(?:\[\s*){0,2}\{\s*"'),
}
"""How the text begins in formats that are not CSV. Programs export such files too, often named ``.xls``."""


def from_base64(text: str) -> bytes | None:
    """The workbook or the archive that ``text`` holds in base64, as a JSON request carries one; else None."""
    with suppress(ValueError):  # it is not base64, so it is a table
        head = "".join(text[: 2 * START_BYTES].splitlines())
        start = base64.b64decode(head[: len(head) // 4 * 4], validate=True)
        if start.startswith((ZIP, *_ARCHIVES)) or _TAR.match(start):
            return base64.b64decode("".join(text.split()), validate=True)
    return None


def check_is_table(text: str) -> None:
    """Raises ``NoTextError`` if the text is plainly in another format than CSV."""
    for name, start in _NO_TABLES.items():
        if start.match(text):
            raise NoTextError(f"is {name}; export the table as CSV")


def refuse_binary(start: bytes) -> None:
    """Raises ``NoTextError`` if the file is of a known kind that is no text."""
    if _TAR.match(start):
        raise NoTextError("is a tar archive; unpack it, and take the file in it")
    for magic, description in _REFUSED.items():
        if start.startswith(magic):
            raise NoTextError(f"is {description}")


@contextmanager
def unpacked(source: Path | IO[bytes]) -> Iterator[IO[bytes]]:
    """Open the content of a file: an archive is unpacked, and a workbook's table is converted to CSV.

    Any other file is opened as it is.

    Raises:
        NoTextError: it cannot be read or unpacked, which may also show only while it is read.
    """
    try:
        with source.open("rb") if isinstance(source, Path) else nullcontext(source) as file:
            yield _content_of(file if hasattr(file, "peek") else io.BufferedReader(cast("Any", file)))
    except DAMAGE_ERRORS as error:
        raise NoTextError(f"cannot be read: {error}") from error


def _content_of(file: Any) -> Any:
    content = file
    if file.peek(START_BYTES).startswith(ZIP):
        if not file.seekable():
            raise NoTextError("is an archive or a workbook, which cannot be read from a pipe")
        if workbooks.is_workbook(file):
            return io.BytesIO(workbooks.as_csv(file).encode())
        content = _only_member(file)
    start = content.peek(START_BYTES)
    content = next(
        (opener(content) for magic, opener in _OPENERS.items() if start.startswith(magic)), content
    )
    if content is not file and content.peek(START_BYTES).startswith(ZIP):
        raise NoTextError("is an archive with a workbook or another archive in it; unpack it")
    return content


def _only_member(file: IO[bytes]) -> IO[bytes]:
    try:
        archive = zipfile.ZipFile(file)
        # Skip folders, and the metadata entry that macOS adds for each file.
        names = [name for name in archive.namelist() if name[-1] != "/" and not name.startswith("__MACOSX/")]
        if len(names) != 1:
            raise NoTextError(f"is {_REFUSED[ZIP]}")
        return archive.open(names[0])
    except (zipfile.BadZipFile, NotImplementedError, RuntimeError) as error:  # damaged, or with a password
        raise NoTextError(f"is an archive that cannot be unpacked ({error})") from error
