"""Edge lists, the dates of spreadsheets, archives, and files that are mostly skipped."""

import bz2
import gzip
import io
import lzma
import tarfile
import zipfile

import pytest

from consensus.benchmark import due
from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import table, text, trace
from consensus.cli.bench.replay import describe_trace
from consensus.course.testset import parser
from consensus.course.testset.errors import FaultError
from consensus.files import NoTextError, transfer_table
from consensus.files.text import decode_file
from consensus.redistribution.partitioner import hgr
from consensus.trace.checking import plain_lines
from consensus.trace.events import TraceError
from tests.benchmark.test_traces import read_trace

EDGES = [(1 + at % 5, 1 + (at + 2) % 5, 3 + at // 4, 1_500_000_000 + 7 * at) for at in range(20)]
FIRST = [edge[:3] for edge in EDGES[:3]]


def edge_list(top, form):
    return top + "".join(f"{form.format(*edge)}\n" for edge in EDGES)


@pytest.fixture
def short_sample(monkeypatch):
    """Most rows then come after the sample, in several blocks."""
    monkeypatch.setattr(table, "SAMPLE_LINES", 8)
    monkeypatch.setattr(trace, "BLOCK_CHARS", 40)


@pytest.mark.usefixtures("short_sample")
@pytest.mark.parametrize(
    "top", ["", "% asym positive\n% 20 5 5\n", "% from payers to payees\n", "# from to weight time\n"]
)
@pytest.mark.parametrize(
    "form",
    [
        "{} {} {} {}",
        "{}\t{} {} {}",
        "{} {}\t{}\t{}",
        "  {}   {} \t {}  {} ",
        "{}\xa0{} {}\f{}",
        "{} {} {} {}\n% 1 2 3",
    ],
)
def test_any_white_space_divides_an_edge_list(tmp_path, top, form):
    read = read_trace(tmp_path, edge_list(top, form))
    assert (read.transfers, read.accounts, read.left_out, read.first) == (20, 5, 0, FIRST)
    assert 133 <= read.length_s < 134


def test_third_column_of_konect_is_a_weight_even_if_it_rises(tmp_path):
    read = read_trace(tmp_path, edge_list("% sym positive\n% 20 5 5\n", "{}\t{} {}"))
    assert (read.first, read.times) == (FIRST, "")


def test_weights_without_a_leading_zero(tmp_path):
    read = read_trace(tmp_path, "% asym posweighted\n1\t2 .5\n2\t1 1\n1\t3 1\n")
    assert read.first == [(1, 2, 50), (2, 1, 100), (1, 3, 100)]


def test_sides_of_a_bipartite_network_have_their_own_names(tmp_path):
    read = read_trace(tmp_path, "% bip unweighted\n1 1\n1 2\n2 1\n")
    assert (read.accounts, read.left_out, read.first) == (4, 0, [(1, 2, 1), (1, 3, 1), (4, 2, 1)])


def test_aligned_columns_under_a_header(tmp_path):
    read = read_trace(tmp_path, "payer  payee  amount\nann    bo         12\n bo    ann         4\n")
    assert (read.accounts, read.first) == (2, [(1, 2, 12), (2, 1, 4)])


def test_cells_between_tabs_keep_their_spaces(tmp_path):
    assert read_trace(tmp_path, "Ann Lee\tBo Ray\nBo Ray\tAnn Lee\n").accounts == 2
    assert read_trace(tmp_path, "1\t2\t1 200\n", columns="from=1,to=2,amount=3").first == [(1, 2, 1200)]


def test_edge_list_keeps_its_line_numbers(tmp_path):
    read = read_trace(tmp_path, "% asym signed\n% 2 2 2\n1\t2 1\n% note\n2\t1 -1\n")
    assert read.first_left_out.startswith("line 5:")


@pytest.mark.parametrize(
    "content",
    [
        "time,from,to,amount\n45300.35417,1,2,5\n45301.60417,2,1,5\n",
        "Timestamp;Payer;Payee;Amount\n45300,3541666667;a;b;5\n45301,6041666667;b;a;5\n",
        "date,time,from,to,amount\n45301,0.604166667,b,a,5\n45300,0.354166667,a,b,5\n",
        "date,time,from,to,amount\n45300,08:30,1,2,5\n45301,14:30,2,1,5\n",
    ],
)
def test_dates_of_a_spreadsheet_are_days(tmp_path, content):
    read = read_trace(tmp_path, content)
    assert (read.times, read.length_s) == ("days", pytest.approx(30 * 3_600))


@pytest.mark.parametrize(("first", "second"), [("45300", "45302"), ("45300.123456", "45302.123456")])
def test_times_that_may_be_dates_or_seconds_are_not_guessed(tmp_path, first, second):
    content = f"time,from,to,amount\n{first},a,b,5\n{second},b,a,5\n"
    with pytest.raises(LoadError, match="--time-format days"):
        read_trace(tmp_path, content)
    assert read_trace(tmp_path, content, times="seconds").length_s == pytest.approx(2)
    own = read_trace(tmp_path, content.replace(",a,b", ",1,2").replace(",b,a", ",2,1"))
    assert own.length_s == pytest.approx(2) and "--time-format days" in "".join(describe_trace(own, 1))


TABLE = b"from,to,amount\n1,2,3\n"


def tar(tar_format=tarfile.PAX_FORMAT):
    file, member = io.BytesIO(), tarfile.TarInfo("network/out.network")
    member.size = len(TABLE)
    with tarfile.open(fileobj=file, mode="w", format=tar_format) as archive:
        archive.addfile(member, io.BytesIO(TABLE))
    return file.getvalue()


def zipped(*members):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        for index, data in enumerate(members):
            archive.writestr(f"{index}", data)
    return file.getvalue()


ARCHIVES = {
    "tar": tar(),
    "GNU tar": tar(tarfile.GNU_FORMAT),
    "old tar": tar().replace(b"ustar", bytes(5)),
    "tar.gz": gzip.compress(tar()),
    "tar.bz2": bz2.compress(tar()),
    "tar.xz": lzma.compress(tar()),
    "tar.zip": zipped(tar()),
    "gz.gz": gzip.compress(gzip.compress(TABLE)),
    "zip.gz": gzip.compress(zipped(TABLE)),
    "zip of two": zipped(TABLE, TABLE),
    "lzma": lzma.compress(TABLE, lzma.FORMAT_ALONE),
    "rar": b"Rar!\x1a\x07\x01\x00" + TABLE,
    "zstd": b"\x28\xb5\x2f\xfd" + TABLE,
}


@pytest.mark.parametrize("kind", ARCHIVES)
def test_every_reader_calls_an_archive_an_archive(tmp_path, kind):
    data = ARCHIVES[kind]
    for error, read in (
        (LoadError, lambda: read_trace(tmp_path, data)),
        (transfer_table.TableError, lambda: transfer_table.read(data, 9)),
        (FaultError, lambda: parser.parse(data)),
        (NoTextError, lambda: decode_file(data)),
        (hgr.HmetisError, lambda: hgr.parse(data, "in")),
        (TraceError, lambda: list(plain_lines(io.BytesIO(data)))),
    ):
        with pytest.raises(error, match=" archive"):
            read()


@pytest.mark.parametrize("line", [b"a,b,0\n", b"\n", b"# note\n"])
@pytest.mark.parametrize("rows", [0, 2], ids=["whole", "first rows"])
def test_lines_that_are_skipped_count_for_the_limit(tmp_path, monkeypatch, line, rows):
    monkeypatch.setattr(due, "REPLAY_ROWS_MAX", 2_000)
    assert read_trace(tmp_path, gzip.compress(TABLE + line * 1_999), rows=rows).transfers == 1
    with pytest.raises(LoadError, match="more than 2,000 rows"):
        read_trace(tmp_path, gzip.compress(TABLE + line * 2_000), rows=rows)


def test_packed_file_with_too_many_lines_is_not_parsed(tmp_path, monkeypatch):
    monkeypatch.setattr(due, "REPLAY_ROWS_MAX", 10)
    monkeypatch.delattr(trace, "Block")
    with pytest.raises(LoadError, match="more than 10 rows"):
        read_trace(tmp_path, bz2.compress(TABLE * 10))


@pytest.mark.usefixtures("short_sample")
@pytest.mark.parametrize("rows", [0, 999], ids=["whole", "first rows"])
@pytest.mark.parametrize("line", [b"from,to,%s\n", b'{"from": 1, "to": 2}%s\n'], ids=["csv", "json"])
def test_long_lines_count_for_the_limit(tmp_path, monkeypatch, rows, line):
    monkeypatch.setattr(text, "UNPACKED_BYTES_MIN", 1_000)
    with pytest.raises(LoadError, match="unpacks to more than"):
        read_trace(tmp_path, bz2.compress(line % (b" " * 5_000) * 50), rows=rows)
