"""What the leader does after it has applied an entry.

It replies to clients, sends votes, decisions and acknowledgements, and resumes transactions that were waiting
for locks.
"""

from __future__ import annotations

from consensus.core.bank.machine import Applied, Result
from consensus.core.bank.migration_rules import BatchEnded, BatchProgress, BatchStarted
from consensus.core.bank.twophase_results import CrossPrepared, Decided, PartDecided, PartPrepared
from consensus.core.replica.parts import Parts
from consensus.protocol.messages.entries import Batch, CrossPrepare, Item, PartPrepare, Resolve, Transact
from consensus.protocol.types import AccountId, SessionId, TxId


class Results:
    """Handles the results of applied entries on the leader. It changes volatile state only."""

    def __init__(self, replica: Parts) -> None:
        self._replica = replica

    def handle(self, batch: Batch, results: list[Result]) -> None:
        replica = self._replica
        if not replica.established:
            # A new leader only replies. It resumes two-phase commits and migrations once it is established.
            for result in results:
                if type(result) is Applied:
                    replica.admission.answer(replica.machine.state, result, None)
            return
        freed: list[AccountId] = []
        if not replica.waiting.idle():
            self._unclaim(batch, freed)
        for result in results:
            if type(result) is Applied:
                has_refusals = bool(result.refused)
                items = _items_by_number(batch, result.session) if has_refusals else None
                payers = _payers_by_number(batch, result.session) if has_refusals else {}
                replica.admission.answer(replica.machine.state, result, items, payers)
            elif isinstance(result, CrossPrepared):
                for tx in result.prepared:
                    replica.coordinator.on_prepared(tx)
                for session, item in result.locked:
                    replica.admission.requeue(replica.machine.state, session, item)
            elif isinstance(result, PartPrepared):
                replica.participant.on_prepared(result)
            elif isinstance(result, Decided):
                replica.coordinator.on_decided(result.decided)
                freed.extend(result.freed)
            elif isinstance(result, PartDecided):
                replica.participant.on_decided(result)
                freed.extend(result.freed)
            elif isinstance(result, BatchStarted):
                replica.source.on_batch_started(result)
            elif isinstance(result, BatchEnded):
                replica.source.on_batch_ended(result)
                freed.extend(result.accounts)
            elif isinstance(result, BatchProgress):
                replica.destination.on_batch_progress(result)
        if freed:
            replica.resume_waiters(freed)

    def _unclaim(self, batch: Batch, freed: list[AccountId]) -> None:
        """Release the leader's provisional lock claims for prepare entries that are now applied.

        Any locks that these entries acquired are in the replicated state now. If an entry did not prepare a
        transaction, the coordinator drops it and cancels it at the participants.
        """
        waiting = self._replica.waiting
        coordinator = self._replica.coordinator
        prepared = self._replica.machine.state.cross.prepared
        for entry in batch.entries:
            if type(entry) is CrossPrepare:
                for item in entry.items:
                    tx = TxId(entry.session, item.number)
                    waiting.unclaim(item.legs[::2], tx)
                    prepared_tx = prepared.get(tx)
                    if prepared_tx is None or not prepared_tx.coordinates:
                        coordinator.drop(tx)
                        coordinator.cancel(tx, item)
                    freed.extend(item.legs[::2])
            elif type(entry) is PartPrepare:
                for row in entry.rows:
                    waiting.unclaim(row.legs[::2], TxId(row.session, row.number))
                    freed.extend(row.legs[::2])


def _items_by_number(batch: Batch, session: SessionId) -> dict[int, Item]:
    """The transactions of ``session`` in a batch, by number."""
    return {
        item.number: item
        for entry in batch.entries
        if type(entry) is Transact and entry.session == session
        for item in entry.items
    }


def _payers_by_number(batch: Batch, session: SessionId) -> dict[int, AccountId]:
    """The paying account of each transaction of ``session`` that a batch resolves, by number."""
    return {
        number: payer
        for entry in batch.entries
        if type(entry) is Resolve and entry.session == session
        for number, payer in zip(entry.numbers, entry.payers, strict=False)
    }
