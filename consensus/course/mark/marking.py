"""Marks the students' answers in a course system's export.

Only the moves are taken from a student's link. They are played in the teacher's version of the exercise.
"""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import groupby
from typing import Final

import msgspec

from consensus.course.mark.export import Export, Submission
from consensus.course.mark.links import Link
from consensus.course.mark.results import Mark, Marks, Student, rounded
from consensus.course.mark.table import one_line
from consensus.sandbox.exercises.exercise import GRAPH, SETUP, Exercise, fragment_of
from consensus.sandbox.play import BEATS_MAX, MOVES_MAX, Attempt, Request, attempt

LOCAL_SANDBOX: Final = "http://127.0.0.1:8000/lab/step/"
_LINK_CHARS_MAX: Final = 60 * MOVES_MAX
_PLAYED: Final = ("map", "one", "bank")
"""The fields of a link that say what the sandbox plays.

If a link has several, the first in this order wins.
"""
_BY_HAND: Final = "so mark them by hand."
_attempt = lru_cache(maxsize=1_024)(attempt)
"""Plays a student's moves in an exercise. Results are cached, since many students find the same moves."""
type Progress = Callable[[int, int], object]
"""A callback that gets the number of students marked so far, and the total number of students."""


def mark(
    sheet: Sequence[Exercise], export: Export, *, sandbox: str = "", on_progress: Progress = lambda *_: None
) -> Marks:
    """Mark each student's answers to the exercises of ``sheet``.

    The links in the result lead to the address ``sandbox``, or else to the one that most students have used.
    """
    answers = [answer for each in export.submissions for answer in each.answers]
    used_addresses = [link.address for answer in answers for link in answer.links[-1:] if link.address]
    # The sandbox passes a link about FM on to the partitioner's page.
    addresses = Counter(address.replace("/shards/by-hand/", "/lab/step/") for address in used_addresses)
    sandbox = sandbox or max(addresses, key=addresses.__getitem__, default=LOCAL_SANDBOX)
    full = {exercise.name: rounded(exercise.points) for exercise in sheet}
    marks = Marks(full, export.name_columns, export.id_columns, export.link_columns, [], [*export.notices])
    marks.attempts = {name: [] for name in full}
    for submission in export.submissions:
        person, best = submission.person, {}
        for exercise in sheet:
            tried = _attempts(exercise, submission, sheet, sandbox)
            best[exercise.name] = max(reversed(tried), key=_merit)
            marks.notices += [f"Row {each.row}: {each.reason}" for each in tried if _BY_HAND in each.reason]
            marks.attempts[exercise.name] += (
                max(reversed(_attempts(exercise, row, sheet, sandbox)), key=_merit)
                for row in _rows_of(submission)
            )
        total = rounded(sum(each.points for each in best.values()))
        marks.students.append(Student(person.label, person.ids, submission.rows, total, best))
        on_progress(len(marks.students), len(export.submissions))
    for attempts in marks.attempts.values():
        attempts.sort(key=lambda each: each.row)
    if len(sheet) == 1:
        (exercise,) = sheet
        used = Counter(
            each.heading for each in answers if any(_is_for(exercise, link) for link in each.links)
        )
        marks.exercise, marks.link_column = exercise.name, max(export.link_columns, key=used.__getitem__)
        marks.answers = [student.answers[exercise.name] for student in marks.students]
    return marks


def _rows_of(submission: Submission) -> list[Submission]:
    """Split a student's submission into one submission for each of its rows."""
    rows = groupby(submission.answers, key=lambda answer: answer.row)
    return [Submission(submission.person, [row], list(answers)) for row, answers in rows]


def _merit(mark: Mark) -> tuple[bool, float, int, bool]:
    return mark.solved, mark.points, mark.reached, mark.moves > 0


def _attempts(
    exercise: Exercise, submission: Submission, sheet: Sequence[Exercise], sandbox: str
) -> list[Mark]:
    """A mark for each link that the student has handed in for ``exercise``.

    Without such a link, there is one mark, which says what was handed in instead.
    """

    def blank(row: int, reason: str = "") -> Mark:
        return Mark(row, submission.person.label, False, 0, len(exercise.goal), 0, reason, "", 0)

    def answers_another_question(link: Link) -> bool:
        has_others = len(submission.answers) > 1 and {"exercise", "moves"} <= link.fields.keys()
        return has_others or any(_is_for(other, link) for other in sheet)

    links = [(answer.row, link) for answer in submission.answers for link in answer.links]
    own = [(row, link) for row, link in links if _is_for(exercise, link)]
    own = [(row, link) for row, link in own if "moves" in link.fields] or own
    if own := own or [(row, link) for row, link in links if not answers_another_question(link)][-1:]:
        return [_mark(exercise, link, blank(row), sandbox) for row, link in own]
    if words := [answer for answer in submission.answers if not answer.links and not answer.is_empty]:
        return [blank(words[-1].row, "The answer has no link of a sandbox.")]
    return [blank(submission.rows[0], f"Nothing was handed in{' for this exercise' if links else ''}.")]


