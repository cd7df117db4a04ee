"""What the leader does after it has applied an entry.

It replies to clients and sends two-phase-commit messages (votes, decisions and acknowledgements). It also
resumes transactions that were waiting for locks.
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
        """Act on the ``results`` of applying the log entries in ``batch``."""
        replica = self._replica
        if not replica.established:
            # This leader is still taking over, so it only replies to clients. It resumes two-phase commits
            # and migrations once the takeover is complete.
            for result in results:
                if type(result) is Applied:
                    replica.admission.answer(replica.machine.state, result, items=None)
            return
        freed_accounts: list[AccountId] = []
        if not replica.waiting.idle():  # some account is locked, claimed by a prepare, or waited for
            self._release_claims(batch, freed_accounts)
        for result in results:
            if type(result) is Applied:
                has_refusals = bool(result.refused)
                items = _items_by_number(batch, result.session) if has_refusals else None
                payers = _payers_by_number(batch, result.session) if has_refusals else {}
                replica.admission.answer(replica.machine.state, result, items, payers)
            elif isinstance(result, CrossPrepared):  # a prepare at the coordinator
                for tx in result.prepared:
                    replica.coordinator.on_prepared(tx)
                for session, item in result.locked:  # blocked by another transaction's lock
                    replica.admission.requeue(replica.machine.state, session, item)
            elif isinstance(result, PartPrepared):  # a prepare at a participant
                replica.participant.on_prepared(result)
            elif isinstance(result, Decided):
                replica.coordinator.on_decided(result.decided)
                freed_accounts.extend(result.freed)
            elif isinstance(result, PartDecided):
                replica.participant.on_decided(result)
                freed_accounts.extend(result.freed)
            elif isinstance(result, BatchStarted):
                # In this branch and the next two, a batch is a group of migrating accounts, not of entries.
                replica.source.on_batch_started(result)
            elif isinstance(result, BatchEnded):
                replica.source.on_batch_ended(result)
                freed_accounts.extend(result.accounts)
            elif isinstance(result, BatchProgress):
                replica.destination.on_batch_progress(result)
        if freed_accounts:
            replica.resume_waiters(freed_accounts)

    def _release_claims(self, batch: Batch, freed_accounts: list[AccountId]) -> None:
        """Release the claims of the prepare entries in ``batch``, and add the accounts to ``freed_accounts``.

        A *claim* reserves an account at the leader until the prepare entry is applied. After that, the
        replicated state holds any locks that the entry acquired.

        If a coordinator's entry failed to prepare a transaction, the coordinator drops the transaction and
        cancels it at the participants.
        """
        waiting = self._replica.waiting
        coordinator = self._replica.coordinator
        prepared = self._replica.machine.state.cross.prepared
        for entry in batch.entries:
            if type(entry) is CrossPrepare:
                for item in entry.items:
                    tx = TxId(entry.session, item.number)
                    accounts = item.legs[::2]  # legs is a flat tuple (account, delta, …)
                    waiting.unclaim(accounts, tx)
                    prepared_tx = prepared.get(tx)
                    if prepared_tx is None or not prepared_tx.coordinates:
                        coordinator.drop(tx)
                        coordinator.cancel(tx, item)
                    freed_accounts.extend(accounts)
            elif type(entry) is PartPrepare:
                for row in entry.rows:
                    accounts = row.legs[::2]
                    waiting.unclaim(accounts, TxId(row.session, row.number))
                    freed_accounts.extend(accounts)


def _items_by_number(batch: Batch, session: SessionId) -> dict[int, Item]:
    """The transactions of ``session`` in a batch, by number."""
    return {
        item.number: item
        for entry in batch.entries
        if type(entry) is Transact and entry.session == session
        for item in entry.items
    }


def _payers_by_number(batch: Batch, session: SessionId) -> dict[int, AccountId]:
    """The paying accounts that the :class:`Resolve` entries of ``session`` name, by transaction number.

    A Resolve entry aborts the listed transactions, unless they already have an outcome.
    """
    return {
        number: payer
        for entry in batch.entries
        if type(entry) is Resolve and entry.session == session
        for number, payer in zip(entry.numbers, entry.payers, strict=False)
    }
