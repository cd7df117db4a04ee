"""The clients of a load: their operations in flight, retries and back-off.

A *client* has one operation in flight at a time. A *stream* is a group of clients that share a connection.
All transfers of a stream are paid from accounts in the same cluster. In an open loop (a load with a set
rate), the stream's *pace* schedules the operations.

A transfer that aborts with lock_conflict or lock_timeout is retried, up to a limit. The retry has a new TxId
but keeps the age of the first attempt, which gives it priority in lock conflicts. The transfer counts once,
with the outcome of its last attempt, and its latency is measured from its scheduled start.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable
from typing import Final, Protocol

from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.pace import Pace
from consensus.client.bank import BankClient
from consensus.client.core import age_now_us
from consensus.client.results import ABORTED, COMMITTED, ReadValues, TxResult
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, ClusterId

RETRIED: Final = frozenset(("lock_conflict", "lock_timeout"))
"""Abort reasons caused by concurrent transfers."""
RETRY_PAUSE_S: Final = 0.004
"""Mean pause before the second attempt, doubled for each further one."""
RETRY_PAUSE_MAX_S: Final = 0.1
EARLY_S: Final = 0.0005
"""An operation that is due within this time starts now, because event loop timers have 1 ms resolution."""


class Draws(Protocol):
    """Generates random transfers and reads."""

    def is_read(self) -> bool: ...

    def account(self) -> AccountId: ...

    def legs(self) -> tuple[int, int, int, int]: ...


class Run(Protocol):
    """The counters that the streams of a run share."""

    tally: RunMetrics
    measuring: bool
    stopping: bool

    def count(self) -> None:
        """Count an operation that finished while measuring."""

    def one_idle(self) -> None:
        """Record that one more client has stopped for good."""


class Stream:
    """The clients that share one connection. Their transfers are paid from accounts in one cluster.

    Args:
        client: the connection.
        cluster: the cluster of the paying accounts.
        run: the counters that all streams share.
        new_client: creates a client with its generator.
        clients: the maximum number of operations in flight.
        retries: the maximum number of retries for a transfer that lost a lock conflict.
        level: the consistency level of reads.
        bound_ms: the maximum age, for bounded reads.
    """

    def __init__(
        self,
        client: BankClient,
        cluster: ClusterId,
        run: Run,
        new_client: Callable[[Stream], Client],
        *,
        clients: int,
        retries: int,
        level: Level = Level.LINEARIZABLE,
        bound_ms: int = 0,
        seed: int = 0,
    ) -> None:
        self.client = client
        self.cluster = cluster
        self.run = run
        self.retries = retries
        self.level = level
        self.bound_ms = bound_ms
        self.pauses = random.Random(seed)
        """Generates the random part of the pauses between retries."""
        self.pace: Pace | None = None
        """Set for an open loop, before :meth:`begin`."""
        self.clients = [new_client(self) for _ in range(clients)]
        self.versions: dict[int, int] = {}
        """The newest version of each account that this connection has seen, for read-your-writes."""
        self._idle: list[Client] = []
        self._started_s = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def begin(self, now_s: float) -> None:
        """Start every client at ``now_s`` on the monotonic clock."""
        self._started_s = now_s
        if self.pace is None:
            for client in self.clients:
                client.next(now_s)
        else:
            self._idle = list(self.clients)
            self._dispatch()

    def resume(self) -> None:
        """Resume the stream after operations were added to its empty schedule."""
        self._dispatch()

    def over(self, now_s: float) -> None:
        """End the measurement. Busy clients record how long they have gone without a success."""
        idle = set(self._idle)
        for client in self.clients:
            if client not in idle:
                client.progress(now_s)

    def stop(self) -> None:
        """End the run: no client begins another operation."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for _ in self._idle:
            self.run.one_idle()
        self._idle = []

    def free(self, client: Client, now_s: float) -> None:
        """Handle a client that has finished an operation: give it the next one, or mark it idle."""
        if self.run.stopping:
            self.run.one_idle()
        elif self.pace is None:
            client.next(now_s)
        else:
            self._idle.append(client)
            self._dispatch()

    def _dispatch(self) -> None:
        """Begin the operations that are due while clients are free, and set a timer for the next one."""
        assert self.pace is not None
        while self._idle and (due := self.pace.next) is not None:
            wait_s = self._started_s + due.at_s - time.monotonic()
            if wait_s > EARLY_S:
                if self._timer is None:
                    self._timer = asyncio.get_running_loop().call_later(wait_s, self._on_timer)
                return
            self.pace.take()
            client = self._idle.pop()
            scheduled_s = self._started_s + due.at_s
            # Idle time does not count as a stall.
            client.progress_s = max(client.progress_s, scheduled_s)
            client.next(scheduled_s, due.legs)

    def _on_timer(self) -> None:
        self._timer = None
        self._dispatch()


