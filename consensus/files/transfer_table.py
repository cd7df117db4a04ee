"""Reads a table of transfers that are to be paid, from CSV or a workbook.

It knows the headers and the notations of numbers that a replay knows. Unlike a replay, it never scales,
renumbers, skips or reorders: every row below the header is one transfer, or the whole file is refused.
A typed list may also have three values on each line, with spaces between them, and comments at its top.
"""

import bisect
import io
import itertools
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Final, NamedTuple

from consensus.files import NoTextError, apart, legends, number_formats, tables, workbooks
from consensus.files.headers import CURRENCY, RARER_HEADINGS, USUAL_HEADINGS, normalise
from consensus.files.numbers import CHARS_MAX, Numbers, whole_number
from consensus.files.rows import RowError, joined, listed, quote_cell
from consensus.files.sheet_view import PLAIN, View
from consensus.files.tables import HEADER_LINES, Rank, find_header
from consensus.files.text import Decoded, read_text
from consensus.files.totals import row_of_totals
from consensus.files.typed_lists import COMMENT, IN_BRACKETS, first_in_brackets, letter_account
from consensus.files.workbooks import Row
from consensus.wording import printable

WORKBOOK_TYPE: Final = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
MEDIA_TYPES: Final = ("text/csv", WORKBOOK_TYPE)
TEXT_BYTES_MAX: Final = 16 << 20
_SHARED_CELLS_MAX: Final = 1 << 14

_OWN_NAMES: Final = {"from": ("sender", "from"), "to": ("receiver", "to"), "amount": ("amount",)}
"""A column with one of these names counts even if another has a usual name for the same field."""
_FIELDS: Final = tuple(names[0] for names in _OWN_NAMES.values())
_NUMBER: Final = re.compile(rf"({CURRENCY})?\s*(-?\d(?:[\d.,\s'’]*\d)?)\s*({CURRENCY})?")
"""Groups: a currency before the number, its digits and marks, a currency after it."""
_PIECE_OF_NUMBER: Final = re.compile(r"\d+(\.\d+)?")


class TableError(ValueError):
    """A file is refused. Without a ``line``, the message goes on from the file's name: "is a PDF".

    ``is_of_transfers`` says that its header or its first row shows the file to be a table of transfers.
    ``place`` is the index of the faulty cell in its row, if one is at fault.
    """

    def __init__(self, cause: str, line: int | None = None, place: int | None = None) -> None:
        super().__init__(cause if line is None else f"line {line}: {cause}")
        self.cause, self.line, self.place = cause, line, place
        self.is_of_transfers = False


class Remark(NamedTuple):
    """What one should know before paying. ``kind`` is ``title``, ``hidden`` or ``sheet``."""

    kind: str
    lines: list[int]
    text: str


@dataclass(frozen=True)
class TransferTable:
    """The transfers of a file, in its order. Whether the bank allows their values has not been checked.

    Attributes:
        lines: the line on which each transfer begins, or its row in a workbook.
        header: the titles of the columns; empty if the file has none.
        rows: the cells of each transfer as they are written, one for each column.
        places: the columns of sender, receiver and amount.
        titles: the rows above the header, or the comments above a table without one.
        header_line: 0 if there is no header.
    """

    senders: list[int]
    receivers: list[int]
    amounts: list[int]
    lines: list[int]
    header: list[str]
    rows: list[list[str]]
    places: tuple[int, int, int]
    separator: str
    remarks: list[Remark]
    titles: list[Row]
    header_line: int


