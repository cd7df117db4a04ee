"""Finds the student to whom each row of a table belongs.

Two rows count as the same student's only if they share an identifier. Equal names are not enough.
"""

import re
import unicodedata
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from consensus.course.mark import headings as meaning
from consensus.course.mark.links import links_in
from consensus.course.mark.table import MAIL, Row, Table, one_line

_NOBODY: Final = ("", "-", "n/a", "anonymous")
_TIME: Final = re.compile(r"\d:\d\d")
_GARBLED: Final = re.compile(rf"[\x80-\xff{bytes(range(0x80, 0xA0)).decode('cp1252', 'ignore')}]{{4}}")
"""Matches four non-ASCII Western characters in a row, which no Western name has.

They show that a name in another script was decoded with the wrong code page. What looks like a capital, a
superscript or a space is then a distinct letter, so the name must not be normalised.
"""
_TITLE_WORDS_MAX: Final = 3
"""The most words in the heading of a column of names, as in "Your last name".

A longer heading may be a question of the quiz.
"""


def folded(text: str) -> str:
    """The form in which names and identifiers are compared."""
    return text if _GARBLED.search(text) else unicodedata.normalize("NFKC", text).casefold()


class Person(NamedTuple):
    """A student's name, and the student's value in each column of identifiers. Any of them may be empty."""

    name: str
    ids: tuple[str, ...]

    @property
    def label(self) -> str:
        return self.name or next(filter(None, self.ids), "")

    @property
    def words(self) -> tuple[str, ...]:
        """The words of the name, sorted, so that it does not matter whether the family name comes first."""
        return tuple(sorted(folded(self.name).replace(",", " ").split()))

    def __str__(self) -> str:
        return (
            f"{self.name} ({', '.join(filter(None, self.ids))})"
            if self.name and any(self.ids)
            else self.label
        )


class PersonColumns(NamedTuple):
    """The indexes of the table's columns that identify a row's student.

    The cells in ``names`` are joined into a name. If they are empty, one of the ``spare_names`` is used.
    """

    names: list[int]
    spare_names: list[int]
    ids: list[int]

    def person_in(self, row: Row) -> Person:
        joined = " ".join(_value(row, column) for column in self.names).strip()
        name = joined or next(filter(None, (_value(row, column) for column in self.spare_names)), "")
        return Person(one_line(name), tuple(_value(row, column) for column in self.ids))


def person_columns(
    table: Table, names: Sequence[str] = (), identifier: str = "", with_links: Collection[int] = ()
) -> PersonColumns:
    """Find the columns of names and identifiers. ``names`` and ``identifier`` are the teacher's choices."""
    stems = {
        column: stem
        for column, stem in enumerate(map(meaning.stem, table.headings))
        if not meaning.SOMEBODY_ELSE.fullmatch(stem) and any(_value(row, column) for row in table.rows)
    }
    long = {column for column, stem in stems.items() if len(stem.split()) > _TITLE_WORDS_MAX}
    questions = {column for column in long if column in with_links or links_in(table.headings[column])}
    stems = {column: stem for column, stem in stems.items() if column not in questions}

    def titled(pattern: re.Pattern[str]) -> list[int]:
        return [column for column, stem in stems.items() if pattern.fullmatch(stem)]

    mails = [column for column in stems if _has_mail(table, column)]
    ids = sorted({*mails, *titled(meaning.IDENTIFIER)})
    if stems.get(0) == "id" and _numbers_the_responses(table, mails):
        ids.remove(0)
    whole, parts = titled(meaning.WHOLE_NAME), titled(meaning.PART_OF_NAME)
    # A form may ask "What is your last name?". Beside columns that give the name, that asks something else.
    if len(short := [column for column in parts if column not in long]) > 1 or (whole and not short):
        parts = short
    others = [column for column in titled(meaning.OTHER_NAME) if column not in (*with_links, *ids)]
    # One part alone is as in "Name" beside "First name".
    found = sorted(whole[:1] + parts) if len(parts) == 1 else whole[:1] or parts or others[:1]
    ids = [table.column(identifier, "identifiers")] if identifier else ids
    if not found and not ids:  # as in "Group name"
        found = [column for column, stem in stems.items() if "name" in stem and column not in with_links][:1]
    chosen = [table.column(each, "names") for each in names]
    return PersonColumns(chosen or found, [] if chosen else whole, ids)


def _has_mail(table: Table, column: int) -> bool:
    values = [value for row in table.rows if (value := row.cells[column].strip()).lower() not in _NOBODY]
    return 2 * sum(MAIL.fullmatch(value) is not None for value in values) > len(values)


def _value(row: Row, column: int) -> str:
    cell = row.cells[column]
    value = one_line(cell.replace("\xa0", r"\xa0") if _GARBLED.search(cell.strip()) else cell)
    return "" if value.lower() in _NOBODY else value


def _numbers_the_responses(table: Table, mails: list[int]) -> bool:
    """Whether the first column, "ID", numbers the responses instead of identifying students.

    Microsoft Forms begins with such a column, and then has two times and the mail address.
    """
    rows = table.rows
    if len({row.cells[0] for row in rows}) < len(rows):
        return False
    addresses = [value for column in mails[:1] for row in rows if (value := _value(row, column))]
    has_two_times = all(sum(bool(_TIME.search(cell)) for cell in row.cells[1:3]) == 2 for row in rows)
    return has_two_times or (
        len(set(addresses)) < len(addresses) and all(row.cells[0].isdecimal() for row in rows)
    )


def students_in(rows: list[Row], columns: PersonColumns, trusts_ids: bool) -> list[tuple[Person, list[Row]]]:
    """Group the rows by student. Rows belong together if they have the same identifiers.

    An identifier may be mistyped, so the names must agree too, unless the teacher ``trusts_ids``.
    """
    students: dict[object, tuple[Person, list[Row]]] = {}
    for row in rows:
        person = columns.person_in(row)
        key = (tuple(map(folded, person.ids)), () if trusts_ids else person.words)
        students.setdefault(key if any(person.ids) else row.number, (person, []))[1].append(row)
    return list(students.values())


def doubts_about(students: list[tuple[Person, list[Row]]]) -> list[str]:
    """A sentence for each answer whose owner is unclear."""
    unidentified = {person.words for person, _ in students if person.name and not any(person.ids)}
    sharing: dict[object, tuple[str, list[int]]] = {}
    for person, rows in students:
        for place, value in enumerate(person.ids):
            if value:
                what = f"have “{value}”, but differ in a name or another identifier"
                sharing.setdefault((place, folded(value)), (what, []))[1].append(rows[0].number)
        if person.words in unidentified:
            what = f"have the name “{person.name}”, and no identifier says whether that is one student"
            sharing.setdefault(person.words, (what, []))[1].append(rows[0].number)
    shared = {tuple(numbers): what for what, numbers in sharing.values() if len(numbers) > 1}
    return [
        *(f"Row {rows[0].number} names no student." for person, rows in students if not person.label),
        *(
            f"Rows {', '.join(map(str, rows))} {what}. They are marked separately."
            for rows, what in shared.items()
        ),
    ]
