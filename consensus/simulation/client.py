"""A simulated client, which submits transactions, resends them under the same TxId, and reads balances.

It follows the rules of the client library (:mod:`consensus.protocol.session_rules`), but has no event loop.
The simulator (:class:`~consensus.simulation.world.World`) calls ``tick`` periodically and ``receive`` for
each reply. A :class:`Checker` compares every reply with its model of the cluster that sent the reply.

A transaction is sent to the cluster that, as far as the client knows, owns the paying account. It is *open*
until its outcome arrives. If it is still open at its deadline, the client resolves it.

The client *resends* a transaction with the same number when it has no outcome yet. It may *retry* a
transaction with a new number when a lock conflict has aborted it.
"""

from collections.abc import Collection, Mapping
from functools import partial
from typing import Final

import msgspec

from consensus.protocol import session_rules
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.bulk import (
    NOT_RUN,
    BulkRequest,
    SubmitBulk,
    SubmitPackedBulk,
    changed_accounts,
)
from consensus.protocol.messages.client import (
    Leads,
    Level,
    Open,
    Opened,
    Outcome,
    Read,
    ReadItem,
    ReadRefused,
    ReadReplies,
    Refusal,
    Refused,
    Replies,
    ResolveRequest,
    Status,
    Submit,
)
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Cluster
from consensus.protocol.types import ZERO_PREFIX, AccountId, ClusterId, NodeId, payer_of
from consensus.simulation.client_requests import ClientRequests, Habits
from consensus.simulation.invariants import Checker, Violation
from consensus.simulation.node import FAR_US
from consensus.simulation.seeded_random import SeededRandom

RETRY_QUEUE_MAX: Final = 64
SOON_US: Final = 5_000
"""Delay before resending a transaction whose accounts are migrating."""

LONG_AGO_US: Final = -(1 << 60)

READS_MAX: Final = 8
OTHER_LEVELS: Final = (Level.EVENTUAL, Level.RYW, Level.BOUNDED, Level.BOUNDED, Level.LEASE)
"""Reads that are not linearizable get one of these levels. BOUNDED is listed twice to double its share."""
BOUNDS_MS: Final = (20, 120, 600)
"""The staleness bounds from which a bounded read picks one.

The first is too short for a follower to meet, the second is sometimes met, and the third is met unless there
are faults.
"""
type Frame = tuple[NodeId, list[Message]]


class Place(msgspec.Struct, eq=False):
    """The client's state for one cluster. ``target`` is the presumed leader, which gets the requests."""

    cluster: Cluster
    target: NodeId
    opened: bool = False
    is_presumed_open: bool = False
    """Whether the client, after its restart, assumes that its session is still open in this cluster.

    It then resolves its transactions at once, and opens the session only if the cluster lacks it.
    """
    open_sent_us: int = LONG_AGO_US
    urgent: bool = False
    """Whether the leader has changed, so that all pending requests must be resent to ``target`` now."""

    @property
    def has_session(self) -> bool:
        return self.opened or self.is_presumed_open


