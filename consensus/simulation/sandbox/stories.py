"""The stories of Learn, in ``stories.yaml``, and the puzzles. A story is moves, captions and questions."""

from __future__ import annotations

from functools import cache
from pathlib import Path

import msgspec

from consensus.simulation.stepping.rules import RULES
from consensus.text_files import strict_yaml


class Question(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """``answer`` is the index of the right choice."""

    ask: str
    choices: list[str]
    answer: int


class Story(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """``card`` is the beat that its card shows, and ``scenario`` one that does the same on real processes."""

    name: str
    title: str
    about: str
    bank: str
    moves: list[str]
    card: int
    captions: dict[int, str] = {}
    questions: dict[int, Question] = {}
    scenario: str = ""


class Puzzle(msgspec.Struct, frozen=True):
    """A sandbox with the rule ``name`` switched off, in which one transfer has been sent."""

    name: str
    title: str
    without: str
    goal: str
    source: str
    fewest_moves: int
    bank: str
    moves: list[str]


@cache
def stories() -> list[Story]:
    document, _ = strict_yaml.load(Path(__file__).with_suffix(".yaml").read_text(encoding="utf-8"))
    return msgspec.convert(document, list[Story])


def puzzles() -> list[Puzzle]:
    return [
        Puzzle(
            name,
            rule.title,
            rule.without,
            rule.goal,
            rule.source,
            rule.fewest_moves,
            *(("2x1", ["pay 1 1-6 5"]) if rule.is_two_phase_commit else ("1x3", ["pay 1 1-2 5"])),
        )
        for name, rule in RULES.items()
    ]
