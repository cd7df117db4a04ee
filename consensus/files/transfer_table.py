"""Reads a table of transfers that are to be paid, from CSV or a workbook.

It knows the headers and the notations of numbers that a replay knows. Unlike a replay, it never scales,
renumbers, skips or reorders: every row below the header is one transfer, or the whole file is refused.
A typed list may also have three values on each line, with spaces between them, and comments at its top.
"""

import io
import itertools
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Final, NamedTuple

from consensus.files import NoTextError, apart, legends, tables, workbooks
from consensus.files.headers import CURRENCY, RARER_HEADINGS, USUAL_HEADINGS, normalise
from consensus.files.number_formats import shows_the_number, unit_of
from consensus.files.numbers import Numbers, currency_of, whole_number
from consensus.files.rows import RowError, joined, listed, quote_cell
from consensus.files.sheet_view import PLAIN, View
from consensus.files.tables import HEADER_LINES, Rank, find_header
from consensus.files.text import NOT_UTF8, is_guess, read_text
from consensus.files.totals import row_of_totals
from consensus.files.typed_lists import COMMENT, IN_BRACKETS, first_in_brackets, letter_account
from consensus.files.workbooks import Row
from consensus.wording import printable

WORKBOOK_TYPE: Final = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
MEDIA_TYPES: Final = ("text/csv", WORKBOOK_TYPE)
TEXT_BYTES_MAX: Final = 16 << 20
_SHARED_CELLS_MAX: Final = 1 << 14

_OWN_NAMES: Final = {"from": ("sender", "from"), "to": ("receiver", "to"), "amount": ("amount",)}
"""For each field of a transfer, the column headings that this project itself uses.

A column with such a heading is preferred to one with another usual heading for the field, such as "payer".
"""
_FIELDS: Final = tuple(names[0] for names in _OWN_NAMES.values())
_NUMBER: Final = re.compile(rf"({CURRENCY})?\s*(-?\d(?:[\d.,\s'’]*\d)?)\s*({CURRENCY})?")
"""Matches a number with an optional currency before or after it, such as ``$1,200.50`` or ``12 EUR``.

The groups are the currency before, the number, and the currency after.
"""
_PIECE_OF_NUMBER: Final = re.compile(r"\d+(\.\d+)?")


class TableError(ValueError):
    """The error for a file of transfers that is refused.

    If no ``line`` is at fault, the message is a phrase such as "is a PDF", before which the caller puts the
    file's name. ``is_of_transfers`` says that the file's header or first row shows that it was meant as a
    table of transfers. ``place`` is the index of the faulty cell in its row, if one is at fault.
    """

    def __init__(self, cause: str, line: int | None = None, place: int | None = None) -> None:
        super().__init__(cause if line is None else f"line {line}: {cause}")
        self.cause, self.line, self.place = cause, line, place
        self.is_of_transfers = False


@dataclass(frozen=True)
class TransferTable:
    """The transfers of a file, in its order. Whether the bank allows their values has not been checked.

    Attributes:
        lines: the line on which each transfer begins, or its row in a workbook.
        header: the titles of the columns; empty if the file has none.
        rows: the cells of each transfer as they are written, one for each column.
        places: the indexes of the columns of sender, receiver and amount.
        titles: the rows above the header, or the comments above a table without one.
        header_line: the line number of the header; 0 if there is none.
        currencies: the currency of each amount, from its text or its format; "" if it shows none.
        looks: for each row, a note if the workbook hides any of it or strikes it out; else "".
        faults: by the index of its row, the error for an empty account or an unreadable amount, which is 0.
    """

    senders: list[int]
    receivers: list[int]
    amounts: list[int]
    lines: list[int]
    header: list[str]
    rows: list[list[str]]
    places: tuple[int, int, int]
    separator: str
    remarks: list[str]
    titles: list[Row]
    header_line: int
    currencies: list[str]
    looks: list[str]
    faults: dict[int, tuple[str, int, int]]

    def check(self, indexes: Iterable[int]) -> None:
        for index in filter(self.faults.__contains__, indexes):
            raise TableError(*self.faults[index])


