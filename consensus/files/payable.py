"""Decides which rows of a table of transfers may be paid, for the site and for the shell's ``load``.

A table that was downloaded from the site has a status column, and its rows marked committed or unknown are
never paid. If another column casts doubt on some rows, for example by saying "cancelled", nothing is paid
until the user has made a :class:`Choice`. Rows that are struck out or are duplicates are handled in the same
way, through an added column that names the cause.
"""

from collections import Counter, defaultdict
from typing import Final, NamedTuple

from consensus.files import marks
from consensus.files.further_columns import is_reference, may_be_the_amount, values_remark
from consensus.files.marks import PAY, STOP
from consensus.files.rows import LISTED_MAX, joined, quote_cell, shown
from consensus.files.transfer_table import TableError, TransferTable
from consensus.files.where import Where

_COPY: Final = "exact copy"
_LOOKS: Final = "hidden or struck out"


class Choice(NamedTuple):
    """The user's choice of which rows of a table to pay.

    ``where`` has conditions like ``Status=approved``. For each column that they name, a row must have one of
    the given values. With ``all_rows``, the remaining rows are paid without any further question.
    """

    where: tuple[str, ...] = ()
    allows_copies: bool = False
    all_rows: bool = False


class Offer(NamedTuple):
    """One answer that the user can give when asked which rows of a table to pay (:class:`Question`).

    It selects ``size`` rows. ``is_risky`` says that these include the rows that caused the question.
    """

    label: str
    size: int
    is_risky: bool
    choice: Choice


class Question(NamedTuple):
    """A question that the user must answer before a table is paid, because some rows may not be meant for it.

    ``line`` is the first such row, and ``title`` names the column that suggests it. ``offers`` are the
    possible answers. The last is to pay all rows, and each of the others selects a separate part of them.
    """

    cause: str
    line: int
    offers: list[Offer]
    title: str | None = None

    def answer(self, numbers: list[str]) -> Choice | None:
        """Turn the answers that the user has ticked into a choice of rows; None if none was ticked.

        ``numbers`` are indexes into ``offers``, as text.
        """
        choices = [offer.choice for number, offer in enumerate(self.offers) if str(number) in numbers]
        where = dict.fromkeys(text for choice in choices for text in choice.where)
        return choices[0]._replace(where=tuple(where)) if choices else None

    def refusal(self, where_option: str, copies_option: str, all_option: str) -> TableError:
        """The question as an error with advice, for a caller that cannot ask the user.

        The arguments spell the caller's options. ``where_option`` has a ``{}`` in place of its value.
        """
        parts, whole = self.offers[:-1], self.offers[-1].choice
        safe = (offer.choice for offer in parts if not offer.is_risky)
        added = [text for choice in safe for text in choice.where[len(whole.where) :]]
        advice = f"choose rows with {where_option.format('COLUMN=VALUE')}"
        if 0 < len(added) <= LISTED_MAX:
            options = " ".join(where_option.format(repr(text)) for text in added)
            rest = ", ".join(offer.label for offer in parts if offer.is_risky)
            advice = f"add {options} to pay only the others (left out: {rest})"
        advice += f", or pay all rows with {all_option if whole.all_rows else copies_option}"
        return TableError(f"{self.cause}; {advice}", self.line)


class Decision(NamedTuple):
    """Which rows of a table to pay, unless the user must first answer a ``question``.

    ``rows`` has the indexes of the rows to pay. ``paid_before`` has those of the rows that are left out
    because an earlier payment has marked them as committed or unknown.
    """

    rows: list[int]
    paid_before: list[int]
    remarks: list[str]
    question: Question | None


def decide(table: TransferTable, choice: Choice) -> Decision:
    """Decide which rows of ``table`` to pay under the user's ``choice``, or what to ask the user first.

    Raises TableError if no row is left to pay, or if the amount of a chosen row cannot be read.
    """
    titles, columns = _columns_of(table)
    further = [place for place in range(len(titles)) if place not in table.places]
    own = (columns[place] for place in further if marks.is_own(titles[place], set(columns[place])))
    paid = {index for cells in own for index, cell in enumerate(cells) if cell.lower() in marks.MAY_BE_PAID}
    chosen, wanted = _chosen_rows(titles, columns, choice)
    rows = [index for index in chosen if index not in paid]
    if not rows:
        cause = f"marks {'all chosen rows' if wanted else 'all its rows'} as committed or unknown"
        raise TableError(f"the file {cause}, so nothing is left to pay", table.lines[chosen[0]])

    remarks = list(table.remarks)
    if paid:
        remarks.append(f"Left out: {len(paid):,} that the file marks as committed or unknown.")
    if unchosen_count := len(table.rows) - len(paid) - len(rows):
        conditions = (
            f"{_name(titles, place)} is {joined(values, ' or ')}" for place, values in wanted.items()
        )
        remarks.append(f"Left out: {unchosen_count:,}. A row is paid only if {', and '.join(conditions)}.")
    amounts = [columns[table.places[2]][index] for index in rows]
    for place in further:
        cells = {table.lines[index]: columns[place][index] for index in rows}
        question = _question_on(titles, place, columns[place], cells, choice)
        is_answered = choice.all_rows or place in wanted or (choice.allows_copies and titles[place] == _COPY)
        if question and not is_answered:
            return Decision(rows, sorted(paid), remarks, question)
        if question:
            remarks.append(f"Paid despite line {question.line}: {question.cause}.")
        elif place not in wanted and not marks.is_only_own(titles[place], counts := Counter(cells.values())):
            remarks += filter(None, [values_remark(titles[place], counts, "paid")])
        if "ref" in titles[place].lower() and is_reference(titles[place]):  # nobody expects it of row numbers
            name = _name(titles, place)
            remarks.append(f"Bulks store no references, so no statement or search has the column {name}.")
        if may_be_the_amount(titles[place], cells.values(), amounts):
            paid_name = _name(titles, table.places[2])
            remarks.append(
                f"The column {paid_name} is paid, not {_name(titles, place)}, which has other amounts."
            )
    table.check_amounts(rows)
    return Decision(rows, sorted(paid), remarks, None)


