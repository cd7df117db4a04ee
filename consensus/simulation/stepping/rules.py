"""Safety rules of Paxos and two-phase commit that a visitor can switch off, to see what each prevents.

Switching a rule off replaces functions of the core in the whole process. So the site plays moves in a
separate process (:mod:`consensus.simulation.stepping.process`). Tests remove the same rules from simulated
runs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from consensus.simulation.stepping.unsafe_commit import (
    decision_leaves_before_it_is_chosen,
    participant_ends_it_by_the_clock,
    yes_without_an_entry,
)
from consensus.simulation.stepping.unsafe_paxos import (
    Patch,
    accepted_is_chosen,
    accepted_only_in_memory,
    accepts_below_the_promise,
    commit_by_slot_alone,
    lowest_ballot_wins,
    promise_only_in_memory,
    retries_run_again,
    values_of_the_quorum_ignored,
)


class Rule(NamedTuple):
    """A safety rule, with its texts for the page.

    ``sentence`` states the rule, ``source`` cites it, and ``without`` describes the behaviour when it is off.
    ``switch_off`` removes the rule. ``fewest_moves`` is the fewest moves in which a visitor can then
    reach ``goal``.
    """

    title: str
    sentence: str
    source: str
    without: str
    fewest_moves: int
    switch_off: Callable[[Patch], None]
    goal: str = "Make two nodes treat different values as chosen in the same slot."
    is_two_phase_commit: bool = False
    """Whether this is a two-phase commit rule, which is demonstrated on two clusters."""


class _Undoable:
    """A :class:`Patch` that remembers what it replaced."""

    def __init__(self) -> None:
        self._replaced: list[tuple[Any, str, Any]] = []

    def setattr(self, target: Any, name: str, value: Any) -> None:
        self._replaced.append((target, name, getattr(target, name)))
        setattr(target, name, value)

    def undo(self) -> None:
        while self._replaced:
            setattr(*self._replaced.pop())


@contextmanager
def switched_off(rule: str) -> Iterator[None]:
    """Switch off the named rule during the block; an empty name leaves every rule on."""
    patch = _Undoable()
    if rule:
        RULES[rule].switch_off(patch)
    try:
        yield
    finally:
        patch.undo()


PAXOS_PAPER: Final = "Lamport, Paxos Made Simple"
COMMIT_PAPER: Final = "Gray and Lamport, Consensus on Transaction Commit, 3"
HALF_COMMIT_GOAL: Final = "Make only one of the two clusters commit the payment."
RULES: Final[dict[str, Rule]] = {
    "majority-accepts": Rule(
        "Chosen means: accepted by a majority",
        "A value is chosen once a majority of the nodes has accepted it in one ballot, not earlier.",
        f"{PAXOS_PAPER}, 2.2",
        "A node treats each value that it accepts as chosen.",
        fewest_moves=3,
        switch_off=accepted_is_chosen,
    ),
    "promise": Rule(
        "A promise binds",
        "After a node has promised a ballot, it accepts no proposal with a lower ballot.",
        f"{PAXOS_PAPER}, 2.2, P1a",
        "A node accepts proposals from any leader, regardless of its promise.",
        fewest_moves=6,
        switch_off=accepts_below_the_promise,
    ),
    "earlier-values": Rule(
        "A new leader keeps what may be chosen",
        "Before it proposes anything new, a new leader re-proposes the values that its majority reports.",
        f"{PAXOS_PAPER}, 2.2, P2c",
        "A new leader begins with an empty log.",
        fewest_moves=6,
        switch_off=values_of_the_quorum_ignored,
    ),
    "promise-on-disk": Rule(
        "A promise survives a crash",
        "A node writes a promise to its disk before it sends it.",
        f"{PAXOS_PAPER}, 2.5",
        "A node sends a promise before it is on the disk, and may forget it.",
        fewest_moves=6,
        switch_off=promise_only_in_memory,
    ),
    "accepted-on-disk": Rule(
        "An accepted value survives a crash",
        "A node writes an accepted value to its disk before it confirms it.",
        f"{PAXOS_PAPER}, 2.5",
        "A node confirms a value before it is on the disk, and may forget it.",
        fewest_moves=6,
        switch_off=accepted_only_in_memory,
    ),
    "same-ballot": Rule(
        "Only the chosen value becomes final",
        "When a slot is announced as chosen, a node checks that it holds the chosen value, not an older one.",
        f"{PAXOS_PAPER}, 2.3",
        "When a slot is announced as chosen, a node treats whatever value it accepted there as chosen.",
        fewest_moves=7,
        switch_off=commit_by_slot_alone,
    ),
    "highest-ballot": Rule(
        "The highest ballot counts",
        "If a slot has several accepted values, a new leader re-proposes the one with the highest ballot.",
        f"{PAXOS_PAPER}, 2.2, P2c",
        "If a slot has several accepted values, a new leader re-proposes the one with the lowest ballot.",
        fewest_moves=9,
        switch_off=lowest_ballot_wins,
    ),
    "once": Rule(
        "A payment runs once",
        "The bank remembers the outcome of each payment, and answers a repeated request with it.",
        "Ongaro and Ousterhout, In Search of an Understandable Consensus Algorithm, 8",
        "The bank forgets outcomes: a client that asks again pays again.",
        fewest_moves=5,
        switch_off=retries_run_again,
        goal="Make an account pay twice.",
    ),
    "vote-on-disk": Rule(
        "A yes is a promise",
        "A cluster that votes yes has locked the account in its log, and can commit later.",
        COMMIT_PAPER,
        "A cluster votes yes without a log entry.",
        fewest_moves=2,
        switch_off=yes_without_an_entry,
        goal=HALF_COMMIT_GOAL,
        is_two_phase_commit=True,
    ),
    "decision-is-awaited": Rule(
        "A yes vote waits for the decision",
        "A cluster that has voted yes keeps the lock until it learns the decision, however long that takes.",
        COMMIT_PAPER,
        "A cluster that has waited a long time aborts without the decision.",
        fewest_moves=3,
        switch_off=participant_ends_it_by_the_clock,
        goal=HALF_COMMIT_GOAL,
        is_two_phase_commit=True,
    ),
    "decision-on-disk": Rule(
        "A decision is written first",
        "The coordinator writes its decision to its log before it tells another cluster.",
        COMMIT_PAPER,
        "The coordinator sends its decision before it is in the log.",
        fewest_moves=4,
        switch_off=decision_leaves_before_it_is_chosen,
        goal=HALF_COMMIT_GOAL,
        is_two_phase_commit=True,
    ),
}