class Routes:
    def __init__(self, rng: SeededRandom, cluster: Cluster, others: tuple[Cluster, ...]) -> None:
        self.places = {each.id: Place(each, each.first_leader) for each in (cluster, *others)}
        self.home = self.places[cluster.id]
        self.by_node = {node: place for place in self.places.values() for node in place.cluster.members}
        self.urgent = False
        self._rng = rng
        self._moved_accounts: dict[AccountId, tuple[int, ClusterId]] = {}
        """(epoch, owner) of each account that is known to have moved. A later move has a higher epoch."""
        self.last_initial = max(each.last_account for each in (cluster, *others))
        self.born_in: dict[AccountId, ClusterId] = {}
        self._has_births = False

    def reset(self) -> None:
        self.born_in, self._has_births = {}, False
        self._moved_accounts.clear()
        for place in self.places.values():
            place.target = place.cluster.first_leader

    def place_of(self, account: AccountId) -> Place:
        """The place of the cluster that is believed to own ``account``; ``home`` if no cluster owns it."""
        if account in self._moved_accounts:
            _epoch, owner = self._moved_accounts[account]
            return self.places[owner]
        for place in self.places.values():
            if place.cluster.first_account <= account <= place.cluster.last_account:
                return place
        if account in self.born_in:
            return self.places[self.born_in[account]]
        return self.place_of(self.last_initial) if self._has_births and account > 0 else self.home

    def learn(self, owners: tuple[int, ...]) -> None:
        """Record new owners of accounts. ``owners`` is a flat tuple of (account, cluster, epoch) triples."""
        for account, cluster, epoch in zip(owners[::3], owners[1::3], owners[2::3], strict=True):
            if not epoch:  # a birth, whose ids follow those of the one before
                first, self._has_births = self.last_initial + len(self.born_in) + 1, True
                self.born_in |= dict.fromkeys(range(first, account + 1), cluster)
            known_epoch, _owner = self._moved_accounts.get(account, (0, 0))
            if epoch > known_epoch:
                self._moved_accounts[account] = (epoch, cluster)

    def rotate(self, place: Place) -> None:
        place.target = self._rng.pick(place.cluster.members)

    def follow(self, node: NodeId, place: Place, leader: NodeId) -> bool:
        """Follow the hint in a ``not_leader`` refusal from ``node``. Returns whether the target changed.

        ``leader`` is the hinted leader, or 0 if ``node`` knows of none.
        """
        if node != place.target or not leader or leader == node:
            return False
        return self.set_leader(place, leader)

    def set_leader(self, place: Place, leader: NodeId) -> bool:
        """Send the requests for the cluster ``place`` to ``leader`` from now on.

        Always returns True, which tells the caller to resend its pending requests at once.
        """
        place.target = leader
        place.urgent = self.urgent = True
        return True

    def clear_urgent(self) -> None:
        self.urgent = False
        for place in self.places.values():
            place.urgent = False


class PendingRead(msgspec.Struct):
    """An unanswered read. ``least`` holds the oldest version that it may return for each account."""

    item: ReadItem
    least: tuple[int, ...]
    sent_us: int
    place: Place
    last_acknowledged: AccountId = 0


class ClientReads:
    def __init__(
        self,
        rng: SeededRandom,
        generator: ClientRequests,
        routes: Routes,
        habits: Habits,
        checkers: Mapping[ClusterId, Checker],
        home: ClusterId,
    ) -> None:
        self.pending: dict[int, PendingRead] = {}
        self.done = 0
        self._rng = rng
        self._generator = generator
        self._routes = routes
        self._habits = habits
        self._checkers = checkers
        self._home_checker = checkers[home]
        """Tracks the account versions that clients have received. All checkers share this record."""
        self._last_request_number = 0

    @property
    def oldest_us(self) -> int:
        return min([read.sent_us for read in self.pending.values()])

    def begin(self, now_us: int) -> Frame:
        rng = self._rng
        self._last_request_number += 1
        accounts = tuple(dict.fromkeys(self._generator.account() for _ in range(rng.between(1, 4))))
        last = self._home_checker.whole.last_acknowledged
        if self._habits.openings and rng.chance(0.4):
            accounts = (self._generator.newcomer(self._routes.last_initial, last + 2),)
        place = self._routes.place_of(accounts[0])
        # A read goes to one cluster, so drop the accounts that other clusters own.
        accounts = tuple([account for account in accounts if self._routes.place_of(account) is place])
        level = Level.LINEARIZABLE if rng.chance(0.5) else rng.pick(OTHER_LEVELS)
        bound_ms = rng.pick(BOUNDS_MS) if level == Level.BOUNDED else 0
        min_versions = self._home_checker.least_versions(accounts, level, bound_ms, now_us)
        requested_versions = min_versions if level == Level.RYW else ()
        item = ReadItem(self._last_request_number, accounts, level, bound_ms, requested_versions)
        read = self.pending[self._last_request_number] = PendingRead(item, min_versions, now_us, place, last)
        return self._pick_node(read), [Read([item])]

    def resend_overdue(self, now_us: int, busy: Collection[ClusterId]) -> list[Frame]:
        """Resend the reads that have timed out, or whose cluster has a new leader (``place.urgent``).

        ``busy`` lists the clusters in which the client has open transactions.
        """
        cutoff_us = now_us - self._habits.retry_us
        timed_out_reads = [read for read in self.pending.values() if read.sent_us <= cutoff_us]
        if not timed_out_reads and not self._routes.urgent:
            return []
        for place in self._routes.places.values():
            # After a timeout, rotate to another node, with two exceptions. A leader that was just discovered
            # is kept. In a busy cluster, the client already rotates when a transaction times out.
            may_rotate = not place.urgent and place.cluster.id not in busy
            if may_rotate and any(read.place is place for read in timed_out_reads):
                self._routes.rotate(place)
        frames: list[Frame] = []
        due_reads = [read for read in self.pending.values() if read.place.urgent or read in timed_out_reads]
        for read in due_reads:
            read.sent_us = now_us
            frames.append((self._pick_node(read), [Read([read.item])]))
        return frames

    def _pick_node(self, read: PendingRead) -> NodeId:
        needs_leader = read.item.level in (Level.LINEARIZABLE, Level.LEASE)
        if needs_leader and not self._rng.chance(self._habits.stray_reads):
            return read.place.target
        return self._rng.pick(read.place.cluster.members)

    def replied(self, now_us: int, place: Place, message: ReadReplies) -> None:
        for result in message.results:
            read = self.pending.pop(result.request, None)
            if read is not None:
                self.done += 1
                self._checkers[place.cluster.id].check_read(read.item, result, read.least)
                self._home_checker.record_seen_versions(read.item.accounts, result.values, now_us)

    def refused(self, node: NodeId, place: Place, message: ReadRefused) -> bool:
        """Handle reads that ``node`` refused. Returns whether the client must resend immediately."""
        if message.reason == Refusal.NOT_LEADER:
            return self._routes.follow(node, place, message.leader)
        if message.reason == Refusal.VERSION_UNKNOWN:
            raise Violation(
                "versions that clients have seen are there", f"n{node} refuses {message.requests}"
            )
        if message.reason in (Refusal.WRONG_OWNER, -Status.UNKNOWN_ACCOUNT):
            self._routes.learn(message.owners)
            for read in filter(None, [self.pending.pop(request, None) for request in message.requests]):
                if message.reason != Refusal.WRONG_OWNER:
                    _check_unknown(read.item.accounts, read.last_acknowledged)
        return False


