"""Applies a bulk. docs/protocol/bulks.md has the rules, and why they are safe.

:func:`_run_transfers` gives each transfer its status, on a copy of the balances. What is left is one ordinary
transaction of the net changes: within the cluster it commits at once, and otherwise it is prepared, and
ordinary two-phase commit takes over.

The outcome has no payer, so it stays in this cluster when accounts move. That is why a transfer that cannot
run here gets the stored status ``NOT_RUN`` and not a refusal: only then may the client send it elsewhere.
"""

from __future__ import annotations

from consensus.core.bank.sessions import Session
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_state import Prepared
from consensus.protocol.messages.bulk import NOT_RUN, Bulk, changed_accounts
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX, AccountId, Ballot, ClusterId, Slot, TxId

Balances = dict[AccountId, int]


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
    if bulk.to == own:
        payers = payees = _usable_balances(state, {*bulk.senders, *bulk.receivers})
    else:
        payers = _usable_balances(state, {*bulk.senders})
        # Credits start from 0. The participant checks that it owns the receivers, and that the sums fit.
        foreign = {*bulk.receivers}.difference(state.accounts)
        payees = {account: 0 for account in foreign if 1 <= account <= state.accounts_total}
    statuses = _run_transfers(bulk, payers, payees, state.accounts_total)
    changed = changed_accounts(bulk.senders, bulk.receivers, statuses)
    if bulk.to == own or not changed:
        values = _commit(state, changed, payers)
        outcome = Outcome(Status.COMMITTED, slot, index, ballot, values, statuses=statuses)
        session.outcomes[bulk.number] = outcome
        return outcome
    outgoing: list[int] = []
    incoming: list[int] = []
    after_commit: list[int] = []
    for account_id in changed:  # the senders come first
        if account_id in payees:
            incoming += (account_id, payees[account_id])
            continue
        account, balance = state.accounts[account_id], payers[account_id]
        state.before_change(account)
        outgoing += (account_id, balance - account.balance)
        after_commit += (account.version + 1, balance)
        account.balance = balance
    homes = (own,) * (len(outgoing) // 2) + (bulk.to,) * (len(incoming) // 2)
    prepared = Prepared(
        *tx, own, slot, bulk.age_us, tuple(outgoing), tuple(after_commit), slot, index, ballot,
        all_legs=(*outgoing, *incoming), homes=homes, statuses=statuses,
    )  # fmt: skip
    state.cross.store_prepared(tx, prepared)
    return None


def _usable_balances(state: BankState, account_ids: set[AccountId]) -> Balances:
    """The balances of those accounts that are here, and neither locked nor migrating."""
    accounts = state.accounts
    usable = account_ids.difference(state.cross.locks, state.moves.migrating)
    return {account: accounts[account].balance for account in usable if account in accounts}


def _run_transfers(bulk: Bulk, payers: Balances, payees: Balances, accounts_total: int) -> bytes:
    """Move the money from ``payers`` to ``payees``, which may be one dict. Returns the statuses.

    A transfer with an account that is missing there is left out. So is every later transfer that needs the
    balance of one of its accounts, because it would overtake the first.
    """
    statuses = bytearray(len(bulk.senders))  # 0 is COMMITTED
    held_back: Balances = {}
    transfers = zip(bulk.senders, bulk.receivers, bulk.amounts, strict=True)
    for row, (sender, receiver, amount) in enumerate(transfers):
        if sender == receiver or not 0 < amount <= AMOUNT_MAX:
            statuses[row] = Status.INVALID
        elif sender in payers and receiver in payees:
            debited, credited = payers[sender] - amount, payees[receiver] + amount
            if debited < 0:
                statuses[row] = Status.INSUFFICIENT_FUNDS
            elif credited > BALANCE_MAX:
                statuses[row] = Status.INVALID
            else:
                payers[sender], payees[receiver] = debited, credited
        elif not (1 <= sender <= accounts_total and 1 <= receiver <= accounts_total):
            statuses[row] = Status.UNKNOWN_ACCOUNT
        else:
            statuses[row] = NOT_RUN
            for account in (sender, receiver):
                if account in payers:
                    held_back[account] = payers.pop(account)
    payers.update(held_back)
    return bytes(statuses)


def _commit(state: BankState, changed: list[AccountId], balances: Balances) -> tuple[int, ...]:
    """Store the new balances. Returns the version and the balance of each of the ``changed`` accounts."""
    for capture in state.captures:
        for account_id in changed:
            capture.copy_before_change(account_id)
    state.touched_accounts.update(changed)
    accounts = state.accounts
    values: list[int] = []
    for account_id in changed:
        account, balance = accounts[account_id], balances[account_id]
        if balance != account.balance:
            account.balance = balance
            account.version += 1
        values += (account.version, balance)
    return tuple(values)
