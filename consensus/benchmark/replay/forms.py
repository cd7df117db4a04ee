"""Parses the rows of a trace into NumPy records.

There is one parser for each of two formats:

* :class:`OwnFormatParser` parses this project's own format, ``time,from,to,amount``. A bad row is an error.
* :class:`ForeignFormatParser` parses tables from other sources, and skips the rows that it cannot use.

Both parse an amount into digits and a power of ten, so that 12.50 becomes (1250, -2). Cells in a simple
notation, such as 12.50 or 13:45:07, are parsed together with NumPy. The remaining cells go through a slower
parser, once for each distinct text.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.due import COLUMNS
from consensus.benchmark.replay.cells import Block, Cells, Flags, IntArray, packed, undecoded_error
from consensus.benchmark.replay.names import NO_ACCOUNT, Accounts, Names, Spellings, too_many_accounts_error
from consensus.benchmark.replay.table import Table, looks_like_comment, mark_stands_alone
from consensus.benchmark.replay.times import TIME_OF_DAY, Times, is_date, is_time_of_day, parse_time_of_day
from consensus.benchmark.replay.transfers import RECORD
from consensus.files.numbers import NOISE_DIGITS, Numbers
from consensus.files.rows import RowError, quote_cell
from consensus.protocol.types import ACCOUNTS_MAX, AMOUNT_MAX, TransferError, transfer_legs

VALID: Final = 0
BLANK_OR_COMMENT: Final = 1
NO_AMOUNT: Final = 2
NEGATIVE: Final = 3
ZERO: Final = 4
NO_TIME: Final = 5
NO_PAYER: Final = 6
NO_PAYEE: Final = 7
SELF_TRANSFER: Final = 8
REASONS: Final = {
    NO_AMOUNT: "no amount",
    NEGATIVE: "a negative amount",
    ZERO: "an amount of zero",
    NO_TIME: "no time",
    NO_PAYER: "no payer",
    NO_PAYEE: "no payee",
    SELF_TRANSFER: "the same payer and payee",
}
OWN_TIME_MAX_S: Final = 1e11
"""The upper limit, in seconds, for a time in the project's own format (``time,from,to,amount``).

A larger value is refused, since it is probably a UNIX time in milliseconds.
"""
UNTIMED_STEP_S: Final = 1e-9
"""The rows of a file without times are this far apart: all are due at once, in their order."""
DEPOSIT_TYPES: Final = np.array(list(map(packed, ("CASH_IN", "CASH-IN", "PRIJEM"))), np.uint64)
"""Transaction types in which the account in the payer column receives the money.

