"""Builds the rows of two-phase-commit messages: prepares, votes, decisions.

A message carries one row per transaction. A transaction consists of *legs*, each of which adds a delta to the
balance of one account. ``legs`` is a flat tuple (account, delta, …), and ``homes`` lists the cluster of each
leg. A cluster's *part* of a transaction consists of the legs and conditions on that cluster's accounts.
"""

from __future__ import annotations

from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_state import Prepared, Unfinished, clusters_other_than
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import CrossItem
from consensus.protocol.messages.txn import MOVED, DecisionRow, PrepareRow, VoteRow
from consensus.protocol.types import BALLOT_NONE, ClusterId, SessionId, Slot, TxId


def yes_vote(prepared: Prepared) -> VoteRow:
    """The yes vote of a prepared participant. Repeated prepares get the same vote.

    ``prepared.after`` holds the versions and balances that the accounts will have after a commit.
    """
    return VoteRow(
        prepared.session, prepared.number, prepared.attempt_slot, Status.COMMITTED, prepared.slot,
        prepared.index, prepared.ballot, prepared.after,
    )  # fmt: skip


def no_vote(row: PrepareRow, status: int) -> VoteRow:
    """A no vote. It needs no log entry, so its slot and index are 0 and it has no ballot."""
    return VoteRow(row.session, row.number, row.attempt_slot, status, 0, 0, BALLOT_NONE, ())


def moved_vote(state: BankState, row: PrepareRow) -> VoteRow:
    """The vote to send if an account is migrating or has left this cluster.

    The vote's ``legs`` field holds the new owners, as flat (account, cluster, epoch) triples. An account's
    epoch counts its migrations.
    """
    forwards = state.moves.forwards  # where each account that left this cluster has gone
    new_owners: list[int] = []
    for account in row.legs[::2]:
        forward = forwards.get(account)
        if forward is not None:
            new_owners += (account, forward.cluster, forward.epoch)
    return VoteRow(row.session, row.number, row.attempt_slot, MOVED, 0, 0, BALLOT_NONE, tuple(new_owners))


def same_part(prepared: Prepared, coordinator: ClusterId, row: PrepareRow) -> bool:
    """Whether the prepared attempt's vote also holds for ``row``, a later attempt at the same transaction.

    It does not hold if accounts have migrated between the attempts: another cluster may coordinate now, or
    this cluster's legs may differ. In that case the earlier attempt is about to be decided, and the later one
    is cancelled.
    """
    return prepared.coordinator == coordinator and prepared.legs == row.legs


def decision_row(tx: TxId, unfinished: Unfinished) -> DecisionRow:
    return DecisionRow(tx.session, tx.number, unfinished.attempt_slot, unfinished.commit)


def local_part(item: CrossItem, own: ClusterId) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """The legs and conditions of the transaction ``item`` that concern the cluster with the id ``own``."""
    if len(item.homes) == 2 and not item.conditions and item.homes[0] != item.homes[1]:
        # Fast path: a transfer between two clusters, with one leg in each.
        if item.homes[0] == own:
            return item.legs[:2], ()
        if item.homes[1] == own:
            return item.legs[2:4], ()
        return (), ()
    legs: list[int] = []
    local_accounts: set[int] = set()
    for leg_index, home in enumerate(item.homes):
        if home == own:
            legs += item.legs[2 * leg_index : 2 * leg_index + 2]
            local_accounts.add(item.legs[2 * leg_index])
    conditions: list[int] = []
    # A condition consists of three integers, the first of which is its account.
    for start in range(0, len(item.conditions), 3):
        if item.conditions[start] in local_accounts:
            conditions += item.conditions[start : start + 3]
    return tuple(legs), tuple(conditions)


def prepare_rows_by_participant(
    session: SessionId, item: CrossItem, attempt_slot: Slot, own: ClusterId
) -> dict[ClusterId, PrepareRow]:
    """The prepare row for each participant, in ascending order of cluster id.

    ``own`` is the id of the coordinating cluster, and ``attempt_slot`` is the slot of its prepare entry.
    """
    rows: dict[ClusterId, PrepareRow] = {}
    for cluster in clusters_other_than(item.homes, own):
        legs, conditions = local_part(item, cluster)
        rows[cluster] = PrepareRow(session, item.number, attempt_slot, item.age_us, legs, conditions)
    return rows
