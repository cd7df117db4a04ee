"""Fills the points into a gradebook that the teacher has downloaded. Every other byte of it stays."""

import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import combinations
from typing import Final, NamedTuple

from consensus.course.mark import headings as meaning
from consensus.course.mark.export import Export
from consensus.course.mark.people import Person, PersonColumns, folded, person_columns
from consensus.course.mark.results import Entered, Marks, Unmatched
from consensus.course.mark.table import Row, Table, check_size, one_line, read_table
from consensus.files.text import decode, decode_file

_NUMBERED: Final = re.compile(r"(?:participant |teilnehmer\D{0,5})?0*(\d{1,20})")
"""Matches a student's numeric id, and captures the number without a prefix or leading zeros.

Moodle writes the same id as "Participant 7" in one file and as 7 in another, and spreadsheets drop leading
zeros.
"""
_DECIMAL: Final = re.compile(r"\d+([.,])(?:\d{1,2}|\d{4,5})(?: ?%)?")
"""Matches a number with a decimal point or comma, and captures that mark.

A mark before exactly three digits does not match, since it may separate thousands.
"""
_LABELLED: Final = re.compile(r"(\D*)(\d{1,20})(\D*)")
_SMALL_NUMBER: Final = re.compile(r"\d{1,3}")
_NAME_PARTS_MAX: Final = 6


class Gradebook(NamedTuple):
    """A gradebook file, with the student of each row (``listed``) and the ``column`` that gets the points."""

    data: bytes
    table: Table
    listed: list[Person]
    column: int


def read(
    data: bytes, points_column: str = "", student_column: str = "", export: Export | None = None
) -> Gradebook:
    """Read a gradebook, and find its columns for the students and for the points.

    The students of ``export`` help to find their columns, whatever the language of the headings. Raises
    ``RefusedError`` or ``NoTextError``.
    """
    check_size(len(data))
    table = read_table(decode_file(data))
    people = [each.person for each in export.submissions] if export else []
    columns = _student_columns(table, people, student_column)
    if not columns.names and not columns.ids:
        raise table.refusal("has no column with the students' names or identifiers", "students")
    column = table.column(points_column, "points") if points_column else _points_column(table)
    if column in columns.names + columns.ids:
        raise table.refusal("identifies the students by the same column that would get the points", "points")
    return Gradebook(data, table, [columns.person_in(row) for row in table.rows], column)


def fill(book: Gradebook, export: Export, marks: Marks) -> bytes:
    """Write the students' points into the gradebook, and return the contents of the new file.

    The students who were not found in the gradebook are recorded in ``marks``.
    """
    data, table, listed, column = book
    people = [each.person for each in export.submissions]
    register = _Register(listed, people)
    matches = [register.find(person) for person in people]
    claims, decimal_mark = Counter(matches), _decimal_mark(table)
    changes, unmatched, notices = {}, [], marks.notices
    for person, student, match in zip(people, marks.students, matches, strict=True):
        if isinstance(match, str) or claims[match] > 1:
            reason = match if isinstance(match, str) else "another student of the export fits the same row"
            unmatched.append(Unmatched(student.name, student.ids, reason))
            notices.append(f"{str(person) or f'Row {student.rows[0]}'} is not filled in: {reason}.")
            continue
        changes[match] = str(student.points).replace(".", decimal_mark)
        if _is_another_grade(old := one_line(table.rows[match].cells[column]), student.points):
            notices.append(f"{person} had “{old[:20]}” in the gradebook, and now has {student.points}.")
    if by_name := [str(listed[index]) for index in changes if index in register.found_by_name]:
        notices.append(f"Matched by name alone: {'; '.join(by_name)}.")
    if not changes:
        notices.append("If the gradebook does have these students, choose its column of students.")
    others = [each for index, each in enumerate(listed) if index not in changes]
    # Canvas has rows such as "Points Possible", which lack an identifier.
    if left := [str(each) for each in others if any(each.ids or [each.name])]:
        notices.append(f"Left as they were in the gradebook: {'; '.join(left)}.")
    marks.gradebook = Entered(table.headings[column], len(changes), unmatched)
    cells = [(table.rows[index], text) for index, text in sorted(changes.items())]
    return _with_cells(data, table.separator, column, cells)


