"""A file yields the same text whatever its encoding, line endings and compression."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from consensus.spreadsheets import NoTextError, decode_file, repair_legacy_encoding
from consensus.text_files import DECOMPRESSION_ERRORS, as_text, open_as_text

TEXT = "name,sum\nJürgen,5\n"


def make_zip(*names: str) -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        for name in names:
            archive.writestr(name, TEXT)
    return file.getvalue()


UNCOMPRESSED_FILES = {
    "utf-8": TEXT.encode(),
    "byte-order mark": TEXT.encode("utf-8-sig"),
    "utf-16": TEXT.encode("utf-16"),
    "utf-16-be without a mark": TEXT.encode("utf-16-be"),
    "utf-32": TEXT.encode("utf-32"),
    "windows-1252": TEXT.encode("cp1252"),
    "line ends of Windows": TEXT.replace("\n", "\r\n").encode(),
    "line ends of old Macs": TEXT.replace("\n", "\r").encode(),
}
COMPRESSED_FILES = {
    "gzip": gzip.compress(TEXT.encode(), mtime=0),
    "bzip2": bz2.compress(TEXT.encode("utf-16")),
    "xz": lzma.compress(TEXT.encode()),
    "zip": make_zip("data/a.csv", "__MACOSX/data/._a.csv"),
}


@pytest.mark.parametrize("file_format", UNCOMPRESSED_FILES)
def test_decode_file_returns_the_text(file_format: str) -> None:
    assert decode_file(UNCOMPRESSED_FILES[file_format]) == TEXT


@pytest.mark.parametrize("file_format", [*UNCOMPRESSED_FILES, *COMPRESSED_FILES])
def test_open_as_text_streams_the_text(file_format: str, tmp_path: Path) -> None:
    path = tmp_path / "a"
    path.write_bytes({**UNCOMPRESSED_FILES, **COMPRESSED_FILES}[file_format])
    with open_as_text(path) as text:
        assert repair_legacy_encoding("".join(text)) == TEXT


@pytest.mark.parametrize(
    ("data", "expected_error"),
    [
        (make_zip("a.csv", "b.csv"), "an archive of several files; save the sheet as CSV"),
        (b"PK\x03\x04...", "cannot be unpacked"),
        (b"%PDF-1.7", "is a PDF"),
        (b"\x7fELF\x02\x01\x00\x00"[3:], "is not text"),
    ],
)
def test_error_says_why_a_file_has_no_text(data: bytes, expected_error: str) -> None:
    with pytest.raises(NoTextError, match=expected_error):
        as_text(io.BytesIO(data))


def test_decode_file_refuses_compressed_files() -> None:
    for data in COMPRESSED_FILES.values():
        with pytest.raises(NoTextError, match="is packed"):
            decode_file(data)


@pytest.mark.parametrize("compress", [gzip.compress, lzma.compress])
def test_truncated_compressed_file_is_an_error(compress: Callable[[bytes], bytes]) -> None:
    with pytest.raises(DECOMPRESSION_ERRORS):
        as_text(io.BytesIO(compress(TEXT.encode() * 99)[:-9])).read()
