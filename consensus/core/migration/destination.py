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
        self._doubt_us = int(ctx.topology.timings.twopc_ms * 1000)
        self._in_log: dict[BatchId, int] = {}
        """For each batch with a log entry queued or in flight, the chunk number in that entry."""
        self._early_chunks: dict[BatchId, int] = {}
        """The number of each batch's first chunk, if it was queued while the MoveReserve was in flight."""
        self._doubts: dict[BatchId, int] = {}
        """When to ask the source about each batch that is neither active nor dropped."""

    # --- messages of the source ---------------------------------------------------------------

    def on_reserve(self, message: MoveReserve) -> None:
        batch = (message.source, message.number)
        step = self._state().moves.step(batch)
        if step != Step.UNKNOWN or self._is_over(batch):
            self._reply(batch, step)
        else:
            self._propose_entry(batch, ReserveEntry(*batch, message.below))

    def on_install(self, message: MoveInstall) -> None:
        batch = (message.source, message.number)
        step = self._state().moves.step(batch)
        entry = InstallEntry(*batch, message.accounts, message.sessions)
        if step == Step.RESERVED:
            self._propose_entry(batch, entry, message.chunk)
        elif step == Step.UNKNOWN and batch in self._in_log:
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
            self._activated(batch)

    def on_rollback(self, message: MoveRollback) -> None:
        batch = (message.source, message.number)
        step = self._state().moves.step(batch)
        if step == Step.DROPPED or self._is_over(batch):
            self._reply(batch, Step.DROPPED)
        elif step != Step.ACTIVE:
            self._propose_entry(batch, MoveDrop(*batch, message.below))

    def _is_over(self, batch: BatchId) -> bool:
        return batch[1] < self._state().moves.moves_below.get(batch[0], 0)

    def _propose_entry(self, batch: BatchId, entry: Entry, chunk: int = NO_CHUNK) -> None:
        """Propose one entry per batch at a time. Other messages are dropped; the source resends them."""
        if batch not in self._in_log and self._propose(entry):
            self._in_log[batch] = chunk

    # --- applied entries ---------------------------------------------------------------------------

    def on_batch_progress(self, progress: BatchProgress) -> None:
        batch = (progress.source, progress.number)
        chunk = self._in_log.pop(batch, NO_CHUNK)
        if batch in self._early_chunks:
            self._in_log[batch] = self._early_chunks.pop(batch)
        if progress.step in OPEN_STEPS:
            self._doubts[batch] = self._ctx.now_us + self._doubt_us
        else:
            self._doubts.pop(batch, None)
        if progress.accounts:
            own = self._ctx.cluster.id
            accounts = self._state().accounts
            epochs = [accounts[account].epoch for account in progress.accounts]
            for account, epoch in zip(progress.accounts, epochs, strict=True):
                self._shards.update(account, own, epoch)
            moved = {"accounts": list(progress.accounts), "epochs": epochs}
            self._ctx.event("map.epoch", epoch=self._state().epoch, **moved)
        if progress.step == Step.ACTIVE:
            self._activated(batch)
        else:
            self._reply(batch, progress.step, chunk)

    # --- start of a leadership, timer, end -----------------------------------------------------------

    def on_timer(self) -> None:
        """Ask the source about overdue batches."""
        now = self._ctx.now_us
        overdue: dict[ClusterId, list[int]] = {}
        steps = self._state().moves.step
        for batch, ask_us in list(self._doubts.items()):
            if steps(batch) not in OPEN_STEPS:
                del self._doubts[batch]
            elif now >= ask_us:
                self._doubts[batch] = now + self._ctx.resend_us
                overdue.setdefault(batch[0], []).append(batch[1])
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
                self._doubts[batch] = self._ctx.now_us + self._ctx.resend_us

    def clear(self) -> None:
        self._in_log.clear()
        self._early_chunks.clear()
        self._doubts.clear()

    # --- sending ----------------------------------------------------------------------------------------

    def _reply(self, batch: BatchId, step: int, chunk: int = NO_CHUNK) -> None:
        own = self._ctx.cluster.id
        self._groups.send(batch[0], MoveReply(own, *batch, step, self._state().audit, chunk))

    def _activated(self, batch: BatchId) -> None:
        self._groups.send(batch[0], MoveActivate(self._ctx.cluster.id, *batch, self._state().audit))
