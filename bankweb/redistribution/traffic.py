"""Collects recent transactions from the bank's nodes, and the current placement of the accounts.

A plan's window leaves out the traffic from before the newest load or reset, and the ambient transfers.
"""

import asyncio
import contextlib
import datetime
import time
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from bankweb.ledger.background import ambient
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import BENCHMARK, REDISTRIBUTION
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.orchestration.nodes import best_node
from bankweb.redistribution import records
from bankweb.redistribution.drains import drains
from bankweb.redistribution.models import Reset
from bankweb.redistribution.schemas import AccessStats
from bankweb.rest.problems import Problem
from bankweb.tasks import start
from consensus.node.clock import read_us
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.redistribution import plans
from consensus.redistribution.plans import Placement

if TYPE_CHECKING:
    from consensus.redistribution.fill_drain import Mask
    from consensus.redistribution.partitioner.request import Coverage
    from consensus.redistribution.partitioner.traffic import Ints, Sample

NEVER: Final = datetime.datetime.fromtimestamp(0, datetime.UTC)
HALF_LIVES_S: Final = (60.0, 600.0, 6_000.0)
"""The half-lives with which older transactions may be dropped at random from a plan's window.

The shortest that leaves enough transactions for a good plan is used, so light traffic gets a longer one. If
none leaves enough, no transaction is dropped.
"""
GOOD_TRANSFERS_PER_ACCOUNT: Final = 3.25
"""The number of transactions per active account that gives a good plan.

The partitioner accepts as few as two per account. Its plan then leaves a share across of about 13%, against
7% with this number.
"""
STRAGGLERS_S: Final = 0.5
"""How long after a load has ended its last transfers may still complete, and so count as part of it."""
FRESH_S: Final = 0.5
"""By default, collected traffic is reused for this long."""
ASK_DEADLINE_S: Final = 2.0
"""The site stops waiting for a node's answer if the node has not even sent a report for this long."""
ASK_DEADLINE_MAX_S: Final = 30.0
HOT_ACCOUNTS_MAX: Final = 20
HISTORY_BUCKETS: Final = 30
HISTORY_BUCKET_S: Final = 2.0
HISTORY_BINS: Final = 90
"""The maximum number of account ranges in :meth:`Gatherer.history`."""
RECENT_S: Final = 10.0
"""The period of the access counts per account (:meth:`Gatherer.recent_access_counts`)."""
FEW_MAX: Final = plans.INTERPRETED_TRANSACTIONS_MAX
"""The most transfers that count as *few*, such as a person sends by hand, rather than as a load.

For so few, a plan comes from an exact search for the moves that put each transfer within one cluster.
"""
PARTNERS_SPAN_S: Final = 600.0
"""The period over which an account's trading partners are counted (:meth:`Gatherer.recent_transactions`)."""
_CLOCK_OFFSET_MS: Final = time.time() * 1_000 - read_us() / 1_000
"""What :func:`now_ms` adds to the monotonic clock, so that its times are close to Unix times.

Code here uses the time 0 for "never", which must lie far in the past even just after the machine has booted.
"""


