"""Converts the marks (points) of a student's program to the ``results.json`` file that Gradescope reads."""

from __future__ import annotations

from typing import Any

from consensus.course.judge.hidden import FIRST_NUMBER as FIRST_HIDDEN_SET
from consensus.course.judge.judging import Judged


def results(judged: Judged) -> dict[str, Any]:
    """Build the contents of ``results.json``.

    Each test set becomes one Gradescope test, whose output explains the lost marks. A set's ``marks`` is its
    score, and ``of`` is its maximum score.
    """
    return {
        "output": "\n".join(judged.remarks),
        "execution_time": round(sum(set_marks.seconds for set_marks in judged.sets)),
        "tests": [
            {
                "number": str(set_marks.number),
                "name": f"Set {set_marks.number}: {set_marks.title}",
                "score": set_marks.marks,
                "max_score": set_marks.of,
                "status": "passed" if set_marks.marks == set_marks.of else "failed",
                "visibility": "hidden" if set_marks.number >= FIRST_HIDDEN_SET else "visible",
                "output": "\n".join(set_marks.sentences()),
            }
            for set_marks in judged.sets
        ],
    }
