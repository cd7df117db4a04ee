"""A client whose operations may have two steps: read, then write depending on the result."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from consensus.benchmark.operations import Operation, Operations, Seen
from consensus.benchmark.stream import RETRIED, Client, Stream
from consensus.client.results import COMMITTED, ReadValues, TxResult
from consensus.protocol.messages.client import Level

CHANGED: Final = "condition_failed"
"""The abort reason if an account changed between the read and the write. The operation is retried."""


class StepClient(Client):
    """A client whose operations have one or more steps.

    An operation counts once, with the latency of all its steps and attempts: as a read if it writes nothing,
    otherwise as a transfer. It is also counted under its own kind.
    """

    __slots__ = ("_on_read_answered", "_on_read_transaction", "_operation", "_operations")

    retried = RETRIED | {CHANGED}

    def __init__(self, stream: Stream, operations: Operations) -> None:
        super().__init__(stream, None)
        self._operations = operations
        self._operation = Operation("none")
        self._on_read_answered = self._read_answered
        self._on_read_transaction = self._read_transaction_done

    def next(self, meant_s: float, legs: tuple[int, int, int, int] | None = None) -> None:
        assert legs is None, "a replay has transfers only"
        self._scheduled_s = meant_s
        self._operation = self._operations.operation()
        self._attempts = 1
        self._age_us = 0
        self._submit()

    def _submit(self) -> None:
        """Start an attempt: send the read, or the transaction if the operation needs no read."""
        operation = self._operation
        if not operation.reads:
            self._stream.client.submit_nowait(operation.legs, self._on_transfer, age_us=self._age_us)
            return
        stream = self._stream
        accounts = operation.reads
        if len(stream.client.directory.clusters_of_accounts(accounts)) > 1:
            # A migration has split the customer's accounts over two clusters. Only a transaction can read
            # both atomically, so send one that changes no balance.
            legs = tuple(value for account in accounts for value in (account, 0))
            stream.client.submit_nowait(legs, self._on_read_transaction, age_us=self._age_us)
            return
        level = Level.LINEARIZABLE
        versions: tuple[int, ...] = ()
        if operation.decide is None:
            level = stream.level
            if level == Level.RYW:
                versions = tuple(stream.versions.get(account, 0) for account in accounts)
        stream.client.read_nowait(accounts, self._on_read_answered, level, stream.bound_ms, versions)

    def _read_answered(self, values: ReadValues) -> None:
        operation = self._operation
        if operation.decide is None or values.outcome != "ok":
            self._read_done(values)
            return
        self._write([Seen(*values.values[account]) for account in operation.reads])

    def _read_transaction_done(self, result: TxResult) -> None:
        """Handle the result of a transaction with zero deltas, which serves as a read."""
        if self._operation.decide is None or result.outcome != COMMITTED or result.stored is None:
            self._transfer_done(result)
            return
        accounts = result.accounts
        self._write([Seen(**accounts[account]) for account in self._operation.reads])

    def _write(self, seen: Sequence[Seen]) -> None:
        assert self._operation.decide is not None
        legs, conditions = self._operation.decide(seen)
        self._stream.client.submit_nowait(legs, self._on_transfer, conditions, age_us=self._age_us)

    def _count_transfer(self, result: TxResult, latency_ms: float) -> None:
        super()._count_transfer(result, latency_ms)
        tally = self._stream.run.tally
        tally.operation(self._operation.kind, result.outcome == COMMITTED, latency_ms)

    def _read_done(self, values: ReadValues) -> None:
        run = self._stream.run
        if run.measuring:
            latency_ms = (time.monotonic() - self._scheduled_s) * 1e3
            run.tally.operation(self._operation.kind, values.outcome == "ok", latency_ms)
        super()._read_done(values)
