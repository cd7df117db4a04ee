"""How the sandbox's sentences name nodes, slots, ballots and values."""

from collections.abc import Iterable, Sequence
from typing import Final

from consensus.protocol.types import NodeId, Slot
from consensus.protocol.vocabulary import ABORT, COMMIT, LOCK, NO_OP, TRANSFER
from consensus.sandbox.scene import Deed, deeds_of, is_housekeeping
from consensus.wording import listed, numbered

REASONS: Final = {
    "insufficient_funds": "too little money",
    "lock_timeout": "it could not get a lock in time",
    "lock_conflict": "it gave way",
    "participant_unavailable": "a vote did not come in time",
    "coordinator_timeout": "it was interrupted",
    "condition_failed": "a participant has aborted it",
    "moved": "a move has interrupted it",
}


def nodes_words(nodes: Iterable[NodeId]) -> str:
    return listed(f"n{node}" for node in sorted(nodes))


def slots_words(slots: Iterable[Slot]) -> str:
    ordered = sorted(set(slots))
    if len(ordered) > 2 and len(ordered) == ordered[-1] - ordered[0] + 1:
        return f"slots {ordered[0]}–{ordered[-1]}"
    return numbered("slot", ordered)


def ballot_words(ballot: Sequence[int]) -> str:
    return f"({ballot[0]}, n{ballot[1]})"


def reason_words(reason: str) -> str:
    return REASONS.get(reason, reason.replace("_", " "))


def deed_words(deed: Deed) -> str:
    if deed.word == TRANSFER.word:
        return deed.tx or "a transfer"
    if deed.word in (LOCK.word, COMMIT.word, ABORT.word):
        return f"{deed.tx}’s {deed.word} record"
    if deed.word == NO_OP.word:
        return f"a {NO_OP.word}"
    if deed.leader:
        return f"n{deed.leader}’s {deed.word}"
    return "an end record" if deed.word == "finish" else f"“{deed.word}”"


def value_words(*values: bytes) -> str:
    return listed(deed_words(deed) for value in values for deed in deeds_of(value))


def is_worth_naming(value: bytes) -> bool:
    """Whether captions should mention this slot value.

    They skip housekeeping entries, except for the no-op, which is part of textbook Paxos.
    """
    return not is_housekeeping(value) or deeds_of(value)[0].word == NO_OP.word
