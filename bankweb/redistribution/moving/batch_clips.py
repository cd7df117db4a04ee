"""Stores clips of a few batches of a redistribution, so that the stage can replay their migrations.

A clip is ``{"state": …, "events": […]}``, like that of a transfer (:mod:`bankweb.ledger.lookup.clips`). Its
events are those of the live feed, and those that the nodes keep in memory without reporting them
(:mod:`consensus.node.held_trace`). A clip that lacks a round of the migration is not stored.
"""

import asyncio
import gzip
import logging
import time
from bisect import bisect_left
from collections import deque
from collections.abc import AsyncIterator, Collection, Hashable, Iterable
from contextlib import asynccontextmanager
from typing import Any, Final

import msgspec

from bankweb.benchmarks.marks import Fault
from bankweb.observatory.live import TICK_S, live_feed
from bankweb.orchestration.bank import topology
from bankweb.redistribution import records
from bankweb.redistribution.models import Redistribution
from bankweb.redistribution.schemas import ClipRole
from bankweb.runs.jobs import Jobs
from bankweb.store import StoreError
from consensus.client.admin_client import Ask
from consensus.protocol.types import ClusterId, NodeId
from consensus.redistribution.mover import MoveBatch
from consensus.trace import fold
from consensus.trace.copy_on_write import State
from consensus.trace.events import FAULT_STATES, RETURN_KINDS, TraceEvent

_log = logging.getLogger(__name__)

AFTERMATH_S: Final = 0.15
"""How long to wait after a migration before its events are fetched from the nodes for a clip.

By then the followers have learned that its last slot is chosen, and the leaders have counted the transfers
that it delayed.
"""
LEAD_S: Final = 0.3
"""A migration's events are fetched from this long before it began, so that the first are not missed.

The nodes' clocks differ from the site's, so the site asks for the last so many milliseconds. A node counts
those back from when the request arrives, and this margin allows for the request's delay.
"""
OUTAGE_S: Final = 1.0
"""A node's fault counts as possibly delaying a migration if it began at most this long before it."""
FEED_EVENTS_MAX: Final = 50_000
NEAR_US: Final = 500_000
"""A migration's clip has only the events within this time of one of its rounds, a fault or an election.

That leaves out the idle time of a migration that had to wait long.
"""
BYTES_MAX: Final = 256 << 10
RETRIES_MAX: Final = 10
"""If a batch's clip lacks a Paxos round, another batch is recorded instead, at most this many times."""
_ROUNDS: Final = {
    "flipped": {"frozen", "copied", "flipped", "active"},
    "rolled_back": {"frozen", "rolled back", "dropped"},
}
_UPHEAVALS: Final = frozenset(
    (*FAULT_STATES, *RETURN_KINDS, "node.up", "link.cut", "link.heal", "paxos.leader")
)
_OF_SLOTS: Final = ("paxos.accepted", "paxos.chosen", "paxos.applied")
_UNPLAYED_STATE: Final = ("tx", "series", "heat", "owners", "moves")

type Claim = tuple[float, ...]
"""A batch's score for a kind of clip, such as "first" or "slowest".

The batch with the highest score is kept.
"""


