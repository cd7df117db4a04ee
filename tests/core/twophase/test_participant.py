"""The leader of a participant in two-phase commit: its votes, lock conflicts and acknowledgments.

The participant is cluster 2, and its accounts start with a balance of 100. The coordinator is cluster 1,
with nodes 1 to 3. In these tests, the participant's leader proposes and applies its queued entries only on
request, one slot at a time.

Messages from the coordinator carry a low-water mark, ``finished_below``. Every attempt that the coordinator
logged below that slot has been decided, and the decision has been acknowledged.
"""

import pytest

from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import PartDecide, PartPrepare
from consensus.protocol.messages.txn import (
    MOVED,
    DecisionRow,
    PrepareRow,
    TxAck,
    TxDecision,
    TxPending,
    TxPrepare,
    TxResolve,
    TxRow,
    TxVote,
)
from consensus.protocol.types import TxId
from consensus.simulation.wait_die import WaitDie
from tests.core.bank.batches import ALICE, apply, balances, copy_of, cross_prepare_entry, pay
from tests.core.twophase.parties import ParticipantHarness
from tests.mutations import two_phase

YES = 0
"""The status of a yes vote."""


def prepare_row(number: int, *legs: int, attempt_slot: int = 5, age: int = 100) -> PrepareRow:
    """A row for transaction ``number``. ``legs`` are flattened (account, delta) pairs."""
    return PrepareRow(ALICE, number, attempt_slot, age, legs)


def prepare_message(*rows: PrepareRow, finished_below: int = 0, coordinator: int = 1) -> TxPrepare:
    return TxPrepare(coordinator, finished_below, list(rows))


def decision(*numbers: int, commit: bool, attempt_slot: int = 5, finished_below: int = 0) -> TxDecision:
    return TxDecision(
        1, finished_below, [DecisionRow(ALICE, number, attempt_slot, commit) for number in numbers]
    )


def take_votes(leader: ParticipantHarness) -> list[tuple[int, int]]:
    """(transaction number, status) of each vote sent since the sent messages were last collected."""
    return [
        (vote.number, vote.status) for _, message in leader.take_messages(TxVote) for vote in message.rows
    ]


def votes_after_pending(leader: ParticipantHarness) -> list[tuple[int, int]]:
    """Answer the leader's queries with "pending", and return the votes that follow."""
    for _, query in leader.take_messages(TxResolve):
        leader.participant.on_pending(TxPending(1, query.rows))
    leader.participant.flush()
    return take_votes(leader)


def prepared_leader(*legs: int, number: int = 0, age: int = 100, **options) -> ParticipantHarness:
    """A leader that has prepared one transaction and voted on it."""
    leader = ParticipantHarness(**options)
    leader.receive_prepare(prepare_message(prepare_row(number, *legs, age=age)))
    leader.apply_next_batch()
    leader.take_sends()
    return leader


# --- prepares ----------------------------------------------------------------------------


def test_a_yes_leaves_only_once_the_entry_is_applied() -> None:
    leader = ParticipantHarness()
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20), finished_below=4))
    assert leader.take_sends() == [] and leader.queue.queued == 1
    assert leader.apply_next_batch() == [PartPrepare(1, 4, [prepare_row(0, 11, 20)])]
    ((receivers, message),) = leader.take_messages(TxVote)
    # In a yes vote, ``legs`` holds the account's version and balance after a commit.
    assert receivers == (1,) and message.participant == 2 and message.rows[0].states == (1, 120)
    assert balances(leader.machine)[0] == 120


def test_repeated_prepare_gets_the_same_vote_without_another_entry() -> None:
    leader = ParticipantHarness()
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    assert leader.queue.queued == 1, "a prepare that is already queued is not queued again"
    leader.apply_next_batch()
    first_votes = leader.take_messages(TxVote)
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    assert leader.take_messages(TxVote) == first_votes and not leader.queue.pending


def test_new_leader_repeats_the_same_vote() -> None:
    leader = ParticipantHarness()
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    leader.apply_next_batch()
    first_votes = leader.take_messages(TxVote)
    new_leader = ParticipantHarness(copy_of(leader.machine))
    new_leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    assert new_leader.take_messages(TxVote) == first_votes


def test_prepare_of_a_later_attempt_goes_through_the_log() -> None:
    leader = prepared_leader(11, 20)
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20, attempt_slot=4)))
    assert not leader.queue.pending and leader.take_sends() == [], (
        "the prepare of an earlier attempt is ignored"
    )
    for _ in range(2):
        leader.receive_prepare(prepare_message(prepare_row(0, 11, 20, attempt_slot=9)))
    assert leader.queue.queued == 1
    leader.apply_next_batch()
    ((_, message),) = leader.take_messages(TxVote)
    assert message.rows[0].attempt_slot == 9 and balances(leader.machine)[0] == 120


