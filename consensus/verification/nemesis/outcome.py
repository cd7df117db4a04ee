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
    """A fault, from its start until its target worked again, in monotonic seconds.

    ``what`` describes the fault. ``leader`` is true if it was aimed at the cluster's leader.
    """

    kind: str
    what: str
    cluster: ClusterId
    node: NodeId
    leader: bool
    begin_s: float
    end_s: float


class Outage(msgspec.Struct, frozen=True):
    """A period in which none of these clusters had a reachable majority, so they could not answer."""

    clusters: tuple[ClusterId, ...]
    begin_s: float
    end_s: float


class RestCounters(msgspec.Struct):
    """Counters of the REST clients.

    ``repeated`` counts resent requests, ``followed`` the unknown outcomes that were polled, and ``answers``
    the responses by HTTP status. ``unfinished`` describes payments that got no final answer.
    """

    payments: int = 0
    repeated: int = 0
    followed: int = 0
    answers: dict[int, int] = {}
    unfinished: list[str] = []


class Outcome(msgspec.Struct):
    """The result of a run.

    ``events`` is the history for the checker. ``gaps`` has the intervals between successive commits of each
    cluster's probe client. ``conserved`` is whether the final audit found the initial total.
    """

    events: list[Event]
    faults: list[Period]
    gaps: dict[ClusterId, list[Gap]]
    conserved: bool
    outages: list[Outage] = []
    rest: RestCounters = msgspec.field(default_factory=RestCounters)

    @property
    def injected(self) -> dict[str, int]:
        return dict(sorted(Counter(fault.kind for fault in self.faults).items()))

    def unavailable_ms(self) -> dict[str, float]:
        """For each kind of fault, the longest gap between commits in a cluster that had such a fault.

        Gaps that overlap no fault are reported under ``none``. The part of a gap that falls into an
        :class:`Outage` does not count, since no cluster can commit without a majority.
        """
        worst: dict[str, float] = {}
        for cluster, gaps in self.gaps.items():
            cluster_faults = [
                f
                for f in self.faults
                if f.cluster == cluster or (f.kind == NETWORK and f.cluster == EVERYWHERE)
            ]
            outages = [outage for outage in self.outages if cluster in outage.clusters]
            for gap in (part for full_gap in gaps for part in _outside(full_gap, outages)):
                overlapping = [f for f in cluster_faults if f.begin_s <= gap.end_s and f.end_s >= gap.begin_s]
                for kind in {fault.kind for fault in overlapping} or {"none"}:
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
