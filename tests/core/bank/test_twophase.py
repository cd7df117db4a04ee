"""The prepare, decide and finish entries of two-phase commit, applied to one cluster's state machine.

Cluster 1 (accounts 1-10) coordinates, and cluster 2 (accounts 11-20) participates. Balances start at 100.
``cross(number, legs)`` builds the coordinator's prepare entry. *Legs* are flat (account, delta) pairs,
conditions are flat (account, kind, value) triples, and *homes* lists the cluster of each leg.
An *attempt slot* identifies one attempt to commit: it is the slot of the coordinator's prepare entry.
A coordinator reports as ``finished_below`` the slot below which all attempts are decided and acknowledged.
"""

import pytest

from consensus.core.bank.machine import Machine
from consensus.core.bank.twophase import (
    Applied,
    CrossPrepared,
    Decided,
    PartDecided,
    PartPrepared,
    local_part,
    prepare_rows_by_participant,
)
from consensus.core.bank.twophase_state import Unfinished, clusters_other_than
from consensus.protocol.messages.client import Outcome, Refusal, Status
from consensus.protocol.messages.entries import (
    Condition,
    CrossItem,
    CrossPrepare,
    Decide,
    DecideRow,
    EvictSessions,
    Finish,
    PartDecide,
    PartPrepare,
    Transact,
)
from consensus.protocol.messages.txn import MOVED, DecisionRow, PrepareRow, TxRow, VoteRow
from consensus.protocol.types import Ballot, TxId
from tests.core.bank.batches import (
    ALICE,
    BALLOT,
    BOB,
    apply,
    apply_single_entry,
    balances,
    copy_of,
    cross_prepare_entry,
    make_machine,
    pay,
    run_transaction,
    transact,
    versions,
)

TX = TxId(ALICE, 0)


def part_entry(
    legs: tuple[int, ...],
    attempt_slot: int = 5,
    number: int = 0,
    finished_below: int = 0,
    **row_fields: tuple[int, ...],
) -> PartPrepare:
    """A participant's prepare entry for one of Alice's transactions, coordinated by cluster 1."""
    return PartPrepare(1, finished_below, [PrepareRow(ALICE, number, attempt_slot, 9, legs, **row_fields)])


def participant_prepare(machine: Machine, entry: PartPrepare) -> PartPrepared:
    result = apply(machine, entry)[0]
    assert isinstance(result, PartPrepared) and result.coordinator == entry.coordinator
    return result


def get_vote(machine: Machine, entry: PartPrepare) -> VoteRow:
    result = participant_prepare(machine, entry)
    assert len(result.votes) == 1 and not result.locked
    return result.votes[0]


def participant_decide(
    machine: Machine, commit: bool, attempt_slot: int = 5, number: int = 0, finished_below: int = 0
) -> PartDecided:
    decision = DecisionRow(ALICE, number, attempt_slot, commit)
    result = apply(machine, PartDecide(1, finished_below, [decision]))[0]
    assert isinstance(result, PartDecided)
    return result


def decide(
    machine: Machine, status: int = 0, legs: tuple[int, ...] = (), number: int = 0
) -> tuple[list[Applied], Decided]:
    """Apply the coordinator's decision. Status 0 commits, and any other status is a reason to abort."""
    *answers, decided = apply(machine, Decide([DecideRow(ALICE, number, status, legs)]))
    assert isinstance(decided, Decided)
    return [answer for answer in answers if isinstance(answer, Applied)], decided


# --- prepare at the coordinator ---------------------------------------------------------


def test_prepare_applies_the_deltas_and_locks_the_accounts() -> None:
    machine = make_machine()
    answer, prepared = apply(machine, cross_prepare_entry(0, (1, -30, 2, 10, 11, 20)))
    assert answer == Applied(ALICE, [], [], [], False)
    assert prepared == CrossPrepared([TX], [])
    cross_state = machine.state.cross
    assert balances(machine)[:2] == [70, 110] and versions(machine)[:2] == [0, 0]
    assert cross_state.locks == {1: TX, 2: TX} and cross_state.undo == {1: -30, 2: 10}
    tx = cross_state.prepared[TX]  # ``tx.after`` holds the (version, balance) pairs after a commit
    assert (tx.attempt_slot, tx.slot, tx.after, tx.homes) == (2, 2, (1, 70, 1, 110), (1, 1, 2))
    assert tx.coordinates and clusters_other_than(tx.homes, 1) == (2,)
    locked_accounts = list(machine.state.accounts.values())[:2]
    assert [machine.state.committed_balance(account) for account in locked_accounts] == [100, 100]


