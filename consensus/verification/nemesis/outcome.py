"""The result of a run under faults: the history, the faults, and how long each cluster was unavailable."""

import asyncio
import time
from collections import Counter
from typing import NamedTuple

import msgspec

from consensus.client.results import COMMITTED
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.verification.checker.history import Event
from consensus.verification.checker.verdict import Anomaly
from consensus.verification.nemesis.faults import NETWORK
from consensus.verification.nemesis.recorder import Recorder

EVERYWHERE = 0
"""The cluster id of a fault that targets no single cluster: a fault of the site or of the whole network."""


PAUSE_S = 0.01


class Gap(NamedTuple):
    """The time between two successive commits of a client that sends transfers nonstop (a *probe*)."""

    begin_s: float
    end_s: float

    @property
    def ms(self) -> float:
        return 1_000 * (self.end_s - self.begin_s)


class Probe:
    """Sends transfers to one cluster continuously.

    ``gaps`` collects the intervals between the probe's commits. ``last_commit_s`` is the monotonic time of
    the latest commit.
    """

    def __init__(self, cluster: ClusterId, recorder: Recorder, accounts: tuple[AccountId, AccountId]) -> None:
        self.cluster = cluster
        self.gaps: list[Gap] = []
        self.last_commit_s = 0.0
        self._recorder = recorder
        self._accounts = accounts

    async def run(self, stop: asyncio.Event, pause_s: float = PAUSE_S) -> None:
        """Send transfers until ``stop`` is set. The time after the last commit counts as a gap too."""
        self.last_commit_s = time.monotonic()
        sender, receiver = self._accounts
        while not stop.is_set():
            result = await self._recorder.transfer(sender, receiver, amount=1)
            sender, receiver = receiver, sender
            if result.outcome == COMMITTED:
                self._record_gap()
            await asyncio.sleep(pause_s)
        self._record_gap()

    def _record_gap(self) -> None:
        now_s = time.monotonic()
        self.gaps.append(Gap(self.last_commit_s, now_s))
        self.last_commit_s = now_s


class Period(msgspec.Struct, frozen=True):
    """The record of one fault, from its start until its target worked again.

    ``what`` describes the fault. ``leader`` is true if the fault was aimed at the cluster's leader. The times
    are seconds on the monotonic clock.
    """

    kind: str
    what: str
    cluster: ClusterId
    node: NodeId
    leader: bool
    begin_s: float
    end_s: float
    undone_s: float = 0.0
    """When a fault of a node or of the network was lifted, and recovery could begin."""


class Outage(msgspec.Struct, frozen=True):
    """A time during which each of ``clusters`` lacked a reachable majority, and so could not answer."""

    clusters: tuple[ClusterId, ...]
    begin_s: float
    end_s: float


class RestCounters(msgspec.Struct):
    """Counters of the REST clients.

    ``repeated`` counts the requests that were sent again. ``followed`` counts the payments whose outcome was
    unknown at first and had to be polled. ``answers`` counts the responses by HTTP status. ``unfinished``
    describes the payments that got no final answer.
    """

    payments: int = 0
    repeated: int = 0
    followed: int = 0
    answers: dict[int, int] = {}
    unfinished: list[str] = []


class Outcome(msgspec.Struct):
    """The result of a run.

    ``events`` is the history for the checker. ``conserved`` is true if all balances still added up to the
    initial total at the end, and None if they could not be counted.

    Each cluster has a *probe*, a client that sends it transfers continuously. ``gaps`` holds the intervals
    between the successive commits of each probe.
    """

    events: list[Event]
    faults: list[Period]
    gaps: dict[ClusterId, list[Gap]]
    conserved: bool | None
    outages: list[Outage] = []
    rest: RestCounters = msgspec.field(default_factory=RestCounters)
    after_restores: list[Anomaly] = []
    """The anomalies that were found after backups were restored.

    Restores run after the history is complete, so the checker does not see them.
    """
    started_s: float = 0.0
    faults_at_once: int = 0
    """How many faults were injected without waiting for their cluster to commit after its previous fault."""

    @property
    def injected(self) -> dict[str, int]:
        """The number of injected faults of each kind."""
        return dict(sorted(Counter(fault.kind for fault in self.faults).items()))

    def commits_over_time(self, spans: int = 60) -> tuple[list[int], float]:
        """Divide the run into ``spans`` equal periods, and count the probes' commits in each.

        Returns the counts, and the seconds from the start of the run to the end of the last period.
        """
        until_s = max(gaps[-1].end_s for gaps in self.gaps.values()) - self.started_s
        counts = [0] * spans
        for gaps in self.gaps.values():
            for gap in gaps[:-1]:  # the last one ends with the run, not with a commit
                counts[min(spans - 1, int(spans * (gap.end_s - self.started_s) / until_s))] += 1
        return counts, round(until_s, 2)

    def unavailable_ms(self) -> dict[str, float]:
        """For each kind of fault, the longest gap between commits that overlapped such a fault.

        Gaps that overlap no fault are reported under ``none``. The part of a gap that falls into an
        :class:`Outage` does not count, since no cluster can commit without a majority. If further faults
        prolong a gap, its length is measured anew from the end of each.
        """
        longest_ms_by_kind: dict[str, float] = {}
        for cluster, gaps in self.gaps.items():
            cluster_faults = [
                fault
                for fault in self.faults
                if fault.cluster == cluster or (fault.kind == NETWORK and fault.cluster == EVERYWHERE)
            ]
            outages = [outage for outage in self.outages if cluster in outage.clusters]
            counted_parts = (
                part
                for gap in gaps
                for part in _subtract(gap, [*outages, *_further_faults(gap, cluster_faults)])
            )
            for gap in counted_parts:
                overlapping_kinds = {
                    fault.kind
                    for fault in cluster_faults
                    if fault.begin_s <= gap.end_s and fault.end_s >= gap.begin_s
                }
                for kind in overlapping_kinds or {"none"}:
                    longest_ms_by_kind[kind] = max(longest_ms_by_kind.get(kind, 0.0), round(gap.ms, 1))
        return dict(sorted(longest_ms_by_kind.items()))


def _further_faults(gap: Gap, faults: list[Period]) -> list[Gap]:
    """The periods of the faults that overlap ``gap``, a time without commits, except the earliest fault.

    A cluster must commit again soon after one fault. But a further fault during its recovery may delay it, so
    these periods are not held against the cluster.
    """
    durations = sorted(Gap(fault.begin_s, fault.undone_s) for fault in faults)
    return [one for one in durations if one.begin_s < gap.end_s and one.end_s > gap.begin_s][1:]


def _subtract(gap: Gap, outages: list[Outage | Gap]) -> list[Gap]:
    """The parts of ``gap`` that lie outside all ``outages``."""
    parts, remainder_begin_s = [], gap.begin_s
    for outage in sorted(outages, key=lambda outage: outage.begin_s):
        if outage.begin_s < gap.end_s and outage.end_s > remainder_begin_s:
            if outage.begin_s > remainder_begin_s:
                parts.append(Gap(remainder_begin_s, outage.begin_s))
            remainder_begin_s = outage.end_s
    if remainder_begin_s < gap.end_s:
        parts.append(Gap(remainder_begin_s, gap.end_s))
    return parts
