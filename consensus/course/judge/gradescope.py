"""Writes a program's marks as the ``results.json`` file that Gradescope reads."""

from pathlib import Path
from typing import Any

import msgspec

from consensus.atomic import replacing
from consensus.course.judge.hidden import FIRST_NUMBER as FIRST_HIDDEN_SET
from consensus.course.judge.judging import Judged


def write_results(path: Path, judged: Judged) -> None:
    """Replace the file in one step, so that it is valid whenever the judge is killed."""
    data = msgspec.json.format(msgspec.json.encode(results(judged)))
    if path.exists() and not path.is_file():  # such as /dev/stdout
        path.write_bytes(data)
        return
    with replacing(path, path.with_name(f".{path.name}.new")) as draft:
        draft.write_bytes(data)


def results(judged: Judged) -> dict[str, Any]:
    """Build the contents of Gradescope's ``results.json``, with one test for each set.

    Gradescope needs a score, so there is one even if the judge itself has failed.
    """
    notes = [f"not tested: {text}" for text in judged.untested] + judged.remarks
    if judged.failure:
        notes = [f"No mark: the judge failed, not the program. Tell your teacher: {judged.failure}"]
    return {
        "score": judged.marks,
        "output": "\n".join(notes),
        "execution_time": round(sum(set_marks.seconds for set_marks in judged.sets)),
        "extra_data": {"judged": not judged.failure},
        "tests": [
            {
                "number": str(set_marks.number),
                "name": f"Set {set_marks.number}: {set_marks.title}",
                "score": set_marks.marks,
                "max_score": set_marks.of,
                "status": "passed" if set_marks.of and set_marks.marks == set_marks.of else "failed",
                "visibility": "hidden" if set_marks.number >= FIRST_HIDDEN_SET else "visible",
                "output": "\n".join(
                    set_marks.sentences() + [f"not tested: {text}" for text in set_marks.untested]
                ),
            }
            for set_marks in judged.sets
        ],
    }
