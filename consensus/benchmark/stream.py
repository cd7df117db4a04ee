"""The clients of a load: their operations in flight, retries and back-off.

A *client* has one operation in flight at a time. A *stream* is a group of clients that share a connection.
All transfers of a stream are paid from accounts in the same cluster. In an open loop (a load with a set
rate), the stream's *pace* schedules the operations.

A transfer that aborts with lock_conflict or lock_timeout is retried, up to a limit. The retry has a new TxId
but keeps the age of the first attempt, because older transactions have priority in lock conflicts. The
transfer is counted once, under the outcome of its last attempt. Its latency is measured from its scheduled
start. An open loop counts only the operations that were due in the measured window.
"""

import asyncio
import random
import time
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.operations import AccountSnapshot, Operation, Operations
from consensus.benchmark.pace import FixedRate, Pace
from consensus.client.bank import BankClient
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

CONDITION_FAILED: Final = "condition_failed"
"""The abort reason if an account changed between the read and the write. The operation is retried."""


class OperationSource(Protocol):
    def is_read(self) -> bool: ...

    def account(self) -> AccountId: ...

    def legs(self) -> tuple[int, ...]:
        """Draw a transfer, as (payer, -amount, payee, amount)."""


def retry_pause_s(attempts: int, jitter_rng: random.Random) -> float:
    doublings = min(attempts - 1, 8)  # further doublings would make no difference
    # Jitter prevents the same transfers from colliding again.
    return min(RETRY_PAUSE_S * (1 << doublings), RETRY_PAUSE_MAX_S) * jitter_rng.uniform(0.5, 1.5)


class Run(Protocol):
    """The state that the streams of a run share. Once it is ``stopping``, clients start no operation."""

    tally: RunMetrics
    measuring: bool
    stopping: bool

    def count(self, operations: int = 1) -> None:
        """Count operations that finished while measuring."""

    def one_idle(self) -> None:
        """Record that one more client has stopped for good."""


class Stream:
    """The ``clients`` that share the connection ``client``. They pay from accounts in one cluster."""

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
        self.pace: Pace | None = None
        """The schedule of an open loop, which must be set before :meth:`begin`; None for other loads."""
        self.clients = [new_client(self) for _ in range(clients)]
        self.versions: dict[int, int] = {}
        """The newest version of each account that this connection has seen, for read-your-writes."""
        self.begun_count = 0
        """The operations of an open loop that began in the measured window."""
        self.warmup_committed = 0
        self._idle_clients: list[Client] = []
        self._started_s = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def begin(self, now_s: float) -> None:
        self._started_s = now_s
        if self.pace is None:
            for client in self.clients:
                client.next(now_s)
        else:
            self._idle_clients = list(self.clients)
            for client in self.clients:
                client.is_counted = False
            self.start_due_operations()

    def drop_backlog(self, now_s: float) -> int:
        """In a fixed-rate load, drop the operations that are overdue and have not begun. Returns how many."""
        return self.pace.drop_before(now_s - self._started_s) if isinstance(self.pace, FixedRate) else 0

    def longest_wait_s(self, now_s: float) -> float:
        """How long the oldest unanswered operation of a load with a set rate has been due.

        Operations of the warm-up are ignored.
        """
        assert self.pace is not None
        due_s = [client.scheduled_s for client in self.clients if client.is_counted]
        if self.pace.next is not None:
            due_s.append(self._started_s + self.pace.next.at_s)
        return now_s - min([now_s, *due_s])

    def end_measurement(self, now_s: float) -> None:
        idle_clients = set(self._idle_clients)
        for client in self.clients:
            if client not in idle_clients:
                client.update_longest_stall(now_s)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for _ in self._idle_clients:
            self.run.one_idle()
        self._idle_clients = []

    def on_operation_done(self, client: Client, now_s: float) -> None:
        if self.pace is not None:
            client.is_counted = False
        if self.run.stopping:
            self.run.one_idle()
        elif self.pace is None:
            client.next(now_s)
        else:
            self._idle_clients.append(client)
            self.start_due_operations()

    def start_due_operations(self) -> None:
        assert self.pace is not None
        while self._idle_clients and not self.run.stopping and (due := self.pace.next) is not None:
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
            client.is_counted = self.run.measuring
            self.begun_count += client.is_counted
            client.next(scheduled_s, due.legs)

    def _on_timer(self) -> None:
        self._timer = None
        self.start_due_operations()


