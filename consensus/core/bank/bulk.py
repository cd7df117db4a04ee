"""Applies a bulk. docs/protocol/bulks.md has the rules, and why they are safe.

:func:`_run_transfers` gives each transfer its status and changes the balances. Within the cluster, that is
the commit. Across clusters, the net changes are then prepared as one ordinary transaction with many legs, and
two-phase commit takes over.

The outcome has no payer, so it stays in this cluster when accounts move. That is why a transfer that cannot
run here gets the stored status ``NOT_RUN`` and not a refusal: only then may the client send it elsewhere.
"""

from __future__ import annotations

from collections.abc import Mapping

from consensus.core.bank.sessions import Session
from consensus.core.bank.state import Account, BankState
from consensus.core.bank.twophase_state import Prepared
from consensus.protocol.messages.bulk import NOT_RUN, Bulk, changed_accounts
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX, AccountId, Ballot, ClusterId, Slot, TxId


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
    accounts = payees = state.accounts
    for capture in state.captures:
        for account_id in (*bulk.senders, *bulk.receivers):
            capture.copy_before_change(account_id)
    before: dict[AccountId, int] = {}
    if bulk.to != own:
        before = {sender: accounts[sender].balance for sender in bulk.senders if sender in accounts}
        # Stand-ins add up the credits. The participant checks that it owns them, and that the sums fit.
        payees = {
            receiver: Account(receiver, 0)
            for receiver in bulk.receivers
            if receiver not in accounts and 1 <= receiver <= state.accounts_total
        }
    statuses = _run_transfers(state, bulk, payees, _blocked(state))
    changed = changed_accounts(bulk.senders, bulk.receivers, statuses)
    values: list[int] = []
    if bulk.to == own or not changed:
        state.touched_accounts.update(changed)
        for account in map(accounts.__getitem__, changed):
            account.version += 1
            values.append(account.version)
            values.append(account.balance)
        outcome = Outcome(Status.COMMITTED, slot, index, ballot, tuple(values), statuses=statuses)
        session.outcomes[bulk.number] = outcome
        return outcome
    outgoing: list[int] = []
    incoming: list[int] = []
    for account_id in changed:  # the senders come first
        if account_id in payees:
            incoming += (account_id, payees[account_id].balance)
        else:
            account = accounts[account_id]
            outgoing += (account_id, account.balance - before[account_id])
            values += (account.version + 1, account.balance)
    state.touched_accounts.update(outgoing[::2])
    homes = (own,) * (len(outgoing) // 2) + (bulk.to,) * (len(incoming) // 2)
    prepared = Prepared(
        *tx, own, slot, bulk.age_us, tuple(outgoing), tuple(values), slot, index, ballot,
        all_legs=(*outgoing, *incoming), homes=homes, statuses=statuses,
    )  # fmt: skip
    state.cross.store_prepared(tx, prepared)
    return None


def _blocked(state: BankState) -> set[AccountId]:
    return {*state.cross.locks, *state.moves.migrating}


def _run_transfers(
    state: BankState, bulk: Bulk, payees: Mapping[AccountId, Account], blocked: set[AccountId]
) -> bytes:
    """Move the money in order, and return the statuses."""
    statuses = bytearray(len(bulk.senders))  # 0 is COMMITTED
    payer_of, payee_of = state.accounts.get, payees.get
    transfers = zip(range(len(statuses)), bulk.senders, bulk.receivers, bulk.amounts, strict=True)
    for row, sender, receiver, amount in transfers:
        payer, payee = payer_of(sender), payee_of(receiver)
        if sender == receiver or not 0 < amount <= AMOUNT_MAX:
            statuses[row] = Status.INVALID
        elif payer is None or payee is None or (blocked and (sender in blocked or receiver in blocked)):
            if 1 <= sender <= state.accounts_total and 1 <= receiver <= state.accounts_total:
                statuses[row] = NOT_RUN
                # A later transfer that needs one of these balances must not overtake this one.
                blocked.update(account for account in (sender, receiver) if account in state.accounts)
            else:
                statuses[row] = Status.UNKNOWN_ACCOUNT
        elif payer.balance < amount:
            statuses[row] = Status.INSUFFICIENT_FUNDS
        elif (credited := payee.balance + amount) > BALANCE_MAX:
            statuses[row] = Status.INVALID
        else:
            payer.balance -= amount
            payee.balance = credited
    return bytes(statuses)
