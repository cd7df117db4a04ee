"""The marks of a class, as JSON, as CSV and in a sentence."""

import msgspec

from consensus.files.downloads import csv_text


class Mark(msgspec.Struct):
    """The result of one answer to an exercise.

    It has met ``reached`` of the goal's conditions, of which there are ``of``. The student made ``moves``
    moves.
    """

    row: int
    name: str
    solved: bool
    reached: int
    of: int
    moves: int
    reason: str
    link: str
    points: float


class Student(msgspec.Struct):
    """One student's result, with the best attempt at each exercise in ``answers``.

    ``ids`` has the student's value in each of the export's columns of identifiers.
    """

    name: str
    ids: tuple[str, ...]
    rows: list[int]
    points: float
    answers: dict[str, Mark]


class Unmatched(msgspec.Struct):
    name: str
    ids: tuple[str, ...]
    reason: str


class Entered(msgspec.Struct):
    """The result of filling a gradebook: ``matched`` students were found, and have points in ``column``."""

    column: str
    matched: int
    unmatched: list[Unmatched]


class Marks(msgspec.Struct, omit_defaults=True):
    """The marks of a whole class.

    ``sheet`` maps each exercise to its maximum points. ``attempts`` maps each exercise to its mark for every
    row of the export. ``exercise``, ``link_column`` and ``answers`` are set only if there is a single
    exercise.
    """

    sheet: dict[str, float]
    name_columns: list[str]
    id_columns: list[str]
    link_columns: list[str]
    students: list[Student]
    notices: list[str]
    gradebook: Entered | None = None
    exercise: str | None = None
    link_column: str | None = None
    answers: list[Mark] = []
    attempts: dict[str, list[Mark]] = {}

    def as_csv(self) -> str:
        rows = [self._cells(student) for student in self.students]
        return csv_text([[heading for heading, _ in rows[0]], *([cell for _, cell in row] for row in rows)])

    def _cells(self, student: Student) -> list[tuple[str, object]]:
        ids = list(zip(self.id_columns, student.ids, strict=True))
        if self.exercise:
            mark = student.answers[self.exercise]
            return [
                *(msgspec.structs.asdict(mark) | {"solved": "yes" if mark.solved else "no"}).items(),
                *ids,
            ]
        marks = student.answers.items()
        return [
            ("row", student.rows[0]),
            ("name", student.name),
            *ids,
            ("points", student.points),
            *((name, mark.points) for name, mark in marks),
            *((f"{name} {key}", getattr(mark, key)) for name, mark in marks for key in ("reason", "link")),
        ]

    def summary(self) -> str:
        solved = sum(all(mark.solved for mark in each.answers.values()) for each in self.students)
        what = "" if self.exercise else " every exercise"
        book, total = self.gradebook, len(self.students)
        return (
            f"{solved:,} of {total:,} solved{what}. The names are from {_quoted(self.name_columns)}, "
            f"and the links from {_quoted(self.link_columns)}."
        ) + (f" {_quoted([book.column])} is filled in for {book.matched:,} of {total:,}." if book else "")


def rounded(points: float) -> float:
    """Round ``points`` to two decimals. A whole number becomes an int, so that it prints as 3, not 3.0."""
    points = round(points, 2)
    return int(points) if points == int(points) else points


def _quoted(headings: list[str]) -> str:
    return " and ".join(f"“{heading[:40]}”" for heading in headings)
