"""How the sandbox's sentences name nodes, slots, ballots and values."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from consensus.protocol.types import NodeId, Slot
from consensus.simulation.scene import Deed, deeds_of

REASONS: Final = {
    "insufficient_funds": "too little money",
    "lock_timeout": "it waited too long for a lock",
    "lock_conflict": "it gave way",
    "participant_unavailable": "no vote came in time",
    "coordinator_timeout": "it timed out",
    "moved": "an account is moving",
}


def listed(items: Iterable[object]) -> str:
    *others, last = dict.fromkeys(map(str, items))
    return f"{', '.join(others)} and {last}" if others else last


def nodes_words(nodes: Iterable[NodeId]) -> str:
    return listed(f"n{node}" for node in sorted(nodes))


def they(nodes: Iterable[NodeId], verb: str) -> str:
    """``n2 accepts``, or ``n2 and n3 accept``."""
    distinct = set(nodes)
    return f"{nodes_words(distinct)} {verb}{'' if len(distinct) > 1 else 's'}"


def slots_words(slots: Iterable[Slot]) -> str:
    ordered = sorted(set(slots))
    if len(ordered) > 2:
        return f"slots {ordered[0]}–{ordered[-1]}"
    return f"slot{'s' if len(ordered) > 1 else ''} {listed(ordered)}"


def ballot_words(ballot: Sequence[int]) -> str:
    return f"({ballot[0]}, n{ballot[1]})"


def reason_words(reason: str) -> str:
    return REASONS.get(reason, reason.replace("_", " "))


def deed_words(deed: Deed) -> str:
    if deed.word == "transfer":
        return deed.tx or "a transfer"
    if deed.word == "prepare":
        return f"{deed.tx}’s lock"
    if deed.leader:
        return f"n{deed.leader}’s NEW-VIEW"
    return f"“{deed.word} {deed.tx}”" if deed.tx else f"“{deed.word}”"


def value_words(*values: bytes) -> str:
    return listed(deed_words(deed) for value in values for deed in deeds_of(value))
