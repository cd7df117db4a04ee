"""Decides which rows of a table of transfers may be paid, for the site and for the shell's ``load``.

If a column casts doubt on some rows (:mod:`.marks`), nothing is paid until the user has made a
:class:`Choice`. Rows that are struck out, copies or sums are handled in the same way, through an added column
that names the cause. The rows that the site's own download marks as committed or unknown are never paid.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from consensus.files import marks
from consensus.files.further_columns import is_reference, may_be_the_amount
from consensus.files.rows import LISTED_MAX, joined, quote_cell, shown
from consensus.files.totals import ends_in_sums
from consensus.files.transfer_table import TableError, TransferTable
from consensus.files.where import Where

OFFERED_MAX: Final = 40
"""The most values of a column that the user can tick one by one. The rarer ones share an offer."""
OFFERS_MAX: Final = 900
"""The columns of a wide table share so many offers, since Django accepts 1,000 fields in a form."""
_COPY: Final = "exact copy"
_CAUSES: Final = ("hidden or struck out", "row of sums", _COPY)
"""The titles of the added columns whose cells say what is wrong with a row."""


class Filter(NamedTuple):
    """Chooses the rows that have one of the ``values`` in a column or, if ``is_inverse``, none of them."""

    place: int
    values: tuple[str, ...]
    is_inverse: bool = False


class Choice(NamedTuple):
    """The user's choice of rows: typed conditions like ``Status=approved``, and ``filters`` that were ticked.

    A column that either names raises no question. With ``all_rows``, no column does.
    """

    where: tuple[str, ...] = ()
    allows_copies: bool = False
    all_rows: bool = False
    filters: tuple[Filter, ...] = ()


class Offer(NamedTuple):
    """The ``size`` rows that have ``value`` in a column. None stands for all values that no offer names."""

    value: str | None
    label: str
    size: int
    is_harmless: bool


class Column(NamedTuple):
    """A further column by which rows can be chosen. If it casts doubt on ``line``, ``cause`` says how."""

    place: int
    title: str
    offers: list[Offer]
    line: int = 0
    cause: str = ""

    def filter(self, ticked: Collection[int]) -> Filter:
        """The filter for the rows of the ``ticked`` offers, which are given by their indexes."""
        is_inverse = self.offers[-1].value is None and len(self.offers) - 1 in ticked
        named = (offer.value for number, offer in enumerate(self.offers) if (number in ticked) != is_inverse)
        return Filter(self.place, tuple(value for value in named if value is not None), is_inverse)


class Decision(NamedTuple):
    """The indexes of the ``rows`` to pay, unless there are ``doubts``, and of those that were paid before."""

    rows: list[int]
    paid_before: list[int]
    remarks: list[str]
    columns: list[Column]
    titles: list[str]

    @property
    def doubts(self) -> list[Column]:
        return [column for column in self.columns if column.cause]

    def refusal(self, where_option: str, copies_option: str, all_option: str) -> TableError:
        """The doubts as an error, for a caller that cannot ask. ``where_option`` has ``{}`` for its value."""
        first, *others = self.doubts
        causes = [first.cause, *(f"line {column.line}: {column.cause}" for column in others)]
        harmless = [Where(first.place, each.value or "") for each in first.offers if each.is_harmless]
        advice = f"choose rows with {where_option.format('COLUMN=VALUE')}"
        if 0 < len(harmless) <= LISTED_MAX:
            options = " ".join(where_option.format(repr(each.text(self.titles))) for each in harmless)
            rest = joined([offer.label for offer in first.offers if not offer.is_harmless])
            advice = f"add {options} to pay only those rows (left out: {rest})"
        whole = copies_option if first.title == _COPY else all_option
        return TableError(f"{joined(causes, '; ')}; {advice}, or pay all rows with {whole}", first.line)


def decide(table: TransferTable, choice: Choice) -> Decision:
    """Decide which rows of ``table`` to pay under the user's ``choice``, or what to ask the user first.

    Raises TableError if no row is left to pay, or if a row that is to be paid cannot be read.
    """
    titles, columns = _columns_of(table)
    further = [place for place in range(len(titles)) if place not in table.places]
    own = (columns[place] for place in further if marks.is_own(titles[place], set(columns[place])))
    paid = {index for cells in own for index, cell in enumerate(cells) if cell.lower() in marks.MAY_BE_PAID}
    filters = [*_filters_of(choice.where, titles, columns), *choice.filters]
    chosen = _chosen_rows(columns, filters)
    rows = [index for index in chosen if index not in paid]
    if not rows:
        cause = f"marks {'all chosen rows' if filters else 'all its rows'} as committed or unknown"
        raise TableError(f"the file {cause}, so nothing is left to pay", table.lines[chosen[0]])

    decision = Decision(rows, sorted(paid), list(table.remarks), [], titles)
    if paid:
        decision.remarks.append(f"Left out: {len(paid):,} that the file marks as committed or unknown.")
    if unchosen_count := len(table.rows) - len(paid) - len(rows):
        conditions = ", and ".join(_condition(titles, each) for each in filters if each.values)
        decision.remarks.append(f"Left out: {unchosen_count:,}. A row is paid only if {conditions}.")
    answered = {each.place for each in filters} | ({len(titles) - 1} if choice.allows_copies else set())
    amounts = [columns[table.places[2]][index] for index in rows]
    for place in further:
        cells = {table.lines[index]: columns[place][index] for index in rows}
        column = _examine(titles, place, Counter(columns[place]), cells)
        if column.cause and (choice.all_rows or place in answered):
            if place not in answered or any(cells.values()):  # to choose the empty cells needs no warning
                decision.remarks.append(f"Paid despite line {column.line}: {column.cause}.")
            column = column._replace(line=0, cause="")
        if column.cause or column.offers[1:]:
            decision.columns.append(column)
        name, paid_name = _name(titles, place), _name(titles, table.places[2])
        if "ref" in titles[place].lower() and is_reference(titles[place]):  # nobody expects it of row numbers
            decision.remarks.append(
                f"Bulks store no references, so no statement or search has the column {name}."
            )
        if may_be_the_amount(titles[place], cells.values(), amounts):
            decision.remarks.append(f"The column {paid_name} is paid, not {name}, which has other amounts.")
    if not decision.doubts:
        table.check(rows)
    return decision


def _name(titles: list[str], place: int) -> str:
    return quote_cell(titles[place]) if titles[place] else f"{place + 1} (untitled)"


def _condition(titles: list[str], chosen: Filter) -> str:
    values = joined([*map(shown, chosen.values)], " or ")
    return f"{_name(titles, chosen.place)} is {'not ' * chosen.is_inverse}{values}"


def _columns_of(table: TransferTable) -> tuple[list[str], list[list[str]]]:
    """The titles and the cells of the columns of ``table``, and of those for the currency and ``_CAUSES``."""
    columns = [[*map(str.strip, cells)] for cells in zip(*table.rows, strict=True)]
    titles = [*map(str.strip, table.header)] or [str(place + 1) for place in range(len(columns))]
    references = [place for place, title in enumerate(titles) if is_reference(title)]
    sums = [""] * len(table.rows)
    if ends_in_sums((table.senders, table.receivers, table.amounts)):
        sums[-1] = "its sender, receiver and amount are the sums of the rows above it"
    columns += [table.currencies, table.looks, sums]
    originals: dict[tuple[str, ...], int] = {}
    copies = []
    for line, cells in zip(table.lines, zip(*columns, strict=True), strict=True):
        # Two equal rows without a reference may well be two payments.
        filled = [titles[place] for place in references if cells[place] and place not in table.places]
        original = originals.setdefault(cells, line) if filled else line
        cause = "the row is an exact copy of line {}, also in the column {}"
        copies.append(cause.format(original, quote_cell(filled[0])) if original != line else "")
    return [*titles, "amount currency", *_CAUSES], [*columns, copies]


def _filters_of(where: tuple[str, ...], titles: list[str], columns: list[list[str]]) -> Iterator[Filter]:
    """Parse typed conditions. A value that no row has is refused, as it is probably misspelled."""
    wanted = defaultdict(list)
    try:
        for each in (Where.of(text, titles, "the file") for text in where):
            wanted[each.column].append(each.value)
    except ValueError as error:
        raise TableError(str(error)) from error
    for place, values in wanted.items():
        found = {*map(str.casefold, columns[place])}
        if missing := [value for value in values if value.casefold() not in found]:
            raise TableError(Where(place, missing[0]).no_row(titles, "the file"))
        yield Filter(place, tuple(values))


def _chosen_rows(columns: list[list[str]], filters: list[Filter]) -> list[int]:
    rows = list(range(len(columns[0])))
    for place, values, is_inverse in filters:
        named = {*map(str.casefold, values)}
        rows = [index for index in rows if (columns[place][index].casefold() in named) != is_inverse]
    if not rows:
        raise TableError("no row has all of the chosen values")
    return rows


def _harmless_values(title: str, place: int, counts: Counter[str]) -> set[str]:
    if title in _CAUSES:
        return {""}
    is_row_number = place == 0 and marks.is_untitled(title) and all(map(str.isdecimal, counts))
    spelled = {cell for cell in counts if cell.islower()} - {"invalid"}  # which anybody may write
    is_own = marks.is_only_own(title, counts) and bool(spelled)
    is_exempt = is_own or (is_row_number and len(counts) == counts.total())
    return set(counts) if is_exempt else marks.harmless_values(title, counts)


def _examine(titles: list[str], place: int, in_file: Counter[str], cells: dict[int, str]) -> Column:
    """The offers and the doubt of a column. ``cells`` are those of the chosen rows, by line number."""
    title, harmless = titles[place], _harmless_values(titles[place], place, in_file)
    spellings = {cell.casefold(): cell for cell in reversed(cells.values())}
    counts = Counter(spellings[cell.casefold()] for cell in cells.values())
    if marks.has_currencies(title, in_file):  # the chosen rows may be in one that is rare in the file
        harmless = marks.harmless_values(title, counts)
    named = counts.most_common(max(1, min(OFFERED_MAX, OFFERS_MAX // len(titles) - 1)))
    offers = [Offer(value, shown(value), size, value in harmless) for value, size in named]
    if title in _CAUSES:
        offers = [Offer("", "the other rows", counts[""], True)] if counts[""] else []
    if rest := len(cells) - sum(offer.size for offer in offers):
        label = title if title in _CAUSES else f"{len(counts) - len(named):,} rarer values"
        offers.append(Offer(None, label, rest, False))
    doubted = [line for line, cell in cells.items() if spellings[cell.casefold()] not in harmless]
    if not doubted:
        return Column(place, title, offers)
    usual = "" if "" in counts else named[0][0]
    line = next((line for line in doubted if cells[line] != usual), doubted[0])
    says = f"says {quote_cell(cells[line])}" if cells[line] else "is empty"
    cause = cells[line] if title in _CAUSES else f"the column {_name(titles, place)} {says}"
    if len(doubted) < len(cells):
        cause += f" (rows in doubt: {len(doubted):,} of {len(cells):,})"
    elif len(counts) > 1:
        cause += ", and the rows differ there"
    return Column(place, title, offers, line, cause)
