"""Traces with the columns of public data sets and of statements; the rows are made up."""

from __future__ import annotations

import bz2
from pathlib import Path
from typing import Any

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import forms
from consensus.benchmark.replay.table import ColumnsError
from consensus.benchmark.replay.trace import ParseOptions, Trace, prepare
from consensus.benchmark.replay.transfers import Transfers
from consensus.cli import bench_replay
from consensus.cli.bench_replay import describe_trace
from consensus.cli.command import UsageError

HOUR_S, DAY_S = 3_600, 86_400
PAYSIM = "step,type,amount,nameOrig,oldbalanceOrg,newbalanceOrig,nameDest,oldbalanceDest,newbalanceDest,a,b\n"
PAYSIM_ROWS = (
    "1,CASH_OUT,12.5,C8,20,7.5,C9,0,12.5,0,0\n1,CASH_IN,2.25,C8,7.5,9.75,C9,12.5,10.25,0,0\n"
    "4,DEBIT,1.0,C9,10.25,9.25,C7,0,1,0,0\n"
)


def read(folder: Path, text: str | bytes, **reading: Any) -> Trace:
    file = folder / "trace"
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    return prepare(str(file), str(folder), ParseOptions(**reading))


def transfers(trace: Trace) -> list[tuple[float, int, int, int]]:
    """Time, payer, payee and amount of each."""
    legs = [(due.at_s, due.legs) for due in Transfers(trace.path).dues()]
    return [(at_s, four[0], four[2], four[3]) for at_s, four in legs if four]


FORMS: dict[str, tuple[str, list[tuple[float, int, int, int]]]] = {
    "PaySim: cash paid in goes to the first account": (
        PAYSIM + PAYSIM_ROWS,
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


@pytest.mark.parametrize("form", FORMS)
def test_public_forms_replay_as_they_are(tmp_path: Path, form: str) -> None:
    text, expected = FORMS[form]
    assert transfers(read(tmp_path, text)) == expected
    assert transfers(read(tmp_path, bz2.compress(text.encode("utf-16")))) == expected


def test_what_was_found_is_said(tmp_path: Path) -> None:
    rows = "1,PAYMENT,0.0,C1,0,0,C2,0,0,0,0\n1,PAYMENT,-1,C1,0,0,C2,0,0,0,0\n1,PAYMENT,0,C1,0,0,C2,0,0,0,0\n"
    trace = read(tmp_path, PAYSIM + PAYSIM_ROWS + rows)
    assert trace.left_out_for == {"an amount of zero": 2, "a negative amount": 1}
    said = "\n".join(describe_trace(trace, 1.0))
    assert "paid in: 1 transfers, which go from the second account to the first" in said
    assert "left out: 2 with an amount of zero, 1 with a negative amount; line 5: the amount '0.0' is" in said
    assert "each transfer moves 1" in "\n".join(
        describe_trace(read(tmp_path, FORMS["SNAP's temporal networks"][0]), 1.0)
    )


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (
            "txId1,txId2\n230425980,5530458\n",
            r"it has txId1, txId2\. A transfer needs a payer, a payee and a time",
        ),
        (
            "0.5,101,202,5\n0.75,303,404,1\n",
            "no line with names of columns; it begins with 0.5, 101, 202, 5. .*number",
        ),
        (
            "Source,Target,Weight,typeTrans\n'C1','M2',4.5,'es_food'\n",
            "no column time; it has Source, Target",
        ),
        ('[{"from":1,"to":2}]', "one JSON array; it needs one object per line"),
        ('{"from":1,"to":2,"value":3,"time":4}\n{"from"\n', "line 2 is not a JSON object"),
    ],
)
def test_the_others_are_refused_with_what_to_give(tmp_path: Path, text: str, words: str) -> None:
    with pytest.raises(LoadError, match=words):
        read(tmp_path, text)


def test_columns_that_are_not_recognised_come_with_the_error(tmp_path: Path) -> None:
    with pytest.raises(ColumnsError) as caught:
        read(tmp_path, "when,who,payee,amount\n1,a,b,2\n")
    assert caught.value.names == ["when", "who", "payee", "amount"]
    assert caught.value.found == {"to": "payee", "amount": "amount"}


def test_a_site_is_sent_no_more_than_it_takes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "a.csv"
    file.write_text("payer,payee,amount,time\n" + "a,b,1,1\n" * 2_000)
    options = {"replay": str(file), "columns": "", "speed": 5.0, "time_format": "", "decimal": "comma",
               "transactions": None, "accounts": 9_000}  # fmt: skip
    assert bench_replay.request_fields(options) == {"replay": file.read_text()}
    monkeypatch.setattr(bench_replay, "SITE_BYTES_MAX", 20_000)
    with pytest.raises(UsageError, match="a site takes files of up to"):
        bench_replay.request_fields(options)


def test_a_trace_with_more_accounts_than_a_bank_can_have(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(forms, "ACCOUNTS_MAX", 4)
    text = PAYSIM + PAYSIM_ROWS + "5,DEBIT,1,C1,1,1,C7,0,0,0,0\n5,DEBIT,1,C1,1,1,C2,0,0,0,0\n"
    with pytest.raises(LoadError, match="replay the first 4 transfers, with --transactions 4"):
        read(tmp_path, text)
    assert read(tmp_path, text, rows=4).accounts == 4
