"""The stories of Learn about the partitioner."""

from functools import cache
from pathlib import Path
from typing import Literal

import msgspec

from consensus.files import strict_yaml
from consensus.sandbox.stories import Question


class Graph(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A hypergraph (``nets``) and its split into two ``sides``, as text in the format of a sandbox's link."""

    nets: str
    sides: str
    limit: str = ""


class Beat(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """One beat of a story: step number ``at`` of the partitioner's run, with ``say`` as its caption.

    Attributes:
        graph: the index of the story's graph that is partitioned.
        show: selects a special view of the step; empty for the usual one. Some views hide numbers, so that a
            question can ask for them: ``nets`` hides the cut and the gains, and ``open table`` hides the
            gains of the next move.
        pick: a vertex whose gain the page explains, net by net.
    """

    say: str
    at: int = 0
    graph: int = 0
    show: Literal["", "nets", "cut", "table", "open table"] = ""
    pick: str = ""
    question: Question | None = None


class GraphStory(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A story about the partitioner. Its card on Learn shows the first of its ``graphs``."""

    name: str
    title: str
    about: str
    graphs: list[Graph]
    beats: list[Beat]
    answers: list[str] = []


@cache
def graph_stories() -> list[GraphStory]:
    document, _ = strict_yaml.load(Path(__file__).with_name("stories.yaml").read_text(encoding="utf-8"))
    return msgspec.convert(document, list[GraphStory])