def test_repeated_prepare_has_no_effect() -> None:
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 30)))
    answer, prepared = apply(machine, cross_prepare_entry(0, pay(1, 11, 30)))
    assert answer == Applied(ALICE, [], [], [], False) and prepared == CrossPrepared([TX], [])
    assert balances(machine)[0] == 70 and machine.state.cross.prepared[TX].attempt_slot == 2


@pytest.mark.parametrize(
    ("status", "legs", "conditions"),
    [
        (Status.INSUFFICIENT_FUNDS, pay(1, 11, 101), ()),
        (Status.INSUFFICIENT_FUNDS, pay(1, 11, 1), (1, Condition.BALANCE_AT_LEAST, 101)),
        (Status.CONDITION_FAILED, pay(1, 11, 1), (1, Condition.VERSION_EQUALS, 2)),
        (Status.UNKNOWN_ACCOUNT, (31, -1, 11, 1), ()),
        (Status.INVALID, (1, -1, 11, 2), ()),
    ],
)
def test_transaction_that_cannot_commit_is_aborted_at_prepare(
    status: Status, legs: tuple[int, ...], conditions: tuple[int, ...]
) -> None:
    machine = make_machine()
    answer, prepared, decided = apply(machine, cross_prepare_entry(0, legs, conditions, homes=(1, 2)))
    assert isinstance(answer, Applied) and answer.numbers == [0]
    outcome = answer.outcomes[0]
    assert outcome.status == status and machine.state.sessions[ALICE].outcomes == {0: outcome}
    assert prepared == CrossPrepared([], [])
    assert decided == Decided([(TX, Unfinished(2, False, (2,)))], [])
    assert machine.state.cross.unfinished == {TX: Unfinished(2, False, (2,))}
    assert balances(machine) == [100] * 10 and not machine.state.cross.locks
    if status in (Status.INSUFFICIENT_FUNDS, Status.CONDITION_FAILED):
        assert outcome.states == (0, 100, -1, -1), "version and balance are -1 for the remote account"
    assert apply_single_entry(machine, cross_prepare_entry(0, pay(1, 11, 1))).outcomes == [outcome]


def test_conditions_go_to_the_cluster_of_their_account() -> None:
    legs = (1, -30, 11, 10, 2, 0, 21, 20)
    conditions = (11, 1, 5, 2, 2, 0, 1, 1, 30)
    item = CrossItem(4, 9, legs, (1, 2, 1, 3), conditions)
    assert local_part(item, 1) == ((1, -30, 2, 0), (2, 2, 0, 1, 1, 30))
    assert local_part(item, 2) == ((11, 10), (11, 1, 5))
    assert local_part(item, 3) == ((21, 20), ())
    rows = prepare_rows_by_participant(ALICE, item, 7, own=1)
    assert list(rows) == [2, 3]
    assert rows[2] == PrepareRow(ALICE, 4, 7, 9, (11, 10), (11, 1, 5))
    assert (
        run_transaction(make_machine(), 0, pay(1, 2, 1), (2, Condition.VERSION_EQUALS, 0)).status
        == Status.COMMITTED
    )


def test_prepare_of_a_locked_account_has_no_effect() -> None:
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 30)))
    entry = cross_prepare_entry(1, (2, -5, 1, 1, 11, 4))
    answer, prepared = apply(machine, entry)
    assert answer == Applied(ALICE, [], [], [], False)
    assert prepared == CrossPrepared([], [(ALICE, entry.items[0])])
    assert balances(machine)[:2] == [70, 100] and TxId(ALICE, 1) not in machine.state.cross.prepared


def test_prepare_whose_payer_has_moved_away_is_refused_and_aborted_at_the_participants() -> None:
    machine = make_machine()
    answer, prepared, decided = apply(machine, cross_prepare_entry(0, pay(11, 1, 5), homes=(1, 2)))
    assert answer == Applied(ALICE, [], [], [(0, Refusal.WRONG_OWNER)], False)
    assert prepared == CrossPrepared([], []) and not machine.state.sessions[ALICE].outcomes
    unfinished = Unfinished(machine.state.slot, False, (2,))
    assert decided == Decided([(TxId(ALICE, 0), unfinished)], [])
    assert machine.state.cross.unfinished == {TxId(ALICE, 0): unfinished}
    retry_answer = apply_single_entry(machine, cross_prepare_entry(0, pay(11, 1, 5), homes=(1, 2)))
    assert retry_answer.refused == [(0, Refusal.MIGRATING)], "the abort is not acknowledged yet"


