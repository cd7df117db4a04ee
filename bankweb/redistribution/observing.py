"""Estimates when there will be enough traffic for a plan, and waits for it."""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING, Final, NamedTuple

from bankweb.benchmarks.models import Benchmark
from bankweb.benchmarks.service import SHOWN as LIVE_BANK
from bankweb.benchmarks.service import benchmarks
from bankweb.redistribution.outage import outage
from bankweb.redistribution.own_load import TRANSFERS_PER_TRADER, OwnLoad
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
"""The own load sends single transfers for at least this long before a plan, to measure their throughput."""
POLL_S: Final = 0.5
POLL_MIN_S: Final = 0.1
"""The next poll comes sooner than ``POLL_S`` if the window is about to be full, but not sooner than this."""
PATIENCE_S: Final = 20.0
"""If enough traffic is further off than this, a plan that may bring its own does."""
_MEAN_LIFETIME_S: Final = HALF_LIVES_S[-1] / math.log(2)
"""The mean time for which a transaction stays in the window, under the longest half-life."""


class Outlook(NamedTuple):
    """How full the window is, and when it is expected to be large enough for a plan."""

    transactions: int
    needed: int
    """The number of transactions that a plan needs. It grows until all active accounts have been seen."""
    eta_s: float | None
    """Seconds until ``needed`` is reached at the current rate; None if it never will be."""
    enough: bool
    rate: float = 0.0
    """The present number of transactions per second."""


def outlook(sample: Sample, rate: float) -> Outlook:
    """Estimate when the window ``sample`` will be large enough, if it gains ``rate`` transactions per second.

    Old transactions are dropped from the window at random (exponential decay). Under a steady load, its size
    therefore approaches ``rate * half_life / ln 2`` and never exceeds it.
    """
    coverage = coverage_of(sample)
    if coverage.is_enough:
        needed = min(coverage.needed, coverage.transactions)
        return Outlook(coverage.transactions, needed, eta_s=0.0, enough=True, rate=rate)
    size_limit = rate * _MEAN_LIFETIME_S
    if size_limit <= coverage.needed or not coverage.active:  # `active` counts the accounts in the window
        return Outlook(coverage.transactions, coverage.needed, eta_s=None, enough=False, rate=rate)
    remaining_s = _MEAN_LIFETIME_S * math.log(
        (size_limit - coverage.transactions) / (size_limit - coverage.needed)
    )
    eta_s = round(max(remaining_s, POLL_S), 1)
    return Outlook(coverage.transactions, coverage.needed, eta_s=eta_s, enough=False, rate=rate)


async def outlook_now(seed: int = 0) -> tuple[Outlook, Sample]:
    """The outlook of the live bank, and the window that it describes, which is sampled with ``seed``."""
    traffic = gatherer()
    await traffic.gather()
    sample = await traffic.window(seed)
    # Measure the rate up to the last time that a node answered, so that it does not drop while all nodes are
    # too busy to answer. Ignore the time before the load began.
    until_ms = traffic.answered_ms or now_ms()
    load_duration_s = (until_ms - loads().flowing_ms) / 1_000
    span_s = min(RATE_SPAN_S, max(POLL_S, load_duration_s))
    recent = without_ambient(traffic.traffic.since(until_ms, span_s))
    return outlook(sample, rate=recent.count / span_s), sample


async def outlook_unless_load_starting(seed: int = 0) -> tuple[Outlook, Sample]:
    """Like :func:`outlook_now`, but reports too little traffic while a load is starting.

    Until the load's first transaction completes, the window and the rate reflect earlier traffic.
    """
    estimate, sample = await outlook_now(seed)
    if is_load_starting():
        estimate = estimate._replace(eta_s=None, enough=False)
    return estimate, sample


