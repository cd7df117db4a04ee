"""Drawn files are paid as their headers say, or refused with a line. What a release paid rightly is paid."""

import json
import os
import random
import subprocess
import sys
from typing import NamedTuple

import pytest

from tests import file_readers
from tests.process.releases import unpack_release
from tests.sweeps import sweep

RELEASES = {"0.8": "5ca6e621", "0.9": "a483f047"}
FIELDS = ["from", "to", "amount"]
HEADINGS = {
    "from": ["from", "sender", "Payer", "From Account", "src", "debtor_id", "Debtor IBAN", "originator"],
    "to": ["to", "receiver", "Payee", "To Account", "dst", "creditor_id", "Creditor IBAN", "beneficiary"],
    "amount": ["amount", "Amount (EUR)", "amt", "value", "Sum", "Instructed Amount"],
    "time": ["time", "Timestamp", "date"],
    "number": ["Nr", "id", "Reference"],
    "memo": ["memo", "Note"],
    "status": ["Status"],
}
VAGUE_AMOUNTS = ["fee", "transfer", "stipend"]
TITLES = [
    "12 2027", "Pay 01 2027", "Invoices N100-N250", "Top-up: N26", "(c) 2027, ACME Bank, Zone 3", "Wages",
    "Payments to and from Bob", "Amount to pay", "Week 2 2027", "Run [N26]", "From: ACME, To: staff",
    "Invoices N1-N25",
]  # fmt: skip
TITLES_OF_HEADERS = [
    "04 01 2027", "Pay 4 1 2027", "1 250 000", "(draft, ACME, 2027)", "Q1 2027 3", "A 12", "Weeks (1, 2, 3)",
    "Invoices N1, N2",
]  # fmt: skip
"""Above bare rows, these may be mistyped transfers, or live nodes."""
REMARKS = [
    "March payroll", "from the office to the staff", "sent to HR from accounting", "amounts in EUR",
    "total amount to pay", "Source: payroll, Date: 2027-01-04", "rent, food, and so on", "from time to time",
    "Payee: staff, Payer: ACME", "value date from 1 March", "transfers to/from Bob", "12 2027",
]  # fmt: skip
MEMOS = ["rent", "a, b, c, d, e, f, g", "nuts, bolts, nails, glue, tape, wire", "to Ann from Bob", ""]


class Drawn(NamedTuple):
    """``meant`` is None if the file has no amounts. A refusal names ``line``, if any, or the row below."""

    text: str
    meant: list[list[int]] | None
    line: int
    must_be_read: bool


def draw(rng):
    transfers = [rng.sample(range(5, 900), 3) for _ in range(rng.randint(1, 4))]
    lines, *rest = rng.choice([with_header, with_header, with_legend, with_legend, bare])(rng, transfers)
    return Drawn(rng.choice(["\n", "\r\n"]).join([*lines, ""]), *rest)


def rows_of(rng, transfers, columns, separator, form="{}"):
    for number, transfer in enumerate(transfers, 1):
        memo = rng.choice(MEMOS)
        values = dict(zip(FIELDS, transfer, strict=True)) | {
            "time": 1_000 + number,
            "number": number,
            "memo": f'"{memo}"' if separator == "," else memo,
            "status": rng.choice(["unpaid", "due", "open"]),
        }
        yield form.format(separator.join(str(values[column]) for column in columns))


def comments(rng):
    return [f"{rng.choice(['#', '##', '//'])} {remark}" for remark in rng.sample(REMARKS, rng.randint(0, 2))]


def with_header(rng, transfers):
    columns = FIELDS + rng.sample(["time", "number", "memo", "status"], rng.randint(0, 3))
    rng.shuffle(columns)
    separator = rng.choice(",;\t|")
    header = rng.choice(["", "", "# ", "#"]) + separator.join(rng.choice(HEADINGS[each]) for each in columns)
    top = comments(rng) + rng.sample(TITLES + TITLES_OF_HEADERS, rng.randint(0, 2))
    rng.shuffle(top)
    must_be_read = not header.startswith("#") or len(columns) > len(FIELDS)
    return [*top, header, *rows_of(rng, transfers, columns, separator)], transfers, 0, must_be_read


def with_legend(rng, transfers):
    """A comment names three columns, in words that need not be divided as the rows are."""
    columns = list(FIELDS)
    if rng.random() < 0.3:
        columns[2] = rng.choice(["time", "number"])
    if rng.random() < 0.7:
        rng.shuffle(columns)
    headings = [rng.choice(HEADINGS[each]) for each in columns]
    if columns[2] == "amount" and rng.random() < 0.3:
        headings[2] = rng.choice(VAGUE_AMOUNTS)
    names = rng.choice([" ", ",", ", ", ";", "\t", " | "]).join(headings)
    legend = rng.choice(["# {}", "#{}", "// {}", "# Columns: {}", "# March ({})", "# format is {}"]).format(
        names
    )
    top = comments(rng)
    rows = rows_of(rng, transfers, columns, *row_style(rng))
    meant = transfers if "amount" in columns else None
    return [*top, legend, *rows], meant, 0 if columns == FIELDS else len(top) + 1, False


def bare(rng, transfers):
    separator, form = row_style(rng)
    top = comments(rng) + rng.sample(TITLES, rng.randint(0, 1))
    return [*top, *rows_of(rng, transfers, FIELDS, separator, form)], transfers, 0, False


def row_style(rng):
    return rng.choice([(" ", "{}"), (",", "{}"), (";", "{}"), ("\t", "{}"), (", ", "({})")])


def drawn_files(seed, count=300):
    rng = random.Random(seed)
    return [draw(rng) for _ in range(count)]


@pytest.mark.parametrize("seed", sweep(range(1, 11), [1]))
def test_a_file_is_paid_as_its_header_says_or_refused_with_a_line(seed):
    files = drawn_files(seed)
    for file, outcomes in zip(files, file_readers.outcomes(file.text for file in files), strict=True):
        for reader, outcome in outcomes.items():
            if isinstance(outcome, list) or file.must_be_read:
                assert outcome == file.meant, (reader, file.text)
            else:
                is_for_brackets = reader == "by_rest" and file.text.rstrip().endswith(")")
                has_line = not file.line or outcome in (file.line, file.line + 1)
                assert outcome and (has_line or is_for_brackets), (reader, file.text)


@pytest.mark.long
@pytest.mark.parametrize("seed", sweep(range(1, 11), [1]))
@pytest.mark.parametrize("release", RELEASES)
def test_what_a_release_paid_rightly_is_paid_as_there(tmp_path, release, seed):
    files = drawn_files(seed)
    texts = [file.text for file in files]
    environment = os.environ | {"PYTHONPATH": str(unpack_release(RELEASES[release], tmp_path))}
    command = [sys.executable, "-P", file_readers.__file__]
    printed = subprocess.check_output(command, input=json.dumps(texts), env=environment, text=True)
    paid_count = 0
    for file, before, now in zip(files, json.loads(printed), file_readers.outcomes(texts), strict=True):
        for reader in (reader for reader in before if before[reader] == file.meant):
            assert now[reader] == file.meant, (reader, file.text)
            paid_count += 1
    assert paid_count > len(files) / 2
