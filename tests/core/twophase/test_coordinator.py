"""How the coordinator's leader runs two-phase commit, and how a new leader takes over.

Cluster 1 is the coordinator. The participants are cluster 2 (nodes 4–6) and cluster 3 (nodes 7–9). In a vote
or a decision, status 0 means yes or commit. ``attempt_slot`` is the slot of the coordinator's prepare entry;
a test's first transaction gets slot 2.
"""

import pytest

from consensus.core.twophase import coordinator as coordinator_module
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Decide, DecideRow, Finish
from consensus.protocol.messages.txn import (
    MOVED,
    DecisionRow,
    PrepareRow,
    TxAck,
    TxDecision,
    TxPrepare,
    TxRow,
    TxVote,
    TxWaits,
    VoteRow,
    Wound,
)
from consensus.protocol.types import Ballot, TxId
from tests.core.bank.batches import ALICE, copy_of, cross_prepare_entry, pay
from tests.core.twophase.parties import CoordinatorHarness

LEGS = (1, -30, 11, 10, 21, 20)
"""Flattened (account, delta) pairs, with one account in each of the clusters 1, 2 and 3."""
TX = TxId(ALICE, 0)


def vote(
    cluster: int, status: int = 0, attempt_slot: int = 2, number: int = 0, legs: tuple[int, ...] = (1, 110)
) -> TxVote:
    """A vote of ``cluster``. Here ``legs`` holds the version and the balance of its account."""
    row = VoteRow(
        ALICE, number, attempt_slot, status, slot=7, index=cluster, ballot=Ballot(1, 4), states=legs
    )
    return TxVote(cluster, [row])


def ack(cluster: int, number: int = 0, attempt_slot: int = 2) -> TxAck:
    return TxAck(cluster, [TxRow(ALICE, number, attempt_slot)])


def leader_awaiting_votes() -> CoordinatorHarness:
    """A leader that has prepared the transaction ``LEGS`` and has sent the prepares to both participants."""
    leader = CoordinatorHarness()
    leader.prepare(0, LEGS)
    leader.coordinator.flush()
    leader.take_sends()
    return leader


def leader_after_decision(status: int = 0) -> CoordinatorHarness:
    """A leader that has got both votes with ``status``, applied its decision, and sent that decision."""
    leader = leader_awaiting_votes()
    for cluster in (2, 3):
        leader.coordinator.on_votes(vote(cluster, status))
    leader.apply(Decide(leader.decide_rows))
    leader.coordinator.flush()
    return leader


# --- phase one ---------------------------------------------------------------------------


def test_prepares_are_sent_immediately_to_all_participants() -> None:
    leader = CoordinatorHarness()
    leader.begin(0, LEGS)
    leader.coordinator.flush()
    assert leader.take_messages(TxPrepare) == [
        ((4,), TxPrepare(1, 2, [PrepareRow(ALICE, 0, attempt_slot=2, began_us=5, legs=(11, 10))])),
        ((7,), TxPrepare(1, 2, [PrepareRow(ALICE, 0, attempt_slot=2, began_us=5, legs=(21, 20))])),
    ]
    assert leader.coordinator.busy and leader.coordinator.is_open(TX)
    leader.wait(49)
    assert leader.take_sends() == [], "no retry before 50 ms"


def test_unanswered_prepares_go_to_every_member_after_50_ms() -> None:
    leader = leader_awaiting_votes()
    leader.coordinator.on_votes(vote(2))
    for _ in range(3):
        leader.wait(50)
        ((recipients, message),) = leader.take_messages(TxPrepare)
        assert recipients == (7, 8, 9) and [row.legs for row in message.rows] == [(21, 20)]
    leader.wait(10)
    assert leader.take_sends() == []


def test_prepares_go_to_the_last_known_leader_of_each_cluster() -> None:
    leader = CoordinatorHarness()
    leader.groups.note_leader(5)
    leader.groups.note_leader(2)  # a follower of this cluster, which has forwarded a message
    leader.begin(0, LEGS)
    leader.coordinator.flush()
    assert [recipients for recipients, _ in leader.take_messages(TxPrepare)] == [(5,), (7,)]