def read(data: bytes, rows_max: int, *, allows_letters: bool = False) -> TransferTable:
    """A header names the columns, and others are then ignored. Without one, there are just these three.

    ``allows_letters`` lets accounts be letters, as in test sets.

    Raises:
        TableError: the file cannot be read, is ambiguous, or does not have 1 to ``rows_max`` transfers.
    """
    if workbooks.is_workbook(file := io.BytesIO(data)) and apart.is_due(file):
        try:
            return apart.call(partial(read, data, rows_max, allows_letters=allows_letters))
        except NoTextError as error:
            raise TableError(str(error)) from error
    rows, separator, remarks, view, decoded = _filled_rows(data, HEADER_LINES + rows_max + 1)
    try:
        rows = _split_at_spaces(rows, separator)
        return _table_of(rows, separator, remarks, view, rows_max, allows_letters)
    except TableError as error:
        is_about_cell = error.place is not None and not error.cause.isascii()  # it quotes what is garbled
        advice = decoded.advice_on(error.line) if decoded and error.line and is_about_cell else ""
        refusal = TableError(error.cause + advice, error.line, error.place)
        refusal.is_of_transfers = _begins_like_transfers(rows)
        raise refusal from error


def _table_of(
    rows: list[Row],
    separator: str,
    remarks: list[Remark],
    view: View | None,
    rows_max: int,
    allows_letters: bool,
) -> TransferTable:
    titles, header_row, body, places = _find_layout(rows)
    header = header_row.cells if header_row else []
    if not 1 <= len(body) <= rows_max:
        raise TableError(f"must have 1 to {rows_max:,} transfers, but has {'more' if body else 'none'}")
    if 0 in places:
        _refuse_brackets(body[:HEADER_LINES])
    width = max(_filled_width(header), max(places) + 1)
    _check_shape(body, header, places, width, separator)
    if titles:
        lines = [row.number for row in titles]
        remarks.append(title_remark(lines, " ".join(titles[0].cells), "header" if header else "list"))
    senders, receivers, amounts = _parse_columns(body, places, allows_letters)
    total = row_of_totals([row.cells for row in body], (senders, receivers, amounts), places)
    if total is not None:
        cause = "is a row of totals: it sums the other rows, and looks unlike them"
        raise TableError(f"{cause}; delete it, or pay it separately if it is a transfer", body[total].number)
    if view is not None:
        if header_row:
            _refuse_hidden_rival(header_row, places, view)
        _check_formats(body, places)
        remarks += _hidden_remarks([header_row] if header_row else [], body, places, view)
    return TransferTable(
        senders,
        receivers,
        amounts,
        lines=[row.number for row in body],
        header=header[:width],
        rows=[row.cells[:width] + [""] * (width - len(row.cells)) for row in body],
        places=places,
        separator=separator or ",",
        remarks=remarks,
        titles=titles,
        header_line=header_row.number if header_row else 0,
    )


# --- rows ----------------------------------------------------------------------------------------


def _filled_rows(
    data: bytes, count_max: int
) -> tuple[list[Row], str, list[Remark], View | None, Decoded | None]:
    """The first filled rows, the separator (none in a workbook), remarks, and a sheet's view or the text."""
    file, remarks, view, decoded = io.BytesIO(data), [], None, None
    try:
        if workbooks.is_workbook(file):
            name, rows, others, view = workbooks.open_table(file)
            separator = ""
            if others:
                text = f"Only the sheet {name!r} is read, not {listed('sheet', [*map(repr, others)])}."
                remarks.append(Remark("sheet", [], text))
        else:
            decoded = read_text(file, TEXT_BYTES_MAX)
            rows, separator = _text_rows(decoded.text)
        filled_rows = (row for row in rows if any(map(str.strip, row.cells)))
        return list(itertools.islice(filled_rows, count_max)), separator, remarks, view, decoded
    except tables.QuoteError as error:
        raise TableError("a quote is not closed at the end of its cell", error.line) from error
    except NoTextError as error:
        raise TableError(str(error)) from error


def _text_rows(text: str) -> tuple[Iterator[Row], str]:
    separator, rows = tables.split_table(text, partial(rank_of_header, text))
    # A small packed file can repeat a cell millions of times, and each copy would take 50 bytes.
    shared = lru_cache(maxsize=_SHARED_CELLS_MAX)(str)
    return (Row(line, list(map(shared, cells)), is_hidden=False) for cells, line in rows), separator


