"""Mutations of the migration protocol, which moves accounts from a source cluster to a destination.

Each mutation patches the code to break one rule, so that a test can check that the defect is detected.
Defect numbers refer to the table in tests/defects.md.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from consensus.client.delivery import cluster_channel
from consensus.core.bank import migration_rules, twophase
from consensus.core.bank.machine import Machine
from consensus.core.bank.migration_rules import MigrationRules
from consensus.core.bank.migration_state import MigrationState
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_state import Prepared
from consensus.core.migration.source import OutgoingBatch, Source
from consensus.core.replica.admission import Admission
from consensus.core.twophase import participant
from consensus.protocol import session_rules
from consensus.protocol.messages.client import ResolveRequest, Submit
from consensus.protocol.messages.entries import MoveFlip, MoveInstall, MoveInstallOpen
from consensus.protocol.messages.migration import (
    MovedSession,
    MoveReply,
    MoveResolve,
    MoveRollback,
    Step,
)
from consensus.protocol.messages.rows import Row
from consensus.protocol.messages.txn import PrepareRow
from consensus.protocol.types import Ballot
from consensus.sandbox.boards.unsafe import outcomes_stay_behind
from consensus.simulation.model import Bank
from tests.mutations.cluster import Mutation, Patch


def a_yes_is_for_whatever_legs(patch: Patch) -> None:
    """A participant votes yes for a retried prepare, even if it has prepared different balance changes."""

    def same_part_ignoring_legs(prepared: Prepared, coordinator: int, row: PrepareRow) -> bool:
        return prepared.coordinator == coordinator

    patch.setattr(twophase, "same_part", same_part_ignoring_legs)
    patch.setattr(participant, "same_part", same_part_ignoring_legs)


def installed_confirms_the_own_copy(patch: Patch) -> None:
    """Defect 52: a source's new leader takes its predecessor's installed copy of the sessions for its own."""
    adopt = Source.adopt

    def adopt_as_own(self: Source, ballot: Ballot) -> None:
        adopt(self, ballot)
        for outgoing in self._outgoing.values():
            outgoing.sessions_copied_slot = self._state().slot

    patch.setattr(Source, "adopt", adopt_as_own)


def what_moves_in_opens_its_session(patch: Patch) -> None:
    """A migration reopens an evicted client session, so transactions with forgotten outcomes run again."""
    original_merge = MigrationRules.merge

    def merge_as_opened(self: MigrationRules, slot: int, moved: MovedSession, entry: MoveInstall) -> None:
        original_merge(self, slot, moved, MoveInstallOpen(entry.source, entry.number, [], []))

    patch.setattr(MigrationRules, "merge", merge_as_opened)


def every_arriving_session_counts_as_used(patch: Patch) -> None:
    """One move from an old cluster pushes out the sessions that are in use at its destination."""
    patch.setattr(migration_rules, "MoveInstallUsed", MoveInstall)


def a_retry_does_not_say_that_it_has_strayed(patch: Patch) -> None:
    """The payer's new owner runs what the former one has run and forgotten."""
    patch.setattr(cluster_channel, "Submit", lambda *fields: Submit(*fields[:4]))


def open_is_never_in_doubt(patch: Patch) -> None:
    """Defect 47: a client opens its session where the outcome that it lacks was evicted, and retries."""
    patch.setattr(session_rules, "is_in_doubt", lambda waiting: False)


def flips_before_it_is_installed(patch: Patch) -> None:
    """Defect 27: the source gives up the accounts when the destination has only reserved room for them."""
    original_advance = Source._advance

    def advance_with_early_flip(
        self: Source, number: int, outgoing: OutgoingBatch, message: MoveReply
    ) -> None:
        if message.step == Step.RESERVED:
            outgoing.deciding = self._propose(MoveFlip(number))
        else:
            original_advance(self, number, outgoing, message)

    patch.setattr(Source, "_advance", advance_with_early_flip)


def unknown_batches_are_rolled_back(patch: Patch) -> None:
    """A source's leader that has no record of a batch of accounts tells the destination to drop it."""
    original_on_resolve = Source.on_resolve

    def resolve_and_roll_back(self: Source, message: MoveResolve) -> None:
        original_on_resolve(self, message)
        for number in message.numbers:
            if number >= self._state().moves.next_number:
                below = self._below(message.destination)
                rollback = MoveRollback(self._ctx.cluster.id, number, below, self._state().audit)
                self._groups.send(message.destination, rollback)

    patch.setattr(Source, "on_resolve", resolve_and_roll_back)


def forgotten_batches_arrive_again(patch: Patch) -> None:
    """A destination forgets the finished batches, and with them the number below which they are finished."""
    forget = MigrationState.forget_batches_below

    def forget_without_a_trace(self: MigrationState, source: int, below: int) -> None:
        forget(self, source, below)
        self.moves_below.pop(source, None)

    patch.setattr(MigrationState, "forget_batches_below", forget_without_a_trace)


def whoever_is_asked_ends_it(patch: Patch) -> None:
    """A cluster aborts a transaction although another cluster owns the payer's account."""
    patch.setattr(Machine, "_is_owned_elsewhere", lambda self, account: account in self.state.moves.forwards)


def former_owners_end_it(patch: Patch) -> None:
    """Defect 44: asked for a transaction's outcome, the payer's former cluster aborts the transaction."""
    for bank_class in (Machine, Bank):
        # The reference model (Bank) gets the same defect, so comparing with it reveals nothing.
        # The simulation must notice that clients receive wrong outcomes.
        patch.setattr(bank_class, "_is_owned_elsewhere", lambda self, account: False)


def who_makes_room_depends_on_the_process(patch: Patch) -> None:
    """A replica that was restored from a checkpoint evicts sessions in a different order than its peers."""
    original_restore = BankState.restore.__func__  # type: ignore[attr-defined]

    def restore_sorted_by_id(cls: type[BankState], rows: Iterable[Row]) -> BankState:
        state: BankState = original_restore(cls, rows)
        state.sessions = dict(sorted(state.sessions.items()))
        return state

    patch.setattr(BankState, "restore", classmethod(restore_sorted_by_id))
    patch.setattr(BankState, "longest_idle", lambda self: next(iter(self.sessions)))


FOUND_BY_MOVES: dict[Mutation, range] = {
    flips_before_it_is_installed: range(1, 6),
    former_owners_end_it: range(1, 25),
    who_makes_room_depends_on_the_process: range(57, 69),
}
"""Mutations that are detected by simulations with migrations, each with the seeds to try."""
RARE: tuple[Mutation, ...] = (
    a_yes_is_for_whatever_legs,
    open_is_never_in_doubt,
    outcomes_stay_behind,
    unknown_batches_are_rolled_back,
    what_moves_in_opens_its_session,
    whoever_is_asked_ends_it,
)
"""Mutations that only one seed in 100 or 1,000 detects. ``tests/core/bank`` has a scenario for each."""


def a_resolve_without_a_payer_aborts(patch: Patch) -> None:
    """The abort stays in the payer's former cluster, and hides the commit that returns with the payer."""
    resolve = Admission.resolve

    def as_if_only_here(self: Admission, state: BankState, connection: int, message: ResolveRequest) -> None:
        resolve(self, state, connection, replace(message, only_here=tuple(message.numbers)))

    patch.setattr(Admission, "resolve", as_if_only_here)
