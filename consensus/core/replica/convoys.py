"""Forms convoys at the leader: a transaction that is about to be proposed takes along those that wait for it.

docs/protocol/convoys.md has the rules, and ``bank/convoy.py`` applies a convoy.
"""

from collections import Counter
from collections.abc import Hashable, Iterator
from itertools import chain
from typing import Final, cast

from msgspec.structs import replace

from consensus.core.bank.convoy import FOR_ITS_VALUES, Disbanded, Trial, Values, is_new, values_if_free
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_state import Prepared
from consensus.core.context import Context
from consensus.core.proposal_queue import ProposalQueue, convoy_integers_max, member_integers
from consensus.core.scheduler import Scheduler, Transaction, convoy_session
from consensus.core.tracing import id_traced_like
from consensus.protocol.messages.entries import Condition, Convoy, CrossItem, Member
from consensus.protocol.types import BALANCE_MAX, AccountId, ClusterId, SessionId, TxId

MEMBERS_MIN: Final = 2
_INT64_MIN: Final = -(1 << 63)
_AFTER_A_TIMEOUT: Final = "after a timeout"


class Convoys:
    def __init__(self, ctx: Context, queue: ProposalQueue, scheduler: Scheduler) -> None:
        self._ctx = ctx
        self._queue = queue
        self._scheduler = scheduler
        self._formed = 0
        self.doomed: set[tuple[SessionId, int]] = set()
        """Queued transactions that are expected to abort. Votes are asked for only if one gets prepared."""
        self.giving_way: dict[TxId, CrossItem] = {}
        """Transactions outside convoys whose attempt is being cancelled, so that they can run again."""
        self._arrivals: dict[TxId, dict[TxId, int]] = {}
        """For each open convoy, when its members first arrived at this leader."""
        self._locked_until_us: dict[AccountId, int] = {}
        """The accounts at which a convoy has lately timed out."""

    def form(self, state: BankState) -> None:
        """Call this just before a batch is taken from the queue, so that latecomers can still join."""
        for row in self._queue.prepares_on(self._scheduler.awaited) if self._ctx.has_convoys else ():
            session, _, item = row
            first = self._scheduler.claims.get(item.legs[0])
            if isinstance(first, Transaction) and first.tx == (session, item.number):
                members = self._gather(state, first)
                if len(members) >= MEMBERS_MIN:
                    self._queue.replace_by_convoy(row, self._claim_for(members))

    def _gather(self, state: BankState, first: Transaction) -> list[Transaction]:
        """``first``, the transactions that wait for its accounts, those that wait for theirs, and so on."""
        scheduler, limits, trial = self._scheduler, self._ctx.limits, self._trial(state)
        members = [first] if _can_run(state, trial, first) else []
        room = convoy_integers_max(limits) - member_integers(_item(first))
        accounts, held, company = list(first.accounts), set(first.accounts), self._company(first)
        for waiter in chain.from_iterable(map(scheduler.queue_of, accounts)):  # ``accounts`` grows
            request = waiter.request
            if waiter.watched not in held or type(request) is not Transaction or not request.coordinator:
                continue
            if members and self._company(request) != company:
                continue
            further = [each for each in waiter.accounts if each not in held]
            if further and any(scheduler.waits_for(waiter, further)):
                continue
            integers = member_integers(item := _item(request))
            if integers > room or len(members) >= limits.batch_transactions:
                break
            if members and _can_run(state, trial, request):
                members.append(cast(Transaction, scheduler.withdraw(waiter)))
                room -= integers
                accounts += further
                held.update(further)
            elif _is_doomed(state, trial, item):  # it will abort without a lock, so it needs no claim
                scheduler.withdraw(waiter)
                self.doomed.add(request.tx)
                self._queue.add_cross(request.tx.session, request.settled_below, item, self._ctx.now_us)
        return members

    def _trial(self, state: BankState) -> Trial:
        """It starts from the accounts as the commits that hand them over will leave them."""
        handed_over = self._scheduler.handed_over
        committed: dict[AccountId, Values] = {}

        def look_up(account: AccountId) -> Values | None:
            if account not in handed_over:
                return values_if_free(state, account)
            if account not in committed:
                holder = state.cross.prepared[handed_over[account][1]]
                after = zip(holder.after[::2], holder.after[1::2], strict=True)
                committed.update(zip(holder.legs[::2], after, strict=True))
            return committed[account]

        return Trial(self._ctx.cluster.id, look_up)

    def _company(self, request: Transaction) -> tuple[set[ClusterId], bool, Hashable]:
        """Transactions share a convoy only if this is equal, so that none suffers another's trouble."""
        locked, now_us = self._locked_until_us, self._ctx.now_us
        is_locked = bool(locked) and any(locked.get(account, 0) > now_us for account in request.accounts)
        return set(_item(request).homes), is_locked, request.band

    def give_way(self, prepared: Prepared) -> None:
        item = CrossItem(
            prepared.number, prepared.age_us, prepared.all_legs, prepared.homes, prepared.conditions
        )
        self.giving_way[prepared.tx] = item

    def run_again(self, state: BankState, request: Transaction) -> bool:
        """Queue it as a convoy of one, since the attempt that gave way keeps its id until it is finished."""
        if not _can_run(state, self._trial(state), request):
            return False
        self._queue.add_convoy(self._claim_for([request]), self._ctx.now_us)
        return True

    def returning(self, convoy: Disbanded) -> Iterator[tuple[SessionId, CrossItem, int, Hashable]]:
        """The members that run again, each with the time of its first arrival and its band."""
        now_us, patience_us = self._ctx.now_us, self._ctx.patience_us
        if convoy.locked:
            recent = {account: due for account, due in self._locked_until_us.items() if due > now_us}
            self._locked_until_us = recent | dict.fromkeys(convoy.locked, now_us + patience_us)
        arrivals = self._arrivals.pop(convoy.convoy, {})
        for session, item in convoy.transactions:
            tx = TxId(session, item.number)
            since_us = arrivals.get(tx, now_us)
            # An age from a clock that is ahead would make it give way for ever.
            is_overdue = now_us - since_us >= patience_us // 2
            band = _AFTER_A_TIMEOUT if convoy.locked else convoy.convoy if tx in convoy.sound else None
            if len(arrivals) == 1:  # see run_again
                band = tx
            yield session, replace(item, age_us=1) if is_overdue else item, since_us, band

    def clear(self) -> None:
        self.doomed.clear()
        self.giving_way.clear()
        self._arrivals.clear()

    def _claim_for(self, requests: list[Transaction]) -> Convoy:
        members = tuple([Member(*each.tx, each.settled_below, each.age_us) for each in requests])
        items = list(map(_item, requests))
        legs = tuple(chain.from_iterable([item.legs for item in items]))
        homes = tuple(chain.from_iterable([item.homes for item in items]))
        self._formed += 1
        session = convoy_session(self._ctx.first_nonce, participants=len(set(items[0].homes)) - 1)
        tx = id_traced_like(members, session, self._formed)
        self._arrivals[tx] = {each.tx: each.arrived_us for each in requests}
        # Older than each member. If ids broke that tie, two convoys could give way to each other's members
        # for ever.
        age_us = max(min(member.age_us for member in members) - 1, _INT64_MIN)
        self._scheduler.claim(replace(requests[0], tx=tx, accounts=legs[::2], age_us=age_us))
        self._ctx.counters["convoys"] += 1
        whole = CrossItem(
            tx.number, age_us, legs, homes, conditions_at_participants(items, self._ctx.cluster.id)
        )
        shapes = tuple([(len(item.homes), *item.conditions) for item in items])
        return Convoy(tx.session, 0, [whole], members, shapes)


