"""The marks of a class, as JSON, as CSV and in a sentence."""

import msgspec

from consensus.files.downloads import csv_text


class Mark(msgspec.Struct):
    """One answer's result: it has met ``reached`` out of ``of`` conditions, in ``moves`` moves by hand."""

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
    """``ids`` belong to the export's ``id_columns``. ``answers`` has the best attempt at each exercise."""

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
    """``sheet`` has the full points of each exercise, and ``attempts`` its mark for each row of the export.

    ``exercise``, ``link_column`` and ``answers`` are set if there is only one exercise.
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
    """To two decimals. A whole number is written without any."""
    points = round(points, 2)
    return int(points) if points == int(points) else points


def _quoted(headings: list[str]) -> str:
    return " and ".join(f"“{heading[:40]}”" for heading in headings)