def test_insufficient_funds_get_a_no_vote() -> None:
    leader = ParticipantHarness()
    leader.receive_prepare(prepare_message(prepare_row(0, 11, -101), prepare_row(1, 12, -100)))
    leader.apply_next_batch()
    assert take_votes(leader) == [(0, Status.INSUFFICIENT_FUNDS), (1, YES)]
    leader.wait(600)
    assert [row.number for _, message in leader.take_messages(TxResolve) for row in message.rows] == [1], (
        "only the prepared transaction is in doubt"
    )


def test_prepares_below_the_mark_or_finished_are_ignored() -> None:
    leader = prepared_leader(11, 20)
    leader.participant.on_decision(decision(0, commit=True))
    leader.apply_next_batch()
    leader.take_sends()
    leader.receive_prepare(
        prepare_message(prepare_row(0, 11, 20), prepare_row(1, 12, 20, attempt_slot=3), finished_below=4)
    )
    assert not leader.queue.pending and leader.take_sends() == []


def test_transaction_prepared_for_another_coordinator_gets_a_moved_vote() -> None:
    """A MOVED vote makes the coordinator cancel the attempt, so that the client retries."""
    leader = prepared_leader(11, 20)
    for attempt_slot in (5, 9):
        leader.receive_prepare(
            prepare_message(prepare_row(0, 12, 50, attempt_slot=attempt_slot), coordinator=3)
        )
        assert take_votes(leader) == [(0, MOVED)] and not leader.queue.pending


def test_attempt_with_different_legs_than_the_prepared_one_gets_a_moved_vote() -> None:
    leader = prepared_leader(11, 20)
    for attempt_slot in (5, 9):
        leader.receive_prepare(prepare_message(prepare_row(0, 11, 20, 12, -5, attempt_slot=attempt_slot)))
        assert take_votes(leader) == [(0, MOVED)] and not leader.queue.pending


# --- wait-die (``age`` is a time of arrival, so a smaller value is older) ------------------


def test_older_transaction_waits_for_a_younger_lock_holder() -> None:
    leader = prepared_leader(11, 20, age=100, policy=WaitDie)
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=99)))
    assert leader.take_sends() == [] and not leader.queue.pending
    leader.participant.on_decision(decision(0, commit=False))
    leader.apply_next_batch()
    leader.take_sends()
    assert leader.queue.queued == 1, "the lock is free, so the waiting prepare is queued"
    leader.apply_next_batch()
    assert take_votes(leader) == [(1, YES)] and balances(leader.machine)[0] == 105


@pytest.mark.parametrize(("age", "number"), [(101, 1), (100, 1)])
def test_younger_transaction_is_refused_if_the_holder_is_undecided(age: int, number: int) -> None:
    leader = prepared_leader(11, 20, age=100, policy=WaitDie)
    leader.receive_prepare(prepare_message(prepare_row(number, 11, 5, age=age)))
    assert votes_after_pending(leader) == [(number, Status.LOCK_CONFLICT)] and not leader.scheduler.waiters


@pytest.mark.parametrize("is_decision_here", [True, False])
def test_younger_transaction_waits_for_a_decided_holder(is_decision_here: bool) -> None:
    leader = prepared_leader(11, 20, age=100, policy=WaitDie)
    if is_decision_here:
        leader.participant.on_decision(decision(0, commit=True))
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=101), coordinator=3))
    queries = [] if is_decision_here else [((1,), TxResolve(2, [TxRow(ALICE, 0, 5)]))]
    assert leader.take_messages(TxResolve) == queries
    if is_decision_here:
        leader.wait(250)
    assert list(leader.scheduler.waiters) == [TxId(ALICE, 1)]
    leader.participant.on_decision(decision(0, commit=True))
    leader.participant.on_pending(TxPending(1, [TxRow(ALICE, 0, 5)]))  # overtaken by the decision
    leader.apply_next_batch()
    leader.take_messages(TxAck)
    leader.apply_next_batch()
    assert take_votes(leader) == [(1, YES)] and balances(leader.machine)[0] == 125