def test_a_prepare_of_a_settled_number_or_unknown_session_is_refused() -> None:
    machine = make_machine()
    apply(machine, Transact(ALICE, 4, []))  # declares the transaction numbers below 4 settled
    settled_answer = apply_single_entry(machine, cross_prepare_entry(3, pay(1, 11, 5)))
    assert settled_answer.refused == [(3, Refusal.SESSION_EXPIRED)]
    apply(machine, EvictSessions([ALICE]))
    evicted_answer = apply_single_entry(machine, cross_prepare_entry(9, pay(1, 11, 5)))
    assert evicted_answer.refused == [(9, Refusal.SESSION_EXPIRED)]
    assert balances(machine)[0] == 100


# --- commit and abort at the coordinator ------------------------------------------------


def test_commit_increments_versions_and_stores_the_decision() -> None:
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, (1, -30, 2, 0, 11, 30)))
    row = DecideRow(ALICE, 0, Status.COMMITTED, (1, 70, 0, 100, 1, 130), (2, 4, 0, 1, 4))
    answer, decided = apply(machine, Decide([row]), ballot=Ballot(2, 2))
    outcome = Outcome(Status.COMMITTED, 3, 0, Ballot(2, 2), row.states, row.parts, 1)
    assert answer == Applied(ALICE, [0], [outcome], [], False)
    assert decided == Decided([(TX, Unfinished(2, True, (2,)))], [1, 2])
    assert balances(machine)[:2] == [70, 100] and versions(machine)[:2] == [1, 0]
    cross_state = machine.state.cross
    assert not cross_state.locks and not cross_state.undo and not cross_state.prepared
    assert cross_state.unfinished == {TX: Unfinished(2, True, (2,))}


def test_abort_takes_back_exactly_its_deltas() -> None:
    """An abort subtracts its deltas from the current balance. It does not restore an old balance."""
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, (1, -30, 2, 10, 11, 20)))
    machine.state.accounts[1].balance += 7
    answers, decided = decide(machine, Status.LOCK_CONFLICT)
    assert [answer.outcomes[0].status for answer in answers] == [Status.LOCK_CONFLICT]
    assert decided.freed == [1, 2]
    assert balances(machine)[:2] == [107, 100] and versions(machine)[:2] == [0, 0]


def test_only_the_first_decision_counts() -> None:
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 30)))
    first_answers, _ = decide(machine)
    second_answers, decided = decide(machine, Status.PARTICIPANT_UNAVAILABLE)
    assert second_answers == [] and decided == Decided([], [])
    assert machine.state.sessions[ALICE].outcomes == {0: first_answers[0].outcomes[0]}
    assert balances(machine)[0] == 70


def test_a_decision_on_what_was_never_prepared_has_no_effect() -> None:
    machine = make_machine()
    answers, decided = decide(machine)
    assert answers == [] and decided == Decided([], []) and not machine.state.cross.unfinished


def test_decision_takes_effect_after_its_session_is_evicted() -> None:
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 30)))
    apply(machine, EvictSessions([ALICE]))
    (answer,), decided = decide(machine)
    assert decided.decided == [(TX, Unfinished(2, True, (2,)))]
    assert answer.refused == [], "the client would report that no money has moved"
    assert [outcome.status for outcome in answer.outcomes] == [Status.COMMITTED]
    assert balances(machine)[0] == 70 and versions(machine)[0] == 1


def test_decisions_for_several_sessions_give_each_session_its_answer() -> None:
    machine = make_machine()
    apply(
        machine, cross_prepare_entry(0, pay(1, 11, 30)), cross_prepare_entry(0, pay(2, 12, 30), session=BOB)
    )
    *answers, decided = apply(machine, Decide([DecideRow(BOB, 0, 0), DecideRow(ALICE, 0, 0)]))
    assert {answer.session for answer in answers if isinstance(answer, Applied)} == {ALICE, BOB}
    assert isinstance(decided, Decided) and decided.freed == [2, 1]
    indexes = [answer.outcomes[0].index for answer in answers if isinstance(answer, Applied)]
    assert indexes == [0, 1]


