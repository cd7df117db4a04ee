"""Builds the rows of two-phase-commit messages: prepares, votes, decisions.

A message carries one row per transaction. In names, ``part`` stands for a cluster's part of a transaction,
and ``own`` for this cluster. ``legs`` is a flat tuple (account, delta, …), and ``homes`` has the cluster of
each leg.
"""

from __future__ import annotations

from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_state import Prepared, Unfinished, others_of
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import CrossItem
from consensus.protocol.messages.txn import MOVED, DecisionRow, PrepareRow, VoteRow
from consensus.protocol.types import BALLOT_NONE, ClusterId, SessionId, Slot, TxId


def yes_vote(prepared: Prepared) -> VoteRow:
    """The yes vote of a prepared participant. Repeated prepares get the same vote."""
    return VoteRow(
        prepared.session, prepared.number, prepared.attempt_slot, Status.COMMITTED, prepared.slot,
        prepared.index, prepared.ballot, prepared.after,
    )  # fmt: skip


def no_vote(row: PrepareRow, status: int) -> VoteRow:
    """A "no" vote, which needs no log entry."""
    return VoteRow(row.session, row.number, row.attempt_slot, status, 0, 0, BALLOT_NONE, ())


def moved_vote(state: BankState, row: PrepareRow) -> VoteRow:
    """The vote to send if an account is migrating or has left this cluster.

    Its ``legs`` field holds the new owners, as flat (account, cluster, epoch) triples.
    """
    forwards = state.moves.forwards
    new_owners: list[int] = []
    for account in row.legs[::2]:
        forward = forwards.get(account)
        if forward is not None:
            new_owners += (account, forward.cluster, forward.epoch)
    return VoteRow(row.session, row.number, row.attempt_slot, MOVED, 0, 0, BALLOT_NONE, tuple(new_owners))


def same_part(prepared: Prepared, coordinator: ClusterId, row: PrepareRow) -> bool:
    """Whether the prepared attempt's vote also holds for ``row``, a later attempt at the same transaction.

    It does not hold if accounts have migrated between the attempts: another cluster may coordinate now, or
    this cluster's legs may differ. Then the earlier attempt is about to end, and the later one is cancelled.
    """
    return prepared.coordinator == coordinator and prepared.legs == row.legs


def decision_row(tx: TxId, unfinished: Unfinished) -> DecisionRow:
    return DecisionRow(tx.session, tx.number, unfinished.attempt_slot, unfinished.commit)


def local_part(item: CrossItem, own: ClusterId) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Legs and conditions of ``item`` whose accounts belong to the cluster ``own``."""
    if len(item.homes) == 2 and not item.conditions and item.homes[0] != item.homes[1]:
        # Fast path: a transfer between two clusters, with one leg in each.
        if item.homes[0] == own:
            return item.legs[:2], ()
        return (item.legs[2:4] if item.homes[1] == own else ()), ()
    legs: list[int] = []
    local_accounts: set[int] = set()
    for i, home in enumerate(item.homes):
        if home == own:
            legs += item.legs[2 * i : 2 * i + 2]
            local_accounts.add(item.legs[2 * i])
    conditions: list[int] = []
    for i in range(0, len(item.conditions), 3):  # three integers per condition; the first is its account
        if item.conditions[i] in local_accounts:
            conditions += item.conditions[i : i + 3]
    return tuple(legs), tuple(conditions)


def part_rows(
    session: SessionId, item: CrossItem, attempt_slot: Slot, own: ClusterId
) -> dict[ClusterId, PrepareRow]:
    """The prepare row of each participant, by cluster, ascending."""
    rows: dict[ClusterId, PrepareRow] = {}
    for cluster in others_of(item.homes, own):
        legs, conditions = local_part(item, cluster)
        rows[cluster] = PrepareRow(session, item.number, attempt_slot, item.age_us, legs, conditions)
    return rows
