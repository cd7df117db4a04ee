"""Converts a program's marks (its score) to the ``results.json`` that Gradescope reads from an autograder."""

from __future__ import annotations

from typing import Any

from consensus.course.judge.hidden import FIRST_NUMBER
from consensus.course.judge.judging import Judged


def results(judged: Judged) -> dict[str, Any]:
    """Build the document: one test per set, whose output explains each lost mark."""
    return {
        "output": "\n".join(judged.remarks),
        "execution_time": round(sum(marks.seconds for marks in judged.sets)),
        "tests": [
            {
                "number": str(marks.number),
                "name": f"Set {marks.number}: {marks.title}",
                "score": marks.marks,
                "max_score": marks.of,
                "status": "passed" if marks.marks == marks.of else "failed",
                "visibility": "hidden" if marks.number >= FIRST_NUMBER else "visible",
                "output": "\n".join(marks.sentences()),
            }
            for marks in judged.sets
        ],
    }
