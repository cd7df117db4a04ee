"""Migration at the leader of the destination cluster: it logs what the source asks for, and reports back.

The destination never decides whether a batch moves; only the source does. The field ``below`` of the source's
messages is a batch number: the source has finished all its batches for this cluster with lower numbers.
"""

from collections.abc import Callable
from typing import Final

from consensus.core.bank.migration_rules import BatchProgress
from consensus.core.bank.migration_state import BatchId
from consensus.core.bank.state import BankState
from consensus.core.context import Context, Groups
from consensus.protocol.messages.entries import Entry, LastActivate, LastInstall, MoveDrop, MoveInstallBirths
from consensus.protocol.messages.entries import MoveActivate as ActivateEntry
from consensus.protocol.messages.entries import MoveInstall as InstallEntry
from consensus.protocol.messages.entries import MoveReserve as ReserveEntry
from consensus.protocol.messages.migration import (
    OPEN_STEPS,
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
        self._proposed_chunks: dict[BatchId, int] = {}
        """For each batch with an entry that is proposed but not yet applied, the entry's chunk number.

        It is ``NO_CHUNK`` unless the entry installs a chunk.
        """
        self._early_chunks: dict[BatchId, int] = {}
        """For each batch, the number of a chunk that was proposed before its reservation was applied."""
        self._query_at_us: dict[BatchId, int] = {}
        """When to ask the source about each open batch."""

    # --- messages from the source -------------------------------------------------------------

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
        if message.births:
            entry = MoveInstallBirths(*batch, message.accounts, message.sessions, message.births)
        if message.forwards is not None:
            entry = LastInstall(*batch, [], message.sessions, message.births, message.forwards)
            self._shards.update_all(message.forwards)
        if step == Step.RESERVED:
            self._propose_entry(batch, entry, message.chunk)
        elif step == Step.UNKNOWN and batch in self._proposed_chunks:
            # The reservation is proposed but not yet applied. Proposing the chunk now is safe: if the
            # reservation is lost, the chunk has no effect.
            if batch not in self._early_chunks and self._propose(entry):
                self._early_chunks[batch] = message.chunk
        else:
            self._reply(batch, step)

    def on_flip(self, message: MoveFlip) -> None:
        batch = (message.source, message.number)
        step = self._state().moves.step(batch)
        if step == Step.INSTALLED and message.bequest is not None:
            self._propose_entry(batch, LastActivate(*batch, message.below, message.bequest))
        elif step == Step.INSTALLED:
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
        source, number = batch
        return number < self._state().moves.moves_below.get(source, 0)

    def _propose_entry(self, batch: BatchId, entry: Entry, chunk: int = NO_CHUNK) -> None:
        """Propose ``entry``, unless an earlier entry of the batch has not been applied yet.

        Skipping the entry is harmless, because the source resends its message.
        """
        if batch not in self._proposed_chunks and self._propose(entry):
            self._proposed_chunks[batch] = chunk

    # --- applied entries ---------------------------------------------------------------------------

    def on_batch_progress(self, progress: BatchProgress) -> None:
        batch = (progress.source, progress.number)
        chunk = self._proposed_chunks.pop(batch, NO_CHUNK)
        if batch in self._early_chunks:
            self._proposed_chunks[batch] = self._early_chunks.pop(batch)
        if progress.step in OPEN_STEPS:
            self._query_at_us[batch] = self._ctx.now_us + self._decision_timeout_us
        else:
            self._query_at_us.pop(batch, None)
        if progress.accounts:
            cluster_id = self._ctx.cluster.id
            accounts = self._state().accounts
            epochs = [accounts[account_id].epoch for account_id in progress.accounts]
            for account_id, epoch in zip(progress.accounts, epochs, strict=True):
                self._shards.update(account_id, cluster_id, epoch)
            event_fields = {"accounts": list(progress.accounts), "epochs": epochs}
            self._ctx.event("map.epoch", epoch=self._state().epoch, **event_fields)
        if progress.step == Step.ACTIVE:
            self._report_activated(batch)
        else:
            self._reply(batch, progress.step, chunk)

    # --- timer; start and end of a term --------------------------------------------------------------

    def on_timer(self) -> None:
        now_us = self._ctx.now_us
        overdue_by_source: dict[ClusterId, list[int]] = {}
        get_step = self._state().moves.step
        for batch, query_at_us in list(self._query_at_us.items()):
            if get_step(batch) not in OPEN_STEPS:
                del self._query_at_us[batch]
            elif now_us >= query_at_us:
                self._query_at_us[batch] = now_us + self._ctx.resend_us
                source, number = batch
                overdue_by_source.setdefault(source, []).append(number)
        cluster_id = self._ctx.cluster.id
        for source, numbers in overdue_by_source.items():
            message = MoveResolve(cluster_id, source, numbers, self._state().audit)
            self._groups.send(source, message, everyone=True)

    def adopt(self) -> None:
        """As a new leader, add migrated accounts to the shard map, and resume the incoming batches.

        For each undecided batch, a timer is set to ask its source for the decision.
        """
        cluster_id = self._ctx.cluster.id
        state = self._state()
        for account, epoch in zip(state.accounts.ids, state.accounts.epochs, strict=True):
            if epoch:  # the account has migrated at least once
                self._shards.update(account, cluster_id, epoch)
        for batch, incoming_batch in state.moves.incoming.items():
            if incoming_batch.step in OPEN_STEPS:
                self._query_at_us[batch] = self._ctx.now_us + self._ctx.resend_us

    def clear(self) -> None:
        self._proposed_chunks.clear()
        self._early_chunks.clear()
        self._query_at_us.clear()

    # --- sending ----------------------------------------------------------------------------------------

    def _reply(self, batch: BatchId, step: int, chunk: int = NO_CHUNK) -> None:
        cluster_id = self._ctx.cluster.id
        source, number = batch
        self._groups.send(source, MoveReply(cluster_id, source, number, step, self._state().audit, chunk))

    def _report_activated(self, batch: BatchId) -> None:
        source, number = batch
        self._groups.send(source, MoveActivate(self._ctx.cluster.id, source, number, self._state().audit))