class Gatherer(Listener):
    """The traffic and the account placement of the site's bank, updated on request."""

    def __init__(self) -> None:
        from consensus.redistribution.partitioner.traffic import Traffic

        self.placement = Placement(topology())
        """The owners of the accounts. ``placement.blocks[account - 1]`` is the owning cluster's index."""
        self.traffic = Traffic(self.placement.accounts)
        self.silent: list[NodeId] = []
        """Nodes that did not answer the last request for their traffic."""
        self.answered_ms = 0.0
        """When any node last answered a request for its recent traffic, on the clock of :func:`now_ms`."""
        self._gathered_at = -1e9  # never
        self._incarnation = -1
        self._map_versions: list[Any] | None = None
        """Each node's incarnation and count of moves when the shard map was last read.

        The map is read again when these change. None, after a read that a node did not answer, also forces
        that.
        """
        self._is_from_all = False
        self._lock = asyncio.Lock()

    def on_topology(self) -> None:
        self.placement.follow(topology())

    async def gather(self, *, fresh_s: float = FRESH_S) -> None:
        """Read new traffic from every connected node. Concurrent calls run one after the other.

        Args:
            fresh_s: do nothing if the data is newer than this many seconds. The value 0 also forces a read
                of the shard map. Otherwise the map is read only if a node's status shows a change, and a
                status may be slightly stale.
        """
        if time.monotonic() - self._gathered_at < fresh_s:
            return
        async with self._lock:
            if time.monotonic() - self._gathered_at < fresh_s:
                return
            nodes = list(connections().nodes)
            answers = await asyncio.gather(*(plans.gather(self.traffic, node, ask, now_ms) for node in nodes))
            self.silent = [node for node, answered in zip(nodes, answers, strict=True) if not answered]
            if any(answers):
                self.answered_ms = now_ms()
            await self._read_placement(force=fresh_s == 0.0)
            self._notice_other_traffic()
            self._gathered_at = time.monotonic()

    async def gather_for(self, account: AccountId) -> None:
        """Collect the traffic like :meth:`gather`, and make sure that the placement includes ``account``.

        Raises a Problem (404) if the bank has no such account.
        """
        await self.gather(fresh_s=FRESH_S if account <= self.placement.accounts else 0.0)
        if not 1 <= account <= self.placement.accounts:
            raise Problem("not_found", f"the bank has accounts 1 to {self.placement.accounts}, not {account}")

    def _notice_other_traffic(self) -> None:
        """Begin a new window if other transfers have come since the site's demonstration traffic ended.

        An outside program does not tell the site that it starts a load, so only its transfers show that.
        """
        last = loads()
        if last.is_own and last.has_ended and self.since(last.stragglers_until_ms).count > FEW_MAX:
            last.began_ms, last.is_own = last.stragglers_until_ms, False

    async def refresh_placement(self) -> bool:
        """Read the shard map again if it has changed. Returns False if a cluster did not answer."""
        async with self._lock:
            await self._read_placement(force=False)
            return self._is_from_all

    @property
    def incarnation(self) -> int:
        """The incarnation of the bank that the placement belongs to."""
        return self._incarnation

    @property
    def move_count(self) -> int:
        """The moves of accounts since the last reset."""
        return self.placement.move_count

    async def _read_placement(self, *, force: bool) -> None:
        """Read the moved accounts from a node of every cluster.

        Every cluster records every move. So if one cluster does not answer, the others are enough.
        """
        incarnation = max(
            (view.status.get("incarnation", 0) for view in connections().nodes.values()), default=0
        )
        if incarnation != self._incarnation:
            self._incarnation = incarnation
            self.placement.clear()
            self.traffic.accounts = self.placement.accounts
        map_versions = [
            (*map(view.status.get, ("incarnation", "epoch", "births")), view.connection is None)
            for view in connections().nodes.values()
        ]
        if map_versions == self._map_versions and not force:
            return
        nodes = []
        for cluster in self.placement.clusters:
            with contextlib.suppress(Problem):  # the cluster is read as soon as one of its nodes connects
                nodes.append(best_node(cluster))
        all_answered = all([await self.placement.read(node, ask) for node in nodes])
        self.traffic.accounts = self.placement.accounts
        self._map_versions = map_versions if all_answered else None
        self._is_from_all = all_answered and len(nodes) == len(self.placement.clusters)

    def cross_shard_share(self, span_s: float, until_s: float = 0.0) -> tuple[float | None, int]:
        """The percentage of cross-cluster transactions in an interval, and the count of all its transactions.

        The percentage refers to the current placement. It is None if there were only ambient transfers.

        Args:
            span_s: the length of the interval.
            until_s: how long ago the interval ended.
        """
        sample = without_ambient(self.traffic.since(now_ms(), span_s, until_s))
        if not sample.count:
            return None, 0
        return round(sample.cross_shard_pct(self.placement.blocks), 2), sample.count

    def figures(self, span_s: float) -> dict[str, Any] | None:
        """Metrics of the last ``span_s`` seconds, in the format that plans use; None without traffic."""
        sample = without_ambient(self.traffic.since(now_ms(), span_s))
        return self.figures_of(sample) if sample.count else None

    def ties_of(self, sample: Sample, most: int) -> list[list[int]]:
        """Up to ``most`` random transactions of ``sample``, for the map.

        Each row has the accounts, and then the cluster that now owns each of them.
        """
        import numpy as np

        drawn = sample.reordered(np.random.default_rng().permutation(sample.count)[:most])
        return [[*accounts, *map(self.placement.owner, accounts)] for accounts in drawn.transactions()]

    def figures_of(self, sample: Sample) -> dict[str, Any]:
        placement = self.serving()
        return sample.figures(placement.blocks, len(placement.clusters))

    def emptied(self) -> set[ClusterId]:
        """The closed clusters that own nothing. No plan counts them, and none waits for them."""
        placement = self.placement
        return {
            cluster
            for cluster in drains().closed & placement.block_of.keys()
            if not (placement.blocks == placement.block_of[cluster]).any()
        }

    def serving(self) -> Placement:
        """A read-only copy of the table of owners, without the clusters that a drain has emptied."""
        return self.placement.without(self.emptied())

    async def window(self, seed: int = 0) -> Sample:
        """The sample of traffic for a plan. It is large, so it is computed off the event loop."""
        return await asyncio.to_thread(self._window, seed, is_for_plan=True)

    async def counted_window(self) -> Sample:
        """The window of recent transactions, for statistics rather than for a plan.

        Unlike :meth:`window`, it includes the ambient transfers, and is not sorted.
        """
        return await asyncio.to_thread(self._window, 0, is_for_plan=False)

    async def whole_window(self) -> Sample:
        """All transactions of the window, including the older ones that :meth:`window` drops at random."""
        return await asyncio.to_thread(self._sample, 0.0)

    async def shown_and_held_back(self) -> tuple[Sample, Sample]:
        return await asyncio.to_thread((await self.whole_window()).shown_and_held_back)

    def _window(self, seed: int, *, is_for_plan: bool) -> Sample:
        # The own load does not change, so none of it needs to be forgotten.
        for half_life_s in () if loads().is_own else HALF_LIVES_S:
            sample = self._sample(half_life_s, seed, is_for_plan=is_for_plan)
            coverage = coverage_of(sample)
            if coverage.is_enough and sample.count >= GOOD_TRANSFERS_PER_ACCOUNT * coverage.active:
                return sample
        return self._sample(0.0, is_for_plan=is_for_plan)

    def _sample(self, half_life_s: float, seed: int = 0, *, is_for_plan: bool = True) -> Sample:
        since_ms = loads().window_from_ms
        sample = self.traffic.window(now_ms(), half_life_s, seed, since_ms=since_ms, in_order=is_for_plan)
        return without_ambient(sample) if is_for_plan else sample

    def few_transfers(self) -> Sample:
        """The transfers since the last load, if there are at most ``FEW_MAX``; otherwise an empty sample."""
        from consensus.redistribution.partitioner.traffic import Sample

        last, accounts = loads(), self.traffic.accounts
        from_ms = max(now_ms() - 1_000 * PARTNERS_SPAN_S, last.flowing_ms, last.ended_ms, last.reset_ms)
        is_real = _are_not_ambient_accounts(accounts) | (not _has_ambient())
        are_many = len(self.traffic.newest_times(from_ms, is_real, FEW_MAX + 1)) > FEW_MAX
        return Sample.of(accounts, []) if are_many else self.since(from_ms)

    def since(self, from_ms: float) -> Sample:
        """The transactions from this time on, without the ambient ones."""
        at_ms = now_ms()
        return without_ambient(self.traffic.since(at_ms, (at_ms - from_ms) / 1_000))

    def end_of_real_traffic(self, since_ms: float) -> float | None:
        """The time of the newest transaction that is not ambient, if more than a few came after ``since_ms``.

        Transfers among the accounts that ambient traffic uses never count, even if this site has sent none.
        The nodes may still hold those of an earlier site process.
        """
        is_real = _are_not_ambient_accounts(self.traffic.accounts)
        times = self.traffic.newest_times(since_ms, is_real, FEW_MAX + 1)
        return float(times.max()) if len(times) > FEW_MAX else None

    def needs_trial(self) -> bool:
        """Whether the option ``traffic: auto`` would make the site send demonstration traffic for a plan."""
        return loads().is_own or self.end_of_real_traffic(loads().users_window_ms) is None

    async def recent_transactions(self) -> Sample:
        """All transactions of the last :data:`PARTNERS_SPAN_S` seconds, except those before the last reset.

        A :meth:`window` drops older transactions at random, so it cannot give exact counts for an account.
        """
        at_ms = now_ms()
        span_s = min(PARTNERS_SPAN_S, (at_ms - loads().reset_ms) / 1_000)
        return await asyncio.to_thread(self.traffic.since, at_ms, span_s)

    async def recent_transactions_of(self, account: AccountId) -> Sample:
        return await asyncio.to_thread((await self.recent_transactions()).around, account - 1)

    async def recent_access_counts(self) -> Ints:
        """An array with the number of accesses to each account in the last :data:`RECENT_S` seconds."""
        return await asyncio.to_thread(self.traffic.recent, now_ms(), RECENT_S)

    async def stats(self, seen: Sample | None = None, *, with_history: bool = False) -> AccessStats:
        """The body of ``/api/access-stats/``. ``seen`` is the window to describe; by default a new one."""
        import numpy as np

        sample = await self.counted_window() if seen is None else seen
        access_counts = await self.recent_access_counts()
        placement = self.placement
        cluster_count = len(placement.clusters)
        cluster_loads = sample.load(placement.blocks, cluster_count)
        total_load = max(1, int(cluster_loads.sum()))
        hottest_indexes = np.argsort(-access_counts, kind="stable")[:HOT_ACCOUNTS_MAX]
        cluster_sizes = np.bincount(placement.blocks, minlength=cluster_count)
        return AccessStats(
            half_life_s=sample.half_life_s,
            transactions=sample.count,
            active=int(np.count_nonzero(sample.uses())),
            reads=int(sample.reads.sum()),
            missed=self.traffic.missed,
            silent=self.silent,
            cross_shard_pct=round(sample.cross_shard_pct(placement.blocks), 2) if sample.count else None,
            clusters=[
                {
                    "id": cluster,
                    "accounts": int(cluster_sizes[cluster_index]),
                    "load": int(cluster_loads[cluster_index]),
                    "load_pct": round(100 * int(cluster_loads[cluster_index]) / total_load, 1),
                }
                for cluster_index, cluster in enumerate(placement.clusters)
            ],
            recent_s=RECENT_S,
            hot=[
                {
                    "account": int(account_index) + 1,
                    "cluster": placement.owner(int(account_index) + 1),
                    "count": int(access_counts[account_index]),
                }
                for account_index in hottest_indexes
                if access_counts[account_index]
            ],
            history=await self.history() if with_history else {},
        )

    async def history(self) -> dict[str, Any]:
        """Access counts, with a row per time interval (newest first) and a column per range of accounts."""
        bins = min(HISTORY_BINS, self.placement.accounts)
        rows = await asyncio.to_thread(
            self.traffic.history, now_ms(), HISTORY_BUCKET_S, HISTORY_BUCKETS, bins
        )
        return {"bucket_s": HISTORY_BUCKET_S, "bins": bins, "rows": rows.tolist()}


