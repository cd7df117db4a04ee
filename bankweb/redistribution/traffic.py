"""Collects recent transactions from the bank's nodes, and the current placement of the accounts.

The planner and the traffic pages call :meth:`Gatherer.gather` when they need fresh data. A *window* is the
sample that a plan is computed from; older transactions are dropped from it at random, with a given half-life.
A *load* is a benchmark that generates traffic. An *incarnation* is the period between two resets of the bank.
"""

from __future__ import annotations

import asyncio
import time
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import REDISTRIBUTION
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import best_node
from bankweb.redistribution import records
from bankweb.redistribution.models import Reset
from bankweb.rest.problems import Problem
from consensus.protocol.types import NodeId
from consensus.redistribution import plans
from consensus.redistribution.plans import Placement

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.request import Coverage
    from consensus.redistribution.partitioner.traffic import Ints, Sample

HALF_LIVES_S: Final = (60.0, 600.0, 6_000.0)
"""A window uses the first half-life that yields enough transactions, so light traffic gets a longer one."""
HALF_LIFE_S: Final = HALF_LIVES_S[0]
FRESH_S: Final = 0.5
ASK_DEADLINE_S: Final = 2.0
HOT_ACCOUNTS_MAX: Final = 20
"""The number of most accessed accounts that the statistics list."""
HISTORY_BUCKETS: Final = 30
HISTORY_BUCKET_S: Final = 2.0
HISTORY_BINS: Final = 90
RECENT_S: Final = 10.0
"""The period of the access counts per account (:meth:`Gatherer.recent`)."""
LATELY_S: Final = 600.0
"""The period from which an account's trading partners are counted (:meth:`Gatherer.recent_transactions`)."""


class Gatherer:
    """The traffic and the account placement of the site's bank, updated on request."""

    def __init__(self) -> None:
        from consensus.redistribution.partitioner.traffic import Traffic

        self.placement = Placement(topology())
        self.traffic = Traffic(self.placement.accounts)
        self.silent: list[NodeId] = []
        """Nodes that did not answer the last request for their traffic."""
        self.answered_ms = 0.0
        """When a node last answered such a request."""
        self._gathered_at = -1e9  # never
        self._incarnation = -1
        self._epochs_read: list[Any] | None = None
        """The incarnation and epoch of each node when the whole shard map was last read."""
        self._lock = asyncio.Lock()

    async def gather(self, *, fresh_s: float = FRESH_S) -> None:
        """Read new traffic from every connected node. Concurrent calls run one after the other.

        Args:
            fresh_s: do nothing if the data is newer than this many seconds. With 0, the shard map is read
                again even if no account seems to have moved, since a node's status may be slightly stale.
        """
        if time.monotonic() - self._gathered_at < fresh_s:
            return
        async with self._lock:
            if time.monotonic() - self._gathered_at < fresh_s:
                return
            nodes = list(connections().nodes)
            answers = await asyncio.gather(*(plans.gather(self.traffic, node, ask) for node in nodes))
            self.silent = [node for node, answered in zip(nodes, answers, strict=True) if not answered]
            if any(answers):
                self.answered_ms = now_ms()
            await self._read_placement(always=fresh_s == 0.0)
            self._gathered_at = time.monotonic()

    async def place(self) -> bool:
        """Read the shard map again if accounts have moved. Returns False if a cluster did not answer."""
        async with self._lock:
            await self._read_placement(always=False)
            return self._epochs_read is not None

    @property
    def incarnation(self) -> int:
        """The incarnation of the bank that the placement belongs to."""
        return self._incarnation

    async def _read_placement(self, *, always: bool) -> None:
        """Read the moved accounts from a node of every cluster.

        Each cluster's map has every move, so the other clusters suffice if one does not answer.
        """
        incarnation = max(
            (view.status.get("incarnation", 0) for view in connections().nodes.values()), default=0
        )
        if incarnation != self._incarnation:
            self._incarnation = incarnation
            self.placement.clear()
        epochs = [
            (view.status.get("incarnation"), view.status.get("epoch"))
            for view in connections().nodes.values()
        ]
        if epochs == self._epochs_read and not always:
            return
        all_answered = True
        for cluster in self.placement.clusters:
            try:
                all_answered &= await self.placement.read(best_node(cluster), ask)
            except Problem:
                all_answered = False
        self._epochs_read = epochs if all_answered else None

    def share(self, span_s: float, until_s: float = 0.0) -> tuple[float | None, int]:
        """The cross-cluster percentage of an interval under the current placement, and its transaction count.

        Args:
            span_s: the length of the interval.
            until_s: how long ago it ended.
        """
        sample = self.traffic.since(now_ms(), span_s, until_s)
        if not sample.count:
            return None, 0
        return round(sample.cross_shard_pct(self.placement.blocks), 2), sample.count

    def figures(self, span_s: float) -> dict[str, Any] | None:
        """Metrics of the last ``span_s`` seconds, in the format that plans use; None without traffic."""
        sample = self.traffic.since(now_ms(), span_s)
        return self.figures_of(sample) if sample.count else None

    def figures_of(self, sample: Sample) -> dict[str, Any]:
        """The cross-cluster share and the imbalance of ``sample`` under the current placement."""
        import numpy as np

        cluster_count = len(self.placement.clusters)
        load = sample.load(self.placement.blocks, cluster_count)
        sizes = np.bincount(self.placement.blocks, minlength=cluster_count)
        return {
            "cross_shard_pct": round(sample.cross_shard_pct(self.placement.blocks), 3),
            "load_imbalance_pct": _imbalance(load),
            "account_imbalance_pct": _imbalance(sizes),
            "window": sample.count,
        }

    async def window(self, seed: int = 0) -> Sample:
        """The traffic for a plan; it is large, so it is computed off the event loop."""
        return await asyncio.to_thread(self._compute_window, now_ms(), seed)

    def _compute_window(self, at_ms: float, seed: int) -> Sample:
        for half_life_s in HALF_LIVES_S:
            sample = self.traffic.window(at_ms, half_life_s, seed, since_ms=loads().began_ms)
            if coverage_of(sample).is_enough:
                break
        return sample

    async def recent_transactions(self) -> Sample:
        """All transactions of the last :data:`LATELY_S` seconds since the last reset of the bank.

        A :meth:`window` drops older transactions at random, so it cannot give exact counts for an account.
        """
        at_ms = now_ms()
        span_s = min(LATELY_S, (at_ms - loads().reset_ms) / 1_000)
        return await asyncio.to_thread(self.traffic.since, at_ms, span_s)

    async def recent(self) -> Ints:
        """Accesses of each account in the last :data:`RECENT_S` seconds, shape (accounts,)."""
        return await asyncio.to_thread(self.traffic.recent, now_ms(), RECENT_S)

    async def stats(self, seen: Sample | None = None) -> dict[str, Any]:
        """The document of ``access-stats/``, for the window ``seen`` if it is given."""
        import numpy as np

        sample = await self.window() if seen is None else seen
        recent = await self.recent()
        placement = self.placement
        cluster_count = len(placement.clusters)
        load = sample.load(placement.blocks, cluster_count)
        total = max(1, int(load.sum()))
        hottest = np.argsort(-recent, kind="stable")[:HOT_ACCOUNTS_MAX]
        sizes = np.bincount(placement.blocks, minlength=cluster_count)
        return {
            "half_life_s": sample.half_life_s,
            "transactions": sample.count,
            "active": len(np.unique(sample.accounts)),
            "reads": int(sample.reads.sum()),
            "missed": self.traffic.missed,
            "silent": self.silent,
            "cross_shard_pct": round(sample.cross_shard_pct(placement.blocks), 2) if sample.count else None,
            "clusters": [
                {
                    "id": cluster,
                    "accounts": int(sizes[block]),
                    "load": int(load[block]),
                    "load_pct": round(100 * int(load[block]) / total, 1),
                }
                for block, cluster in enumerate(placement.clusters)
            ],
            "recent_s": RECENT_S,
            "hot": [
                {
                    "account": int(vertex) + 1,
                    "cluster": placement.owner(int(vertex) + 1),
                    "count": int(recent[vertex]),
                }
                for vertex in hottest
                if recent[vertex]
            ],
        }

    async def history(self) -> dict[str, Any]:
        """Access counts, with a row per time interval (newest first) and a column per range of accounts."""
        bins = min(HISTORY_BINS, self.placement.accounts)
        rows = await asyncio.to_thread(
            self.traffic.history, now_ms(), HISTORY_BUCKET_S, HISTORY_BUCKETS, bins
        )
        return {"bucket_s": HISTORY_BUCKET_S, "bins": bins, "rows": rows.tolist()}


