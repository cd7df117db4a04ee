"""A file yields the same text whatever its encoding, line endings and compression."""

import bz2
import gzip
import io
import lzma
import subprocess
import sys
import zipfile
from collections.abc import Callable
from pathlib import Path

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import trace
from consensus.course.mark import gradebook
from consensus.course.mark.export import Choices, read_export
from consensus.course.testset import parser
from consensus.files import NoTextError, transfer_table
from consensus.files.text import decode, decode_file, open_text, read_text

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
    "utf-16-be": f"\ufeff{TEXT}".encode("utf-16-be"),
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
def test_open_text_streams_the_text(file_format: str, tmp_path: Path) -> None:
    path = tmp_path / "a"
    path.write_bytes({**UNCOMPRESSED_FILES, **COMPRESSED_FILES}[file_format])
    with open_text(path, 99) as text:
        assert "".join(text) == TEXT


@pytest.mark.parametrize(
    ("data", "expected_error"),
    [
        (make_zip("a.csv", "b.csv"), "an archive of several files; save the sheet as CSV"),
        (b"PK\x03\x04...", "cannot be unpacked"),
        (b"%PDF-1.7", "is a PDF"),
        (TEXT.encode("utf-16-le"), "save the file as UTF-8"),
        (f"工资表格\n{TEXT}".encode("utf-16-be"), "save the file as UTF-8"),
        (TEXT.encode("utf-16")[:-1], "save the file as UTF-8"),
        (b"\x7fELF\x02\x01\x00\x00"[3:], "is not text"),
    ],
)
def test_error_says_why_a_file_has_no_text(data: bytes, expected_error: str) -> None:
    with pytest.raises(NoTextError, match=expected_error):
        read_text(io.BytesIO(data), 999)


def test_decode_file_refuses_compressed_files() -> None:
    for data in COMPRESSED_FILES.values():
        with pytest.raises(NoTextError, match="is packed"):
            decode_file(data)


@pytest.mark.parametrize("compress", [gzip.compress, lzma.compress])
def test_truncated_compressed_file_is_an_error(compress: Callable[[bytes], bytes]) -> None:
    with pytest.raises(NoTextError, match="cannot be read"):
        read_text(io.BytesIO(compress(TEXT.encode() * 99)[:-9]), 9_999)


def test_neither_a_declaration_nor_an_installed_detector_decides(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("bs4.dammit._chardet_dammit")
    data = b'<?xml version="1.0" encoding="koi8-r"?>\n' + bytes(range(128, 256))
    assert decode(data).text == data.decode("latin-1")


def test_reading_a_topology_does_not_import_the_library() -> None:
    code = (
        "import sys; from consensus.protocol import topology_file; "
        "topology_file.load('config/nodes.yaml'); sys.exit('bs4' in sys.modules)"
    )
    subprocess.run([sys.executable, "-c", code], check=True)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "utf-32", "cp1252"])
def test_the_beginning_may_end_inside_a_character(encoding: str, monkeypatch: pytest.MonkeyPatch) -> None:
    text = "é ü€,a\n" * 20 if encoding == "cp1252" else "é€😀,a\n" * 20
    for size in range(8, 64, 4):
        monkeypatch.setattr("consensus.files.text.BEGINNING_BYTES", size)
        with open_text(io.BytesIO(text.encode(encoding)), 999) as file:
            assert file.read() == text


def replay(folder: Path, data: bytes) -> trace.Trace:
    (folder / "in").write_bytes(data)
    return trace.prepare(str(folder / "in"), str(folder))


@pytest.mark.parametrize(
    ("encoding", "names"),
    [("cp866", "Иван,Ивана"), ("cp1250", "Aş,Ao"), ("shift_jis", "ヂ,Κ"), ("cp1250", "ť,Ť")],
)
def test_another_code_page_merges_no_names(tmp_path: Path, encoding: str, names: str) -> None:
    assert replay(tmp_path, f"payer,payee\n{names}\n".encode(encoding)).accounts == 2


@pytest.mark.parametrize("cell", ["7\xa0", "\xa07.0", "–", "\xa0"])
def test_a_replay_from_windows_keeps_its_accounts(tmp_path: Path, cell: str) -> None:
    text = f"from,to,amount\n5,7,1\n{cell},5,2\n"
    assert replay(tmp_path, text.encode("cp1252")).first == replay(tmp_path, text.encode()).first