def test_finish_forgets_the_decision_but_not_the_outcome() -> None:
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 30)))
    decide(machine)
    assert machine.state.cross.own_finished_below(9) == 2
    assert apply(machine, Finish([TxRow(ALICE, 0, 2), TxRow(BOB, 5, 1)])) == []
    assert not machine.state.cross.unfinished and 0 in machine.state.sessions[ALICE].outcomes
    assert machine.state.cross.own_finished_below(9) == 9
    apply(machine, Finish([TxRow(ALICE, 0, 2)]))


def test_heap_of_open_transactions_stays_bounded_on_a_follower(monkeypatch: pytest.MonkeyPatch) -> None:
    """``own_finished_below`` prunes the heap of open transactions, but a follower never calls it."""
    monkeypatch.setattr("consensus.core.bank.twophase_state.HEAP_CLEANUP_SIZE_MIN", 8)
    machine = make_machine()
    apply(machine, cross_prepare_entry(0, pay(1, 11, 5)))  # prepared in slot 2, and open until the end
    apply(
        machine, cross_prepare_entry(1, pay(3, 11, 5))
    )  # prepared in slot 3, decided, and not acknowledged until the end
    decide(machine, number=1)
    largest_heap_size = 0
    for number in range(2, 60):
        apply(machine, cross_prepare_entry(number, pay(2, 11, 1)))
        attempt_slot = machine.state.slot
        decide(machine, number=number)
        apply(machine, Finish([TxRow(ALICE, number, attempt_slot)]))
        largest_heap_size = max(largest_heap_size, len(machine.state.cross._coordinating))
    assert largest_heap_size <= 8
    assert machine.state.cross.own_finished_below(1_000) == 2
    decide(machine)
    apply(machine, Finish([TxRow(ALICE, 0, 2)]))
    assert machine.state.cross.own_finished_below(1_000) == 3
    apply(machine, Finish([TxRow(ALICE, 1, 3)]))
    assert machine.state.cross.own_finished_below(1_000) == 1_000


def test_finished_below_stays_at_the_oldest_open_transaction() -> None:
    machine = make_machine()
    finished_below = machine.state.cross.own_finished_below
    for number in range(3):
        apply(machine, cross_prepare_entry(number, pay(number + 1, 11, 5)))  # prepared in slots 2, 3, 4
    apply(machine, cross_prepare_entry(3, pay(4, 11, 500)))  # aborted at prepare, in slot 5
    assert finished_below(6) == 2
    decide(machine, number=1)
    decide(machine, number=0)
    assert finished_below(8) == 2, "the oldest transaction is decided, but not acknowledged"
    apply(machine, Finish([TxRow(ALICE, 1, 3)]))
    assert finished_below(9) == 2
    apply(machine, Finish([TxRow(ALICE, 0, 2)]))
    assert finished_below(10) == 4
    assert copy_of(machine).state.cross.own_finished_below(10) == 4, "a restored replica agrees"
    decide(machine, number=2)
    apply(machine, Finish([TxRow(ALICE, 2, 4)]))
    assert finished_below(12) == 5
    apply(machine, Finish([TxRow(ALICE, 3, 5)]))
    assert finished_below(13) == 13


# --- prepare at a participant -----------------------------------------------------------


def test_yes_vote_locks_the_accounts_and_reports_their_values_after_commit() -> None:
    machine = make_machine(2)
    yes_vote = get_vote(machine, part_entry((11, 20, 12, 0)))
    assert yes_vote == VoteRow(ALICE, 0, 5, Status.COMMITTED, 2, 0, BALLOT, (1, 120, 0, 100), (11, 20, 12, 0))
    assert machine.state.cross.locks == {11: TX, 12: TX} and machine.state.cross.undo == {11: 20, 12: 0}
    assert balances(machine)[0] == 120 and versions(machine)[0] == 0
    repeated_vote = get_vote(machine, part_entry((11, 20, 12, 0)))
    assert repeated_vote == yes_vote and balances(machine)[0] == 120, "the delta is applied only once"


def test_repeated_prepare_gets_a_vote_for_the_highest_attempt_slot() -> None:
    machine = make_machine(2)
    first_vote = get_vote(machine, part_entry((11, 20), attempt_slot=5))
    assert get_vote(machine, part_entry((11, 20), attempt_slot=8)).attempt_slot == 8
    assert get_vote(machine, part_entry((11, 20), attempt_slot=6)).attempt_slot == 8, "never lowered"
    assert first_vote.slot == get_vote(machine, part_entry((11, 20), attempt_slot=8)).slot
    participant_decide(machine, True, attempt_slot=8)
    assert machine.state.cross.finished[TX].attempt_slot == 8


