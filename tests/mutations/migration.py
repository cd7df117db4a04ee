"""Rules of migration taken away, one at a time. Numbers: see ``test_defects``."""

from __future__ import annotations

from collections.abc import Iterable

from consensus.core.bank import twophase
from consensus.core.bank.machine import Machine
from consensus.core.bank.migration_rules import MigrationRules, accounts_to_send
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_state import Prepared
from consensus.core.migration.source import OutgoingBatch, Source
from consensus.core.twophase import participant
from consensus.protocol.messages.entries import MoveFlip
from consensus.protocol.messages.migration import (
    MovedAccount,
    MovedSession,
    MoveReply,
    MoveResolve,
    MoveRollback,
    Step,
)
from consensus.protocol.messages.rows import Row
from consensus.protocol.messages.txn import PrepareRow
from consensus.simulation.model import Bank
from tests.mutations.cluster import Mutation, Patch


def a_yes_is_for_whatever_legs(patch: Patch) -> None:
    """A participant says yes to a later attempt, whatever legs it holds from the earlier one."""

    def careless(prepared: Prepared, coordinator: int, row: PrepareRow) -> bool:
        return prepared.coordinator == coordinator

    patch.setattr(twophase, "same_part", careless)
    patch.setattr(participant, "same_part", careless)


def outcomes_stay_behind(patch: Patch) -> None:
    """14: the new owner of a payer does not know what the old one told its clients."""

    def bare(self: Source, number: int, since: int) -> list[tuple[list[MovedAccount], list[MovedSession]]]:
        return [(accounts_to_send(self._state(), number), [])]

    patch.setattr(Source, "_split_into_chunks", bare)


def what_moves_in_opens_its_session(patch: Patch) -> None:
    """A session that was evicted and comes back with an account runs what it no longer knows."""
    merge = MigrationRules._merge

    def opened(self: MigrationRules, slot: int, moved: MovedSession, opened: bool) -> None:
        merge(self, slot, moved, True)

    patch.setattr(MigrationRules, "_merge", opened)


def flips_before_it_is_installed(patch: Patch) -> None:
    """27: the source lets the accounts go when the destination has a place for them."""
    advance = Source._advance

    def hasty(self: Source, number: int, outgoing: OutgoingBatch, message: MoveReply) -> None:
        if message.step == Step.RESERVED:
            outgoing.deciding = self._propose(MoveFlip(number))
        else:
            advance(self, number, outgoing, message)

    patch.setattr(Source, "_advance", hasty)


def unknown_batches_are_rolled_back(patch: Patch) -> None:
    """A leader that has not heard of a batch tells the destination to drop it."""
    resolve = Source.on_resolve

    def sure(self: Source, message: MoveResolve) -> None:
        resolve(self, message)
        for number in message.numbers:
            if number >= self._state().moves.next_number:
                rollback = MoveRollback(self._ctx.cluster.id, number, self._below, self._state().audit)
                self._groups.send(message.destination, rollback)

    patch.setattr(Source, "on_resolve", sure)


def whoever_is_asked_ends_it(patch: Patch) -> None:
    """A cluster gives a transaction up although another one owns the payer's account."""
    patch.setattr(Machine, "_is_owned_elsewhere", lambda self, account: account in self.state.moves.forwards)


def former_owners_end_it(patch: Patch) -> None:
    """44: a cluster that is asked about a transaction ends it, although the payer's account has left."""
    for bank in (Machine, Bank):
        # The model, too: what is left to find is that clients are told what did not happen.
        patch.setattr(bank, "_is_owned_elsewhere", lambda self, account: False)


def who_makes_room_depends_on_the_process(patch: Patch) -> None:
    """A replica that has started from a checkpoint has its sessions in another order than the others."""
    restore = BankState.restore.__func__  # type: ignore[attr-defined]

    def by_id(cls: type[BankState], rows: Iterable[Row]) -> BankState:
        state: BankState = restore(cls, rows)
        state.sessions = dict(sorted(state.sessions.items()))
        return state

    patch.setattr(BankState, "restore", classmethod(by_id))
    patch.setattr(BankState, "longest_idle", lambda self: next(iter(self.sessions)))


FOUND_BY_MOVES: dict[Mutation, range] = {
    flips_before_it_is_installed: range(1, 6),
    former_owners_end_it: range(1, 25),
    who_makes_room_depends_on_the_process: range(40, 52),
}
"""Mutations that runs with moving accounts find, and among which seeds."""
RARE: tuple[Mutation, ...] = (
    a_yes_is_for_whatever_legs,
    outcomes_stay_behind,
    unknown_batches_are_rolled_back,
    what_moves_in_opens_its_session,
    whoever_is_asked_ends_it,
)
"""One seed in a hundred, or in a thousand, finds these; ``tests/core/bank`` has a scenario for each."""
