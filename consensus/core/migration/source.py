"""Migration at the leader of the source cluster.

Each *part* of a redistribution plan becomes a *batch* of accounts. The source asks the destination to reserve
the batch and to install a copy, which is sent in chunks. Then it logs the *flip*, which hands over ownership.
After a timeout it logs a rollback instead.

This state is volatile; decisions are in the log. A new leader restarts undecided batches with a new deadline,
and sends flips and rollbacks to the destination again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from consensus.core.bank.migration_rules import BatchEnded, BatchStarted, accounts_of, sessions_of
from consensus.core.bank.migration_state import Part, Phase
from consensus.core.bank.state import BankState
from consensus.core.paxos.context import Context
from consensus.core.twophase.groups import Groups
from consensus.protocol.messages.entries import Entry, MoveFinish, MovePrepare
from consensus.protocol.messages.entries import MoveFlip as FlipEntry
from consensus.protocol.messages.entries import MoveRollback as RollbackEntry
from consensus.protocol.messages.migration import (
    MapNews,
    MoveActivate,
    MovedAccount,
    MovedSession,
    MoveFlip,
    MoveInstall,
    MoveReply,
    MoveReserve,
    MoveResolve,
    MoveRollback,
    Step,
)
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.types import AccountId, Ballot, ClusterId, Slot

ACCOUNTS_MAX: Final = 64
"""Maximum accounts per batch. They are all unavailable while they migrate, and must fit in one log entry."""
UNAVAILABLE_HISTORY_MAX: Final = 1_024
"""The number of recent batches that :attr:`Source.unavailable_ms` remembers."""
OPEN_BATCHES_MAX: Final = 64
"""Maximum number of batches that a source migrates at the same time."""
FLIP_WITHIN_US: Final = 300_000
"""A batch that is not flipped within this time is rolled back, so that its accounts are available again."""


Chunk = tuple[list[MovedAccount], list[MovedSession]]
CHUNKS_PER_BATCH_MAX: Final = 1 << 12
NODE_IDS: Final = 1 << 16
"""Upper bounds on chunks per batch and on node ids. They make chunk numbers unique across leaders' terms."""


class OutgoingBatch:
    """A batch that is being migrated. ``chunk`` is the next chunk that the destination has to apply."""

    __slots__ = (
        "chunk",
        "chunks",
        "deadline_us",
        "deciding",
        "destination",
        "phase",
        "reserved",
        "sent_us",
        "sessions_copied_slot",
    )

    def __init__(self, destination: ClusterId, phase: int, deadline_us: int) -> None:
        self.destination = destination
        self.phase = phase
        self.deadline_us = deadline_us
        self.deciding = False
        """Whether a flip or rollback has been proposed."""
        self.reserved = False
        self.chunks: list[Chunk] = []
        self.sessions_copied_slot = 0
        """The slot at which the sessions in ``chunks`` were copied."""
        self.chunk = 0
        self.sent_us = 0


