"""Decides at a leader who gets an account next, who waits, and who gives up. All of it is volatile.

An account is *held* while a prepared transaction has locked it in the replicated state, or while a request
has *claimed* it, from its start until its locks have taken over. A request starts with all its accounts or
none. Until then it is a *waiter*, with a *place* in the queue of each account, oldest first. Safety depends
on none of this, since every entry checks the locks when it is applied. ``waits_for`` says what is in a
waiter's way, and the rest follows from that::

    dispatch   it waits for nothing: it starts. A transaction within the cluster needs no claim for that
    _judge     it is a prepare, and waits for an older transaction: it gives way (``lock_conflict``)
    expire     it still waits after ``lock_wait_ms``: it times out (``lock_timeout``)

**Wait-die** (Rosenkrantz, Stearns and Lewis, 1978). A client's transaction holds nothing while it waits at
its coordinator, so it may wait for anybody. A *prepare* comes from another cluster, and holds locks there.
It may wait for a younger transaction. If it waited for an older one that needs those locks, the two would
deadlock, so it gives way. It does so at once if this cluster coordinates the older one. Otherwise that one
may be decided already, and need no further lock: the prepare waits while we ask, and gives way to "pending".
The next in line does not time out behind a prepare whose decision is being logged here.

**Turns.** Bulks and moves leave out the accounts that they find locked, and would never get a busy one. So
they can take a *turn*, the first place in its queue. A turn that times out goes on without its account.

That is all for the sandbox. **With convoys** (feature level 6), an account
can serve hundreds of waiters at once, and these rules are added. docs/protocol/convoys.md has the reasons.

* A place is no lock. A prepare gives way only to holders, and transactions within the cluster overtake all
  places. Whoever gives way runs again.
* A waiter times out only behind a holder that needs a cluster which has been silent for ``patience_us``, and
  only if the account made no *progress* in the last ``lock_wait_ms``: no holder came to an end by itself. If
  this cluster can abort the holder, that must hold for ``patience_us``. Otherwise it waits as long again.
* A waiter that is held up at one account *gives up* its places at the free ones, so that others can use
  them. It takes them back when it is no longer held up, or it would need them all free by chance.
* An account shows *life* by progress, or while the clusters of its holder are heard from. A waiter is
  *overdue* ``patience_us`` after a line before it last showed life. A prepare then overtakes all places, and
  a client's transaction goes to the front and keeps all its places.
* A prepare cannot wait for a long line, since it holds locks. So it goes to the *front* if it waits for a
  convoy of this cluster, or has waited for ``lock_wait_ms``. The two clusters thus take turns.
* A prepare gives way to "pending" only if it was already waiting when the question was sent.
* Ages come from other machines' clocks, so age moves a place ahead by at most half of ``lock_wait_ms``.
* A transaction also claims its accounts in other clusters, until it is decided, so that the transactions that
  need them gather here. A place in such a queue counts only while its waiter waits for such a claim. Nobody
  times out behind one. If the claims show no life for ``patience_us``, the waiters ignore them.
* Where many wait, a commit *hands over* its accounts when it is proposed.
* A queue that a convoy has joined, or whose account one has held, is *patient* until it is empty. There, a
  prepare gives way to an older transaction of this cluster only once that is *stuck*: it has reported that it
  waits at a participant. Every member of a cycle is stuck, so the one behind the oldest gives way. Any other
  prepare that waits for a stuck holder, even through the places of others, overtakes all places from then on.
* Another cluster's convoy with no other participant waits for nothing more, so nobody gives way to it.

**Work.** A queue can have thousands of waiters, and what one of them costs must not grow with that number. So
each *watches* one account at which it has an obstacle, and ``dispatch`` looks at it only when that account
changes and no earlier watcher still has to wait there. One in a moving line *rests*: ``expire`` looks at
it only every half of ``patience_us``.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, KeysView, Mapping, Sequence
from heapq import merge
from itertools import chain, count, islice, takewhile
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct

from consensus.core.bank.machine import Result
from consensus.core.bank.migration_rules import BatchEnded
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import ANY_ACCOUNT, Decided, PartDecided
from consensus.core.bank.twophase_state import Prepared
from consensus.core.context import FAR_US, Context
from consensus.protocol.messages.bulk import AnyBulk
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import (
    Batch,
    CrossItem,
    CrossPrepare,
    Decide,
    Item,
    PartPrepare,
    ZeroPrepare,
)
from consensus.protocol.messages.txn import PrepareRow
from consensus.protocol.types import (
    CONVOY_SUFFIX,
    SESSION_BYTES,
    AccountId,
    ClusterId,
    SessionId,
    Slot,
    TxId,
    tx_id,
)

WAITERS_MAX: Final = 20_000
PREPARED_PER_WAITER_MAX: Final = 4
"""With fewer waiters, nothing is handed over: they would get out of step with the rest, and cost slots."""
PLACES_SEEN_MAX: Final = 16
"""A waiter sees only the first places of a queue. A cycle through a later one lasts until a deadline."""
_FRONT_US: Final = -FAR_US
"""Not derived from the wall clock, which may be adjusted while a waiter stands there."""
_NO_RESPONSE: Final = (Status.PARTICIPANT_UNAVAILABLE, Status.LOCK_TIMEOUT)


class Request(Struct, eq=False):
    """``coordinator`` is 0 without two-phase commit. ``abort`` gets a status, and the accounts to blame."""

    tx: TxId
    accounts: Sequence[AccountId]
    age_us: int
    coordinator: ClusterId
    attempt_slot: Slot
    arrived_us: int
    run: Callable[[Any], object]
    abort: Callable[[Any, int, list[AccountId]], object]


class Transaction(Request):
    """A client's. It shares a convoy only with those of its ``band``, which it gets if it must run again."""

    item: Item | CrossItem
    settled_below: int
    band: Hashable


