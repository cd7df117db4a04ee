"""Estimates when there will be enough traffic for a plan, and waits for it."""

import asyncio
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from bankweb.benchmarks.models import Benchmark
from bankweb.benchmarks.service import SHOWN as LIVE_BANK
from bankweb.benchmarks.service import benchmarks
from bankweb.redistribution.outage import outage
from bankweb.redistribution.planning.own_load import TRANSFERS_PER_TRADER, OwnLoad
from bankweb.redistribution.schemas import ObservationProgress
from bankweb.redistribution.traffic import (
    FEW_MAX,
    HALF_LIVES_S,
    coverage_of,
    gatherer,
    loads,
    now_ms,
    without_ambient,
)

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Sample

RATE_SPAN_S: Final = 3.0
"""The transaction rate is measured over this many seconds."""
OWN_RATE_SPAN_S: Final = 1.5
"""The site's demonstration traffic runs for at least this long before a plan, to measure its throughput."""
POLL_S: Final = 0.5
POLL_MIN_S: Final = 0.1
"""The shortest pause between two checks of whether there is enough traffic for a plan.

The usual pause is ``POLL_S``. It is shortened if enough traffic is expected sooner.
"""
PATIENCE_S: Final = 20.0
"""How long a plan waits for traffic when none arrives.

It is also the longest wait for additional traffic once there is just enough for a plan.
"""
_MEAN_LIFETIME_S: Final = HALF_LIVES_S[-1] / math.log(2)
"""The mean time for which a transaction stays in the window, under the longest half-life."""


class Readiness(NamedTuple):
    """How full the window is, and when it is expected to be large enough for a plan."""

    transactions: int
    needed: int
    """The number of transactions that a plan needs. It grows until all active accounts have been seen."""
    eta_s: float | None
    """Seconds until ``needed`` is reached at the current rate; None if it never will be."""
    enough: bool
    rate: float = 0.0
    """The present number of transactions per second."""


NO_TRAFFIC: Final = Readiness(0, 0, eta_s=None, enough=False)


def readiness_of(sample: Sample, rate: float) -> Readiness:
    """Estimate when the window ``sample`` will be large enough, if it gains ``rate`` transactions per second.

    Old transactions are dropped from the window at random (exponential decay). Under a steady load, its size
    therefore approaches ``rate * half_life / ln 2`` and never exceeds it.
    """
    coverage = coverage_of(sample)
    if coverage.is_enough:
        needed = min(coverage.needed, coverage.transactions)
        return Readiness(coverage.transactions, needed, eta_s=0.0, enough=True, rate=rate)
    size_limit = rate * _MEAN_LIFETIME_S
    if size_limit <= coverage.needed or not coverage.active:  # `active` counts the accounts in the window
        return Readiness(coverage.transactions, coverage.needed, eta_s=None, enough=False, rate=rate)
    remaining_s = _MEAN_LIFETIME_S * math.log(
        (size_limit - coverage.transactions) / (size_limit - coverage.needed)
    )
    eta_s = round(max(remaining_s, POLL_S), 1)
    return Readiness(coverage.transactions, coverage.needed, eta_s=eta_s, enough=False, rate=rate)


async def readiness_now(seed: int = 0) -> tuple[Readiness, Sample]:
    """The readiness of the live bank, and the window that it describes, which is sampled with ``seed``."""
    traffic = gatherer()
    await traffic.gather()
    sample = await traffic.window(seed)
    # Measure the rate up to the last time that a node answered, so that it does not drop while all nodes are
    # too busy to answer. Ignore the time before the load began.
    until_ms = traffic.answered_ms or now_ms()
    load_duration_s = (until_ms - loads().flowing_ms) / 1_000
    span_s = min(RATE_SPAN_S, max(POLL_S, load_duration_s))
    recent = without_ambient(traffic.traffic.since(until_ms, span_s))
    return readiness_of(sample, rate=recent.count / span_s), sample