def test_commits_when_every_vote_is_yes() -> None:
    leader = leader_awaiting_votes()
    leader.coordinator.on_votes(vote(2, legs=(1, 110)))
    assert leader.decide_rows == [], "one vote is still missing"
    leader.coordinator.on_votes(vote(3, legs=(4, 120)))
    legs = (1, 70, 1, 110, 4, 120)  # version and balance of each account
    # Where each participant logged its prepare: cluster, slot, index, ballot round, ballot node.
    parts = (2, 7, 2, 1, 4, 3, 7, 3, 1, 4)
    assert leader.decide_rows == [DecideRow(ALICE, 0, status=0, states=legs, parts=parts)]
    leader.coordinator.on_votes(vote(3))
    assert len(leader.decide_rows) == 1


@pytest.mark.parametrize("order", [(2, 3), (3, 2)])
def test_single_negative_vote_aborts_without_waiting_for_the_other_votes(order: tuple[int, int]) -> None:
    leader = leader_awaiting_votes()
    leader.coordinator.on_votes(vote(order[0], Status.INSUFFICIENT_FUNDS, legs=(0, 100)))
    (row,) = leader.decide_rows
    assert (row.status, row.parts) == (Status.INSUFFICIENT_FUNDS, ())
    # The version and balance are -1 for the account of the cluster that has not voted.
    assert row.states == ((0, 100, 0, 100, -1, -1) if order[0] == 2 else (0, 100, -1, -1, 0, 100))
    leader.coordinator.on_votes(vote(order[1]))
    assert len(leader.decide_rows) == 1


def test_votes_count_only_after_the_coordinators_prepare_entry_is_applied() -> None:
    leader = CoordinatorHarness()
    entry = leader.begin(0, LEGS)
    leader.coordinator.on_votes(vote(2, Status.LOCK_CONFLICT))
    leader.coordinator.on_votes(vote(3))
    leader.wait(600)
    assert leader.decide_rows == [], "even a timeout must wait for the prepare entry"
    leader.apply(entry)
    assert [row.status for row in leader.decide_rows] == [Status.LOCK_CONFLICT]


def test_unrelated_and_repeated_votes_are_ignored() -> None:
    leader = leader_awaiting_votes()
    leader.coordinator.on_votes(vote(2, attempt_slot=1))  # another attempt
    leader.coordinator.on_votes(vote(1))  # not a participant
    leader.coordinator.on_votes(vote(9))
    leader.coordinator.on_votes(vote(3, number=8))  # another transaction
    leader.coordinator.on_votes(vote(2))
    leader.coordinator.on_votes(vote(2, Status.LOCK_TIMEOUT))
    assert leader.decide_rows == [], "only a participant's first vote counts"
    leader.coordinator.on_votes(vote(3))
    assert [row.status for row in leader.decide_rows] == [0]


def test_prepared_transaction_aborts_when_votes_time_out() -> None:
    leader = leader_awaiting_votes()
    leader.coordinator.on_votes(vote(2))
    leader.wait(499)
    assert leader.decide_rows == []
    leader.take_sends()
    leader.wait(1)
    (row,) = leader.decide_rows
    assert row.status == Status.PARTICIPANT_UNAVAILABLE and row.states == (0, 100, 0, 100, -1, -1)
    leader.wait(600)
    assert len(leader.decide_rows) == 1 and leader.take_sends() == [], "the decision is waiting to be logged"


def waits_at(cluster: int) -> TxWaits:
    return TxWaits(cluster, [TxId(ALICE, 0)], [])


@pytest.mark.parametrize(("cluster", "statuses"), [(3, []), (2, [Status.PARTICIPANT_UNAVAILABLE])])
def test_a_participant_that_owes_its_vote_gets_time_while_it_reports_a_wait(cluster, statuses) -> None:
    leader = leader_awaiting_votes()
    leader.coordinator.on_votes(vote(2))
    for _ in range(100):
        leader.coordinator.on_waits(waits_at(cluster))
        leader.wait(100)
    assert [row.status for row in leader.decide_rows] == statuses


