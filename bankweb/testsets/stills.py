"""What each of the course's test sets tests, and a still picture of the transfer that shows this best."""

from collections.abc import Sequence
from functools import cache
from typing import Final, NamedTuple

from bankweb.testsets.files import COURSE_FILE, Sizes, read_shipped
from consensus.course.testset.commands import Command
from consensus.course.testset.parser import TestSet, parse

SUBJECTS: Final = {
    1: "Within a cluster",
    2: "Only a majority commits",
    3: "A new leader",
    4: "Too little money",
    5: "Across clusters",
    6: "Followers fail",
    7: "A participant is stuck",
    8: "Leaders fail in turn",
    9: "Accounts move",
    10: "Many transfers",
    11: "A mixed load",
    12: "Two kinds of read",
    13: "A few hot accounts",
    14: "A long load",
    15: "Five clusters of five",
}
"""A phrase for what each test set in the course's built-in file tests, by the set's number."""
POINTS: Final = {
    1: (1, "One round of Paxos commits a transfer."),
    2: (3, "One node of three must not commit alone."),
    3: (6, "The leader is down. The others must elect one."),
    4: (3, "The payer has only 6, so this must abort."),
    5: (1, "Both sides must change, or neither."),
    6: (7, "Followers fail one by one. A majority is enough."),
    7: (3, "One side cannot vote, so neither may commit."),
    8: (4, "One leader after the other fails, and is replaced."),
    9: (1, "Those who pay each other then move together."),
    10: (1, "Many like this one, to measure the speed."),
    15: (1, "Three of five nodes are still a majority."),
}
"""For each built-in set: which of its transfers shows best what it tests, and a caption for that."""


class Step(NamedTuple):
    """One entry in the summary of a test set: a fault, or consecutive transfers that ended alike.

    ``kind`` is the transfers' outcome, or ``fail`` or ``recover`` for a fault.
    """

    kind: str
    words: str


class Still(NamedTuple):
    """A picture of the transfer at ``position`` in a test set: its clusters, and the nodes that are down."""

    caption: str
    position: int
    command: Command
    clusters: list[tuple[int, list[tuple[int, ...]]]]
    down: dict[int, str]


def is_course(sets: Sequence[TestSet], sizes: Sizes) -> bool:
    """Whether these are the course's sets, on the bank that they were written for."""
    return sizes == Sizes() and list(sets) == _course_sets()


def title_of(test_set: TestSet, sizes: Sizes) -> str:
    """A test set's title: "Test set 3", followed by what it tests if that is known.

    It is known for the course's own sets, if ``sizes`` are those that the set was written for.
    """
    is_known = test_set in _course_sets() and is_written_for(test_set, sizes)
    return f"Test set {test_set.number}" + (f": {SUBJECTS[test_set.number].lower()}" if is_known else "")


def is_written_for(course_set: TestSet, sizes: Sizes) -> bool:
    return sizes == Sizes.of(Sizes().topology_for(course_set)[0])


@cache
def _course_sets() -> list[TestSet]:
    return parse(read_shipped(COURSE_FILE)[1])


def still_of(test_set: TestSet) -> Still:
    topology, _ = Sizes().topology_for(test_set)
    sizes, down, commands = Sizes.of(topology), set(topology.nodes) - set(test_set.live), test_set.commands
    nth, caption = POINTS[test_set.number]
    position = [index for index, command in enumerate(commands) if command.kind == "transfer"][nth - 1]
    for command in commands[:position]:
        if command.is_fault:
            down = down | {command.node} if command.kind == "fail" else down - {command.node}
    owners = ((account - 1) * sizes.clusters // sizes.accounts for account in commands[position].accounts)
    clusters = [(index + 1, [topology.clusters[index].members]) for index in dict.fromkeys(owners)]
    return Still(caption, position, commands[position], clusters, dict.fromkeys(down, "down"))
