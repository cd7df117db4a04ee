"""A benchmark load in which each operation is one ``transfer_many`` call, of random or replayed transfers."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.communities import Traffic
from consensus.benchmark.distribution import UNIFORM, shares
from consensus.benchmark.due import Due
from consensus.benchmark.generator import Accounts
from consensus.benchmark.options import ANYBODY, BenchOptions
from consensus.benchmark.stream import Client, Stream
from consensus.client.results import STATUS_NAMES
from consensus.protocol.topology import Topology

type Column = NDArray[np.int64]
type Columns = tuple[Column, Column, Column]
"""The transfers of one bulk call, as three arrays: senders, receivers and amounts."""


def drawn(topology: Topology, options: BenchOptions, seed: int) -> Callable[[], Columns]:
    """Return a function that draws the transfers of one bulk call.

    They have the same distribution as the single transfers of a load with the same ``options``.
    """
    rng, size = np.random.default_rng(seed % 2**64), options.bulk
    if options.population == ANYBODY:
        pairs = _any_pairs(topology, options, rng)
    else:
        assert options.population == "communities", options.population
        traffic = Traffic("planted", topology.accounts, seed=options.seed)
        traffic.reseed(seed)

        def pairs() -> tuple[Column, Column]:
            senders, receivers = traffic.transfers(size).accounts.reshape(-1, 2).T + 1
            return senders[senders != receivers], receivers[senders != receivers]

    def draw() -> Columns:
        senders, receivers = pairs()
        return senders, receivers, rng.integers(1, options.amount_max, len(senders), endpoint=True)

    return draw


def _any_pairs(
    topology: Topology, options: BenchOptions, rng: np.random.Generator
) -> Callable[[], tuple[Column, Column]]:
    clusters = Accounts(topology, options.operation_mix, options.seed).clusters
    firsts = np.array([cluster.first_account for cluster in clusters])
    counts = np.array([cluster.last_account + 1 for cluster in clusters]) - firsts
    cumulative_shares = [
        np.cumsum(shares(options.distribution, count, options.skewness, f"{options.seed}/{cluster.id}"))
        for cluster, count in zip(clusters, counts.tolist(), strict=True)
    ]

    def indexes_in(homes: Column) -> Column:
        if options.distribution == UNIFORM:
            return np.asarray(rng.random(len(homes)) * counts[homes], np.int64)
        indexes = np.empty_like(homes)
        for home, cumulative in enumerate(cumulative_shares):
            rows = np.flatnonzero(homes == home)
            indexes[rows] = np.searchsorted(cumulative[:-1], rng.random(len(rows)), side="right")
        return indexes

    def pairs() -> tuple[Column, Column]:
        homes = rng.integers(len(clusters), size=options.bulk)
        crosses = rng.random(options.bulk) < options.cross_pct / 100
        targets = (homes + crosses * rng.integers(1, max(2, len(clusters)), options.bulk)) % len(clusters)
        senders, receivers = indexes_in(homes), indexes_in(targets)
        receivers = (receivers + (~crosses & (senders == receivers))) % counts[targets]
        return firsts[homes] + senders, firsts[targets] + receivers

    return pairs


def replayed(blocks: Iterable[NDArray[Any]], speed: float) -> tuple[Iterator[Due], Callable[[], Columns]]:
    """Turn ``blocks`` of recorded transfers into bulk calls, one call for each block.

    Returns an iterator of the times at which the calls are due, and a function that returns the next call's
    transfers. A call is due at the time of its last transfer, divided by ``speed``.
    """
    waiting: deque[Columns] = deque()

    def schedule() -> Iterator[Due]:
        for block in blocks:
            waiting.append((block["payer"], block["payee"], block["amount"]))
            yield Due(float(block["at_s"][-1]) / speed, None)

    return schedule(), waiting.popleft


class BulkClient(Client):
    """A client that sends bulk calls. Every transfer is counted, with the latency of its whole call.

    Args:
        on_error: called with what a call has raised; the client then stops.
    """

    __slots__ = ("_call", "_on_error", "_source")

    def __init__(
        self, stream: Stream, source: Callable[[], Columns], on_error: Callable[[Exception], None]
    ) -> None:
        super().__init__(stream, None)
        self._source = source
        self._on_error = on_error

    def next(self, meant_s: float, legs: tuple[int, ...] | None = None) -> None:
        self.scheduled_s = meant_s
        self._call = asyncio.create_task(self._run(meant_s, self._source()))

    async def _run(self, meant_s: float, columns: Columns) -> None:
        run = self._stream.run
        if run.stopping:  # the load may have closed its connections since this task was made
            run.one_idle()
            return
        try:
            result = await self._stream.bank_client.transfer_many(*columns)
        except Exception as error:
            self._on_error(error)
            return
        now_s = time.monotonic()
        if run.measuring and self.is_counted:
            crosses = np.zeros(len(result), dtype=np.bool_)
            for attempt in result.runs:
                crosses[attempt.rows] = np.asarray(attempt.destinations) != attempt.result.clusters[0]
            codes = np.frombuffer(result.codes, dtype=np.uint8)
            for is_cross in (False, True):
                for code, count in enumerate(np.bincount(codes[crosses == is_cross]).tolist()):
                    if count:
                        run.tally.record_many(STATUS_NAMES[code], count, is_cross, (now_s - meant_s) * 1e3)
            if result.committed:
                self.update_longest_stall(now_s)
            run.count(len(result))
        else:
            self._note_uncounted(result.committed)
        self._stream.on_operation_done(self, now_s)