def rank_of_header(text: str, separator: str) -> Rank:
    """Whether, with this separator, a header stands right above a transfer."""
    lines = text[: tables.SAMPLE_CHARACTERS].split("\n")
    rows = (cells for cells, _ in tables.read_rows(lines, separator) if any(map(str.strip, cells)))
    pairs = itertools.pairwise(rows)
    return find_header(pairs, lambda two: (1,) if is_header(two[0]) and _may_be_transfer(two[1]) else ())[0]


def _split_at_spaces(rows: list[Row], separator: str) -> list[Row]:
    """Rows like ``1 2 5`` get three cells. No other number of values will do, since 1 200 may be one."""

    def split(row: Row) -> Row:
        if _is_comment(row):
            return row
        return row._replace(cells=(separator or " ").join(filter(str.strip, row.cells)).split())

    def rank_as_words(row: Row) -> Rank:
        words = " ".join(row.cells).split()
        return (len(words) == len(_FIELDS) and is_header(words) and not _is_comment(row),)

    _, start = find_header(rows, rank_as_words, lambda row: is_header(row.cells))
    top = [row for row in rows[start:HEADER_LINES] if not _is_comment(row)]
    has_spaced_row = any(_filled_count(row) == 1 and _may_be_transfer(split(row).cells) for row in top)
    if not has_spaced_row or any(_filled_count(row) >= len(_FIELDS) for row in top):
        return rows
    # Above a header, "12 2027" is a title. But "1 2 5" looks just like the rows.
    titles = [row if len(split(row).cells) != len(_FIELDS) else split(row) for row in rows[:start]]
    rows = [*titles, *map(split, rows[start:])]
    for row in itertools.dropwhile(lambda row: _is_comment(row) or not _may_be_transfer(row.cells), rows):
        if _is_comment(row):
            raise TableError("is a comment; a table may have those only at its top", row.number)
        if len(row.cells) != len(_FIELDS):
            values = "one value" if len(row.cells) == 1 else f"{len(row.cells)} values"
            raise TableError(f"has {values}, but needs three: sender, receiver and amount", row.number)
    return rows


def _is_comment(row: Row) -> bool:
    return COMMENT.match("".join(row.cells).lstrip()) is not None


def _filled_width(cells: Sequence[str]) -> int:
    return next((place for place in range(len(cells), 0, -1) if cells[place - 1].strip()), 0)


def _check_shape(
    body: list[Row], header: list[str], places: tuple[int, int, int], width: int, separator: str
) -> None:
    """Refuse rows whose cells may have shifted, as they do when 1,200 is written without quotes."""
    after_amount = places[2] + 1
    for line, cells, *_ in body:
        if len(cells) == width or (not separator and (header or len(cells) < width)):
            continue  # a workbook's cells cannot shift, and its rows end at their last value
        has_extra_text = any(map(str.strip, cells[max(width, len(header)) :]))
        may_be_split = (
            separator == ","
            and len(cells) > width
            and _PIECE_OF_NUMBER.fullmatch(cells[after_amount])
            and (len(cells) != len(header) or after_amount == width)
        )
        if len(cells) < width or has_extra_text or may_be_split:
            advice = "give every column a name" if header else "name the columns in a header"
            if separator:
                advice = f"put a value with {separator!r} into quotes, and {advice}"
            cause = f"has {len(cells)} cells instead of {width}"
            if len(cells) > width:
                raise TableError(f"{cause}; {advice}", line, width)
            raise TableError(cause, line)


# --- the header ----------------------------------------------------------------------------------


class _Layout(NamedTuple):
    """``places`` are the columns of sender, receiver and amount."""

    titles: list[Row]
    header: Row | None
    body: list[Row]
    places: tuple[int, int, int]