class Prepare(Request):
    row: PrepareRow


class TurnRequest(Request):
    pass


type Party = Request | Prepared


class Waiter(Struct, eq=False):
    request: Request
    accounts: list[AccountId]
    place: tuple[int, int, TxId]
    deadline_us: int
    respects_places: bool
    may_delay_others: bool
    """False if it overtakes because it takes no claim. It then goes even before others that overtake."""
    number: int
    """Counts the waiters in the order of their arrival."""
    since_us: int
    """When it arrived, or a line before it last showed life."""
    watched: AccountId = 0
    given_up: frozenset[AccountId] = frozenset()
    """Where its place holds nobody back for now."""
    is_overdue: bool = False
    has_reported: bool = False
    """Whether this prepare has told its coordinator that it is stuck."""


class Obstacle(Struct):
    """``party`` holds ``account``, or else has an earlier place there. None stands for an entry in flight."""

    account: AccountId
    party: Party | None
    holds: bool


class _Queue(Struct):
    since_us: int
    """Since when it is free, or held by anybody. Progress starts this anew, as does the end of a pause."""
    waiters: list[Waiter] = []
    """All of them, by place."""
    places: list[Waiter] = []
    """Those that have not given up their place here."""
    watchers: list[Waiter] = []
    """Those that watch this account, by rank."""
    prepares: dict[int, Waiter] = {}
    """By number."""
    is_held: bool = False
    is_patient: bool = False


_age = attrgetter("age_us", "tx")
"""The smaller is the older."""
_place = attrgetter("place")
_rank = attrgetter("respects_places", "may_delay_others", "place")
"""The order in which waiters get an account: first those that overtake."""
_holds = attrgetter("holds")


def _remove(waiters: list[Waiter], waiter: Waiter, key: Callable[[Waiter], Any]) -> None:
    del waiters[0 if waiters[0] is waiter else bisect_left(waiters, key(waiter), key=key)]


def _is_behind_others(waiter: Waiter, queue: _Queue) -> bool:
    """Prepares that came later do not count, or a stream of them would keep it from becoming overdue."""
    for ahead in islice(queue.places, PLACES_SEEN_MAX):
        if ahead.place >= waiter.place:
            return False
        if ahead.number < waiter.number or type(ahead.request) is not Prepare:
            return True
    return len(queue.places) > PLACES_SEEN_MAX


def _is_convoy(party: Party) -> bool:
    return party.tx.session.endswith(CONVOY_SUFFIX)


def convoy_session(nonce: int, participants: int) -> SessionId:
    """Random for each process, as a client's is. One bit tells a participant whether there are others."""
    return (2 * nonce + (participants > 1)).to_bytes(SESSION_BYTES - len(CONVOY_SUFFIX)) + CONVOY_SUFFIX


def _is_convoy_with_one_participant(party: Party) -> bool:
    return _is_convoy(party) and not party.tx.session[-len(CONVOY_SUFFIX) - 1] & 1


def _failed_for_others(batch: Batch) -> set[tuple[SessionId, int]]:
    """The transactions that ``batch`` aborts because a cluster or a lock did not respond."""
    rows = (row for entry in batch.entries if type(entry) is Decide for row in entry.rows)
    return {(row.session, row.number) for row in rows if row.status in _NO_RESPONSE}


