"""Patches that each remove one safety rule of Paxos, two-phase commit or migration from the core.

Tests use them, and so does the site's stepping page, on which a visitor can see why each rule is needed.
"Defect 1" and the like refer to the table of defects in tests/defects.md.
"""

from collections.abc import Iterator
from typing import Any, Protocol

from consensus.core.bank.migration_rules import (
    BatchProgress,
    MigrationRules,
    MoveEntry,
    MoveResult,
    accounts_to_send,
)
from consensus.core.bank.migration_state import MigrationState
from consensus.core.bank.sessions import Session
from consensus.core.bank.state import BankState
from consensus.core.context import Context
from consensus.core.migration.destination import Destination
from consensus.core.migration.source import Chunk, OutgoingBatch, Source
from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.paxos import Paxos
from consensus.core.replica.reads import Reads, evaluate
from consensus.core.twophase.coordinator import Coordinator
from consensus.core.twophase.participant import Participant
from consensus.protocol.messages.client import Level
from consensus.protocol.messages.entries import DecideRow, MoveActivate
from consensus.protocol.messages.migration import MoveReply, Step
from consensus.protocol.messages.paxos import Accepted, Promise, SlotValue
from consensus.protocol.messages.txn import DecisionRow
from consensus.protocol.types import Ballot, TxId


class Patch(Protocol):
    """Replaces attributes until it is undone; pytest's MonkeyPatch implements this protocol."""

    def setattr(self, target: Any, name: str, value: Any) -> None: ...


def _send_without_sync(patch: Patch, message_type: type) -> None:
    original_send = Context.send

    def send_early(self: Context, to: Any, message: Any, after: int = 0, is_idle: bool = False) -> None:
        original_send(self, to, message, 0 if type(message) is message_type else after, is_idle)

    patch.setattr(Context, "send", send_early)


def promise_only_in_memory(patch: Patch) -> None:
    """Make an acceptor send its promise before the promise is on disk (defect 1 in tests/defects.md)."""
    _send_without_sync(patch, Promise)


def accepted_only_in_memory(patch: Patch) -> None:
    """Make an acceptor report an acceptance before the value is on disk (defect 1 in tests/defects.md)."""
    _send_without_sync(patch, Accepted)


def values_of_the_quorum_ignored(patch: Patch) -> None:
    """A new leader ignores the accepted values that the promises report."""
    patch.setattr(Paxos, "_safe_values", lambda self: {})


def lowest_ballot_wins(patch: Patch) -> None:
    """Given two values for a slot, a new leader proposes the one with the lower ballot."""

    def of_the_lowest_ballots(self: Paxos) -> dict[int, SlotValue]:
        values: dict[int, SlotValue] = {}
        for reported in sorted(self.election.reported_values(), key=lambda value: value.ballot):
            if reported.slot > self.log.watermark:
                values.setdefault(reported.slot, reported)
        return values

    patch.setattr(Paxos, "_safe_values", of_the_lowest_ballots)


def commit_by_slot_alone(patch: Patch) -> None:
    """Make a follower consider its accepted value chosen, whatever the ballot of that value.

    A correct follower applies the leader's watermark only to values that it accepted in the leader's ballot.
    This is defect 6 in tests/defects.md.
    """
    original_on_watermark = Acceptor.on_watermark

    def choose_in_any_ballot(self: Acceptor, ballot: Ballot, watermark: int) -> bool:
        for slot in range(self.log.watermark + 1, watermark + 1):
            entry = self.log.get(slot)
            if entry is None:
                break
            entry.chosen = True
        return original_on_watermark(self, ballot, watermark)

    patch.setattr(Acceptor, "on_watermark", choose_in_any_ballot)


def accepted_is_chosen(patch: Patch) -> None:
    """Make a node consider a value chosen as soon as it accepts it (defect 25 in tests/defects.md)."""
    original_accept = Acceptor.accept

    def accept_as_chosen(self: Acceptor, ballot: Ballot, slot: int, value: bytes, traced: int = 0) -> int:
        journal_position = original_accept(self, ballot, slot, value, traced)
        entry = self.log.get(slot)
        assert entry is not None
        entry.chosen = True
        self.log.advance()
        return journal_position

    patch.setattr(Acceptor, "accept", accept_as_chosen)


def accepts_below_the_promise(patch: Patch) -> None:
    """Make an acceptor accept proposals whose ballot is below its promise (defect 3 in tests/defects.md)."""
    original_on_accept = Acceptor.on_accept

    def accept_any_ballot(self: Acceptor, sender: int, message: Any) -> bool:
        # Lower the promise for the duration of the call, so that the original method accepts the message.
        real_promise = self.promised
        if message.ballot < real_promise and not self.learner:
            self.promised = message.ballot
        is_accepted = original_on_accept(self, sender, message)
        self.promised = max(real_promise, self.promised)
        return is_accepted

    patch.setattr(Acceptor, "on_accept", accept_any_ballot)


