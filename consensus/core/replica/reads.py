"""Decides which replica may answer a read, when, and from which state.

* linearizable: The leader answers after a majority has acknowledged a heartbeat sent after the read arrived
  (``paxos.readindex``). A follower answers once it has applied the slot that the leader gives it
  (``paxos.indexquery``).
* lease: The leader answers immediately while its lease holds. Otherwise the read is linearizable.
* bounded: Any replica answers, if its state is provably recent enough (``paxos.freshness``).
* ryw (read your writes): Any replica answers, if it has the account versions that the client has seen.
* eventual: Any replica answers immediately.

A leader that cannot meet a weaker level treats the read as linearizable. If the version that a ryw read
requires is still missing then, it is lost: the bank was restored from an older backup.

Every level returns committed balances only. An account is *in doubt* while it is locked by a transaction that
another cluster coordinates. A linearizable read of such an account waits for the decision, since the
coordinator may already have told its client the outcome. At the leader, lease and bounded reads wait as well.
A follower refuses a bounded read, and the client then asks the leader.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from consensus.core.bank.state import BankState
from consensus.core.paxos.context import Context
from consensus.core.paxos.freshness import Freshness
from consensus.core.paxos.indexquery import FAR_US, IndexQueries
from consensus.core.paxos.leader import Leader
from consensus.core.paxos.readindex import ReadIndex
from consensus.core.step_io import ReplyTo
from consensus.protocol.messages.client import (
    Level,
    Read,
    ReadItem,
    ReadRefused,
    ReadReplies,
    ReadResult,
    Refusal,
    Status,
)
from consensus.protocol.messages.paxos import IndexQuery, IndexReply
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.types import AccountId, NodeId, Slot

READS_WAITING_MAX = 20_000
WAIT_MS_MAX: Final = 60_000
"""Upper bound of a read's ``wait_ms``."""
_LINEARIZABLE: Final = int(Level.LINEARIZABLE)
"""For the fast paths, because looking up an enum member costs as much as a call."""


class WaitingReads(NamedTuple):
    """Reads of one frame that wait for a heartbeat round; each with the time until which it may wait."""

    connection: int
    items: list[tuple[ReadItem, int]]


class WaitingQuery(NamedTuple):
    """A follower's index query. It waits for a heartbeat round in the same queue."""

    sender: NodeId
    nonce: int
    watermark: Slot


class HeldRead(NamedTuple):
    """A read that waits for a transaction's decision, or for a version (ryw)."""

    until_us: int
    item: ReadItem
    reason: int
    """The refusal to send when ``until_us`` passes."""


