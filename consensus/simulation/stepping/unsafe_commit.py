"""Patches that each remove one two-phase commit rule from the core, for the stepping page and for tests.

"Defect 19" and the like refer to the table of defects in docs/testing.md.
"""

from __future__ import annotations

from consensus.core.twophase.coordinator import Coordinator
from consensus.core.twophase.participant import Participant
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import DecideRow
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, VoteRow
from consensus.protocol.types import BALLOT_NONE, TxId
from consensus.simulation.stepping.unsafe_paxos import Patch


def decision_leaves_before_it_is_chosen(patch: Patch) -> None:
    """Defect 19: the coordinator's leader sends a decision before Paxos has chosen its log entry."""
    propose = Coordinator._propose

    def hasty(self: Coordinator, tx: TxId, row: DecideRow) -> None:
        open_tx = self._open[tx]
        for cluster in open_tx.rows:
            decision_row = DecisionRow(tx.session, tx.number, open_tx.attempt_slot, commit=not row.status)
            self._decisions.setdefault((cluster, False), []).append(decision_row)
        propose(self, tx, row)

    patch.setattr(Coordinator, "_propose", hasty)


def yes_without_an_entry(patch: Patch) -> None:
    """Defect 23: a participant's leader votes yes for a transaction that is not in its log."""

    def trusting(self: Participant, coordinator: int, tx: TxId, row: PrepareRow) -> None:
        vote = VoteRow(
            row.session,
            row.number,
            row.attempt_slot,
            status=Status.COMMITTED,
            slot=0,
            index=0,
            ballot=BALLOT_NONE,
            legs=row.legs,
        )
        self._votes.setdefault(coordinator, []).append(vote)

    patch.setattr(Participant, "_on_new_attempt", trusting)


def participant_ends_it_by_the_clock(patch: Patch) -> None:
    """A participant that has waited too long for the decision aborts the transaction on its own."""
    on_timer = Participant.on_timer

    def impatient(self: Participant) -> None:
        for tx, query_due_us in self._query_at_us.items():
            prepared = self._state().cross.prepared.get(tx)
            if prepared is not None and query_due_us <= self._ctx.now_us and tx not in self._deciding:
                row = DecisionRow(tx.session, tx.number, prepared.attempt_slot, commit=False)
                self._deciding.add(tx)
                self._queue.add_part_decide(prepared.coordinator, row, self._ctx.now_us)
        on_timer(self)

    patch.setattr(Participant, "on_timer", impatient)
