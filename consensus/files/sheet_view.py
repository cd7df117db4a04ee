"""Finds out how a spreadsheet displays its cells: their number formats, and which of them are hidden."""

from bisect import bisect_left
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from consensus.files.number_formats import GENERAL, section_for, shows_the_number

HEIGHT_MIN: Final = 3.0
"""A row height or font size below this many points is unreadable, so the cell counts as hidden."""
WIDTH_MIN: Final = 1.0
"""A column that is narrower than this many digits is unreadable, so it counts as hidden."""
_WHITE: Final = "FFFFFF"
_BLACK: Final = "000000"


class Look(NamedTuple):
    """How one cell is displayed: the section of its number format that applies, and what its font does.

    The font may strike the value out, or make it invisible.
    """

    format: str = GENERAL
    is_invisible: bool = False
    is_struck_out: bool = False


PLAIN: Final = Look()


class Area(NamedTuple):
    """A rectangle of cells. ``rows`` count from 1, as in the sheet, and ``places`` are columns, from 0."""

    rows: range
    places: range


class View:
    """Collects how one sheet of a workbook is displayed: its cell styles, hidden columns and links.

    Attributes:
        covered: the cells that lie under a merged cell, or that a conditional format may disguise. They are
            known only once the sheet has been read to its end.
    """

    def __init__(self, sheet: Any = None) -> None:
        self.covered: list[Area] = []
        self._hyperlinks: list[Any] = []
        self._columns: list[tuple[range, bool]] = []
        self._are_other_columns_hidden = False
        self._sheet = sheet
        self._styles: dict[int, Look] = {}

    def hides_column(self, place: int) -> bool:
        stated = [is_hidden for places, is_hidden in self._columns if place in places]
        return any(stated) if stated else self._are_other_columns_hidden

    def covered_among(self, numbers: list[int], place: int) -> set[int]:
        """Find the rows whose cell in the column with the index ``place`` may not show its value.

        Such a cell lies under a merged cell, or a conditional format may disguise it. ``numbers`` are the row
        numbers to check, in ascending order. Returns indexes into that list.
        """
        indexes: set[int] = set()
        done = 0  # areas may overlap, and no row is visited twice
        for first, stop in sorted((rows.start, rows.stop) for rows, at in self.covered if place in at):
            start, done = max(done, bisect_left(numbers, first)), max(done, bisect_left(numbers, stop))
            indexes.update(range(start, done))
        return indexes

    def look(self, style_id: int, value: object) -> Look:
        if style_id not in self._styles:
            self._styles[style_id] = _style(self._sheet, style_id)
        look = self._styles[style_id]
        return look if look.format == GENERAL else look._replace(format=section_for(look.format, value))

    def links(self) -> dict[tuple[int, int], str]:
        """The target of each hyperlink in the sheet, by the row and the column of the link's first cell."""
        from openpyxl.packaging.relationship import get_dependents, get_rels_path
        from openpyxl.worksheet.cell_range import CellRange

        archive = self._sheet.parent._archive
        path = get_rels_path(self._sheet._worksheet_path)  # type: ignore[no-untyped-call]
        relations = get_dependents(archive, path) if path in archive.namelist() else ()
        addresses = {each.Id: each.Target for each in relations}
        links = {}
        for link in self._hyperlinks:
            rows, places = _area(CellRange(link.ref))
            links[rows.start, places.start] = "#".join(filter(None, (addresses.get(link.id), link.location)))
        return links

    def finish(self, parser: Any) -> None:
        """Record the sheet's hidden columns, merged cells, conditional formats and links.

        ``parser`` is openpyxl's parser, which knows them only once it has read the whole sheet.
        """
        default_width = getattr(getattr(parser, "sheet_format", None), "defaultColWidth", None)
        self._are_other_columns_hidden = default_width is not None and default_width < WIDTH_MIN
        self._columns = [
            (
                range(int(each["min"]) - 1, int(each.get("max", each["min"]))),
                _is_hidden(each, "width", WIDTH_MIN),
            )
            for each in parser.column_dimensions.values()
        ]
        for merged in parser.merged_cells.mergeCell if parser.merged_cells else ():
            rows, places = _area(merged)
            self.covered += [Area(rows, places[1:]), Area(rows[1:], places[:1])]
        self.covered += self._disguised_areas(parser)
        self._hyperlinks = parser.hyperlinks.hyperlink

    def _disguised_areas(self, parser: Any) -> Iterator[Area]:
        styles = self._sheet.parent._differential_styles.styles
        for formatting in parser.formatting:
            ids = [rule.dxfId for rule in formatting.rules if rule.dxfId in range(len(styles))]
            codes = [styles[each].numFmt.formatCode for each in ids if styles[each].numFmt]
            if not all(shows_the_number(section_for(code, 1)) for code in codes):
                yield from map(_area, formatting.sqref.ranges)


def is_row_hidden(attributes: Mapping[str, str], parser: Any) -> bool:
    if attributes.get("customHeight") in ("1", "true") and "ht" not in attributes:
        return True  # this is how openpyxl writes a height of 0
    default_height = getattr(getattr(parser, "sheet_format", None), "defaultRowHeight", None)
    if default_height is not None and parser.sheet_format.customHeight:
        attributes = {"ht": str(default_height), **attributes}
    return _is_hidden(attributes, "ht", HEIGHT_MIN)


def _is_hidden(attributes: Mapping[str, str], size: str, size_min: float) -> bool:
    return attributes.get("hidden") in ("1", "true") or float(attributes.get(size) or size_min) < size_min


def _area(cells: Any) -> Area:
    return Area(range(cells.min_row, cells.max_row + 1), range(cells.min_col - 1, cells.max_col))


def _style(sheet: Any, style_id: int) -> Look:
    from openpyxl.cell.read_only import ReadOnlyCell

    cell: Any = ReadOnlyCell(sheet, 0, 0, None, style_id=style_id or 0)
    try:
        code, font, fill = cell.number_format, cell.font, cell.fill
    except IndexError:  # a style that the workbook lacks; spreadsheets show such a cell plainly
        return PLAIN
    ground = _WHITE if fill is None or not fill.fill_type else _colour(getattr(fill, "fgColor", None), "")
    ink = _WHITE if "[white]" in code.lower() else _colour(font.color, _BLACK)
    is_patterned = fill is not None and fill.fill_type not in (None, "solid")
    is_invisible = (ink == ground and not is_patterned) or (font.sz or HEIGHT_MIN) < HEIGHT_MIN
    return Look(code, is_invisible, bool(font.strike))


def _colour(colour: Any, default: str) -> str:
    """Convert an openpyxl colour to a string, so that two colours can be compared.

    The first two colours of a theme are assumed to be white and black.
    """
    from openpyxl.styles.colors import COLOR_INDEX

    if colour is None or colour.type == "auto":
        return default
    if colour.type == "theme":
        name = {0: _WHITE, 1: _BLACK}.get(colour.theme, f"theme {colour.theme}")
    elif colour.type == "indexed":
        name = COLOR_INDEX[colour.indexed][-6:] if colour.indexed < len(COLOR_INDEX) else default
    else:
        name = colour.rgb[-6:].upper()
    return f"{name} {colour.tint:.2f}" if colour.tint else name
