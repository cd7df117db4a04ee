"""Mutations of two-phase commit.

Each mutation patches the code to break one rule, so that a test can check that the defect is detected.
Defect numbers refer to the table in tests/defects.md.

Defect 22 has no mutation. In that defect, an undo record stores the old balance instead of the change to it.
But accounts stay locked until the decision, so both kinds of record have the same effect.
"""

from typing import Any

from consensus.core.bank import audit, machine, twophase
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import PartDecided, PartPrepared, TwoPhase
from consensus.core.bank.twophase_state import TwoPhaseState
from consensus.core.context import Groups
from consensus.core.proposal_queue import ProposalQueue, Room
from consensus.core.twophase.coordinator import Coordinator, OpenTx
from consensus.core.twophase.participant import Participant
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Audit, PartDecide, PartPrepare
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxDecision, TxResolve, TxRow, VoteRow
from consensus.protocol.types import BALLOT_NONE, TxId
from consensus.sandbox.boards.unsafe import (
    decision_leaves_before_it_is_chosen,
    participant_ends_it_by_the_clock,
)
from tests.mutations.cluster import Mutation, Patch


def yes_without_an_entry(patch: Patch) -> None:
    """Defect 23: a participant's leader votes yes for a transaction that is not in its log."""

    def vote_yes_without_logging(self: Participant, coordinator: int, tx: TxId, row: PrepareRow) -> None:
        vote = VoteRow(
            row.session,
            row.number,
            row.attempt_slot,
            status=Status.COMMITTED,  # a yes vote
            # These three fields normally identify the log entry, but here there is none.
            slot=0,
            index=0,
            ballot=BALLOT_NONE,
            states=row.legs,
        )
        self._votes.setdefault(coordinator, []).append(vote)

    patch.setattr(Participant, "_on_new_attempt", vote_yes_without_logging)


def new_leader_takes_nothing_up(patch: Patch) -> None:
    """Defect 20: a new leader does not resume transactions that are prepared or not yet acknowledged."""
    patch.setattr(Coordinator, "adopt", lambda self: None)


def nobody_asks(patch: Patch) -> None:
    """Defect 20: a participant in doubt never asks the coordinator for the decision."""
    patch.setattr(Participant, "on_timer", lambda self: None)


def abort_takes_back_what_was_never_taken(patch: Patch) -> None:
    """Defect 21: aborting a transaction that was never prepared changes balances."""
    original_prepare, original_decide = TwoPhase.part_prepare, TwoPhase.part_decide
    legs_by_tx: dict[tuple[int, TxId], tuple[int, ...]] = {}

    def part_prepare(self: TwoPhase, *args: Any) -> tuple[PartPrepared, int]:
        entry: PartPrepare = args[-1]
        legs_by_tx.update({(id(self), TxId(row.session, row.number)): row.legs for row in entry.rows})
        return original_prepare(self, *args)

    def part_decide(self: TwoPhase, entry: PartDecide) -> PartDecided:
        for row in entry.rows:
            tx = TxId(row.session, row.number)
            if not row.commit and tx not in self.state.cross.prepared:
                legs_to_undo = legs_by_tx.pop((id(self), tx), ())
                # The legs are a flat tuple: account, delta, account, delta, ...
                for account, delta in zip(legs_to_undo[::2], legs_to_undo[1::2], strict=True):
                    self.state.accounts[account].balance -= delta
        return original_decide(self, entry)

    patch.setattr(TwoPhase, "part_prepare", part_prepare)
    patch.setattr(TwoPhase, "part_decide", part_decide)


def abort_keeps_the_deltas(patch: Patch) -> None:
    """Defect 21: an abort drops the locks and undo records, but does not undo the balance changes."""
    original_settle = TwoPhase._settle

    def settle_without_undo(self: TwoPhase, tx: TxId, prepared: Any, commit: bool, freed: list[int]) -> None:
        if commit or tx in self.state.cross.bulks:
            original_settle(self, tx, prepared, commit, freed)
        else:
            freed.extend(prepared.legs[::2])
            self.state.cross.release(tx, prepared)

    patch.setattr(TwoPhase, "_settle", settle_without_undo)


def first_leader_only(patch: Patch) -> None:
    """Defect 24: messages to a cluster are sent only to its initial leader."""

    def send(self: Groups, cluster: int, message: Message, everyone: bool = False) -> None:
        self._ctx.send((self._ctx.topology.cluster_by_id[cluster].first_leader,), message)

    patch.setattr(Groups, "send", send)


def late_prepares_run_again(patch: Patch) -> None:
    """Defect 35: a participant does not remember which transactions are already decided."""
    patch.setattr(TwoPhaseState, "is_over", lambda self, tx, coordinator, at: False)


def ended_means_committed_again(patch: Patch) -> None:
    """Defect 35: a participant that asks about a completed commit is told to commit again."""
    original_on_resolve = Coordinator.on_resolve

    def answer_from_outcomes(self: Coordinator, message: TxResolve) -> None:
        state: BankState = self._state()
        unanswered_rows: list[TxRow] = []
        for row in message.rows:
            session = state.sessions.get(row.session)
            outcome = session.outcomes.get(row.number) if session is not None else None
            if outcome is None or outcome.status:  # a nonzero status is an abort
                unanswered_rows.append(row)
                continue
            commit_row = DecisionRow(row.session, row.number, row.attempt_slot, True)
            self._groups.send(message.participant, TxDecision(self._ctx.cluster.id, 0, [commit_row]))
        original_on_resolve(self, TxResolve(message.participant, unanswered_rows))

    patch.setattr(Coordinator, "on_resolve", answer_from_outcomes)