class Loads:
    """Records when the newest load on the live bank began, and when the bank was last reset.

    It is a :class:`bankweb.orchestration.node_connections.Listener`.

    Plans use only the traffic since the load began. Background transfers and earlier loads do not show which
    accounts trade with each other now.
    """

    def __init__(self) -> None:
        self.began_ms = 0.0
        self.reset_ms = 0.0
        """When a node first reported the present incarnation; 0 if no reset is recorded."""
        self._incarnation = 0

    def on_event(self, event: dict[str, Any]) -> None:
        if event["k"] == "experiment" and event["phase"] == "begin" and event["what"] != REDISTRIBUTION:
            self.began_ms = now_ms()

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None:
        incarnation = int(status.get("incarnation") or 0)
        if incarnation > self._incarnation:
            if self._incarnation:  # the first report after the site has started is not a reset
                at = records.now()
                self.reset_ms = at.timestamp() * 1_000
                records.save_reset(Reset(incarnation=incarnation, at=at))
            self._incarnation = incarnation

    async def load_last_reset(self) -> None:
        """Load the time of the last reset from the database, unless the bank has been reset again since."""
        last = await records.last_reset()
        if last is not None and last.incarnation >= self._incarnation:
            self._incarnation = last.incarnation
            self.reset_ms = last.at.timestamp() * 1_000

    def on_connect(self, node: NodeId) -> None: ...

    def on_disconnect(self, node: NodeId) -> None: ...


@cache
def loads() -> Loads:
    """The process-wide :class:`Loads`; it starts listening on first use."""
    listener = Loads()
    connections().listeners.append(listener)
    return listener


def coverage_of(sample: Sample) -> Coverage:
    """How completely ``sample`` covers the accounts in use."""
    import numpy as np

    from consensus.redistribution.partitioner.request import coverage

    return coverage(sample.count, np.bincount(sample.accounts, minlength=sample.vertices))


async def ask(node: NodeId, name: str, **arguments: Any) -> Any:
    """The body of a node's answer, or None without an answer in time."""
    return await connections().ask(node, name, deadline_s=ASK_DEADLINE_S, **arguments)


def now_ms() -> float:
    return time.time() * 1_000


def _imbalance(weights: Any) -> float:
    """By how many percent the heaviest weight exceeds the mean."""
    mean = float(weights.mean())
    return round(100 * (float(weights.max()) / mean - 1), 3) if mean else 0.0


@cache
def gatherer() -> Gatherer:
    """The gatherer of this process."""
    return Gatherer()