class BatchClips:
    def __init__(
        self,
        row: Redistribution,
        stored_batches: Iterable[MoveBatch],
        ask: Ask,
        faults: Collection[Fault] = (),
    ) -> None:
        """``faults`` is a live collection: the caller keeps adding faults, and corrects their times."""
        self._row, self._ask, self._faults = row, ask, faults
        self._jobs = Jobs("the clip of a batch")
        self._fed: deque[TraceEvent] = deque(maxlen=FEED_EVENTS_MAX)
        self._states_before: dict[int, State] = {}
        self._near_a_fault: list[tuple[MoveBatch, State]] = []
        self._retries_left = RETRIES_MAX
        self._claims: dict[ClipRole, Claim] = {}
        for batch in stored_batches:
            self._win(_claims_of(batch))

    @asynccontextmanager
    async def keeping(self) -> AsyncIterator[None]:
        with live_feed().followed_by(self._fed.extend):
            try:
                yield
            finally:
                await self._jobs.close()

    async def settle(self, nodes: Iterable[NodeId]) -> None:
        """Wait until the clips are stored, and the latest reports of ``nodes`` have reached the live feed."""
        await self._held_events(nodes, "", time.time())
        while self._jobs:  # one job may start another
            await self._jobs.join()

    def note(self, batch: MoveBatch) -> None:
        """Call this when ``batch`` begins, and again when it is over, to have it considered for a clip."""
        if not batch.phase:
            self._states_before[batch.number] = live_feed().state
            return
        state = self._states_before.pop(batch.number)
        for role in self._win(_claims_of(batch)):
            self._start_keeping(batch, role, state)
        if batch.phase in _ROUNDS and self._recent_faults(batch):
            if not self._near_a_fault:
                self._jobs.start(self._choose_the_one_in_a_fault())
            self._near_a_fault.append((batch, state))

    def _win(self, claims: dict[ClipRole, Claim]) -> list[ClipRole]:
        won = {role: claim for role, claim in claims.items() if claim > self._claims.get(role, ())}
        self._claims |= won
        return list(won)

    def _start_keeping(self, batch: MoveBatch, role: ClipRole, state: State) -> None:
        self._jobs.cancel(role)
        self._jobs.start(self._keep(batch, role, state), key=role)

    def _recent_faults(self, batch: MoveBatch) -> list[Fault]:
        nodes, since_s = set(_nodes_of(batch)), batch.began_s - OUTAGE_S
        return [each for each in self._faults if each.began > since_s and nodes.issuperset(each.nodes)]

    async def _choose_the_one_in_a_fault(self) -> None:
        """Among the migrations that ran into a node's fault, choose the one to store as a clip of a fault.

        That is the one that met the latest fault, and among several the slowest. This first waits for the
        nodes' reports, because their timeouts tell when a leader's fault began.
        """
        while candidates := self._near_a_fault.copy():
            nodes = {node for batch, _ in candidates for node in _nodes_of(batch)}
            await self._held_events(nodes, "", time.time())
            for batch, state in candidates:
                met_s = [fault.began for fault in self._recent_faults(batch) if _has_met(batch, fault)]
                if met_s and self._win({"fault": (max(met_s), batch.took_ms)}):
                    self._start_keeping(batch, "fault", state)
            del self._near_a_fault[: len(candidates)]

    async def _keep(self, batch: MoveBatch, role: ClipRole, state: State) -> None:
        held = await self._held_events(_nodes_of(batch), _id_of(batch), batch.began_s - LEAD_S)
        fed = [event for event in self._fed if event["q"] > state["q"] and not _is_held_loss(event)]
        events = _with_true_times([*held, *fed], self._recent_faults(batch))
        data = await asyncio.to_thread(cut, self._row.key, batch, state, events)
        if data is not None:
            try:
                await records.save_clip(self._row, batch.number, role, data)
            except StoreError as error:
                _log.warning("the clip of batch %d is not kept: %s", batch.number, error)
        elif role != "slowest" and self._retries_left:
            self._retries_left -= 1
            del self._claims[role]

    async def _held_events(self, nodes: Iterable[NodeId], move: str, since_s: float) -> list[TraceEvent]:
        """Fetch the trace events since ``since_s`` that ``nodes`` keep in memory without reporting them.

        When this returns, the events that the nodes do report have reached the site's live feed too.
        """
        await asyncio.sleep(AFTERMATH_S)
        events: list[TraceEvent] = []

        async def fetch(node: NodeId) -> None:
            after: int | None = 0
            while after is not None:
                span_ms = 1_000 * max(0.0, time.time() - since_s)
                page = await self._ask(node, "held", move=move, span_ms=span_ms, after=after)
                events.extend(page["events"] if page else ())
                after = page["next"] if page else None

        await asyncio.gather(*map(fetch, nodes))
        await asyncio.sleep(TICK_S)
        return events


def _claims_of(batch: MoveBatch) -> dict[ClipRole, Claim]:
    if batch.phase not in _ROUNDS:
        return {}
    claims: dict[ClipRole, Claim] = {"first": (-batch.number,), "slowest": (batch.took_ms,)}
    if batch.phase == "rolled_back":
        claims["rolled_back"] = (-batch.number,)
    return claims


def _has_met(batch: MoveBatch, fault: Fault) -> bool:
    frozen_s = batch.frozen_s
    return frozen_s is not None and fault.began < frozen_s + batch.took_ms / 1_000 and frozen_s < fault.ended