class Source:
    """The outgoing batches during one leader's term.

    ``propose`` queues a log entry, or returns False if it cannot.
    """

    def __init__(
        self,
        ctx: Context,
        groups: Groups,
        state: Callable[[], BankState],
        shards: ShardMap,
        propose: Callable[[Entry], bool],
    ) -> None:
        self._ctx = ctx
        self._groups = groups
        self._state = state
        self._shards = shards
        self._propose = propose
        self._requested: set[Part] = set()
        self._outgoing: dict[int, OutgoingBatch] = {}
        self._chunk_number_base = 0
        """Added to a chunk's index to give its number in messages. It differs for each ballot."""
        self._sessions_sent: dict[ClusterId, Slot] = {}
        """For each destination, the slot at which the last sessions that it installed were copied."""
        self._migrating_since_us: dict[int, int] = {}
        self.unavailable_ms: dict[int, float] = {}
        """How long the accounts of the last batches were unavailable, until activation or rollback."""

    def refusal(self, plan: bytes, part: int, destination: ClusterId, count: int) -> str | None:
        """The reason why a part of a plan cannot start now, or None if it can."""
        if self._is_known((plan, part)):
            return None
        if destination not in self._ctx.topology.cluster_by_id or destination == self._ctx.cluster.id:
            return f"cluster {destination} is not another cluster of this bank"
        if not 0 < count <= ACCOUNTS_MAX:
            return f"a batch has 1–{ACCOUNTS_MAX} accounts, not {count}"
        if len(self._requested) + len(self._outgoing) >= OPEN_BATCHES_MAX:
            return f"{OPEN_BATCHES_MAX} batches are migrating from this cluster; ask again later"
        return None

    def request(
        self, plan: bytes, part: int, destination: ClusterId, accounts: tuple[AccountId, ...]
    ) -> None:
        """Start a part of a plan, unless it was started before. Its progress appears in ``moves.parts``."""
        if self._is_known((plan, part)) or self.refusal(plan, part, destination, len(accounts)) is not None:
            return
        if self._propose(MovePrepare(plan, part, destination, accounts)):
            self._requested.add((plan, part))

    def _is_known(self, part: Part) -> bool:
        return part in self._state().moves.parts or part in self._requested

    # --- applied entries -----------------------------------------------------------------

    def on_batch_started(self, started: BatchStarted) -> None:
        self._requested.discard((started.plan, started.part))
        number = started.answer.number
        if number in self._outgoing or number not in self._state().moves.batches:
            return
        self._event("mig.start", number)
        self._migrating_since_us[number] = self._ctx.now_us
        self._begin(number)

    def on_batch_ended(self, ended: BatchEnded) -> None:
        """Report a flip or rollback to the destination, repeatedly until it confirms."""
        flipped = ended.phase == Phase.FLIPPED
        self._event("mig.flip" if flipped else "mig.abort", ended.number)
        if flipped:
            self._announce_new_owners(ended.accounts)
        else:
            self._record_unavailability(ended.number)
        self._begin(ended.number)

    def _begin(self, number: int) -> None:
        batch = self._state().moves.batches.get(number)
        if batch is None:
            return
        now = self._ctx.now_us
        outgoing = OutgoingBatch(batch.destination, batch.phase, now + FLIP_WITHIN_US)
        if batch.phase == Phase.MIGRATING:
            outgoing.chunks = self._split_into_chunks(number, self._sessions_sent.get(batch.destination, 0))
            outgoing.sessions_copied_slot = self._state().slot
        self._outgoing[number] = outgoing
        self._send(number, outgoing)

    def _announce_new_owners(self, accounts: tuple[AccountId, ...]) -> None:
        """Send the new owners to every node of the other clusters.

        A node that misses the message learns them from the old owner's refusals.
        """
        forwards = self._state().moves.forwards
        rows: list[int] = []
        for account in accounts:
            forward = forwards[account]
            self._shards.update(account, forward.cluster, forward.epoch)
            rows += (account, forward.cluster, forward.epoch)
        nodes = tuple(
            node
            for cluster in self._ctx.topology.clusters
            if cluster.id != self._ctx.cluster.id
            for node in cluster.members
        )
        self._ctx.send(nodes, MapNews(self._ctx.cluster.id, tuple(rows)))

    # --- messages of the destination ------------------------------------------------------------

    def on_reply(self, message: MoveReply) -> None:
        outgoing = self._outgoing.get(message.number)
        if outgoing is None or outgoing.destination != message.destination:
            return
        if outgoing.phase == Phase.ROLLED_BACK:
            if message.step == Step.DROPPED:
                self._finish(message.number)
        elif outgoing.phase == Phase.MIGRATING and not outgoing.deciding:
            self._advance(message.number, outgoing, message)

    def _advance(self, number: int, outgoing: OutgoingBatch, message: MoveReply) -> None:
        if message.step == Step.INSTALLED:
            sent = self._sessions_sent.get(outgoing.destination, 0)
            self._sessions_sent[outgoing.destination] = max(sent, outgoing.sessions_copied_slot)
            outgoing.deciding = self._propose(FlipEntry(number))
        elif message.step == Step.DROPPED:
            outgoing.deciding = self._propose(RollbackEntry(number))
        elif message.step == Step.RESERVED:
            if not outgoing.reserved:
                outgoing.reserved = True
                if len(outgoing.chunks) > 1:
                    self._send(number, outgoing)
            elif message.chunk == self._chunk_number_base + outgoing.chunk:
                has_next_chunk = outgoing.chunk + 1 < len(outgoing.chunks)
                if has_next_chunk:
                    outgoing.chunk += 1
                    self._send(number, outgoing)

    def _split_into_chunks(self, number: int, since: Slot) -> list[Chunk]:
        """Split the batch into chunks of sessions; the last (usually the only) one also has the accounts."""
        state = self._state()
        chunk_bytes = self._ctx.limits.batch_bytes // 4
        session_lists = sessions_of(state, number, chunk_bytes, since) or [[]]
        chunks: list[Chunk] = [([], sessions) for sessions in session_lists[:-1]]
        chunks.append((accounts_of(state, number), session_lists[-1]))
        return chunks

    def on_activate(self, message: MoveActivate) -> None:
        outgoing = self._outgoing.get(message.number)
        if outgoing is None or outgoing.destination != message.destination or outgoing.phase != Phase.FLIPPED:
            return
        self._event("mig.done", message.number)
        self._record_unavailability(message.number)
        self._finish(message.number)

    def _record_unavailability(self, number: int) -> None:
        since_us = self._migrating_since_us.pop(number, None)
        if since_us is not None:
            self.unavailable_ms[number] = (self._ctx.now_us - since_us) / 1_000
            if len(self.unavailable_ms) > UNAVAILABLE_HISTORY_MAX:
                del self.unavailable_ms[next(iter(self.unavailable_ms))]

    def _finish(self, number: int) -> None:
        if self._propose(MoveFinish([number])):
            del self._outgoing[number]

    def on_resolve(self, message: MoveResolve) -> None:
        """Answer a destination that asks for the decision on batches.

        If a batch has already finished here, the answer is a rollback. If the batch is not in this node's log
        yet, there is no answer: this node has been deposed, and its successor has started the batch and may
        have flipped it.
        """
        moves = self._state().moves
        for number in message.numbers:
            outgoing = self._outgoing.get(number)
            if outgoing is not None:
                self._send(number, outgoing)
            elif number < moves.next_number and number not in moves.batches:
                rollback = MoveRollback(self._ctx.cluster.id, number, self._below, self._state().audit)
                self._groups.send(message.destination, rollback)

    # --- start of a leadership, timer, end ----------------------------------------------------------

    def on_timer(self) -> None:
        """Repeat unanswered messages, and roll back batches whose deadline has passed."""
        now = self._ctx.now_us
        batches = self._state().moves.batches
        for number, outgoing in list(self._outgoing.items()):
            if number not in batches:
                # An earlier leader of this cluster proposed the batch's MoveFinish.
                del self._outgoing[number]
            elif outgoing.phase == Phase.MIGRATING and now >= outgoing.deadline_us and not outgoing.deciding:
                outgoing.deciding = self._propose(RollbackEntry(number))
            elif now - outgoing.sent_us >= self._ctx.resend_us:
                self._send(number, outgoing, again=True)

    def adopt(self, ballot: Ballot) -> None:
        """As a new leader, add moved accounts to the shard map, and resume open batches."""
        moves = self._state().moves
        # Replies to an earlier leader's chunks must not match the chunks of this one.
        self._chunk_number_base = (ballot.round * NODE_IDS + ballot.node) * CHUNKS_PER_BATCH_MAX
        for account, forward in moves.forwards.items():
            self._shards.update(account, forward.cluster, forward.epoch)
        for number in moves.batches:
            self._begin(number)

    def clear(self) -> None:
        self._requested.clear()
        self._outgoing.clear()
        self._sessions_sent.clear()
        self._migrating_since_us.clear()

    # --- sending ------------------------------------------------------------------------------------

    @property
    def _below(self) -> int:
        """Every batch of this source with a lower number is finished."""
        return self._state().moves.below

    def _event(self, kind: str, number: int) -> None:
        batch = self._state().moves.batches.get(number)
        if batch is not None:
            plan, part = batch.part
            fields = {"plan": plan.hex(), "part": part, "batch": number, "to": batch.destination}
            if kind == "mig.flip":
                forwards = self._state().moves.forwards
                fields["epochs"] = [forwards[account].epoch for account in batch.accounts]
            self._ctx.event(kind, **fields, accounts=list(batch.accounts))

    def _send(self, number: int, outgoing: OutgoingBatch, again: bool = False) -> None:
        """Send the batch's next message. A retry (``again``) goes to all nodes of the destination."""
        own = self._ctx.cluster.id
        audit = self._state().audit
        outgoing.sent_us = self._ctx.now_us
        message: MoveInstall | MoveFlip | MoveRollback
        if outgoing.phase == Phase.FLIPPED:
            message = MoveFlip(own, number, self._below, audit)
        elif outgoing.phase == Phase.ROLLED_BACK:
            message = MoveRollback(own, number, self._below, audit)
        else:
            accounts, sessions = outgoing.chunks[outgoing.chunk]
            chunk = self._chunk_number_base + outgoing.chunk
            message = MoveInstall(own, number, self._below, accounts, sessions, audit, chunk)
            if not outgoing.reserved:
                count = len(self._state().moves.batches[number].accounts)
                reserve = MoveReserve(own, number, self._below, count, audit)
                self._groups.send(outgoing.destination, reserve, everyone=again)
                if len(outgoing.chunks) > 1:
                    return  # only a single chunk is sent without waiting for the reservation
        self._groups.send(outgoing.destination, message, everyone=again)
