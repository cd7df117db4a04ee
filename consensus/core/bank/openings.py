"""Applies the log entries that open accounts (docs/protocol/openings.md)."""

from consensus.core.bank.sessions import Session
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import Applied
from consensus.protocol.births import BIRTHS_MAX, Birth, extended
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.messages.entries import OpenAccounts
from consensus.protocol.types import ACCOUNTS_MAX, Ballot, ClusterId, Slot, TxId


def begin(state: BankState) -> None:
    state.learn_births((Birth(state.last_initial, 0),))


def open_accounts(
    state: BankState,
    own: ClusterId,
    position: tuple[Slot, int, Ballot],
    entry: OpenAccounts,
    session: Session | None,
) -> Applied:
    begin(state)
    number = entry.number
    if session is None or number not in session.outcomes:
        if refusal := _refusal(state, TxId(entry.session, number), session):
            return Applied(entry.session, [], [], [(number, refusal)])
        assert session is not None
        first = state.accounts_total + 1
        if add_accounts(state, own, entry.count):
            outcome = Outcome(Status.COMMITTED, *position, (-entry.count, first), (), state.last_initial)
        else:
            outcome = Outcome(Status.ACCOUNT_LIMIT, *position, (), (), state.last_initial)
        session.outcomes[number] = outcome
    return Applied(entry.session, [number], [session.outcomes[number]], [])


def _refusal(state: BankState, tx: TxId, session: Session | None) -> Refusal | None:
    if session is None or not session.accepts(tx.number):
        return Refusal.SESSION_EXPIRED
    if state.cross.is_undecided(tx):
        return Refusal.IN_DOUBT
    return refusal_unless_opener(state)


def refusal_unless_opener(state: BankState) -> Refusal | None:
    """Why this cluster must not open accounts now; None if it may.

    Only the owner of the last initial account opens accounts, and it refuses while that account is migrating.
    The migration has already copied the births, so the destination would give out again any id that was
    opened here meanwhile.
    """
    if state.is_opener:
        return None
    return Refusal.MIGRATING if state.last_initial in state.accounts else Refusal.WRONG_OWNER


def add_accounts(state: BankState, own: ClusterId, count: int) -> bool:
    """Give the next ids to empty accounts in this cluster. Returns False if the bank has no room."""
    ids = range(state.accounts_total + 1, state.accounts_total + count + 1)
    births = extended(state.births, ids[-1], own)
    if ids[-1] > ACCOUNTS_MAX or len(births) > BIRTHS_MAX:
        return False
    for id in ids:
        state.accounts.add(id, balance=0, version=0, epoch=0)
    state.learn_births(births)
    return True
