"""Migrations of accounts between clusters, in the simulator's reference model of the bank.

Accounts move in batches. The source cluster *prepares* a batch, which blocks its accounts. The destination
*reserves* the batch and *installs* its data. The source then *flips* it, giving up ownership, and the
destination *activates* it. If the source rolls the batch back instead, the destination *drops* it.
"""

from __future__ import annotations

from typing import NamedTuple

from consensus.core.bank.sessions import unpack
from consensus.protocol.messages.entries import (
    MoveActivate,
    MoveDrop,
    MoveFinish,
    MoveFlip,
    MoveInstall,
    MoveInstallOpen,
    MovePrepare,
    MoveReserve,
    MoveRollback,
)
from consensus.protocol.messages.migration import MovedAccount
from consensus.protocol.types import AccountId, ClusterId, TxId
from consensus.simulation.model_state import ModelState
from consensus.simulation.whole_bank import Carried

MoveEntry = (
    MovePrepare | MoveReserve | MoveInstall | MoveFlip | MoveActivate | MoveRollback | MoveDrop | MoveFinish
)
BatchId = tuple[ClusterId, int]
"""(source cluster, batch number)."""
NOWHERE = -1
"""Placeholder balance for a version that was created in another cluster."""


class Out(NamedTuple):
    """An outgoing batch. ``end`` is "" while it is migrating, then "flipped" or "rolled back"."""

    destination: ClusterId
    accounts: tuple[AccountId, ...]
    end: str


class ModelMigration:
    """Outgoing and incoming batches of one cluster."""

    def __init__(self, bank: ModelState) -> None:
        self._bank = bank
        self.epochs: dict[AccountId, int] = {}
        """For each account that has migrated here, how many times it has moved."""
        self.out: dict[int, Out] = {}
        self.incoming_stages: dict[BatchId, str] = {}
        """The stage of each incoming batch: "reserved", "installed", "active" or "dropped"."""
        self._installed: dict[BatchId, list[MovedAccount]] = {}
        self._prepared_parts: set[tuple[bytes, int]] = set()
        """(plan, part) of each MovePrepare so far. Each new one gets the next batch number."""
        self._finished_below: dict[ClusterId, int] = {}
        """For each source cluster, a batch number: all of its batches with lower numbers are finished."""

    def apply(self, entry: MoveEntry, changed: set[AccountId]) -> None:
        """Apply one entry."""
        if isinstance(entry, MovePrepare):
            self._prepare(entry)
        elif isinstance(entry, MoveFlip):
            self._flip(entry.number, changed)
        elif isinstance(entry, MoveRollback):
            self._end_outgoing(entry.number, "rolled back")
        elif isinstance(entry, MoveFinish):
            for number in entry.numbers:
                if number in self.out and self.out[number].end:
                    del self.out[number]
        else:
            self._apply_incoming(entry, changed)

    # --- source ------------------------------------------------------------------------

    def _prepare(self, entry: MovePrepare) -> None:
        if (entry.plan, entry.part) in self._prepared_parts:
            return
        self._prepared_parts.add((entry.plan, entry.part))
        number = len(self._prepared_parts)
        bank = self._bank
        movable = [
            account
            for account in sorted(set(entry.accounts))
            if account in bank.balances and not bank.busy({account: 0})
        ]
        if movable and entry.destination != bank.own:
            self.out[number] = Out(entry.destination, tuple(movable), "")
            self._bank.migrating.update(dict.fromkeys(movable, number))

    def _end_outgoing(self, number: int, end: str) -> Out | None:
        batch = self.out.get(number)
        if batch is None or batch.end:
            return None
        self.out[number] = batch._replace(end=end)
        for account in batch.accounts:
            del self._bank.migrating[account]
        return batch

    def _flip(self, number: int, changed: set[AccountId]) -> None:
        batch = self._end_outgoing(number, "flipped")
        if batch is None:
            return
        bank = self._bank
        carried: dict[AccountId, Carried] = {}
        for account in batch.accounts:
            balance = bank.balances.pop(account)
            version = bank.versions.pop(account)
            carried[account] = Carried(balance, version, self.epochs.pop(account, 0) + 1)
            bank.total -= balance
            bank.owned[account].append((bank.slot, False))
            changed.add(account)
        bank.whole.left((bank.own, number), batch.destination, carried)

    # --- destination ---------------------------------------------------------------------

    def _apply_incoming(
        self, entry: MoveReserve | MoveInstall | MoveActivate | MoveDrop, changed: set[AccountId]
    ) -> None:
        batch = (entry.source, entry.number)
        if not isinstance(entry, MoveInstall):
            self._advance_finished_below(entry.source, entry.below)
        stage = self.incoming_stages.get(batch, "")
        if isinstance(entry, MoveReserve):
            if not stage and not self._is_finished(batch):
                self.incoming_stages[batch] = "reserved"
        elif isinstance(entry, MoveInstall):
            if stage == "reserved":
                self._install(batch, entry)
        elif isinstance(entry, MoveActivate):
            if stage == "installed":
                self.incoming_stages[batch] = "active"
                self._activate(batch, changed)
        elif stage != "active" and not self._is_finished(batch):  # a MoveDrop
            self.incoming_stages[batch] = "dropped"

    def _is_finished(self, batch: BatchId) -> bool:
        source, number = batch
        return number < self._finished_below.get(source, 0)

    def _advance_finished_below(self, source: ClusterId, below: int) -> None:
        self._finished_below[source] = max(below, self._finished_below.get(source, 0))
        self.incoming_stages = {
            batch: stage for batch, stage in self.incoming_stages.items() if not self._is_finished(batch)
        }

    def _install(self, batch: BatchId, entry: MoveInstall) -> None:
        if entry.accounts:
            self.incoming_stages[batch] = "installed"
            self._installed[batch] = entry.accounts
        bank = self._bank
        for moved in entry.sessions:
            outcomes = unpack(moved.outcomes)
            if not outcomes and not bank.is_news(moved.id, moved.settled_below):
                continue
            session = bank.moved_in(moved.id, isinstance(entry, MoveInstallOpen))
            session.settle(moved.settled_below)
            for number, outcome in outcomes.items():
                verdict = bank.whole.ended[entry.source][TxId(moved.id, number)]
                if (outcome.status, outcome.slot, outcome.legs) != verdict:
                    raise bank.error(
                        f"{moved.id.hex()}:{number} migrated as {outcome}, but ended as {verdict}"
                    )
                if number >= session.settled_below and number not in session.verdicts:
                    session.verdicts[number] = verdict
                    bank.ended.setdefault(TxId(moved.id, number), verdict)

    def _activate(self, batch: BatchId, changed: set[AccountId]) -> None:
        bank = self._bank
        accounts = self._installed.pop(batch)
        bank.whole.arrived(
            batch,
            bank.own,
            {
                account.id: Carried(account.balance, account.version, account.epoch + 1)
                for account in accounts
            },
        )
        for account in accounts:
            bank.balances[account.id] = account.balance
            bank.versions[account.id] = account.version
            bank.total += account.balance
            self.epochs[account.id] = account.epoch + 1
            changed.add(account.id)
            bank.owned.setdefault(account.id, [(0, False)]).append((bank.slot, True))
            # The history is indexed by version, so pad it for the versions that were created in other
            # clusters.
            history = bank.history.setdefault(account.id, [])
            while len(history) < account.version:
                history.append((bank.slot, NOWHERE))
            if len(history) == account.version:
                history.append((bank.slot, account.balance))
