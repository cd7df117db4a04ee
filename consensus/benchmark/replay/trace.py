"""Prepares a trace: checks every row once, and writes its transfers to disk in order of time.

A trace is either in the project's own format (``time,from,to,amount``, with seconds and account numbers) or a
table from another source, whose columns and notations are detected.
"""

import itertools
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np

from consensus.benchmark import due
from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay import serial_dates, spaced, times
from consensus.benchmark.replay.cells import DIGITS_MAX, Block
from consensus.benchmark.replay.forms import (
    NO_TIME,
    REASONS,
    ZERO,
    ForeignFormatParser,
    OwnFormatParser,
    is_own_format,
)
from consensus.benchmark.replay.further import Tally, narrow, where_of
from consensus.benchmark.replay.table import (
    NO_COLUMN,
    Table,
    TextSource,
    column_like_times,
    find_table,
    looks_like_comment,
    parse_mapping,
    read_sample,
    with_time_of_day,
    without_times,
)
from consensus.benchmark.replay.text import (
    BLOCK_CHARS,
    ObjectRows,
    check_line_count,
    is_json_lines,
    open_trace,
    too_many_rows_error,
)
from consensus.benchmark.replay.transfers import RECORD, STEPS_S, SUFFIX, Transfers, Writer
from consensus.files import graph_formats
from consensus.files.headers import normalise
from consensus.files.numbers import MARKS, Numbers
from consensus.files.rows import DIVIDER, RowError, quote_cell
from consensus.files.tables import CELL_CHARS_MAX, HEADER_LINES, QuoteError, read_rows
from consensus.files.text import SAVE_AS_UTF8, is_guess, whole_line, whole_lines
from consensus.files.typed_lists import IN_BRACKETS, first_in_brackets
from consensus.files.where import Where
from consensus.protocol.types import ACCOUNTS_MAX, BALANCE_MAX

PROGRESS_S: Final = 1.0
PREVIEW_TRANSFERS: Final = 3
SAMPLED_NAMES: Final = 100
SAMPLED_TRANSFERS: Final = 1_500
QUOTED_LINES_MAX: Final = 1_000
"""The most lines that are added to a block of rows in search of the end of an open quote.

A file is read in blocks of lines, and a quoted cell may continue beyond a block's last line.
"""

type Progress = Callable[[int], None]
Numbering = Callable[[list[str]], Sequence[int]]
"""A function that chooses the bank's account id for each account name in a replayed file.

It gets the names in the order of their first appearance.
"""


class ParseOptions(msgspec.Struct, frozen=True):
    """The options that say how to read a file of transfers, such as ``--columns``.

    If the columns, the format of times or the decimal mark are not given, they are detected from the file.
    """

    columns: str = ""
    times: str = ""
    decimal: str = ""
    rows: int = 0
    counts_zeros: bool = False
    zones: str = ""
    where: str = ""

    @classmethod
    def of(cls, given: Mapping[str, Any]) -> ParseOptions:
        """Pick the options for reading a file out of a benchmark's parameters, ``given``."""
        columns, times, decimal = (given.get(name) or "" for name in ("columns", "time_format", "decimal"))
        rows, counts_zeros = given.get("transactions") or 0, given.get("zero_values") == "count"
        zones, where = given.get("time_zones") or "", given.get("where") or ""
        return cls(columns, times, decimal, rows, counts_zeros, zones, where)