class Reads:
    """Reads of one node. ``leadership`` returns its :class:`Leader`, None while it does not lead."""

    def __init__(self, ctx: Context, leadership: Callable[[], Leader | None], shards: ShardMap) -> None:
        self.ctx = ctx
        self._shards = shards
        self.index = ReadIndex()
        self.queries = IndexQueries(ctx)
        self.freshness = Freshness(ctx)
        self._leadership = leadership
        self._awaiting_round = 0
        """Number of reads and index queries in ``index``, where they wait for a heartbeat round."""
        self._queries_waiting: dict[NodeId, int] = {}
        """Nonce of the waiting query of each follower, to drop duplicates."""
        self._held: dict[tuple[int, int], HeldRead] = {}
        """By connection and request number, so that a repeated read waits once."""
        self._held_until_us = FAR_US
        """Lower bound of the time at which the first held read expires."""

    # --- requests --------------------------------------------------------------------

    def on_read(
        self, state: BankState, connection: int, message: Read, leads: bool, leader: NodeId, watermark: Slot
    ) -> None:
        """Answer, queue, or refuse each read of a frame. The log is chosen up to slot ``watermark``."""
        results: list[ReadResult] = []
        lease_results: list[ReadResult] = []
        waiting: list[tuple[ReadItem, int]] = []
        refused: dict[int, list[int]] = {}
        refused_accounts: list[AccountId] = []
        owned = state.accounts
        leader_room = READS_WAITING_MAX - self._waiting_count if leads else 0
        for item in message.items:
            accounts = item.accounts
            is_simple = item.level == _LINEARIZABLE and len(accounts) == 1 and accounts[0] in owned
            if is_simple and len(waiting) < leader_room:  # fast path for the usual read at the leader
                waiting.append((item, self._deadline_us(item)))
                continue
            reason = self._refusal(state, item)
            if reason:
                refused.setdefault(reason, []).append(item.request)
                refused_accounts += item.accounts
            elif self._satisfies_level(state, item, leads):
                results.append(evaluate(state, item))
            elif leads and self._covered_by_lease(state, item):
                lease_results.append(evaluate(state, item))
            elif not leads and (not leader or item.level == Level.BOUNDED):
                refused.setdefault(Refusal.NOT_LEADER, []).append(item.request)
            elif self._waiting_count + len(waiting) >= READS_WAITING_MAX:
                refused.setdefault(Refusal.OVERLOADED, []).append(item.request)
            elif leads:
                waiting.append((item, self._deadline_us(item)))
            elif item.level == Level.RYW:
                until_us = min(self._deadline_us(item), self.ctx.now_us + self.ctx.heartbeat_us)
                self._hold(connection, HeldRead(until_us, item, Refusal.NOT_LEADER))
            else:
                until_us = self._deadline_us(item)
                self.queries.add((connection, item, until_us), until_us)
        if waiting:
            self._awaiting_round += len(waiting)
            self.index.add(watermark, WaitingReads(connection, waiting))
        self.queries.send_query(leader)
        self._reply(connection, results, state)
        if lease_results:
            own_leadership = self._leadership()
            assert own_leadership is not None
            replies = ReadReplies(lease_results, state.epoch)
            self.ctx.out.replies.append(ReplyTo(connection, replies, own_leadership.lease_until_us))
        for reason, requests in refused.items():
            self._refuse(connection, requests, reason, leader, refused_accounts)

    def on_query(self, sender: NodeId, message: IndexQuery, watermark: Slot) -> None:
        """Queue a follower's index query for the next heartbeat round."""
        if self._queries_waiting.get(sender) == message.nonce or self._waiting_count >= READS_WAITING_MAX:
            return  # the follower repeats it
        self._queries_waiting[sender] = message.nonce
        self._awaiting_round += 1
        self.index.add(watermark, WaitingQuery(sender, message.nonce, watermark))

    def on_index(self, message: IndexReply, state: BankState, leader: NodeId) -> None:
        """Answer the reads that the leader's index covers, and send the next query."""
        if self.queries.on_reply(message):
            self.queries.send_query(leader)
            self.answer(state, confirmed=0)

    # --- conditions of the levels ------------------------------------------------------

    def _refusal(self, state: BankState, item: ReadItem) -> int:
        """Why the read must be refused, or 0. A negative result is a negated Status, which is final."""
        for account in item.accounts:
            if account not in state.accounts:
                exists = 1 <= account <= state.accounts_total
                return Refusal.WRONG_OWNER if exists else -Status.UNKNOWN_ACCOUNT
        return 0

    def _satisfies_level(self, state: BankState, item: ReadItem, leads: bool) -> bool:
        """Whether the current state satisfies an eventual, ryw or bounded read."""
        level = item.level
        if level == Level.RYW:
            return _has_versions(state, item)
        if level != Level.BOUNDED:
            return level == Level.EVENTUAL
        leader = self._leadership() if leads else None
        age_bound = self.freshness if leader is None else leader
        return age_bound.within(item.bound * 1000, state.slot) and not self._in_doubt(state, item)

    def _covered_by_lease(self, state: BankState, item: ReadItem) -> bool:
        """Whether this is a lease read that the leader's lease covers."""
        leader = self._leadership()
        if item.level != Level.LEASE or leader is None or self.ctx.now_us >= leader.lease_until_us:
            return False
        return not self._in_doubt(state, item)

    def _in_doubt(self, state: BankState, item: ReadItem) -> bool:
        """Whether one of the accounts is locked by a transaction that another cluster coordinates."""
        cross = state.cross
        if not cross.locks:
            return False
        holders = [cross.locks[account] for account in item.accounts if account in cross.locks]
        return any(not cross.prepared[tx].coordinates for tx in holders)

    # --- waiting -----------------------------------------------------------------------

    @property
    def _waiting_count(self) -> int:
        return self._awaiting_round + len(self._held) + self.queries.count

    @property
    def pending(self) -> bool:
        """Whether any read waits for a round, an index, a decision or a version."""
        return bool(self._awaiting_round or self._held or self.queries.count)

    def _deadline_us(self, item: ReadItem) -> int:
        if 0 < item.wait_ms <= WAIT_MS_MAX:
            return self.ctx.now_us + item.wait_ms * 1000
        wait_ms = item.wait_ms if item.wait_ms > 0 else self.ctx.topology.timings.twopc_ms
        return self.ctx.now_us + int(min(wait_ms, WAIT_MS_MAX) * 1000)

    def _hold(self, connection: int, held: HeldRead) -> None:
        self._held.setdefault((connection, held.item.request), held)
        self._held_until_us = min(self._held_until_us, held.until_us)

    def answer(self, state: BankState, confirmed: int) -> None:
        """Answer the reads that are ready.

        ``confirmed`` is the last heartbeat round acknowledged by a majority.
        """
        answers: dict[int, list[ReadResult]] = {}
        for entry in self.index.ready(confirmed, state.slot):
            if isinstance(entry, WaitingQuery):
                self._awaiting_round -= 1
                if self._queries_waiting.get(entry.sender) == entry.nonce:
                    del self._queries_waiting[entry.sender]
                self.ctx.send((entry.sender,), IndexReply(entry.nonce, entry.watermark))
                continue
            self._awaiting_round -= len(entry.items)
            for item, until_us in entry.items:
                self._answer_or_hold(state, entry.connection, item, until_us, answers)
        for connection, item, until_us in self.queries.ready(state.slot):
            self._answer_or_hold(state, connection, item, until_us, answers)
        if self._held:
            self._release_held(state, answers)
        for connection, results in answers.items():
            self._reply(connection, results, state)

    def _answer_or_hold(
        self,
        state: BankState,
        connection: int,
        item: ReadItem,
        until_us: int,
        answers: dict[int, list[ReadResult]],
    ) -> None:
        if item.level == _LINEARIZABLE and len(item.accounts) == 1:
            account = state.accounts.get(item.accounts[0])
            if account is not None and account.id not in state.cross.locks:  # fast path for the usual read
                result = ReadResult(item.request, state.slot, (account.version, account.balance))
                answers.setdefault(connection, []).append(result)
                return
        reason = self._refusal(state, item)
        if reason:
            self._refuse(connection, [item.request], reason, self.ctx.me, item.accounts)
        elif self._in_doubt(state, item):
            self._hold(connection, HeldRead(until_us, item, Refusal.IN_DOUBT))
        else:
            self._answer_read(state, connection, item, answers)

    def _answer_read(
        self, state: BankState, connection: int, item: ReadItem, answers: dict[int, list[ReadResult]]
    ) -> None:
        """Answer a read whose wait is over. A version that is missing even now is lost."""
        if _has_versions(state, item):
            answers.setdefault(connection, []).append(evaluate(state, item))
        else:
            self._refuse(connection, [item.request], Refusal.VERSION_UNKNOWN, self.ctx.me)

    def _release_held(self, state: BankState, answers: dict[int, list[ReadResult]]) -> None:
        """Answer held reads whose accounts are decided or whose versions are applied."""
        done: list[tuple[int, int]] = []
        for key, held in self._held.items():
            connection, _ = key
            if reason := self._refusal(state, held.item):
                self._refuse(connection, [held.item.request], reason, self.ctx.me, held.item.accounts)
            elif self._is_answerable(state, held):
                self._answer_read(state, connection, held.item, answers)
            else:
                continue
            done.append(key)
        for key in done:
            del self._held[key]

    def _is_answerable(self, state: BankState, held: HeldRead) -> bool:
        if held.reason == Refusal.IN_DOUBT:
            return not self._in_doubt(state, held.item)
        return self._satisfies_level(state, held.item, leads=False)

    def on_timer(self, state: BankState, leader: NodeId) -> None:
        """Repeat an unanswered index query, and refuse reads that have waited too long."""
        own_leadership = self._leadership()
        self.answer(state, own_leadership.confirmed if own_leadership is not None else 0)
        for connection, item, _ in self.queries.expired():
            self._refuse(connection, [item.request], Refusal.UNAVAILABLE, leader)
        self.queries.send_query(leader)
        if self.ctx.now_us < self._held_until_us:
            return
        expired = [(key, held) for key, held in self._held.items() if held.until_us <= self.ctx.now_us]
        for key, held in expired:
            connection, _ = key
            del self._held[key]
            self._refuse(connection, [held.item.request], held.reason, leader)
        self._held_until_us = min((held.until_us for held in self._held.values()), default=FAR_US)

    def wake_us(self) -> int:
        """When the next timeout is due. The leader schedules heartbeat rounds."""
        return min(self._held_until_us if self._held else FAR_US, self.queries.wake_us())

    def clear(self, leader: NodeId) -> None:
        """Refuse all waiting reads. Called when this node starts or stops leading."""
        to_refuse: list[tuple[int, int]] = [*self._held]
        self._held.clear()
        for entry in self.index.drain():
            if isinstance(entry, WaitingReads):
                to_refuse.extend((entry.connection, item.request) for item, _ in entry.items)
        to_refuse.extend((connection, item.request) for connection, item, _ in self.queries.drain())
        by_connection: dict[int, list[int]] = {}
        for connection, request in to_refuse:
            by_connection.setdefault(connection, []).append(request)
        for connection, requests in by_connection.items():
            self._refuse(connection, requests, Refusal.NOT_LEADER, leader)
        self._awaiting_round = 0
        self._queries_waiting.clear()

    # --- replies -----------------------------------------------------------------------

    def _reply(self, connection: int, results: list[ReadResult], state: BankState) -> None:
        if results:
            self.ctx.out.replies.append(ReplyTo(connection, ReadReplies(results, state.epoch)))

    def _refuse(
        self,
        connection: int,
        requests: list[int],
        reason: int,
        leader: NodeId,
        accounts: Iterable[AccountId] = (),
    ) -> None:
        """Refuse reads. A ``wrong_owner`` refusal names the new owners of ``accounts``."""
        owners = self._shards.hints(accounts) if reason == Refusal.WRONG_OWNER else ()
        self.ctx.out.replies.append(ReplyTo(connection, ReadRefused(requests, reason, leader, owners)))


def _has_versions(state: BankState, item: ReadItem) -> bool:
    """Whether no account is older than the version that a ryw read requires."""
    pairs = zip(item.accounts, item.versions, strict=False) if item.level == Level.RYW else ()
    return all(state.accounts[account].version >= version for account, version in pairs)


def evaluate(state: BankState, item: ReadItem) -> ReadResult:
    """Versions and committed balances of the read's accounts in the current state."""
    accounts = state.accounts
    values: list[int] = []
    for account_id in item.accounts:
        account = accounts[account_id]
        values += (account.version, state.committed_balance(account))
    return ReadResult(item.request, state.slot, tuple(values))
