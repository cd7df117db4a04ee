"""Applies a bulk. docs/protocol/bulks.md has the rules, and why they are safe.

:func:`_run_transfers` gives each transfer its status, working on a copy of the balances. Within the cluster,
storing the copy is the commit. Across clusters, the net changes are prepared as one ordinary transaction with
many legs, and two-phase commit takes over.

The outcome has no payer, so it stays in this cluster when accounts move. That is why a transfer that cannot
run here gets the stored status ``NOT_RUN`` and not a refusal: only then may the client send it elsewhere.
"""

from __future__ import annotations

from operator import length_hint

from consensus.core.bank.sessions import Session
from consensus.core.bank.state import Account, BankState
from consensus.core.bank.twophase_state import Prepared
from consensus.protocol.messages.bulk import NOT_RUN, Bulk, changed_accounts
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.types import AccountId, Ballot, ClusterId, Slot, TxId


def apply_bulk(
    state: BankState, own: ClusterId, slot: Slot, index: int, ballot: Ballot, bulk: Bulk, session: Session
) -> Outcome | Refusal | None:
    """The answer to the client; None if the bulk is now prepared, and the decision will be the answer."""
    tx = TxId(bulk.session, bulk.number)
    if bulk.number in session.outcomes:
        return session.outcomes[bulk.number]
    if tx in state.cross.prepared or tx in state.cross.unfinished:
        return Refusal.IN_DOUBT
    if not session.accepts(bulk.number):
        return Refusal.SESSION_EXPIRED
    # These lists are parallel. For an account that is not here, `balances` adds up the credits.
    ids = bulk.accounts
    accounts = list(map(state.accounts.get, ids))
    balances = [0 if account is None else account.balance for account in accounts]
    statuses = _run_transfers(state, bulk, bulk.to == own, accounts, balances)
    if statuses.count(Status.COMMITTED) < len(statuses):
        indexes = bulk.indexes()
        changed = changed_accounts(indexes[::2], indexes[1::2], statuses)
        ids, accounts = [ids[i] for i in changed], [accounts[i] for i in changed]
        balances = [balances[i] for i in changed]
    for capture in state.captures:
        for account_id in ids:
            capture.copy_before_change(account_id)
    values: list[int] = []
    if bulk.to == own or not ids:
        state.touched_accounts.update(ids)
        for account, balance in zip(accounts, balances, strict=True):
            assert account is not None
            account.balance = balance
            account.version += 1
            values.append(account.version)
            values.append(balance)
        outcome = Outcome(Status.COMMITTED, slot, index, ballot, tuple(values), statuses=statuses)
        session.outcomes[bulk.number] = outcome
        return outcome
    own_legs: list[int] = []
    all_legs: list[int] = []
    for account_id, account, balance in zip(ids, accounts, balances, strict=True):
        if account is None:
            all_legs += (account_id, balance)  # the participant checks that it owns the account
        else:
            own_legs += (leg := (account_id, balance - account.balance))
            all_legs += leg
            account.balance = balance
            values += (account.version + 1, balance)
    state.touched_accounts.update(own_legs[::2])
    homes = tuple([bulk.to if account is None else own for account in accounts])
    prepared = Prepared(
        *tx, own, slot, bulk.age_us, tuple(own_legs), tuple(values), slot, index, ballot,
        all_legs=tuple(all_legs), homes=homes, statuses=statuses,
    )  # fmt: skip
    state.cross.store_prepared(tx, prepared)
    return None


def _blocked(state: BankState) -> set[AccountId]:
    return {*state.cross.locks, *state.moves.migrating}


def _run_transfers(
    state: BankState, bulk: Bulk, is_local: bool, accounts: list[Account | None], balances: list[int]
) -> bytes:
    """Move the money within ``balances``, in order, and return the statuses.

    The leader has checked that the bulk is well formed. No balance can overflow, because the whole bank
    holds at most ``BALANCE_MAX``.
    """
    ids, total, blocked = bulk.accounts, state.accounts_total, _blocked(state)
    can_pay = can_receive = [account is not None and account.id not in blocked for account in accounts]
    if not is_local:
        can_receive = [
            account is None and 1 <= id <= total for id, account in zip(ids, accounts, strict=True)
        ]
    statuses = bytearray(len(bulk.amounts))  # 0 is COMMITTED
    indexes, amounts = iter(bulk.indexes()), iter(bulk.amounts)
    for sender, receiver, amount in zip(indexes, indexes, amounts, strict=True):
        if can_pay[sender] and can_receive[receiver] and (rest := balances[sender] - amount) >= 0:
            balances[sender] = rest
            balances[receiver] += amount
            continue
        row = len(statuses) - 1 - length_hint(amounts)  # counting all rows would add a fifth to the loop
        if can_pay[sender] and can_receive[receiver]:
            statuses[row] = Status.INSUFFICIENT_FUNDS
        elif 1 <= ids[sender] <= total and 1 <= ids[receiver] <= total:
            statuses[row] = NOT_RUN
            _hold_back(can_pay, sender, receiver)
        else:
            statuses[row] = Status.UNKNOWN_ACCOUNT
    return bytes(statuses)


def _hold_back(can_pay: list[bool], sender: int, receiver: int) -> None:
    """A later transfer that needs one of these balances must not overtake the one that was left out."""
    can_pay[sender] = can_pay[receiver] = False
