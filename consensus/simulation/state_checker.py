"""Compares replicas with the reference model (:mod:`consensus.simulation.model`) of their cluster.

Prepared transactions and locks are compared during a run. The whole state is compared at the end of the run,
when the bank is *at rest*: all requests are answered and no transaction is in doubt.
"""

from __future__ import annotations

from collections.abc import Mapping

from consensus.core.bank.state import BankState
from consensus.core.replica.replica import Replica
from consensus.protocol.types import NodeId
from consensus.simulation.model import Bank
from consensus.simulation.reply_checker import Violation


def check_locks(bank: Bank, node: NodeId, state: BankState) -> None:
    """Prepared transactions, locks and undo records must follow from the log.

    Raises:
        Violation: the replica differs from the model.
    """
    expected = bank.held_at(state.slot)
    cross = state.cross
    actual = {
        tx: (prepared.coordinator, prepared.attempt_slot, prepared.legs)
        for tx, prepared in cross.prepared.items()
    }
    if actual != expected.prepared:
        detail = f"n{node} at {state.slot}: {actual}, not {expected.prepared}"
        raise Violation("prepared follows from the log", detail)
    if cross.locks != expected.locks:
        raise Violation("no lock without a prepared transaction", f"n{node}: {cross.locks}")
    if cross.undo != expected.undo:
        raise Violation("undo records are the prepared deltas", f"n{node}: {cross.undo}")


def check_at_rest(bank: Bank, replicas: Mapping[NodeId, Replica]) -> None:
    """The bank is at rest: every replica must equal the model completely.

    Raises:
        Violation: a replica differs from the model.
    """
    for node, replica in replicas.items():
        _check_replica(bank, node, replica.machine.state)
    if len({replica.machine.state.digest() for replica in replicas.values()}) > 1:
        raise Violation("replicas identical at rest", "hashes differ")


def _check_replica(bank: Bank, node: NodeId, state: BankState) -> None:
    if state.slot != bank.slot:
        raise Violation("replicas identical at rest", f"n{node} is at {state.slot} of {bank.slot}")
    if state.accounts.keys() != bank.balances.keys():
        raise Violation("replicas identical at rest", f"n{node}: owned accounts")
    if state.moves.batches or state.moves.migrating or bank.moves.out:
        raise Violation("batches of accounts come to an end", f"n{node}: {state.moves.batches}")
    for account, balance in bank.balances.items():
        actual = state.accounts[account]
        if (actual.balance, actual.version) != (balance, bank.versions[account]):
            raise Violation("replicas identical at rest", f"n{node}: account {account}")
    if set(state.sessions) != set(bank.sessions):
        raise Violation("replicas identical at rest", f"n{node}: sessions")
    for session_id, session in state.sessions.items():
        model_session = bank.sessions[session_id]
        outcomes = {
            number: (outcome.status, outcome.slot, outcome.legs)
            for number, outcome in session.outcomes.items()
        }
        if (session.settled_below, outcomes) != (model_session.settled_below, model_session.verdicts):
            raise Violation("replicas identical at rest", f"n{node}: session {session_id.hex()}")
    if state.views_total != bank.views:
        raise Violation("replicas identical at rest", f"n{node}: views")
    cross = state.cross
    if cross.prepared or cross.locks or cross.undo or cross.unfinished or bank.unfinished:
        raise Violation("locks and undo records drain", f"n{node}")