def test_younger_transaction_is_refused_at_once_if_this_cluster_coordinates_the_holder() -> None:
    leader = ParticipantHarness(policy=WaitDie)
    apply(leader.machine, cross_prepare_entry(0, pay(11, 1, 5)))
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=10**9)))
    assert take_votes(leader) == [(1, Status.LOCK_CONFLICT)]


def test_waiter_gives_way_to_an_undecided_older_one_that_gets_the_lock_first() -> None:
    leader = prepared_leader(11, 20, age=100, policy=WaitDie)
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=90), prepare_row(2, 11, 5, age=80)))
    leader.participant.on_decision(decision(0, commit=True))
    leader.apply_next_batch()
    assert leader.take_sends()[-1].message == TxResolve(2, [TxRow(ALICE, 2, 5)])
    leader.participant.on_pending(TxPending(1, [TxRow(ALICE, 2, 5)]))
    leader.participant.flush()
    assert take_votes(leader) == [(1, Status.LOCK_CONFLICT)]


def test_a_lock_is_unanswered_a_second_after_its_coordinator_last_spoke_of_it() -> None:
    leader = prepared_leader(11, 20, policy=WaitDie)
    leader.wait(900)
    leader.participant.on_pending(TxPending(1, [TxRow(ALICE, 0, 5)]))
    leader.ctx.stalled_us += 300_000
    leader.wait(1_299)
    assert leader.participant.unanswered() == set()
    leader.wait(1)
    assert leader.participant.unanswered() == {TxId(ALICE, 0)}
    leader.participant.on_decision(decision(0, commit=True))
    assert leader.participant.unanswered() == set()


def test_decision_of_an_earlier_attempt_does_not_count_for_the_holder() -> None:
    leader = prepared_leader(11, 20, age=100, policy=WaitDie)
    leader.participant.on_decision(decision(0, commit=False, attempt_slot=4))
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=101)))
    assert votes_after_pending(leader) == [(1, Status.LOCK_CONFLICT)]


def test_transaction_id_breaks_ties_in_age() -> None:
    leader = prepared_leader(11, 20, number=7, age=100, policy=WaitDie)
    leader.receive_prepare(prepare_message(prepare_row(6, 11, 5, age=100)))
    assert leader.take_sends() == [] and TxId(ALICE, 6) in leader.scheduler.waiters
    leader.receive_prepare(prepare_message(prepare_row(8, 11, 5, age=100)))
    assert votes_after_pending(leader) == [(8, Status.LOCK_CONFLICT)]


def test_queued_prepares_and_waiters_count_as_lock_holders() -> None:
    leader = ParticipantHarness(policy=WaitDie)
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20, age=100)))
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=150)))
    assert votes_after_pending(leader) == [(1, Status.LOCK_CONFLICT)], "a queued prepare has claimed 11"
    leader.receive_prepare(prepare_message(prepare_row(2, 11, 5, 12, 5, age=50)))
    leader.receive_prepare(prepare_message(prepare_row(3, 12, 5, age=70)))
    assert votes_after_pending(leader) == [(3, Status.LOCK_CONFLICT)], (
        "account 12 is free, but an older transaction waits for it"
    )
    leader.receive_prepare(prepare_message(prepare_row(4, 12, 5, age=20)))
    assert leader.scheduler.claims[12].tx == TxId(ALICE, 4), "the oldest goes ahead of that waiter"


def test_lock_timeout_gets_a_no_vote() -> None:
    leader = prepared_leader(11, 20, age=100, policy=WaitDie)
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=99)))
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=99)))
    assert len(leader.scheduler.waiters) == 1
    leader.wait(99)
    assert leader.take_sends() == []
    leader.wait(1)
    assert take_votes(leader) == [(1, Status.LOCK_TIMEOUT)]


def test_prepare_that_hits_a_lock_when_applied_goes_through_wait_die_again() -> None:
    """The previous leader's entry takes the locks after this leader has queued its own prepares."""
    leader = ParticipantHarness(policy=WaitDie)
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, age=50), prepare_row(2, 12, 5, age=500)))
    apply(leader.machine, PartPrepare(1, 0, [prepare_row(0, 11, 20, 12, 20, age=100)]))
    leader.apply_next_batch()
    assert votes_after_pending(leader) == [(2, Status.LOCK_CONFLICT)], "the younger transaction is refused"
    assert list(leader.scheduler.waiters) == [TxId(ALICE, 1)], "the older transaction waits"
    assert leader.scheduler.claims == {}


# --- decisions ---------------------------------------------------------------------------


