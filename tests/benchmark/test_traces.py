"""Reading traces: files of transfers, as written by simulators, researchers, banks and spreadsheets.

The tests mostly check these fields of the resulting ``Trace``:

* ``first``: the first few transfers, each as (payer, payee, amount).
* ``power``: the file's amounts were multiplied by ``10**power`` to make them integers.
* ``left_out``: the number of skipped rows.
* ``times``: the format of the time column.
"""

import gzip
from pathlib import Path
from typing import Any

import pytest

from consensus.benchmark import due
from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import transfers
from consensus.benchmark.replay.length import describe_length
from consensus.benchmark.replay.table import SAMPLE_LINES
from consensus.benchmark.replay.trace import ParseOptions, Trace, open_transfers, prepare
from consensus.cli.bench.replay import describe_trace

# A file in the format of PaySim, a public data set of simulated payments.
PAYSIM = """step,type,amount,nameOrig,oldbalanceOrg,newbalanceOrig,nameDest,oldbalanceDest,newbalanceDest,sum
3,PAYMENT,8.10,C77,20.0,11.9,M5,0.0,0.0,0
3,TRANSFER,300.0,C12,400.0,100.0,C77,11.9,311.9,0
5,CASH_OUT,0.05,C77,311.9,311.85,C90,1.0,1.05,0
"""
PAYSIM_TRANSFERS = [(1, 2, 810), (3, 1, 30_000), (1, 4, 5)]


def read_trace(folder: Path, text: str | bytes, accounts: int = 9_000, **parse_options: Any) -> Trace:
    file = folder / "trace.csv"
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    return prepare(str(file), str(folder), ParseOptions(**parse_options), accounts)


def test_names_are_numbered_and_amounts_are_scaled(tmp_path: Path) -> None:
    trace = read_trace(tmp_path, PAYSIM)
    assert trace.first == PAYSIM_TRANSFERS
    assert (trace.transfers, trace.accounts, trace.highest, trace.left_out) == (3, 4, 4, 0)
    assert (trace.times, trace.length_s, trace.power) == ("hours", 7_200.0, 2)
    assert trace.balance == 30_000, "the initial balance must cover every payment"
    assert "numbered 1 to 4" in "\n".join(describe_trace(trace, speed=1.0))


@pytest.mark.parametrize(
    ("header", "row", "first", "time_format"),
    [
        ("TX_ID,SENDER_ACCOUNT_ID,RECEIVER_ACCOUNT_ID,TX_TYPE,TX_AMOUNT,TIMESTAMP,IS_FRAUD,ALERT_ID",
         "1,14,31,TRANSFER,2.25,0,False,-1", (14, 31, 225), "days"),
        ("ACCOUNT_ID,COUNTER_PARTY_ACCOUNT_NUM,TXN_AMOUNT_ORIG,start,end", "5,6,7,1,2", (5, 6, 7), "days"),
        ("Timestamp,From Bank,Account,To Bank,Account,Amount Received,Receiving Currency,Amount Paid",
         "2022/09/01 00:20,10,8000EBD30,10,800AAA,9.5,Euro,9.5", (1, 2, 950), "dates"),
        ("hash,from_address,to_address,value,block_timestamp",
         "0x1,0xab,0xcd,2000000000000000000,2016-01-02 03:04:05 UTC", None, "dates"),
        ("SOURCE,TARGET,RATING,TIME", "6,2,4,1289241911.72836", (6, 2, 4), "seconds"),
    ],
)  # fmt: skip
def test_common_column_names_are_recognised(
    tmp_path: Path, header: str, row: str, first: Any, time_format: str
) -> None:
    trace = read_trace(tmp_path, f"{header}\n{row}\n")
    assert (trace.transfers, trace.times) == (1, time_format)
    assert first is None or trace.first == [first]


def test_amounts_too_large_for_the_bank_are_scaled_down(tmp_path: Path) -> None:
    trace = read_trace(tmp_path, "from,to,value,timestamp\n0xa,0xb,3000000000000000000000,5\n0xb,0xa,1,6\n")
    assert trace.power < 0
    assert trace.first == [(1, 2, 3 * 10 ** (21 + trace.power)), (2, 1, 1)]
    assert trace.rounded == 1


def test_rating_network_is_read_without_a_header(tmp_path: Path) -> None:
    trace = read_trace(tmp_path, "6,2,4,1289241911\n2,9,-3,1289241941\n9,6,1,1289243140\n")
    assert trace.first == [(6, 2, 4), (9, 6, 1)]
    assert (trace.left_out, trace.first_left_out) == (1, "line 2: the amount '-3' is negative")


