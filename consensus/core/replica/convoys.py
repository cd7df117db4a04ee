"""Forms convoys at the leader: a transaction is proposed together with those that wait for its accounts.

docs/protocol/convoys.md has the rules, and ``bank/convoy.py`` applies a convoy.
"""

from collections import Counter
from collections.abc import Hashable, Iterator
from itertools import chain
from typing import Final

from msgspec.structs import replace

from consensus.core.bank.convoy import FOR_ITS_VALUES, Disbanded, Trial, Values, is_new, values_if_free
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_state import Prepared
from consensus.core.context import Context
from consensus.core.proposal_queue import ProposalQueue, convoy_integers_max, member_integers
from consensus.core.scheduler.requests import Transaction, age_of
from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.tracing import id_traced_like
from consensus.protocol.messages.entries import Condition, Convoy, CrossItem, Member, MixedConvoy
from consensus.protocol.messages.packed import accounts_in, deltas_in, pairs_in
from consensus.protocol.types import (
    BALANCE_MAX,
    CONVOY_SUFFIX,
    SESSION_BYTES,
    AccountId,
    ClusterId,
    SessionId,
    TxId,
)

MEMBERS_MIN: Final = 2
_INT64_MIN: Final = -(1 << 63)
_AFTER_A_TIMEOUT: Final = "after a timeout"


