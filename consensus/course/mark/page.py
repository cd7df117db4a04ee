"""Marks answers for the playground's marking page. Requests and results are JSON, with files in base64."""

import msgspec

from consensus.course.mark import gradebook
from consensus.course.mark.export import Choices, read_export
from consensus.course.mark.marking import Progress, mark
from consensus.files import NoTextError
from consensus.sandbox.exercises.exercise import Exercise
from consensus.sandbox.shape import RefusedError


class _File(msgspec.Struct):
    name: str
    data: bytes


class _Request(msgspec.Struct):
    sheet: list[Exercise]
    answers: _File
    choices: Choices
    gradebook: _File | None = None
    points_column: str = ""
    student_column: str = ""


def mark_json(request: str, on_progress: Progress) -> bytes:
    asked = msgspec.json.decode(request, type=_Request)
    file, book = asked.answers, None
    try:
        export = read_export(file.data, asked.choices)
        if asked.gradebook:
            file = asked.gradebook
            book = gradebook.read(file.data, asked.points_column, asked.student_column, export)
    except (RefusedError, NoTextError) as error:
        return msgspec.json.encode({"refused": f"{file.name}: {error}"})
    marks = mark(asked.sheet, export, on_progress=on_progress)
    filled = gradebook.fill(book, export, marks) if book else None
    return msgspec.json.encode(
        {"marks": marks, "summary": marks.summary(), "csv": marks.as_csv(), "gradebook": filled}
    )
