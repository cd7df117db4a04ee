"""Finds the students, and all the links that each has handed in, in a course system's export.

A heading's *stem* is its words without numbers, so "Answer 1" and "Answer 2" have the same stem.
"""

import re
from collections import defaultdict
from typing import Final, NamedTuple

import msgspec

from consensus.course.mark import headings as meaning
from consensus.course.mark.links import Link, links_in
from consensus.course.mark.people import Person, doubts_about, person_columns, students_in
from consensus.course.mark.table import Row, Table
from consensus.course.mark.unpacking import table_in

LINKS_MAX: Final = 50
"""The most links to mark in one cell. If a cell has more, only the last ones are marked."""
_CANVAS_QUESTION: Final = re.compile(r"\d+: ")
"""Matches the start of a heading such as "123: What is...".

The course system Canvas heads each column of answers with the question's id and text.
"""
_LAST_NUMBER: Final = re.compile(r"\b\d{1,3}$")
type _Links = dict[int, dict[int, list[Link]]]
"""The links in a table, by column and then by row number. Cells without a link are left out."""


class Choices(msgspec.Struct, frozen=True):
    """The columns of names, identifiers and links that the teacher has chosen, by heading or by number.

    For a field that is empty, the column is detected automatically.
    """

    names: tuple[str, ...] = ()
    identifier: str = ""
    links: str | tuple[str, ...] = ""


class Answer(NamedTuple):
    """One cell in a column of answers, with the links that were found in it."""

    row: int
    heading: str
    links: list[Link]
    is_empty: bool


class Submission(NamedTuple):
    person: Person
    rows: list[int]
    answers: list[Answer]


class Export(NamedTuple):
    """The students' submissions in a course system's export, and the headings of the columns that were used.

    ``notices`` are sentences on doubtful cases that the teacher should check.
    """

    name_columns: list[str]
    id_columns: list[str]
    link_columns: list[str]
    submissions: list[Submission]
    notices: list[str]


def read_export(data: bytes, choices: Choices) -> Export:
    """Read an export's students and their answers. Raises ``RefusedError`` or ``NoTextError``."""
    table, notices = table_in(data)
    links: _Links = defaultdict(dict)
    for row in table.rows:
        for column, cell in enumerate(row.cells):
            if found := links_in(cell):
                links[column][row.number] = found[-LINKS_MAX:]
    people = person_columns(table, choices.names, choices.identifier, links)
    if not people.names and not people.ids:
        raise table.refusal("has no names, identifiers or mail addresses", "names")
    chosen = filter(None, [choices.links] if isinstance(choices.links, str) else choices.links)
    columns = sorted({table.column(each, "links") for each in chosen}) or _answer_columns(
        table, links, notices
    )

    def answers_in(rows: list[Row]) -> list[Answer]:
        return [
            Answer(
                row.number,
                table.headings[column],
                links[column].get(row.number, []),
                _is_empty(row.cells[column]),
            )
            for row in rows
            for column in columns
        ]

    students = students_in(table.rows, people, trusts_ids=bool(choices.identifier))
    if len(students) == 1 and not choices.links:  # no other row can give a model answer away
        notices += [
            f"“{table.headings[first][:40]}” is marked. Check that it does not hold the model answer."
            for stem, (first, *_) in _by_stem(table.headings, columns).items()
            if not meaning.ANSWER.fullmatch(stem)
        ]
    return Export(
        [table.headings[column] for column in people.names or people.ids[:1]],
        [table.headings[column] for column in people.ids],
        [table.headings[column] for column in columns],
        [Submission(person, [row.number for row in rows], answers_in(rows)) for person, rows in students],
        notices + doubts_about(students),
    )


def _is_empty(cell: str) -> bool:
    return cell.strip("- \n") in ("", "<Unanswered>")


def _answer_columns(table: Table, links: _Links, notices: list[str]) -> list[int]:
    """The columns that hold the students' links, rather than the question's or the model answer's.

    Doubtful cases are added to ``notices``.

    Columns whose headings differ only in a number are treated as one. A quiz may shuffle its questions, so
    the same question can be under "Answer 1" for one student and under "Answer 2" for another.
    """
    groups = _by_stem(table.headings, sorted(links))
    titles = {stem: f"“{table.headings[columns[0]][:40]}”" for stem, columns in groups.items()}
    exercises = _moves_by_exercise(groups, links)
    given = _given_by_the_teacher(exercises)
    for stem in sorted(given):
        if _may_hold_the_answers(stem, exercises, table, groups):
            cause = (
                f"has the same link for everybody in {titles[stem]}, which may be theirs or the model answer"
            )
            raise table.refusal(cause, "links")
    doubts = [
        f"{titles[stem]} has the same link for everybody, so it is not marked. "
        "If it holds answers, change its heading to “Answer”."
        for stem in sorted(given)
    ]
    for moves in exercises:
        doubts += _doubts(table, {stem: rows for stem, rows in moves.items() if stem not in given}, titles)
    notices += dict.fromkeys(doubts)
    if not (kept := sorted(column for stem in groups.keys() - given for column in groups[stem])):
        raise table.refusal("has no link of a sandbox in any column of answers", "links")
    return kept