def read(data: bytes, rows_max: int, *, allows_letters: bool = False, is_whole: bool = True) -> TransferTable:
    """Parse ``data``, the content of a CSV file or a workbook, as a table of transfers.

    A header must name the columns of sender, receiver and amount, and other columns are ignored. A file
    without a header must have just these three. ``allows_letters`` lets accounts be letters, as in test sets.

    Pass ``is_whole=False`` if only some rows will be paid. Empty accounts, unreadable amounts and mixed
    currencies are then recorded in the result, and do not refuse the file.

    Raises:
        TableError: the file cannot be read, is ambiguous, or does not have 1 to ``rows_max`` transfers.
    """
    others: list[str] = []
    view, separator, encoding = None, "", "utf-8"
    try:
        if not workbooks.is_workbook(file := io.BytesIO(data)):
            text, encoding = read_text(file, TEXT_BYTES_MAX)
            all_rows, separator = _text_rows(text)
        elif apart.is_due(file):
            return apart.call(partial(read, data, rows_max, allows_letters=allows_letters, is_whole=is_whole))
        else:
            name, all_rows, others, view = workbooks.open_table(file)
        rows = list(itertools.islice(filter(_filled_count, all_rows), HEADER_LINES + rows_max + 1))
    except tables.QuoteError as error:
        raise TableError("a quote is not closed at the end of its cell", error.line) from error
    except NoTextError as error:
        raise TableError(str(error)) from error
    try:
        for row in rows[:HEADER_LINES]:
            if row.cells[0].lstrip().startswith(("```", "~~~")):
                raise TableError("is a Markdown fence; keep only the table inside it", row.number)
        rows = _split_at_spaces(rows, separator)
        table = _table_of(rows, separator, encoding, view, rows_max, allows_letters)
        if others:
            table.remarks.append(f"Only the sheet {name!r} is read, not {joined([*map(repr, others)])}.")
        if is_whole:
            table.check(table.faults)
            if len(found := [*dict.fromkeys(filter(None, table.currencies))]) > 1:
                cause = f"amount: is in {found[1]}, and those above are in {found[0]}"
                raise TableError(cause, table.lines[table.currencies.index(found[1])], table.places[2])
        return table
    except TableError as error:
        error.is_of_transfers = _begins_like_transfers(rows)
        raise


def _table_of(
    rows: list[Row], separator: str, encoding: str, view: View | None, rows_max: int, allows_letters: bool
) -> TransferTable:
    titles, header_row, body, places = _find_layout(rows)
    header = header_row.cells if header_row else []
    if not 1 <= len(body) <= rows_max:
        raise TableError(f"must have 1 to {rows_max:,} transfers, but has {'more' if body else 'none'}")
    if 0 in places:
        _refuse_brackets(body[:HEADER_LINES])
    width = max(_filled_width(header), max(places) + 1)
    _check_shape(body, header, places, width, separator)
    (senders, receivers, amounts), faults = _parse_columns(body, places, allows_letters, encoding)
    total = row_of_totals([row.cells for row in body], (senders, receivers, amounts), places)
    if total is not None:
        cause = "is a row of totals: it sums the other rows, and looks unlike them"
        raise TableError(f"{cause}; delete it, or pay it separately if it is a transfer", body[total].number)
    if view and header_row:
        _refuse_hidden_rival(header_row, places, view)
    # What was typed to the right of the last title, however far, becomes one column without a title.
    notes = [" ".join(filter(str.strip, row.cells[width:])) for row in body]
    cells = [row.cells[:width] + [""] * (width - len(row.cells)) for row in body]
    titles_at, above = [row.number for row in titles], "header" if header else "list"
    return TransferTable(
        senders,
        receivers,
        amounts,
        lines=[row.number for row in body],
        header=header[:width] + [""] * any(notes),
        rows=[[*row, note] for row, note in zip(cells, notes, strict=True)] if any(notes) else cells,
        places=places,
        separator=separator or ",",
        remarks=[title_remark(titles_at, " ".join(titles[0].cells), above)] if titles else [],
        titles=titles,
        header_line=header_row.number if header_row else 0,
        currencies=[_currency_of(row, places[2]) for row in body],
        looks=[*_looks_of(header_row, body, places, view)] if view else [""] * len(body),
        faults=faults,
    )


# --- rows ----------------------------------------------------------------------------------------


def _text_rows(text: str) -> tuple[Iterator[Row], str]:
    separator, rows = tables.split_table(text, partial(rank_of_header, text))
    # A small packed file can repeat a cell millions of times, and each copy would take 50 bytes.
    shared = lru_cache(maxsize=_SHARED_CELLS_MAX)(str)
    return (Row(line, list(map(shared, cells)), is_hidden=False) for cells, line in rows), separator