def acknowledged_commits_are_forgotten(patch: Patch) -> None:
    """Defect 35: a participant may forget a commit that it has acknowledged, although another has not."""
    open_attempts = Coordinator._open_attempts

    def without_those_that_acknowledged(self: Coordinator) -> Any:
        waiting = {unacked.row.attempt_slot: unacked.waiting for unacked in self._unacked.values()}
        return ((slot, waiting.get(slot, clusters)) for slot, clusters in open_attempts(self))

    patch.setattr(Coordinator, "_open_attempts", without_those_that_acknowledged)


def late_copies_are_committed(patch: Patch) -> None:
    """Defect 48: a participant obeys "commit" about a late copy, even if it has forgotten the original."""
    patch.setattr(Participant, "_outdated", lambda self, message: [])


def any_record_acknowledges(patch: Patch) -> None:
    """Defect 49: a participant acknowledges a commit because it remembers the abort of another attempt."""
    is_applied = Participant._is_applied

    def or_has_any_record(self: Participant, coordinator: int, tx: TxId, row: DecisionRow) -> bool:
        return tx in self._state().cross.finished or is_applied(self, coordinator, tx, row)

    patch.setattr(Participant, "_is_applied", or_has_any_record)


def an_ignored_prepare_stays_proposed(patch: Patch) -> None:
    """A participant's leader waits for ever for a late prepare that its log has ignored."""
    patch.setattr(Participant, "on_applied", lambda self, entry: None)


def a_vote_is_for_whatever_was_asked(patch: Patch) -> None:
    """Defect 51: a vote counts for any prepare with its attempt number."""
    patch.setattr(twophase, "part_of", lambda legs: ())


def a_commit_counts_in_every_cluster(patch: Patch) -> None:
    """Defect 53: an audit counts a late copy as committed in a cluster that took no part in the commit."""
    commits = audit.commits
    patch.setattr(audit, "commits", lambda reports, at=None: commits(reports))


def one_number_serves_all_participants(patch: Patch) -> None:
    """An attempt that a dead cluster never acknowledges keeps all others from forgetting later ones."""

    def for_all(self: Coordinator, participant: int) -> int:
        return self._state().cross.own_finished_below(self._state().slot + 1)

    patch.setattr(Coordinator, "_finished_below", for_all)


def acknowledged_before_it_is_chosen(patch: Patch) -> None:
    """A participant's leader acknowledges a decision on receipt, before it is chosen in the log."""
    original_on_decision = Participant.on_decision

    def acknowledge_on_receipt(self: Participant, message: TxDecision) -> None:
        for row in message.rows:
            self._ack(message.coordinator, row)
        original_on_decision(self, message)

    patch.setattr(Participant, "on_decision", acknowledge_on_receipt)


def one_yes_is_enough(patch: Patch) -> None:
    """The coordinator commits as soon as one participant votes yes."""
    original_maybe_decide = Coordinator._maybe_decide

    def decide_on_first_vote(self: Coordinator, tx: TxId, open_tx: OpenTx) -> None:
        if open_tx.votes:
            open_tx.rows = {cluster: open_tx.rows[cluster] for cluster in open_tx.votes}
        original_maybe_decide(self, tx, open_tx)

    patch.setattr(Coordinator, "_maybe_decide", decide_on_first_vote)


def cut_after_the_rest(patch: Patch) -> None:
    """Defect 39: an audit's snapshot is taken too late.

    A message that announces the audit can also cause other log entries. The Audit entry must precede those
    entries, but here it follows them.
    """
    original_next_batch = ProposalQueue.next_batch

    def batch_with_audits_last(self: ProposalQueue, now_us: int) -> Any:
        entries, groups = original_next_batch(self, now_us)
        return sorted(entries, key=lambda entry: isinstance(entry, Audit)), groups

    patch.setattr(ProposalQueue, "next_batch", batch_with_audits_last)


def prepared_is_counted_twice(patch: Patch) -> None:
    """Defect 39: an audit counts prepared transactions as committed, whatever their coordinator's state."""
    original_report = machine.report

    def report_without_prepared(*args: Any) -> Any:
        full_report = original_report(*args)
        return type(full_report)(
            *[
                [] if name == "prepared" else getattr(full_report, name)
                for name in full_report.__struct_fields__
            ]
        )

    patch.setattr(machine, "report", report_without_prepared)


FOUND_BY_CRASHES: dict[Mutation, str] = {
    decision_leaves_before_it_is_chosen: "transfer",
    new_leader_takes_nothing_up: "transfer",
    abort_takes_back_what_was_never_taken: "participant has not the money",
    abort_keeps_the_deltas: "participant has not the money",
    yes_without_an_entry: "transfer",
    first_leader_only: "transfer",
    one_yes_is_enough: "three clusters",
}
"""Mutations that are detected by crashing nodes at every point of a scenario, with the scenario's name."""
FOUND_BY_SEEDS: dict[Mutation, int] = {
    acknowledged_before_it_is_chosen: 40,
    late_prepares_run_again: 20,
    participant_ends_it_by_the_clock: 40,
    cut_after_the_rest: 40,
    prepared_is_counted_twice: 20,
}
"""Mutations that are detected by random simulations of several clusters, with the highest seed to try."""


def finishes_get_what_is_left(patch: Patch) -> None:
    patch.setattr(Room, "finish_share", lambda self: 0)


def any_commit_acknowledges(patch: Patch) -> None:
    """A participant takes the commit of another coordinator, or of an earlier run, for this one."""
    is_applied = Participant._is_applied

    def or_has_a_commit(self: Participant, coordinator: int, tx: TxId, row: DecisionRow) -> bool:
        record = self._state().cross.finished.get(tx)
        return bool(record and record.commit) or is_applied(self, coordinator, tx, row)

    patch.setattr(Participant, "_is_applied", or_has_a_commit)