def _find_layout(rows: list[Row]) -> _Layout:
    top = rows[:HEADER_LINES]
    rank, index = find_header(top, _rank_of_row, lambda row: _may_be_transfer(row.cells))
    has_usual_names, field_count, *_ = rank or (False, 0)
    if not has_usual_names:
        has_header = field_count == len(_FIELDS)
        if not has_header:
            _refuse_brackets(top)
        comments = list(itertools.takewhile(_is_comment, top))
        body = rows[len(comments) :]
        is_bare = not body or _may_be_transfer(body[0].cells) or _is_mistyped_transfer(body[0])
        if has_header and body:  # with rarer headings, a comment is a header only above wider rows
            width = len(body[0].cells)
            fits_a_comment = width > len(_FIELDS) and width in map(_filled_count, comments)
            has_three_values = _filled_count(body[0]) == len(_FIELDS) and not fits_a_comment
            is_bare = _may_be_transfer(body[0].cells) and has_three_values
        if is_bare:
            return _layout_without_header(comments, body)
    line, header, *_ = rows[index]
    candidates = [_columns_for(field, header) for field in _OWN_NAMES]
    for names, found in zip(_OWN_NAMES.values(), candidates, strict=True):
        if len(found) != 1:
            wanted = " or ".join(map(repr, names))
            titles = [quote_cell(header[place]) for place in found or range(len(header))]
            has = f"{len(found)}: " if found else "only "
            raise TableError(f"the header needs one column {wanted}, but has {has}{joined(titles)}", line)
    (sender,), (receiver,), (amount,) = candidates
    return _Layout(rows[:index], rows[index], rows[index + 1 :], (sender, receiver, amount))


def _rank_of_row(row: Row) -> Rank:
    has_usual_names = all(_usual_columns_for(field, row.cells) for field in _OWN_NAMES)
    return has_usual_names, _field_count(row.cells), _filled_count(row), not _is_comment(row)


def _refuse_brackets(rows: list[Row]) -> None:
    if line := first_in_brackets((row.number, ",".join(row.cells)) for row in rows):
        raise TableError(IN_BRACKETS, line)


def _layout_without_header(comments: list[Row], body: list[Row]) -> _Layout:
    for line, cells, *_ in comments:
        if legends.contradicts_plain_order(",".join(cells)):
            cause = "seems to name other columns or another order than sender, receiver, amount"
            raise TableError(f"{cause}; make it a header, or delete it if it is a mere comment", line)
    margin = next(place for place, cell in enumerate(body[0].cells) if cell.strip()) if body else 0
    for line, cells, *_ in body:
        if any(map(str.strip, cells[:margin])):
            raise TableError("begins further left than the first row; name the columns in a header", line)
    return _Layout(comments, None, body, (margin, margin + 1, margin + 2))


def is_header(cells: list[str]) -> bool:
    return all(_columns_for(field, cells) for field in _OWN_NAMES)


def _field_count(cells: list[str]) -> int:
    return sum(bool(_columns_for(field, cells)) for field in _OWN_NAMES)


def _begins_like_transfers(rows: list[Row]) -> bool:
    if any(_field_count(row.cells) > 1 for row in rows[:HEADER_LINES]):
        return True
    cells = [cell for row in rows[:1] for cell in map(str.strip, row.cells) if cell]
    return len(cells) >= len(_FIELDS) and all(map(_NUMBER.fullmatch, cells))


def _filled_count(row: Row) -> int:
    return sum(bool(cell.strip()) for cell in row.cells)


def _may_be_transfer(cells: list[str]) -> bool:
    """Such a row is never left out as a title, not even if one of its three numbers is mistyped."""
    filled = [cell for cell in map(str.strip, cells) if cell]
    is_number = list(map(_is_number, filled))
    if len(filled) == len(_FIELDS) and all(map(letter_account, filled[:2])) and is_number[2]:
        return True
    return sum(is_number) >= (2 if any(is_number[:1]) else 3) and not is_header(cells)


def _is_mistyped_transfer(row: Row) -> bool:
    """A first row with three cells is no header if one is a number, and none is the name of a column."""
    return (
        _filled_count(row) == len(_FIELDS) and any(map(_is_number, row.cells)) and not _field_count(row.cells)
    )


def _is_number(cell: str) -> bool:
    return bool(_NUMBER.fullmatch(cell.strip()) or whole_number(cell.strip()))