def conditions_at_participants(items: list[CrossItem], own: ClusterId) -> tuple[int, ...]:
    """What the accounts of other clusters must be before ``items``, for each to commit after the one before.

    For example, an account that pays 3 and then 4 must have 7. So participants need not know the members.
    """
    if not any([item.conditions or min(item.legs[3::2]) < 0 for item in items]):  # noqa: C419  (faster)
        return ()
    gained, changes, minimum = Counter[AccountId](), Counter[AccountId](), Counter[AccountId]()
    versions: dict[tuple[AccountId, int], None] = {}
    for item in items:
        legs = zip(item.legs[::2], item.legs[1::2], item.homes, strict=True)
        deltas = {account: delta for account, delta, home in legs if home != own}
        for i in range(0, len(item.conditions), 3):
            account, kind, value = item.conditions[i : i + 3]
            if account in deltas and kind == Condition.VERSION_EQUALS:
                versions[account, max(value - changes[account], -1)] = None
            elif account in deltas:
                minimum[account] = max(minimum[account], value - gained[account])
        for account, delta in deltas.items():
            gained[account] += delta
            changes[account] += delta != 0
            minimum[account] = max(minimum[account], -gained[account])
    # A sum can exceed what a message holds, and no account has that much.
    rows = [
        (account, Condition.BALANCE_AT_LEAST, min(least, BALANCE_MAX + 1))
        for account, least in (+minimum).items()
    ]
    rows += [(account, Condition.VERSION_EQUALS, version) for account, version in versions]
    return tuple(chain.from_iterable(rows))


def _item(request: Transaction) -> CrossItem:
    assert type(request.item) is CrossItem
    return request.item


def _can_run(state: BankState, trial: Trial, request: Transaction) -> bool:
    return is_new(state, *request.tx) and not trial.run(_item(request))


def _is_doomed(state: BankState, trial: Trial, item: CrossItem) -> bool:
    is_unknown = not all(1 <= account <= state.accounts_total for account in item.legs[::2])
    return is_unknown or trial.run_alone(item) in FOR_ITS_VALUES