class Observing:
    """Waits for enough traffic for a plan, as long as more can be expected. It may start ``own_load``."""

    def __init__(self, wait_s: float, seed: int = 0, own_load: OwnLoad | None = None) -> None:
        self._own_load = own_load
        self.outlook: Outlook | None = None
        self._wait_s = wait_s
        self._seed = seed
        self._stop_requested = asyncio.Event()

    @property
    def stopped(self) -> bool:
        return self._stop_requested.is_set()

    def stop(self) -> None:
        self._stop_requested.set()

    async def wait(self) -> Sample:
        """Wait until there is enough traffic for a plan, or no more can be expected. Return the window.

        The wait also ends after ``wait_s`` seconds, or when :meth:`stop` is called.
        """
        now = asyncio.get_running_loop().time
        deadline, reachable_ms = now() + self._wait_s, 0.0
        window_size, grown_ms = 0, 0.0
        while True:
            self.outlook, sample = await outlook_unless_load_starting(self._seed)
            if self.outlook.transactions > window_size:
                grown_ms = now_ms()
            window_size = self.outlook.transactions
            if self._own_load is not None and outage():
                return sample
            # The own load may get nowhere, as on cut links. Its rate must tell, but not that of one moment.
            is_own = self._bring_own_traffic()
            if is_own and now_ms() - max(loads().flowing_ms, grown_ms) >= 1_000 * PATIENCE_S:
                return sample  # whatever its rate promises, the window learns nothing from it
            has_own_load = is_own and now_ms() - max(loads().flowing_ms, reachable_ms) < 1_000 * PATIENCE_S
            eta_s = self.outlook.eta_s
            is_reachable_in_time = eta_s is not None and eta_s <= deadline - now()
            if is_reachable_in_time:
                reachable_ms = now_ms()
            is_more_expected = has_own_load or current_load() is not None or is_reachable_in_time
            if self.stopped or self.outlook.enough or not is_more_expected or now() >= deadline:
                return sample
            pause_s = min(POLL_S, math.inf if eta_s is None else max(eta_s, POLL_MIN_S))
            try:
                await asyncio.wait_for(self._stop_requested.wait(), pause_s)
            except TimeoutError:
                await gatherer().gather(fresh_s=pause_s)
                continue
            return sample

    def _bring_own_traffic(self) -> bool:
        """Start the own load if it is needed, and wait for what it needs. Returns whether it runs."""
        load, estimate = self._own_load, self.outlook
        if load is None or estimate is None:
            return False
        if not load.is_running:
            is_soon = estimate.eta_s is not None and estimate.eta_s <= PATIENCE_S
            is_young = current_load() is not None and now_ms() - loads().flowing_ms < 2_000 * RATE_SPAN_S
            if estimate.enough and estimate.rate:
                self.outlook = _outlook_for_a_good_plan(estimate)
            if is_soon or is_young or is_load_starting():
                return False
            if estimate.transactions > FEW_MAX and not loads().is_own:  # the user's traffic, however thin
                self.outlook = estimate._replace(enough=True)
                return False
            start_own_load(load)
            estimate = Outlook(0, 0, None, enough=False)
        needed = max(load.transfers_needed(), 0 if estimate.enough else estimate.needed)
        missing = needed - estimate.transactions
        uncounted_s = max(OWN_RATE_SPAN_S - load.counted_s, 0.0)
        rate = load.tps or estimate.rate
        self.outlook = estimate._replace(
            needed=needed,
            eta_s=round(max(missing / rate, uncounted_s), 1) if rate else None,
            enough=missing <= 0 and not uncounted_s,
        )
        return True

    def document(self) -> ObservationProgress | None:
        """None until there is a figure for the transactions needed."""
        if self.outlook is None or not self.outlook.needed:
            return None
        return ObservationProgress(
            transactions=min(self.outlook.transactions, self.outlook.needed),
            needed=self.outlook.needed,
            eta_s=self.outlook.eta_s,
        )


def start_own_load(load: OwnLoad) -> None:
    """Start ``load`` to fill the window. Its bulks would falsify the figures of a user's benchmark."""
    load.start(with_bulks=current_load() is None)


def _outlook_for_a_good_plan(estimate: Outlook) -> Outlook:
    """The least traffic that the planner accepts makes a poor plan. Wait for more, if it comes soon."""
    from consensus.redistribution.partitioner.request import TRANSFERS_PER_ACCOUNT_MIN  # it needs NumPy

    needed = round(estimate.needed * TRANSFERS_PER_TRADER / TRANSFERS_PER_ACCOUNT_MIN)
    eta_s = (needed - estimate.transactions) / estimate.rate
    is_worth_waiting = 0 < eta_s <= PATIENCE_S and needed < estimate.rate * HALF_LIVES_S[0]
    return (
        estimate._replace(needed=needed, eta_s=round(eta_s, 1), enough=False)
        if is_worth_waiting
        else estimate
    )


def current_load() -> Benchmark | None:
    """The benchmark that is running or queued on the bank that this site shows, or None."""
    running_benchmark = benchmarks().running
    candidates = [running_benchmark, *benchmarks().waiting]
    return next((row for row in candidates if row is not None and row.bank == LIVE_BANK), None)


def is_load_starting() -> bool:
    """Whether a load is starting: it exists, but has not completed a transaction yet."""
    benchmark = current_load()
    # "ended" counts the completed transactions.
    return benchmark is not None and not (benchmark.progress or {}).get("ended")
