"""Prepares a trace: checks every row once, and writes its transfers to disk in order of time.

A *trace* is a file of recorded transfers. It is either in the project's own format (``time,from,to,amount``,
with seconds and account numbers) or a table from another source, whose columns and notations are detected.
"""

from __future__ import annotations

import csv
import itertools
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
import numpy as np

from consensus.benchmark import due
from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import columns, times
from consensus.benchmark.replay.accounts import Accounts
from consensus.benchmark.replay.cells import Block
from consensus.benchmark.replay.forms import OwnForm, TraceForm, is_own_format
from consensus.benchmark.replay.numbers import MARKS, Numbers
from consensus.benchmark.replay.objects import ObjectRows, is_json_lines
from consensus.benchmark.replay.rows import RowError
from consensus.benchmark.replay.skipped_rows import SkippedRows
from consensus.benchmark.replay.table import CELL_CHARS_MAX, Table, Text, find_table, sample, with_time_of_day
from consensus.benchmark.replay.text import check_line_count, open_text, too_many
from consensus.benchmark.replay.transfers import STEPS_S, SUFFIX, Transfers, Writer
from consensus.protocol.types import BALANCE_MAX
from consensus.spreadsheets import printable
from consensus.text_files import DECOMPRESSION_ERRORS

PROGRESS_S: Final = 1.0
PREVIEW_TRANSFERS: Final = 3
"""The number of transfers that a summary shows."""
BLOCK_CHARS: Final = 1 << 20
"""The number of characters that are parsed together."""
QUOTED_LINES_MAX: Final = 1_000
"""Maximum number of extra lines read to complete a quoted cell at the end of a block."""

Progress = Callable[[int], None]


class Reading(msgspec.Struct, frozen=True):
    """How to parse a file; empty values are auto-detected.

    Attributes:
        columns: ``from=nameOrig,to=nameDest,amount=amount,time=step``, or a part of it.
        times: one of ``times.FORMATS``.
        decimal: ``point`` or ``comma``.
        rows: the number of transfers to read from the beginning of the file, or 0 for all.
    """

    columns: str = ""
    times: str = ""
    decimal: str = ""
    rows: int = 0


class Trace(msgspec.Struct, frozen=True):
    """A trace that is ready to run.

    Attributes:
        path: the file with the transfers in order of time (see :class:`transfers.Transfers`).
        source: the original file.
        names: the names of all its columns.
        columns: the name of each column that is used.
        times: the format of its times.
        transfers: the number of transfers.
        left_out, first_left_out: the number of skipped rows, and why the first one was skipped.
        accounts: the number of accounts in its transfers; 0 for the project's own format.
        highest: the highest account number.
        numbered: whether the accounts were renumbered, in order of first appearance.
        power: amounts are in units of ``10**-power``.
        rounded: the number of amounts that are not exact in that unit.
        balance: an initial balance that is high enough for every payment to succeed.
        length_s: time from the first transfer to the last.
        first: payer, payee and amount of the first transfers.
        left_out_for: the number of skipped rows, by reason.
        clock: the column with the time of day, if the column ``time`` has only the day.
        reversed: the number of transfers whose payer and payee were swapped, such as cash deposits.
    """

    path: str
    source: str
    names: list[str]
    columns: dict[str, str]
    times: str
    transfers: int
    left_out: int
    first_left_out: str
    accounts: int
    highest: int
    numbered: bool
    power: int
    rounded: int
    balance: int
    length_s: float
    first: list[tuple[int, int, int]]
    left_out_for: dict[str, int] = {}
    clock: str = ""
    reversed: int = 0


def prepare(
    path: str,
    folder: str,
    reading: Reading | None = None,
    accounts: int = 9_000,
    on_progress: Progress | None = None,
) -> Trace:
    """Parse the trace in ``path`` and write its transfers to ``folder``.

    Args:
        path: a table as text, or JSON lines, compressed or not.
        folder: the folder for temporary files, which need two 28-byte records per row.
        reading: how to parse the file.
        accounts: the number of accounts of the bank. If every account name in the file is a number from 1 to
            ``accounts``, the accounts keep their numbers.
        on_progress: called with the rows read so far, about once a second.

    Raises:
        LoadError: the file cannot be read or replayed; the message gives the line, the value and a remedy.
    """
    reading = reading or Reading()
    if not reading.rows:
        check_line_count(path)
    given = columns.parse_mapping(reading.columns)
    with open_text(path) as file:
        try:
            lines = sample(file)
            rest: Text = file
            if is_json_lines(lines):
                rest = ObjectRows(lines, file)
                lines = sample(rest)
            plan = _plan(find_table(path, lines, given), lines, reading)
            with closing(Writer(Path(folder) / "rows", plan.steps_s)) as writer:
                _write_transfers(
                    path, plan, _blocks(plan.table, lines, rest), writer, reading.rows, on_progress
                )
                if not writer.count:
                    left_out = plan.left_out
                    limit = f"1 to {due.REPLAY_ROWS_MAX} can be replayed"
                    cause = f": {left_out.first}" if left_out.rows else f"; {limit}"
                    raise LoadError(f"replay: {path} has 0 transfers{cause}")
                return _finish(path, Path(folder), plan, writer, accounts)
        except (*DECOMPRESSION_ERRORS, csv.Error) as error:
            raise LoadError(f"replay: {path} cannot be read: {error}") from error