def rank_of_header(text: str, separator: str) -> Rank:
    """Score a candidate ``separator``: ``(1,)`` if it yields a header right above a transfer, else ``()``."""
    lines = text[: tables.SAMPLE_CHARACTERS].split("\n")
    rows = (cells for cells, _ in tables.read_rows(lines, separator) if any(map(str.strip, cells)))
    pairs = itertools.pairwise(rows)
    return find_header(pairs, lambda two: (1,) if is_header(two[0]) and _may_be_transfer(two[1]) else ())[0]


def _split_at_spaces(rows: list[Row], separator: str) -> list[Row]:
    """If the rows are typed with spaces, like ``1 2 5``, split each into its three cells.

    A row with another number of values is refused, since ``1 200`` might be one number or two.
    """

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
    """Refuse rows that were not split as their author meant.

    Stray quotes may have joined several rows into one cell, or a value like 1,200 without quotes may have
    shifted the cells after it.
    """
    after_amount = places[2] + 1
    for line, cells, *_ in body:
        if separator and "\n" in (text := separator.join(cells)):
            parts = [each.split(separator) for each in text.split("\n")]
            if sum(len(each) >= width and sum(map(_is_number, each)) >= len(_FIELDS) for each in parts) > 1:
                cause = f"two quotes make one cell of the transfers down to line {line + len(parts) - 1}"
                raise TableError(f"{cause}; delete those quotes", line)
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
    """A table divided into its title rows, its header, and its rows of data.

    ``places`` has the indexes of the columns of sender, receiver and amount.
    """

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
    """Whether a row may be a transfer, even one in which one of the three numbers is mistyped.

    Such a row is never left out as a title.
    """
    filled = [cell for cell in map(str.strip, cells) if cell]
    is_number = list(map(_is_number, filled))
    if len(filled) == len(_FIELDS) and all(map(letter_account, filled[:2])) and is_number[2]:
        return True
    return sum(is_number) >= (2 if any(is_number[:1]) else 3) and not is_header(cells)


def _is_mistyped_transfer(row: Row) -> bool:
    """Whether a file's first row is a transfer with a typing error, and not a header.

    It is if it has three cells, of which at least one is a number, and none is a known column name.
    """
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


def title_remark(lines: list[int], first_title: str, above: str) -> str:
    return f"Left out above the {above}: {listed('line', lines)} ({printable(first_title[:1_000]):.60})."


# --- what a sheet shows --------------------------------------------------------------------------


def _refuse_hidden_rival(header: Row, places: tuple[int, int, int], view: View) -> None:
    """Refuse a sheet if a field would be read from a hidden column, while a visible one fits it too."""
    shown = ["" if view.hides_column(place) else title for place, title in enumerate(header.cells)]
    for field, place in zip(_OWN_NAMES, places, strict=True):
        if view.hides_column(place) and (rivals := _columns_for(field, shown)):
            hidden, visible = quote_cell(header.cells[place]), quote_cell(shown[rivals[0]])
            cause = f"the sheet hides the column {hidden}, and shows {visible}; delete or rename one of them"
            raise TableError(cause, header.number)


def _check_format(row: Row, place: int) -> None:
    if not shows_the_number(section := row.looks.get(place, PLAIN).format):
        cause = f"{_column_name(place)}{row.number} holds {quote_cell(row.cells[place])}"
        raise RowError(f"{cause}, which the format {section!r:.40} does not show; format it as a number")


def _looks_of(header: Row | None, body: list[Row], places: tuple[int, int, int], view: View) -> Iterator[str]:
    of_all = [f"column {_column_name(place)}" for place in sorted(places) if view.hides_column(place)]
    of_all += [f"row {header.number}"] if header and header.is_hidden else []
    covered = {place: view.covered_among([row.number for row in body], place) for place in places}
    for index, row in enumerate(body):
        unseen = [at for at in places if row.looks.get(at, PLAIN).is_invisible or index in covered[at]]
        if hidden := of_all + [f"row {row.number}"] * row.is_hidden:
            yield f"the sheet hides {joined(hidden)}"
        elif unseen:
            yield f"a font, a merged cell or a format may hide cell {_column_name(unseen[0])}{row.number}"
        else:
            is_struck_out = any(look.is_struck_out for look in row.looks.values())
            yield f"the sheet strikes out row {row.number}" if is_struck_out else ""


def _currency_of(row: Row, place: int) -> str:
    text = "".join(row.cells[place : place + 1])
    return ("" if text.isdecimal() else currency_of(text)) or unit_of(row.looks.get(place, PLAIN).format)