@pytest.mark.parametrize(("commit", "balance"), [(True, 120), (False, 100)])
def test_decision_is_acknowledged_only_after_it_is_applied(commit: bool, balance: int) -> None:
    leader = prepared_leader(11, 20)
    for _ in range(2):
        leader.participant.on_decision(decision(0, commit=commit, finished_below=3))
    leader.participant.flush()
    assert leader.take_sends() == [] and leader.queue.queued == 1
    assert leader.apply_next_batch() == [PartDecide(1, 3, [DecisionRow(ALICE, 0, 5, commit)])]
    assert leader.take_messages(TxAck) == [((1,), TxAck(2, [TxRow(ALICE, 0, 5)]))]
    assert balances(leader.machine)[0] == balance


def test_repeated_decision_is_acknowledged_without_another_entry() -> None:
    leader = prepared_leader(11, 20)
    leader.participant.on_decision(decision(0, commit=True))
    leader.apply_next_batch()
    leader.take_sends()
    for _ in range(2):
        leader.participant.on_decision(decision(0, commit=True))
        leader.participant.flush()
        assert leader.take_messages(TxAck) == [((1,), TxAck(2, [TxRow(ALICE, 0, 5)]))]
    leader.participant.on_decision(decision(8, commit=True, attempt_slot=2, finished_below=6))
    assert leader.queue.queued == 1, "finished_below=6 is not applied yet, so the decision must be logged"
    leader.apply_next_batch()
    leader.take_sends()
    leader.participant.on_decision(decision(8, commit=True, attempt_slot=2))
    leader.participant.flush()
    assert len(leader.take_messages(TxAck)) == 1 and not leader.queue.pending


def test_decision_that_arrives_before_its_prepare_cancels_the_prepare() -> None:
    leader = ParticipantHarness()
    leader.participant.on_decision(decision(0, commit=False))
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    assert [type(entry) for entry in leader.apply_next_batch()] == [PartDecide, PartPrepare], (
        "decisions come first"
    )
    assert [type(send.message) for send in leader.take_sends()] == [TxAck]
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    assert not leader.queue.pending and balances(leader.machine)[0] == 100
    assert leader.scheduler.is_idle()


def test_prepare_overtaken_by_its_decision_leaves_no_state_behind() -> None:
    """The prepare entry has no effect, because the decision is applied first."""
    leader = ParticipantHarness()
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    leader.participant.on_decision(decision(0, commit=False))
    leader.apply_next_batch()
    leader.take_sends()
    leader.participant.on_decision(decision(0, commit=False))
    leader.participant.flush()
    assert len(leader.take_messages(TxAck)) == 1 and not leader.queue.pending, (
        "a finished transaction needs no new entry"
    )


def test_decision_removes_a_waiter_and_unblocks_the_waiters_behind_it() -> None:
    leader = prepared_leader(11, 20, age=100)
    leader.receive_prepare(prepare_message(prepare_row(1, 11, 5, 12, 5, age=50)))
    leader.receive_prepare(prepare_message(prepare_row(2, 12, 5, age=60)))
    assert len(leader.scheduler.waiters) == 2
    leader.participant.on_decision(decision(1, commit=False))
    leader.scheduler.dispatch()
    leader.apply_next_batch()
    assert TxId(ALICE, 2) in leader.machine.state.cross.prepared, "account 12 was never locked"
    assert not leader.scheduler.waiters


# --- in doubt: prepared, but without a decision --------------------------------------------


def test_in_doubt_it_asks_every_member_every_50_ms_after_500() -> None:
    """After 500 ms without a decision, the leader starts to ask all of the coordinator's nodes for it."""
    leader = prepared_leader(11, 20)
    leader.wait(499)
    assert leader.take_sends() == []
    leader.wait(1)
    expected_queries = [((1, 2, 3), TxResolve(2, [TxRow(ALICE, 0, 5)]))]
    assert leader.take_messages(TxResolve) == expected_queries
    leader.wait(49)
    assert leader.take_sends() == []
    for delay_ms in (1, 50, 50):
        leader.wait(delay_ms)
        assert leader.take_messages(TxResolve) == expected_queries
    assert leader.machine.state.cross.locks, "a timeout never releases the locks"
    leader.participant.on_decision(decision(0, commit=True))
    leader.apply_next_batch()
    leader.take_sends()
    leader.wait(600)
    assert leader.take_sends() == [] and not leader.participant.busy