def _points(exercise: Exercise, played: Attempt) -> float:
    """The points for an attempt, with partial credit for each condition of the goal that it has met.

    Conditions that come true without any move earn nothing. An attempt with a forbidden move gets 0.
    """
    if played.is_solved:
        return rounded(exercise.points)
    free = _attempt(msgspec.structs.replace(exercise.request(exercise.start), ahead=BEATS_MAX)).reached
    if played.is_disqualified or played.reached <= free:
        return 0
    return rounded(exercise.points * (played.reached - free) / (len(exercise.goal) - free))


def _mark(exercise: Exercise, link: Link, blank: Mark, sandbox: str) -> Mark:
    def row(reason: str, shown: dict[str, str]) -> Mark:
        fragment = fragment_of(shown)
        address = sandbox + fragment if shown and len(fragment) <= _LINK_CHARS_MAX else ""
        return msgspec.structs.replace(blank, reason=one_line(reason), link=address)

    if link.is_cut:
        return row("The link is damaged: a part of its moves was cut off.", {})
    theirs: dict[str, str] = {
        name: link.fields[name] for name in ("story", *SETUP, *GRAPH, "moves") if name in link.fields
    }
    name = link.fields.get("exercise", exercise.name)
    if not link.fields or (not theirs and name != exercise.name and exercise.name.startswith(name)):
        return row("The link is damaged: it was cut off before its moves.", {})
    if name != exercise.name:
        return row(f"The link is for another exercise, “{name[:60]}”.", {"exercise": name} | theirs)
    # Without the exercise around them, the moves show what the student did instead.
    if not link.fields.keys() & {"story", "one", "bank", "map", "nets"} and "exercise" in link.fields:
        theirs = {key: getattr(exercise, key) for key in (*SETUP, *GRAPH)} | theirs
    if difference := _difference(exercise, link):
        return row(difference, theirs)
    moves, at = link.listed("moves") or exercise.start, link.fields.get("at", "")
    try:
        played = _attempt(exercise.request(moves), int(at) if re.fullmatch("[0-9]{1,3}", at) else 0)
    except Exception as error:  # with a rule off, replicas can reach states for which they were not written
        return row(f"The sandbox has failed on these moves ({error!r:.80}), {_BY_HAND}", theirs)
    shown = exercise.link_fields() | {"homework": "", "moves": ",".join(moves), "at": str(played.beat)}
    return msgspec.structs.replace(
        row(played.reason, shown if played.has_begun else theirs),
        solved=played.is_solved,
        reached=played.reached,
        moves=played.moves,
        points=_points(exercise, played),
    )


def _is_for(exercise: Exercise, link: Link) -> bool:
    """Whether ``link`` answers ``exercise``: it names the exercise, or names none and has the same setup."""
    name = link.fields.get("exercise")
    return not _difference(exercise, link) if name is None else name == exercise.name


def _difference(exercise: Exercise, link: Link) -> str:
    """A sentence on how the setup in a student's link differs from the exercise; empty if it does not.

    A link that names an exercise or a puzzle's rule may omit the size of the bank.
    """
    fields = link.fields
    if "story" in fields:
        return "The link is that of a story."
    if others := sorted(set(link.listed("rule")) - set(exercise.rule.split(","))):
        return f"The link switches off the rule “{others[0][:40]}”."
    if difference := _difference_of_variants(exercise, link):
        return difference
    if exercise.nets or "nets" in fields:
        return _difference_of_graphs(exercise, link)
    wanted = next(f"{name}={value}" for name in _PLAYED if (value := getattr(exercise, name)))
    implied = wanted if fields.keys() & {"exercise", "rule"} else f"bank={Request().bank}"
    given = next((f"{name}={fields[name]}" for name in _PLAYED if name in fields), implied)
    return "" if given == wanted else f"The link changes the start: it has {given[:40]} instead of {wanted}."


def _difference_of_variants(exercise: Exercise, link: Link) -> str:
    """A sentence on how the link's protocol variants differ from the exercise's; empty if they do not.

    A variant is an optional change to the protocol in the sandbox. A link that only names the exercise need
    not list the variants, since it gets them from the exercise.
    """
    wanted, given = set(exercise.variant.split(",")) - {""}, set(link.listed("variant"))
    if others := sorted(given - wanted):
        return f"The link switches on the variant “{others[0][:40]}”."
    is_implied = "exercise" in link.fields and "goal" not in link.fields
    missing = [] if is_implied else sorted(wanted - given)
    return f"The link lacks the variant “{missing[0]}”." if missing else ""


def _difference_of_graphs(exercise: Exercise, link: Link) -> str:
    fields = link.fields
    if not exercise.nets:
        return "The link is that of the partitioner."
    if fields.keys() & _PLAYED or not fields.keys() & {"exercise", "nets"}:
        return "The link is not that of the partitioner."
    changed = [key for key in GRAPH if fields.get(key, getattr(exercise, key)) != getattr(exercise, key)]
    return f"The link changes the {changed[0]} of the hypergraph." if changed else ""