def _points_column(table: Table) -> int:
    found = [column for column, each in enumerate(table.headings) if meaning.POINTS.fullmatch(each.lower())]
    if len(found) != 1:
        raise table.refusal("has no single column “Grade” or “Points”", "points")
    return found[0]


def _is_another_grade(old: str, earned: float) -> bool:
    try:
        return float(old.replace(",", ".")) != earned
    except ValueError:
        return old.lower() not in ("", "-", "needs grading")


def _decimal_mark(table: Table) -> str:
    marks = Counter(
        found[1] for row in table.rows for cell in row.cells if (found := _DECIMAL.fullmatch(cell))
    )
    return max(marks, key=marks.__getitem__, default=".")


# --- who is who ------------------------------------------------------------------------------

type _Index = dict[str, set[int]]
"""The gradebook's rows, by their value in one column of identifiers."""


def _student_columns(table: Table, students: list[Person], chosen: str) -> PersonColumns:
    """The columns that identify students, found by their headings or by the data of ``students``."""
    names, spare_names, ids = person_columns(table)
    stems = list(map(meaning.stem, table.headings))
    candidates = [column for column, stem in enumerate(stems) if not meaning.SOMEBODY_ELSE.fullmatch(stem)]
    if chosen:
        column = table.column(chosen, "students")
        if _name_columns(table, [column], students):
            return PersonColumns([column], [], [])
        return PersonColumns(names or _name_columns(table, candidates, students), spare_names, [column])
    indexes = [_index_of([one_line(row.cells[column]) for row in table.rows]) for column in range(len(stems))]
    for values in zip(*(person.ids for person in students), strict=True):
        keys = set(map(_plain, values))
        if all(keys.isdisjoint(indexes[column]) for column in ids):
            ids = ids + [column for column in candidates if _identifies(indexes[column], keys)]
    return PersonColumns(names or _name_columns(table, candidates, students), spare_names, ids)


def _identifies(index: _Index, keys: set[str]) -> bool:
    """Whether a gradebook's column identifies students: its values are unique, and include some of ``keys``.

    ``index`` maps each value to its rows. A column of small numbers does not count, since it may hold points
    or group numbers.
    """
    is_unique = all(len(rows) == 1 for rows in index.values())
    return is_unique and not keys.isdisjoint(index) and not all(map(_SMALL_NUMBER.fullmatch, index))


def _name_columns(table: Table, columns: Sequence[int], students: list[Person]) -> list[int]:
    """Find the gradebook's columns of names, such as first and last name, among ``columns``.

    Returns up to three columns whose cells together match the most ``students``; none if that is ambiguous.
    """
    wanted = {person.words for person in students if any(map(str.isalpha, person.name))}
    words = {word for name in wanted for word in name}

    def names_in(parts: Sequence[int]) -> list[tuple[str, ...]]:
        return [PersonColumns(list(parts), [], []).person_in(row).words for row in table.rows]

    parts = [each for each in columns if any(name and words.issuperset(name) for name in names_in([each]))]
    choices = [each for count in (1, 2, 3) for each in combinations(parts[:_NAME_PARTS_MAX], count)]
    found = {each: names_in(each) for each in choices}
    fitting = {each: len(wanted.intersection(names)) for each, names in found.items()}
    if not (most := max(fitting.values(), default=0)):
        return []
    first, *rivals = (each for each in choices if fitting[each] == most)
    return [] if any(len(each) == len(first) and found[each] != found[first] for each in rivals) else [*first]


def _index_of(values: Sequence[str]) -> _Index:
    """Map each value of a column to the rows that have it.

    If all values are one word and a number, such as "Participante 7", the number alone finds the row too.
    """
    numbered = {row: _LABELLED.fullmatch(value) for row, value in enumerate(values) if value}
    labels = {found[1] + found[3] if found else "" for found in numbered.values()}
    is_labelled = len(labels) == 1 and not re.fullmatch(r"[\w.@-]*", min(labels), re.ASCII)
    index: _Index = {}
    for row, found in numbered.items():
        index.setdefault(_plain(values[row]), set()).add(row)
        if found and is_labelled:
            index.setdefault(_plain(found[2]), set()).add(row)
    return index