def retries_run_again(patch: Patch) -> None:
    """Make clusters store no outcomes, so that a retried transaction runs again.

    This is defect 14 in tests/defects.md.
    """
    always_empty = property(fget=lambda self: {}, fset=lambda self, value: None)
    patch.setattr(Session, "outcomes", always_empty)


def reads_without_a_round(patch: Patch) -> None:
    """Make a leader answer linearizable reads without a heartbeat round to confirm that it still leads.

    This is defect 12 in tests/defects.md.
    """
    original_on_read = Reads.on_read

    def on_read(
        self: Reads, state: BankState, connection: int, message: Any, leads: bool, leader: int, watermark: int
    ) -> None:
        linearizable_reads = [
            item
            for item in message.items
            if item.level == Level.LINEARIZABLE
            and not self._refusal_reason(state, item)
            and not self._in_doubt(state, item)
        ]
        if leads and linearizable_reads:
            self._reply(connection, [evaluate(state, item) for item in linearizable_reads], state)
        else:
            original_on_read(self, state, connection, message, leads, leader, watermark)

    patch.setattr(Reads, "on_read", on_read)


def decision_leaves_before_it_is_chosen(patch: Patch) -> None:
    """Make the coordinator's leader send a decision before Paxos has chosen the decision's log entry.

    This is defect 19 in tests/defects.md.
    """
    original_propose = Coordinator._propose

    def send_and_propose(self: Coordinator, tx: TxId, row: DecideRow) -> None:
        open_tx = self._open[tx]
        is_commit = not row.status  # a nonzero status is the reason to abort
        to_all_members = False  # send to each cluster's leader only
        for cluster in open_tx.rows:
            decision_row = DecisionRow(tx.session, tx.number, open_tx.attempt_slot, commit=is_commit)
            self._decisions.setdefault((cluster, to_all_members), []).append(decision_row)
        original_propose(self, tx, row)

    patch.setattr(Coordinator, "_propose", send_and_propose)


def participant_ends_it_by_the_clock(patch: Patch) -> None:
    """A participant that has waited too long for the decision aborts the transaction on its own."""
    original_on_timer = Participant.on_timer

    def abort_overdue_transactions(self: Participant) -> None:
        # Abort at the time when a correct participant would ask the coordinator for the decision.
        for tx, query_due_us in self._query_at_us.items():
            prepared = self._state().cross.prepared.get(tx)
            if prepared is not None and query_due_us <= self._ctx.now_us and tx not in self._deciding:
                abort_row = DecisionRow(tx.session, tx.number, prepared.attempt_slot, commit=False)
                self._deciding[tx] = (prepared.coordinator, prepared.attempt_slot)
                self._queue.add_part_decide(prepared.coordinator, abort_row, self._ctx.now_us)
        original_on_timer(self)

    patch.setattr(Participant, "on_timer", abort_overdue_transactions)


def transfers_ignore_the_freeze(patch: Patch) -> None:
    """Let transfers use accounts that a migration has frozen.

    The migration's own log entries still respect the freeze. The source also still waits until the accounts
    are unlocked before it gives them up.
    """
    original_apply, original_rebuild = MigrationRules.apply, MigrationState.rebuild_derived
    original_advance = Source._advance

    def rebuild_and_thaw(self: MigrationState) -> None:
        original_rebuild(self)
        self.migrating.clear()

    def apply_and_thaw(self: MigrationRules, slot: int, entry: MoveEntry) -> MoveResult | None:
        original_rebuild(self.state.moves)
        result = original_apply(self, slot, entry)
        self.state.moves.migrating.clear()
        return result

    def advance_unless_locked(self: Source, number: int, outgoing: OutgoingBatch, message: MoveReply) -> None:
        state = self._state()
        is_locked = not state.cross.locks.keys().isdisjoint(state.moves.batches[number].accounts)
        if not (is_locked and message.step == Step.INSTALLED):
            original_advance(self, number, outgoing, message)

    patch.setattr(MigrationState, "rebuild_derived", rebuild_and_thaw)
    patch.setattr(MigrationRules, "apply", apply_and_thaw)
    patch.setattr(Source, "_advance", advance_unless_locked)


def copy_is_activated_at_once(patch: Patch) -> None:
    """A destination serves the accounts as soon as it has logged their copy."""
    original_on_progress = Destination.on_batch_progress

    def confirm_and_activate(self: Destination, progress: BatchProgress) -> None:
        original_on_progress(self, progress)
        if progress.step == Step.INSTALLED:
            batch = (progress.source, progress.number)
            self._propose_entry(batch, MoveActivate(*batch, below=0))

    patch.setattr(Destination, "on_batch_progress", confirm_and_activate)


def outcomes_stay_behind(patch: Patch) -> None:
    """Make a migration move a payer's account without the stored outcomes of its transactions.

    A retry at the new owner can then pay again. This is defect 14 in tests/defects.md.
    """

    def chunks_without_sessions(self: Source, number: int, since: int) -> Iterator[Chunk]:
        yield Chunk(accounts_to_send(self._state(), number), [])

    patch.setattr(Source, "_split_into_chunks", chunks_without_sessions)