These are cash deposits in the PaySim data set, and credits (``PRIJEM``) in the PKDD'99 bank data set.
"""
type Seconds = NDArray[np.float64]
NOT_A_NUMBER: Final = 1 << 20
DATE_LENGTH: Final = len("2017-01-31")


class SkippedRows:
    """Counts the rows of a file that were skipped, by reason.

    The caller sets ``first`` to a text with the line number and the reason of the first such row.
    """

    def __init__(self) -> None:
        self.first = ""
        self._counts: Counter[int] = Counter()

    def add(self, reasons: IntArray) -> None:
        for reason, count in enumerate(np.bincount(reasons).tolist()):
            if reason in REASONS and count:
                self._counts[reason] += count

    @property
    def rows(self) -> int:
        return self._counts.total()

    @property
    def by_reason(self) -> dict[str, int]:
        return {REASONS[reason]: count for reason, count in self._counts.most_common()}


class OwnFormatParser:
    """Parses rows in the project's own format, ``time,from,to,amount``, one block of rows at a time.

    ``taken_rows`` has the indexes of the rows in the latest block that became transfers.
    """

    # This format has no names, and no row is skipped or reversed.
    accounts, names, reversed = None, (), 0

    def __init__(self, table: Table, numbers: Numbers) -> None:
        self.left_out = SkippedRows()
        self._table = table
        self._columns = table.columns
        self._number_parser = numbers
        # A file that is not separated by commas is assumed to write its times with a decimal comma.
        self._time_decimal_mark = "." if table.separator == "," else ","
        self.taken_rows: IntArray = np.zeros(0, np.int64)

    def read(self, block: Block, transfers_max: int) -> NDArray[Any]:
        cells = {field: block.column(index) for field, index in self._columns.items()}
        records = np.zeros(block.rows, RECORD)
        time_digits, powers, is_valid = block.parse_numbers(cells["time"], self._time_decimal_mark)
        records["at_s"] = time_digits * 10.0**powers
        for field, record_field in (("from", "payer"), ("to", "payee")):
            numbers, is_parsed = block.parse_integers(cells[field])
            is_valid &= is_parsed & (numbers >= 1) & (numbers <= ACCOUNTS_MAX)
            records[record_field] = np.where(is_valid, numbers, 0)
        # An amount with more than digits_max digits may end in a floating-point rounding error, so it is left
        # to the row-by-row parser below.
        digits_max = min(NOISE_DIGITS) - 1
        digits, powers, is_parsed = block.parse_numbers(cells["amount"], self._number_parser.mark, digits_max)
        is_valid &= is_parsed & (digits > 0) & (digits <= AMOUNT_MAX) & (powers <= 0)
        records["amount"], records["power"] = digits, powers
        is_valid &= (
            (records["payer"] != records["payee"])
            & (records["at_s"] >= 0)
            & (records["at_s"] < OWN_TIME_MAX_S)
        )
        # Rows that the array operations could not parse are parsed one by one.
        keep_row = np.ones(block.rows, np.bool_)
        for row in np.flatnonzero(~is_valid).tolist():
            texts = block.row(row)
            keep_row[row] = not is_blank_or_comment(texts, max(self._columns.values()))
            if keep_row[row]:
                records[row] = self._parse_unusual(texts, int(cells["time"].starts[row]))
        self.taken_rows = np.flatnonzero(keep_row)[:transfers_max]
        _refuse_extra_cells(block, self._table, self.taken_rows)
        return records[keep_row][:transfers_max]

    def _parse_unusual(self, row: Sequence[str], byte_offset: int) -> tuple[float, int, int, int, int]:
        try:
            return self._parse_transfer(row)
        except (RowError, ValueError) as error:
            fatal_error = RowError(str(error), is_fatal=True)
            fatal_error.byte_offset = byte_offset
            raise fatal_error from error

    def _parse_transfer(self, row: Sequence[str]) -> tuple[float, int, int, int, int]:
        if len(row) <= max(self._columns.values()):
            raise RowError(f"has {len(row)} cells; time, from, to and amount are needed")
        time_text, payer, payee, amount = (row[self._columns[field]] for field in COLUMNS)
        try:
            at_s = float(time_text.replace(self._time_decimal_mark, "."))
        except ValueError:
            raise RowError(f"could not convert {quote_cell(time_text)} to a number of seconds") from None
        accounts = self._parse_account(payer), self._parse_account(payee)
        digits, power = self._number_parser.parse_digits_and_power(amount)
        if not 0 <= at_s < OWN_TIME_MAX_S:
            raise RowError("needs a time of 0 or more")
        # transfer_legs is called only for its checks. It accepts only integers, so a positive amount with a
        # fraction is checked as if it were 1.
        amount_to_check = digits * 10 ** max(power, 0) if power >= 0 or digits <= 0 else 1
        try:
            transfer_legs(*accounts, amount_to_check, ACCOUNTS_MAX)
        except TransferError as error:
            remedy = "" if digits else "; this format skips no row, but --zero-values count lets it move 1"
            raise RowError(f"needs a transfer: {error}{remedy}") from error
        return at_s, *accounts, digits, power

    def _parse_account(self, cell: str) -> int:
        try:
            return int(cell)
        except ValueError:
            number = self._number_parser.value(cell)
            if number is None or number != int(number):
                raise ValueError(
                    f"could not convert {quote_cell(cell)} to the number of an account"
                ) from None
            return int(number)


class ForeignFormatParser:
    """Parses a table of transfers from another source, block by block, and skips rows that are no transfers.

    ``reversed`` counts the deposits, whose payer and payee were swapped (see ``DEPOSIT_TYPES``).
    ``taken_rows`` has the indexes of the rows in the latest block that became transfers.

    ``is_list`` says that every row begins with an account, and that any header is a comment. A line that
    begins with ``# 7`` is then a comment. With ``is_list_of_numbers``, all those accounts are numbers, so a
    line that begins with ``#7`` is a comment too.
    """

    def __init__(
        self,
        table: Table,
        numbers: Numbers,
        times: Times,
        *,
        counts_zeros: bool = False,
        is_list: bool = False,
        is_list_of_numbers: bool = False,
    ) -> None:
        self._is_list = is_list
        self._is_list_of_numbers = is_list_of_numbers
        self._counts_zeros = counts_zeros
        self._table = table
        self._number_parser = numbers
        self.times = times
        self._name_parser = Names()
        self.accounts = Accounts()
        self.names = Spellings()
        self.left_out = SkippedRows()
        self.reversed = 0
        self.taken_rows: IntArray = np.zeros(0, np.int64)
        self._transfers_so_far = 0
        self._rows_so_far = 0

    def read(self, block: Block, transfers_max: int) -> NDArray[Any]:
        """Parse the first ``transfers_max`` transfers of a block.

        In the returned records, payers and payees are indexes into ``accounts``.
        """
        payer_cells, payee_cells = (block.column(self._table.columns[field]) for field in ("from", "to"))
        digits, powers, is_number = self._parse_amounts(block)
        at_s = self._parse_times(block)
        reasons = np.select(
            [~is_number, digits < 0, (digits == 0) & (not self._counts_zeros), ~np.isfinite(at_s)],
            [NO_AMOUNT, NEGATIVE, ZERO, NO_TIME],
            VALID,
        )
        # With only two columns, no cell must be a number, so a comment would pass for two names.
        if self._is_list_of_numbers or len(self._table.columns) == 2:
            reasons[self._comments(block)] = BLANK_OR_COMMENT
        rows = np.flatnonzero(reasons == VALID)
        payers, payees = (
            self._name_parser.read(block, cells.select_rows(rows)) for cells in (payer_cells, payee_cells)
        )
        reasons[rows] = np.select(
            [payers.keys == NO_ACCOUNT, payees.keys == NO_ACCOUNT, payers.keys == payees.keys],
            [NO_PAYER, NO_PAYEE, SELF_TRANSFER],
            VALID,
        )
        # These positions index the arrays rows, payers and payees.
        usable_positions = np.flatnonzero(reasons[rows] == VALID)[:transfers_max]
        if len(usable_positions) == transfers_max:
            # Rows after the last requested transfer do not count as skipped.
            reasons = reasons[: rows[usable_positions[-1]] + 1]
        self._count_skipped(block, reasons)
        records = np.zeros(len(usable_positions), RECORD)
        rows = self.taken_rows = rows[usable_positions]
        _refuse_extra_cells(block, self._table, rows)
        records["at_s"], records["amount"], records["power"] = at_s[rows], digits[rows], powers[rows]
        records["power"][records["amount"] == 0] = 0
        # Interleave payers and payees, so that the accounts are registered in order of appearance.
        keys = np.stack((payers.keys[usable_positions], payees.keys[usable_positions]), 1).ravel()
        numbers = np.stack((payers.numbers[usable_positions], payees.numbers[usable_positions]), 1).ravel()
        known_count = self.accounts.count
        indexes = self.accounts.add(keys, numbers)
        if self.accounts.count > ACCOUNTS_MAX:
            transfers_that_fit = int(np.argmax(indexes >= ACCOUNTS_MAX)) // 2  # two indexes per transfer
            raise too_many_accounts_error(self._transfers_so_far + transfers_that_fit)
        if self.accounts.count > known_count:
            # Indexes are handed out in order, so a new one is higher than all before it.
            is_new = np.diff(np.maximum.accumulate(np.r_[known_count - 1, indexes])) > 0
            both = (
                np.column_stack((a[rows], b[rows])) for a, b in zip(payer_cells, payee_cells, strict=True)
            )
            self.names.add(block, Cells(*(offsets.ravel()[is_new] for offsets in both)))
        self._transfers_so_far += len(usable_positions)
        records["payer"], records["payee"] = indexes[::2], indexes[1::2]
        self._reverse_deposits(block, rows, records)
        return records

    def _comments(self, block: Block) -> Flags:
        heads = block.heads(block.column(0))
        is_marked = np.isin(heads & np.uint64(0xFF), (ord("#"), ord("%")))
        if self._is_list_of_numbers:
            return is_marked
        is_comment: Flags = is_marked & (block.widths != len(self._table.names))
        if self._is_list:
            # A name may begin with the mark too, as #1001 does.
            second_bytes = heads >> np.uint64(8) & np.uint64(0xFF)
            for row in np.flatnonzero(is_marked & np.isin(second_bytes, list(b"\0 #%"))).tolist():
                is_comment[row] |= mark_stands_alone(block.row(row)[0])
        return is_comment

    def _parse_amounts(self, block: Block) -> tuple[IntArray, IntArray, Flags]:
        if "amount" in self._table.columns:
            return amounts(block, block.column(self._table.columns["amount"]), self._number_parser)
        return np.ones(block.rows, np.int64), np.zeros(block.rows, np.int64), np.ones(block.rows, np.bool_)

    def _parse_times(self, block: Block) -> Seconds:
        if "time" not in self._table.columns:
            self._rows_so_far += block.rows
            return (
                np.arange(self._rows_so_far - block.rows, self._rows_so_far, dtype=np.float64)
                * UNTIMED_STEP_S
            )
        at_s = seconds(block, block.column(self._table.columns["time"]), self.times)
        if self._table.clock is not None:  # a separate column has the time of day
            at_s = at_s + times_of_day(block, block.column(self._table.clock), self.times)
        return at_s

    def _reverse_deposits(self, block: Block, rows: IntArray, records: NDArray[Any]) -> None:
        if self._table.kind is None:  # no column has the type of transaction
            return
        type_cells = block.column(self._table.kind).select_rows(rows)
        is_deposit = np.isin(block.heads(type_cells), DEPOSIT_TYPES)
        records["payer"], records["payee"] = (
            np.where(is_deposit, records["payee"], records["payer"]),
            np.where(is_deposit, records["payer"], records["payee"]),
        )
        self.reversed += int(np.count_nonzero(is_deposit))

    def _count_skipped(self, block: Block, reasons: IntArray) -> None:
        maybe_blank = np.isin(reasons, (NO_AMOUNT, NO_TIME, NO_PAYER, NO_PAYEE))
        for row in np.flatnonzero(maybe_blank).tolist():
            if self._is_blank_or_comment(block.row(row)):
                reasons[row] = BLANK_OR_COMMENT
        self.left_out.add(reasons)
        if not self.left_out.first and self.left_out.rows:
            # Find the first skipped row. Every code above BLANK_OR_COMMENT means that a row was skipped.
            row = int(np.argmax(reasons > BLANK_OR_COMMENT))
            byte_offset = block.row_offset(row)
            self.left_out.first = (
                f"line {block.line(byte_offset)}: {self._skip_reason(int(reasons[row]), block.row(row))}"
            )

    def _is_blank_or_comment(self, row: list[str]) -> bool:
        return is_blank_or_comment(row, max(self._table.columns.values()))

    def _skip_reason(self, reason: int, row: list[str]) -> str:
        if len(row) <= max(self._table.columns.values()):
            return f"it has only {len(row)} cells"
        cells = {field: quote_cell(row[index]) for field, index in self._table.columns.items()}
        time_text, payer, payee, amount = (cells.get(field, "") for field in COLUMNS)
        return {
            NO_AMOUNT: f"{amount} is not a number",
            NEGATIVE: f"the amount {amount} is negative",
            ZERO: f"the amount {amount} is zero",
            NO_TIME: f"the time {time_text} is {self.times.problem_description}",
            NO_PAYER: f"{payer} is not a valid payer",
            NO_PAYEE: f"{payee} is not a valid payee",
            SELF_TRANSFER: f"{payer} pays itself",
        }[reason]


def _refuse_extra_cells(block: Block, table: Table, rows: IntArray) -> None:
    """Refuse transfers whose cells may have shifted, as they do if 1,250 is written without quotes.

    Raises:
        RowError: one of ``rows`` has text beyond the header's last column. It is also raised if the cell
            after a row's amount has only digits, and either has no title or is in an unusually wide row.
    """
    header_width, widths = len(table.names), block.widths[rows]
    is_shifted = widths > header_width
    if is_shifted.any():
        is_shifted[is_shifted] = ~block.is_empty_from(header_width, rows[is_shifted])
    after_amount = table.columns.get("amount", header_width) + 1
    if after_amount < header_width:
        is_suspect = (widths > max(header_width, table.row_width)) | (not table.names[after_amount])
        if is_suspect.any():
            is_shifted |= is_suspect & block.parse_integers(block.column(after_amount).select_rows(rows))[1]
    for row in rows[is_shifted][:1].tolist():
        name_count = header_width if block.widths[row] > header_width else sum(map(bool, table.names))
        raise block.row_error(
            row,
            f"has {block.widths[row]} cells, the header {name_count}; "
            f"put a value with {table.separator!r} into quotes, and give every column a name",
        )


def is_blank_or_comment(row: Sequence[str], last_column: int) -> bool:
    """Whether a row should be ignored because it is blank or a comment.

    ``last_column`` is the index of the last column in use. A row long enough to have that column is never
    a comment.
    """
    return not any(map(str.strip, row)) or (len(row) <= last_column and looks_like_comment(row))


def is_own_format(table: Table, row: Sequence[str]) -> bool:
    if any(table.names[index].lower() != field for field, index in table.columns.items()):
        return False
    cells = {field: row[index] for field, index in table.columns.items() if index < len(row)}
    time_text = cells.get("time", "").strip()
    # The text is cut short, because int() rejects very long strings of digits.
    is_unix_ms = time_text.isdecimal() and int(time_text[:40]) >= OWN_TIME_MAX_S
    # A letter in the payer or payee indicates names. "e" is exempt, because it may be an exponent, as in 1e3.
    has_account_names = any(
        letter.isalpha() and letter not in "eE" for letter in cells.get("from", "") + cells.get("to", "")
    )
    return not (
        has_account_names
        or is_unix_ms
        or is_date(time_text)
        or is_time_of_day(time_text)
        or table.clock is not None
        or len(table.columns) < len(COLUMNS)
    )


def amounts(block: Block, cells: Cells, numbers: Numbers) -> tuple[IntArray, IntArray, Flags]:
    """Parse a column of amounts as digits and powers of ten, so that 12.50 becomes (1250, -2).

    Returns the digits, the powers, and whether each cell is a number. Plain numbers are parsed all at once,
    and ``numbers`` parses the other cells one by one.
    """

    def split_number(cell: str) -> tuple[int, int]:
        try:
            return numbers.parse_digits_and_power(cell)
        except RowError as error:
            if error.is_fatal:
                raise
            is_garbled = block.has_code_page and not cell.isascii()
            if is_garbled and numbers.value(cell.encode("ascii", "ignore").decode()) is not None:
                raise undecoded_error(cell) from error
            return 0, NOT_A_NUMBER

    # A number with many digits may carry a floating-point rounding error (0.30000000000000004). Only the
    # slower parser removes that error, so such numbers are left to it.
    fast_digits_max = min(NOISE_DIGITS) - 1
    digits, powers, is_parsed = block.parse_numbers(cells, numbers.mark, fast_digits_max)
    unparsed_rows = np.flatnonzero(~is_parsed)
    if len(unparsed_rows):
        distinct_values, value_indexes = block.parse_distinct(cells.select_rows(unparsed_rows), split_number)
        values = np.array(distinct_values, np.int64)[value_indexes]
        digits[unparsed_rows], powers[unparsed_rows] = values[:, 0], values[:, 1]
    return digits, powers, powers != NOT_A_NUMBER


def seconds(block: Block, cells: Cells, times: Times) -> Seconds:
    """Parse a column of times as seconds since a fixed moment. The result is NaN for an invalid cell.

    Cells in a simple notation are parsed all at once, and ``times`` parses the others one by one.
    """
    if times.form == TIME_OF_DAY:
        return times_of_day(block, cells, times)
    if times.unit_s:  # the times are numbers in this unit, not dates
        digits, powers, is_parsed = block.parse_numbers(cells, times.numbers.mark or ".")
        at_s: Seconds = digits * 10.0**powers * times.unit_s
    else:
        # A file has few distinct dates but many distinct times of day, so parse each date only once.
        date_cells = Cells(cells.starts, np.minimum(cells.starts + DATE_LENGTH, cells.ends))
        time_of_day_cells = Cells(date_cells.ends + 1, cells.ends)  # skips the separator after the date
        at_s, is_parsed = block.parse_times_of_day(time_of_day_cells)
        distinct_values, value_indexes = block.parse_distinct(date_cells.select_rows(is_parsed), times.read)
        at_s[is_parsed] += np.array(distinct_values)[value_indexes]
    unparsed_rows = np.flatnonzero(~is_parsed)
    if len(unparsed_rows):
        distinct_values, value_indexes = block.parse_distinct(cells.select_rows(unparsed_rows), times.read)
        at_s[unparsed_rows] = np.array(distinct_values)[value_indexes]
    return at_s


def times_of_day(block: Block, cells: Cells, times: Times | None = None) -> Seconds:
    """Parse a column of times of day as seconds since midnight. The result is NaN for an invalid cell."""
    at_s, is_parsed = block.parse_times_of_day(cells)
    unparsed_rows = np.flatnonzero(~is_parsed)
    if len(unparsed_rows):
        distinct_values, value_indexes = block.parse_distinct(
            cells.select_rows(unparsed_rows), times.read_time_of_day if times else parse_time_of_day
        )
        at_s[unparsed_rows] = np.array(distinct_values)[value_indexes]
    return at_s
