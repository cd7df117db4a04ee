"""The result of a run under faults: the history, the faults, and how long each cluster was unavailable."""

from __future__ import annotations

from collections import Counter

import msgspec

from consensus.protocol.types import ClusterId, NodeId
from consensus.verification.checker.history import Event
from consensus.verification.nemesis.faults import NETWORK
from consensus.verification.nemesis.probe import Gap

EVERYWHERE = 0
"""The cluster id for a fault that affects no cluster, or all clusters."""


class Period(msgspec.Struct, frozen=True):
    """A fault, from its start until its target worked again, in monotonic seconds."""

    kind: str
    what: str
    cluster: ClusterId
    node: NodeId
    leader: bool
    begin_s: float
    end_s: float


class Outage(msgspec.Struct, frozen=True):
    """A time in which no majority of these clusters could be reached, so that they could not answer."""

    clusters: tuple[ClusterId, ...]
    begin_s: float
    end_s: float


class Paid(msgspec.Struct):
    """Counts of the REST clients. ``unfinished`` describes payments without a final answer."""

    payments: int = 0
    repeated: int = 0
    followed: int = 0
    answers: dict[int, int] = {}
    unfinished: list[str] = []


class Outcome(msgspec.Struct):
    """The history for the checker, the faults, the gaps of each cluster's probe."""

    events: list[Event]
    faults: list[Period]
    gaps: dict[ClusterId, list[Gap]]
    conserved: bool
    outages: list[Outage] = []
    rest: Paid = msgspec.field(default_factory=Paid)

    @property
    def injected(self) -> dict[str, int]:
        return dict(sorted(Counter(fault.kind for fault in self.faults).items()))

    def unavailable_ms(self) -> dict[str, float]:
        """Per fault kind, the longest gap during such a fault in its cluster; ``none``: all other gaps.

        Where a gap overlaps an outage, only its parts outside the outage count.
        """
        worst: dict[str, float] = {}
        for cluster, gaps in self.gaps.items():
            own = [f for f in self.faults if f.cluster == cluster or (f.kind == NETWORK and not f.cluster)]
            cuts = [outage for outage in self.outages if cluster in outage.clusters]
            for gap in (part for whole in gaps for part in _outside(whole, cuts)):
                kinds = {f.kind for f in own if f.begin_s <= gap.end_s and f.end_s >= gap.begin_s} or {"none"}
                for kind in kinds:
                    worst[kind] = max(worst.get(kind, 0.0), round(gap.ms, 1))
        return dict(sorted(worst.items()))


def _outside(gap: Gap, outages: list[Outage]) -> list[Gap]:
    """The parts of ``gap`` that lie outside all ``outages``, which are in order."""
    parts, begin_s = [], gap.begin_s
    for outage in outages:
        if outage.begin_s < gap.end_s and outage.end_s > begin_s:
            if outage.begin_s > begin_s:
                parts.append(Gap(begin_s, outage.begin_s))
            begin_s = outage.end_s
    return [*parts, Gap(begin_s, gap.end_s)] if begin_s < gap.end_s else parts
