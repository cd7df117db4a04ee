"""Reads the table in an Excel workbook (.xlsx), row by row or as CSV."""

import csv
import io
import re
import warnings
import zipfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime, time, timedelta
from functools import partial
from itertools import count, islice, repeat
from typing import IO, Any, Final, NamedTuple

from consensus.files import NoTextError, apart, empty_cells
from consensus.files.sheet_view import PLAIN, Look, View, is_row_hidden

ZIP: Final = b"PK\x03\x04"
"""The first bytes of a ZIP archive. A workbook is one, too."""
UNPACKED_BYTES_MAX: Final = 64 << 20
"""The limit for the XML inside a workbook, and for the text of its cells."""
CELLS_MAX: Final = 5_000_000
"""The limit for rows times columns, and for the stored cells and rows, even if they are empty."""
TAGS_MAX: Final = 500_000
"""The most XML elements that openpyxl may have to hold in memory at once.

The limit applies to each row, to each shared string, and to the XML outside of them.
"""
_PARSED_PART: Final = re.compile(r"worksheets/|sharedStrings|styles|workbook|Content_Types")
_ROW_OR_STRING: Final = re.compile(rb"<(?:\w{1,20}:)?(?:row|si)[ >/]")
_BLOCK_BYTES: Final = 1 << 16
_TITLE_ROWS_MAX: Final = 100
_TABLE_COLUMNS_MIN: Final = 3
_DIGITS: Final = 15
"""Excel shows this many digits of a number, and replaces the others with zeros."""
_WORKBOOK: Final = "xl/workbook.xml"
_UNCOMPUTED: Final = re.compile(rb"""\b(fullCalcOnLoad=["'](1|true)|calcOnSave=["'](0|false))""")
"""Matches the settings with which a workbook says that its formulas have not been computed.

Programs that cannot compute formulas write such a setting, and store 0 as each formula's value.
"""
_STRICT_NAMESPACES: Final = {
    b"purl.oclc.org/ooxml/spreadsheetml/": b"schemas.openxmlformats.org/spreadsheetml/2006/",
    b"purl.oclc.org/ooxml/officeDocument/": b"schemas.openxmlformats.org/officeDocument/2006/",
}
_ESCAPED_SPACE: Final = re.compile(r"_x000([9AD])_", re.IGNORECASE)
"""A tab, line feed or carriage return, as a workbook may store it."""


class Row(NamedTuple):
    number: int
    cells: list[str]
    """The text of each cell, up to the last cell that has a value."""
    is_hidden: bool
    looks: Mapping[int, Look] = {}
    """How the cells are displayed, by their index in ``cells``. Cells that look ``PLAIN`` are left out."""


class Sheet(NamedTuple):
    name: str
    rows: Iterator[Row]
    """The rows that have a value. They are read from the file one by one."""
    others: list[str]
    """The names of the other sheets that are not empty."""
    view: View


def is_workbook(file: IO[bytes]) -> bool:
    try:
        if file.read(len(ZIP)) != ZIP:
            return False
        with zipfile.ZipFile(file) as archive:
            return _WORKBOOK in archive.namelist()
    except zipfile.BadZipFile, NotImplementedError, ValueError:
        return False
    finally:
        file.seek(0)


def as_csv(file: IO[bytes]) -> str:
    """Convert the table in a workbook to CSV, with a line for each row up to the last that has a value.

    Raises:
        NoTextError: the workbook cannot be read, for one of the reasons that :func:`open_table` lists.
    """
    if apart.is_due(file):
        return apart.call(partial(as_csv, io.BytesIO(file.read())))
    return _csv_of(list(open_table(file).rows))


def _csv_of(rows: list[Row]) -> str:
    width = max((len(row.cells) for row in rows), default=1)
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    previous = 0
    for number, cells, *_ in rows:
        writer.writerows(repeat([""] * width, number - previous - 1))
        writer.writerow(cells + [""] * (width - len(cells)))
        previous = number
    return text.getvalue()


def as_csv_with_links(file: IO[bytes]) -> str:
    """Convert a workbook of answers to an online form to CSV, keeping the links that people have entered.

    If a cell's hyperlink has a fragment (``#…``) and its text has none, the link's target is appended to the
    text. A formula without a value is kept as text, because some programs export an answer that begins with
    ``=`` as a formula.
    """
    if apart.is_due(file):
        return apart.call(partial(as_csv_with_links, io.BytesIO(file.read())))
    sheet = open_table(file, keeps_formulas=True)
    rows = list(sheet.rows)
    with _explaining_errors():
        links = sheet.view.links()
    if sum(map(len, links.values())) > UNPACKED_BYTES_MAX:
        raise _too_large(f"{UNPACKED_BYTES_MAX >> 20} MiB of text")
    for number, cells, *_ in rows:
        for place, text in enumerate(cells):
            # Excel stores a link's fragment apart, and cuts a long one, so a link in the text comes first.
            if "#" in (target := links.get((number, place), "")) and not re.search(r"#\w+=", text):
                cells[place] += f" {target}"
    return _csv_of(rows)