def test_decision_from_another_coordinator_leaves_the_transaction_in_doubt() -> None:
    """The payer's account moved from cluster 1 to cluster 3, and cluster 3's decision arrives first."""
    leader = prepared_leader(11, 20)
    leader.participant.on_decision(TxDecision(3, 0, [DecisionRow(ALICE, 0, 9, commit=False)]))
    leader.apply_next_batch()
    leader.take_sends()
    leader.wait(500)
    assert leader.take_messages(TxResolve) == [((1, 2, 3), TxResolve(2, [TxRow(ALICE, 0, 5)]))]
    leader.participant.on_decision(decision(0, commit=False))
    leader.apply_next_batch()
    assert not leader.machine.state.cross.locks and not leader.participant.busy


def test_new_leader_asks_for_missing_decisions_after_50_ms() -> None:
    new_leader = ParticipantHarness(copy_of(prepared_leader(11, 20).machine))
    new_leader.participant.adopt()
    new_leader.wait(49)
    assert new_leader.take_sends() == []
    new_leader.wait(1)
    assert [receivers for receivers, _ in new_leader.take_messages(TxResolve)] == [(1, 2, 3)]


def test_transaction_that_this_cluster_coordinates_is_never_in_doubt() -> None:
    leader = ParticipantHarness()
    apply(leader.machine, cross_prepare_entry(0, pay(11, 1, 5)))
    leader.participant.adopt()
    leader.wait(600)
    assert leader.take_sends() == [] and not leader.participant.busy


def test_losing_leadership_drops_all_pending_work() -> None:
    leader = prepared_leader(11, 20)
    leader.receive_prepare(prepare_message(prepare_row(1, 12, 5)))
    leader.participant.on_decision(decision(0, commit=True))
    leader.participant.clear()
    leader.queue.clear()
    leader.wait(600)
    assert leader.take_sends() == [] and not leader.participant.busy


def test_votes_carry_the_number_of_the_latest_audit() -> None:
    leader = ParticipantHarness()
    leader.machine.state.audit = 6
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20)))
    leader.apply_next_batch()
    assert [message.audit for _, message in leader.take_messages(TxVote)] == [6]


@pytest.mark.parametrize("applied_count", [0, 1])
def test_the_abort_of_an_attempt_does_not_hide_that_of_the_next(applied_count: int) -> None:
    party = ParticipantHarness()
    party.participant.on_decision(decision(1, commit=False, attempt_slot=5))
    in_flight = [party.propose()]
    party.receive_prepare(prepare_message(prepare_row(1, 11, 5, attempt_slot=6)))
    in_flight.append(party.propose())
    for entries in in_flight[:applied_count]:
        party.apply_batch(entries)
    party.participant.on_decision(decision(1, commit=False, attempt_slot=6))
    for entries in in_flight[applied_count:]:
        party.apply_batch(entries)
    assert 11 in party.machine.state.cross.locks
    party.apply_next_batch()
    assert not party.machine.state.cross.locks


def test_a_commit_about_a_copy_that_is_not_the_prepared_attempt_is_not_logged() -> None:
    """Queued behind the real commit, it could meet the copy once that has been prepared anew."""
    leader, original = prepared_leader(11, 20), (TxRow(ALICE, 0, 5),)
    answer = TxDecision(1, 0, [DecisionRow(ALICE, 0, 9, True)], originals=original)
    leader.participant.on_decision(answer)
    assert not leader.queue.pending
    leader.receive_prepare(prepare_message(prepare_row(0, 11, 20, attempt_slot=9)))
    leader.apply_next_batch()
    leader.participant.on_decision(answer)
    assert list(leader.queue.ends()) == [(TxId(ALICE, 0), True)]


@pytest.mark.parametrize(("coordinator", "attempt_slot"), [(3, 5), (1, 9)])
def test_the_commit_of_a_second_run_is_not_acknowledged_from_the_record_of_the_first(
    coordinator: int, attempt_slot: int
) -> None:
    """This leader may be deposed, and its successor may have prepared the second run."""
    leader = prepared_leader(11, 10)
    leader.participant.on_decision(decision(0, commit=True))
    leader.apply_next_batch()
    leader.take_sends()
    leader.participant.on_decision(TxDecision(coordinator, 0, [DecisionRow(ALICE, 0, attempt_slot, True)]))
    leader.participant.flush()
    assert not leader.take_messages(TxAck), "acknowledged without the log"
    leader.apply_next_batch()
    assert len(leader.take_messages(TxAck)) == 1


def test_it_would_be_if_any_commit_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    two_phase.any_commit_acknowledges(monkeypatch)
    with pytest.raises(AssertionError, match="without the log"):
        test_the_commit_of_a_second_run_is_not_acknowledged_from_the_record_of_the_first(3, 5)