@pytest.mark.parametrize(
    ("status", "legs", "conditions"),
    [
        (Status.INSUFFICIENT_FUNDS, (11, -101), ()),
        (Status.CONDITION_FAILED, (11, 5), (11, Condition.VERSION_EQUALS, 3)),
        (Status.UNKNOWN_ACCOUNT, (31, 5), ()),
        (MOVED, (1, 5), ()),
    ],
)
def test_voting_no_stores_nothing(status: int, legs: tuple[int, ...], conditions: tuple[int, ...]) -> None:
    machine = make_machine(2)
    no_vote = get_vote(machine, part_entry(legs, conditions=conditions))
    assert no_vote.status == status
    assert balances(machine) == [100] * 10
    cross_state = machine.state.cross
    assert not cross_state.locks and not cross_state.prepared and not cross_state.finished


def test_participant_prepare_of_a_locked_account_has_no_effect() -> None:
    machine = make_machine(2)
    get_vote(machine, part_entry((11, 20)))
    entry = part_entry((12, 5, 11, -5), number=1, attempt_slot=6)
    result = participant_prepare(machine, entry)
    assert result.votes == [] and result.locked == entry.rows
    assert balances(machine)[:2] == [120, 100]


def test_each_row_of_a_participant_prepare_gets_a_separate_vote() -> None:
    machine = make_machine(2)
    rows = [PrepareRow(ALICE, n, 5, 9, legs) for n, legs in enumerate([(11, 5), (12, -500), (13, 5)])]
    votes = participant_prepare(machine, PartPrepare(1, 0, rows)).votes
    summaries = [(vote.number, vote.status, vote.index) for vote in votes]
    assert summaries == [(0, 0, 0), (1, Status.INSUFFICIENT_FUNDS, 1), (2, 0, 2)]  # status 0 is a yes


def test_later_attempt_with_different_legs_is_refused_until_the_first_is_aborted() -> None:
    """Account 12 has moved here between the attempts. Repeating the first yes vote would omit its leg."""
    machine = make_machine(2)
    yes_vote = get_vote(machine, part_entry((11, 20)))
    later_attempt = part_entry((11, 20, 12, -5), attempt_slot=99)
    assert get_vote(machine, later_attempt).status == MOVED
    tx = machine.state.cross.prepared[TX]
    assert (tx.attempt_slot, tx.legs) == (yes_vote.attempt_slot, (11, 20)), "the first attempt stays"
    assert balances(machine)[:2] == [120, 100]
    participant_decide(machine, False)
    assert get_vote(machine, later_attempt).status == Status.COMMITTED
    assert balances(machine)[:2] == [120, 95]


def test_tx_id_used_by_two_coordinators_is_prepared_only_for_the_first() -> None:
    """Two coordinators use one TxId for different transactions. A vote on one must not count for both."""
    coordinator = make_machine(2)
    apply(coordinator, cross_prepare_entry(0, pay(11, 1, 30)))
    tx = coordinator.state.cross.prepared[TX]
    no_vote = get_vote(coordinator, part_entry((12, 50), attempt_slot=99))
    assert no_vote.status == MOVED
    assert coordinator.state.cross.prepared == {TX: tx} and tx.attempt_slot == 2
    participant = make_machine(2)
    yes_vote = get_vote(participant, part_entry((11, 20)))
    cluster_3_entry = PartPrepare(3, 0, [PrepareRow(ALICE, 0, 99, 9, (12, 50))])
    assert get_vote(participant, cluster_3_entry).status == MOVED
    assert balances(participant)[:2] == [120, 100]
    assert get_vote(participant, part_entry((11, 20))) == yes_vote
    apply(participant, PartDecide(3, 0, [DecisionRow(ALICE, 0, 99, True)]))  # from the wrong coordinator
    assert participant.state.cross.locks == {11: TX} and versions(participant)[0] == 0
    participant_decide(participant, True)
    assert not participant.state.cross.locks and versions(participant)[0] == 1


# --- commit and abort at a participant --------------------------------------------------