def open_table(file: IO[bytes], *, keeps_formulas: bool = False) -> Sheet:
    """The one visible sheet that holds a table. Sheets of notes, with one or two columns, are passed over.

    With ``keeps_formulas``, a formula that has no value, or that holds a link, is read as it was typed.

    Raises:
        NoTextError: the workbook is damaged or too large, has several tables, or lacks a formula's value.
            Reading the rows may raise it, too.
    """
    import openpyxl

    warnings.filterwarnings("ignore", module="openpyxl")  # about styles and extensions that it leaves out
    with _explaining_errors():
        with zipfile.ZipFile(file) as archive:
            _check_size(archive)
            settings = archive.read(_WORKBOOK)
            file = _copy_for_openpyxl(archive, is_strict=any(each in settings for each in _STRICT_NAMESPACES))
        book = openpyxl.load_workbook(file, read_only=True, keep_links=False)
        counter = count(1)
        widths = {sheet.title: _width(sheet, counter) for sheet in book.worksheets}
        visible = [sheet.title for sheet in book.worksheets if sheet.sheet_state == "visible"]
    if not visible:
        raise NoTextError("is a workbook without a visible sheet")
    titles = [title for title in visible if widths[title] >= _TABLE_COLUMNS_MIN]
    if len(titles) > 1:
        names = ", ".join(map(repr, titles[:5]))
        raise NoTextError(f"has tables in {len(titles)} sheets ({names}); hide or delete all but one")
    title = max(visible, key=widths.__getitem__)
    view = View(book[title])
    rows = _rows(
        book[title],
        view,
        is_uncomputed=_UNCOMPUTED.search(settings) is not None,
        keeps_formulas=keeps_formulas,
    )
    return Sheet(title, rows, [other for other, width in widths.items() if width and other != title], view)


def _check_size(archive: zipfile.ZipFile) -> None:
    if sum(member.file_size for member in archive.infolist()) > UNPACKED_BYTES_MAX:
        raise _too_large(f"{UNPACKED_BYTES_MAX >> 20} MiB when unpacked")
    for name in filter(_PARSED_PART.search, set(archive.namelist())):
        tags = 0
        with archive.open(name) as part:
            while block := part.read(_BLOCK_BYTES):
                tags = 0 if _ROW_OR_STRING.search(block) else tags + block.count(b"<") - block.count(b"</")
                if tags > TAGS_MAX:
                    raise _too_large(f"{TAGS_MAX:,} XML elements in one row, or outside its rows")


@contextmanager
def _explaining_errors() -> Iterator[None]:
    try:
        yield
    except NoTextError:
        raise
    except Exception as error:  # openpyxl passes on whatever its XML and ZIP libraries raise
        cause = " ".join(str(error.__cause__ or error).split())
        raise NoTextError(
            f"is a workbook that cannot be read ({cause:.120}); save the sheet as CSV"
        ) from error


def _copy_for_openpyxl(archive: zipfile.ZipFile, *, is_strict: bool) -> IO[bytes]:
    """Copy a workbook into a form that openpyxl can read quickly.

    The copy has no long runs of empty cells. The namespaces of Strict Open XML, which openpyxl cannot read,
    are replaced by the usual ones.
    """
    file, left_out = io.BytesIO(), 0
    with zipfile.ZipFile(file, "w") as copy:
        for name in dict.fromkeys(archive.namelist()):
            data = archive.read(name)
            for strict, usual in _STRICT_NAMESPACES.items() if is_strict else ():
                data = data.replace(strict, usual)
            if "worksheets/" in name:
                whole, data = data, empty_cells.shortened(data)
                left_out += empty_cells.count_stored(whole) - empty_cells.count_stored(data)
                if left_out > CELLS_MAX:
                    raise _too_large(f"{CELLS_MAX:,} cells")
            copy.writestr(name, data)
    return file