class Trace(msgspec.Struct, frozen=True):
    """A file of transfers that has been parsed and sorted for a replay, with what was found out about it.

    Attributes:
        path: the file with the transfers in order of time (see :class:`transfers.Transfers`).
        columns: the name of the column that was used for each of ``time``, ``from``, ``to`` and ``amount``.
        first_left_out: the line number of the first skipped row, and why it was skipped.
        accounts: the number of distinct accounts in the transfers; 0 for the project's own format.
        numbered: whether the accounts were renumbered, in order of first appearance.
        power: the file's amounts were multiplied by ``10**power`` to make them integers.
        rounded: the number of amounts that still had to be rounded after that multiplication.
        balance: an initial balance that is high enough for every payment to succeed.
        first: payer, payee and amount of the first transfers.
        clock: the column with the time of day, if the time column has only the date.
        reversed: the number of transfers whose payer and payee were swapped, such as cash deposits.
        lowest, highest: the lowest and the highest account in the transfers.
        busiest_payer: the name of the account that pays most often, and ``busiest_payments`` how often.
        may_be_dates: the seconds of a file in the project's own format may be a spreadsheet's dates.
        may_be_amounts: a column without a name was read as times only because its values rise.
        ignored_zone: the file's only time zone, if it is unknown, so that daylight saving time was ignored.
        first_named: like ``first``, but with the file's names for the accounts, which no bank changes.
        renumbering: a warning, if a file of mostly valid account numbers was renumbered.
        where: the column and the value by which ``--where`` has selected the rows.
        remarks: warnings about statuses, currencies and duplicate rows among the transfers.
        like_times: a column that looks like times, if no dates were read and the user has chosen none.
        sampled_accounts: the payers and payees of transfers from all over the file, in ascending order.
        first_row: the cells of the file's first row, by the names of their columns.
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
    lowest: int = 1
    busiest_payer: str = ""
    busiest_payments: int = 0
    may_be_dates: bool = False
    ignored_zone: str = ""
    may_be_amounts: bool = False
    first_named: list[tuple[str, str, int]] = []
    renumbering: str = ""
    where: str = ""
    remarks: list[str] = []
    like_times: str = ""
    sampled_accounts: list[int] = []
    first_row: dict[str, str] = {}


def prepare(
    path: str,
    folder: str,
    reading: ParseOptions | None = None,
    accounts: int = 9_000,
    on_progress: Progress | None = None,
    numbering: Numbering | None = None,
    spare: int = 0,
) -> Trace:
    """Parse the trace in ``path`` and write its transfers to ``folder``.

    Args:
        folder: the folder for temporary files, which need two 28-byte records per row.
        accounts: the number of accounts of the bank. If every account name in the file is a number from 1 to
            ``accounts``, the accounts keep their numbers.
        on_progress: called about once a second with the number of transfers read so far.
        numbering: numbers the accounts if they do not keep their numbers. Without it, they count from 1.
        spare: how many unused accounts the bank may have for each account of the file. They hold money
            too, so they count when amounts are scaled to fit the bank's limits.

    Raises:
        LoadError: the file cannot be read or replayed; the message gives the line, the value and a remedy.
    """
    reading = reading or ParseOptions()
    if not reading.rows:
        check_line_count(path)
    user_mapping = parse_mapping(reading.columns)
    leaves_out_times = user_mapping.get("time", "").lower() == NO_COLUMN
    if leaves_out_times:
        del user_mapping["time"]
    with open_trace(path) as file:
        try:
            sample_lines = read_sample(file)
            rest_of_file: TextSource = file
            has_objects = is_json_lines(sample_lines)
            if has_objects:
                rest_of_file = ObjectRows(sample_lines, whole_lines(file, CELL_CHARS_MAX))
                sample_lines = read_sample(rest_of_file)
            graph_format = graph_formats.format_of("".join(sample_lines))
            spacing = None if has_objects else spaced.detect(sample_lines)
            if spacing:
                sample_lines = spacing.rewritten_sample(sample_lines, user_mapping)
            try:
                has_weights = bool(spacing and spacing.has_weights)
                table = find_table(path, sample_lines, user_mapping, has_weights=has_weights)
            except LoadError as error:
                if graph_format is None:
                    _refuse_brackets(path, sample_lines, 0)
                    raise
                cause = f"is a graph in the format {graph_format}; convert it to a list with one edge a line"
                raise LoadError(f"replay: {path} {cause}") from error
            if 0 in (table.columns["from"], table.columns["to"]):
                _refuse_brackets(path, sample_lines, table.lines)
            if graph_format == graph_formats.MATRIX_MARKET:
                _blank_size_of_matrix(sample_lines)
            plan = _make_plan(
                path, without_times(table) if leaves_out_times else table, sample_lines, reading
            )
            with closing(Writer(Path(folder) / "rows", plan.steps_s)) as writer:
                blocks = _read_blocks(
                    plan.table, sample_lines, rest_of_file, has_objects, spacing, is_guess(file.encoding)
                )
                _write_transfers(path, plan, blocks, writer, reading.rows, on_progress)
                if not writer.count:
                    raise _no_transfers_error(path, plan)
                trace = _finish_trace(path, Path(folder), plan, writer, accounts, numbering, spare)
                return msgspec.structs.replace(trace, where=reading.where)
        except QuoteError as error:
            raise LoadError(f"replay: {path}: {error}") from error


def _no_transfers_error(path: str, plan: _Plan) -> LoadError:
    left_out = plan.parser.left_out
    if plan.where and not left_out.rows:
        return plan.table.error(plan.where.no_row(plan.table.names, path))
    cause = f": {left_out.first}" if left_out.rows else f"; 1 to {due.REPLAY_ROWS_MAX} can be replayed"
    if REASONS[ZERO] in left_out.by_reason:
        cause += "; --zero-values count replays such rows"
    text = f"replay: {path} has 0 transfers{cause}"
    if REASONS[NO_TIME] in left_out.by_reason:
        return plan.table.error(f"{text}; --columns time={NO_COLUMN} leaves the times out")
    return LoadError(text)


def _refuse_brackets(path: str, lines: list[str], start: int) -> None:
    """Refuse a file of transfers like ``(1, 2, 5)``. Read as a table, that would have the payer "(1"."""
    if line := first_in_brackets(enumerate(lines[start : start + HEADER_LINES], start + 1)):
        raise LoadError(f"replay: {path}: line {line} {IN_BRACKETS}")


def _blank_size_of_matrix(lines: list[str]) -> None:
    """Empty the first line of numbers of a Matrix Market file, in place.

    That line counts the rows, columns and entries, so it is no transfer.
    """
    for index, line in enumerate(lines):
        if line.lstrip()[:1].isdecimal():
            lines[index] = "\n"
            return


class _Plan(NamedTuple):
    table: Table
    parser: OwnFormatParser | ForeignFormatParser
    time_format: str
    where: Where | None
    tally: Tally
    like_times: str = ""
    may_be_dates: bool = False
    may_be_amounts: bool = False

    @property
    def steps_s(self) -> tuple[float, ...]:
        """The possible resolutions of the file's times, such as an hour or a day.

        Empty for the project's own format, whose times are exact.
        """
        if isinstance(self.parser, OwnFormatParser) or not self.time_format:
            return ()
        unit_s = times.SECONDS_PER_UNIT.get(self.time_format, 0.0)
        return (unit_s,) if unit_s > 1 else STEPS_S


def _make_plan(path: str, table: Table, lines: Sequence[str], reading: ParseOptions) -> _Plan:
    rows = [row for row, _ in read_rows(lines[table.lines :], table.separator) if any(map(str.strip, row))]
    row_width = min((len(row) for row in rows if len(row) >= len(table.names)), default=0)
    table = with_time_of_day(table, rows)._replace(row_width=row_width)
    where = where_of(reading.where, path, table) if reading.where else None
    tally = Tally(table, rows, where)

    def cells_of_field(field: str) -> Iterator[str]:
        index = table.columns.get(field, len(table.names))  # a missing field maps past the last column
        return (row[index] for row in rows if index < len(row))

    number_parser = Numbers(MARKS.get(reading.decimal, ""))
    number_parser.detect_decimal_mark(cells_of_field("amount"))
    if not number_parser.mark and table.separator in (",", DIVIDER):  # DIVIDER: JSON
        number_parser.mark = "."
    names = [normalise(name) for name in table.names]
    time_name = names[table.columns["time"]] if "time" in table.columns else None
    time_cells, time_format = list(cells_of_field("time")), ""
    serial = None if time_name is None or reading.times else serial_dates.likelihood(time_name, time_cells)
    is_all_auto_detected = reading == ParseOptions(rows=reading.rows, where=reading.where)
    if is_all_auto_detected and serial != "sure" and is_own_format(table, rows[0] if rows else ()):
        return _Plan(
            table, OwnFormatParser(table, number_parser), "seconds", where, tally, may_be_dates=bool(serial)
        )
    if time_name is not None:
        time_format = reading.times or times.detect_format(time_name, names, time_cells, number_parser)
    if time_format == "seconds" and serial:
        if serial == "possible":
            raise LoadError(
                f"replay: {path}: the time {quote_cell(time_cells[0])} may be a serial date, or seconds; "
                "say which with --time-format days or --time-format seconds"
            )
        time_format = "days"
    time_parser = times.Times(time_format or "seconds", number_parser, reading.zones)
    first_cells = [row[0].strip() for row in rows if not looks_like_comment(row)]
    has_plain_header = table.has_header and not looks_like_comment(table.names)
    begins_with_account = 0 in (table.columns["from"], table.columns["to"])
    is_list = begins_with_account and not has_plain_header and bool(first_cells)
    parser = ForeignFormatParser(
        table,
        number_parser,
        time_parser,
        counts_zeros=reading.counts_zeros,
        is_list=is_list,
        is_list_of_numbers=is_list and all(map(str.isdecimal, first_cells)),
    )
    is_guessed = not (table.has_header or reading.columns or reading.times) and "amount" not in table.columns
    first_time = time_parser.read(time_cells[0]) if is_guessed and time_cells else 0
    may_be_amounts = 0 < first_time < dict(times.UNIX_TIME_MINIMUMS)["seconds"]
    lacks_dates = time_format in ("", times.TIME_OF_DAY) and "time" not in parse_mapping(reading.columns)
    like_times = column_like_times(table, rows) if lacks_dates else ""
    return _Plan(table, parser, time_format, where, tally, like_times, may_be_amounts=may_be_amounts)


def _read_blocks(
    table: Table,
    lines: Sequence[str],
    file: TextSource,
    has_objects: bool,
    spacing: spaced.Spaced | None,
    has_code_page: bool,
) -> Iterator[Block]:

    def read_lines(chars: int) -> str:
        text = file.read(chars) + whole_line(file, CELL_CHARS_MAX)
        return spacing.rewritten(text) if spacing else text

    Block("".join(lines[: table.lines]), table.separator)  # a quote in the header could take in rows, too
    lines_before = 0 if has_objects else table.lines  # the header of JSON lines is not in the file
    text = "".join(lines[table.lines :]) or read_lines(BLOCK_CHARS)
    while text:
        quote_count = text.count('"')
        for _ in range(QUOTED_LINES_MAX):
            if quote_count % 2 == 0 or not (line := read_lines(0)):
                break
            text += line  # the quoted cell continues on this line
            quote_count += line.count('"')
        try:
            block = Block(text, table.separator, lines_before, has_code_page)
        except QuoteError as error:
            # Counting quotes is misled by one inside a cell, as in 5" disk.
            if not error.is_open or len(text) > CELL_CHARS_MAX // 4 or not (more := read_lines(len(text))):
                raise
            text += more
            continue
        yield block
        lines_before += block.lines
        text = read_lines(BLOCK_CHARS)


def _write_transfers(
    path: str, plan: _Plan, blocks: Iterator[Block], writer: Writer, limit: int, on_progress: Progress | None
) -> None:
    last_report_at_s, lines_read = time.monotonic(), 0
    for block in blocks:
        try:
            transfers_left = (limit or sys.maxsize) - writer.count
            if plan.where:
                narrow(block, plan.where, len(plan.table.names))
            writer.add(plan.parser.read(block, transfers_left))
            plan.tally.add(block, plan.parser.taken_rows)
        except RowError as error:
            line_suffix = f", line {block.line(error.byte_offset)}" if error.byte_offset else ""
            is_garbled = block.has_code_page and not str(error).isascii() and SAVE_AS_UTF8 not in str(error)
            advice = f"; {SAVE_AS_UTF8}" if is_garbled else ""
            raise LoadError(f"replay: {path}{line_suffix}: {error}{advice}") from error
        if limit and writer.count == limit:
            break
        lines_read += block.lines
        if lines_read > due.REPLAY_ROWS_MAX:  # also those that are empty or left out
            raise too_many_rows_error(path)
        if on_progress is not None and time.monotonic() - last_report_at_s >= PROGRESS_S:
            on_progress(writer.count)
            last_report_at_s = time.monotonic()
    writer.flush()


def _finish_trace(
    path: str,
    folder: Path,
    plan: _Plan,
    writer: Writer,
    bank_account_count: int,
    numbering: Numbering | None,
    spare: int,
) -> Trace:
    trace_accounts, table, left_out = plan.parser.accounts, plan.table, plan.parser.left_out
    # trace_accounts is None for the project's own format, whose rows already hold account numbers. In other
    # formats, accounts keep their names if all are valid account numbers, and are renumbered otherwise.
    account_numbers = None if trace_accounts is None else trace_accounts.numbers(bank_account_count)
    is_renumbered = trace_accounts is not None and account_numbers is None
    if trace_accounts is not None and account_numbers is None:
        account_numbers = (
            np.array(numbering(list(plan.parser.names)))
            if numbering
            else np.arange(1, trace_accounts.count + 1)
        )
    highest_account = writer.highest if account_numbers is None else int(account_numbers.max())
    # In the project's own format, integer amounts are already in the bank's units and are never scaled.
    accounts_max = min((1 + spare) * highest_account, ACCOUNTS_MAX)
    power = 0 if trace_accounts is None and writer.decimals <= 0 else writer.power(accounts_max)
    busiest_payer, busiest_payments = writer.busiest_payer()
    sorted_path = folder / f"trace{SUFFIX}"
    summary = writer.sort(sorted_path, power, account_numbers)
    preview = itertools.islice(Transfers(str(sorted_path)).dues(), PREVIEW_TRANSFERS)
    # The legs of a transfer are (payer, -amount, payee, amount).
    preview_legs = [transfer.legs for transfer in preview if transfer.legs]
    sample = np.memmap(sorted_path, RECORD, "r")[:: -(-writer.count // SAMPLED_TRANSFERS)]

    def name_of(account: int) -> str:
        if account_numbers is None:
            return str(account)
        return next(itertools.islice(plan.parser.names, int((account_numbers == account).argmax()), None))

    return Trace(
        path=str(sorted_path),
        source=path,
        names=[name for name in table.names if name],
        columns={field: table.names[index] for field, index in table.columns.items()},
        times=plan.time_format,
        transfers=writer.count,
        left_out=left_out.rows,
        first_left_out=left_out.first,
        accounts=trace_accounts.count if trace_accounts else 0,
        highest=highest_account,
        numbered=is_renumbered,
        power=power,
        rounded=summary.rounded,
        balance=min(summary.balance, BALANCE_MAX // accounts_max),
        length_s=summary.length_s,
        first=[(payer, payee, amount) for payer, _, payee, amount in preview_legs],
        first_named=[(name_of(payer), name_of(payee), amount) for payer, _, payee, amount in preview_legs],
        renumbering=_renumbering(plan.parser.names, bank_account_count) if is_renumbered else "",
        left_out_for=left_out.by_reason,
        clock="" if table.clock is None else table.names[table.clock],
        reversed=plan.parser.reversed,
        lowest=writer.lowest if account_numbers is None else int(account_numbers.min()),
        busiest_payer=next(itertools.islice(plan.parser.names, busiest_payer, None), str(busiest_payer)),
        busiest_payments=busiest_payments,
        remarks=plan.tally.remarks(),
        first_row=plan.tally.first_row,
        like_times=plan.like_times,
        sampled_accounts=sorted([*sample["payer"].tolist(), *sample["payee"].tolist()]),
        may_be_dates=plan.may_be_dates,
        may_be_amounts=plan.may_be_amounts,
        ignored_zone=plan.parser.times.ignored_zone if isinstance(plan.parser, ForeignFormatParser) else "",
    )


def _renumbering(names: Iterable[str], bank_account_count: int) -> str:
    """A warning that all accounts are renumbered, which quotes the first name that is no account number.

    It is "" unless at least half of the first ``names`` are account numbers.
    """

    def is_account(name: str) -> bool:
        is_number = name.isascii() and name.isdecimal() and name[0] != "0" and len(name) < DIGITS_MAX
        return is_number and int(name) <= bank_account_count

    sample = list(itertools.islice(names, SAMPLED_NAMES))
    if 2 * sum(map(is_account, sample)) < len(sample):
        return ""
    odd_name = next(itertools.filterfalse(is_account, names), "")
    return (
        f"The cell {quote_cell(odd_name)} is no account from 1 to {bank_account_count:,}, so all accounts of "
        "the file are taken for names, and get other numbers."
    )


def open_transfers(path: str) -> Transfers:
    """Open the transfers of a prepared trace. Any other file is first passed through :func:`prepare`."""
    if path.endswith(SUFFIX):
        return Transfers(path)
    # The open file stays readable after its folder is deleted.
    with tempfile.TemporaryDirectory(prefix="paxos-bank-replay-") as folder:
        return Transfers(prepare(path, folder).path)