def _by_stem(headings: list[str], columns: list[int]) -> dict[str, list[int]]:
    """Group ``columns`` by their heading without numbers, so that "Answer 1" and "Answer 2" go together.

    A column is left out if its heading shows that the teacher wrote it, such as "Feedback".
    """
    stems = ["answer" if _CANVAS_QUESTION.match(each) else meaning.stem(each) for each in headings]
    numbers = [re.sub(r"\D", "", each) for each in headings]
    answered = {number for stem, number in zip(stems, numbers, strict=True) if meaning.ANSWER.fullmatch(stem)}
    groups: dict[str, list[int]] = {}
    for column in columns:
        # Without an "Answer 1" beside it, "Question 1" is a form's heading for the answers.
        is_question = meaning.QUESTION.fullmatch(stems[column]) and numbers[column] in answered
        if not is_question and not meaning.FROM_THE_TEACHER.fullmatch(stems[column]):
            groups.setdefault(stems[column], []).append(column)
    return groups


type _Moves = dict[str, dict[int, set[str]]]
"""The sandbox moves in all links to one exercise, by column heading (without numbers) and then by row."""


def _moves_by_exercise(groups: dict[str, list[int]], links: _Links) -> list[_Moves]:
    exercises: dict[str, _Moves] = defaultdict(dict)
    for stem, columns in groups.items():
        for row, found in (cell for column in columns for cell in links[column].items()):
            for fields in (link.fields for link in found):
                name = next(
                    (fields[key] for key in ("exercise", "rule", "one", "bank", "map") if key in fields), ""
                )
                exercises[name].setdefault(stem, {}).setdefault(row, set()).add(fields.get("moves", ""))
    return list(exercises.values())


def _alike_in_every_row(moves: _Moves) -> set[str]:
    """The headings, without numbers, of the columns whose links have the same moves for every student.

    Such a column probably holds the question or a model answer, whatever the language of its heading. A
    column whose heading says "answer" is never returned.
    """
    everybody = {row for rows in moves.values() for row in rows}
    return {
        stem
        for stem, rows in moves.items()
        if rows.keys() == everybody and len(set(map(frozenset, rows.values()))) == 1
        if not meaning.ANSWER.fullmatch(stem)
    }


def _given_by_the_teacher(exercises: list[_Moves]) -> set[str]:
    """Find the columns whose links come from the teacher, and return their headings without numbers.

    Such a column has the same link for all students. Also, either another column has differing links to the
    same exercise, or this column's links have no moves while another's have.
    """
    varying = {stem for moves in exercises for stem in moves.keys() - _alike_in_every_row(moves)}
    with_moves = {stem for moves in exercises for stem, rows in moves.items() if any(map(any, rows.values()))}
    beside_answers = {stem for moves in exercises if moves.keys() & varying for stem in moves}
    questions = {stem for moves in exercises for stem in moves if with_moves and stem not in with_moves}
    return (beside_answers | questions) - varying


def _may_hold_the_answers(
    stem: str, exercises: list[_Moves], table: Table, groups: dict[str, list[int]]
) -> bool:
    """Whether the columns named ``stem`` may hold students' answers, although all rows have the same link.

    A whole class may find the same moves. So the link is taken for the teacher's only if another column
    clearly has the answers. That column must show two of three signs: its heading says "answer", its heading
    has the same number as this one's (as in a quiz), or most of its rows have moves.
    """

    def numbers(each: str) -> set[str]:
        return {found[0] for column in groups[each] if (found := _LAST_NUMBER.search(table.headings[column]))}

    def has_the_answers(other: str, moves: _Moves) -> bool:
        answered = sum(map(any, moves[other].values()))
        signs = (
            bool(meaning.ANSWER.fullmatch(other)),
            bool(numbers(other) & numbers(stem)),
            2 * answered > len(moves[stem]),
        )
        return answered > 0 and sum(signs) >= 2

    own = [moves for moves in exercises if any(map(any, moves.get(stem, {}).values()))]
    return bool(own) and not any(
        has_the_answers(other, moves) for moves in own for other in moves.keys() - _alike_in_every_row(moves)
    )


def _may_hold_a_model(stem: str, moves: _Moves) -> bool:
    """Whether the columns named ``stem`` may hold the teacher's model answer instead of students' answers.

    That is suspected if the same link is in all their filled rows, and some student also has a different
    link.
    """
    rows = moves[stem]
    recurring = set.intersection(*rows.values()) - {""}
    if meaning.ANSWER.fullmatch(stem) or len(rows) < 2 or not recurring:
        return False
    return any(other.get(row, set()) - recurring - {""} for other in moves.values() for row in rows)


def _doubts(table: Table, moves: _Moves, titles: dict[str, str]) -> list[str]:
    alike, rows = _alike_in_every_row(moves), [row for each in moves.values() for row in each]
    where = " and ".join(titles[stem] for stem in moves)
    is_tie = len(alike) > 1 and 2 * len(set(rows)) > len(table.rows)
    if is_tie or any(_may_hold_a_model(stem, moves) for stem in moves):
        raise table.refusal(f"may have the model answer among {where}", "links")
    if alike and len(set(rows)) > 1:
        return [f"All links to an exercise in {where} are equal. Check that they are not the model answer."]
    if len(set(rows)) < len(rows):
        return [f"Some rows answer one exercise in {where}. The best counts, unless you choose a column."]
    if len({bool(meaning.ANSWER.fullmatch(stem)) for stem in moves}) > 1:
        return [f"The links in {where} are marked. Check that the students wrote them all."]
    return []