def _columns_for(field: str, header: list[str]) -> list[int]:
    return _usual_columns_for(field, header) or [
        place for place, title in enumerate(header) if RARER_HEADINGS[field].fullmatch(normalise(title))
    ]


def _usual_columns_for(field: str, header: list[str]) -> list[int]:
    own = [place for place, title in enumerate(header) if title.strip().lower() in _OWN_NAMES[field]]
    return own or [
        place for place, title in enumerate(header) if USUAL_HEADINGS[field].fullmatch(normalise(title))
    ]


def title_remark(lines: list[int], first_title: str, above: str) -> Remark:
    text = f"Left out above the {above}: {listed('line', lines)} ({printable(first_title[:1_000]):.60})."
    return Remark("title", lines, text)


# --- what a sheet shows --------------------------------------------------------------------------


def _refuse_hidden_rival(header: Row, places: tuple[int, int, int], view: View) -> None:
    """A hidden column must not win over one that a reader of the sheet takes for the same field."""
    shown = ["" if view.hides_column(place) else title for place, title in enumerate(header.cells)]
    for field, place in zip(_OWN_NAMES, places, strict=True):
        if view.hides_column(place) and (rivals := _columns_for(field, shown)):
            hidden, visible = quote_cell(header.cells[place]), quote_cell(shown[rivals[0]])
            cause = f"the sheet hides the column {hidden}, and shows {visible}; delete or rename one of them"
            raise TableError(cause, header.number)


def _check_formats(body: list[Row], places: tuple[int, int, int]) -> None:
    currency = ""
    for row in body:
        for field, place in zip(_FIELDS, places, strict=True):
            section = row.looks.get(place, PLAIN).format
            if not number_formats.shows_the_number(section):
                cell = f"{_column_name(place)}{row.number}"
                cause = f"{cell} holds {quote_cell(row.cells[place])}, which the format {section!r:.40}"
                raise TableError(f"{field}: {cause} does not show; format it as a number", row.number, place)
        if symbol := re.search(CURRENCY, number_formats.added_text(row.looks.get(places[2], PLAIN).format)):
            currency = currency or symbol[0]
            if symbol[0] != currency:
                cause = f"amount: is in {symbol[0]}, and those above are in {currency}"
                raise TableError(cause, row.number, places[2])


def _hidden_remarks(
    header: list[Row], body: list[Row], places: tuple[int, int, int], view: View
) -> Iterator[Remark]:
    rows = header + body
    if hidden := [row.number for row in rows if row.is_hidden]:
        text = f"The sheet hides {listed('row', hidden)}. Hidden rows are paid like the others."
        yield Remark("hidden", hidden, text)
    if columns := [_column_name(place) for place in sorted(places) if view.hides_column(place)]:
        text = f"The sheet hides {listed('column', columns)}. Hidden columns count like the others."
        yield Remark("hidden", [rows[0].number], text)
    if unseen := sorted(_unseen_cells(body, places, view)):
        cells = listed("cell", [f"{_column_name(place)}{line}" for line, place in unseen])
        text = f"The sheet may not show {cells}, because of a font, a merged cell or a conditional format. "
        yield Remark("hidden", [line for line, _ in unseen], f"{text}The stored values are paid.")


def _unseen_cells(rows: list[Row], places: tuple[int, int, int], view: View) -> set[tuple[int, int]]:
    """Their lines and places. Of an area, only the first cell in each column is given."""
    lines = [row.number for row in rows]
    cells = {
        (row.number, place) for row in rows for place in places if row.looks.get(place, PLAIN).is_invisible
    }
    for area in view.covered:
        index = bisect.bisect_left(lines, area.rows.start)
        if index < len(lines) and lines[index] in area.rows:
            cells.update((lines[index], place) for place in places if place in area.places)
    return cells


def _column_name(place: int) -> str:
    from openpyxl.utils import get_column_letter

    return get_column_letter(place + 1)


# --- numbers -------------------------------------------------------------------------------------