@pytest.mark.parametrize(("encoding", "name"), [("cp1252", "Tom\xa0"), ("cp850", "Tomá")])
def test_a_replay_does_not_guess_between_a_space_and_a_letter(
    tmp_path: Path, encoding: str, name: str
) -> None:
    with pytest.raises(LoadError, match=r"line 3.*save the file as UTF-8"):
        replay(tmp_path, f"from,to,amount\nTom,Ann,1\n{name},Ann,2\n".encode(encoding))


LINK = "http://a/lab/step/#moves=a"
NAMES_IN_CODE_PAGES = [
    ("cp1250", "Ať", "AŤ"),
    ("gbk", "刘洋", "刘延"),
    ("cp866", "Петров", "Петрова"),
    ("cp1251", "Тарасі", "Тарас3"),
]


@pytest.mark.parametrize(("encoding", "one", "other"), NAMES_IN_CODE_PAGES)
def test_another_code_page_merges_no_students(encoding: str, one: str, other: str) -> None:
    export = read_export(f"id,link\n{one},{LINK}\n{other},{LINK}\n".encode(encoding), Choices())
    assert len(export.submissions) == 2


@pytest.mark.parametrize(("encoding", "one", "other"), NAMES_IN_CODE_PAGES)
def test_another_code_page_gives_no_student_the_row_of_another(encoding: str, one: str, other: str) -> None:
    export = read_export(f"name,link\n{one},{LINK}\n".encode(encoding), Choices())
    book = gradebook.read(f"name,grade\n{other},\n{one},\n".encode(encoding), export=export)
    assert [person.words == export.submissions[0].person.words for person in book.listed] == [False, True]


def test_a_name_from_windows_is_the_same_in_capitals() -> None:
    export = read_export(f"name,link\nRené Étienne Müller,{LINK}\n".encode(), Choices())
    book = gradebook.read("name,grade\nRENÉ\xa0ÉTIENNE MÜLLER,\n".encode("cp1252"), export=export)
    assert book.listed[0].words == export.submissions[0].person.words


@pytest.mark.parametrize("amount", ["5ł".encode("cp1250"), "5 €".encode() + b"\xff"])
def test_another_code_page_changes_no_amount(tmp_path: Path, amount: bytes) -> None:
    table = b"from,to,amount\n1,2,7\n1,2,%s\n" % amount
    for read in (
        lambda: transfer_table.read(table, 9),
        lambda: parser.parse(b"(1, 2, 7)\n\n(1, 2, %s)\n" % amount),
        lambda: replay(tmp_path, table),
        lambda: replay(tmp_path, b"time,from,to,amount\n0,1,2,7\n0,1,2,%s\n" % amount),
    ):
        with pytest.raises((ValueError, LoadError), match=r"line 3.*save the file as UTF-8"):
            read()


@pytest.mark.parametrize("text", ["Von;An;Betrag;Währung\n1;2;5;EUR\n", "from;to;amount;memo\n1;2;x;März\n"])
def test_the_code_page_is_not_blamed_for_another_fault(text: str) -> None:
    for read in (lambda data: transfer_table.read(data, 9), parser.parse):
        with pytest.raises(ValueError, match="line") as refusal:
            read(text.encode("cp1252"))
        assert "UTF-8" not in str(refusal.value)


def test_a_replay_reads_the_amounts_of_windows(tmp_path: Path) -> None:
    assert replay(tmp_path, "from;to;amount\n1;2;1\xa0200 €\n".encode("cp1252")).first == [(1, 2, 1_200)]


def test_bytes_that_do_not_fit_the_beginning_matter_only_where_they_are_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("consensus.files.text.BEGINNING_BYTES", 32)
    start = b"payer,payee,amount,memo\n" + b"a,b,1,x\n" * 3
    assert replay(tmp_path, start + b"a,b,1,M\xe4rz\n").transfers == 4
    for row in (b"J\xf6rg,b,1,x\n", b"a,b,1\xa0200,x\n"):
        with pytest.raises(LoadError, match=r"line 5.*save the file as UTF-8"):
            replay(tmp_path, start + row)