@pytest.mark.parametrize(
    ("began_us", "waits", "has_voted", "gives_way"),
    [(0, True, False, True), (0, False, False, False), (0, True, True, False), (10**9, True, False, False)],
    ids=["wounded and waiting", "only wounded", "it waits no more", "wounded by a younger one"],
)
def test_who_gives_way(began_us, waits, has_voted, gives_way) -> None:
    leader = leader_awaiting_votes()
    if waits:
        leader.coordinator.on_waits(waits_at(3))
    if has_voted:
        leader.coordinator.on_votes(vote(3))
    leader.coordinator.on_waits(TxWaits(2, [], [Wound(TxId(ALICE, 0), began_us, TxId(ALICE, 9))]))
    assert [row.status for row in leader.decide_rows] == [MOVED] * gives_way
    assert len(leader.gave_way) == gives_way


@pytest.mark.parametrize(("has_voted", "statuses"), [(False, [Status.PARTICIPANT_UNAVAILABLE]), (True, [])])
def test_a_waiting_participant_excuses_no_other(has_voted: bool, statuses: list[int]) -> None:
    leader = leader_awaiting_votes()
    leader.wait(400)
    leader.coordinator.on_waits(waits_at(3))
    leader.wait(50)
    if has_voted:
        leader.coordinator.on_votes(vote(2))
    leader.wait(50)
    assert [row.status for row in leader.decide_rows] == statuses


def test_a_participant_that_reported_a_wait_and_falls_silent_is_unavailable() -> None:
    leader = leader_awaiting_votes()
    leader.coordinator.on_votes(vote(2))
    leader.wait(400)
    leader.coordinator.on_waits(waits_at(3))
    leader.wait(499)
    assert leader.decide_rows == []
    leader.wait(1)
    assert [row.status for row in leader.decide_rows] == [Status.PARTICIPANT_UNAVAILABLE]


def test_dropped_prepare_is_neither_resent_nor_decided() -> None:
    leader = CoordinatorHarness()
    leader.coordinator.cancel_unprepared(leader.begin(0, LEGS))
    leader.coordinator.flush()
    leader.take_sends()
    leader.coordinator.on_votes(vote(2))
    leader.wait(600)
    assert leader.take_sends() == [] and leader.decide_rows == [] and not leader.coordinator.busy


def test_participants_are_told_to_abort_if_the_coordinator_cannot_prepare() -> None:
    leader = CoordinatorHarness()
    leader.prepare(0, (1, -101, 11, 101))
    leader.coordinator.flush()
    first_message, second_message = (send.message for send in leader.take_sends())
    assert isinstance(first_message, TxPrepare)
    assert second_message == TxDecision(1, 2, [DecisionRow(ALICE, 0, 2, commit=False)])
    assert leader.decide_rows == []


# --- phase two ---------------------------------------------------------------------------


@pytest.mark.parametrize("status", [0, Status.LOCK_CONFLICT])
def test_decision_is_resent_until_every_participant_acknowledges_it(status: int) -> None:
    leader = leader_after_decision(status)
    row = DecisionRow(ALICE, 0, 2, commit=not status)
    assert leader.take_messages(TxDecision) == [
        ((4,), TxDecision(1, 2, [row])),
        ((7,), TxDecision(1, 2, [row])),
    ]
    leader.coordinator.on_acks(ack(2))
    leader.coordinator.on_acks(ack(2))
    assert leader.finish_rows == []
    for _ in range(3):
        leader.wait(50)
        assert leader.take_messages(TxDecision) == [((7, 8, 9), TxDecision(1, 2, [row]))]
    leader.coordinator.on_acks(ack(3))
    assert leader.finish_rows == [TxRow(ALICE, 0, 2)] and not leader.coordinator.busy
    leader.coordinator.on_acks(ack(3))
    leader.wait(50)
    assert leader.take_sends() == [] and len(leader.finish_rows) == 1