class _Plan(NamedTuple):
    """How to parse one file."""

    table: Table
    form: OwnForm | TraceForm
    times: str

    @property
    def accounts(self) -> Accounts | None:
        """The accounts found so far; None for the project's own format, which has no names."""
        return self.form.accounts if isinstance(self.form, TraceForm) else None

    @property
    def steps_s(self) -> tuple[float, ...]:
        """The possible resolutions of the file's times. Empty for the project's own, exact format."""
        if isinstance(self.form, OwnForm):
            return ()
        unit_s = times.SECONDS.get(self.times, 0.0)
        return (unit_s,) if unit_s > 1 else STEPS_S

    @property
    def left_out(self) -> SkippedRows:
        return self.form.left_out if isinstance(self.form, TraceForm) else SkippedRows()


def _plan(table: Table, lines: Sequence[str], reading: Reading) -> _Plan:
    """Detect the formats of numbers and times from the first lines."""
    reader = csv.reader(lines[table.lines :], delimiter=table.separator, skipinitialspace=True)
    rows = [row for row in reader if any(cell.strip() for cell in row)]
    table = with_time_of_day(table, rows)

    def column(field: str) -> Iterator[str]:
        index = table.columns.get(field, len(table.names))
        return (row[index] for row in rows if index < len(row))

    numbers = Numbers(MARKS.get(reading.decimal, ""))
    numbers.learn(column("amount"))
    if not numbers.mark and table.separator == ",":
        numbers.mark = "."
    all_auto_detected = reading == Reading(rows=reading.rows)
    if all_auto_detected and is_own_format(table, rows[0] if rows else ()):
        return _Plan(table, OwnForm(table, numbers), "seconds")
    names = [columns.normalise(name) for name in table.names]
    time_format = reading.times or times.detect_format(
        names[table.columns["time"]], names, column("time"), numbers
    )
    return _Plan(table, TraceForm(table, numbers, times.Times(time_format, numbers)), time_format)


def _blocks(table: Table, lines: Sequence[str], file: Text) -> Iterator[Block]:
    """The rows of ``lines`` and of the rest of the file, in blocks."""
    lines_before = table.lines
    text = "".join(lines[lines_before:])
    while text:
        for _ in range(QUOTED_LINES_MAX):
            if '"' not in text or text.count('"') % 2 == 0 or not (line := file.readline(CELL_CHARS_MAX)):
                break
            text += line  # an odd number of quotes: a quoted cell continues on this line
        block = Block(text, table.separator, lines_before)
        yield block
        lines_before += block.lines
        text = file.read(BLOCK_CHARS) + file.readline(CELL_CHARS_MAX)


def _write_transfers(
    path: str, plan: _Plan, blocks: Iterator[Block], writer: Writer, limit: int, on_progress: Progress | None
) -> None:
    """Write the transfers of all rows, or only the first ``limit`` if that is not 0.

    Raises:
        LoadError: a row is wrong or ambiguous, or there are too many.
    """
    reported_s = time.monotonic()
    for block in blocks:
        try:
            writer.add(plan.form.read(block, (limit or sys.maxsize) - writer.count))
        except RowError as error:
            where = f", line {block.line(error.byte_offset)}" if error.byte_offset else ""
            raise LoadError(f"replay: {path}{where}: {error}") from error
        if writer.count == limit:
            break
        if writer.count > due.REPLAY_ROWS_MAX:
            raise too_many(path)
        if on_progress is not None and time.monotonic() - reported_s >= PROGRESS_S:
            on_progress(writer.count)
            reported_s = time.monotonic()
    writer.flush()


def _finish(path: str, folder: Path, plan: _Plan, writer: Writer, bank_accounts: int) -> Trace:
    """Number the accounts, choose the unit of amounts, and put the transfers in order."""
    trace_accounts, table, left_out = plan.accounts, plan.table, plan.left_out
    numbers = None if trace_accounts is None else trace_accounts.numbers(bank_accounts)
    renumbered = trace_accounts is not None and numbers is None
    if trace_accounts is not None and numbers is None:
        numbers = np.arange(1, trace_accounts.count + 1)
    highest = writer.highest if numbers is None else int(numbers.max())
    # In the project's own format, integer amounts are already in the bank's units and are never scaled.
    power = 0 if trace_accounts is None and writer.decimals <= 0 else writer.power(highest)
    sorted_path = folder / f"trace{SUFFIX}"
    summary = writer.sort(sorted_path, power, numbers)
    preview = itertools.islice(Transfers(str(sorted_path)).dues(), PREVIEW_TRANSFERS)
    legs = [transfer.legs for transfer in preview if transfer.legs]
    return Trace(
        path=str(sorted_path),
        source=path,
        names=[printable(name) for name in table.names if name],
        columns={field: printable(table.names[index]) for field, index in table.columns.items()},
        times=plan.times,
        transfers=writer.count,
        left_out=left_out.rows,
        first_left_out=left_out.first,
        accounts=trace_accounts.count if trace_accounts else 0,
        highest=highest,
        numbered=renumbered,
        power=power,
        rounded=summary.rounded,
        balance=min(summary.balance, BALANCE_MAX // highest),
        length_s=summary.length_s,
        first=[(payer, payee, amount) for payer, _, payee, amount in legs],
        left_out_for=left_out.by_reason,
        clock="" if table.clock is None else printable(table.names[table.clock]),
        reversed=plan.form.reversed if isinstance(plan.form, TraceForm) else 0,
    )


def open_transfers(path: str) -> Transfers:
    """The transfers of a prepared trace, or of any file that :func:`prepare` reads.

    Raises:
        LoadError: see :func:`prepare`.
    """
    if path.endswith(SUFFIX):
        return Transfers(path)
    # The open file stays readable after its folder is deleted.
    with tempfile.TemporaryDirectory(prefix="paxos-bank-replay-") as folder:
        return Transfers(prepare(path, folder).path)
