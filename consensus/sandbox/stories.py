"""The stories of Learn, and its chapters. A story is moves, captions and questions."""

from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from consensus.files import strict_yaml
from consensus.sandbox.shape import shape_of


class Question(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A multiple-choice question. ``answer`` is the index of the right choice, and ``why`` explains each."""

    ask: str
    choices: list[str]
    answer: int
    why: list[str] = []

    def __post_init__(self) -> None:
        if self.why and len(self.why) != len(self.choices):
            raise ValueError(f"`why` needs a sentence for each of the {len(self.choices)} choices")


class Story(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """A prepared series of moves with captions and questions, as the Learn page lists it.

    Attributes:
        bank, one, map: what it plays on: a simulated bank, the mode *One value*, or the sharding demo.
        rule: a safety rule to switch off, if any.
        card: the beat whose picture is the story's preview on Learn.
        scenario: the name of a scenario that does the same on real processes.
        answers: typical syllabus questions that the story answers. Learn's filter searches them.
    """

    name: str
    title: str
    about: str
    bank: str = ""
    one: str = ""
    map: str = ""
    rule: str = ""
    variant: str = ""
    moves: list[str]
    card: int
    captions: dict[int, str] = {}
    questions: dict[int, Question] = {}
    scenario: str = ""
    answers: list[str] = []

    def __post_init__(self) -> None:
        if sum(map(bool, (self.bank, self.one, self.map))) != 1:
            raise ValueError("a story needs either `bank` or `one`, or `map`")
        if self.rule and not self.one:
            raise ValueError("only a story of one value can have a `rule`")

    @property
    def chapter(self) -> str:
        return "sharding" if self.map else chapter_of(self.bank, self.moves, self.name)

    @property
    def asks(self) -> str:
        """The text of the story's questions, which Learn's filter searches too."""
        return " ".join(question.ask for question in self.questions.values())

    @property
    def query(self) -> str:
        """The query string of the story's URL: ``?view=messages`` to open it as a message diagram, or "".

        A story opens as a diagram if its bank has several clusters of one node each, and it either is about
        migration or has more than two clusters.
        """
        if not self.bank or not (shape := shape_of(self.bank)).is_unreplicated:
            return ""
        return "?view=messages" if self.chapter == "moving" or len(shape.topology.clusters) > 2 else ""


class Chapter(NamedTuple):
    title: str
    about: str


CHAPTERS: Final = {
    "one-value": Chapter(
        "Paxos", "Consensus on one value: how nodes agree, although messages get lost and nodes crash."
    ),
    "log": Chapter(
        "Multi-Paxos", "A replicated log: an elected leader gets one transfer after another chosen."
    ),
    "clusters": Chapter(
        "Two-phase commit",
        "2PC: one transfer changes several shards, first without Paxos, then on top of it.",
    ),
    "wal": Chapter(
        "Write-ahead log and locks",
        "Recovery and concurrency control: what a crash takes, and what keeps transactions apart.",
    ),
    "sharding": Chapter(
        "Sharding", "Placement: which cluster gets an account, how a client finds it, and what that costs."
    ),
    "moving": Chapter("Moving accounts", "Resharding: accounts that pay each other belong in one shard."),
    "partitioner": Chapter(
        "The partitioner",
        "Hypergraph partitioning: which accounts should move, so that few transactions cross shards?",
    ),
}


_OF_THE_WAL: Final = frozenset(
    {"write-ahead", "redo", "undo", "strict-locking", "lock-conflict", "undo-a-checkpoint", "needless-death"}
)
"""The stories and exercises of the chapter on the write-ahead log.

They are listed by name, because their banks and moves do not distinguish them from those of other chapters.
"""


def chapter_of(bank: str, moves: Sequence[str], name: str = "") -> str:
    if name in _OF_THE_WAL:
        return "wal"
    if not bank:
        return "one-value"
    if any(move.startswith("move ") for move in moves):
        return "moving"
    return "log" if len(shape_of(bank).topology.clusters) == 1 else "clusters"


def stories() -> list[Story]:
    """The stories that play on a simulated bank, and not in the sharding demo or the mode *One value*."""
    return _stories_in("stories.yaml")


def one_value_stories() -> list[Story]:
    return _stories_in("one_value/stories.yaml")


def sharding_stories() -> list[Story]:
    return _stories_in("sharding/stories.yaml")


@cache
def _stories_in(file: str) -> list[Story]:
    document, _ = strict_yaml.load((Path(__file__).parent / file).read_text(encoding="utf-8"))
    return msgspec.convert(document, list[Story])
