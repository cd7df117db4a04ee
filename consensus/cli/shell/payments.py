"""What ``load`` finds in a file, and what it says after it has paid a list of transfers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple

from consensus.client.arguments import check_columns
from consensus.client.results import COMMITTED, UNKNOWN, BulkResult
from consensus.course.testset import plain_list
from consensus.course.testset.parser import COMMANDS_MAX, Command, TestSet, parse, read_data
from consensus.protocol.types import AccountId, TransferError
from consensus.text_files.transfer_table import TableError

RANGES_MAX: Final = 20
"""How many ranges of lines are listed for each reason to abort."""


class Payments(NamedTuple):
    """Transfers to pay, the line of each in its file, and what the reader should know of that file."""

    senders: list[AccountId]
    receivers: list[AccountId]
    amounts: list[int]
    lines: list[int]
    remarks: list[str]


def read(path: Path) -> Payments | list[TestSet]:
    """A plain list that has only transfers is to be paid. Anything else is read as test sets.

    Raises:
        OSError: the file cannot be read.
        ValueError: it is refused as a whole.
    """
    data = read_data(path)
    try:
        table = plain_list.table_of_transfers(data, COMMANDS_MAX)
    except TableError:
        table = None  # unless the file has sets, parsing it meets this error again
    if table:
        table.refuse_hidden_rows()
        marked = table.rows_marked_as((COMMITTED, UNKNOWN))
        remarks = [remark.text for remark in table.remarks]
        if len(marked) == len(table.rows):
            raise ValueError("the file marks all its rows as committed or unknown, so nothing is left to pay")
        if marked:
            remarks.append(f"Left out: {len(marked):,} that the file marks as committed or unknown.")
        unpaid = [each for index, each in enumerate(plain_list.commands_of(table)) if index not in marked]
        return _checked(unpaid, remarks)
    sets = parse(data)
    if sets and sets[0].all_live and all(command.kind == "transfer" for command in sets[0].commands):
        return _checked(sets[0].commands, [])
    return sets


def _checked(transfers: list[Command], remarks: list[str]) -> Payments:
    lines = [transfer.line for transfer in transfers]
    columns = zip(*((*transfer.accounts, transfer.amount) for transfer in transfers), strict=True)
    try:
        return Payments(*check_columns(*columns), lines, remarks)
    except TransferError as error:
        name, _, index = error.field.removesuffix("]").partition("s[")
        raise ValueError(f"line {lines[int(index)]}: {name}: {error.detail}") from error


def outcomes(payments: Payments, result: BulkResult) -> Iterator[str]:
    """A line for each status. All lines that may still have to be paid are named, however many they are."""
    lines_by_status = defaultdict(list)
    for line, status in zip(payments.lines, result.statuses, strict=True):
        lines_by_status[status].append(line)
    yield f"{len(lines_by_status.pop(COMMITTED, ())):,} of {len(result):,} committed"
    for status, lines in lines_by_status.items():
        ranges = list(_ranges(lines))
        if len(ranges) > RANGES_MAX and status not in (UNKNOWN, "not_run"):
            ranges[RANGES_MAX:] = ["…"]
        yield f"{len(lines):,} {status}: line{'s' * (lines[0] != lines[-1])} {', '.join(ranges)}"


def _ranges(lines: Sequence[int]) -> Iterator[str]:
    for _, run in groupby(enumerate(sorted(set(lines))), key=lambda pair: pair[1] - pair[0]):
        first, *rest = (line for _, line in run)
        yield f"{first}–{rest[-1]}" if rest else str(first)
