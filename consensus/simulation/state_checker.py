"""Compares replicas with the reference model (:mod:`consensus.simulation.model`) of their cluster.

Prepared transactions and locks are compared during a run. The whole state is compared at the end of the run,
when the bank is at rest.

In this module, ``bank`` is the model of one cluster, and ``state`` is the state of one of its replicas.
"""

from __future__ import annotations

from collections.abc import Mapping

from consensus.core.bank.state import BankState
from consensus.core.replica.replica import Replica
from consensus.protocol.types import NodeId
from consensus.simulation.model import Bank
from consensus.simulation.reply_checker import Violation


def check_locks(bank: Bank, node: NodeId, state: BankState) -> None:
    """Check that a replica has the prepared transactions, locks and undo records that its log implies.

    Raises:
        Violation: the replica differs from the model.
    """
    expected = bank.held_at(state.slot)  # what the model held after the replica's last applied slot
    two_phase = state.cross
    actual_prepared = {
        tx: (prepared.coordinator, prepared.attempt_slot, prepared.legs)
        for tx, prepared in two_phase.prepared.items()
    }
    if actual_prepared != expected.prepared:
        detail = f"n{node} at {state.slot}: {actual_prepared}, not {expected.prepared}"
        raise Violation("prepared follows from the log", detail)
    if two_phase.locks != expected.locks:
        raise Violation("no lock without a prepared transaction", f"n{node}: {two_phase.locks}")
    if two_phase.undo != expected.undo:
        raise Violation("undo records are the prepared deltas", f"n{node}: {two_phase.undo}")


def check_at_rest(bank: Bank, replicas: Mapping[NodeId, Replica]) -> None:
    """Check that every replica of a cluster equals the model completely. The bank must be at rest.

    Raises:
        Violation: a replica differs from the model.
    """
    for node, replica in replicas.items():
        _check_replica(bank, node, replica.machine.state)
    digests = {replica.machine.state.digest() for replica in replicas.values()}
    if len(digests) > 1:
        raise Violation("replicas identical at rest", "hashes differ")


def _check_replica(bank: Bank, node: NodeId, state: BankState) -> None:
    if state.slot != bank.slot:
        raise Violation("replicas identical at rest", f"n{node} is at {state.slot} of {bank.slot}")
    if state.accounts.keys() != bank.balances.keys():
        raise Violation("replicas identical at rest", f"n{node}: owned accounts")
    # All migrations of accounts between clusters must have finished.
    if state.moves.batches or state.moves.migrating or bank.moves.outgoing_batches:
        raise Violation("batches of accounts come to an end", f"n{node}: {state.moves.batches}")
    for account, balance in bank.balances.items():
        replica_account = state.accounts[account]
        if (replica_account.balance, replica_account.version) != (balance, bank.versions[account]):
            raise Violation("replicas identical at rest", f"n{node}: account {account}")
    if set(state.sessions) != set(bank.sessions):
        raise Violation("replicas identical at rest", f"n{node}: sessions")
    for session_id, session in state.sessions.items():
        model_session = bank.sessions[session_id]
        outcomes = {
            number: (outcome.status, outcome.slot, outcome.legs)
            for number, outcome in session.outcomes.items()
        }
        # The model calls outcomes "verdicts".
        if (session.settled_below, outcomes) != (model_session.settled_below, model_session.verdicts):
            raise Violation("replicas identical at rest", f"n{node}: session {session_id.hex()}")
    if state.views_total != bank.views:  # the number of views (leader terms) that the log records
        raise Violation("replicas identical at rest", f"n{node}: views")
    two_phase = state.cross
    if two_phase.prepared or two_phase.locks or two_phase.undo or two_phase.unfinished or bank.unfinished:
        raise Violation("locks and undo records drain", f"n{node}")
