"""Reading transfer traces in the formats of public data sets and bank statements. The rows are made up."""

import bz2
from pathlib import Path
from typing import Any

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import forms
from consensus.benchmark.replay.table import ColumnsError
from consensus.benchmark.replay.trace import ParseOptions, Trace, prepare
from consensus.benchmark.replay.transfers import Transfers
from consensus.cli.bench import replay as bench_replay
from consensus.cli.bench.replay import describe_trace
from consensus.cli.common.command import UsageError

HOUR_S, DAY_S = 3_600, 86_400
PAYSIM_HEADER = (
    "step,type,amount,nameOrig,oldbalanceOrg,newbalanceOrig,nameDest,oldbalanceDest,newbalanceDest,a,b\n"
)
PAYSIM_ROWS = (
    "1,CASH_OUT,12.5,C8,20,7.5,C9,0,12.5,0,0\n1,CASH_IN,2.25,C8,7.5,9.75,C9,12.5,10.25,0,0\n"
    "4,DEBIT,1.0,C9,10.25,9.25,C7,0,1,0,0\n"
)


def read_trace(folder: Path, text: str | bytes, **parse_options: Any) -> Trace:
    file = folder / "trace"
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    return prepare(str(file), str(folder), ParseOptions(**parse_options))


def transfer_rows(trace: Trace) -> list[tuple[float, int, int, int]]:
    """The time in seconds, payer, payee and amount of each transfer in the trace."""
    timed_legs = [(due.at_s, due.legs) for due in Transfers(trace.path).dues()]
    # The legs of a transfer are (payer, -amount, payee, amount).
    return [(at_s, legs[0], legs[2], legs[3]) for at_s, legs in timed_legs if legs]


# For each format: the text of a file, and the transfers that `transfer_rows` must find in it.
# Accounts with names are numbered in order of first appearance. Amounts with decimals become cents.
# Transfers that share an hour or a day, and have no exact time, are spread evenly over that hour or day.
TEXT_AND_TRANSFERS_BY_FORMAT: dict[str, tuple[str, list[tuple[float, int, int, int]]]] = {
    "PaySim: cash paid in goes to the first account": (
        PAYSIM_HEADER + PAYSIM_ROWS,
        [(0, 1, 2, 1_250), (HOUR_S / 2, 2, 1, 225), (3 * HOUR_S, 2, 3, 100)],
    ),
    "PaySim without its first line": (
        PAYSIM_ROWS,
        [(0, 1, 2, 1_250), (HOUR_S / 2, 2, 1, 225), (3 * HOUR_S, 2, 3, 100)],
    ),
    "BankSim": (
        ("step,customer,age,gender,zipcodeOri,merchant,zipMerchant,category,amount,fraud\n"
        "0,'C1','4','M','28007','M5','28007','es_food',4.5,0\n2,'C2','4','M','28007','M5','28007','es_food',9,0\n"),
        [(0, 1, 2, 450), (2 * DAY_S, 3, 2, 900)],
    ),
    "PKDD'99: credits go to the first account, dates have no century": (
        ('"trans_id";"account_id";"date";"type";"operation";"amount";"balance";"k_symbol";"bank";"account"\n'
        '1;576;930101;"PRIJEM";"PREVOD Z UCTU";900;900;"";"AB";41403269\n'
        '2;576;930131;"VYDAJ";"PREVOD NA UCET";30.5;870;"";"AB";6\n3;7;930131;"PRIJEM";"VKLAD";5;5;"";"";\n'),
        [(0, 2, 1, 90_000), (30 * DAY_S, 1, 3, 3_050)],
    ),
    "SAML-D: time and date in two columns": (
        ("Time,Date,Sender_account,Receiver_account,Amount,Payment_currency\n"
        "10:35:19,2022-10-07,8724731955,2769355426,1459.15,UK\n9:05,2022-10-08,2769355426,1,7,UK\n"),
        [(0, 1, 2, 145_915), (DAY_S - 5_419, 2, 3, 700)],
    ),
    "date and time of a statement": (
        ('Booking date;Booking time;Payer;Payee;Amount\n31.01.2024;11:00 PM;"Roth; Karl";Rent;5,5\n'
        '01.02.2024;01:00 AM;Rent;"Roth; Karl";1\n'),
        [(0, 1, 2, 550), (2 * HOUR_S, 2, 1, 100)],
    ),
    "SNAP's temporal networks": ("# source target time\n1 2 1082040961\n3 4 1082155839\n",
                                 [(0, 1, 2, 1), (114_878, 3, 4, 1)]),
    "SNAP's temporal networks with times from 0": (
        "582 364 0\n168 472 2168\n168 912 2187\n",
        [(0, 582, 364, 1), (2_168, 168, 472, 1), (2_187, 168, 912, 1)],
    ),
    "zones": (
        ("payer,payee,amount,time\na,b,1,2024-01-31T10:00:00+01:00\nb,a,2,2024-01-31 10:00:00 +0000\n"
        "a,b,3,2024-01-31T10:30:00Z\nb,a,4,2024-01-31T10:00:00.500-01:00\n"),
        [(0, 1, 2, 1), (HOUR_S, 2, 1, 2), (1.5 * HOUR_S, 1, 2, 3), (2 * HOUR_S + 0.5, 2, 1, 4)],
    ),
    "months by name": (
        "payer,payee,amount,time\na,b,1,31 Jan 2024 10:00:00\nb,a,2,01-Feb-2024\n",
        [(0, 1, 2, 1), (14 * HOUR_S, 2, 1, 2)],
    ),
    "JSON lines of an Ethereum node": (
        ('{"hash":"0x1","from":"0xab","to":"0xcd","value":"0x5","timestamp":1500000000}\n\n'
        '{"to":"0xab","from":"0xcd","value":7,"timestamp":1500000060,"more":{"a":[1]}}\n'
        '{"from":"0xcd","to":null,"value":7,"timestamp":1500000060}\n'),
        [(0, 1, 2, 5), (60, 2, 1, 7)],
    ),
}  # fmt: skip