@pytest.mark.parametrize(("commit", "balance", "version"), [(True, 120, 1), (False, 100, 0)])
def test_participant_applies_a_decision_only_once(commit: bool, balance: int, version: int) -> None:
    machine = make_machine(2)
    get_vote(machine, part_entry((11, 20, 12, 0)))
    first_result = participant_decide(machine, commit)
    assert first_result == PartDecided(1, [TxRow(ALICE, 0, 5)], [11, 12], [])
    assert (balances(machine)[0], versions(machine)[:2]) == (balance, [version, 0])
    second_result = participant_decide(machine, commit)
    assert second_result == PartDecided(1, [TxRow(ALICE, 0, 5)], [], []), "acknowledged again, without effect"
    assert participant_decide(machine, not commit).freed == []
    assert balances(machine)[0] == balance and machine.state.cross.finished[TX].commit is commit


def test_a_prepare_after_its_decision_is_ignored() -> None:
    machine = make_machine(2)
    participant_decide(machine, False)
    result = participant_prepare(machine, part_entry((11, 20)))
    assert result.votes == [] and result.locked == [] and balances(machine)[0] == 100


@pytest.mark.parametrize("commit", [True, False])
def test_higher_attempt_slot_starts_a_new_attempt_only_after_an_abort(commit: bool) -> None:
    """A deposed leader may send a duplicate of the same prepare with a different attempt slot."""
    machine = make_machine(2)
    participant_prepare(machine, part_entry((11, 10)))
    participant_decide(machine, commit)
    participant_prepare(machine, part_entry((11, 10), attempt_slot=8))
    assert (TX in machine.state.cross.prepared) == (not commit)


def test_attempts_that_the_coordinator_has_finished_are_forgotten_and_never_prepared_again() -> None:
    machine = make_machine(2)
    for number, attempt_slot in enumerate((4, 6, 8)):
        get_vote(machine, part_entry((11 + number, 20), number=number, attempt_slot=attempt_slot))
        participant_decide(machine, True, number=number, attempt_slot=attempt_slot)
    cross_state = machine.state.cross
    assert len(cross_state.finished) == 3
    participant_prepare(machine, part_entry((15, 1), number=3, attempt_slot=9, finished_below=7))
    assert list(cross_state.finished) == [TxId(ALICE, 2)] and cross_state.finished_below == {1: 7}
    late_result = participant_prepare(machine, part_entry((11, 20), number=0, attempt_slot=4))
    assert late_result.votes == [] and balances(machine)[0] == 120, "forgotten, but not run again"
    participant_decide(machine, True, number=7, attempt_slot=3)
    assert TxId(ALICE, 7) not in cross_state.finished, "attempts below finished_below are not stored"
    participant_decide(machine, True, number=2, attempt_slot=8, finished_below=2)
    assert cross_state.finished_below == {1: 7}, "finished_below never decreases"
    participant_decide(machine, True, number=3, attempt_slot=9, finished_below=10)
    assert not cross_state.finished and cross_state.finished_below == {1: 10}
    assert copy_of(machine).state.digest() == machine.state.digest()


def test_finished_below_is_tracked_per_coordinator() -> None:
    machine = make_machine(2)
    apply(machine, PartDecide(3, 9, []))
    assert get_vote(machine, part_entry((11, 20), attempt_slot=5)).status == 0
    assert machine.state.cross.finished_below == {3: 9}


# --- state transfer and invalid input ---------------------------------------------------


def test_prepared_transaction_survives_a_state_transfer_at_coordinator_and_participant() -> None:
    coordinator, participant = make_machine(1), make_machine(2)
    apply(coordinator, cross_prepare_entry(0, pay(1, 11, 30)))
    get_vote(participant, part_entry((11, 30)))
    coordinator_copy, participant_copy = copy_of(coordinator), copy_of(participant)
    assert coordinator_copy.state.cross.prepared[TX] == coordinator.state.cross.prepared[TX]
    for machine in (coordinator, coordinator_copy):
        decide(machine, Status.COORDINATOR_TIMEOUT)
        assert apply_single_entry(machine, transact(1, pay(1, 2, 100))).outcomes[0].status == Status.COMMITTED
    for machine in (participant, participant_copy):
        participant_decide(machine, False)
    assert coordinator.state.digest() == coordinator_copy.state.digest()
    assert participant.state.digest() == participant_copy.state.digest()


def test_a_cross_item_whose_homes_do_not_match_its_legs_is_invalid() -> None:
    machine = make_machine()
    entry = CrossPrepare(ALICE, 0, [CrossItem(0, 1, pay(1, 11, 5), (1,))])
    assert apply_single_entry(machine, entry).outcomes[0].status == Status.INVALID
    assert balances(machine)[0] == 100