class _Register:
    """Finds the export's students among those who are ``listed`` in the gradebook."""

    def __init__(self, listed: list[Person], students: list[Person]) -> None:
        self._listed = listed
        self.found_by_name: set[int] = set()
        self._by_name: dict[tuple[str, ...], set[int]] = defaultdict(set)
        indexes = [_index_of(values) for values in zip(*(person.ids for person in listed), strict=True)]
        for row, person in enumerate(listed):
            self._by_name[person.words].add(row)
        columns = zip(*(person.ids for person in students), strict=True)
        self._counterparts = [_counterparts(set(map(_plain, values)), indexes) for values in columns]

    def find(self, person: Person) -> int | str:
        """The index of the student's row, or else why there is none."""
        rows_by_id = [
            (key, {row for index in indexes for row in index.get(key, ())})
            for key, indexes in zip(map(_plain, person.ids), self._counterparts, strict=True)
            if key and indexes
        ]
        if not rows_by_id:
            return self._find_by_name(person)
        found = [(key, rows) for key, rows in rows_by_id if rows]
        if not found:
            return "no row has that identifier"
        rows = set.intersection(*(rows for _, rows in found))
        if len(rows) != 1:
            return "the identifiers fit several rows"
        (row,) = rows
        # Two systems may number their students differently, and any identifier may be mistyped.
        is_doubtful = all(key.isdecimal() for key, _ in found) or self._by_name[person.words]
        if is_doubtful and not _may_be_one(person, self._listed[row]):
            return f"the row with that identifier is that of {self._listed[row].name}"
        return row

    def _find_by_name(self, person: Person) -> int | str:
        rows = self._by_name[person.words] if person.name else set()
        if len(rows) != 1:
            return "several rows have that name" if rows else "no row has that name or identifier"
        self.found_by_name |= rows
        return min(rows)


def _plain(identifier: str) -> str:
    numbered = _NUMBERED.fullmatch(folded(identifier))
    return numbered[1] if numbered else folded(identifier)


def _counterparts(values: set[str], indexes: list[_Index]) -> list[_Index]:
    """Find the gradebook's columns that contain the most of ``values``, a column of ids from the export.

    The columns are matched by content, because the two files rarely use the same headings.
    """
    most = max((len(values & index.keys()) for index in indexes), default=0)
    if not most:  # Other numbers may be of another kind, but another address is another person's.
        return [
            index for index in indexes if all(any("@" in key for key in keys) for keys in (values, index))
        ]
    return [index for index in indexes if len(values & index.keys()) == most]


def _may_be_one(*people: Person) -> bool:
    """Whether the names of two people may belong to the same student.

    One name may lack a middle name or accents, or be run together, as in the name of a file.
    """
    if any(person.name in person.ids for person in people):
        return True  # the teacher has chosen the numbers as names
    plain = [unicodedata.normalize("NFKD", " ".join(person.words)) for person in people]
    short, long = sorted((re.sub(r"[^\w ]", "", name).split() for name in plain), key=len)
    return set(short) <= set(long) or sorted("".join(short)) == sorted("".join(long))


# --- writing ---------------------------------------------------------------------------------


def _with_cells(data: bytes, separator: str, column: int, cells: list[tuple[Row, str]]) -> bytes:
    """The file ``data`` with new texts in some cells of ``column``.

    Course systems are strict about their own files, so encoding, quotes and line ends are all kept.
    """
    text, encoding = decode(data)
    mark = data.removesuffix(text.encode(encoding))
    line_starts = [0, *(end.end() for end in re.finditer("\r\n?|\n", text))]
    cell = re.compile(rf'(?: *"(?:[^"]++|"")*+")?[^{re.escape(separator)}\r\n]*')
    pieces, done = [], 0
    for row, new in cells:
        start = end = line_starts[row.line - 1]
        missing = ""
        for place in range(column + 1):
            if place and not text.startswith(separator, end):  # the row ends early
                start, missing = end, missing + separator
                continue
            start, end = next(cell.finditer(text, end + bool(place))).span()
        is_quoted = text.startswith('"', start) or separator in new
        pieces += [text[done:start], missing, f'"{new}"' if is_quoted else new]
        done = end
    return mark + "".join([*pieces, text[done:]]).encode(encoding)
