"""Computes the progress of a scenario from the output lines of its command."""

from __future__ import annotations

from typing import Any


def after(progress: dict[str, Any], line: dict[str, Any]) -> dict[str, Any]:
    """Apply an output line to ``progress`` and return the new one.

    ``steps``, ``answers``
        the finished steps and the answers to questions: :class:`consensus.scenarios.runner.Done` and
        ``Answer`` as documents.
    ``prepares``
        a sentence about the work before the first step.
    ``begins``
        caption of the running step; ``doing``: a sentence about its progress.
    ``waits``
        the step that waits for a click: ``Wait`` as a document, with ``clicked`` once the click was sent.
    ``first``, ``of``
        index of the step that the last click started, and the number of steps.
    ``looked``
        the state of the nodes before the next step: ``Look`` as a document.
    """
    kept = {"steps": progress.get("steps", [])}
    kept |= {
        name: progress[name] for name in ("answers", "looked", "first", "of", "waits") if name in progress
    }
    match line:
        case {"begins": caption}:
            first = {"first": kept.pop("waits")["step"]} if "waits" in kept else {}
            return kept | first | {"begins": caption}
        case {"doing": text}:
            return progress | {"doing": text}
        case {"step": step}:
            return kept | {"steps": [*kept["steps"], step]}
        case {"waits": wait}:
            return kept | {"waits": wait, "of": wait["of"]}
        case {"answer": answer}:
            return kept | {"answers": [*progress.get("answers", ()), answer]}
    return kept | {name: line[name] for name in ("prepares", "looked") if name in line}
