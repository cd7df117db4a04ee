"""``Block`` parses many CSV rows at once with NumPy. Its results must match those of the standard library."""

import csv
import random
from decimal import ROUND_DOWN, Context, Decimal

import numpy as np
import pytest

from consensus.benchmark.replay.cells import Block

NUMBER_CELLS = [
    "7",
    "0",
    "-3",
    "12.50",
    "0.05",
    "99999999",
    "123456789012345678",
    "1234567.25",
    "-12345678901.5",
]


def test_parsed_numbers_match_decimal() -> None:
    rng = random.Random(1)
    cells = NUMBER_CELLS + [
        f"{rng.randrange(10 ** rng.randrange(1, 13))}.{rng.randrange(100):02}" for _ in range(99)
    ]
    block = Block("".join(f"x,  {cell} ,y\n" for cell in cells), ",")
    digits, powers, is_valid = block.parse_numbers(block.column(1), ".")
    assert is_valid.all()
    # Each number is parsed as digits * 10**power. Only its first 17 digits are kept.
    for cell, cell_digits, power in zip(cells, digits.tolist(), powers.tolist(), strict=True):
        kept_value = Context(prec=17, rounding=ROUND_DOWN).create_decimal(cell)
        assert Decimal(cell_digits).scaleb(power) == kept_value, cell


@pytest.mark.parametrize(
    "cell", ["", "x", "1e5", "1 2", "1.2.3", ".5", "+", "-", "12:3", "１２", "1/2", "0x1f"]
)
def test_cell_that_is_not_a_plain_number_is_marked_invalid(cell: str) -> None:
    block = Block(f"a,{cell}\nb,5.5\n", ",")
    _, _, is_valid = block.parse_numbers(block.column(1), ".")
    assert is_valid.tolist() == [False, True]


def test_a_long_number_keeps_its_first_digits() -> None:
    block = Block("2000000000000000000123\n7\n", ",")
    digits, powers, is_valid = block.parse_numbers(block.column(0), ".")
    assert (digits.tolist(), powers.tolist()) == ([20_000_000_000_000_000, 7], [5, 0])
    assert is_valid.all()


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
def test_cells_and_line_numbers_match_the_csv_module(text: str) -> None:
    block = Block(text, ",", before=10)  # the block starts after line 10 of its file
    rows = [row for row in csv.reader(text.splitlines(keepends=True), skipinitialspace=True) if any(row)]
    assert block.rows == len(rows) == 2
    for index in range(3):
        expected_cells = [row[index].strip().replace("\n", " ") if index < len(row) else "" for row in rows]
        assert [cell.replace("\n", " ") for cell in block.texts(block.column(index))] == expected_cells
    # The second row starts with "d". In one text, it is indented and follows two lines without content.
    lines_before_second_row = text[: text.rindex("d")].count("\n") if "\n  d" not in text else 3
    assert block.line(int(block.column(0).starts[1])) == 10 + lines_before_second_row + 1


def test_distinct_names_get_distinct_keys() -> None:
    names = [f"{'0x' * (i % 2)}{i:0{i % 40 + 1}}" for i in range(20_000)]
    block = Block("".join(f"{name};{name}\n" for name in names), ";")
    first_column_keys, second_column_keys = (block.keys(block.column(index)) for index in (0, 1))
    assert (first_column_keys == second_column_keys).all()
    assert len(np.unique(first_column_keys)) == len(set(names))
    # A name's key does not depend on the other cells in the block.
    single_name_block = Block(f"{names[39]}\n", ";")
    assert single_name_block.keys(single_name_block.column(0))[0] == first_column_keys[39]


def test_times_of_day_are_parsed_as_seconds() -> None:
    block = Block("13:45:07\n00:00:00 UTC\n25:00:00\n1:00:00\n13:45:07+02\n", ",")
    seconds_since_midnight, is_valid = block.parse_times_of_day(block.column(0))
    assert is_valid.tolist() == [True, True, False, False, False]
    assert seconds_since_midnight[:2].tolist() == [13 * 3_600 + 45 * 60 + 7, 0]
