"""Index queries: how a follower answers linearizable reads.

The follower asks its leader for the *index*, the slot that it must have applied before it answers. The leader
handles the query like a read (:mod:`consensus.core.paxos.readindex`), but answers with the slot instead of
values. One query is outstanding at a time; reads that arrive after it was sent wait for the next one. Since a
query covers only reads that arrived before it was sent, even a late or duplicated reply is recent enough for
them. Each query has a nonce that is unique across restarts, so a reply to an earlier query is never mistaken
for the current one.
"""

from __future__ import annotations

from collections import deque
from typing import Any, Final, NamedTuple

from consensus.core.paxos.context import Context
from consensus.protocol.messages.paxos import IndexQuery, IndexReply
from consensus.protocol.types import NodeId, Slot

FAR_US: Final = 1 << 62
"""A time that is never reached, which stands for "no deadline"."""


class PendingRead(NamedTuple):
    """A waiting read, and the time at which it expires."""

    until_us: int
    read: Any


class IndexQueries:
    """Reads of one follower that wait for an index, or until it is applied."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self.count = 0
        """Number of waiting reads."""
        self._next_nonce = ctx.first_nonce + 1
        self._nonce = 0
        """Nonce of the outstanding query; 0 if there is none."""
        self._sent_us = 0
        self._not_queried: list[PendingRead] = []
        """Reads that wait for the next query; ``_queried`` has those of the outstanding one."""
        self._queried: list[PendingRead] = []
        self._indexed: deque[tuple[Slot, list[PendingRead]]] = deque()
        """Reads whose index has arrived, grouped by that index."""
        self._first_expiry_us = FAR_US
        """Lower bound of the time at which the first read expires."""

    def add(self, read: Any, until_us: int) -> None:
        """Add a read. Call :meth:`send_query` afterwards."""
        self.count += 1
        self._not_queried.append(PendingRead(until_us, read))
        self._first_expiry_us = min(self._first_expiry_us, until_us)

    def send_query(self, leader: NodeId) -> None:
        """Send a query for waiting reads, or resend the outstanding query if it has timed out."""
        ctx = self._ctx
        if self._nonce:
            if not self._queried:
                self._nonce = 0  # all its reads have expired
            elif ctx.now_us - self._sent_us < ctx.resend_us:
                return
        if not self._nonce:
            if not self._not_queried:
                return
            self._nonce = self._next_nonce
            self._next_nonce += 1
            self._queried, self._not_queried = self._not_queried, []
        self._sent_us = ctx.now_us
        if leader and leader != ctx.me:
            ctx.send((leader,), IndexQuery(self._nonce))

    def on_reply(self, message: IndexReply) -> bool:
        """Returns whether the reply belongs to the outstanding query."""
        if message.nonce != self._nonce or not self._nonce:
            return False
        self._nonce = 0
        self._indexed.append((message.index, self._queried))
        self._queried = []
        return True

    def ready(self, applied: Slot) -> list[Any]:
        """Reads whose index is applied."""
        done: list[Any] = []
        while self._indexed and self._indexed[0][0] <= applied:
            _, reads = self._indexed.popleft()
            done.extend(pending.read for pending in reads)
        self.count -= len(done)
        return done

    def expired(self) -> list[Any]:
        """Remove and return reads that have expired."""
        now = self._ctx.now_us
        if now < self._first_expiry_us:
            return []
        expired_reads: list[Any] = []
        read_lists = (self._not_queried, self._queried, *(reads for _, reads in self._indexed))
        for reads in read_lists:
            expired_reads.extend(pending.read for pending in reads if pending.until_us <= now)
            reads[:] = [pending for pending in reads if pending.until_us > now]
        self._indexed = deque((index, reads) for index, reads in self._indexed if reads)
        self.count -= len(expired_reads)
        remaining = [self._not_queried, self._queried, *(reads for _, reads in self._indexed)]
        self._first_expiry_us = min(
            (pending.until_us for reads in remaining for pending in reads), default=FAR_US
        )
        return expired_reads

    def drain(self) -> list[Any]:
        """Remove and return all reads."""
        read_lists = [*(reads for _, reads in self._indexed), self._queried, self._not_queried]
        drained = [pending.read for reads in read_lists for pending in reads]
        self.count = 0
        self._indexed.clear()
        self._queried, self._not_queried = [], []
        self._nonce = 0
        self._first_expiry_us = FAR_US
        return drained

    def wake_us(self) -> int:
        """When the next expiry or retransmission is due."""
        if not self._nonce:
            return self._first_expiry_us
        return min(self._first_expiry_us, self._sent_us + self._ctx.resend_us)
