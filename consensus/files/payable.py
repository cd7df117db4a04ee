"""Decides which rows of a table may be paid. The page, REST and the shell's ``load`` all ask here.

Rows that the download of a bulk marks as committed or unknown are never paid. Where the other columns cast
doubt on the rest, nothing is paid until the user has made a :class:`Choice`.
"""

from collections import Counter, defaultdict
from typing import Final, NamedTuple

from consensus.files import further_columns, marks
from consensus.files.rows import listed, quote_cell
from consensus.files.transfer_table import TableError, TransferTable
from consensus.files.where import Where

VALUES_OFFERED: Final = 8
VALUES_JOINED_MAX: Final = 100
_FILE: Final = "the file"
_COPIES: Final = "Keep the copies"


class Choice(NamedTuple):
    """A row must have one of the values that ``where`` gives for a column, in each column that it names."""

    where: tuple[str, ...] = ()
    allows_copies: bool = False


class Offer(NamedTuple):
    """An answer to a question. It leaves ``size`` rows, and ``is_risky`` if those are the doubtful ones."""

    label: str
    size: int
    is_risky: bool
    choice: Choice


class Question(NamedTuple):
    """Why a table is not paid as it is. ``line`` is the first that raises the doubt."""

    cause: str
    line: int
    offers: list[Offer]

    def refusal(self, where_option: str, copies_option: str) -> TableError:
        """For a caller that cannot ask. It says how its options are spelled; the first has a ``{}``."""
        label, _, is_risky, choice = self.offers[0]
        if label == _COPIES:
            advice = f"delete the copies, or confirm them with {copies_option}"
        else:
            example = ["COLUMN=VALUE"] if is_risky else choice.where[-VALUES_OFFERED:]
            options = " ".join(where_option.format(quote_cell(each)) for each in example)
            advice = f"choose the rows to pay, as with {options}"
        return TableError(f"{self.cause}; {advice}", self.line)


class Decision(NamedTuple):
    """The indexes of the rows to pay, unless there is a ``question``. ``paid_before`` are left out."""

    rows: list[int]
    paid_before: list[int]
    remarks: list[str]
    question: Question | None


def decide(table: TransferTable, choice: Choice, *, has_preview: bool = False) -> Decision:
    """Only a preview can name what a sheet hides. Without one, that is refused.

    Raises:
        TableError: no choice would help, or this one leaves no row.
    """
    if not has_preview:
        _refuse_hidden_rows(table)
    columns = {
        place: [cells[place].strip() for cells in table.rows]
        for place in range(len(table.header))
        if place not in table.places
    }
    paid_before = _paid_before(table, columns)
    names = table.header or [str(place + 1) for place in range(len(table.rows[0]))]
    wanted = _conditions(table, names, choice)
    chosen = [
        index
        for index, cells in enumerate(table.rows)
        if all(any(each.matches(cells[place]) for each in either) for place, either in wanted.items())
    ]
    if not chosen:
        raise TableError("where: no row has all of these values")
    rows = [index for index in chosen if index not in paid_before]
    if not rows:
        cause = f"marks {'all chosen rows' if wanted else 'all its rows'} as committed or unknown"
        raise TableError(f"the file {cause}, so nothing is left to pay", table.lines[chosen[0]])

    remarks = [remark.text for remark in table.remarks]
    if paid_before:
        remarks.append(f"Left out: {len(paid_before):,} that the file marks as committed or unknown.")
    if unchosen_count := len(table.rows) - len(paid_before) - len(rows):
        conditions = (
            f"{quote_cell(names[place].strip())} is {' or '.join(_shown(each.value) for each in either)}"
            for place, either in wanted.items()
        )
        remarks.append(f"Left out: {unchosen_count:,}. A row is paid only if {', and '.join(conditions)}.")
    for place in sorted(columns.keys() - wanted.keys()):
        title, counts = table.header[place].strip(), Counter(columns[place][index] for index in rows)
        if question := _question_on_column(table, place, rows, counts, choice):
            return Decision(rows, sorted(paid_before), remarks, question)
        if not marks.is_only_own(title, counts):
            remarks += filter(None, [further_columns.values_remark(title, counts, "paid")])
    question = None if choice.allows_copies else _question_on_copies(table, columns, rows, choice)
    return Decision(rows, sorted(paid_before), remarks, question)