class Client:
    """A client with one operation in flight. ``generator`` is None if a subclass draws the operations.

    ``stalled_s`` is its longest time without a success in the measured window, excluding idle time.
    ``is_counted`` is false in an open loop while the client is idle, or has an operation of the warm-up.
    """

    __slots__ = ("_attempts", "_generator", "_legs", "_on_read", "_on_transfer",
                 "_stream", "is_counted", "last_success_s", "scheduled_s", "stalled_s")  # fmt: skip

    retried = RETRYABLE_REASONS

    def __init__(self, stream: Stream, generator: OperationSource | None) -> None:
        self._stream = stream
        self._generator = generator
        # The callbacks are bound once, so that no operation allocates a bound method.
        self._on_transfer = self._transfer_done
        self._on_read = self._read_done
        self._legs: tuple[int, ...] = (0, 0, 0, 0)
        self.scheduled_s = 0.0
        self._attempts = 0
        self.is_counted = True
        self.last_success_s = 0.0
        self.stalled_s = 0.0

    def next(self, meant_s: float, legs: tuple[int, ...] | None = None) -> None:
        """Begin ``legs``, or a random operation. Its latency counts from ``meant_s``, its scheduled start."""
        stream = self._stream
        self.scheduled_s = meant_s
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
        stream.bank_client.submit_nowait(legs, self._on_transfer)

    def _transfer_done(self, result: TxResult) -> None:
        stream = self._stream
        run = stream.run
        is_retryable = result.outcome == ABORTED and result.reason in self.retried
        if is_retryable and self._attempts <= stream.retries and not run.stopping:
            if run.measuring and self.is_counted:
                run.tally.record_retry(result)
            pause_s = retry_pause_s(self._attempts, stream.jitter_rng)
            asyncio.get_running_loop().call_later(pause_s, self._retry)
            return
        now_s = time.monotonic()
        if run.measuring and self.is_counted:
            self._count_transfer(result, (now_s - self.scheduled_s) * 1e3)
            if result.outcome == COMMITTED:
                self.update_longest_stall(now_s)
            run.count()
        elif result.outcome == COMMITTED:
            self._note_uncounted(1)
        if stream.level == Level.RYW and result.stored is not None:
            stream.versions.update(zip(result.legs[::2], result.stored.states[::2], strict=False))
        stream.on_operation_done(self, now_s)

    def _note_uncounted(self, committed: int) -> None:
        """Add ``committed`` transfers, which finished outside the measurement, to the count of the warm-up.

        Nothing is added for a transfer that began during the measurement and ended after it.
        """
        if not (self._stream.run.stopping and self.is_counted):
            self._stream.warmup_committed += committed

    def _count_transfer(self, result: TxResult, latency_ms: float) -> None:
        self._stream.run.tally.record_transfer(result, latency_ms)

    def _retry(self) -> None:
        stream = self._stream
        if stream.run.stopping:
            stream.run.one_idle()
            return
        self._attempts += 1
        self._submit()

    def _submit(self) -> None:
        self._stream.bank_client.submit_nowait(self._legs, self._on_transfer)

    def _read_done(self, values: ReadValues) -> None:
        run = self._stream.run
        now_s = time.monotonic()
        if run.measuring and self.is_counted:
            run.tally.record_read(values, (now_s - self.scheduled_s) * 1e3)
            if values.outcome == "ok":
                self.update_longest_stall(now_s)
            run.count()
        self._stream.on_operation_done(self, now_s)

    def update_longest_stall(self, now_s: float) -> None:
        self.stalled_s = max(self.stalled_s, now_s - self.last_success_s)
        self.last_success_s = now_s


class StepClient(Client):
    """A client for operations that may read accounts and then build a transaction from them.

    An operation is counted once: as a read if it writes nothing, otherwise as a transfer. It also appears in
    the counts for its kind, such as ``send_payment``. Its latency includes all its steps and attempts.
    """

    __slots__ = ("_on_read_step", "_on_read_transaction", "_operation", "_workload")

    retried = RETRYABLE_REASONS | {CONDITION_FAILED}

    def __init__(self, stream: Stream, operations: Operations) -> None:
        super().__init__(stream, None)
        self._workload = operations
        self._operation = Operation("none")  # a placeholder until the first operation starts
        # The callbacks are bound once, so that no operation allocates a bound method.
        self._on_read_step = self._read_step_done
        self._on_read_transaction = self._read_transaction_done

    def next(self, meant_s: float, legs: tuple[int, ...] | None = None) -> None:
        assert legs is None, "a replay has transfers only"
        self.scheduled_s = meant_s
        self._operation = self._workload.operation()
        self._attempts = 1
        self._submit()

    def _submit(self) -> None:
        operation = self._operation
        if not operation.reads:
            self._stream.bank_client.submit_nowait(operation.legs, self._on_transfer)
            return
        stream = self._stream
        accounts = operation.reads
        if len(stream.bank_client.directory.clusters_of_accounts(accounts)) > 1:
            # A migration has split the customer's accounts over two clusters. Only a transaction can read
            # both atomically, so send a transaction in which each account has a delta of 0.
            legs = tuple(value for account in accounts for value in (account, 0))
            stream.bank_client.submit_nowait(legs, self._on_read_transaction)
            return
        # A read that precedes a write is always linearizable. A plain read uses the configured level.
        level = Level.LINEARIZABLE
        versions: tuple[int, ...] = ()
        if operation.decide is None:
            level = stream.level
            if level == Level.RYW:  # read-your-writes
                versions = tuple(stream.versions.get(account, 0) for account in accounts)
        stream.bank_client.read_nowait(accounts, self._on_read_step, level, stream.bound_ms, versions)

    def _read_step_done(self, values: ReadValues) -> None:
        operation = self._operation
        if operation.decide is None or values.outcome != "ok":
            self._read_done(values)
            return
        state_by_account = values.values
        self._submit_write([AccountSnapshot(*state_by_account[account]) for account in operation.reads])

    def _read_transaction_done(self, result: TxResult) -> None:
        if self._operation.decide is None or result.outcome != COMMITTED or result.stored is None:
            self._transfer_done(result)
            return
        state_by_account = result.accounts
        self._submit_write(
            [AccountSnapshot(**state_by_account[account]) for account in self._operation.reads]
        )

    def _submit_write(self, account_states: Sequence[AccountSnapshot]) -> None:
        assert self._operation.decide is not None
        legs, conditions = self._operation.decide(account_states)
        self._stream.bank_client.submit_nowait(legs, self._on_transfer, conditions)

    def _count_transfer(self, result: TxResult, latency_ms: float) -> None:
        super()._count_transfer(result, latency_ms)
        tally = self._stream.run.tally
        tally.record_operation(self._operation.kind, result.outcome == COMMITTED, latency_ms)

    def _read_done(self, values: ReadValues) -> None:
        run = self._stream.run
        if run.measuring and self.is_counted:
            latency_ms = (time.monotonic() - self.scheduled_s) * 1e3
            run.tally.record_operation(self._operation.kind, values.outcome == "ok", latency_ms)
        super()._read_done(values)