def test_columns_can_be_mapped(tmp_path: Path) -> None:
    text = "a,b,c,d\n9,x,y,1.5\n"
    with pytest.raises(LoadError, match=r"no column time, from, to, amount; it has a, b, c, d\. .*--columns"):
        read_trace(tmp_path, text)
    trace = read_trace(tmp_path, text, columns="from=b,to=C,amount=4,time=a")
    assert trace.first == [(1, 2, 150)]
    with pytest.raises(LoadError, match=r"from=z: .* no such column; it has a, b, c, d"):
        read_trace(tmp_path, text, columns="from=z,to=c,amount=d,time=a")
    with pytest.raises(LoadError, match="'whom=b' is not one of"):
        read_trace(tmp_path, text, columns="whom=b")


PAYSIM_FILE_BY_VARIANT = {
    "byte-order mark": PAYSIM.encode("utf-8-sig"),
    "utf-16": PAYSIM.encode("utf-16"),
    "old code page": PAYSIM.replace("PAYMENT", "Zahlung für").encode("cp1252"),
    "gzip": gzip.compress(PAYSIM.encode(), mtime=0),
    "carriage returns": PAYSIM.replace("\n", "\r").encode(),
    "title": b"Export of May,,,\n,,,\n" + PAYSIM.encode(),
    "separator line": b"sep=,\n" + PAYSIM.encode(),
    "empty rows": PAYSIM.replace("\n5", "\n   \n,,,,,,,,,\n5").encode() + b",,,,,,,,,\n\n",
    "fence": b"```\n" + PAYSIM.encode() + b"```\n",
    "decimal commas": PAYSIM.replace(",", ";").replace(".", ",").encode(),
    "spaces": PAYSIM.replace(",", " , ").encode(),
    "currency": PAYSIM.replace("8.10", "$8.10").replace("300.0,", "300.00 USD,").encode(),
}


@pytest.mark.parametrize("variant", PAYSIM_FILE_BY_VARIANT)
def test_encoding_and_layout_do_not_change_the_transfers(tmp_path: Path, variant: str) -> None:
    trace = read_trace(tmp_path, PAYSIM_FILE_BY_VARIANT[variant])
    assert trace.first == PAYSIM_TRANSFERS
    assert (trace.transfers, trace.left_out) == (3, 0)


HEADER_LINE = "payer;payee;amount;time\n"


@pytest.mark.parametrize(
    ("cell", "amount"),
    [
        ("1.234,5", 123_450), ("1 234,50", 123_450), ("1'234.5", 123_450), ("(7)", None), ("7-", None),
        ("−7", None), ("１２", 12), ("1.2E+03", 1_200), ("EUR 12", 12), ("4.0", 4), ("n/a", None),
        ("0", None), ("0.1000000000000001", 10), ("10.0000000000001", 10), ("1_000", None), ("9" * 200, None),
    ],
)  # fmt: skip
def test_amount_notations_are_parsed_or_skipped(tmp_path: Path, cell: str, amount: int | None) -> None:
    """An ``amount`` of None means that the row must be skipped. Amounts with a fraction become cents."""
    trace = read_trace(tmp_path, f"{HEADER_LINE}a;b;{cell};1\nb;c;3;2\n")
    if amount is None:
        assert (trace.transfers, trace.left_out) == (1, 1)
        assert trace.first_left_out.startswith("line 2: ")
    else:
        assert trace.first[0] == (1, 2, amount)


@pytest.mark.parametrize(
    ("row", "error_pattern", "way_out"),
    [
        (
            "a;b;1.234;1",
            "line 2: '1.234' may be 1234 or 1 and a fraction; .*--decimal comma",
            {"decimal": "comma"},
        ),
        ("a;b;1;03/04/2024", "line 2: the date '03/04/2024' may begin .*day-first", {"times": "day-first"}),
        ("8.65112E+11;b;1;1", "line 2: a spreadsheet has cut the last digits off the account", None),
    ],
)
def test_ambiguous_value_is_an_error(tmp_path: Path, row: str, error_pattern: str, way_out: Any) -> None:
    """``way_out`` holds the parse options that resolve the ambiguity, if there are any."""
    with pytest.raises(LoadError, match=error_pattern):
        read_trace(tmp_path, f"{HEADER_LINE}{row}\n")
    if way_out:
        assert read_trace(tmp_path, f"{HEADER_LINE}{row}\n", **way_out).transfers == 1


def test_accounts_are_renumbered_only_if_the_bank_is_too_small(tmp_path: Path) -> None:
    text = "payer,payee,amount,time\n70,5.0,1,1\n5,9,1,2\n"
    assert read_trace(tmp_path, text).first == [(70, 5, 1), (5, 9, 1)]
    assert read_trace(tmp_path, text, accounts=60).first == [(1, 2, 1), (2, 3, 1)]


