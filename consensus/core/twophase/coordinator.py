"""Two-phase commit at the leader of the coordinating cluster: prepares, votes, decisions.

This state is volatile; the log has the durable part (P for prepare, then C for commit or A for abort). A new
leader rebuilds it from the applied state: it resends unacknowledged decisions, and it restarts the vote on
undecided transactions with a new deadline.

The *attempt slot*, which is the slot of the P entry, identifies one attempt at a transaction.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_messages import decision_row, part_rows
from consensus.core.bank.twophase_state import Prepared, Unfinished, others_of
from consensus.core.paxos.context import Context
from consensus.core.twophase.doubts import verdict
from consensus.core.twophase.groups import Groups
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import CrossItem, DecideRow
from consensus.protocol.messages.txn import (
    MOVED,
    DecisionRow,
    PrepareRow,
    TxAck,
    TxDecision,
    TxPrepare,
    TxRow,
    TxVote,
    VoteRow,
)
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.types import ClusterId, SessionId, Slot, TxId

ROWS_MAX: Final = 512
"""Maximum rows in one message."""
UNKNOWN_LEG: Final = (-1, -1)
"""Placeholder for the version and balance of a leg whose cluster did not report them."""


class OpenTx:
    """A transaction that waits for votes. ``prepared`` is set once this cluster's P is applied."""

    __slots__ = ("attempt_slot", "deadline_us", "prepared", "rows", "sent_us", "started_us", "votes")

    def __init__(
        self, attempt_slot: Slot, rows: dict[ClusterId, PrepareRow], now_us: int, deadline_us: int
    ) -> None:
        self.attempt_slot = attempt_slot
        self.rows = rows
        self.votes: dict[ClusterId, VoteRow] = {}
        self.prepared: Prepared | None = None
        self.started_us = now_us
        self.sent_us = now_us
        self.deadline_us = deadline_us


class Unacked:
    """A decision, and the participants that have not acknowledged it."""

    __slots__ = ("row", "sent_us", "waiting")

    def __init__(self, row: DecisionRow, waiting: set[ClusterId], now_us: int) -> None:
        self.row = row
        self.waiting = waiting
        self.sent_us = now_us


