"""Builds the ``progress`` field of a scenario's run from the lines that ``manage.py scenario`` prints."""

from __future__ import annotations

from typing import Any


def after(progress: dict[str, Any], line: dict[str, Any]) -> dict[str, Any]:
    """Return ``progress`` updated with one output line.

    The result may have the keys below. A name in parentheses is the class in
    :mod:`consensus.scenarios.runner` whose JSON form is stored under that key.

    * ``steps``: the finished steps (``Done``).
    * ``answers``: the true answers to the questions so far (``Answer``).
    * ``prepares``: a sentence about the preparations before the first step.
    * ``begins``: the caption of the running step.
    * ``doing``: a sentence about that step's progress.
    * ``waits``: the step that waits for a click (``WaitingStep``). ``clicked`` is added once the click is
      sent.
    * ``first``: the index of the step that the last click started.
    * ``of``: the total number of steps.
    * ``looked``: the state of the nodes before the next step (``NodesSnapshot``).
    """
    carried_over = {"steps": progress.get("steps", [])}
    carried_over |= {
        name: progress[name] for name in ("answers", "looked", "first", "of", "waits") if name in progress
    }
    match line:
        case {"begins": caption}:
            if "waits" in carried_over:  # a click has started this step
                carried_over["first"] = carried_over.pop("waits")["step"]
            return carried_over | {"begins": caption}
        case {"doing": text}:
            return progress | {"doing": text}
        case {"step": step}:
            return carried_over | {"steps": [*carried_over["steps"], step]}
        case {"waits": wait}:
            return carried_over | {"waits": wait, "of": wait["of"]}
        case {"answer": answer}:
            return carried_over | {"answers": [*progress.get("answers", ()), answer]}
    return carried_over | {name: line[name] for name in ("prepares", "looked") if name in line}
