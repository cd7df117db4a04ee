"""Mutations of bulks. Each breaks one rule of docs/protocol/bulks.md."""

from typing import Any

from msgspec.structs import replace

from consensus.core.bank import bulk, bulk_loops, machine
from consensus.core.bank.twophase_state import TwoPhaseState
from consensus.core.replica.admission import Admission
from consensus.protocol.messages.bulk import BulkRequest
from consensus.protocol.messages.client import Outcome
from tests.mutations.cluster import Mutation, Patch


def a_bulk_runs_again(patch: Patch) -> None:
    """A bulk that the client sends again runs again, although the session has its outcome."""

    def propose_again(
        self: Admission, state: Any, connection: int, tx: Any, outcome: Any, entry: Any
    ) -> None:
        if isinstance(entry, BulkRequest) and outcome.slot < state.slot:
            self.bulks.add(entry)
        else:
            original_reply(self, state, connection, tx, outcome, entry)

    def apply_bulk(*args: Any) -> Any:
        *_, entry, session, _witness = args
        session.outcomes.pop(entry.number, None)
        return bulk.apply_bulk(*args)

    original_reply = Admission._reply_to_bulk
    patch.setattr(Admission, "_reply_to_bulk", propose_again)
    patch.setattr(machine, "apply_bulk", apply_bulk)


def a_bulk_ignores_moving_accounts(patch: Patch) -> None:
    """A bulk changes an account whose copy is already on its way to another cluster."""
    patch.setattr(
        bulk_loops, "_is_free", lambda state, id: id in state.accounts and id not in state.cross.locks
    )


def transfers_overtake_one_that_is_left_out(patch: Patch) -> None:
    """A transfer runs although an earlier one of the same account was not run."""
    patch.setattr(bulk_loops, "_hold_back", lambda *_: None)


def an_aborted_bulk_keeps_its_statuses(patch: Patch) -> None:
    """The client is told that transfers committed although their two-phase commit aborted."""

    def outcome(*fields: Any, **named: Any) -> Outcome:
        stored = Outcome(*fields, **named)
        return replace(stored, statuses=bytes(len(stored.statuses))) if stored.status else stored

    patch.setattr(bulk, "Outcome", outcome)


def a_restored_bulk_holds_nothing(patch: Patch) -> None:
    """A node that starts from a checkpoint forgets the locks of the packed bulks that are prepared in it."""
    patch.setattr(TwoPhaseState, "rebuild_holds", lambda self: None)


MUTATIONS: tuple[Mutation, ...] = (
    a_bulk_runs_again,
    a_restored_bulk_holds_nothing,
    a_bulk_ignores_moving_accounts,
    transfers_overtake_one_that_is_left_out,
    an_aborted_bulk_keeps_its_statuses,
)