class Observing:
    """Waits until there is enough traffic for a plan, as long as more can be expected.

    If the bank has too little, it starts the site's demonstration traffic (``own_load``), if that is given.
    """

    def __init__(self, wait_s: float, seed: int = 0, own_load: OwnLoad | None = None) -> None:
        self._wait_s, self._seed, self._own_load = wait_s, seed, own_load
        self.readiness = NO_TRAFFIC
        self._grown_ms = 0.0
        """When the window last grew."""
        self._stop_requested = asyncio.Event()

    def stop(self) -> None:
        self._stop_requested.set()

    async def wait(self) -> Sample:
        """Wait until the window of recent traffic is large enough for a plan, and return it.

        This returns early if the window cannot become large enough within ``wait_s``, or on :meth:`stop`.
        """
        now = asyncio.get_running_loop().time
        deadline = now() + self._wait_s
        while True:
            readiness, sample = await readiness_now(self._seed)
            if is_load_starting():  # the window and the rate are still those of earlier traffic
                readiness = readiness._replace(eta_s=None, enough=False)
            if readiness.transactions > self.readiness.transactions:
                self._grown_ms = now_ms()
            self.readiness = readiness
            if not self._is_worth_waiting(deadline - now()):
                return sample
            eta_s = self.readiness.eta_s
            pause_s = POLL_S if eta_s is None else min(POLL_S, max(eta_s, POLL_MIN_S))
            try:
                await asyncio.wait_for(self._stop_requested.wait(), pause_s)
                return sample
            except TimeoutError:
                await gatherer().gather(fresh_s=pause_s)

    def _is_worth_waiting(self, left_s: float) -> bool:
        if self._own_load is not None and outage():
            return False
        is_own = self._bring_own_traffic(left_s)
        if self.readiness.enough or left_s <= 0:
            return False
        if is_own:  # however slowly it flows on a busy machine, but not while links are cut
            return now_ms() - max(loads().flowing_ms, self._grown_ms) < 1_000 * PATIENCE_S
        return _is_more_coming(self.readiness, left_s)

    def _bring_own_traffic(self, left_s: float) -> bool:
        """Start the site's demonstration traffic, unless enough other traffic is there or expected.

        Returns whether it runs. This also updates the estimate in ``readiness``.
        """
        load, readiness = self._own_load, self.readiness
        if load is None:
            return False
        if not load.is_running:
            if readiness.enough and readiness.rate:
                self.readiness = _readiness_for_a_good_plan(readiness)
            if _is_more_coming(readiness, left_s):
                return False
            if readiness.transactions > FEW_MAX and not loads().is_own:  # the user's traffic, however thin
                self.readiness = readiness._replace(enough=True)
                return False
            load.start()
            readiness = NO_TRAFFIC
        needed = max(load.transfers_needed(), 0 if readiness.enough else readiness.needed)
        missing = needed - readiness.transactions
        uncounted_s = max(OWN_RATE_SPAN_S - load.counted_s, 0.0)
        rate = load.tps or readiness.rate
        self.readiness = readiness._replace(
            needed=needed,
            eta_s=round(max(missing / rate, uncounted_s), 1) if rate else None,
            enough=missing <= 0 and not uncounted_s,
        )
        return True

    def document(self) -> ObservationProgress | None:
        """The progress of the wait, for the REST API; None until it is known how much traffic is needed."""
        transactions, needed, eta_s, _, _ = self.readiness
        return ObservationProgress(min(transactions, needed), needed, eta_s) if needed else None


def _is_more_coming(readiness: Readiness, left_s: float) -> bool:
    """Whether a benchmark is running, or the present rate brings enough traffic within ``left_s`` seconds."""
    return current_load() is not None or (readiness.eta_s is not None and readiness.eta_s <= left_s)


def _readiness_for_a_good_plan(readiness: Readiness) -> Readiness:
    """Raise the number of transactions to wait for, if the additional ones will arrive soon.

    The smallest number that the planner accepts gives a poor plan.
    """
    from consensus.redistribution.partitioner.request import TRANSFERS_PER_ACCOUNT_MIN  # it needs NumPy

    needed = round(readiness.needed * TRANSFERS_PER_TRADER / TRANSFERS_PER_ACCOUNT_MIN)
    eta_s = (needed - readiness.transactions) / readiness.rate
    is_worth_waiting = 0 < eta_s <= PATIENCE_S and needed < readiness.rate * HALF_LIVES_S[0]
    if not is_worth_waiting:
        return readiness
    return readiness._replace(needed=needed, eta_s=round(eta_s, 1), enough=False)


def current_load() -> Benchmark | None:
    """The benchmark that is running or queued on the bank that this site shows, or None."""
    candidates = [benchmarks().running, *benchmarks().waiting]
    return next((row for row in candidates if row is not None and row.bank == LIVE_BANK), None)


def is_load_starting() -> bool:
    """Whether a load is starting: it exists, but has not completed a transaction yet."""
    benchmark = current_load()
    # "ended" counts the completed transactions.
    return benchmark is not None and not (benchmark.progress or {}).get("ended")
