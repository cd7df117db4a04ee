"""When a read may be answered without a log entry. ``replica/reads.py`` picks the way for each level."""

from collections import deque
from typing import Any, Final, NamedTuple

from consensus.core.context import FAR_US, Context
from consensus.protocol.messages.paxos import Heartbeat, IndexQuery, IndexReply
from consensus.protocol.types import BALLOT_NONE, NodeId, Slot

HISTORY_MAX: Final = 512
"""How many of its recent acknowledgements, and of unconfirmed heartbeats, a follower remembers.

It uses them to bound the age of its state (:class:`Freshness`). Older ones would only give weaker bounds.
"""


class ReadIndex:
    """Linearizable reads at the leader (Ongaro, Raft dissertation, 6.4).

    A read's index is the watermark at its arrival. The read joins a heartbeat round that is sent later, and
    is answered once that round is confirmed and the index is applied. No newer leader had chosen anything
    when the read arrived, so the answer reflects every write that was complete by then.
    """

    def __init__(self) -> None:
        self.waiting: list[tuple[Slot, Any]] = []
        """Reads that have not joined a round yet, each as (index, read)."""
        self._rounds: deque[tuple[int, list[tuple[Slot, Any]]]] = deque()
        """Outstanding rounds, oldest first, each as (round number, its reads)."""

    def add(self, index: Slot, read: Any) -> None:
        self.waiting.append((index, read))

    def __len__(self) -> int:
        return len(self.waiting) + sum(len(reads) for _, reads in self._rounds)

    @property
    def round_open(self) -> bool:
        """Whether reads still wait in an earlier round. If so, new reads wait for the next round."""
        return bool(self._rounds)

    def start(self, number: int) -> None:
        """Assign all waiting reads to heartbeat round ``number``, which starts now."""
        if self.waiting:
            self._rounds.append((number, self.waiting))
            self.waiting = []

    def ready(self, confirmed: int, applied: Slot) -> list[Any]:
        """Remove and return the reads that can be answered, a whole heartbeat round at a time.

        Their round must be at most ``confirmed``, and the slots that they wait for at most ``applied``.
        """
        ready_reads: list[Any] = []
        rounds = self._rounds
        while rounds:
            round_number, reads = rounds[0]
            highest_index, _ = reads[-1]
            if round_number > confirmed or highest_index > applied:
                break
            rounds.popleft()
            ready_reads.extend(read for _, read in reads)
        return ready_reads

    def drain(self) -> list[Any]:
        """Remove and return all reads."""
        all_reads = [read for _, reads in self._rounds for _, read in reads]
        all_reads.extend(read for _, read in self.waiting)
        self._rounds.clear()
        self.waiting = []
        return all_reads


class PendingRead(NamedTuple):
    until_us: int
    read: Any


class IndexQueries:
    """Linearizable reads at a follower. It asks the leader for an index, and answers once that is applied.

    The leader treats the query like a read of its own. One query is outstanding at a time, and covers only
    the reads that arrived before it was first sent, so even a late or duplicated reply is recent enough.
    Nonces are unique across restarts: a reply to an earlier query is never taken for the current one.
    """

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self.count = 0
        self._next_nonce = ctx.first_nonce + 1
        self._nonce = 0
        """Nonce of the outstanding query; 0 if there is none."""
        self._query_sent_us = 0
        self._awaiting_query: list[PendingRead] = []
        """Reads that wait for the next query."""
        self._awaiting_reply: list[PendingRead] = []
        """Reads that the outstanding query covers."""
        self._awaiting_apply: deque[tuple[Slot, list[PendingRead]]] = deque()
        """Reads for which the leader has named the slot to apply first (the *index*), as (index, reads)."""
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


class Freshness:
    """Bounded reads at a follower: an upper bound of the age of its state.

    The follower puts a mark on each acknowledgement and notes when it sent it. Heartbeats echo the newest.

    1. A heartbeat that echoes a mark left the leader after the follower sent that mark.
    2. Once that heartbeat is confirmed, no newer leader had committed anything when it was sent.
    3. So the state at its watermark (``slot``) includes every transaction whose outcome reached a client
       before the mark was sent (``since_us``).

    This holds however long messages take, and uses only differences on the follower's own clock.
    """

    def __init__(self, ctx: Context) -> None:
        self.since_us: int | None = None
        self.slot: Slot = 0
        self._ctx = ctx
        self._member_index = ctx.members.index(ctx.me)
        self._ballot = BALLOT_NONE
        self._next_mark = ctx.first_nonce + 1  # so that marks are not reused after a restart
        self._sent: deque[int] = deque(maxlen=HISTORY_MAX)
        """The send times of recent marks, oldest first. The last one belongs to mark ``_next_mark - 1``."""
        self._beats: deque[tuple[int, int, Slot]] = deque(maxlen=HISTORY_MAX)
        """Unconfirmed heartbeats, each as (round, send time of the echoed mark, watermark)."""

    def mark(self) -> int:
        """Note that a heartbeat's acknowledgement is sent now, and return a serial number (*mark*) for it."""
        self._sent.append(self._ctx.now_us)
        self._next_mark += 1
        return self._next_mark - 1

    def on_heartbeat(self, beat: Heartbeat) -> None:
        """Update the bound from a heartbeat of the leader that this node follows."""
        if beat.ballot != self._ballot:
            # Confirmations count per ballot: drop heartbeats of the previous leader.
            self._ballot = beat.ballot
            self._beats.clear()
        # ``echoes`` has one mark per member, or is empty while the leader is still starting its term.
        if len(beat.echoes) == len(self._ctx.members):
            mark_sent_us = self._send_time_us(beat.echoes[self._member_index])
            if mark_sent_us is not None:
                self._beats.append((beat.round, mark_sent_us, beat.watermark))
        unconfirmed_beats: list[tuple[int, int, Slot]] = []
        for stored_beat in self._beats:
            beat_number, mark_sent_us, watermark = stored_beat
            if beat_number > beat.confirmed:
                unconfirmed_beats.append(stored_beat)
            elif self.since_us is None or mark_sent_us >= self.since_us:
                self.since_us, self.slot = mark_sent_us, watermark
        if len(unconfirmed_beats) != len(self._beats):
            self._beats = deque(unconfirmed_beats, maxlen=HISTORY_MAX)

    def _send_time_us(self, mark: int) -> int | None:
        """When the acknowledgement with the serial number ``mark`` was sent; None if that is forgotten."""
        index = len(self._sent) - (self._next_mark - mark)
        return self._sent[index] if 0 <= index < len(self._sent) else None

    def within(self, age_us: int, applied: Slot) -> bool:
        """Whether a state at slot ``applied`` is certainly less than ``age_us`` old."""
        if self.since_us is None or applied < self.slot:
            return False
        return self._ctx.now_us - self.since_us < age_us