def test_native_format_allows_fractional_amounts(tmp_path: Path) -> None:
    trace = read_trace(tmp_path, "time,from,to,amount\n0,1,2,1.50\n1,2,3,4\n2,3,1,10.0000000000001\n")
    # In the project's own file format, the accounts are not counted.
    assert (trace.accounts, trace.power) == (0, 2)
    assert trace.first == [(1, 2, 150), (2, 3, 400), (3, 1, 1_000)]


def test_a_file_larger_than_memory_is_sorted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfers, "BLOCK_SIZE", 4_096)
    # Both numbers are prime, so this is a permutation of range(20_011).
    shuffled_times = [(number * 7_919) % 20_011 for number in range(20_011)]
    file = tmp_path / "a.csv"
    file.write_text(
        "time,from,to,amount\n"
        + "".join(f"{at_s},{at_s + 1},30000,{at_s % 50 + 1}\n" for at_s in shuffled_times)
    )
    scheduled_transfers = list(open_transfers(str(file)).dues())
    assert [transfer.at_s for transfer in scheduled_transfers] == list(range(20_011))
    # The legs of a transfer are (payer, -amount, payee, amount).
    assert [transfer.legs for transfer in scheduled_transfers[:2]] == [(1, -1, 30_000, 1), (2, -2, 30_000, 2)]


def due_times_s(trace: Trace) -> list[float]:
    """The time at which each transfer is to be sent, counted from the start of the replay."""
    return [transfer.at_s for transfer in transfers.Transfers(trace.path).dues()]


def test_transfers_of_one_time_step_are_spread_over_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # PaySim's time step is an hour, and the first two transfers are in the same step.
    assert due_times_s(read_trace(tmp_path, PAYSIM)) == [0, 1_800, 7_200]
    monkeypatch.setattr(transfers, "BLOCK_SIZE", 8)
    # Three transfers on 3 January, 24 on the 5th and four on the 7th, out of order.
    days = [7, 3, 7, 3, 3, *[5] * 24, 7, 7]
    text = "date,payer,payee,amount\n" + "".join(f"2024-01-{day:02},a,b,1\n" for day in days)
    day_s = 86_400
    assert due_times_s(read_trace(tmp_path, text)) == [
        0, day_s / 3, day_s * 2 / 3, *(2 * day_s + hour * 3_600 for hour in range(24)),
        *(4 * day_s + part * day_s / 4 for part in range(4)),
    ]  # fmt: skip
    text_with_exact_times = text.replace("-07,", "-07 00:00:00.5,")
    assert due_times_s(read_trace(tmp_path, text_with_exact_times))[:2] == [0, 0], (
        "exact times are not spread"
    )


def test_file_above_the_row_limit_can_only_be_read_in_part(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(due, "REPLAY_ROWS_MAX", 1)
    with pytest.raises(LoadError, match=r"more than 1 rows, which is the limit; .*--transactions"):
        read_trace(tmp_path, PAYSIM)
    assert read_trace(tmp_path, PAYSIM, rows=1).first == PAYSIM_TRANSFERS[:1]


@pytest.mark.parametrize(
    ("content", "error_pattern"),
    [
        (b"", "is empty"),
        (b"\xd0\xcf\x11\xe0", "is an old Excel workbook.*; save the sheet as CSV"),
        (b"PK\x03\x04rest", "cannot be unpacked"),
        (b"payer,payee,amount,time\na,a,1,1\n", "has 0 transfers: line 2: 'a' pays itself"),
    ],
)
def test_file_without_transfers_is_refused_with_the_reason(
    tmp_path: Path, content: bytes, error_pattern: str
) -> None:
    with pytest.raises(LoadError, match=error_pattern):
        read_trace(tmp_path, content)


def test_length_description_gives_the_duration_and_replay_speed() -> None:
    assert describe_length(185 * 86_400, 1) == "185 days of trace; --speed 10000 makes that 27 min"
    assert describe_length(1_228, 1) == "20 min of trace; --speed 10 makes that 2 min"
    assert describe_length(86_400, 100) == "1 day of trace; --speed 100 makes that 14 min"
    assert describe_length(4.25, 1) == "4.2 s of trace"


def test_transfers_after_a_whole_block_of_skipped_rows_are_read(tmp_path: Path) -> None:
    header, *rows = PAYSIM.splitlines(keepends=True)
    skipped_row = rows[0].replace("8.10", "-8.10")
    trace = read_trace(tmp_path, "".join([header, *[skipped_row] * SAMPLE_LINES, *rows]))
    assert (trace.transfers, trace.left_out) == (3, SAMPLE_LINES)