def _parse_columns(
    body: list[Row], places: tuple[int, int, int], allows_letters: bool
) -> tuple[list[int], ...]:
    texts = [
        [cells[place].strip() if place < len(cells) else "" for place in places] for _, cells, *_ in body
    ]
    if allows_letters and letter_account(texts[0][0]):
        _replace_letters(body, texts, places)
    notation = _Notation({text for row in texts for text in row if not text.isdecimal()})
    columns: tuple[list[int], ...] = ([], [], [])
    for row, row_texts in zip(body, texts, strict=True):
        for column, field, text, place in zip(columns, _FIELDS, row_texts, places, strict=True):
            try:
                is_plain = text.isdecimal() and len(text) < 20
                column.append(int(text) if is_plain else notation.parse(text, is_money=field == "amount"))
            except RowError as error:
                is_sum = row is body[-1] and field != "amount" and not any(map(str.isdecimal, row_texts[:2]))
                advice = "; delete this row if it is a total or a note" if is_sum and len(body) > 1 else ""
                raise TableError(f"{field}: {error}{advice}", row.number, place) from None
    return columns


def _replace_letters(body: list[Row], texts: list[list[str]], places: tuple[int, int, int]) -> None:
    for row, row_texts in zip(body, texts, strict=True):
        for place, field in enumerate(_FIELDS[:2]):
            if (account := letter_account(row_texts[place])) is None:
                cause = f"accounts are the letters A to J here, not {quote_cell(row_texts[place])}"
                raise TableError(f"{field}: {cause}", row.number, places[place])
            row_texts[place] = str(account)


def make_numbers_readable(rows: list[list[str]], places: tuple[int, int, int]) -> None:
    """Prepare some rows of a file that was read to be a file of their own.

    1,200 becomes 1200 if only the other rows showed that the comma is no decimal mark.
    """
    texts = {cells[place].strip() for cells in rows for place in places}
    notation = _Notation({text for text in texts if not text.isdecimal()})
    for cells, place in itertools.product(rows, places):
        try:
            notation.parse(cells[place].strip(), is_money=True)
        except _AmbiguousError:
            cells[place] = re.sub("[.,]", "", cells[place])


class _AmbiguousError(RowError):
    """A number's mark may divide thousands, or begin a fraction."""


class _Notation:
    """How one file writes its numbers: with one decimal mark, and in one currency."""

    def __init__(self, texts: set[str]) -> None:
        marks = {_decimal_mark(match[2]) for text in texts if (match := _match_number(text))} - {""}
        self._mark = marks.pop() if len(marks) == 1 else ""
        self._currency = ""

    def parse(self, text: str, *, is_money: bool) -> int:
        if (number := whole_number(text)) is not None:
            return number
        not_whole = RowError(f"must be a whole number, not {quote_cell(text)}")
        match = _match_number(text)
        if match is None or (not is_money and (match[1] or match[3])):
            raise not_whole
        for currency in filter(None, (match[1], match[3])):
            self._currency = self._currency or currency
            if currency != self._currency:
                raise RowError(f"{quote_cell(text)} is not in {self._currency}, as the amounts above are")
        digits = match[2]
        try:
            value = Numbers().value(digits)
        except RowError:  # 1,200 is a thousand and more only if the file's other numbers have a decimal point
            if not self._mark or self._mark in digits:
                plain = re.sub("[.,]", "", digits)
                raise _AmbiguousError(
                    f"{quote_cell(text)} may be {plain} or {plain[:-3]} and a fraction; "
                    "save the numbers without a thousands separator, or with two decimals"
                ) from None
            value = Numbers(self._mark).value(digits)
        if value is None or value != int(value):
            raise not_whole
        return int(value)


def _match_number(text: str) -> re.Match[str] | None:
    return _NUMBER.fullmatch(text) if len(text) < CHARS_MAX else None


def _decimal_mark(digits: str) -> str:
    """The decimal mark that this number proves its file to have, if any."""
    numbers = Numbers()
    try:
        if numbers.value(digits) is None:
            return ""
    except RowError:
        return ""
    # Without a decimal mark of its own, a number like 1,200,000 rules one of the two out.
    return numbers.mark or ("." if "," in digits else "," if "." in digits else "")
