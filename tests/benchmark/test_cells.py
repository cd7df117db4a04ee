"""Rows of a table as bytes: cells, numbers and names are what the standard library makes of each line."""

from __future__ import annotations

import csv
import random
from decimal import Decimal

import numpy as np
import pytest

from consensus.benchmark.replay.cells import Block

CELLS = ["7", "0", "-3", "12.50", "0.05", "99999999", "123456789012345678", "1234567.25", "-12345678901.5"]


def test_numbers_are_those_of_decimal() -> None:
    draw = random.Random(1)
    cells = CELLS + [
        f"{draw.randrange(10 ** draw.randrange(1, 13))}.{draw.randrange(100):02}" for _ in range(99)
    ]
    block = Block("".join(f"x,  {cell} ,y\n" for cell in cells), ",")
    digits, powers, good = block.parse_numbers(block.column(1), ".")
    assert good.all()
    for cell, value, power in zip(cells, digits.tolist(), powers.tolist(), strict=True):
        assert value == int(Decimal(cell).scaleb(-power)) or power > 0
        assert power > 0 or Decimal(value).scaleb(power) == Decimal(cell)


@pytest.mark.parametrize(
    "cell", ["", "x", "1e5", "1 2", "1.2.3", ".5", "+", "-", "12:3", "１２", "1/2", "0x1f"]
)
def test_what_is_no_plain_number_is_left_to_a_closer_look(cell: str) -> None:
    block = Block(f"a,{cell}\nb,5.5\n", ",")
    assert block.parse_numbers(block.column(1), ".")[2].tolist() == [False, True]


def test_a_long_number_keeps_its_first_digits() -> None:
    block = Block("2000000000000000000123\n7\n", ",")
    digits, powers, good = block.parse_numbers(block.column(0), ".")
    assert (digits.tolist(), powers.tolist()) == ([20_000_000_000_000_000, 7], [5, 0])
    assert good.all()


@pytest.mark.parametrize(
    "text",
    [
        'a,"b, c",3\n"d",e,"f"\n',
        'a,"b\nb",3\nd,e,f\n',
        'a,"b ""c"" d",3\nd,e,f\n',
        'a,5" pipe,3\nd,e,f\n',
        'a, "b, c" ,3\nd,e,f\n',
        "a,b\n\n,,\n  d  ,e,f\n",
        "ä,ö,ü\nd,e,f",
    ],
)
def test_cells_are_those_of_csv(text: str) -> None:
    block = Block(text, ",", before=10)
    rows = [row for row in csv.reader(text.splitlines(keepends=True), skipinitialspace=True) if any(row)]
    assert block.rows == len(rows) == 2
    for index in range(3):
        cells = [row[index].strip().replace("\n", " ") if index < len(row) else "" for row in rows]
        assert [cell.replace("\n", " ") for cell in block.texts(block.column(index))] == cells
    second = text[: text.rindex("d")].count("\n") if "\n  d" not in text else 3
    assert block.line(int(block.column(0).starts[1])) == 10 + second + 1


def test_names_have_keys_of_their_own() -> None:
    names = [f"{'0x' * (i % 2)}{i:0{i % 40 + 1}}" for i in range(20_000)]
    block = Block("".join(f"{name};{name}\n" for name in names), ";")
    first, second = (block.keys(block.column(index)) for index in (0, 1))
    assert (first == second).all()
    assert len(np.unique(first)) == len(set(names))
    # The same name has the same key, whatever stands beside it.
    alone = Block(f"{names[39]}\n", ";")
    assert alone.keys(alone.column(0))[0] == first[39]


def test_times_of_day() -> None:
    block = Block("13:45:07\n00:00:00 UTC\n25:00:00\n1:00:00\n13:45:07+02\n", ",")
    at_s, good = block.parse_times_of_day(block.column(0))
    assert good.tolist() == [True, True, False, False, False]
    assert at_s[:2].tolist() == [13 * 3_600 + 45 * 60 + 7, 0]
