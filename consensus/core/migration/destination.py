"""Migration at the leader of the destination cluster: logs the source's messages and reports progress.

A *batch* is a group of accounts that migrates together. The destination reserves it, then installs a copy,
which arrives in chunks. The source then decides. If it hands over ownership (the *flip*), the destination
activates the copy. If it rolls back, the destination drops the copy. The destination queries the source when
the decision is overdue.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from consensus.core.bank.migration_rules import BatchProgress
from consensus.core.bank.migration_state import BatchId
from consensus.core.bank.state import BankState
from consensus.core.paxos.context import Context
from consensus.core.twophase.groups import Groups
from consensus.protocol.messages.entries import Entry, MoveDrop
from consensus.protocol.messages.entries import MoveActivate as ActivateEntry
from consensus.protocol.messages.entries import MoveInstall as InstallEntry
from consensus.protocol.messages.entries import MoveReserve as ReserveEntry
from consensus.protocol.messages.migration import (
    MoveActivate,
    MoveFlip,
    MoveInstall,
    MoveReply,
    MoveReserve,
    MoveResolve,
    MoveRollback,
    Step,
)
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.types import ClusterId

NO_CHUNK: Final = -1
OPEN_STEPS: Final = (Step.RESERVED, Step.INSTALLED)


class Destination:
    """The incoming batches during one leader's term.

    ``propose`` queues a log entry, or returns False if it cannot.
    """

    def __init__(
        self,
        ctx: Context,
        groups: Groups,
        state: Callable[[], BankState],
        shards: ShardMap,
        propose: Callable[[Entry], bool],
    ) -> None:
        self._ctx = ctx
        self._groups = groups
        self._state = state
        self._shards = shards
        self._propose = propose
        self._decision_timeout_us = int(ctx.topology.timings.twopc_ms * 1000)
        self._in_flight: dict[BatchId, int] = {}
        """For each batch with a log entry queued or in flight, the chunk number in that entry."""
        self._early_chunks: dict[BatchId, int] = {}
        """The number of each batch's first chunk, if it was queued while the MoveReserve was in flight."""
        self._query_at_us: dict[BatchId, int] = {}
        """When to ask the source about each batch that is neither active nor dropped."""

    # --- messages of the source ---------------------------------------------------------------

    def on_reserve(self, message: MoveReserve) -> None:
        batch = (message.source, message.number)
        step = self._state().moves.step(batch)
        if step != Step.UNKNOWN or self._is_finished(batch):
            self._reply(batch, step)
        else:
            self._propose_entry(batch, ReserveEntry(*batch, message.below))

    def on_install(self, message: MoveInstall) -> None:
        batch = (message.source, message.number)
        step = self._state().moves.step(batch)
        entry = InstallEntry(*batch, message.accounts, message.sessions)
        if step == Step.RESERVED:
            self._propose_entry(batch, entry, message.chunk)
        elif step == Step.UNKNOWN and batch in self._in_flight:
            # The MoveReserve is in flight. Queuing the chunk now is safe: if the MoveReserve is lost, the
            # chunk has no effect.
            if batch not in self._early_chunks and self._propose(entry):
                self._early_chunks[batch] = message.chunk
        else:
            self._reply(batch, step)

    def on_flip(self, message: MoveFlip) -> None:
        batch = (message.source, message.number)
        step = self._state().moves.step(batch)
        if step == Step.INSTALLED:
            self._propose_entry(batch, ActivateEntry(*batch, message.below))
        elif step == Step.ACTIVE:
            self._report_activated(batch)

    def on_rollback(self, message: MoveRollback) -> None:
        batch = (message.source, message.number)
        step = self._state().moves.step(batch)
        if step == Step.DROPPED or self._is_finished(batch):
            self._reply(batch, Step.DROPPED)
        elif step != Step.ACTIVE:
            self._propose_entry(batch, MoveDrop(*batch, message.below))

    def _is_finished(self, batch: BatchId) -> bool:
        """Whether the source has reported that it has finished the batch."""
        source, number = batch
        return number < self._state().moves.moves_below.get(source, 0)

    def _propose_entry(self, batch: BatchId, entry: Entry, chunk: int = NO_CHUNK) -> None:
        """Propose one entry per batch at a time. Other messages are dropped; the source resends them."""
        if batch not in self._in_flight and self._propose(entry):
            self._in_flight[batch] = chunk

    # --- applied entries ---------------------------------------------------------------------------

    def on_batch_progress(self, progress: BatchProgress) -> None:
        batch = (progress.source, progress.number)
        chunk = self._in_flight.pop(batch, NO_CHUNK)
        if batch in self._early_chunks:
            self._in_flight[batch] = self._early_chunks.pop(batch)
        if progress.step in OPEN_STEPS:
            self._query_at_us[batch] = self._ctx.now_us + self._decision_timeout_us
        else:
            self._query_at_us.pop(batch, None)
        if progress.accounts:
            own = self._ctx.cluster.id
            accounts = self._state().accounts
            epochs = [accounts[account].epoch for account in progress.accounts]
            for account, epoch in zip(progress.accounts, epochs, strict=True):
                self._shards.update(account, own, epoch)
            moved = {"accounts": list(progress.accounts), "epochs": epochs}
            self._ctx.event("map.epoch", epoch=self._state().epoch, **moved)
        if progress.step == Step.ACTIVE:
            self._report_activated(batch)
        else:
            self._reply(batch, progress.step, chunk)

    # --- start of a leadership, timer, end -----------------------------------------------------------

    def on_timer(self) -> None:
        """Ask the source about overdue batches."""
        now = self._ctx.now_us
        overdue: dict[ClusterId, list[int]] = {}
        step_of = self._state().moves.step
        for batch, ask_us in list(self._query_at_us.items()):
            if step_of(batch) not in OPEN_STEPS:
                del self._query_at_us[batch]
            elif now >= ask_us:
                self._query_at_us[batch] = now + self._ctx.resend_us
                source, number = batch
                overdue.setdefault(source, []).append(number)
        own = self._ctx.cluster.id
        for source, numbers in overdue.items():
            message = MoveResolve(own, source, numbers, self._state().audit)
            self._groups.send(source, message, everyone=True)

    def adopt(self) -> None:
        """As a new leader, add moved accounts to the shard map, and ask about open batches."""
        own = self._ctx.cluster.id
        state = self._state()
        for account in state.accounts.values():
            if account.epoch:
                self._shards.update(account.id, own, account.epoch)
        for batch, arriving in state.moves.incoming.items():
            if arriving.step in OPEN_STEPS:
                self._query_at_us[batch] = self._ctx.now_us + self._ctx.resend_us

    def clear(self) -> None:
        self._in_flight.clear()
        self._early_chunks.clear()
        self._query_at_us.clear()

    # --- sending ----------------------------------------------------------------------------------------

    def _reply(self, batch: BatchId, step: int, chunk: int = NO_CHUNK) -> None:
        own = self._ctx.cluster.id
        source, number = batch
        self._groups.send(source, MoveReply(own, source, number, step, self._state().audit, chunk))

    def _report_activated(self, batch: BatchId) -> None:
        source, number = batch
        self._groups.send(source, MoveActivate(self._ctx.cluster.id, source, number, self._state().audit))
