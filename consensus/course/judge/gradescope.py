"""Converts a program's marks (its score) to the ``results.json`` that Gradescope reads from an autograder."""

from __future__ import annotations

from typing import Any

from consensus.course.judge.hidden import FIRST_NUMBER as FIRST_HIDDEN_SET
from consensus.course.judge.judging import Judged


def results(judged: Judged) -> dict[str, Any]:
    """Build the document: one test per set, whose output explains each lost mark."""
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