def _column_name(place: int) -> str:
    from openpyxl.utils import get_column_letter

    return get_column_letter(place + 1)


# --- numbers -------------------------------------------------------------------------------------


def _parse_columns(
    body: list[Row], places: tuple[int, int, int], allows_letters: bool, encoding: str
) -> tuple[tuple[list[int], ...], dict[int, tuple[str, int, int]]]:
    """Parse the senders, receivers and amounts. Also returns :attr:`TransferTable.faults`."""
    texts = [
        [cells[place].strip() if place < len(cells) else "" for place in places] for _, cells, *_ in body
    ]
    if allows_letters and letter_account(next((row[0] for row in texts if row[0]), "")):
        _replace_letters(body, texts, places)
    mark = _mark_among(text for row in texts for text in row)
    columns: tuple[list[int], ...] = ([], [], [])
    faults: dict[int, tuple[str, int, int]] = {}
    for index, (row, row_texts) in enumerate(zip(body, texts, strict=True)):
        for column, field, text, place in zip(columns, _FIELDS, row_texts, places, strict=True):
            try:
                is_plain = text.isdecimal() and len(text) < 20
                number = int(text) if is_plain else _parse(text, mark, is_money=field == "amount")
                if row.looks:
                    _check_format(row, place)
            except RowError as error:
                number, cause = 0, f"{error}{NOT_UTF8 if is_guess(encoding) and not text.isascii() else ''}"
                if index and row is body[-1] and not any(map(str.isdecimal, row_texts[:2])):
                    cause += "; delete this row if it is a total or a note"
                if field != "amount" and any(map(str.isalnum, text)):
                    raise TableError(f"{field}: {cause}", row.number, place) from None
                faults.setdefault(index, (f"{field}: {cause}", row.number, place))
            column.append(number)
    return columns, faults


def _replace_letters(body: list[Row], texts: list[list[str]], places: tuple[int, int, int]) -> None:
    for row, row_texts in zip(body, texts, strict=True):
        for place, field in enumerate(_FIELDS[:2]):
            if not row_texts[place]:
                continue
            if (account := letter_account(row_texts[place])) is None:
                cause = f"accounts are the letters A to J here, not {quote_cell(row_texts[place])}"
                raise TableError(f"{field}: {cause}", row.number, places[place])
            row_texts[place] = str(account)


def make_numbers_readable(rows: list[list[str]], places: tuple[int, int, int]) -> None:
    """Rewrite the numbers in ``rows``, a part of a file, so that they can be read without its other rows.

    1,200 becomes 1200 if only the other rows showed that the comma is no decimal mark.
    """
    mark = _mark_among(cells[place].strip() for cells in rows for place in places)
    for cells, place in itertools.product(rows, places):
        try:
            _parse(cells[place].strip(), mark, is_money=True)
        except RowError:
            cells[place] = re.sub("[.,]", "", cells[place])


def _mark_among(texts: Iterable[str]) -> str:
    """Deduce from the numbers in ``texts`` whether the decimal mark is "." or ","; "" if that is unclear."""
    marks = set()
    for match in filter(None, map(_NUMBER.fullmatch, {text for text in texts if not text.isdecimal()})):
        with suppress(RowError):  # 1,200 proves nothing
            if (numbers := Numbers()).value(digits := match[2]) is not None:
                # Without a decimal mark of its own, a number like 1,200,000 rules one of the two out.
                marks.add(numbers.mark or ("." if "," in digits else "," if "." in digits else ""))
    return max(marks) if len(marks - {""}) == 1 else ""


def _parse(text: str, mark: str, *, is_money: bool) -> int:
    if (number := whole_number(text)) is not None:
        return number
    not_whole = RowError(f"must be a whole number, not {quote_cell(text)}")
    match = _NUMBER.fullmatch(text)
    if match is None or len({match[1], match[3]} - {None}) > is_money:  # only money has a currency, and one
        raise not_whole
    digits = match[2]
    try:
        value = Numbers().value(digits)
    except RowError:  # 1,200 is a thousand and more only if the file's other numbers have a decimal point
        if not mark or mark in digits:
            plain = re.sub("[.,]", "", digits)
            raise RowError(
                f"{quote_cell(text)} may be {plain} or {plain[:-3]} and a fraction; "
                "save the numbers without a thousands separator, or with two decimals"
            ) from None
        value = Numbers(mark).value(digits)
    if value is None or value != int(value):
        raise not_whole
    return int(value)
