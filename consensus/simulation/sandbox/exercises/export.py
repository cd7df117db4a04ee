"""Finds the students' names and their links in the table that a course system has exported."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from itertools import islice
from typing import Final, NamedTuple

from consensus.simulation.sandbox.exercises.links import Link, links_in
from consensus.simulation.sandbox.shape import RefusedError
from consensus.spreadsheets import SEPARATORS, separator_of
from consensus.text_files.tables import BAR, QuoteError, numbered_rows, read_rows

BYTES_MAX: Final = 16 << 20
ROWS_MAX: Final = 20_000
_TITLE_ROWS_MAX: Final = 50
_WHOLE_NAME: Final = re.compile(r"(full|student|display|your|vollständiger)?[ _-]?name\W*")
_PART_OF_NAME: Final = re.compile(r"(first|given|middle|last|family|sur|fore|vor|nach)[ _-]?name")
_OTHER_NAME: Final = re.compile("user|login|file|course|assignment|quiz|exercise|group|section|anmelde")


class Submission(NamedTuple):
    """``row`` counts as a spreadsheet does."""

    row: int
    name: str
    link: Link | None
    is_empty: bool


class Export(NamedTuple):
    name_columns: list[str]
    link_column: str
    submissions: list[Submission]


class _Header(NamedTuple):
    separator: str
    row: int
    headings: list[str]


def read_export(
    text: str, fits: Callable[[Link], bool], name_columns: Sequence[str] = (), link_column: str = ""
) -> Export:
    """A column is given by its heading or its number. ``fits`` says whether a link is for this exercise.

    Raises:
        RefusedError: it is no such table.
    """
    first_line, _, rest = text.partition("\n")
    stated, is_stated = separator_of(first_line)
    text = rest if is_stated else text
    separator, header_row, headings = _header_of(text, [stated] if is_stated else [*SEPARATORS, BAR])
    try:
        numbered = islice(enumerate(numbered_rows(text, separator), 1), header_row, None)
        rows = {number: cells for number, (cells, _) in numbered if any(map(str.strip, cells))}
    except QuoteError as error:
        raise RefusedError(f"{error}, so the rows below it cannot be told apart") from None
    if not 0 < len(rows) <= ROWS_MAX:
        raise RefusedError(f"must have 1 to {ROWS_MAX:,} rows below its headings, and has {len(rows):,}")
    names = [_column(headings, each) for each in name_columns] or _name_columns(headings)
    if not names:
        raise RefusedError(f"has no heading with “name”. Choose the column of names: {_listed(headings)}")
    links = _column(headings, link_column) if link_column else _link_column(headings, [*rows.values()], fits)
    submissions = []
    for number, cells in rows.items():
        # In a file that was written by hand, the commas of a link may lack their quotes.
        end = links + 1 + max(0, len(cells) - len(headings))
        cells += [""] * (len(headings) - len(cells))
        cells[links:end] = [separator.join(cells[links:end])]
        name = one_line(" ".join(cells[column] for column in names))
        submissions.append(
            Submission(number, name, _answer_in(cells[links], fits), not cells[links].strip("- \n"))
        )
    return Export([headings[column] for column in names], headings[links], submissions)


def one_line(text: str) -> str:
    """Without the characters that steer a terminal or turn the direction of writing."""
    return " ".join(re.sub("[\0-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]", " ", text).split())


def _header_of(text: str, separators: list[str]) -> _Header:
    """The headings decide the separator, since links are full of commas. Titles may stand above them."""
    candidates = []
    lines = [f"{line}\n" for line in text.split("\n")]
    for separator in separators:
        for number, (cells, _) in enumerate(islice(read_rows(lines, separator), _TITLE_ROWS_MAX), 1):
            has_answer = any("moves" in link.fields for cell in cells for link in links_in(cell))
            # A heading may be the text of a question, with a link in it.
            if has_answer and (number > 1 or not _name_columns(cells)):
                break
            candidates.append(_Header(separator, number, [one_line(cell) for cell in cells]))

    def rank(header: _Header) -> tuple[bool, bool, int, int]:
        names = [header.headings[column].lower() for column in _name_columns(header.headings)]
        filled = sum(map(bool, header.headings))
        return filled > 1, any(not _OTHER_NAME.search(name) for name in names), filled, -header.row

    if not candidates or not rank(best := max(candidates, key=rank))[0]:
        raise RefusedError("needs a row of headings above the answers, such as “name,link”")
    return best


def _name_columns(headings: list[str]) -> list[int]:
    named = {column: each.lower() for column, each in enumerate(headings) if "name" in each.lower()}
    whole = [column for column, heading in named.items() if _WHOLE_NAME.fullmatch(heading)]
    parts = [column for column, heading in named.items() if _PART_OF_NAME.search(heading)]
    personal = [column for column, heading in named.items() if not _OTHER_NAME.search(heading)]
    if len(parts) == 1:  # as in "Name" beside "First name"
        return sorted(whole[:1] + parts)
    return whole[:1] or parts or personal[:1] or list(named)[:1]


def _link_column(headings: list[str], rows: list[list[str]], fits: Callable[[Link], bool]) -> int:
    """A quiz's export may also have the question's link in every row, and the answers to other exercises."""

    def rank(column: int) -> tuple[int, int, int]:
        links = [link for row in rows if column < len(row) and (link := _answer_in(row[column], fits))]
        answers = [link.fields["moves"] for link in links if fits(link) and "moves" in link.fields]
        return len(set(answers)), len(answers), len(links)

    ranks = [rank(column) for column in range(len(headings))]
    best = max(ranks)
    if not any(best):
        raise RefusedError(f"has no link of a sandbox in any column: {_listed(headings)}")
    if ranks.count(best) > 1:
        raise RefusedError(f"has answers in several columns. Choose the column of links: {_listed(headings)}")
    return ranks.index(best)


def _answer_in(cell: str, fits: Callable[[Link], bool]) -> Link | None:
    """Of several answers to the exercise, the last one counts."""
    return max(reversed(links_in(cell)), key=lambda link: ("moves" in link.fields, fits(link)), default=None)


def _column(headings: list[str], wanted: str) -> int:
    wanted = one_line(wanted)
    numbers = [str(number) for number in range(1, len(headings) + 1)]
    for names in ([heading.lower() for heading in headings], numbers):
        if names.count(wanted.lower()) == 1:
            return names.index(wanted.lower())
    raise RefusedError(f"has no single column “{wanted}”. Give a heading or a number: {_listed(headings)}")


def _listed(headings: list[str]) -> str:
    return ", ".join(f"{number} “{heading[:40]}”" for number, heading in enumerate(headings[:40], 1))