class Loads(Listener):
    """Records when the newest load (a stream of transfers) began and ended, and when the bank was last reset.

    Plans use only the traffic since that load began, as earlier loads do not show who trades with whom now.

    A load begins (``began_ms``), starts to send (``flowing_ms``) and ends (``ended_ms``), and its last
    transfers arrive by ``stragglers_until_ms``. While it sends, the last two times are still those of the
    previous load. A reset can come at any time.
    """

    def __init__(self) -> None:
        self.began_ms = 0.0
        self.reset_ms = 0.0
        """When the site first heard of the last reset or restore; 0 if that was before the site started.

        Traffic from before this time is ignored. The value 0 does no harm, because the nodes forget their
        traffic in a reset, and so cannot report it to a site that starts later.
        """
        self.reset_at = NEVER
        """The wall-clock time of the last reset.

        Unlike ``reset_ms``, it is stored, and so survives a restart.
        """
        self.flowing_ms = 0.0
        """When a load last started to send.

        The site's demonstration traffic may pause and restart within one window.
        """
        self.ended_ms = 0.0
        self.is_own = False
        """Whether the newest load consists of trial transfers, which the site sends for a redistribution."""
        self._script_ended_ms = 0.0
        self._incarnation = 0

    @property
    def has_ended(self) -> bool:
        return self.ended_ms >= self.flowing_ms

    @property
    def stragglers_until_ms(self) -> float:
        return self.ended_ms + 1_000 * STRAGGLERS_S

    @property
    def window_from_ms(self) -> float:
        return max(self.began_ms, self.reset_ms)

    @property
    def users_window_ms(self) -> float:
        """The time from which the window's traffic counts as the users' own, and not as scripted.

        That is the start of the window, or the end of the last scenario or test set if that is later.
        """
        return max(self.window_from_ms, self._script_ended_ms)

    def begin_own(self) -> None:
        self.flowing_ms = now_ms()
        if not self.is_own:
            self.began_ms, self.is_own = self.flowing_ms, True

    def end(self) -> None:
        self.ended_ms = now_ms()

    def forget_scripts(self) -> None:
        """Leave the transfers of finished scenarios and test sets out of the window from now on."""
        self.began_ms = max(self.began_ms, self._script_ended_ms)

    def on_event(self, event: dict[str, Any]) -> None:
        # Any experiment that is not a redistribution counts as a load.
        if event["k"] != "experiment" or event["what"] == REDISTRIBUTION:
            return
        if event["phase"] == "begin":
            self.began_ms = self.flowing_ms = now_ms()
            self.is_own = False
        else:
            self.end()
            if event["what"] != BENCHMARK:
                self._script_ended_ms = self.ended_ms

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int
    ) -> None:
        incarnation = int(status.get("incarnation") or 0)
        if incarnation > self._incarnation:
            if self._incarnation:  # the first report after the site has started is not a reset
                self.reset_at, self.reset_ms, self.is_own = records.now(), now_ms(), False
                records.save_only_row(Reset(incarnation=incarnation, at=self.reset_at))
            self._incarnation = incarnation

    async def load_last_reset(self) -> None:
        """Read the time of the last reset from the database, unless the bank has been reset again since."""
        stored_reset = await records.last_reset()
        if stored_reset is not None and stored_reset.incarnation >= self._incarnation:
            self._incarnation = stored_reset.incarnation
            self.reset_at = stored_reset.at


