"""Lists the stories and exercises of the page *Learn*, for that page and for the sandbox's script."""

from itertools import pairwise
from typing import Any, Final

import msgspec
from django.urls import reverse

from consensus.files.small_graph import graph_of
from consensus.sandbox.boards.rules import RULES as BANK_RULES
from consensus.sandbox.exercises.exercise import Exercise
from consensus.sandbox.exercises.files import exercises, opening_of, puzzles
from consensus.sandbox.fm.stories import graph_stories
from consensus.sandbox.one_value.rules import RULES
from consensus.sandbox.stories import CHAPTERS, chapter_of, one_value_stories, sharding_stories, stories
from consensus.sandbox.variants import VARIANTS

FIRST_PATH: Final = ("agreeing", "one-round", "leader-dies", "plain-commit", "across-clusters", "plain-move")
"""The stories that Learn shows first, above its chapters."""
_KINDS: Final = (
    ("stories", "story", "story"),
    ("exercises", "exercise", "exercise"),
    ("puzzles", "puzzle", "rule"),
)
"""The kinds of item in a chapter of Learn, in the order in which they appear.

Each has its key in the result of :func:`shelf`, its name, and the URL parameter that opens such an item.
"""


def shelf() -> dict[str, Any]:
    """The chapters, stories, exercises and puzzles of Learn.

    A story's ``scenario`` is the URL of a scenario that shows the same on real processes. A story with a
    ``graph`` is about the partitioner, and plays on the page that runs it step by step. An exercise with
    ``shows_disks`` opens in the view of each node's memory and disk, instead of the view of messages.
    """
    listed: list[dict[str, Any]] = [
        msgspec.to_builtins(story, str_keys=True)
        | {"chapter": name, "query": story.query, "asks": story.asks}
        for name in CHAPTERS
        for story in (*one_value_stories(), *stories(), *sharding_stories())
        if story.chapter == name
    ]
    for story in listed:
        story["scenario"] = story["scenario"] and reverse("scenario", args=[story["scenario"]])
    listed += [
        {"name": story.name, "title": story.title, "about": story.about, "chapter": "partitioner"}
        | {
            "answers": story.answers,
            "asks": " ".join(each.question.ask for each in story.beats if each.question),
        }
        | {"graph": msgspec.json.encode(graph_of(*msgspec.structs.astuple(story.graphs[0]))).decode()}
        for story in graph_stories()
    ]
    offered = {
        "chapters": {name: chapter._asdict() for name, chapter in CHAPTERS.items()},
        "stories": listed,
        "first_path": FIRST_PATH,
        "exercises": [
            msgspec.to_builtins(each.published())
            | {"chapter": chapter, "number": number, "shows_disks": chapter == "wal"}
            for number, each in enumerate(exercises(), 1)
            for chapter in [_chapter_of(each)]
        ],
        "puzzles": [
            msgspec.to_builtins(each)
            | {"chapter": chapter_of(each.bank, each.start + each.solution), "opening": opening_of(each)}
            | {"shows_disks": each.rule.endswith("-on-disk")}
            for each in puzzles()
        ],
        "bank_rules": {
            name: {"without": rule.without, "source": rule.source} for name, rule in BANK_RULES.items()
        },
        "variants": VARIANTS,
        "one_value_rules": {name: rule._asdict() for name, rule in RULES.items()},
    }
    return with_leads(offered)


def _chapter_of(exercise: Exercise) -> str:
    if exercise.nets:
        return "partitioner"
    return "sharding" if exercise.map else chapter_of(exercise.bank, exercise.start, exercise.name)


def with_leads(offered: dict[str, Any]) -> dict[str, Any]:
    """Add the key ``lead`` to the stories, exercises and puzzles in ``offered``, and return ``offered``.

    ``lead`` has the label and the link of the button that opens the next item. The last item gets none.
    """
    path = [
        (entry, kind, entry.get("query", "") + (entry.get("link") or f"#{field}={entry['name']}"))
        for chapter in offered["chapters"]
        for key, kind, field in _KINDS
        for entry in offered[key]
        if entry["chapter"] == chapter
    ]
    for (entry, kind, _), (following, next_kind, link) in pairwise(path):
        words = f"{'Next' if next_kind == kind else 'First'} {next_kind}"
        entry["lead"] = (words if following["chapter"] == entry["chapter"] else "Next chapter", link)
    return offered
