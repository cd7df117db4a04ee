"""Builds the ``progress`` field of a scenario's run from the lines that ``manage.py scenario`` prints."""

from __future__ import annotations

from typing import Any


def apply_line(progress: dict[str, Any], line: dict[str, Any]) -> dict[str, Any]:
    """Return ``progress`` updated with one line of output, which has been parsed from JSON.

    The result may have the keys below. A name in parentheses is the class in
    :mod:`consensus.scenarios.runner` whose JSON form is stored under that key.

    * ``steps``: the finished steps (``Done``).
    * ``answers``: the correct answers to the questions asked so far (``Answer``).
    * ``prepares``: a sentence about the preparations before the first step.
    * ``begins``: the caption of the running step.
    * ``doing``: a sentence about that step's progress.
    * ``waits``: the step that waits for a click (``WaitingStep``). The lab's service adds the key
      ``clicked`` to it once the visitor has clicked.
    * ``first``: the index of the step that the last click started.
    * ``of``: the total number of steps.
    * ``looked``: the state of the nodes before the next step (``NodesSnapshot``).
    * ``balances``: the ``balances`` of every such snapshot, by the number of steps that were finished then.
    """
    # "prepares", "begins" and "doing" describe only the current moment, so they are not carried over.
    carried_over = {"steps": progress.get("steps", [])}
    carried_over |= {
        name: progress[name]
        for name in ("answers", "looked", "balances", "first", "of", "waits")
        if name in progress
    }
    match line:
        case {"begins": caption}:
            if "waits" in carried_over:  # a click has started this step
                carried_over["first"] = carried_over.pop("waits")["step"]
            return carried_over | {"begins": caption}
        case {"doing": text}:
            return progress | {"doing": text}
        case {"step": finished_step}:
            return carried_over | {"steps": [*carried_over["steps"], finished_step]}
        case {"waits": waiting_step}:
            return carried_over | {"waits": waiting_step, "of": waiting_step["of"]}
        case {"answer": answer}:
            return carried_over | {"answers": [*progress.get("answers", ()), answer]}
        case {"looked": snapshot}:
            balances = {**progress.get("balances", {}), str(len(carried_over["steps"])): snapshot["balances"]}
            return carried_over | {"looked": snapshot, "balances": balances}
        case {"prepares": text}:
            return carried_over | {"prepares": text}
    return carried_over