class Client:
    """A client with one operation in flight; it tracks its longest stall (time without a success).

    Args:
        stream: the stream whose connection the client uses.
        generator: draws transfers and reads; None if a subclass draws them.

    Attributes:
        progress_s: when its last operation succeeded, or measuring began.
        stalled_s: the longest time without success in the measured window, excluding idle time.
    """

    __slots__ = ("_age_us", "_attempts", "_generator", "_legs", "_on_read", "_on_transfer",
                 "_scheduled_s", "_stream", "progress_s", "stalled_s")  # fmt: skip

    retried = RETRIED
    """Abort reasons that cause a retry."""

    def __init__(self, stream: Stream, generator: Draws | None) -> None:
        self._stream = stream
        self._generator = generator
        self._on_transfer = self._transfer_done
        self._on_read = self._read_done
        """The callbacks are bound once, so that no operation allocates a bound method."""
        self._legs: tuple[int, int, int, int] = (0, 0, 0, 0)
        self._scheduled_s = 0.0
        """The scheduled start of the current operation, from which its latency is measured."""
        self._age_us = 0
        self._attempts = 0
        self.progress_s = 0.0
        self.stalled_s = 0.0

    def next(self, meant_s: float, legs: tuple[int, int, int, int] | None = None) -> None:
        """Begin the operation that was due at ``meant_s``: the transfer ``legs``, or a random one.

        ``meant_s`` is on the monotonic clock. The latency is measured from it, not from the actual start.
        """
        stream = self._stream
        self._scheduled_s = meant_s
        if legs is None:
            generator = self._generator
            assert generator is not None
            if generator.is_read():
                account = generator.account()
                versions = (stream.versions.get(account, 0),) if stream.level == Level.RYW else ()
                stream.client.read_nowait((account,), self._on_read, stream.level, stream.bound_ms, versions)
                return
            legs = generator.legs()
        self._legs = legs
        self._attempts = 1
        self._age_us = 0
        stream.client.submit_nowait(legs, self._on_transfer)

    def _transfer_done(self, result: TxResult) -> None:
        stream = self._stream
        run = stream.run
        retryable = result.outcome == ABORTED and result.reason in self.retried
        if retryable and self._attempts <= stream.retries and not run.stopping:
            if run.measuring:
                run.tally.retry(result)
            self._schedule_retry(result)
            return
        now_s = time.monotonic()
        if run.measuring:
            self._count_transfer(result, (now_s - self._scheduled_s) * 1e3)
            if result.outcome == COMMITTED:
                self.progress(now_s)
            run.count()
        if stream.level == Level.RYW and result.stored is not None:
            # Both hold flat pairs: (account, delta) in the request, (version, balance) in the result.
            stream.versions.update(zip(result.legs[::2], result.stored.legs[::2], strict=False))
        stream.free(self, now_s)

    def _count_transfer(self, result: TxResult, latency_ms: float) -> None:
        self._stream.run.tally.transfer(result, latency_ms)

    def _schedule_retry(self, result: TxResult) -> None:
        stream = self._stream
        if not self._age_us:
            # The "age" is a timestamp: the time at which the first attempt was sent.
            self._age_us = age_now_us() - int(result.latency_ms * 1e3)
        pause_s = min(RETRY_PAUSE_S * (1 << min(self._attempts - 1, 8)), RETRY_PAUSE_MAX_S)
        # Jitter prevents the same transfers from colliding again.
        asyncio.get_running_loop().call_later(pause_s * stream.pauses.uniform(0.5, 1.5), self._retry)

    def _retry(self) -> None:
        stream = self._stream
        if stream.run.stopping:
            stream.run.one_idle()
            return
        self._attempts += 1
        self._submit()

    def _submit(self) -> None:
        """Another attempt at the same transfer."""
        self._stream.client.submit_nowait(self._legs, self._on_transfer, age_us=self._age_us)

    def _read_done(self, values: ReadValues) -> None:
        run = self._stream.run
        now_s = time.monotonic()
        if run.measuring:
            run.tally.read(values, (now_s - self._scheduled_s) * 1e3)
            if values.outcome == "ok":
                self.progress(now_s)
            run.count()
        self._stream.free(self, now_s)

    def progress(self, now_s: float) -> None:
        """Update the longest stall; called when an operation succeeds or the measured window ends."""
        self.stalled_s = max(self.stalled_s, now_s - self.progress_s)
        self.progress_s = now_s
