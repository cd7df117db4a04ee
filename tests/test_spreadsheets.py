"""The text of a file is the same however a spreadsheet, Windows or a download site saved it."""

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


def zipped(*names: str) -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        for name in names:
            archive.writestr(name, TEXT)
    return file.getvalue()


PLAIN = {
    "utf-8": TEXT.encode(),
    "byte-order mark": TEXT.encode("utf-8-sig"),
    "utf-16": TEXT.encode("utf-16"),
    "utf-16-be without a mark": TEXT.encode("utf-16-be"),
    "utf-32": TEXT.encode("utf-32"),
    "windows-1252": TEXT.encode("cp1252"),
    "line ends of Windows": TEXT.replace("\n", "\r\n").encode(),
    "line ends of old Macs": TEXT.replace("\n", "\r").encode(),
}
PACKED = {
    "gzip": gzip.compress(TEXT.encode()),
    "bzip2": bz2.compress(TEXT.encode("utf-16")),
    "xz": lzma.compress(TEXT.encode()),
    "zip": zipped("data/a.csv", "__MACOSX/data/._a.csv"),
}


@pytest.mark.parametrize("form", PLAIN)
def test_the_text_of_a_whole_file(form: str) -> None:
    assert decode_file(PLAIN[form]) == TEXT


@pytest.mark.parametrize("form", [*PLAIN, *PACKED])
def test_the_text_of_a_file_piece_by_piece(form: str, tmp_path: Path) -> None:
    path = tmp_path / "a"
    path.write_bytes({**PLAIN, **PACKED}[form])
    with open_as_text(path) as text:
        assert repair_legacy_encoding("".join(text)) == TEXT


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (zipped("a.csv", "b.csv"), "an archive of several files; save the sheet as CSV"),
        (b"PK\x03\x04...", "cannot be unpacked"),
        (b"%PDF-1.7", "is a PDF"),
        (b"\x7fELF\x02\x01\x00\x00"[3:], "is not text"),
    ],
)
def test_what_holds_no_text_is_named(data: bytes, words: str) -> None:
    with pytest.raises(NoTextError, match=words):
        as_text(io.BytesIO(data))


def test_packed_files_are_not_unpacked_into_memory() -> None:
    for data in PACKED.values():
        with pytest.raises(NoTextError, match="is packed"):
            decode_file(data)


@pytest.mark.parametrize("pack", [gzip.compress, lzma.compress])
def test_a_download_that_broke_off_is_an_error(pack: Callable[[bytes], bytes]) -> None:
    with pytest.raises(DECOMPRESSION_ERRORS):
        as_text(io.BytesIO(pack(TEXT.encode() * 99)[:-9])).read()