class Scheduler:
    """Others may read its public fields, and write none.

    ``is_open``: this cluster collects the transaction's votes. ``is_decided``: it logs another's decision.
    ``is_abandoned``: another's decision is so late that its coordinator counts as silent, whatever it sends.
    ``ask`` sends a TxResolve, which both asks the coordinator and tells it that the transaction is stuck.
    """

    def __init__(
        self,
        ctx: Context,
        state: Callable[[], BankState],
        is_open: Callable[[TxId], bool],
        is_decided: Callable[[Party], bool],
        is_abandoned: Callable[[Party], bool],
        ask: Callable[[Party], None],
    ) -> None:
        self._ctx, self._state = ctx, state
        self._is_open, self._is_decided, self._ask = is_open, is_decided, ask
        self._is_abandoned = is_abandoned
        self._wait_us = int(ctx.topology.timings.lock_wait_ms * 1000)
        self._numbers = count()
        self.clear()

    def clear(self) -> None:
        self.claims: dict[AccountId, Request] = {}
        self.waiters: dict[TxId, Waiter] = {}
        self._timed: dict[TxId, Waiter] = {}
        self._resting: dict[TxId, Waiter] = {}
        """Each waiter is in one of these two, by deadline. Those that rest get later ones."""
        self.handed_over: dict[AccountId, tuple[Slot, TxId]] = {}
        """Locked accounts that count as free, each with a proposed slot and the holder that it commits."""
        self.bulk_slot: Slot = 0
        """The slot of the bulks in flight, or 0."""
        self.paused: frozenset[AccountId] = frozenset()
        self._postponed: dict[TxId, Request] = {}
        self._queues: dict[AccountId, _Queue] = {}
        self._prepares: dict[TxId, Waiter] = {}
        self._turns: dict[TxId, TurnRequest] = {}
        self._kept: dict[TxId, Sequence[AccountId]] = {}
        """The claims of the transactions that this cluster coordinates. They last until the decision."""
        self._stuck: set[TxId] = set()
        """The transactions of this cluster that have reported that they wait at a participant."""
        self._has_new_waits = False
        """Whether a cycle may have formed since :meth:`break_cycles` last looked."""
        self._changed: list[AccountId] = []
        """The accounts whose waiters :meth:`dispatch` has yet to look at."""

    # --- what a waiter waits for -----------------------------------------------------------

    def _holders(self, account: AccountId) -> list[Party]:
        cross = self._state().cross
        holders: list[Party] = []
        if account in cross.locks and account not in self.handed_over:
            holders.append(cross.prepared[cross.locks[account]])
        if account in self.claims:
            holders.append(self.claims[account])
        return holders

    def waits_for(self, waiter: Waiter, accounts: Collection[AccountId] | None = None) -> Iterator[Obstacle]:
        """The obstacles at its accounts, or at ``accounts``: first the holders, and then the places."""
        accounts = waiter.accounts if accounts is None else accounts
        ctx, own_accounts = self._ctx, self._state().accounts.places
        for account in accounts:
            # If the claims on another cluster's account show no life, each waiter goes and asks there.
            is_own = account in own_accounts
            if is_own or not (self._queues[account].is_held and self._is_lifeless(account, ctx.patience_us)):
                for holder in self._holders(account):
                    yield Obstacle(account, holder, True)
        if not waiter.respects_places:
            return
        for account in accounts:
            is_elsewhere = ctx.has_convoys and account not in own_accounts
            for ahead in self._queues[account].places[:PLACES_SEEN_MAX]:
                if ahead.place >= waiter.place:
                    break
                if not is_elsewhere or ahead.watched not in own_accounts:
                    yield Obstacle(account, ahead.request, False)
            # Bulks and moves look at the applied locks, and a bulk takes its own without a claim.
            if type(waiter.request) is TurnRequest and (self.bulk_slot or account in self.handed_over):
                yield Obstacle(account, None, False)

    def _waits_indirectly_for(self, waiter: Waiter) -> Iterator[Obstacle]:
        """Its obstacles, then those at the other accounts of the waiters ahead of it, and so on."""
        seen: set[AccountId] = set()
        accounts = set(waiter.accounts)
        while accounts:
            seen |= accounts
            ahead: set[Request] = set()
            for obstacle in self.waits_for(waiter, accounts):
                yield obstacle
                if isinstance(obstacle.party, Request) and not obstacle.holds:
                    ahead.add(obstacle.party)
            accounts = {account for request in ahead for account in request.accounts} - seen

    # --- starting --------------------------------------------------------------------------

    def is_idle(self) -> bool:
        return not self.claims and not self._queues and not self._state().cross.locks

    def is_free(self, accounts: Iterable[AccountId]) -> bool:
        """Whether nobody locks, claims or awaits any of them: the usual case, which needs no waiter."""
        locks, claims, queues = self._state().cross.locks, self.claims, self._queues
        for account in accounts:  # noqa: SIM110  (faster than a generator for the usual single account)
            if account in locks or account in claims or account in queues:
                return False
        return True

    def is_log_clear(self) -> bool:
        """Whether only packed bulks hold accounts, whose decisions precede any entry that is queued now."""
        cross = self._state().cross
        if cross.single_locks or self.claims or self.waiters:
            return False
        bulks = [cross.prepared[tx] for tx in cross.bulks]
        return all(not self._is_open(b.tx) if b.coordinates else self._is_decided(b) for b in bulks)

    def request(self, request: Request, is_bulk: bool = False) -> bool:
        """Start it, or let it wait. Returns False if the queues are full, or already have its transaction."""
        if (is_bulk and self.is_log_clear()) or self.is_free(request.accounts):
            self._start(request)
            return True
        return self._enqueue(request)

    def _enqueue(self, request: Request) -> bool:
        tx, now_us = request.tx, self._ctx.now_us
        if len(self.waiters) >= WAITERS_MAX or tx in self.waiters:
            return False
        place_us, respects_places = request.age_us - self._ctx.wall_offset_us, True
        if self._ctx.has_convoys and type(request) is TurnRequest:
            place_us = _FRONT_US
        elif self._ctx.has_convoys:
            place_us = min(now_us, max(place_us, now_us - self._wait_us // 2))
            respects_places = bool(request.coordinator)
        accounts = sorted(set(request.accounts))
        if self._ctx.has_convoys:  # so that it watches an account of this cluster, if one is in its way
            accounts.sort(key=self._state().accounts.places.__contains__, reverse=True)
        place = (place_us, *_age(request))
        deadline_us, number = now_us + self._wait_us, next(self._numbers)
        waiter = Waiter(
            request, accounts, place, deadline_us, respects_places, respects_places, number, now_us
        )
        self.waiters[tx] = self._timed[tx] = waiter
        self._has_new_waits = True
        for account in accounts:
            if (queue := self._queues.get(account)) is None:
                self._queues[account] = _Queue(now_us, [waiter], [waiter])
                self._note_holders(account)
            elif queue.waiters[-1].place < place:  # the usual case needs no search
                queue.waiters.append(waiter)
                queue.places.append(waiter)
            else:
                insort(queue.waiters, waiter, key=_place)
                insort(queue.places, waiter, key=_place)
        if type(request) is Prepare:
            self._prepares[tx], is_convoy = waiter, _is_convoy(request)
            for queue in map(self._queues.__getitem__, accounts):
                queue.prepares[waiter.number] = waiter
                queue.is_patient |= is_convoy
        obstacle = next(self.waits_for(waiter), None)
        self._watch(waiter, obstacle.account if obstacle else accounts[0])
        if obstacle is None:  # no release will wake it
            self._changed += accounts
        elif type(request) is Prepare:
            self._judge(waiter)
        return True

    def _watch(self, waiter: Waiter, account: AccountId) -> None:
        waiter.watched = account
        watchers = self._queues[account].watchers
        if watchers and _rank(waiter) < _rank(watchers[-1]):
            insort(watchers, waiter, key=_rank)
        else:
            watchers.append(waiter)

    def _stop_watching(self, waiter: Waiter) -> None:
        _remove(self._queues[waiter.watched].watchers, waiter, _rank)

    def _let_overtake(self, waiter: Waiter) -> None:
        self._stop_watching(waiter)  # its rank changes
        waiter.respects_places = False
        self._watch(waiter, waiter.watched)
        self._changed += waiter.accounts

    def _move_to_the_front(self, waiter: Waiter) -> None:
        """The front has the turns, then clients' transactions, and then prepares, each kind by age."""
        front_us = _FRONT_US + (2 if type(waiter.request) is Prepare else 1)
        if waiter.place[0] <= front_us:
            return
        queues = list(map(self._queues.__getitem__, waiter.accounts))
        lines = [line for queue in queues for line in (queue.waiters, queue.places)]
        self._stop_watching(waiter)
        for line in lines:
            _remove(line, waiter, _place)
        waiter.place = (front_us, *_age(waiter.request))
        for line in lines:
            insort(line, waiter, key=_place)
        self._watch(waiter, waiter.watched)
        self._changed += waiter.accounts
        self._has_new_waits = True

    def _note_holders(self, account: AccountId) -> None:
        queue, holders = self._queues[account], self._holders(account)
        if bool(holders) != queue.is_held:
            queue.is_held, queue.since_us = bool(holders), self._ctx.now_us
        if holders and not queue.is_patient:
            queue.is_patient = any(map(_is_convoy, holders))

    def dispatch(self) -> None:
        """Start the waiters that wait for nothing any more."""
        queues = self._queues
        while self._changed:
            accounts, self._changed = dict.fromkeys(filter(queues.__contains__, self._changed)), []
            for waiter in self._candidates(accounts):
                if waiter.request.tx not in self.waiters:  # it has given way to one that has just started
                    continue
                if (obstacle := next(self.waits_for(waiter), None)) is None:
                    self._start(self.withdraw(waiter))
                elif obstacle.account != waiter.watched:
                    if not self._is_own(waiter.watched):  # its places in other clusters may cease to count
                        self._changed += waiter.accounts
                    if waiter.request.tx in self._resting:
                        self._renew(waiter, [waiter.watched])
                    self._stop_watching(waiter)
                    self._watch(waiter, obstacle.account)
            for account in filter(queues.__contains__, accounts):
                self._note_holders(account)

    def _candidates(self, changed: Iterable[AccountId]) -> Iterable[Waiter]:
        """The waiters that the change may have freed, in the order in which they may start."""
        queues = self._queues
        if self._ctx.has_convoys:  # not all places count, so the queues alone do not order them
            lines = [self._freed_watchers(account) for account in changed if queues[account].watchers]
            return merge(*lines, key=_rank) if len(lines) > 1 else chain(*lines)
        # The beats of the sandbox's links depend on this order.
        free = [account for account in changed if not self._holders(account)]
        return dict.fromkeys([waiter for account in free for waiter in queues[account].waiters])

    def _freed_watchers(self, account: AccountId) -> Iterator[Waiter]:
        """The first watcher, again and again, until one has an obstacle here. All later ones have it too."""
        watchers = self._queues[account].watchers
        while watchers and not any(self.waits_for(watchers[0], (account,))):
            yield watchers[0]

    def _start(self, request: Request) -> None:
        if request.coordinator or type(request) is TurnRequest:
            self.claim(request)
        if self.paused and type(request) is Prepare and not self.paused.isdisjoint(request.accounts):
            self._postponed[request.tx] = request
        else:
            request.run(request)

    def claim(self, request: Request) -> None:
        """A convoy calls this itself, and so takes over the claims of its first member."""
        claims = self.claims
        for account in request.accounts:
            claims[account] = request
        if self._queues:
            self._on_taken(request.tx, request.accounts)

    def withdraw(self, waiter: Waiter) -> Request:
        del self.waiters[waiter.request.tx]
        self._stop_timing(waiter)
        is_prepare = self._prepares.pop(waiter.request.tx, None) is not None
        self._stop_watching(waiter)
        for account in waiter.accounts:
            queue = self._queues[account]
            if len(queue.waiters) == 1:
                del self._queues[account]
                continue
            index = 0 if queue.waiters[0] is waiter else bisect_left(queue.waiters, waiter.place, key=_place)
            if len(queue.places) == len(queue.waiters):  # the usual case, in which both lists are equal
                del queue.places[index]
            elif account not in waiter.given_up:
                _remove(queue.places, waiter, _place)
            del queue.waiters[index]
            if is_prepare:
                del queue.prepares[waiter.number]
            self._changed.append(account)
        return waiter.request

    # --- giving way ------------------------------------------------------------------------

    def _on_taken(self, tx: TxId, accounts: Sequence[AccountId]) -> None:
        if awaited := self._queues.keys() & accounts:
            self._changed += awaited
            prepares: dict[int, Waiter] = {}
            for account in awaited if self._prepares else ():
                prepares |= self._queues[account].prepares
            for number in sorted(prepares):
                self._judge(prepares[number], holder=tx)

    def _judge(self, waiter: Waiter, holder: TxId | None = None) -> None:
        """Apply wait-die to a prepare that has just met its obstacles, or a new ``holder``."""
        rivals = [r for r in self._older_rivals(waiter, only_holders=bool(holder)) if holder in (None, r.tx)]
        is_rival_ours = any(rival.coordinator == self._ctx.cluster.id for rival in rivals)
        if is_rival_ours and not self._is_patient(waiter):
            waiter.request.abort(self.withdraw(waiter), Status.LOCK_CONFLICT, [])
            return
        for rival in rivals:
            if rival.coordinator != self._ctx.cluster.id:
                self._ask(rival)
        if self._is_beside_convoys(waiter) and not waiter.has_reported:
            waiter.has_reported = any(map(self._may_wait, self._waits_indirectly_for(waiter)))
            if waiter.has_reported:
                self._ask(waiter.request)
        has_clients_waiting = len(self.waiters) > len(self._prepares)
        if has_clients_waiting and any(map(self._is_own_convoy, self._waits_indirectly_for(waiter))):
            self._move_to_the_front(waiter)

    def _is_own_convoy(self, obstacle: Obstacle) -> bool:
        party = obstacle.party
        return party is not None and party.coordinator == self._ctx.cluster.id and _is_convoy(party)

    def _is_patient(self, waiter: Waiter) -> bool:
        return any(self._queues[account].is_patient for account in waiter.accounts)

    def _is_beside_convoys(self, waiter: Waiter) -> bool:
        """A convoy can arrive before this leader has learnt of the feature level."""
        return self._ctx.has_convoys or self._is_patient(waiter)

    def _older_rivals(self, waiter: Waiter, only_holders: bool) -> Iterator[Party]:
        for obstacle in self.waits_for(waiter):
            if not obstacle.holds and (only_holders or self._ctx.has_convoys):
                return
            if obstacle.party and self._may_wait(obstacle) and _age(obstacle.party) < _age(waiter.request):
                yield obstacle.party

    def _may_wait(self, obstacle: Obstacle) -> bool:
        """Whether its transaction may yet wait for a lock in another cluster."""
        party = obstacle.party
        if party is None or not party.coordinator:
            return False
        if party.coordinator == self._ctx.cluster.id:
            return True
        return not _is_convoy_with_one_participant(party) and not self._is_decided(party)

    def set_convoys(self, has_convoys: bool) -> None:
        """A prepare that has waited under the plain rules has yet to report that it is stuck."""
        is_new, self._ctx.has_convoys = has_convoys > self._ctx.has_convoys, has_convoys
        if is_new:
            self._wake(self._queues)  # not all places count any more
            for waiter in list(self._prepares.values()):
                self._judge(waiter)

    def give_way_to(self, undecided_at_us: Mapping[TxId, int], only_holders: bool = False) -> None:
        """Abort the prepares behind an older transaction that was still undecided after they had arrived."""
        for waiter in list(self._prepares.values()):
            rivals = self._older_rivals(waiter, only_holders)
            if any(undecided_at_us.get(rival.tx, -1) >= waiter.request.arrived_us for rival in rivals):
                waiter.request.abort(self.withdraw(waiter), Status.LOCK_CONFLICT, [])

    def on_stuck(self, txs: Iterable[TxId]) -> None:
        self._stuck.update(txs)
        self._has_new_waits = True

    def break_cycles(self) -> None:
        """Behind a stuck holder, younger prepares give way, and all others overtake the places."""
        if not (self._stuck and self._has_new_waits):
            return
        self._has_new_waits = False
        # A stuck transaction that has given way is no longer open, but those behind it would be stuck too.
        stuck, self._stuck = self._stuck, set(filter(self._is_open, self._stuck))
        self.give_way_to(dict.fromkeys(self._stuck, FAR_US), only_holders=True)
        for waiter in self._prepares.values():
            may_overtake = waiter.respects_places and self._is_beside_convoys(waiter)
            parties = (each.party for each in self._waits_indirectly_for(waiter))
            if may_overtake and any(party and party.tx in stuck for party in parties):
                self._let_overtake(waiter)

    # --- timing out ------------------------------------------------------------------------

    def wake_us(self) -> int:
        if not self.waiters:
            return FAR_US
        if self._changed:
            return 0
        return min([next(iter(each.values())).deadline_us for each in (self._timed, self._resting) if each])

    def expire(self) -> None:
        """Each waiter whose ``lock_wait_ms`` are over times out, or gets as many again."""
        now_us = self._ctx.now_us
        lines = (self._timed.values(), self._resting.values())
        for waiter in [w for line in lines for w in takewhile(lambda each: each.deadline_us <= now_us, line)]:
            if self._may_rest(waiter):
                self._renew(waiter, [waiter.watched], rests=True)
                self._give_up_free_accounts(waiter)
                continue
            self._renew(waiter, waiter.accounts)
            blamed = [hold.account for hold in self._blame(waiter)]
            # Under the plain rules, a waiter also times out if only places are in its way.
            may_wait_on = self._is_beside_convoys(waiter) or any(map(self._holders, waiter.accounts))
            if blamed or not may_wait_on:
                waiter.request.abort(self.withdraw(waiter), Status.LOCK_TIMEOUT, blamed)
            else:
                self._extend(waiter)
        self.dispatch()

    def _may_rest(self, waiter: Waiter) -> bool:
        """Whether it is in a line for convoys that has shown life within half of ``patience_us``."""
        if not self._ctx.has_convoys or type(waiter.request) is not Transaction or waiter.is_overdue:
            return False
        queue = self._queues[waiter.watched]
        is_moving = not self._is_lifeless(waiter.watched, self._ctx.patience_us // 2)
        return queue.is_patient and is_moving and _is_behind_others(waiter, queue)

    def _renew(self, waiter: Waiter, accounts: Iterable[AccountId], rests: bool = False) -> None:
        """Set its next deadline, and note the life of the lines before it at ``accounts``."""
        waiter.deadline_us = self._ctx.now_us + (self._ctx.patience_us // 2 if rests else self._wait_us)
        self._stop_timing(waiter)
        (self._resting if rests else self._timed)[waiter.request.tx] = waiter
        for account in accounts:
            if _is_behind_others(waiter, self._queues[account]):
                waiter.since_us = max(waiter.since_us, self._alive_us(account))

    def _stop_timing(self, waiter: Waiter) -> None:
        if self._timed.pop(waiter.request.tx, None) is None:
            del self._resting[waiter.request.tx]

    def _extend(self, waiter: Waiter) -> None:
        ctx, request = self._ctx, waiter.request
        self._changed += waiter.accounts
        if not ctx.has_convoys or type(request) is TurnRequest:
            return
        is_newly_overdue = not waiter.is_overdue and ctx.now_us - waiter.since_us >= ctx.patience_us
        waiter.is_overdue |= is_newly_overdue
        if type(request) is Prepare:
            self._move_to_the_front(waiter)
        if waiter.is_overdue:
            self._take_places_back(waiter)
            self._move_to_the_front(waiter)
        elif not all(map(self._holders, waiter.accounts)) and self._is_held_up(waiter):
            self._give_up_free_accounts(waiter)
        elif waiter.given_up and not self._is_held_up(waiter):
            self._take_places_back(waiter)
        if type(request) is Prepare:
            if is_newly_overdue:
                self._let_overtake(waiter)
            self._ask(request)  # or its coordinator would take this cluster for unavailable
            self._judge(waiter)  # a question or its answer may have been lost

    def _is_held_up(self, waiter: Waiter) -> bool:
        """Whether it has more to wait for than recent holders, at the accounts that it has not given up."""
        kept = [account for account in waiter.accounts if account not in waiter.given_up]
        return any(not each.holds or self._was_held_throughout(each) for each in self.waits_for(waiter, kept))

    def _give_up_free_accounts(self, waiter: Waiter) -> None:
        free = [each for each in waiter.accounts if each not in waiter.given_up and not self._holders(each)]
        for account in free:
            _remove(self._queues[account].places, waiter, _place)
        waiter.given_up = waiter.given_up.union(free)
        self._changed += free

    def _take_places_back(self, waiter: Waiter) -> None:
        for account in waiter.given_up:
            insort(self._queues[account].places, waiter, key=_place)
            self._has_new_waits = True
        waiter.given_up = frozenset()

    def _blame(self, waiter: Waiter) -> list[Obstacle]:
        """The holders that have kept it waiting for too long."""
        holds = list(takewhile(_holds, self.waits_for(waiter)))
        if self._is_beside_convoys(waiter):
            holds = [hold for hold in holds if self._has_lasted_too_long(waiter, hold)]
        if holds and self._is_next_in_line(waiter):  # a decision that is being logged is about to free it
            holds = [hold for hold in holds if not (hold.party and self._is_decided(hold.party))]
        return holds

    def _is_next_in_line(self, waiter: Waiter) -> bool:
        """Transactions within the cluster do not count, because they take no locks."""
        ahead = (each.party for each in self.waits_for(waiter) if not each.holds)
        return not any(party and party.coordinator for party in ahead)

    def _has_lasted_too_long(self, waiter: Waiter, hold: Obstacle) -> bool:
        request, holder = waiter.request, hold.party
        assert holder is not None
        # Neither a claim in another cluster is a lock, nor that of a prepare which waits for a read.
        is_lock = self._is_own(hold.account) and holder.tx not in self._postponed
        if not is_lock or not self._was_held_throughout(hold):
            return False
        if type(request) is TurnRequest:
            return True
        if holder.coordinator in (0, self._ctx.cluster.id):  # it will abort here, so wait for that
            alive_us = max(request.arrived_us, self._alive_us(hold.account))
        else:
            alive_us = self._heard_us(holder)
        return self._ctx.now_us - alive_us >= self._ctx.patience_us

    def _heard_us(self, holder: Party) -> int:
        """Since when the most silent of the clusters that can end this holder has been silent."""
        if self._is_abandoned(holder):
            return 0
        own = self._ctx.cluster.id
        item = holder.item if isinstance(holder, Transaction) else holder
        homes = item.homes if isinstance(item, CrossItem | Prepared) else ()
        clusters = {*homes, holder.coordinator} - {0, own}
        return min([self._ctx.heard_us.get(cluster, 0) for cluster in clusters], default=0)

    def _alive_us(self, account: AccountId) -> int:
        """When the account last made progress, or the clusters of its holder were heard from."""
        return max([self._queues[account].since_us, *map(self._heard_us, self._holders(account))])

    def _is_lifeless(self, account: AccountId, span_us: int) -> bool:
        before_us = self._ctx.now_us - span_us
        return self._queues[account].since_us <= before_us and self._alive_us(account) <= before_us

    def _was_held_throughout(self, hold: Obstacle) -> bool:
        """Whether the account had holders, and made no progress, for all of the last ``lock_wait_ms``."""
        queue = self._queues[hold.account]
        return queue.is_held and self._ctx.now_us - queue.since_us >= self._wait_us

    def _is_own(self, account: AccountId) -> bool:
        return account in self._state().accounts.places

    # --- what the log does -----------------------------------------------------------------

    def on_applied(self, batch: Batch, results: list[Result]) -> None:
        """Call :meth:`dispatch` once the requests that must run again have been made."""
        slot, prepared = self._state().slot, self._state().cross.prepared
        if self.handed_over:  # a commit that was proposed twice has ended its holder before it is due
            handed = self.handed_over.items()
            self.handed_over = {a: (due, tx) for a, (due, tx) in handed if due > slot and tx in prepared}
        if slot == self.bulk_slot:
            self.bulk_slot = 0
            self._wake(self.accounts_of_turns())
        for entry in batch.entries if self.claims or self._queues else ():
            if isinstance(entry, CrossPrepare) and type(entry) is not ZeroPrepare:
                for item in entry.items:
                    tx = tx_id((entry.session, item.number))
                    if tx in prepared and prepared[tx].coordinates:
                        self._kept[tx] = item.legs[::2]
                    else:
                        self._release(tx, item.legs[::2], is_prepare=True)
            elif type(entry) is PartPrepare:
                for row in entry.rows:
                    self._release(tx_id((row.session, row.number)), row.legs[::2], is_prepare=True)
            elif isinstance(entry, AnyBulk) and (bulk := prepared.get(TxId(entry.session, entry.number))):
                self._on_taken(bulk.tx, bulk.legs[::2] if self._queues else ())
        for result in results:
            if type(result) is Decided:
                failed = _failed_for_others(batch) if self._queues else ()
                for tx, _ in result.decided:
                    self._release(tx, self._kept.pop(tx, ()), is_progress=tx not in failed)
            elif type(result) is PartDecided:
                for account in self._queues.keys() & result.freed if self._queues else ():
                    self._queues[account].since_us = self._ctx.now_us
            if isinstance(result, (Decided, PartDecided)):
                self._wake(self._queues if ANY_ACCOUNT in result.freed else result.freed)
            elif type(result) is BatchEnded:
                self._wake(result.accounts)

    def _release(
        self, tx: TxId, accounts: Iterable[AccountId], is_progress: bool = False, is_prepare: bool = False
    ) -> None:
        """End the claims of ``tx``. ``is_prepare``: its prepare entry was applied, with or without locks."""
        for account in accounts:
            if account in self.claims and self.claims[account].tx == tx:
                del self.claims[account]
            if account in self._queues:
                self._changed.append(account)
                # A prepare that took no lock, for example for lack of money, has come to its end too.
                if is_progress or (is_prepare and not self._holders(account)):
                    self._queues[account].since_us = self._ctx.now_us

    def _wake(self, accounts: Iterable[AccountId]) -> None:
        self._changed += filter(self._queues.__contains__, accounts)

    def hand_over(self, slot: Slot, commits: Iterable[TxId], being_read: set[AccountId]) -> None:
        """Free the accounts of the ``commits`` that go into ``slot``, unless a read needs a slot between."""
        cross = self._state().cross
        if self._ctx.has_convoys and PREPARED_PER_WAITER_MAX * len(self.waiters) >= len(cross.prepared):
            for tx in commits:
                prepared = cross.prepared.get(tx)
                if prepared and tx not in cross.bulks and being_read.isdisjoint(prepared.legs[::2]):
                    self.handed_over.update(dict.fromkeys(prepared.legs[::2], (slot, tx)))
                    self._release(tx, self._kept.pop(tx, ()), is_progress=True)
                    self._wake(prepared.legs[::2])
            self.dispatch()

    # --- convoys, bulks, moves and reads -----------------------------------------------------

    @property
    def awaited(self) -> KeysView[AccountId]:
        return self._queues.keys()

    def queue_of(self, account: AccountId) -> list[Waiter]:
        return list(self._queues[account].waiters) if account in self._queues else []

    def is_pending(self, tx: TxId) -> bool:
        return tx in self.waiters or tx in self._postponed

    def on_owner_changed(self, accounts: Iterable[AccountId]) -> list[Transaction]:
        """Clients' transactions were routed by the old owners. Returns the waiting ones, to route anew."""
        stale = []
        for account in accounts if self._ctx.has_convoys else ():
            if type(claim := self.claims.get(account)) is Transaction:
                self._release(claim.tx, [account])
            for waiter in self.queue_of(account):
                if type(waiter.request) is Transaction:
                    self.withdraw(waiter)
                    stale.append(waiter.request)
        return stale

    def cancel_prepare(self, tx: TxId) -> None:
        if tx in self._prepares:
            self.withdraw(self._prepares[tx])
        elif request := self._postponed.pop(tx, None):
            self._release(tx, request.accounts)

    def on_bulk_proposed(self, slot: Slot) -> None:
        self.bulk_slot = slot

    def take_turn(self, name: TxId, account: AccountId, start: Callable[[], object]) -> None:
        """``name`` must be no transaction's id. The claim lasts until :meth:`end_turn`."""
        request = TurnRequest(name, [account], 0, 0, 0, 0, lambda _: start(), lambda *_: start())
        if self._turns.setdefault(name, request) is request and not self._enqueue(request):
            start()

    def end_turn(self, name: TxId) -> None:
        if name in self.waiters:
            self.withdraw(self.waiters[name])
        if turn := self._turns.pop(name, None):
            self._release(name, turn.accounts)

    def accounts_of_turns(self, besides: TxId | None = None) -> list[AccountId]:
        return [turn.accounts[0] for name, turn in self._turns.items() if name != besides]

    def pause(self, accounts: frozenset[AccountId]) -> None:
        """For the sake of a read, prepares claim ``accounts`` but do not run. The empty set ends that."""
        self.paused = accounts
        if not accounts:
            postponed, self._postponed = self._postponed, {}
            for request in postponed.values():
                for account in self._queues.keys() & request.accounts:
                    self._queues[account].since_us = self._ctx.now_us
                request.run(request)
