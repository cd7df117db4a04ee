"""Forms convoys at the leader: a transfer that is about to be proposed takes along those that wait for it.

docs/protocol/convoys.md has the rules, and ``bank/convoy.py`` applies a convoy.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Final

from msgspec.structs import replace

from consensus.core.bank.convoy import Disbanded, Funds, is_new
from consensus.core.bank.state import BankState
from consensus.core.context import Context
from consensus.core.proposal_queue import ProposalQueue, convoy_members_max
from consensus.core.scheduler import Scheduler, Transaction, is_transfer
from consensus.core.tracing import id_traced_like
from consensus.protocol.messages.entries import Convoy, CrossItem, Item, Member
from consensus.protocol.types import CONVOY_SUFFIX, AccountId, ClusterId, SessionId, TxId

MEMBERS_MIN: Final = 2
_INT64_MIN: Final = -(1 << 63)


class Convoys:
    def __init__(self, ctx: Context, queue: ProposalQueue, scheduler: Scheduler) -> None:
        self._ctx = ctx
        self._queue = queue
        self._scheduler = scheduler
        self._members_max = convoy_members_max(ctx.limits)
        self._formed = 0
        self.unfunded: set[tuple[SessionId, int]] = set()
        """Queued transfers that are expected to abort. A vote is asked for only if one does get prepared."""
        self._arrivals: dict[TxId, dict[TxId, int]] = {}
        """For each open convoy, when its members first arrived at this leader."""
        self._locked_until_us: dict[AccountId, int] = {}
        """The receivers at which a convoy has lately timed out."""

    def form(self, state: BankState) -> None:
        """Call this just before a batch is taken from the queue, so that latecomers can still join."""
        for row in self._queue.prepares_on(self._scheduler.awaited):
            session, _, item = row
            first = self._scheduler.claims.get(item.legs[2]) if is_transfer(item) else None
            if isinstance(first, Transaction) and first.tx == (session, item.number):
                transfers = self._gather(state, first)
                if len(transfers) >= MEMBERS_MIN:
                    self._queue.replace_by_convoy(row, self._claim_for(transfers))

    def _gather(self, state: BankState, first: Transaction) -> list[Transaction]:
        """``first``, the transfers that wait for its accounts, those that wait for theirs, and so on."""
        scheduler, accounts, company = self._scheduler, list(first.accounts), self._company(first)
        funds = Funds(state, scheduler.handed_over)
        transfers = [first] if _can_pay(state, funds, first) else []
        held = set(accounts)
        for waiter in chain.from_iterable(map(scheduler.queue_of, accounts)):  # ``accounts`` grows
            if len(transfers) >= self._members_max:
                break
            if waiter.watched not in held:  # it waits for another account
                continue
            transfer = waiter.request
            if not isinstance(transfer, Transaction) or not isinstance(transfer.item, CrossItem):
                continue
            further = [each for each in waiter.accounts if each not in held]
            has_both_accounts = is_transfer(transfer.item) and len(waiter.accounts) == 2
            if not has_both_accounts or (further and any(scheduler.waits_for(waiter, further))):
                continue
            fits = bool(transfers) and self._company(transfer) == company
            if fits and _can_pay(state, funds, transfer):
                scheduler.withdraw(waiter)
                transfers.append(transfer)
                accounts += further
                held.update(further)
            elif _lacks_funds(funds, transfer.item):  # it will abort without a lock, so it needs no claim
                scheduler.withdraw(waiter)
                self.unfunded.add(transfer.tx)
                self._queue.add_cross(
                    transfer.tx.session, transfer.settled_below, transfer.item, self._ctx.now_us
                )
        return transfers

    def _company(self, transfer: Transaction) -> tuple[tuple[ClusterId, ...], bool, bool]:
        """Transfers share a convoy only if this is equal, so that they do not suffer each other's trouble."""
        assert isinstance(transfer.item, CrossItem)
        is_locked = self._locked_until_us.get(transfer.item.legs[2], 0) > self._ctx.now_us
        return transfer.item.homes, is_locked, transfer.is_wary

    def returning(self, convoy: Disbanded) -> Iterator[tuple[SessionId, Item, int]]:
        """The members that run again, each with the time of its first arrival."""
        now_us, patience_us = self._ctx.now_us, self._ctx.patience_us
        if convoy.locked:
            recent = {account: due for account, due in self._locked_until_us.items() if due > now_us}
            self._locked_until_us = recent | dict.fromkeys(convoy.locked, now_us + patience_us)
        arrivals = self._arrivals.pop(convoy.convoy, {})
        for session, item in convoy.transfers:
            since_us = arrivals.get(TxId(session, item.number), now_us)
            # An age from a clock that is ahead would make it give way until its patience ends.
            is_overdue = now_us - since_us >= patience_us // 2
            yield session, replace(item, age_us=1) if is_overdue else item, since_us

    def clear(self) -> None:
        self.unfunded.clear()
        self._arrivals.clear()

    def _claim_for(self, transfers: list[Transaction]) -> Convoy:
        members = tuple([Member(*each.tx, each.settled_below, each.age_us) for each in transfers])
        legs = tuple(chain.from_iterable([transfer.item.legs for transfer in transfers]))
        # The session is random for each process, as a client's is.
        self._formed += 1
        tx = id_traced_like(members, self._ctx.first_nonce.to_bytes(10) + CONVOY_SUFFIX, self._formed)
        self._arrivals[tx] = {each.tx: each.arrived_us for each in transfers}
        # Older than each member. If ids broke that tie, two convoys could give way to each other's members
        # for ever.
        age_us = max(min(member.age_us for member in members) - 1, _INT64_MIN)
        self._scheduler.claim(replace(transfers[0], tx=tx, accounts=legs[::2], age_us=age_us))
        self._ctx.counters["convoys"] += 1
        homes, _, _ = self._company(transfers[0])
        return Convoy(tx.session, 0, [CrossItem(tx.number, age_us, legs, homes * len(members))], members)


def _can_pay(state: BankState, funds: Funds, transfer: Transaction) -> bool:
    payer, _, _, amount = transfer.item.legs
    return is_new(state, *transfer.tx) and funds.spend(payer, amount)


def _lacks_funds(funds: Funds, item: CrossItem) -> bool:
    payer, _, _, amount = item.legs
    balance = funds.balance(payer)
    return balance is not None and balance < amount
