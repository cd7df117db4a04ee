"""The benchmark client for workloads such as SmallBank and YCSB.

An operation of these workloads may have two steps. It first reads accounts. Its function ``decide`` then
builds a transaction from the values that were read. Operations without ``decide`` only read or only write.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from consensus.benchmark.operations import AccountSnapshot, Operation, Operations
from consensus.benchmark.stream import RETRYABLE_REASONS, Client, Stream
from consensus.client.results import COMMITTED, ReadValues, TxResult
from consensus.protocol.messages.client import Level

CONDITION_FAILED: Final = "condition_failed"
"""The abort reason if an account changed between the read and the write. The operation is retried."""


class StepClient(Client):
    """A client whose operations have one or more steps.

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

    def next(self, meant_s: float, legs: tuple[int, int, int, int] | None = None) -> None:
        """Begin the workload's next operation, which was due at the monotonic time ``meant_s``."""
        assert legs is None, "a replay has transfers only"
        self._scheduled_s = meant_s
        self._operation = self._workload.operation()
        self._attempts = 1
        self._age_us = 0
        self._submit()

    def _submit(self) -> None:
        """Start an attempt: send the read, or the transaction if the operation needs no read."""
        operation = self._operation
        if not operation.reads:
            self._stream.bank_client.submit_nowait(operation.legs, self._on_transfer, age_us=self._age_us)
            return
        stream = self._stream
        accounts = operation.reads
        if len(stream.bank_client.directory.clusters_of_accounts(accounts)) > 1:
            # A migration has split the customer's accounts over two clusters. Only a transaction can read
            # both atomically, so send a transaction in which each account has a delta of 0.
            legs = tuple(value for account in accounts for value in (account, 0))
            stream.bank_client.submit_nowait(legs, self._on_read_transaction, age_us=self._age_us)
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
        """Continue with the write step. If there is none, or if the read failed, finish the operation."""
        operation = self._operation
        if operation.decide is None or values.outcome != "ok":
            self._read_done(values)
            return
        state_by_account = values.values
        self._submit_write([AccountSnapshot(*state_by_account[account]) for account in operation.reads])

    def _read_transaction_done(self, result: TxResult) -> None:
        """Handle the result of a transaction with zero deltas, which serves as a read."""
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
        self._stream.bank_client.submit_nowait(legs, self._on_transfer, conditions, age_us=self._age_us)

    def _count_transfer(self, result: TxResult, latency_ms: float) -> None:
        super()._count_transfer(result, latency_ms)
        tally = self._stream.run.tally
        tally.record_operation(self._operation.kind, result.outcome == COMMITTED, latency_ms)

    def _read_done(self, values: ReadValues) -> None:
        """Count and finish an operation whose last step was a read."""
        run = self._stream.run
        if run.measuring:
            latency_ms = (time.monotonic() - self._scheduled_s) * 1e3
            run.tally.record_operation(self._operation.kind, values.outcome == "ok", latency_ms)
        super()._read_done(values)