def _check_unknown(accounts: tuple[AccountId, ...], last_acknowledged: AccountId) -> None:
    if min(accounts) >= 1 and max(accounts) <= last_acknowledged:
        raise Violation("an opened account is known", f"one of {accounts} is called unknown")


class Transaction(msgspec.Struct):
    """A transaction that the simulated client has sent, and whose outcome it still awaits.

    Attributes:
        item: the transaction. For a ``bulk``, it has no legs.
        place: the cluster to which it is sent. For a ``bulk``, that never changes.
        resolving: whether the client now asks for the final outcome, instead of submitting it again.
        again_us: if nonzero, the time of a resend before the usual timeout.
        has_strayed: whether it may have run in another cluster than ``place``.
    """

    item: Item
    started_us: int
    sent_us: int
    place: Place
    resolving: bool = False
    again_us: int = 0
    bulk: BulkRequest | None = None
    unanswered: int = 0
    has_strayed: bool = False
    last_acknowledged: AccountId = 0
    """The highest account id that any client knew to exist when this transaction began.

    The bank must not call an account up to this id unknown.
    """


class SimClient:
    """One client. It pays from the accounts that ``cluster``, its *home* cluster, owns at the start.

    ``habits`` holds the client's timeouts and probabilities. ``others`` are the bank's other clusters.

    Once ``draining`` is set, the client starts nothing new and only finishes its open transactions.
    """

    def __init__(
        self,
        seed: int,
        number: int,
        cluster: Cluster,
        habits: Habits,
        checkers: Mapping[ClusterId, Checker],
        others: tuple[Cluster, ...] = (),
    ) -> None:
        self.number = number
        self.habits = habits
        self.checker = checkers[cluster.id]
        self.draining = False
        self.counts_refusals = False
        """Whether the client counts refusals, to tell when all copies of a request have been refused.

        A refusal does not say which copy it answers, so counting works only if the network duplicates
        nothing.
        """
        self.committed = 0
        self.commit_times_us: list[int] = []
        self.aborted = 0
        self.resolved = 0
        self.restarts = 0
        self.cross_cluster_commits = 0
        self.conflicts = 0
        self.slowest_us = 0
        """Longest time that a cross-cluster transaction took from its first attempt to its commit."""
        self.bulk_commits = 0
        self._left_out: list[tuple[AccountId, AccountId, int]] = []
        self._checkers = checkers
        self._retry_queue: list[tuple[int, Item]] = []
        """Transactions that lost a lock conflict, as (time of the retry, transaction) pairs."""
        self._rng = SeededRandom(seed, "client", number)
        self._generator = ClientRequests(self._rng, cluster, others, habits)
        self._routes = Routes(self._rng, cluster, others)
        self._home = self._routes.home
        self._reads = ClientReads(self._rng, self._generator, self._routes, habits, checkers, cluster.id)
        self._next_resend_us = FAR_US
        """No request needs to be resent before this time."""
        self._begin_session()

    def _begin_session(self) -> None:
        self.session = self._rng.raw(16)
        self._sends_zeros = bool(self.habits.zeros) and self._rng.chance(self.habits.zeros)
        if self._sends_zeros:
            self.session = ZERO_PREFIX + self.session[len(ZERO_PREFIX) :]
        for place in self._routes.places.values():
            place.opened = place.is_presumed_open = False
        self._is_ending_session = False
        """Whether the client only waits for its open transactions, and then begins a new session."""
        self._is_inherited_session = False
        """Whether the client has restarted since it opened the session.

        If so, it resolves the open transactions instead of submitting them again.
        """
        self._next_number = 0
        self._open_by_number: dict[int, Transaction] = {}

    @property
    def idle(self) -> bool:
        return not self._open_by_number and not self._reads.pending

    @property
    def reads_done(self) -> int:
        return self._reads.done

    @property
    def unfinished_items(self) -> list[Item]:
        """The transactions that the client still wants to run: the open ones, and those awaiting a retry."""
        return [tx.item for tx in self._open_by_number.values()] + [item for _, item in self._retry_queue]

    @property
    def open_numbers(self) -> list[int]:
        return sorted(self._open_by_number)

    def tick(self, now_us: int) -> tuple[list[Frame], int]:
        """Start new requests and resend overdue ones. Returns frames, and the time until the next tick."""
        frames: list[Frame] = []
        habits, rng = self.habits, self._rng
        new_txs: list[Transaction] = []
        if not self._home.opened and not self._is_inherited_session:
            self._open_session_in(self._home, now_us, frames)
        else:
            if habits.restarts and self._open_by_number and not self.draining and rng.chance(habits.restarts):
                self._restart(now_us)
            if not self._is_ending_session and habits.new_session > 0 and rng.chance(habits.new_session):
                self._is_ending_session = True
            if self._is_ending_session and not self._open_by_number and not self.draining:
                self._begin_session()
            else:
                new_txs = self._begin(now_us)
        if self._routes.urgent or now_us >= self._next_resend_us:
            self._resend_due(now_us, new_txs, frames)
        elif new_txs:
            self._submit(self._home, [], new_txs, now_us, frames)
        has_room_for_read = len(self._reads.pending) < READS_MAX
        if not self.draining and habits.reads and has_room_for_read and rng.chance(habits.reads):
            frames.append(self._reads.begin(now_us))
            self._next_resend_us = min(self._next_resend_us, now_us + habits.retry_us)
        return frames, rng.between(habits.tick_min_us, habits.tick_max_us)

    def _restart(self, now_us: int) -> None:
        self.restarts += 1
        self._is_inherited_session = self._is_ending_session = True
        self._routes.reset()
        for place in self._routes.places.values():
            place.opened, place.is_presumed_open = False, True
        self._retry_queue.clear()
        self._reads.pending.clear()
        for tx in self._open_by_number.values():
            tx.resolving = True
            if tx.bulk is None:
                tx.has_strayed = True
                tx.place = self._routes.place_of(payer_of(tx.item.legs))
            tx.again_us = self._next_resend_us = now_us

    def _open_session_in(self, place: Place, now_us: int, frames: list[Frame]) -> None:
        if now_us - place.open_sent_us >= self.habits.retry_us or place.urgent:
            if not place.urgent:
                self._routes.rotate(place)
            place.open_sent_us = now_us
            in_doubt = self._is_inherited_session or session_rules.is_in_doubt(self._open_by_number.values())
            frames.append((place.target, [Open(self.session, in_doubt)]))

    def _begin(self, now_us: int) -> list[Transaction]:
        """Start a random number of transactions, and return those for the home cluster.

        Transactions for other clusters are marked as due, so that :meth:`_resend_due` sends them.
        """
        if self.draining or self._is_ending_session:
            return []
        capacity = self.habits.window - len(self._open_by_number) - len(self._retry_queue)
        if capacity <= 0:
            # The limit on unfinished transactions is reached, but a retry that is due may still start.
            if not self._is_retry_due(now_us):
                return []
            capacity = 1
        new_txs: list[Transaction] = []
        for _ in range(self._rng.below(capacity + 1)):
            is_bulk = self.habits.bulks and self._rng.chance(self.habits.bulks)
            tx = self._new_bulk(now_us) if is_bulk else self._new_transaction(now_us)
            tx.last_acknowledged = self.checker.whole.last_acknowledged
            self._open_by_number[tx.item.number] = tx
            if tx.place is self._home:
                new_txs.append(tx)
            else:
                tx.again_us = self._next_resend_us = now_us
        return new_txs

    def _new_transaction(self, now_us: int) -> Transaction:
        number = self._next_number
        self._next_number += 1
        if self._is_retry_due(now_us):
            _, item = self._retry_queue.pop(0)
            item = msgspec.structs.replace(item, number=number)
        else:
            generator = self._generator
            generate = (
                generator.generate_zero_transfer if self._sends_zeros else generator.generate_transaction
            )
            if self.habits.openings and not self._sends_zeros:
                last_initial, last = self._routes.last_initial, self.checker.whole.last_acknowledged
                generate = partial(generator.generate_for_newcomers, last_initial=last_initial, last=last)
            item = generate(number, now_us)
        return Transaction(item, now_us, now_us, self._routes.place_of(payer_of(item.legs)))

    def _new_bulk(self, now_us: int) -> Transaction:
        """Generate a bulk, for the cluster that is believed to own its first sender.

        Its other transfers may therefore name accounts that have moved away.
        """
        is_packed = bool(self.habits.packed) and self._rng.chance(self.habits.packed)
        transfers, self._left_out = self._left_out or self._generator.generate_transfers(is_packed), []
        if (born := self._routes.born_in) and self._rng.chance(0.5):
            newcomer = self._generator.newcomer(self._routes.last_initial, max(born))
            transfers = [*transfers[:69], (self._generator.account(), newcomer, 1)]
        senders, receivers, amounts = zip(*transfers, strict=True)
        number, to = self._next_number, self._routes.place_of(receivers[0]).cluster.id
        self._next_number += 1
        bulk: BulkRequest
        if is_packed:
            bulk = SubmitPackedBulk(self.session, 0, number, now_us + 1).with_transfers(
                senders, receivers, amounts, lambda account: self._routes.place_of(account).cluster.id
            )
        else:
            bulk = SubmitBulk(self.session, 0, number, to, now_us + 1).with_transfers(
                senders, receivers, amounts
            )
        return Transaction(Item(number, ()), now_us, now_us, self._routes.place_of(senders[0]), bulk=bulk)

    def _resend_due(self, now_us: int, new_txs: list[Transaction], frames: list[Frame]) -> None:
        retry_us = self.habits.retry_us
        next_due_us = FAR_US
        new_numbers = {tx.item.number for tx in new_txs}
        older_txs = [tx for number, tx in self._open_by_number.items() if number not in new_numbers]
        for place in self._routes.places.values():
            place_txs = [tx for tx in older_txs if tx.place is place]
            if not place_txs and (place is not self._home or not new_txs):
                continue
            if place_txs and not place.has_session:
                self._open_session_in(place, now_us, frames)
                next_due_us = min(next_due_us, place.open_sent_us + retry_us)
            elif place.has_session:
                overdue = self._select_overdue(place, place_txs, now_us)
                self._submit(place, overdue, new_txs if place is self._home else [], now_us, frames)
                for tx in place_txs:
                    next_due_us = min(next_due_us, tx.sent_us + retry_us, tx.again_us or FAR_US)
        if self._reads.pending:
            busy_clusters = {tx.place.cluster.id for tx in self._open_by_number.values()}
            frames += self._reads.resend_overdue(now_us, busy_clusters)
            next_due_us = min(next_due_us, self._reads.oldest_us + retry_us)
        if self._routes.urgent:
            self._routes.clear_urgent()
        self._next_resend_us = min(next_due_us, now_us + retry_us) if new_txs else next_due_us

    def _select_overdue(self, place: Place, place_txs: list[Transaction], now_us: int) -> list[Transaction]:
        cutoff_us = now_us - self.habits.retry_us
        timed_out = [tx for tx in place_txs if tx.sent_us <= cutoff_us]
        if place.urgent:
            return place_txs
        if timed_out:
            self._routes.rotate(place)
        scheduled = [
            tx for tx in place_txs if tx.again_us and tx.again_us <= now_us and tx.sent_us > cutoff_us
        ]
        return timed_out + scheduled

    def _submit(
        self,
        place: Place,
        overdue: list[Transaction],
        new_txs: list[Transaction],
        now_us: int,
        frames: list[Frame],
    ) -> None:
        if not (overdue or new_txs):
            return
        for tx in overdue:
            tx.sent_us = now_us
            tx.again_us = 0
            tx.resolving = tx.resolving or now_us - tx.started_us > self.habits.deadline_us
        to_resolve = [tx for tx in overdue if tx.resolving]
        to_submit = [tx for tx in overdue if not tx.resolving] + new_txs
        for tx in (*overdue, *new_txs):
            tx.unanswered += 1
        self._next_resend_us = min(self._next_resend_us, now_us + self.habits.retry_us)
        messages: list[Message] = []
        if items := [tx.item for tx in to_submit if tx.bulk is None]:
            messages.append(Submit(self.session, self._settled_below, items))
        bulks = [tx.bulk for tx in to_submit if tx.bulk is not None]
        messages += [msgspec.structs.replace(bulk, settled_below=self._settled_below) for bulk in bulks]
        if to_resolve:
            payers = tuple([payer_of(tx.item.legs) for tx in to_resolve])
            numbers = [tx.item.number for tx in to_resolve]
            only_here = tuple([tx.item.number for tx in to_resolve if not tx.has_strayed])
            messages.append(ResolveRequest(self.session, numbers, payers, only_here=only_here))
        frames.append((place.target, messages))

    def _is_retry_due(self, now_us: int) -> bool:
        return bool(self._retry_queue) and self._retry_queue[0][0] <= now_us

    @property
    def _settled_below(self) -> int:
        return min(self._open_by_number, default=self._next_number)

    # --- replies ----------------------------------------------------------------------------

    def receive(self, now_us: int, node: NodeId, message: Message) -> bool:
        """Process a reply. Returns whether the client must tick immediately."""
        place = self._routes.by_node[node]
        if isinstance(message, Replies):
            if message.session == self.session:
                self._routes.learn(message.owners)
                for number, outcome in zip(message.numbers, message.outcomes, strict=True):
                    self._checkers[place.cluster.id].check_outcome(self.session, number, outcome)
                    self._outcome(now_us, number, outcome)
        elif isinstance(message, ReadReplies):
            self._reads.replied(now_us, place, message)
        elif isinstance(message, Opened):
            if message.session == self.session and not place.has_session:
                place.opened = True
                self._next_resend_us = now_us
                return True
        elif isinstance(message, Refused):
            return message.session == self.session and self._on_refused(now_us, node, place, message)
        elif isinstance(message, ReadRefused):
            return self._reads.refused(node, place, message)
        elif isinstance(message, Leads) and message.leader and message.leader != place.target:
            return self._routes.set_leader(place, message.leader)
        return False

    def _outcome(self, now_us: int, number: int, outcome: Outcome) -> None:
        tx = self._open_by_number.pop(number, None)
        if tx is None:
            return
        whole = self.checker.whole
        whole.last_acknowledged = max([whole.last_acknowledged, *outcome.opened])
        if outcome.status == Status.UNKNOWN_ACCOUNT and tx.bulk is None:
            _check_unknown(tx.item.legs[::2], tx.last_acknowledged)
        if tx.bulk is not None:
            self._bulk_outcome(now_us, tx.bulk, outcome)
        elif outcome.status:  # 0 means committed
            if self.habits.alone and outcome.status in (Status.LOCK_CONFLICT, Status.LOCK_TIMEOUT):
                detail = f"transaction {number} {tx.item.legs}: {Status(outcome.status).name.lower()}"
                raise Violation("a lone client meets no lock", detail)
            self.aborted += 1
            self._retry_later(now_us, tx.item, outcome.status)
        else:
            self.committed += 1
            self.commit_times_us.append(now_us)
            self.checker.record_seen_versions(tx.item.legs[::2], outcome.states, now_us)
            # ``began_us`` is not a duration, but the time of the first attempt. It is 0 unless the
            # transaction is cross-cluster.
            if tx.item.began_us:
                self.cross_cluster_commits += 1
                self.slowest_us = max(self.slowest_us, now_us - tx.item.began_us)
        if tx.resolving:
            self.resolved += 1

    def _bulk_outcome(self, now_us: int, bulk: BulkRequest, outcome: Outcome) -> None:
        accounts = changed_accounts(bulk.senders, bulk.receivers, outcome.statuses)
        self.checker.record_seen_versions(tuple(accounts), outcome.states, now_us)
        self.committed += bool(accounts)
        self.commit_times_us += [now_us] * bool(accounts)
        self.bulk_commits += outcome.statuses.count(Status.COMMITTED)
        statuses = outcome.statuses.ljust(len(bulk.senders), bytes([NOT_RUN]))
        transfers = zip(bulk.senders, bulk.receivers, bulk.amounts, strict=True)
        self._left_out = [row for row, status in zip(transfers, statuses, strict=True) if status == NOT_RUN]

    def _retry_later(self, now_us: int, item: Item, status: int) -> None:
        # Only cross-cluster transactions, which have an ``began_us``, are retried.
        if status not in (Status.LOCK_CONFLICT, Status.LOCK_TIMEOUT) or not item.began_us:
            return
        self.conflicts += 1
        if len(self._retry_queue) < RETRY_QUEUE_MAX and self._rng.chance(self.habits.insists):
            wait_us = self._rng.between(self.habits.back_off_us, 2 * self.habits.back_off_us)
            self._retry_queue.append((now_us + wait_us, item))

    def _on_refused(self, now_us: int, node: NodeId, place: Place, message: Refused) -> bool:
        reason = message.reason
        refused = [tx for number in message.numbers if (tx := self._open_by_number.get(number)) is not None]
        if self.counts_refusals:
            for tx in refused:
                tx.unanswered -= 1
        if reason == Refusal.NOT_LEADER:
            return self._routes.follow(node, place, message.leader)
        if reason in (Refusal.WRONG_OWNER, Refusal.MIGRATING):
            self._on_moved(now_us, place, message, refused)
            return False
        if reason != Refusal.SESSION_EXPIRED:
            return False
        if not message.numbers:
            self._on_open_refused(place)
            return False
        return bool(refused) and self._on_session_lost(now_us, place, reason, refused)

    def _on_open_refused(self, place: Place) -> None:
        """Handle a refusal to open the session: give up the transactions of ``place``, and end the session.

        The cluster may have evicted their outcomes, so these stay unknown.
        """
        if not place.has_session:
            self._is_ending_session = True
            self._give_up([tx for tx in self._open_by_number.values() if tx.place is place])

    def _on_session_lost(self, now_us: int, place: Place, reason: int, refused: list[Transaction]) -> bool:
        if not self._is_inherited_session:
            cannot_tell = self._may_be_forgetful() and all(tx.resolving and tx.has_strayed for tx in refused)
            # A cluster may forget a session with open transactions only by evicting it.
            if self.session not in self._checkers[place.cluster.id].bank.evicted and not cannot_tell:
                detail = f"{Refusal(reason).name} for {[tx.item.number for tx in refused]}"
                raise Violation("open numbers are remembered", detail)
            self._begin_session()
            return True
        if session_rules.may_open_to_resolve(reason, is_opened=place.opened):
            place.is_presumed_open = False
            self._next_resend_us = now_us
            return True
        self._give_up(refused)
        return False

    def _may_be_forgetful(self) -> bool:
        banks = [checker.bank for checker in self._checkers.values()]
        return any(len(bank.sessions) >= bank.sessions_max // 2 for bank in banks)

    def _give_up(self, transactions: list[Transaction]) -> None:
        for tx in transactions:
            del self._open_by_number[tx.item.number]

    def _on_moved(self, now_us: int, place: Place, message: Refused, refused: list[Transaction]) -> None:
        """Handle a refusal caused by a migration: resend to the cluster that now owns the paying account."""
        self._routes.learn(message.owners)
        for tx in refused:
            if tx.place is not place:
                continue
            tx.again_us = now_us + SOON_US
            self._next_resend_us = min(self._next_resend_us, tx.again_us)
            if message.reason == Refusal.WRONG_OWNER:
                tx.has_strayed = True
                owner = self._routes.place_of(payer_of(tx.item.legs))
                if owner is not place:
                    tx.place = owner
                else:
                    # The account is migrating, or its owner is unknown: try one cluster after the other.
                    places = list(self._routes.places.values())
                    tx.place = places[(places.index(place) + 1) % len(places)]