def _with_true_times(events: list[TraceEvent], faults: Iterable[Fault]) -> list[TraceEvent]:
    """Move the events that say a node went down or came back to the times at which that happened.

    The site gave these events the time at which it noticed the change, which is later.
    """
    times_us: dict[int, int] = {}
    for fault in (each for each in faults if len(each.nodes) == 1):
        began_us = round(fault.began * 1e6)
        later = [event for event in events if _reporter(event) == fault.nodes[0] and event["ts"] > began_us]
        noticed = [event for event in later if "ns" not in event]
        if down := next((event for event in noticed if event["k"] in FAULT_STATES), None):
            times_us[id(down)] = began_us
        if up := next((event for event in noticed if event["k"] == "node.up"), None):
            signs_us = [event["ts"] for event in later if event["k"].startswith(("msg.", "paxos."))]
            times_us[id(up)] = max(began_us + 1, min([up["ts"], *signs_us]) - 1)
    return [event | {"ts": times_us[id(event)]} if id(event) in times_us else event for event in events]


def _nodes_of(batch: MoveBatch) -> list[NodeId]:
    clusters = topology().cluster_by_id
    return [*clusters[batch.source].members, *clusters[batch.target].members]


def cut(plan: str, batch: MoveBatch, state: State, events: list[TraceEvent]) -> bytes | None:
    """Make the clip of the migration ``batch`` from ``events``, as compressed JSON.

    Returns None if a Paxos round of the migration is missing from the events, or if the clip is too large.
    The clip's field ``move`` is the migration's id in the trace. An event that occurs twice in ``events`` is
    included once, with the time of its first occurrence.
    """
    own = [event for event in events if event.get("plan") == plan and event.get("part") == batch.number]
    if not own:
        return None
    move = _id_of(batch)
    if not _ROUNDS[batch.phase] <= {event.get("batches", {}).get(move) for event in events}:
        return None
    clusters = (0, batch.source, batch.target)
    wanted = [event for event in events if _is_played(event) and _cluster_of(event) in clusters]
    turns = sorted(
        event["ts"] for event in wanted if event["k"] in _UPHEAVALS or move in event.get("batches", ())
    )
    wanted = [event for event in wanted if _is_near(event["ts"], turns)]
    distinct: dict[Hashable, TraceEvent] = {}
    for event in wanted + own:
        key = _identity(event)
        distinct[key] = event | distinct.get(key, {})
    in_order = sorted(distinct.values(), key=lambda event: event["ts"])
    numbered = [
        {name: value for name, value in event.items() if name not in ("by", "cause")} | {"q": number}
        for number, event in enumerate(in_order, state["q"] + 1)
    ]
    bare_state = state | {name: fold.empty()[name] for name in _UNPLAYED_STATE}
    data = gzip.compress(msgspec.json.encode({"move": move, "state": bare_state, "events": numbered}), 6)
    return data if len(data) <= BYTES_MAX else None


def _id_of(batch: MoveBatch) -> str:
    return f"{batch.source}.{batch.number_at_source}"


def _identity(event: TraceEvent) -> Hashable:
    """A key for finding duplicates, since a node may both report an event and keep it in memory."""
    if event.get("mid"):
        return event["k"], event["mid"], event.get("move"), event.get("tx")
    if event["k"] in _OF_SLOTS:
        return event["k"], event["n"], event["s"], *event.get("b", ())
    return id(event)


def _is_held_loss(event: TraceEvent) -> bool:
    """Whether ``event`` reports a lost message that the node also records among its events in memory.

    A clip is made from both the reported events and those in memory, so it must leave this one out. The usual
    removal of duplicates (:func:`_identity`) would miss it, because a lost message has no id.
    """
    return event["k"] == "msg.drop" and ("move" in event or event.get("m") in ("accept", "accepted"))


def _is_near(time_us: int, sorted_us: list[int]) -> bool:
    index = bisect_left(sorted_us, time_us - NEAR_US)
    return index < len(sorted_us) and sorted_us[index] <= time_us + NEAR_US


def _is_played(event: TraceEvent) -> bool:
    return "nodes" in event if event["k"] == "agg" else not event["k"].startswith(("mig.", "map.", "hg."))


def _reporter(event: TraceEvent) -> Any:
    return event["to"] if event["k"] == "msg.recv" else event.get("n") or event.get("a")


def _cluster_of(event: TraceEvent) -> ClusterId:
    """The cluster of the node that ``event`` belongs to; 0 for an event of the site."""
    cluster = topology().cluster_by_node.get(_reporter(event))
    return cluster.id if cluster else 0
