"""Which slots of its cluster's log a node's history covers, and why it lacks the others."""

from collections.abc import Iterable
from itertools import product
from typing import Final, Literal, NamedTuple

import msgspec

from consensus.history.times import Times
from consensus.protocol.types import Slot

type Cause = Literal["restore", "upgrade", "retention", "lost", "unreachable"]
type Excuses = dict[Cause, Slot]
"""For each cause, the last slot whose absence it explains."""
CAUSES: Final[dict[Cause, str]] = {
    "restore": "the bank was restored from a backup without its history",
    "upgrade": "the nodes ran an earlier release, which kept no history",
    "retention": "the nodes have dropped their oldest history to make room",
    "lost": "every copy of this history was lost or damaged",
    "unreachable": "the nodes that may have this history cannot be reached",
}
"""The reasons why a history can have a gap, each with the words that explain it to a user.

If a statement has a gap that several of them could explain, it names the one that comes last here.
"""
LINES_MAX: Final = 1_000
"""The most lines of a statement that a client may ask a node for in one request.

A node never splits the lines of one bulk, so its reply can exceed the request by up to a bulk's transfers.
This limit is low enough that the reply still fits into one frame.
"""
BUSY: Final = "too many queries of the history are waiting; try again later"


class Span(NamedTuple):
    first: Slot
    last: Slot

    def has(self, slot: Slot) -> bool:
        return self.first <= slot <= self.last


class Holdings(msgspec.Struct, frozen=True):
    """Which slots a node has in its history: the reply to ``history_holdings``.

    If the node ``leads``, it has applied every slot that a client has seen. ``aside`` lists missing slots for
    which the node has history files that it does not trust, because they may be left over from before an old
    copy was put over its folder. It uses these files only if all its peers lack the slots too.

    ``run`` changes when the node restarts. While it stays the same, no old copy has replaced the node's log.
    """

    spans: list[Span]
    excuses: Excuses
    applied: Slot
    leads: bool
    times: Times = Times()
    aside: list[Span] = []
    run: int = 0

    def has(self, slot: Slot) -> bool:
        return any(span.has(slot) for span in self.spans)


def joined(spans: Iterable[Span]) -> list[Span]:
    """Sort ``spans``, and merge those that overlap or are adjacent."""
    result: list[Span] = []
    for span in sorted(spans):
        if result and span.first <= result[-1].last + 1:
            result[-1] = Span(result[-1].first, max(result[-1].last, span.last))
        else:
            result.append(span)
    return result


def without(whole: Span, spans: Iterable[Span]) -> list[Span]:
    """The parts of ``whole`` that are in none of ``spans``."""
    parts, first = [], whole.first
    for span in joined(spans):
        parts.append(Span(first, min(span.first - 1, whole.last)))
        first = max(first, span.last + 1)
    return [part for part in (*parts, Span(first, whole.last)) if part.first <= part.last]


def common(spans: Iterable[Span], others: Iterable[Span]) -> list[Span]:
    """The slots that are in both ``spans`` and ``others``, as spans."""
    pairs = product(joined(spans), joined(others))
    parts = (Span(max(a.first, b.first), min(a.last, b.last)) for a, b in pairs)
    return [part for part in parts if part.first <= part.last]


def edges(spans: Iterable[Span], excuses: Excuses) -> list[Slot]:
    """The boundaries in a history: each slot after which a gap begins, ends or changes its cause, and 0."""
    return [0, *excuses.values(), *(edge for span in spans for edge in (span.first - 1, span.last))]


def widest(*all_excuses: Excuses) -> Excuses:
    result: Excuses = {}
    for excuses in all_excuses:
        result |= {cause: max(slot, result.get(cause, 0)) for cause, slot in excuses.items()}
    return result


def is_filled(excuses: Excuses, last_slot: Slot) -> bool:
    """Whether an heir has finished copying the history of a retired cluster, whose log ends at ``last_slot``.

    That is so once ``excuses`` marks all slots that the copy still lacks as gone for good.
    """
    return max(excuses.get("lost", 0), excuses.get("restore", 0)) >= last_slot


def explained(gap: Span, excuses: Excuses) -> list[tuple[Span, Cause]]:
    """Split a gap in the history into spans of slots, each with the reason why it is missing."""
    parts: list[tuple[Span, Cause]] = []
    first, limits = gap.first, widest(excuses, {"lost": gap.last})
    for cause in CAUSES:
        if (last := min(limits.get(cause, 0), gap.last)) >= first:
            parts.append((Span(first, last), cause))
            first = last + 1
    return parts