@pytest.mark.parametrize("file_format", TEXT_AND_TRANSFERS_BY_FORMAT)
def test_public_formats_are_read_without_options(tmp_path: Path, file_format: str) -> None:
    text, expected = TEXT_AND_TRANSFERS_BY_FORMAT[file_format]
    assert transfer_rows(read_trace(tmp_path, text)) == expected
    assert transfer_rows(read_trace(tmp_path, bz2.compress(text.encode("utf-16")))) == expected


def test_description_reports_deposits_skipped_rows_and_default_amount(tmp_path: Path) -> None:
    invalid_rows = (
        "1,PAYMENT,0.0,C1,0,0,C2,0,0,0,0\n1,PAYMENT,-1,C1,0,0,C2,0,0,0,0\n1,PAYMENT,0,C1,0,0,C2,0,0,0,0\n"
    )
    trace = read_trace(tmp_path, PAYSIM_HEADER + PAYSIM_ROWS + invalid_rows)
    assert trace.left_out_for == {"an amount of zero": 2, "a negative amount": 1}
    description = "\n".join(describe_trace(trace, speed=1.0))
    assert "paid in: 1 transfers, which go from the second account to the first" in description
    assert (
        "left out: 2 with an amount of zero, 1 with a negative amount; line 5: the amount '0.0' is"
        in description
    )
    text_without_amounts, _ = TEXT_AND_TRANSFERS_BY_FORMAT["SNAP's temporal networks"]
    trace_without_amounts = read_trace(tmp_path, text_without_amounts)
    assert "each transfer moves 1" in "\n".join(describe_trace(trace_without_amounts, speed=1.0))


@pytest.mark.parametrize(
    ("text", "error_pattern"),
    [
        (
            "txId1,txId2\n230425980,5530458\n",
            r"it has txId1, txId2\. A transfer needs a payer and a payee",
        ),
        (
            "0.5,101,202,5\n0.75,303,404,1\n",
            "no line with names of columns; it begins with 0.5, 101, 202, 5. .*number",
        ),
        ("Source,Goal,Weight,Step\n'C1','M2',4.5,1\n", "no column to; it has Source, Goal"),
        ('[{"from":1,"to":2}]', "one JSON array; it needs one object per line"),
        ('{"from":1,"to":2,"value":3,"time":4}\n{"from"\n', "line 2 is not a JSON object"),
    ],
)
def test_unsupported_file_is_refused_with_an_explanation(
    tmp_path: Path, text: str, error_pattern: str
) -> None:
    with pytest.raises(LoadError, match=error_pattern):
        read_trace(tmp_path, text)


def test_columns_error_lists_all_columns_and_the_recognised_ones(tmp_path: Path) -> None:
    with pytest.raises(ColumnsError) as error_info:
        read_trace(tmp_path, "when,who,payee,amount\n1,a,b,2\n")
    assert error_info.value.names == ["when", "who", "payee", "amount"]
    assert error_info.value.found == {"to": "payee", "amount": "amount"}


def test_file_above_the_upload_limit_is_not_sent_to_the_site(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "a.csv"
    file.write_text("payer,payee,amount,time\n" + "a,b,1,1\n" * 2_000)
    options = {"replay": str(file), "columns": "", "speed": 5.0, "time_format": "", "decimal": "comma",
               "transactions": None, "accounts": 9_000}  # fmt: skip
    assert bench_replay.request_fields(options) == {"replay": file.read_text()}
    monkeypatch.setattr(bench_replay, "SITE_BYTES_MAX", 20_000)
    with pytest.raises(UsageError, match="a site takes files of up to"):
        bench_replay.request_fields(options)


def test_too_many_accounts_error_suggests_replaying_fewer_transfers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(forms, "ACCOUNTS_MAX", 4)
    text = PAYSIM_HEADER + PAYSIM_ROWS + "5,DEBIT,1,C1,1,1,C7,0,0,0,0\n5,DEBIT,1,C1,1,1,C2,0,0,0,0\n"
    with pytest.raises(LoadError, match="replay the first 4 transfers, with --transactions 4"):
        read_trace(tmp_path, text)
    assert read_trace(tmp_path, text, rows=4).accounts == 4
