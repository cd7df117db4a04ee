"""From a course system's export to the table of marks. Of a student's link, only the moves are played."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from typing import Final

import msgspec

from consensus.simulation.sandbox.exercises.exercise import Exercise, fragment_of
from consensus.simulation.sandbox.exercises.export import Submission, one_line, read_export
from consensus.simulation.sandbox.exercises.links import Link
from consensus.simulation.sandbox.play import MOVES_MAX, Request, attempt
from consensus.simulation.sandbox.shape import RefusedError
from consensus.spreadsheets import NoTextError, decode_file
from consensus.text_files.downloads import csv_text

LOCAL_SANDBOX: Final = "http://127.0.0.1:8000/lab/step/"
_LINK_CHARS_MAX: Final = 60 * MOVES_MAX
_attempt = lru_cache(maxsize=1_024)(attempt)
"""In a large class, many students find the same moves."""
Progress = Callable[[int, int], object]
"""Gets how many answers are marked, and how many there are."""


class Mark(msgspec.Struct):
    """An answer has ``reached`` so many ``of`` the conditions, with so many ``moves`` by hand."""

    row: int
    name: str
    solved: bool
    reached: int
    of: int
    moves: int
    reason: str
    link: str


class Marks(msgspec.Struct):
    exercise: str
    name_columns: list[str]
    link_column: str
    answers: list[Mark]

    def as_csv(self) -> str:
        rows = [
            msgspec.structs.asdict(each) | {"solved": "yes" if each.solved else "no"} for each in self.answers
        ]
        return csv_text([Mark.__struct_fields__, *(row.values() for row in rows)])

    def summary(self) -> str:
        names = " and ".join(f"“{heading[:40]}”" for heading in self.name_columns)
        return (
            f"{sum(each.solved for each in self.answers):,} of {len(self.answers):,} solved. "
            f"The names are from {names}, and the links from “{self.link_column[:40]}”."
        )


def mark(
    exercise: Exercise,
    table: str,
    *,
    name_columns: Sequence[str] = (),
    link_column: str = "",
    sandbox: str = "",
    on_progress: Progress = lambda *_: None,
) -> Marks:
    """The table's links lead to ``sandbox``, or else to the one that most students have used.

    Raises:
        RefusedError: the text is no table of answers.
    """
    export = read_export(table, partial(_fits, exercise), name_columns, link_column)
    addresses = Counter(each.link.address for each in export.submissions if each.link and each.link.address)
    sandbox = sandbox or max(addresses, key=addresses.__getitem__, default=LOCAL_SANDBOX)
    answers = []
    for submission in export.submissions:
        answers.append(_mark(exercise, submission, sandbox))
        on_progress(len(answers), len(export.submissions))
    return Marks(exercise.name, export.name_columns, export.link_column, answers)


def _mark(exercise: Exercise, submission: Submission, sandbox: str) -> Mark:
    def row(
        reason: str, shown: dict[str, str], solved: bool = False, reached: int = 0, moves: int = 0
    ) -> Mark:
        fragment = fragment_of(shown)
        link = sandbox + fragment if shown and len(fragment) <= _LINK_CHARS_MAX else ""
        of = len(exercise.goal)
        return Mark(submission.row, submission.name, solved, reached, of, moves, one_line(reason), link)

    link = submission.link
    if link is None:
        return row(
            "Nothing was handed in." if submission.is_empty else "The answer has no link of a sandbox.", {}
        )
    if link.is_cut:
        return row("The link is damaged: a part of its moves was cut off.", {})
    theirs: dict[str, str] = {
        name: link.fields[name] for name in ("story", "one", "bank", "rule", "moves") if name in link.fields
    }
    name = link.fields.get("exercise", exercise.name)
    if not link.fields or (not theirs and name != exercise.name and exercise.name.startswith(name)):
        return row("The link is damaged: it was cut off before its moves.", {})
    if name != exercise.name:
        return row(f"The link is for another exercise, “{name[:60]}”.", {"exercise": name} | theirs)
    # Without the exercise around them, the moves show what the student did instead.
    if not link.fields.keys() & {"story", "one", "bank"} and "exercise" in link.fields:
        theirs = {"one": exercise.one, "bank": exercise.bank, "rule": exercise.rule} | theirs
    if difference := _difference(exercise, link):
        return row(difference, theirs)
    moves, at = link.listed("moves") or exercise.start, link.fields.get("at", "")
    try:
        played = _attempt(exercise.request(moves), int(at) if re.fullmatch("[0-9]{1,3}", at) else 0)
    except Exception as error:  # with a rule off, replicas can reach states for which they were not written
        return row(f"The sandbox has failed on these moves ({error!r:.80}), so mark them by hand.", theirs)
    shown = exercise.link_fields() | {"moves": ",".join(moves), "at": str(played.beat)}
    return row(
        played.reason, shown if played.has_begun else theirs, played.is_solved, played.reached, played.moves
    )


def _fits(exercise: Exercise, link: Link) -> bool:
    return link.fields.get("exercise", exercise.name) == exercise.name and not _difference(exercise, link)


def _difference(exercise: Exercise, link: Link) -> str:
    """How the link's sandbox differs from the teacher's. An exercise or a puzzle's rule implies its nodes."""
    fields = link.fields
    if "story" in fields:
        return "The link is that of a story."
    if others := sorted(set(link.listed("rule")) - set(exercise.rule.split(","))):
        return f"The link switches off the rule “{others[0][:40]}”."
    wanted = f"one={exercise.one}" if exercise.one else f"bank={exercise.bank}"
    implied = wanted if fields.keys() & {"exercise", "rule"} else f"bank={Request().bank}"
    given = next((f"{name}={fields[name]}" for name in ("one", "bank") if name in fields), implied)
    return "" if given == wanted else f"The link changes the start: it has {given[:40]} instead of {wanted}."


class _PageRequest(msgspec.Struct):
    exercise: Exercise
    file: bytes
    name_columns: list[str] = []
    link_column: str = ""


def mark_json(request: str, on_progress: Progress) -> bytes:
    """For the playground's page, which sends the file in base64."""
    asked = msgspec.json.decode(request, type=_PageRequest)
    try:
        marks = mark(
            asked.exercise,
            decode_file(asked.file),
            name_columns=asked.name_columns,
            link_column=asked.link_column,
            on_progress=on_progress,
        )
    except (RefusedError, NoTextError) as error:
        return msgspec.json.encode({"refused": str(error)})
    return msgspec.json.encode({"answers": marks.answers, "summary": marks.summary(), "csv": marks.as_csv()})
