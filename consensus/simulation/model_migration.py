"""Migrations of accounts between clusters, in the simulator's reference model of the bank.

Accounts move in batches. The source cluster *prepares* a batch, which blocks its accounts. The destination
*reserves* the batch and *installs* its data. The source then *flips* it, giving up ownership, and the
destination *activates* it. If the source rolls the batch back instead, the destination *drops* it. In both
cases, the source finally *finishes* the batch, which means that it forgets it.
"""

from typing import NamedTuple

from consensus.core.bank.sessions import unpack
from consensus.protocol.messages.entries import (
    LastInstall,
    LastPrepare,
    MoveActivate,
    MoveDrop,
    MoveFinish,
    MoveFlip,
    MoveInstall,
    MoveInstallBirths,
    MoveInstallOpen,
    MoveInstallUsed,
    MovePrepare,
    MoveReserve,
    MoveRollback,
)
from consensus.protocol.messages.migration import MovedAccount
from consensus.protocol.types import AccountId, ClusterId, TxId
from consensus.simulation.model_state import ModelError, ModelState
from consensus.simulation.whole_bank import AccountContents

MoveEntry = (
    MovePrepare | MoveReserve | MoveInstall | MoveFlip | MoveActivate | MoveRollback | MoveDrop | MoveFinish
)
type BatchId = tuple[ClusterId, int]
"""(source cluster, batch number)."""
UNKNOWN_BALANCE = -1
"""Placeholder balance for a version that was created in another cluster."""


class OutgoingBatch(NamedTuple):
    """An outgoing batch. ``end`` is its result: "flipped", "rolled back", or "" while it is migrating."""

    destination: ClusterId
    accounts: tuple[AccountId, ...]
    end: str