def test_ack_for_an_earlier_attempt_does_not_count() -> None:
    leader = leader_after_decision()
    stale_ack = TxAck(2, [TxRow(ALICE, 0, attempt_slot=1)])
    leader.coordinator.on_acks(stale_ack)
    leader.coordinator.on_acks(ack(3))
    leader.take_sends()
    leader.wait(50)
    recipient_lists = [recipients for recipients, _ in leader.take_messages(TxDecision)]
    assert recipient_lists == [(4, 5, 6)] and leader.finish_rows == []
    leader.coordinator.on_acks(ack(2))
    assert leader.finish_rows == [TxRow(ALICE, 0, 2)]


def test_finished_below_rises_when_the_finish_entry_is_applied() -> None:
    """``finished_below`` tells participants that all attempts below this slot are fully acknowledged."""
    leader = leader_after_decision()
    for cluster in (2, 3):
        leader.coordinator.on_acks(ack(cluster))
    leader.take_sends()
    leader.begin(1, pay(2, 12, 1))
    leader.coordinator.flush()
    ((_, prepare_before_finish),) = leader.take_messages(TxPrepare)
    leader.apply(Finish(leader.finish_rows))
    leader.begin(2, pay(3, 13, 1))
    leader.coordinator.flush()
    ((_, prepare_after_finish),) = leader.take_messages(TxPrepare)
    assert (prepare_before_finish.finished_below, prepare_after_finish.finished_below) == (2, 5)


def test_prepares_carry_the_latest_audit_number() -> None:
    leader = leader_awaiting_votes()
    leader.machine.state.audit = 6
    leader.wait(50)
    assert {message.audit for _, message in leader.take_messages(TxPrepare)} == {6}


def test_rows_beyond_the_limit_are_split_across_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(coordinator_module, "ROWS_MAX", 2)
    leader = CoordinatorHarness()
    for number in range(5):
        leader.begin(number, pay(number + 1, 11, 1))
    leader.coordinator.flush()
    assert [[row.number for row in message.rows] for _, message in leader.take_messages(TxPrepare)] == [
        [0, 1],
        [2, 3],
        [4],
    ]


# --- a new leader ------------------------------------------------------------------------


def test_new_leader_resends_prepares_with_a_fresh_deadline() -> None:
    old_leader = leader_awaiting_votes()
    old_leader.coordinator.on_votes(vote(2))
    new_leader = CoordinatorHarness(copy_of(old_leader.machine))
    new_leader.advance_clock_ms(10_000)
    new_leader.coordinator.adopt()
    new_leader.coordinator.flush()
    prepares = new_leader.take_messages(TxPrepare)
    assert [(to, message.rows[0].attempt_slot) for to, message in prepares] == [((4,), 2), ((7,), 2)]
    new_leader.wait(499)
    assert new_leader.decide_rows == []
    for cluster in (2, 3):
        new_leader.coordinator.on_votes(vote(cluster))
    assert [row.status for row in new_leader.decide_rows] == [0]


def test_new_leader_resends_unacknowledged_decisions() -> None:
    old_leader = leader_after_decision()
    new_leader = CoordinatorHarness(copy_of(old_leader.machine))
    new_leader.coordinator.adopt()
    new_leader.coordinator.flush()
    decisions = new_leader.take_messages(TxDecision)
    assert [message.rows for _, message in decisions] == [[DecisionRow(ALICE, 0, 2, commit=True)]] * 2
    new_leader.coordinator.on_acks(ack(2))
    new_leader.coordinator.on_acks(ack(3))
    assert new_leader.finish_rows == [TxRow(ALICE, 0, 2)]


def test_previous_leaders_prepare_entry_is_adopted_when_it_is_applied() -> None:
    leader = CoordinatorHarness()
    leader.apply(cross_prepare_entry(0, LEGS))
    assert leader.coordinator.is_open(TX)
    leader.coordinator.flush()
    assert len(leader.take_messages(TxPrepare)) == 2


def test_losing_leadership_clears_all_coordinator_state() -> None:
    for leader in (leader_awaiting_votes(), leader_after_decision()):
        leader.take_sends()
        leader.begin(5, pay(4, 14, 1))
        leader.coordinator.clear()
        leader.wait(600)
        assert leader.take_sends() == [] and not leader.coordinator.busy and leader.finish_rows == []