@cache
def loads() -> Loads:
    """The process-wide :class:`Loads`; it starts listening on first use."""
    listener = Loads()
    connections().listeners.append(listener)
    return listener


def coverage_of(sample: Sample) -> Coverage:
    """How completely ``sample`` covers the accounts in use."""
    from consensus.redistribution.partitioner.request import coverage

    return coverage(sample.count, sample.uses())


def without_ambient(sample: Sample) -> Sample:
    """``sample`` without the ambient transfers, which would make an idle bank seem to have enough traffic."""
    return sample.select(~are_ambient(sample)) if sample.count and _has_ambient() else sample


def are_ambient(sample: Sample) -> Mask:
    """For each transaction, whether it is among the ambient traffic's accounts, and so is taken as ambient.

    The nodes record only a transaction's accounts, not who sent it.
    """
    import numpy as np

    if not sample.count or not _has_ambient():
        return np.zeros(sample.count, dtype=np.bool_)
    is_real = _are_not_ambient_accounts(sample.vertices)[sample.accounts]
    return ~np.logical_or.reduceat(is_real, sample.start[:-1])


def _has_ambient() -> bool:
    return bool(ambient.ambient().switched_on or ambient.ambient().sent)


def _are_not_ambient_accounts(account_count: int) -> Mask:
    import numpy as np

    is_other = np.ones(account_count, dtype=np.bool_)
    for accounts in ambient.ranges():
        is_other[accounts.first - 1 : accounts.last] = False
    return is_other


async def ask(node: NodeId, name: str, **arguments: Any) -> Any:
    """Send the request ``name`` to a node. Returns the body of its answer, or None if none came in time.

    A busy site reads every answer late, and if it gave up on late answers, it could repeat a request for
    ever. So it waits past the usual deadline as long as the node's reports keep arriving, because the answer
    may be queued behind them.
    """
    question = start(connections().ask(node, name, deadline_s=ASK_DEADLINE_MAX_S, **arguments))
    try:
        while True:
            reports = _reports_of(node)
            if (await asyncio.wait([question], timeout=ASK_DEADLINE_S))[0]:
                return question.result()
            if _reports_of(node) == reports:
                return None
    finally:
        question.cancel()


def _reports_of(node: NodeId) -> int:
    view = connections().nodes.get(node)
    return view.reports if view else 0


def now_ms() -> float:
    """The time in milliseconds on the clock by which traffic is dated.

    The clock is monotonic, and keeps running while the machine is suspended.
    """
    return _CLOCK_OFFSET_MS + read_us() / 1_000


@cache
def gatherer() -> Gatherer:
    listener = Gatherer()
    connections().listeners.append(listener)
    return listener
