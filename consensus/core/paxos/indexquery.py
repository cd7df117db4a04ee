"""Index queries: how a follower answers linearizable reads.

The follower asks its leader for the *index*, the slot that the follower must have applied before it answers a
read. The leader handles the query like one of its own reads (:mod:`consensus.core.paxos.readindex`), but
replies with the slot instead of account values.

Only one query is outstanding at a time. It covers the reads that arrived before it was first sent; later
reads wait for the next query. So even if the reply is late or duplicated, its index is recent enough for the
reads that the query covers.

Each query has a nonce that is unique across restarts. A reply to an earlier query is therefore never mistaken
for the reply to the current query.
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
    """A follower's waiting reads. Each waits first for its index, and then until that slot is applied."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self.count = 0
        """Number of waiting reads."""
        self._next_nonce = ctx.first_nonce + 1
        self._nonce = 0
        """Nonce of the outstanding query; 0 if there is none."""
        self._query_sent_us = 0
        self._awaiting_query: list[PendingRead] = []
        """Reads that wait for the next query."""
        self._awaiting_reply: list[PendingRead] = []
        """Reads that the outstanding query covers."""
        self._awaiting_apply: deque[tuple[Slot, list[PendingRead]]] = deque()
        """Reads whose index has arrived, in groups of (index, reads)."""
        self._first_expiry_us = FAR_US
        """No read expires before this time."""

    def add(self, read: Any, until_us: int) -> None:
        """Add a read that expires at ``until_us``. Call :meth:`send_query` afterwards."""
        self.count += 1
        self._awaiting_query.append(PendingRead(until_us, read))
        self._first_expiry_us = min(self._first_expiry_us, until_us)

    def send_query(self, leader: NodeId) -> None:
        """Send a query for waiting reads, or resend the outstanding query if it has timed out."""
        ctx = self._ctx
        if self._nonce:
            if not self._awaiting_reply:
                self._nonce = 0  # all its reads have expired
            elif ctx.now_us - self._query_sent_us < ctx.resend_us:
                return
        if not self._nonce:
            if not self._awaiting_query:
                return
            self._nonce = self._next_nonce
            self._next_nonce += 1
            self._awaiting_reply, self._awaiting_query = self._awaiting_query, []
        self._query_sent_us = ctx.now_us
        if leader and leader != ctx.me:
            ctx.send((leader,), IndexQuery(self._nonce))

    def on_reply(self, message: IndexReply) -> bool:
        """Store the index for the waiting reads. Returns whether the reply matches the outstanding query."""
        if message.nonce != self._nonce or not self._nonce:
            return False
        self._nonce = 0
        self._awaiting_apply.append((message.index, self._awaiting_reply))
        self._awaiting_reply = []
        return True

    def ready(self, applied: Slot) -> list[Any]:
        """Remove and return the reads whose index is at or below the slot ``applied``."""
        ready_reads: list[Any] = []
        while self._awaiting_apply:
            index, reads = self._awaiting_apply[0]
            if index > applied:
                break
            self._awaiting_apply.popleft()
            ready_reads.extend(pending.read for pending in reads)
        self.count -= len(ready_reads)
        return ready_reads

    def expired(self) -> list[Any]:
        """Remove and return reads that have expired."""
        now_us = self._ctx.now_us
        if now_us < self._first_expiry_us:
            return []
        expired_reads: list[Any] = []
        read_lists = (
            self._awaiting_query,
            self._awaiting_reply,
            *(reads for _, reads in self._awaiting_apply),
        )
        for reads in read_lists:
            expired_reads.extend(pending.read for pending in reads if pending.until_us <= now_us)
            reads[:] = [pending for pending in reads if pending.until_us > now_us]
        self._awaiting_apply = deque((index, reads) for index, reads in self._awaiting_apply if reads)
        self.count -= len(expired_reads)
        remaining_lists = [
            self._awaiting_query,
            self._awaiting_reply,
            *(reads for _, reads in self._awaiting_apply),
        ]
        self._first_expiry_us = min(
            (pending.until_us for reads in remaining_lists for pending in reads), default=FAR_US
        )
        return expired_reads

    def drain(self) -> list[Any]:
        """Remove and return all reads."""
        read_lists = [
            *(reads for _, reads in self._awaiting_apply),
            self._awaiting_reply,
            self._awaiting_query,
        ]
        all_reads = [pending.read for reads in read_lists for pending in reads]
        self.count = 0
        self._awaiting_apply.clear()
        self._awaiting_reply, self._awaiting_query = [], []
        self._nonce = 0
        self._first_expiry_us = FAR_US
        return all_reads

    def wake_us(self) -> int:
        """When the next expiry or retransmission is due."""
        if not self._nonce:
            return self._first_expiry_us
        return min(self._first_expiry_us, self._query_sent_us + self._ctx.resend_us)