class Coordinator:
    """The transactions that this leader is coordinating.

    ``decide`` queues a decision for the log. ``finish`` queues the record that all participants have
    acknowledged a decision.
    """

    def __init__(
        self,
        ctx: Context,
        groups: Groups,
        state: Callable[[], BankState],
        decide: Callable[[DecideRow], None],
        finish: Callable[[TxRow], None],
        shards: ShardMap,
    ) -> None:
        self._ctx = ctx
        self._shards = shards
        self._groups = groups
        self._state = state
        self._decide = decide
        self._finish = finish
        self._vote_timeout_us = int(ctx.topology.timings.twopc_ms * 1000)
        self._open: dict[TxId, OpenTx] = {}
        self._unacked: dict[TxId, Unacked] = {}
        self._due_us = 0
        """No retransmission or abort is due before this time."""
        self._prepares: dict[tuple[ClusterId, bool], list[PrepareRow]] = {}
        """Rows for :meth:`flush`. Here and in ``_decisions``, the key is (cluster, send to all members?)."""
        self._decisions: dict[tuple[ClusterId, bool], list[DecisionRow]] = {}

    def is_open(self, tx: TxId) -> bool:
        return tx in self._open

    # --- phase one -------------------------------------------------------------------

    def begin(self, session: SessionId, item: CrossItem, attempt_slot: Slot) -> None:
        """Send the prepares as soon as this cluster's P is proposed, without waiting until it is chosen."""
        tx = TxId(session, item.number)
        rows = part_rows(session, item, attempt_slot, self._ctx.cluster.id)
        now = self._ctx.now_us
        self._open[tx] = OpenTx(attempt_slot, rows, now, now + self._vote_timeout_us)
        for cluster, row in rows.items():
            self._prepares.setdefault((cluster, False), []).append(row)
        self._ctx.counters["twopc_coordinator"] += 1

    def on_prepared(self, tx: TxId) -> None:
        """Called when this cluster's P is applied and its locks are held."""
        prepared = self._state().cross.prepared.get(tx)
        if prepared is None:
            return
        open_tx = self._open.get(tx)
        if open_tx is None or open_tx.attempt_slot != prepared.attempt_slot:
            self._adopt(prepared)
            return
        open_tx.prepared = prepared
        self._due_us = min(self._due_us, open_tx.deadline_us)
        self._maybe_decide(tx, open_tx)

    def drop(self, tx: TxId) -> None:
        """Forget a transaction whose P entry was applied but did not prepare it."""
        self._open.pop(tx, None)

    def cancel(self, tx: TxId, item: CrossItem) -> None:
        """Send an abort to the participants of an attempt whose P has just been applied without effect.

        The abort is sent only once. A participant that misses it keeps its locks until it asks for the
        decision. If applying the P stored a decision, nothing is sent here, because :meth:`on_decided` sends
        that decision until it is acknowledged.
        """
        state = self._state()
        attempt_slot = state.slot
        unfinished = state.cross.unfinished.get(tx)
        if unfinished is not None and unfinished.attempt_slot == attempt_slot:
            return
        for cluster in others_of(item.homes, self._ctx.cluster.id):
            if verdict(state, tx, cluster, attempt_slot) is False:  # aborted; None would mean still open
                row = DecisionRow(tx.session, tx.number, attempt_slot, False)
                self._decisions.setdefault((cluster, False), []).append(row)

    def on_votes(self, message: TxVote) -> None:
        for row in message.rows:
            tx = TxId(row.session, row.number)
            if row.status == MOVED:
                self._shards.update_all(row.legs)  # in a MOVED vote, ``legs`` holds the new owners
            open_tx = self._open.get(tx)
            if (
                open_tx is None
                or open_tx.attempt_slot != row.attempt_slot
                or message.participant not in open_tx.rows
            ):
                continue
            if message.participant not in open_tx.votes:
                open_tx.votes[message.participant] = row
                self._maybe_decide(tx, open_tx)

    def _maybe_decide(self, tx: TxId, open_tx: OpenTx) -> None:
        votes = open_tx.votes
        if open_tx.prepared is None or not votes:
            return
        for vote in votes.values():
            if vote.status:  # a no vote
                self._propose(
                    tx, DecideRow(tx.session, tx.number, vote.status, _leg_values(open_tx, commit=False))
                )
                return
        if len(votes) == len(open_tx.rows):
            parts: list[int] = []  # where each participant logged its prepare
            votes_by_cluster = sorted(votes.items()) if len(votes) > 1 else votes.items()
            for cluster, vote in votes_by_cluster:
                parts += (cluster, vote.slot, vote.index, *vote.ballot)
            legs = _leg_values(open_tx, commit=True)
            self._propose(tx, DecideRow(tx.session, tx.number, Status.COMMITTED, legs, tuple(parts)))

    def _propose(self, tx: TxId, row: DecideRow) -> None:
        open_tx = self._open.pop(tx)
        self._ctx.counters["twopc_time_ms_count"] += 1
        self._ctx.counters["twopc_time_ms_sum"] += (self._ctx.now_us - open_tx.started_us) / 1000
        self._decide(row)

    # --- phase two -------------------------------------------------------------------

    def on_decided(self, decided: list[tuple[TxId, Unfinished]]) -> None:
        """Send decisions that have just been applied to the participants."""
        traced = set(self._ctx.traced_rows([tx for tx, _ in decided]))
        commits = 0
        for tx, unfinished in decided:
            self._open.pop(tx, None)
            commits += unfinished.commit
            if tx in traced:
                outcome = "committed" if unfinished.commit else "aborted"
                self._ctx.event("tx.decide", tx=str(tx), s=self._state().slot, outcome=outcome)
            self._send_decision(tx, unfinished)
        self._ctx.counters["twopc_commits"] += commits
        self._ctx.counters["twopc_aborts"] += len(decided) - commits

    def _send_decision(self, tx: TxId, unfinished: Unfinished) -> None:
        row = decision_row(tx, unfinished)
        if not unfinished.participants:
            self._finish(TxRow(tx.session, tx.number, unfinished.attempt_slot))
            return
        self._unacked[tx] = Unacked(row, set(unfinished.participants), self._ctx.now_us)
        for cluster in unfinished.participants:
            self._decisions.setdefault((cluster, False), []).append(row)

    def on_acks(self, message: TxAck) -> None:
        for row in message.rows:
            tx = TxId(row.session, row.number)
            unacked = self._unacked.get(tx)
            if unacked is None or row.attempt_slot != unacked.row.attempt_slot:
                # It acknowledges the decision of an earlier attempt at this transaction.
                continue
            unacked.waiting.discard(message.participant)
            if not unacked.waiting:
                del self._unacked[tx]
                self._finish(TxRow(tx.session, tx.number, unacked.row.attempt_slot))

    # --- start of a leadership, timer, end ---------------------------------------------

    def adopt(self) -> None:
        """Resume all open transactions of the applied state, as a new leader."""
        for prepared in list(self._state().cross.prepared.values()):
            if prepared.coordinates:
                self._adopt(prepared)
        for tx, unfinished in self._state().cross.unfinished.items():
            self._send_decision(tx, unfinished)

    def _adopt(self, prepared: Prepared) -> None:
        item = CrossItem(
            prepared.number, prepared.age_us, prepared.all_legs, prepared.homes, prepared.conditions
        )
        self.begin(prepared.session, item, prepared.attempt_slot)
        self._open[prepared.tx].prepared = prepared

    def on_timer(self) -> None:
        """Send unanswered messages again, and abort transactions whose deadline has passed."""
        now = self._ctx.now_us
        if now < self._due_us:
            return
        resend_us = self._ctx.resend_us
        # Any transaction that starts later will be due after this time.
        due_us = now + resend_us
        timed_out: list[TxId] = []
        for tx, open_tx in self._open.items():
            if now >= open_tx.deadline_us and open_tx.prepared is not None:
                timed_out.append(tx)
                continue
            if now - open_tx.sent_us >= resend_us:
                open_tx.sent_us = now
                for cluster, row in open_tx.rows.items():
                    if cluster not in open_tx.votes:
                        self._prepares.setdefault((cluster, True), []).append(row)
            due_us = min(due_us, open_tx.sent_us + resend_us)
            if open_tx.prepared is not None:
                due_us = min(due_us, open_tx.deadline_us)
        for tx in timed_out:
            status = Status.PARTICIPANT_UNAVAILABLE
            self._propose(
                tx, DecideRow(tx.session, tx.number, status, _leg_values(self._open[tx], commit=False))
            )
        for unacked in self._unacked.values():
            if now - unacked.sent_us >= resend_us:
                unacked.sent_us = now
                for cluster in unacked.waiting:
                    self._decisions.setdefault((cluster, True), []).append(unacked.row)
            due_us = min(due_us, unacked.sent_us + resend_us)
        self._due_us = due_us

    @property
    def busy(self) -> bool:
        """Whether :meth:`on_timer` must be called within the resend time."""
        return bool(self._open or self._unacked)

    def flush(self) -> None:
        """Send the prepares and decisions of this step, many in each message."""
        if not self._prepares and not self._decisions:
            return
        finished_below = self._state().cross.own_finished_below(self._state().slot + 1)
        own = self._ctx.cluster.id
        audit = self._state().audit
        for (cluster, everyone), prepares in self._prepares.items():
            for i in range(0, len(prepares), ROWS_MAX):
                self._groups.send(
                    cluster, TxPrepare(own, finished_below, prepares[i : i + ROWS_MAX], audit), everyone
                )
        for (cluster, everyone), decisions in self._decisions.items():
            for i in range(0, len(decisions), ROWS_MAX):
                self._groups.send(
                    cluster, TxDecision(own, finished_below, decisions[i : i + ROWS_MAX], audit), everyone
                )
        self._prepares = {}
        self._decisions = {}

    def clear(self) -> None:
        self._open.clear()
        self._unacked.clear()
        self._due_us = 0
        self._prepares.clear()
        self._decisions.clear()