def _shown(value: str) -> str:
    return quote_cell(value) if value else "empty"


def _refuse_hidden_rows(table: TransferTable) -> None:
    for kind, lines, text in table.remarks:
        if kind == "hidden":
            cause = text.partition(". ")[0].removeprefix("The ")
            raise TableError(f"the {cause}; show what is to be paid, and delete the rest", lines[0])


def _paid_before(table: TransferTable, columns: dict[int, list[str]]) -> set[int]:
    own = (cells for place, cells in columns.items() if marks.is_own(table.header[place], set(cells)))
    return {index for cells in own for index, cell in enumerate(cells) if cell.lower() in marks.MAY_BE_PAID}


def _conditions(table: TransferTable, names: list[str], choice: Choice) -> dict[int, list[Where]]:
    """By column. A value that no row has is refused, since it is probably misspelled."""
    wanted = defaultdict(list)
    for text in choice.where:
        try:
            where = Where.of(text, names, _FILE)
        except ValueError as error:
            raise TableError(str(error)) from error
        if not any(where.matches(cells[where.column]) for cells in table.rows):
            raise TableError(where.no_row(names, _FILE))
        wanted[where.column].append(where)
    return wanted


def _question_on_column(
    table: TransferTable, place: int, rows: list[int], counts: Counter[str], choice: Choice
) -> Question | None:
    title = table.header[place].strip()

    def first_row_with(values: set[str]) -> tuple[int, str]:
        cells = ((table.lines[index], table.rows[index][place].strip()) for index in rows)
        return next((line, cell) for line, cell in cells if cell in values)

    def offer(label: str, values: list[str], *, is_risky: bool) -> Offer:
        where = tuple(Where(place, value).text(table.header) for value in values)
        folded = {value.casefold() for value in values}
        size = sum(count for value, count in counts.items() if value.casefold() in folded)
        return Offer(label, size, is_risky, choice._replace(where=choice.where + where))

    values = list({value.casefold(): value for value, _ in counts.most_common()}.values())
    marked: set[str] = set()
    if further_columns.has_currencies(title, counts) and len(currencies := [*filter(None, values)]) > 1:
        first = first_row_with(set(counts) - {""})[1].casefold()
        line, other = first_row_with({value for value in counts if value.casefold() not in ("", first)})
        cause = f"has {len(currencies):,} currencies, here {quote_cell(other)}, and amounts are not converted"
    elif marked := marks.marks_among(title, counts):
        line, mark = first_row_with(marked)
        total = sum(counts[value] for value in marked)
        says = f"says {quote_cell(mark)}" if mark else "is empty"
        cause = f"{says}; it marks {total:,} of {len(rows):,} rows as not to be paid"
    else:
        return None
    unmarked = [value for value in values if value not in marked]
    offers = [
        offer(f"Only {quote_cell(value) if value else 'the empty ones'}", [value], is_risky=value in marked)
        for value in sorted(values, key=marked.__contains__)[:VALUES_OFFERED]
    ]
    if marked and 1 < len(unmarked) <= VALUES_JOINED_MAX:
        offers.insert(0, offer("Only the unmarked ones", unmarked, is_risky=False))
    return Question(f"the column {quote_cell(title)} {cause}", line, offers)


def _question_on_copies(
    table: TransferTable, columns: dict[int, list[str]], rows: list[int], choice: Choice
) -> Question | None:
    references = [place for place in columns if further_columns.is_reference(table.header[place])]
    originals: dict[tuple[str, ...], int] = {}
    copies = [
        (table.lines[index], table.lines[original], filled[0])
        for index in rows
        if (filled := [place for place in references if columns[place][index]])
        and (original := originals.setdefault(tuple(map(str.strip, table.rows[index])), index)) != index
    ]
    if not copies:
        return None
    line, original_line, place = copies[0]
    title = quote_cell(table.header[place].strip())
    cause = f"the row is an exact copy of line {original_line}, also in the column {title}"
    if copies[1:]:
        cause += f" (more copies: {listed('line', [line for line, *_ in copies[1:]])})"
    return Question(cause, line, [Offer(_COPIES, len(rows), True, choice._replace(allows_copies=True))])