def _name(titles: list[str], place: int) -> str:
    return quote_cell(titles[place]) if titles[place] else f"{place + 1} (untitled)"


def _columns_of(table: TransferTable) -> tuple[list[str], list[list[str]]]:
    """Return the titles of the columns of ``table``, and the cells of each column.

    Three columns are added, so that rows can be chosen by them too: the amount's currency, whether the row is
    hidden or struck out, and whether it is a copy of an earlier row.
    """
    columns = [[*map(str.strip, cells)] for cells in zip(*table.rows, strict=True)]
    titles = [*map(str.strip, table.header)] or [str(place + 1) for place in range(len(columns))]
    titles += ["amount currency", _LOOKS]
    columns += [table.currencies, table.looks]
    references = [place for place, title in enumerate(titles) if is_reference(title)]
    originals: dict[tuple[str, ...], int] = {}
    copies = []
    for line, cells in zip(table.lines, zip(*columns, strict=True), strict=True):
        # Two equal rows without a reference may well be two payments.
        filled = [titles[place] for place in references if cells[place] and place not in table.places]
        original = originals.setdefault(cells, line) if filled else line
        cause = "the row is an exact copy of line {}, also in the column {}"
        copies.append(cause.format(original, quote_cell(filled[0])) if original != line else "")
    return [*titles, _COPY], [*columns, copies]


def _chosen_rows(
    titles: list[str], columns: list[list[str]], choice: Choice
) -> tuple[list[int], dict[int, list[str]]]:
    """Return the indexes of the rows that ``choice`` selects, and its wanted values by column index.

    A value that no row has is refused, as it is probably misspelled.
    """
    wanted = defaultdict(list)
    try:
        for where in (Where.of(text, titles, "the file") for text in choice.where):
            wanted[where.column].append(where.value)
    except ValueError as error:
        raise TableError(str(error)) from error
    rows = list(range(len(columns[0])))
    for place, values in wanted.items():
        cells = [*map(str.casefold, columns[place])]
        found = {*map(str.casefold, values)} & {*cells}
        if missing := [value for value in values if value.casefold() not in found]:
            raise TableError(Where(place, missing[0]).no_row(titles, "the file"))
        rows = [index for index in rows if cells[index] in found]
    if not rows:
        raise TableError("where: no row has all of these values")
    return rows, {place: [*map(shown, values)] for place, values in wanted.items()}


def _question_on(
    titles: list[str], place: int, column: list[str], cells: dict[int, str], choice: Choice
) -> Question | None:
    """The question that the column at ``place`` raises, or None if it casts doubt on no chosen row.

    ``column`` has all its cells, and ``cells`` those of the chosen rows, by line number.
    """
    has_causes = titles[place] in (_LOOKS, _COPY)
    meanings = (
        {**dict.fromkeys(column, STOP), "": PAY} if has_causes else marks.meanings(titles, place, column)
    )
    found = [meanings.get(cell, PAY) for cell in cells.values()]
    usual = PAY if PAY in found or found[0] == STOP else found[0]
    if not (doubted := [line for line, meaning in zip(cells, found, strict=True) if meaning != usual]):
        return None
    spellings = {cell.casefold(): cell for cell in reversed(cells.values())}
    counts = Counter(spellings[cell.casefold()] for cell in cells.values())
    groups = defaultdict(list)
    for rank, (value, _) in enumerate(counts.most_common() if len(counts) > 1 else ()):
        groups[meanings[value] != PAY, 0 if has_causes else min(rank, LISTED_MAX)].append(value)
    offers = []
    for (is_risky, _), values in sorted(groups.items()):
        label = f"{len(values):,} rarer values" if values[1:] else shown(values[0])
        if has_causes:
            label = titles[place] if is_risky else "the other rows"
        where = choice.where + tuple(Where(place, value).text(titles) for value in values)
        size = sum(counts[value] for value in values)
        offers.append(Offer(label, size, is_risky, choice._replace(where=where)))
    whole = choice._replace(allows_copies=True) if titles[place] == _COPY else choice._replace(all_rows=True)
    says = f"says {quote_cell(cell)}" if (cell := cells[doubted[0]]) else "is empty"
    cause = cell if has_causes else f"the column {_name(titles, place)} {says}"
    cause += f" (rows in doubt: {len(doubted):,} of {len(cells):,})"
    return Question(cause, doubted[0], [*offers, Offer("All rows", len(cells), True, whole)], titles[place])