def _pairs(flat: tuple[int, ...]) -> list[tuple[int, int]]:
    return list(zip(flat[::2], flat[1::2], strict=True))


def _values_before_prepare(legs: tuple[int, ...], after: tuple[int, ...]) -> list[tuple[int, int]]:
    """(version, balance) of prepared legs as they were before the prepare."""
    deltas = legs[1::2]
    pairs = zip(deltas, _pairs(after), strict=True)
    return [(version - (delta != 0), balance - delta) for delta, (version, balance) in pairs]


def _leg_values(open_tx: OpenTx, commit: bool) -> tuple[int, ...]:
    """Version and balance of every leg, in order: after a commit, or before the prepare for an abort.

    A leg that no vote has reported gets :data:`UNKNOWN_LEG`.
    """
    prepared = open_tx.prepared
    assert prepared is not None
    if commit and len(prepared.homes) == 2 and len(open_tx.votes) == 1:
        # Fast path for a transfer between two clusters: one leg from each, in leg order.
        (vote,) = open_tx.votes.values()
        if len(prepared.after) == len(vote.legs) == 2:
            own_leg_first = prepared.homes[0] == prepared.coordinator
            return prepared.after + vote.legs if own_leg_first else vote.legs + prepared.after
    values_by_cluster: dict[ClusterId, Iterator[tuple[int, int]]] = {}
    for cluster, vote in open_tx.votes.items():
        if vote.status == MOVED:
            continue
        # A yes vote reports the values after a commit; a no vote reports the unchanged values.
        undo_needed = not vote.status and not commit
        legs = open_tx.rows[cluster].legs
        pairs = _values_before_prepare(legs, vote.legs) if undo_needed else _pairs(vote.legs)
        values_by_cluster[cluster] = iter(pairs)
    own_pairs = _pairs(prepared.after) if commit else _values_before_prepare(prepared.legs, prepared.after)
    values_by_cluster[prepared.coordinator] = iter(own_pairs)
    flat: list[int] = []
    for home in prepared.homes:
        values = values_by_cluster.get(home)
        flat += UNKNOWN_LEG if values is None else next(values, UNKNOWN_LEG)
    return tuple(flat)