def _stored_rows(
    sheet: Any, view: View, counter: Iterator[int]
) -> Iterator[tuple[int, list[dict[str, Any]], bool]]:
    """Yield each row with a value or a formula, as (number, its filled cells, whether it is hidden).

    This uses openpyxl's private parser. Its public rows do not say whether they are hidden, give either a
    formula or its value, and are padded up to the last cell that has a colour.

    ``counter`` counts the cells and rows that are read, so that too large a sheet is refused. After the last
    row, ``view`` is told the sheet's hidden columns, merged cells and links.
    """
    from openpyxl.worksheet._reader import FORMULA_TAG, WorkSheetParser

    def count_one() -> None:
        if next(counter) > CELLS_MAX:
            raise _too_large(f"{CELLS_MAX:,} cells")

    class Parser(WorkSheetParser):
        def parse_row(self, row: Any) -> Any:
            self.row_counter += int(row.get(empty_cells.STANDS_FOR, 1)) - 1
            return super().parse_row(row)

        def parse_cell(self, element: Any) -> dict[str, Any]:
            count_one()
            self.col_counter += int(element.get(empty_cells.STANDS_FOR, 1)) - 1
            return {**super().parse_cell(element), "formula": element.findtext(FORMULA_TAG)}

    book = sheet.parent
    with sheet._get_source() as source:
        formats = book._date_formats, book._timedelta_formats
        parser = Parser(source, sheet._shared_strings, True, book.epoch, *formats)
        for number, cells in parser.parse():
            count_one()
            is_hidden = is_row_hidden(parser.row_dimensions.pop(str(number), {}), parser)
            if filled := [
                cell for cell in cells if cell["formula"] is not None or cell["value"] not in (None, "")
            ]:
                yield number, filled, is_hidden
        view.finish(parser)


def _width(sheet: Any, counter: Iterator[int]) -> int:
    rows = islice(_stored_rows(sheet, View(sheet), counter), _TITLE_ROWS_MAX)
    return max((len(cells) for _, cells, _ in rows), default=0)


def _rows(sheet: Any, view: View, *, is_uncomputed: bool, keeps_formulas: bool) -> Iterator[Row]:
    height = width = chars = 0
    with _explaining_errors():
        for number, cells, is_hidden in _stored_rows(sheet, view, count(1)):
            for cell in cells:
                if (formula := cell["formula"]) is None:
                    continue
                if not keeps_formulas:
                    _check_formula(cell, is_uncomputed=is_uncomputed)
                elif not cell["value"] or "#" in formula:  # as in HYPERLINK("…#…", "mine")
                    cell["value"] = f"={formula}"
            texts = {cell["column"]: text for cell in cells if (text := _cell_text(sheet, cell))}
            if not texts:
                continue
            if number <= height:  # a spreadsheet would show one row in place of the other
                raise NoTextError(
                    f"is a damaged workbook, with row {number} after row {height}; save it again"
                )
            height, width = number, max(width, *texts)
            chars += sum(map(len, texts.values()))
            if height * width > CELLS_MAX:
                raise _too_large(f"{CELLS_MAX:,} cells")
            if chars > UNPACKED_BYTES_MAX:  # many cells can share one long string
                raise _too_large(f"{UNPACKED_BYTES_MAX >> 20} MiB of text")
            looks = {
                cell["column"] - 1: look
                for cell in cells
                if (look := view.look(cell["style_id"], cell["value"])) != PLAIN
            }
            yield Row(
                number, [texts.get(column, "") for column in range(1, max(texts) + 1)], is_hidden, looks
            )


def _check_formula(cell: dict[str, Any], *, is_uncomputed: bool) -> None:
    has_no_value = cell["value"] is None and cell["data_type"] != "str"
    if has_no_value or (is_uncomputed and cell["value"] == 0 and cell["data_type"] == "n"):
        from openpyxl.utils import get_column_letter

        raise NoTextError(
            f"has a formula that was never computed in {get_column_letter(cell['column'])}{cell['row']}; "
            "open the workbook in a spreadsheet, recalculate it and save it"
        )


def _cell_text(sheet: Any, cell: dict[str, Any]) -> str:
    value = cell["value"]
    if value is None:
        return ""
    if isinstance(value, str):
        text = _ESCAPED_SPACE.sub(lambda match: chr(int(match[1], 16)), value)
        return text.replace("\r\n", "\n").replace("\r", "\n")
    if isinstance(value, datetime) and value.time() == time():
        from openpyxl.cell.read_only import ReadOnlyCell

        if "h" not in ReadOnlyCell(sheet, 0, 0, value, style_id=cell["style_id"]).number_format.lower():
            return value.date().isoformat()
    if isinstance(value, timedelta):
        value = value.total_seconds()
    return _number_text(value) if type(value) in (int, float) else str(value)


def _number_text(value: float) -> str:
    shown = f"{value:.{_DIGITS - 1}E}"
    if abs(value) < 10**_DIGITS:
        value = float(shown)  # 100 * 1.1 is stored as 110.00000000000001
    elif float(shown) == value:
        return shown  # which the readers refuse as an account
    if value == int(value):
        return str(int(value))
    # 1.234 could be taken for a thousand and more; 1.2340 cannot.
    return f"{value}0" if len(str(value).partition(".")[2]) == 3 else str(value)


def _too_large(limit: str) -> NoTextError:
    return NoTextError(f"is a workbook of more than {limit}, which is the limit; save the sheet as CSV")
