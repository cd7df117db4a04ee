"""Answers participants that are *in doubt*: they have prepared a transaction and lack its decision.

An attempt at a transaction is identified by the slot of the coordinator's prepare entry. No entry in another
slot can prepare that attempt. Once the log is applied up to that slot, the state shows one of three cases:
the transaction is still prepared, it has a decision that is not fully acknowledged, or the attempt is over.

If a participant asks about an attempt that is over, either its prepare message was stale (delayed, or sent by
a deposed leader), or the coordinator's prepare entry had no effect. The participant is then told to abort.
This answer is correct even from a leader that has been deposed without noticing, since applied entries are
final. The *transaction* may still commit in a later attempt.
"""

from __future__ import annotations

from collections.abc import Callable

from consensus.core.bank.state import BankState
from consensus.core.paxos.context import Context
from consensus.core.twophase.groups import Groups
from consensus.protocol.messages.txn import DecisionRow, TxDecision, TxPending, TxResolve, TxRow
from consensus.protocol.types import ClusterId, Slot, TxId


class Doubts:
    """Answers :class:`TxResolve`, without state. A participant that gets no answer asks again."""

    def __init__(
        self,
        ctx: Context,
        groups: Groups,
        state: Callable[[], BankState],
        advance: Callable[[], None],
    ) -> None:
        self._ctx = ctx
        self._groups = groups
        self._state = state
        self._advance_log = advance

    def on_resolve(self, message: TxResolve) -> None:
        decisions: list[DecisionRow] = []
        pending: list[TxRow] = []
        is_ahead_of_log = False
        for row in message.rows:
            commit = verdict(
                self._state(), TxId(row.session, row.number), message.participant, row.attempt_slot
            )
            if commit is None:
                pending.append(row)
                is_ahead_of_log = is_ahead_of_log or row.attempt_slot > self._state().slot
            else:
                decisions.append(DecisionRow(row.session, row.number, row.attempt_slot, commit))
        if is_ahead_of_log:
            # A deposed leader assigned this slot to an entry that was not chosen. Propose entries until the
            # log has passed it; the slot is ahead by at most the window of slots in flight.
            self._advance_log()
        own = self._ctx.cluster.id
        state = self._state()
        if decisions:
            finished_below = state.cross.own_finished_below(state.slot + 1)
            self._groups.send(message.participant, TxDecision(own, finished_below, decisions, state.audit))
        if pending:
            self._groups.send(message.participant, TxPending(own, pending, state.audit))


def verdict(state: BankState, tx: TxId, participant: ClusterId, attempt_slot: Slot) -> bool | None:
    """How an attempt ended for ``participant``: True if committed, False if aborted, None while open."""
    unfinished = state.cross.unfinished.get(tx)
    if unfinished is not None and unfinished.commit:
        return participant in unfinished.participants
    prepared = state.cross.prepared.get(tx)
    if prepared is not None and prepared.coordinates:
        return None
    if attempt_slot <= state.slot:
        return False
    session = state.sessions.get(tx.session)
    if session is not None and (tx.number in session.outcomes or tx.number < session.settled_below):
        # The transaction has an outcome, so no entry can prepare it any more.
        return False
    return None