class ModelMigration:
    """Outgoing and incoming batches of one cluster."""

    def __init__(self, bank: ModelState) -> None:
        self._bank = bank
        self.epochs: dict[AccountId, int] = {}
        """For each account that has migrated here, how many times it has moved."""
        self.outgoing_batches: dict[int, OutgoingBatch] = {}
        """The outgoing batches that are not finished yet, by batch number."""
        self.incoming_stages: dict[BatchId, str] = {}
        """The stage of each incoming batch: "reserved", "installed", "active" or "dropped"."""
        self._installed_accounts: dict[BatchId, list[MovedAccount]] = {}
        self._prepare_request_ids: set[tuple[bytes, int]] = set()
        """The id (plan, part) of each MovePrepare so far. Each new id gets the next batch number."""
        self._finished_below: dict[ClusterId, int] = {}
        """For each source cluster, a batch number: all of its batches with lower numbers are finished."""

    @property
    def is_closed(self) -> bool:
        """Whether the cluster is retiring: it has begun its final migration, and has not rolled that back.

        The final migration is the only batch without accounts.
        """
        return any(not each.accounts and each.end != "rolled back" for each in self.outgoing_batches.values())

    def apply(self, entry: MoveEntry, changed: set[AccountId]) -> None:
        """Apply one log entry. Accounts that leave or arrive are added to the set ``changed``."""
        if isinstance(entry, MovePrepare):
            self._prepare(entry)
        elif isinstance(entry, MoveFlip):
            self._flip(entry.number, changed)
        elif isinstance(entry, MoveRollback):
            self._end_outgoing(entry.number, "rolled back")
        elif isinstance(entry, MoveFinish):
            for number in entry.numbers:
                batch = self.outgoing_batches.get(number)
                if batch and (batch.end == "rolled back" or (batch.end and batch.accounts)):
                    del self.outgoing_batches[number]
        else:
            self._apply_incoming(entry, changed)

    # --- source ------------------------------------------------------------------------

    def _prepare(self, entry: MovePrepare) -> None:
        if (entry.plan, entry.part) in self._prepare_request_ids:
            return
        self._prepare_request_ids.add((entry.plan, entry.part))
        number = len(self._prepare_request_ids)
        bank = self._bank
        movable_accounts = [
            account
            for account in sorted(set(entry.accounts))
            if account in bank.balances and not bank.busy({account: 0})  # ``busy`` ignores the delta
        ]
        is_arriving = {"reserved", "installed"}.intersection(self.incoming_stages.values())
        is_vacant = not (
            bank.balances or bank.held or bank.unfinished or self.outgoing_batches or is_arriving
        )
        starts = is_vacant if isinstance(entry, LastPrepare) else bool(movable_accounts)
        if starts and entry.destination != bank.cluster_id:
            self.outgoing_batches[number] = OutgoingBatch(entry.destination, tuple(movable_accounts), end="")
            self._bank.migrating.update(dict.fromkeys(movable_accounts, number))

    def _end_outgoing(self, number: int, result: str) -> OutgoingBatch | None:
        """Record the result of a batch and unblock its accounts. Returns None unless it was migrating."""
        batch = self.outgoing_batches.get(number)
        if batch is None or batch.end:
            return None
        self.outgoing_batches[number] = batch._replace(end=result)
        for account in batch.accounts:
            del self._bank.migrating[account]
        return batch

    def _flip(self, number: int, changed_accounts: set[AccountId]) -> None:
        batch = self._end_outgoing(number, "flipped")
        if batch is None:
            return
        bank = self._bank
        departing_accounts: dict[AccountId, AccountContents] = {}
        for account in batch.accounts:
            balance = bank.balances.pop(account)
            version = bank.versions.pop(account)
            departing_accounts[account] = AccountContents(balance, version, self.epochs.pop(account, 0) + 1)
            bank.total -= balance
            bank.ownership_history[account].append((bank.slot, False))  # not owned from this slot on
            changed_accounts.add(account)
        bank.whole.record_flip((bank.cluster_id, number), batch.destination, departing_accounts)

    # --- destination ---------------------------------------------------------------------

    def _apply_incoming(
        self, entry: MoveReserve | MoveInstall | MoveActivate | MoveDrop, changed_accounts: set[AccountId]
    ) -> None:
        batch_id = (entry.source, entry.number)
        if not isinstance(entry, MoveInstall):
            # These entries also report that the source has finished all batches before ``entry.below``.
            self._advance_finished_below(entry.source, entry.below)
        stage = self.incoming_stages.get(batch_id, "")
        if isinstance(entry, MoveReserve):
            if not stage and not self._is_finished(batch_id):
                self.incoming_stages[batch_id] = "dropped" if self.is_closed else "reserved"
        elif isinstance(entry, MoveInstall):
            if isinstance(entry, MoveInstallBirths) and entry.births:
                self._bank.whole.begun.add(self._bank.cluster_id)
            if stage == "reserved":
                self._install(batch_id, entry)
        elif isinstance(entry, MoveActivate):
            if stage == "installed":
                self.incoming_stages[batch_id] = "active"
                self._activate(batch_id, changed_accounts)
        elif stage != "active" and not self._is_finished(batch_id):  # a MoveDrop
            self.incoming_stages[batch_id] = "dropped"

    def _is_finished(self, batch_id: BatchId) -> bool:
        source, number = batch_id
        return number < self._finished_below.get(source, 0)

    def _advance_finished_below(self, source: ClusterId, below: int) -> None:
        self._finished_below[source] = max(below, self._finished_below.get(source, 0))
        self.incoming_stages = {
            batch_id: stage
            for batch_id, stage in self.incoming_stages.items()
            if not self._is_finished(batch_id)
        }

    def _install(self, batch_id: BatchId, entry: MoveInstall) -> None:
        """Install one chunk of a batch. Chunks carry client sessions; the last one also has the accounts."""
        if entry.accounts or (isinstance(entry, LastInstall) and not entry.sessions and not entry.forwards):
            self.incoming_stages[batch_id] = "installed"
            self._installed_accounts[batch_id] = entry.accounts
        bank = self._bank
        for moved_session in entry.sessions:
            outcomes = unpack(moved_session.outcomes)
            if not outcomes and not bank.should_store_session(moved_session.id, moved_session.settled_below):
                if moved_session.id not in bank.sessions:
                    bank.whole.forgotten_sessions.add(moved_session.id)
                continue
            is_used = bool(outcomes) or isinstance(entry, MoveInstallUsed)
            session = bank.store_migrated_session(
                moved_session.id, isinstance(entry, MoveInstallOpen), is_used
            )
            session.settle(moved_session.settled_below)
            for number, outcome in outcomes.items():
                tx = TxId(moved_session.id, number)
                verdict = bank.whole.verdicts_by_cluster[entry.source].get(tx)
                if outcome.is_fence:
                    verdict = bank.whole.fences.get((tx, outcome.slot))
                if verdict is None or (outcome.status, outcome.slot, tuple(outcome.states)) != verdict:
                    raise ModelError(
                        f"{moved_session.id.hex()}:{number} migrated as {outcome}, but ended as {verdict}"
                    )
                if number >= session.settled_below and number not in session.verdicts:
                    session.verdicts[number] = verdict
                    # An abort that this cluster has evicted may have been made again by another.
                    if (
                        not outcome.is_fence
                        and bank.verdict_by_tx.setdefault(tx, verdict).status
                        and verdict.status
                    ):
                        bank.verdict_by_tx[tx] = verdict

    def _check_repeats_are_refused(self, payer: AccountId) -> None:
        bank = self._bank
        for tx in bank.whole.paid_by.get(payer, ()):
            session = bank.sessions.get(tx.session)
            is_known = session and (tx.number < session.settled_below or tx.number in session.verdicts)
            if not is_known and tx.session not in bank.whole.forgotten_sessions:
                raise ModelError(f"account {payer} arrives, and a late copy of {tx} would run again")

    def _activate(self, batch_id: BatchId, changed_accounts: set[AccountId]) -> None:
        bank = self._bank
        accounts = self._installed_accounts.pop(batch_id)
        bank.whole.record_activation(
            batch_id,
            bank.cluster_id,
            {
                account.id: AccountContents(account.balance, account.version, account.epoch + 1)
                for account in accounts
            },
        )
        for account in accounts:
            if bank.whole.is_strict:
                self._check_repeats_are_refused(account.id)
            bank.balances[account.id] = account.balance
            bank.versions[account.id] = account.version
            bank.total += account.balance
            self.epochs[account.id] = account.epoch + 1
            changed_accounts.add(account.id)
            bank.ownership_history.setdefault(account.id, [(0, False)]).append((bank.slot, True))
            # The history is indexed by version, so pad it for the versions that were created in other
            # clusters.
            history = bank.history.setdefault(account.id, [])
            while len(history) < account.version:
                history.append((bank.slot, UNKNOWN_BALANCE))
            if len(history) == account.version:
                history.append((bank.slot, account.balance))
