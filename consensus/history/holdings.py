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
"""Of several causes that may explain one gap, the last in this order is named."""
LINES_MAX: Final = 1_000
"""The most statement lines to ask a node for.

Its reply fits one frame even if a whole bulk is added to them.
"""
BUSY: Final = "too many queries of the history are waiting; try again later"


class Span(NamedTuple):
    first: Slot
    last: Slot

    def has(self, slot: Slot) -> bool:
        return self.first <= slot <= self.last


class Holdings(msgspec.Struct, frozen=True):
    """Which slots a node has in its history: the reply to ``history_holdings``.

    If the node ``leads``, it has applied every slot that a client saw. ``aside`` lists missing slots for
    which the node has files that it does not trust, because they may predate a rollback of its folder. It
    uses these files only if all its peers lack the slots too.
    """

    spans: list[Span]
    excuses: Excuses
    applied: Slot
    leads: bool
    times: Times = Times()
    aside: list[Span] = []

    def has(self, slot: Slot) -> bool:
        return any(span.has(slot) for span in self.spans)


def joined(spans: Iterable[Span]) -> list[Span]:
    """The same slots in ascending spans that do not touch."""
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
    """The slots that are in both."""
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
    """Whether an heir has finished copying a retired cluster's history: what it lacks is gone for good."""
    return max(excuses.get("lost", 0), excuses.get("restore", 0)) >= last_slot


def explained(gap: Span, excuses: Excuses) -> list[tuple[Span, Cause]]:
    """The parts of ``gap``, each with its cause."""
    parts: list[tuple[Span, Cause]] = []
    first, limits = gap.first, widest(excuses, {"lost": gap.last})
    for cause in CAUSES:
        if (last := min(limits.get(cause, 0), gap.last)) >= first:
            parts.append((Span(first, last), cause))
            first = last + 1
    return parts