class Convoys:
    def __init__(self, ctx: Context, queue: ProposalQueue) -> None:
        self._ctx = ctx
        self._queue = queue
        self._formed = 0
        self.doomed: set[tuple[SessionId, int]] = set()
        """The queued transactions that are expected to abort when their prepare entry is applied.

        To save work, the participants are asked to vote on such a transaction only if it gets prepared after
        all.
        """
        self.giving_way: dict[TxId, CrossItem] = {}
        """Transactions outside convoys whose attempt is being cancelled, so that they can run again."""
        self._arrivals: dict[TxId, dict[TxId, int]] = {}
        """For each open convoy, when its members first arrived at this leader."""
        self._locked_until_us: dict[AccountId, int] = {}
        """The accounts at which a convoy has timed out, each with a time.

        Until then, their transactions are likely to fail, and are kept out of the convoys of other
        transactions.
        """
        self._reruns: set[AccountId] = set()
        """The first account of each transaction that was queued to run again since the last :meth:`form`.

        That method tries to form convoys on these accounts, as well as on those with waiters.
        """

    def form(self, state: BankState, scheduler: Scheduler) -> None:
        """Replace queued prepares by convoys, where other transactions wait for their accounts.

        Call this just before a batch is taken from the queue, so that latecomers can still join.
        """
        accounts = scheduler.awaited | self._reruns if self._reruns else scheduler.awaited
        self._reruns.clear()
        for row in self._queue.prepares_on(accounts) if accounts else ():
            session, _, item = row
            first = scheduler.claims.get(item.legs[0])
            if isinstance(first, Transaction) and first.tx == (session, item.number):
                # A cancelled attempt keeps its id until it is finished. A convoy has an id of its own.
                is_id_taken = first.runs_again and first.tx in state.cross.unfinished
                members = self._gather(state, scheduler, first)
                if len(members) >= (1 if is_id_taken else MEMBERS_MIN):
                    self._queue.replace_by_convoy(row, self._claim_for(scheduler, members))

    def note_rerun(self, request: Transaction) -> None:
        self._reruns.add(request.accounts[0])

    def _gather(self, state: BankState, scheduler: Scheduler, first: Transaction) -> list[Transaction]:
        """The candidates for a convoy: ``first``, the waiters for its accounts, for theirs, and so on."""
        limits, trial = self._ctx.limits, self._trial(state, scheduler)
        members = [first] if _can_run(state, trial, first) else []
        room = convoy_integers_max(limits) - member_integers(_item(first))
        accounts, held, company = list(first.accounts), set(first.accounts), self._company(first)
        leaving = []
        for waiter in chain.from_iterable(map(scheduler.line_at, accounts)):  # ``accounts`` grows
            request = waiter.request
            if type(request) is not Transaction or (members and self._company(request) != company):
                continue
            further = [each for each in waiter.accounts if each not in held]
            if further and scheduler.obstacle(waiter, further, min(waiter.age, age_of(first))) is not None:
                continue
            integers = member_integers(item := _item(request))
            if integers > room or len(members) >= limits.batch_transactions:
                break
            if members and _can_run(state, trial, request):
                members.append(request)
                leaving.append(waiter)
                room -= integers
                accounts += further
                held.update(further)
            elif _is_doomed(state, trial, item):  # it will abort without a lock, so it needs no claim
                leaving.append(waiter)
                self.doomed.add(request.tx)
                self._queue.add_cross(request.tx.session, request.settled_below, item, self._ctx.now_us)
        scheduler.withdraw_all(leaving)
        return members

    def _trial(self, state: BankState, scheduler: Scheduler) -> Trial:
        """A dry run that starts from the balances after the decisions which are already proposed."""
        handed_over = scheduler.handed_over
        committed: dict[AccountId, Values] = {}

        def look_up(account: AccountId) -> Values | None:
            if account not in handed_over:
                return values_if_free(state, account)
            if not handed_over[account].is_commit:
                return state.accounts[account].version, state.committed_balance(state.accounts[account])
            if account not in committed:
                holder = state.cross.prepared[handed_over[account].holder]
                after = pairs_in(holder.after)
                committed.update(zip(accounts_in(holder.legs), after, strict=True))
            return committed[account]

        return Trial(self._ctx.cluster.id, look_up)

    def _company(self, request: Transaction) -> Hashable:
        """A key for ``request``: only transactions with equal keys share a convoy.

        Transactions that need a silent cluster, or an account whose lock has lately timed out, are likely to
        fail. Their keys differ, so that they do not delay the others.
        """
        locked, deaf, now_us = self._locked_until_us, self._ctx.deaf_since_us, self._ctx.now_us
        is_locked = bool(locked) and any(locked.get(account, 0) > now_us for account in request.accounts)
        needed_deaf = frozenset(deaf.keys() & _item(request).homes) if deaf else None
        return needed_deaf, is_locked, request.band

    def give_way(self, prepared: Prepared) -> None:
        item = CrossItem(
            prepared.number, prepared.began_us, prepared.all_legs, prepared.homes, prepared.conditions
        )
        self.giving_way[prepared.tx] = item

    def returning(self, convoy: Disbanded) -> Iterator[tuple[SessionId, CrossItem, int, Hashable]]:
        """The members of a failed convoy that run again, as (session, transaction, first arrival, band).

        A transaction shares its next convoy only with others of the same *band*.
        """
        now_us = self._ctx.now_us
        if convoy.locked:
            recent = {account: due for account, due in self._locked_until_us.items() if due > now_us}
            self._locked_until_us = recent | dict.fromkeys(convoy.locked, now_us + self._ctx.silence_us)
        arrivals = self._arrivals.pop(convoy.convoy, {})
        for session, item in convoy.transactions:
            tx = TxId(session, item.number)
            band = _AFTER_A_TIMEOUT if convoy.locked else convoy.convoy if tx in convoy.sound else None
            yield session, item, arrivals.get(tx, now_us), band

    def clear(self) -> None:
        self.doomed.clear()
        self.giving_way.clear()
        self._arrivals.clear()
        self._reruns.clear()

    def _claim_for(self, scheduler: Scheduler, requests: list[Transaction]) -> Convoy:
        members = tuple([Member(*each.tx, each.settled_below, each.began_us) for each in requests])
        items = list(map(_item, requests))
        legs = tuple(chain.from_iterable([item.legs for item in items]))
        homes = tuple(chain.from_iterable([item.homes for item in items]))
        self._formed += 1
        session = self._ctx.first_nonce.to_bytes(SESSION_BYTES - len(CONVOY_SUFFIX)) + CONVOY_SUFFIX
        tx = id_traced_like(members, session, self._formed)
        self._arrivals[tx] = {each.tx: each.arrived_us for each in requests}
        # Older than each member. With an equal age, a tie on the id could let their reservations block it.
        began_us = max(min(member.began_us for member in members) - 1, _INT64_MIN)
        scheduler.claim(replace(requests[0], tx=tx, accounts=accounts_in(legs), began_us=began_us))
        self._ctx.counters["convoys"] += 1
        whole = CrossItem(
            tx.number, began_us, legs, homes, conditions_at_participants(items, self._ctx.cluster.id)
        )
        shapes = tuple([(len(item.homes), *item.conditions) for item in items])
        clusters = set(homes)
        kind = Convoy if all([clusters.issubset(item.homes) for item in items]) else MixedConvoy  # noqa: C419
        return kind(tx.session, 0, [whole], members, shapes)


def conditions_at_participants(items: list[CrossItem], own: ClusterId) -> tuple[int, ...]:
    """The conditions that other clusters' accounts must meet, so that all ``items`` commit in order.

    For example, an account that pays 3 and then 4 must have 7 beforehand. A participant checks only these
    conditions, and need not know the convoy's individual transactions.
    """
    if not any([item.conditions or min(item.legs[3::2]) < 0 for item in items]):  # noqa: C419  (faster)
        return ()
    gained, changes, minimum = Counter[AccountId](), Counter[AccountId](), Counter[AccountId]()
    versions: dict[tuple[AccountId, int], None] = {}
    for item in items:
        legs = zip(accounts_in(item.legs), deltas_in(item.legs), item.homes, strict=True)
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
    is_unknown = not all(1 <= account <= state.last_possible for account in accounts_in(item.legs))
    return is_unknown or trial.run_alone(item) in FOR_ITS_VALUES
