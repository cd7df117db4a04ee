"""Forms convoys at the leader: a transfer that is about to be proposed takes along those that wait for it.

Transfers to one account of another cluster would wait there, each holding its payer. So that they meet here
instead, a transfer also claims its receiver in this leader's lock queues, until it is decided.

docs/protocol/convoys.md has the rules, and ``bank/convoy.py`` applies a convoy.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final, NamedTuple

from msgspec.structs import replace

from consensus.core.bank.convoy import Disbanded, Funds, is_new
from consensus.core.bank.state import BankState
from consensus.core.context import Context
from consensus.core.lock_queues import Age, ItemWait, Waiting
from consensus.core.proposal_queue import ProposalQueue, convoy_members_max
from consensus.core.tracing import id_traced_like
from consensus.protocol.messages.entries import Convoy, CrossItem, Item, Member
from consensus.protocol.types import CONVOY_SUFFIX, AccountId, SessionId, Slot, TxId

MEMBERS_MIN: Final = 2
PREPARED_PER_WAITER_MAX: Final = 4
"""With fewer waiters, nothing is handed over: they would get out of step with the rest, and cost slots."""
_INT64_MIN: Final = -(1 << 63)


class _Transfer(NamedTuple):
    session: SessionId
    settled_below: int
    item: CrossItem
    arrived_us: int


def is_transfer(item: CrossItem) -> bool:
    """Whether the first account pays the second, and nothing else. No balance of the receiver can fail it."""
    return len(item.legs) == 4 and item.legs[1] < 0 and not item.conditions


class Convoys:
    def __init__(self, ctx: Context, queue: ProposalQueue, waiting: Waiting) -> None:
        self._ctx = ctx
        self._queue = queue
        self._waiting = waiting
        self._members_max = convoy_members_max(ctx.limits)
        self._formed = 0
        self.unfunded: set[tuple[SessionId, int]] = set()
        """Queued transfers that are expected to abort. A vote is asked for only if one does get prepared."""
        self._arrivals: dict[TxId, dict[TxId, int]] = {}
        """For each open convoy, when its members first arrived at this leader."""
        self._locked_until_us: dict[AccountId, int] = {}
        """The receivers at which a convoy has lately timed out."""

    def hand_over(self, state: BankState, slot: Slot, being_read: set[AccountId]) -> list[AccountId]:
        """Free the accounts of the commits that are about to be proposed in ``slot``, and return them."""
        if PREPARED_PER_WAITER_MAX * len(self._waiting.waiters) < len(state.cross.prepared):
            return []
        waiting, freed = self._waiting, []
        for tx in self._queue.commits():
            prepared = state.cross.prepared.get(tx)
            if prepared and tx not in state.cross.bulks and being_read.isdisjoint(prepared.legs[::2]):
                waiting.unlocking.update(dict.fromkeys(prepared.legs[::2], slot))
                freed += [*prepared.legs[::2], *waiting.release_kept([tx])]
        return freed

    def form(self, state: BankState) -> None:
        """Call this just before a batch is taken from the queue, so that latecomers can still join."""
        waiting = self._waiting
        for row in self._queue.prepares_on(waiting.awaited_accounts):
            session, _, item = row
            if not is_transfer(item):
                continue
            claim = waiting.claims.get(item.legs[2])
            if claim is not None and claim.tx == (session, item.number):
                wait = waiting.claimants[claim.tx]
                first = _Transfer(*row, wait.arrived_us)
                transfers = self._gather(state, first, self._company(item, wait))
                if len(transfers) >= MEMBERS_MIN:
                    waiting.unclaim(first.item.legs[::2], claim.tx)
                    self._queue.replace_by_convoy(row, self._claim_for(transfers))

    def _gather(self, state: BankState, first: _Transfer, company: object) -> list[_Transfer]:
        """``first``, the transfers that wait for its accounts, those that wait for theirs, and so on."""
        waiting, accounts = self._waiting, list(first.item.legs[::2])
        funds = Funds(state, waiting.unlocking)
        transfers = [first] if _can_pay(state, funds, first) else []
        held = set(accounts)
        for waiter in chain.from_iterable(map(waiting.queue_of, accounts)):  # ``accounts`` grows
            wait = waiter.payload
            if not isinstance(wait, ItemWait) or wait.cross is None or not is_transfer(wait.cross):
                continue
            further = [each for each in waiter.accounts if each not in held]
            if wait.cross.legs[2] not in waiter.accounts or not waiting.is_next(waiter, further):
                continue
            transfer = _Transfer(waiter.tx.session, wait.settled_below, wait.cross, wait.arrived_us)
            fits = 0 < len(transfers) < self._members_max and self._company(wait.cross, wait) == company
            if fits and _can_pay(state, funds, transfer):
                waiting.leave(waiter)
                transfers.append(transfer)
                accounts += further
                held.update(further)
            elif _lacks_funds(funds, wait.cross):  # it will abort without a lock, so it needs no claim
                waiting.withdraw(waiter)
                self.unfunded.add(waiter.tx)
                self._queue.add_cross(*transfer[:3], self._ctx.now_us)
        return transfers

    def _company(self, item: CrossItem, wait: ItemWait) -> object:
        """Transfers share a convoy only if this is equal, so that they do not suffer each other's trouble."""
        is_locked = self._locked_until_us.get(item.legs[2], 0) > self._ctx.now_us
        return item.homes, is_locked, wait.has_returned

    def returning(self, convoy: Disbanded) -> Iterator[tuple[SessionId, Item, int]]:
        """The members that run again, each with the time of its first arrival."""
        now_us, patience_us = self._ctx.now_us, self._ctx.patience_us
        if convoy.locked:
            recent = {account: due for account, due in self._locked_until_us.items() if due > now_us}
            self._locked_until_us = recent | dict.fromkeys(convoy.locked, now_us + patience_us)
        arrivals = self._arrivals.pop(convoy.convoy, {})
        for session, item in convoy.transfers:
            since_us = arrivals.get(TxId(session, item.number), now_us)
            # An age from a clock that is ahead would make it give way again and again.
            yield session, item if now_us - since_us < patience_us else replace(item, age_us=1), since_us

    def clear(self) -> None:
        self.unfunded.clear()
        self._arrivals.clear()

    def _claim_for(self, transfers: list[_Transfer]) -> Convoy:
        members = tuple(
            [Member(session, item.number, below, item.age_us) for session, below, item, _ in transfers]
        )
        legs = tuple(chain.from_iterable([transfer.item.legs for transfer in transfers]))
        tx = self._next_id(members)
        self._arrivals[tx] = {TxId(each.session, each.item.number): each.arrived_us for each in transfers}
        # Older than each member. If ids broke that tie, two convoys could give way to each other's members
        # for ever.
        age = Age(max(min(member.age_us for member in members) - 1, _INT64_MIN), tx)
        accounts: Iterable[AccountId] = dict.fromkeys(legs[::2])
        self._waiting.claim(accounts, age)
        self._waiting.give_way_to(age, accounts)
        self._ctx.counters["convoys"] += 1
        whole = CrossItem(tx.number, age.arrived_us, legs, transfers[0].item.homes * len(members))
        return Convoy(tx.session, 0, [whole], members)

    def _next_id(self, members: tuple[Member, ...]) -> TxId:
        """The session is random for each process, as a client's is."""
        self._formed += 1
        return id_traced_like(members, self._ctx.first_nonce.to_bytes(10) + CONVOY_SUFFIX, self._formed)


def _can_pay(state: BankState, funds: Funds, transfer: _Transfer) -> bool:
    payer, _, _, amount = transfer.item.legs
    return is_new(state, transfer.session, transfer.item.number) and funds.spend(payer, amount)


def _lacks_funds(funds: Funds, item: CrossItem) -> bool:
    payer, _, _, amount = item.legs
    balance = funds.balance(payer)
    return balance is not None and balance < amount
