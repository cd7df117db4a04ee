"""The clients of a load: their operations in flight, retries and back-off.

A *client* has one operation in flight at a time. A *stream* is a group of clients that share a connection.
All transfers of a stream are paid from accounts in the same cluster. In an open loop (a load with a set
rate), the stream's *pace* schedules the operations.

A transfer that aborts with lock_conflict or lock_timeout is retried, up to a limit. The retry has a new TxId
but keeps the age of the first attempt, because older transactions have priority in lock conflicts. The
transfer is counted once, under the outcome of its last attempt. Its latency is measured from its scheduled
start.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable
from typing import Final, Protocol

from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.pace import Pace
from consensus.client.bank import BankClient, age_now_us
from consensus.client.results import ABORTED, COMMITTED, ReadValues, TxResult
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, ClusterId

RETRYABLE_REASONS: Final = frozenset(("lock_conflict", "lock_timeout"))
"""The abort reasons after which a transfer is retried. Both are caused by concurrent transfers."""
RETRY_PAUSE_S: Final = 0.004
"""The mean pause before the first retry. It doubles with each further retry."""
RETRY_PAUSE_MAX_S: Final = 0.1
EARLY_S: Final = 0.0005
"""An operation that is due within this time starts now, because event loop timers have 1 ms resolution."""


class OperationSource(Protocol):
    """Generates random transfers and reads."""

    def is_read(self) -> bool:
        """Draw whether the next operation is a read or a transfer."""

    def account(self) -> AccountId:
        """Draw the account to read."""

    def legs(self) -> tuple[int, int, int, int]:
        """Draw a transfer, as (payer, -amount, payee, amount)."""


class Run(Protocol):
    """The state that the streams of a run share.

    Attributes:
        tally: the counts and latencies so far.
        measuring: whether the run is in its measured window, the period after the warm-up.
        stopping: whether the run is over, so that clients must start no more operations.
    """

    tally: RunMetrics
    measuring: bool
    stopping: bool

    def count(self, operations: int = 1) -> None:
        """Count operations that finished while measuring."""

    def one_idle(self) -> None:
        """Record that one more client has stopped for good."""


class Stream:
    """The clients that share one connection. Their transfers are paid from accounts in one cluster.

    Args:
        bank_client: the connection to the bank. It is not one of the load's :class:`Client` objects.
        cluster: the cluster of the paying accounts.
        run: the state that all streams share.
        new_client: creates one :class:`Client` of this stream.
        clients: the number of clients, and thus the maximum number of operations in flight.
        retries: the maximum number of retries for a transfer that lost a lock conflict.
        level: the consistency level of reads.
        bound_ms: how stale a balance may be in a bounded read.
        seed: seeds the random pauses between retries.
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
        self.bank_client = client
        self.cluster = cluster
        self.run = run
        self.retries = retries
        self.level = level
        self.bound_ms = bound_ms
        self.jitter_rng = random.Random(seed)
        """Generates the random part of the pauses between retries."""
        self.pace: Pace | None = None
        """The schedule of an open loop, which must be set before :meth:`begin`; None for other loads."""
        self.clients = [new_client(self) for _ in range(clients)]
        self.versions: dict[int, int] = {}
        """The newest version of each account that this connection has seen, for read-your-writes."""
        self._idle_clients: list[Client] = []
        self._started_s = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def begin(self, now_s: float) -> None:
        """Start every client at ``now_s`` on the monotonic clock."""
        self._started_s = now_s
        if self.pace is None:
            for client in self.clients:
                client.next(now_s)
        else:
            self._idle_clients = list(self.clients)
            self._start_due_operations()

    def resume(self) -> None:
        """Resume the stream after operations were added to its empty schedule."""
        self._start_due_operations()

    def end_measurement(self, now_s: float) -> None:
        """End the measurement. Busy clients record how long they have gone without a success."""
        idle_clients = set(self._idle_clients)
        for client in self.clients:
            if client not in idle_clients:
                client.update_longest_stall(now_s)

    def stop(self) -> None:
        """End the run: no client begins another operation."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for _ in self._idle_clients:
            self.run.one_idle()
        self._idle_clients = []

    def on_operation_done(self, client: Client, now_s: float) -> None:
        """Give the next operation to a client that has finished its last one, or mark the client idle."""
        if self.run.stopping:
            self.run.one_idle()
        elif self.pace is None:
            client.next(now_s)
        else:
            self._idle_clients.append(client)
            self._start_due_operations()

    def _start_due_operations(self) -> None:
        """Start due operations on idle clients. If the next operation is not due yet, set a timer."""
        assert self.pace is not None
        while self._idle_clients and (due := self.pace.next) is not None:
            wait_s = self._started_s + due.at_s - time.monotonic()
            if wait_s > EARLY_S:
                if self._timer is None:
                    self._timer = asyncio.get_running_loop().call_later(wait_s, self._on_timer)
                return
            self.pace.take()
            client = self._idle_clients.pop()
            scheduled_s = self._started_s + due.at_s
            # Idle time does not count as a stall.
            client.last_success_s = max(client.last_success_s, scheduled_s)
            client.next(scheduled_s, due.legs)

    def _on_timer(self) -> None:
        self._timer = None
        self._start_due_operations()


class Client:
    """A client with one operation in flight; it tracks its longest stall (time without a success).

    Args:
        stream: the stream whose connection the client uses.
        generator: draws transfers and reads; None if a subclass draws them.

    Attributes:
        last_success_s: the time of its last success; initially the time at which measuring began.
        stalled_s: the longest time without success in the measured window, excluding idle time.
    """

    __slots__ = ("_age_us", "_attempts", "_generator", "_legs", "_on_read", "_on_transfer",
                 "_scheduled_s", "_stream", "last_success_s", "stalled_s")  # fmt: skip

    retried = RETRYABLE_REASONS
    """Abort reasons that cause a retry."""

    def __init__(self, stream: Stream, generator: OperationSource | None) -> None:
        self._stream = stream
        self._generator = generator
        # The callbacks are bound once, so that no operation allocates a bound method.
        self._on_transfer = self._transfer_done
        self._on_read = self._read_done
        self._legs: tuple[int, int, int, int] = (0, 0, 0, 0)
        self._scheduled_s = 0.0
        """The scheduled start of the current operation, from which its latency is measured."""
        self._age_us = 0
        """The "age" that retries carry: the timestamp of the first attempt. It is 0 until the first retry."""
        self._attempts = 0
        self.last_success_s = 0.0
        self.stalled_s = 0.0

    def next(self, meant_s: float, legs: tuple[int, int, int, int] | None = None) -> None:
        """Begin the next operation.

        Args:
            meant_s: its scheduled start, on the monotonic clock. The latency is measured from this time, not
                from the actual start.
            legs: the transfer to send; None to draw a random operation.
        """
        stream = self._stream
        self._scheduled_s = meant_s
        if legs is None:
            generator = self._generator
            assert generator is not None
            if generator.is_read():
                account = generator.account()
                # A read-your-writes (RYW) read must return at least the version that this stream last saw.
                versions = (stream.versions.get(account, 0),) if stream.level == Level.RYW else ()
                stream.bank_client.read_nowait(
                    (account,), self._on_read, stream.level, stream.bound_ms, versions
                )
                return
            legs = generator.legs()
        self._legs = legs
        self._attempts = 1
        self._age_us = 0
        stream.bank_client.submit_nowait(legs, self._on_transfer)

    def _transfer_done(self, result: TxResult) -> None:
        stream = self._stream
        run = stream.run
        is_retryable = result.outcome == ABORTED and result.reason in self.retried
        if is_retryable and self._attempts <= stream.retries and not run.stopping:
            if run.measuring:
                run.tally.record_retry(result)
            self._schedule_retry(result)
            return
        now_s = time.monotonic()
        if run.measuring:
            self._count_transfer(result, (now_s - self._scheduled_s) * 1e3)
            if result.outcome == COMMITTED:
                self.update_longest_stall(now_s)
            run.count()
        if stream.level == Level.RYW and result.stored is not None:
            # Remember the new version of each account, for read-your-writes. Both tuples are flat:
            # result.legs is (account, delta, …), and result.stored.legs is (version, balance, …).
            stream.versions.update(zip(result.legs[::2], result.stored.legs[::2], strict=False))
        stream.on_operation_done(self, now_s)

    def _count_transfer(self, result: TxResult, latency_ms: float) -> None:
        self._stream.run.tally.record_transfer(result, latency_ms)

    def _schedule_retry(self, result: TxResult) -> None:
        stream = self._stream
        if not self._age_us:
            # This is the first retry, so work out when the first attempt was sent.
            self._age_us = age_now_us() - int(result.latency_ms * 1e3)
        doublings = min(self._attempts - 1, 8)  # further doublings would make no difference
        pause_s = min(RETRY_PAUSE_S * (1 << doublings), RETRY_PAUSE_MAX_S)
        # Jitter prevents the same transfers from colliding again.
        asyncio.get_running_loop().call_later(pause_s * stream.jitter_rng.uniform(0.5, 1.5), self._retry)

    def _retry(self) -> None:
        stream = self._stream
        if stream.run.stopping:
            stream.run.one_idle()
            return
        self._attempts += 1
        self._submit()

    def _submit(self) -> None:
        """Send another attempt at the current transfer."""
        self._stream.bank_client.submit_nowait(self._legs, self._on_transfer, age_us=self._age_us)

    def _read_done(self, values: ReadValues) -> None:
        run = self._stream.run
        now_s = time.monotonic()
        if run.measuring:
            run.tally.record_read(values, (now_s - self._scheduled_s) * 1e3)
            if values.outcome == "ok":
                self.update_longest_stall(now_s)
            run.count()
        self._stream.on_operation_done(self, now_s)

    def update_longest_stall(self, now_s: float) -> None:
        """Update the longest stall; called when an operation succeeds or the measured window ends."""
        self.stalled_s = max(self.stalled_s, now_s - self.last_success_s)
        self.last_success_s = now_s
