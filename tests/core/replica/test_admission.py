"""How a leader handles client requests before it proposes them: duplicates, refusals, sessions and locks.

Node 1 leads cluster 1 (accounts 1–10), and node 4 leads cluster 2 (accounts 11–20). Status 0 is committed.
"""

import pytest

from consensus.core import proposal_queue as queue_module
from consensus.core.bank.sessions import Session
from consensus.core.replica import admission as admission_module
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.client import (
    Open,
    Opened,
    Outcome,
    Refusal,
    Refused,
    Replies,
    ResolveRequest,
    Status,
    Submit,
)
from consensus.protocol.messages.entries import (
    Condition,
    CrossPrepare,
    EvictSessions,
    Item,
    MoveInstall,
    MoveReserve,
    Transact,
)
from consensus.protocol.messages.migration import MovedSession
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxDecision, TxPrepare, TxVote, VoteRow
from consensus.protocol.topology import Limits
from consensus.protocol.types import BALLOT_NONE, LEGS_MAX, OPEN_NUMBERS_MAX
from consensus.simulation.wait_die import WaitDie
from tests.core.replica.leading import ALICE, BOB, CONNECTION, LeaderHarness, pay, statuses

OTHER_CONNECTION = 8


def proposed_numbers(node: LeaderHarness) -> list[int]:
    """The numbers of the proposed single-cluster transactions, in log order."""
    value_by_slot = {accept.slot: accept.value for accept in node.proposed}
    batches = [decode_batch(value) for _, value in sorted(value_by_slot.items())]
    entries = [entry for batch in batches for entry in batch.entries if isinstance(entry, Transact)]
    return [item.number for entry in entries for item in entry.items]


def lock(node: LeaderHarness, account: int, number: int = 900) -> None:
    """Lock ``account`` by preparing a transaction that cluster 2 coordinates."""
    row = PrepareRow(BOB, number, attempt_slot=5, began_us=100, legs=(account, 1))
    node.receive_from(4, TxPrepare(2, 0, [row]))
    assert account in node.replica.machine.state.cross.locks


def unlock(node: LeaderHarness, number: int = 900) -> None:
    node.receive_from(4, TxDecision(2, 0, [DecisionRow(BOB, number, attempt_slot=5, commit=False)]))


# --- duplicates ------------------------------------------------------------------------


def test_transaction_is_answered_only_after_it_is_applied() -> None:
    node = LeaderHarness()
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 30)))
    assert proposed_numbers(node) == [0] and node.take_outcomes() == {}
    node.followers_reply = True
    node.wait_ms(100)
    assert node.take_outcomes()[0].states == (1, 70, 1, 130)  # version and balance of each account


def test_duplicate_of_an_in_flight_transaction_is_not_proposed() -> None:
    node = LeaderHarness()
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 30)), Item(0, pay(1, 2, 30)))
    node.submit(Item(0, pay(1, 2, 30)), Item(1, pay(1, 2, 1)))
    node.wait_ms(20)
    assert proposed_numbers(node) == [0, 1] and node.replies == []
    node.followers_reply = True
    node.wait_ms(100)
    assert set(node.take_outcomes()) == {0, 1} and node.balance(1) == 69


def test_stored_outcome_is_returned_without_a_new_log_entry() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 2, 30)))
    first_outcomes = node.take_outcomes()
    slot = node.replica.machine.state.slot
    node.submit(Item(0, pay(1, 2, 30)), connection=OTHER_CONNECTION)
    assert node.take_outcomes(OTHER_CONNECTION) == first_outcomes and node.replica.machine.state.slot == slot


def test_abort_is_stored_and_returned_to_a_retry() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 2, 101)))
    assert node.take_outcomes()[0].status == Status.INSUFFICIENT_FUNDS
    node.submit(Item(0, pay(1, 2, 1)))
    assert node.take_outcomes()[0].status == Status.INSUFFICIENT_FUNDS


# --- refusals --------------------------------------------------------------------------


def test_settled_and_too_high_transaction_numbers_are_refused() -> None:
    node = LeaderHarness()
    node.submit(Item(5, pay(1, 2, 1)), settled_below=5)
    assert list(node.take_outcomes()) == [5]
    too_high = 5 + OPEN_NUMBERS_MAX
    node.submit(Item(4, pay(1, 2, 1)), Item(too_high, pay(1, 2, 1)), Item(6, pay(1, 2, 1)), settled_below=5)
    assert node.take_refusals() == {4: Refusal.SESSION_EXPIRED, too_high: Refusal.OVERLOADED}
    assert list(node.take_outcomes()) == [6] and proposed_numbers(node) == [5, 6]


def test_unknown_session_is_refused_only_after_going_through_the_log() -> None:
    """This leader may be deposed without knowing it, and its successor may have opened the session."""
    node = LeaderHarness()
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 1)), Item(1, pay(1, 2, 1)), session=BOB)
    node.request(ResolveRequest(BOB, [2], (1,)))
    assert node.take_refusals() == {} and proposed_numbers(node) == [0, 1]
    node.followers_reply = True
    node.wait_ms(100)
    assert node.take_refusals() == dict.fromkeys((0, 1, 2), Refusal.SESSION_EXPIRED)
    assert node.balance(1) == 100


def test_settled_below_of_a_request_counts_before_it_is_applied() -> None:
    """A client uses one sequence of numbers for all clusters, so its first number here may be high."""
    node = LeaderHarness()
    high_number = 5 * OPEN_NUMBERS_MAX
    node.submit(Item(high_number, pay(1, 2, 1)), settled_below=high_number)
    assert node.take_outcomes()[high_number].status == Status.COMMITTED


def test_transaction_is_refused_if_another_cluster_owns_the_payer() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(11, 1, 5)), Item(1, pay(11, 12, 5)), Item(2, (1, 5, 21, -5)))
    assert node.take_refusals() == dict.fromkeys((0, 1, 2), Refusal.WRONG_OWNER)
    assert proposed_numbers(node) == [] and node.sent == []


def test_nonexistent_account_aborts_the_transaction_through_the_log() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 31, 5)), Item(1, pay(0, 1, 5)))
    assert statuses(node.take_outcomes()) == dict.fromkeys((0, 1), Status.UNKNOWN_ACCOUNT)


@pytest.mark.parametrize(
    "item",
    [
        Item(0, ()),
        Item(0, (1,)),
        Item(0, (1, -5, 2)),  # an account without a delta
        Item(0, pay(1, 1, 5)),  # the same account twice
        Item(0, (1, -5, 2, 6)),  # the deltas do not sum to zero
        Item(0, (1, 0) * (LEGS_MAX + 1)),
        Item(0, (1, 2**63, 2, -(2**63))),
        Item(0, (11, -5, 2, 6)),
        Item(0, pay(1, 2, 5), (1, 9, 9)),  # an unknown kind of condition
        Item(0, (1, 0) * 6_000),
        Item(0, pay(1, 2, 5), (1, 1, 1) * 5_000),
        Item(0, (77, 0) * 6_000),
    ],
    ids=lambda item: f"{item.legs[:6]}+{item.conditions[:3]}",
)
def test_malformed_transaction_aborts_without_blocking_others(item: Item) -> None:
    """Even a transaction that is too large for any batch must not block the queue."""
    node = LeaderHarness()
    node.submit(item, Item(1, pay(1, 2, 5)))
    outcomes = node.take_outcomes()
    assert statuses(outcomes) == {0: Status.INVALID, 1: Status.COMMITTED}
    assert not node.replica.queue.pending
    node.submit(item)
    assert node.take_outcomes() == {0: outcomes[0]}


def test_malformed_transaction_that_has_strayed_aborts_too() -> None:
    node = LeaderHarness()
    node.request(Submit(ALICE, 0, [Item(0, (1, 5, 2))], strayed=(0,)))
    assert statuses(node.take_outcomes()) == {0: Status.INVALID}


def test_settled_below_too_large_to_store_is_refused() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 2, 5)), settled_below=2**64 - 1)
    assert node.take_refusals() == {0: Refusal.UNSUPPORTED}
    assert node.replica.machine.state.sessions[ALICE].settled_below == 0


def test_full_queue_refuses_requests_with_a_retry_delay() -> None:
    node = LeaderHarness(Limits(queue_transactions=3, batch_transactions=1))
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 1)))
    node.replica.queue.queued += 2  # pretend that the queue is full
    node.submit(Item(1, pay(1, 2, 1)), Item(2, pay(1, 2, 1)))
    (refused,) = node.take_replies(Refused)
    assert (refused.numbers, refused.reason) == ([1, 2], Refusal.OVERLOADED) and refused.retry_after_ms > 0
    node.replica.queue.queued -= 2
    node.followers_reply = True
    node.wait_ms(100)
    node.submit(Item(1, pay(1, 2, 1)))
    assert set(node.take_outcomes()) == {0, 1}


def test_transactions_ordered_after_their_sessions_eviction_are_refused() -> None:
    node = LeaderHarness(sessions=(ALICE, BOB))
    node.propose(EvictSessions([ALICE]))
    node.submit(Item(0, pay(1, 2, 1)))
    assert node.take_refusals() == {0: Refusal.SESSION_EXPIRED}
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 1)), session=BOB)
    node.propose(EvictSessions([BOB]))
    node.submit(Item(1, pay(1, 2, 1)), session=BOB)
    node.wait_ms(10)
    node.followers_reply = True
    node.wait_ms(100)
    assert node.take_outcomes()[0].status == Status.COMMITTED
    assert node.take_refusals() == {1: Refusal.SESSION_EXPIRED}


# --- sessions and connections ------------------------------------------------------------


def test_open_is_answered_only_after_it_is_applied() -> None:
    node = LeaderHarness(sessions=())
    node.followers_reply = False
    node.request(Open(ALICE))
    assert node.take_replies(Opened) == []
    node.followers_reply = True
    node.wait_ms(100)
    assert node.take_replies(Opened) == [Opened(ALICE, cluster=1, settled_below=0)]
    slot = node.replica.machine.state.slot
    node.submit(Item(3, pay(1, 2, 1)), settled_below=3)
    node.request(Open(ALICE), connection=OTHER_CONNECTION)
    assert node.take_replies(Opened, OTHER_CONNECTION) == [Opened(ALICE, cluster=1, settled_below=3)]
    assert node.replica.machine.state.slot == slot + 1


@pytest.mark.parametrize("session", [b"", b"short", b"x" * 17, b"x" * 100_000])
def test_session_id_of_the_wrong_length_is_refused(session: bytes) -> None:
    node = LeaderHarness(sessions=())
    node.request(Open(session))
    assert [refused.reason for refused in node.take_replies(Refused)] == [Refusal.UNSUPPORTED]
    assert not node.replica.machine.state.sessions


def test_exceeding_the_session_limit_evicts_the_longest_idle_session(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission_module, "SESSIONS_MAX", 2)
    node = LeaderHarness(sessions=(ALICE, BOB))
    node.submit(Item(0, pay(1, 2, 1)))
    node.request(Open(b"c" * 16))
    assert list(node.replica.machine.state.sessions) == [ALICE, b"c" * 16]


@pytest.mark.parametrize("sessions_max", [2, 3, 5, 6])
def test_session_in_doubt_is_opened_only_where_nothing_can_have_been_evicted(
    sessions_max: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(admission_module, "SESSIONS_MAX", sessions_max)
    node = LeaderHarness(sessions=(ALICE, BOB))
    node.request(Open(b"c" * 16, in_doubt=True))
    opened = [b"c" * 16] if sessions_max == 6 else []
    assert list(node.replica.machine.state.sessions) == [ALICE, BOB, *opened]


def test_repeated_open_evicts_only_one_session(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission_module, "SESSIONS_MAX", 3)
    node = LeaderHarness(Limits(window_slots=1), sessions=(ALICE, BOB, b"d" * 16))
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 1)))
    for _ in range(5):
        node.request(Open(b"c" * 16))
    assert node.replica.queue.control_count == 2, "one entry evicts a session, and one opens the new session"
    node.followers_reply = True
    node.wait_ms(100)
    assert list(node.replica.machine.state.sessions) == [BOB, b"d" * 16, b"c" * 16]


def test_open_is_not_answered_if_the_same_slot_evicts_the_session() -> None:
    node = LeaderHarness(Limits(window_slots=1))
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 1)))
    node.request(Open(BOB))
    node.replica.queue.add_control(EvictSessions([BOB]))
    node.followers_reply = True
    node.wait_ms(100)
    assert node.take_replies(Opened) == [] and BOB not in node.replica.machine.state.sessions
    node.request(Open(BOB))
    assert [opened.session for opened in node.take_replies(Opened)] == [BOB]


def test_migrated_session_must_be_opened_through_the_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission_module, "SESSIONS_MAX", 2)
    node = LeaderHarness(sessions=(ALICE,))
    stored_outcome = Outcome(Status.COMMITTED, 4, 0, BALLOT_NONE, (), (), payer=11)
    migrated_session = Session(BOB, settled_below=2, used_slot=0)
    migrated_session.outcomes[2] = stored_outcome
    node.replica.queue.add_control(MoveReserve(source=2, number=1, below=0))
    node.replica.queue.add_control(MoveInstall(2, 1, [], [MovedSession(BOB, 2, migrated_session.pack())]))
    node.wait_ms(100)
    node.submit(Item(3, pay(1, 2, 1)), Item(2, pay(1, 2, 1)), session=BOB)
    assert [refused.reason for refused in node.take_replies(Refused)] == [Refusal.SESSION_EXPIRED]
    assert node.take_outcomes() == {2: stored_outcome}
    node.followers_reply = False
    node.request(Open(BOB))
    assert node.take_replies(Opened) == []
    node.followers_reply = True
    node.wait_ms(100)
    assert node.take_replies(Opened) == [Opened(BOB, cluster=1, settled_below=2, is_forgetful=True)]
    assert list(node.replica.machine.state.sessions) == [ALICE, BOB], "no session was evicted"


def test_replies_go_to_the_sessions_latest_connection() -> None:
    node = LeaderHarness()
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 1)))
    node.disconnect(CONNECTION)
    node.submit(Item(0, pay(1, 2, 1)), connection=OTHER_CONNECTION)
    node.followers_reply = True
    node.wait_ms(100)
    assert list(node.take_outcomes(OTHER_CONNECTION)) == [0] and node.take_replies(Replies, None) == []


def test_no_reply_is_sent_to_a_closed_connection() -> None:
    node = LeaderHarness()
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 1)))
    node.disconnect(CONNECTION)
    node.followers_reply = True
    node.wait_ms(100)
    assert node.take_replies(Replies, None) == []
    node.submit(Item(0, pay(1, 2, 1)), connection=OTHER_CONNECTION)
    assert list(node.take_outcomes(OTHER_CONNECTION)) == [0], "any connection gets the outcome"
    node.disconnect(OTHER_CONNECTION)
    node.disconnect(OTHER_CONNECTION)  # a second disconnect is harmless


def test_reconnected_session_survives_the_closing_of_its_old_connection() -> None:
    node = LeaderHarness()
    node.request(Open(ALICE), connection=OTHER_CONNECTION)
    node.disconnect(CONNECTION)
    node.submit(Item(0, pay(1, 2, 1)), connection=OTHER_CONNECTION)
    assert list(node.take_outcomes(OTHER_CONNECTION)) == [0]


# --- losing leadership -----------------------------------------------------------------------


def test_deposed_leader_refuses_only_the_transactions_that_it_has_not_proposed() -> None:
    node = LeaderHarness(Limits(window_slots=1))
    node.followers_reply = False
    node.submit(Item(0, pay(1, 2, 1)))
    node.submit(Item(1, pay(1, 2, 1)))
    node.depose()
    assert node.take_refusals() == {1: Refusal.NOT_LEADER}
    node.submit(Item(2, pay(1, 2, 1)))
    node.request(Open(BOB), ResolveRequest(ALICE, [0]))
    assert node.take_refusals() == {2: Refusal.NOT_LEADER, 0: Refusal.NOT_LEADER}
    assert node.take_outcomes() == {} and proposed_numbers(node) == [0]


def test_deposed_leader_refuses_transactions_that_wait_for_a_lock() -> None:
    node = LeaderHarness()
    lock(node, account=1)
    node.submit(Item(0, pay(1, 2, 1)))
    node.depose()
    assert node.take_refusals() == {0: Refusal.NOT_LEADER}


# --- locks -----------------------------------------------------------------------------


def test_transaction_waits_for_a_lock_and_then_runs() -> None:
    node = LeaderHarness(policy=WaitDie)
    lock(node, account=1)
    node.submit(Item(0, pay(1, 2, 1)), Item(1, pay(3, 4, 1)), Item(2, pay(2, 3, 1)))
    assert set(node.take_outcomes()) == {1}, "transaction 2 queues behind transaction 0 for account 2"
    node.submit(Item(0, pay(1, 2, 1)))
    unlock(node)
    assert list(node.take_outcomes()) == [0, 2]


def test_lock_timeout_aborts_the_transaction_through_the_log() -> None:
    node = LeaderHarness(policy=WaitDie)
    lock(node, account=1)
    node.submit(Item(0, pay(1, 2, 1)))
    node.wait_ms(99)
    assert node.take_outcomes() == {}
    node.wait_ms(1)
    assert node.take_outcomes()[0].status == Status.LOCK_TIMEOUT
    unlock(node)
    assert node.balance(1) == 100


def test_lock_timeout_that_cannot_be_logged_becomes_a_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the transaction would stay pending under this leader, which would ignore its retries."""
    node = LeaderHarness(policy=WaitDie)
    lock(node, account=1)
    for number in range(4):
        node.submit(Item(number, pay(1, 2, 1)))
    monkeypatch.setattr(queue_module, "CONTROL_MAX", 3)
    node.wait_ms(100)
    assert statuses(node.take_outcomes()) == dict.fromkeys(range(3), Status.LOCK_TIMEOUT)
    assert node.take_refusals() == {3: Refusal.OVERLOADED}
    unlock(node)
    node.submit(Item(3, pay(1, 2, 1)))
    assert node.take_outcomes()[3].status == Status.COMMITTED


def test_transaction_that_finds_a_lock_when_applied_waits_and_is_proposed_again() -> None:
    """The account is free when the transaction is proposed, but a prepare earlier in the log locks it."""
    node = LeaderHarness(Limits(window_slots=4))
    node.followers_reply = False
    node.receive_from(4, TxPrepare(2, 0, [PrepareRow(BOB, 900, attempt_slot=5, began_us=100, legs=(1, 1))]))
    node.replica.scheduler.claims.clear()  # the leader forgets that the prepare needs account 1
    node.submit(Item(0, pay(1, 2, 1)))
    node.wait_ms(5)
    assert proposed_numbers(node) == [0]
    node.followers_reply = True
    node.wait_ms(80)  # the accepts are sent again
    assert node.take_outcomes() == {} and node.take_refusals() == {}
    unlock(node)
    assert node.take_outcomes()[0].status == Status.COMMITTED and proposed_numbers(node) == [0, 0]


# --- across clusters -----------------------------------------------------------------------


def receive_vote(node: LeaderHarness, number: int = 0, status: int = 0) -> None:
    """Cluster 2 votes on Alice's prepared transaction ``number``. Status 0 means yes."""
    prepared = node.replica.machine.state.cross.prepared
    slot = next(attempt.attempt_slot for tx, attempt in prepared.items() if tx.number == number)
    node.receive_from(4, TxVote(2, [VoteRow(ALICE, number, slot, status, 3, 0, BALLOT_NONE, (1, 105))]))


def test_cross_cluster_transaction_is_answered_when_it_is_decided() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 11, 5)))
    assert [type(send.message) for send in node.sent] == [TxPrepare]
    node.submit(Item(0, pay(1, 11, 5)))
    assert node.take_outcomes() == {} and node.balance(1) == 95
    receive_vote(node)
    outcome = node.take_outcomes()[0]
    assert outcome.status == Status.COMMITTED and outcome.states == (1, 95, 1, 105)
    assert outcome.parts == (2, 3, 0, 0, 0)  # cluster, slot, index and ballot from the vote


def test_retry_keeps_the_arrival_time_of_the_first_attempt() -> None:
    node = LeaderHarness(policy=WaitDie)
    node.submit(Item(0, pay(1, 11, 5), (), began_us=77), Item(1, pay(2, 11, 5)))
    ages = {
        item.number: item.began_us
        for accept in node.proposed
        for entry in decode_batch(accept.value).entries
        if isinstance(entry, CrossPrepare)
        for item in entry.items
    }
    assert ages == {0: 77, 1: node.now_us}


def test_the_bank_takes_no_age_from_a_client() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 11, 5), (), began_us=77))
    (prepare,) = [send.message for send in node.sent]
    assert prepare.rows[0].began_us == node.now_us


def test_younger_transaction_aborts_and_unblocks_the_waiters_behind_it() -> None:
    """``began_us`` is an arrival time, so Bob's transaction (100) is younger than Alice's number 2 (50)."""
    node = LeaderHarness(policy=WaitDie)
    node.submit(Item(0, pay(1, 11, 5), (), began_us=10**17))
    node.receive_from(4, TxPrepare(2, 0, [PrepareRow(BOB, 0, 9, began_us=100, legs=(1, 4, 2, -4))]))
    node.submit(Item(1, pay(2, 3, 1)), Item(2, pay(1, 12, 5), (), began_us=50))
    assert len(node.replica.scheduler.waiters) == 3
    node.sent.clear()
    receive_vote(node)
    votes = [vote for send in node.sent if isinstance(send.message, TxVote) for vote in send.message.rows]
    assert [(vote.session, vote.status) for vote in votes] == [(BOB, Status.LOCK_CONFLICT)]
    assert node.take_outcomes()[1].status == Status.COMMITTED and not node.replica.scheduler.waiters


def test_prepare_is_not_resent_after_its_log_entry_is_refused() -> None:
    """The leader admits the transaction, but its session is evicted before its entry is applied."""
    node = LeaderHarness()
    node.followers_reply = False
    node.submit(Item(5, pay(3, 4, 1)), session=ALICE)
    node.propose(EvictSessions([ALICE]))
    node.submit(Item(0, pay(1, 11, 5)))
    node.wait_ms(10)
    node.followers_reply = True
    node.wait_ms(100)
    assert node.take_refusals() == {0: Refusal.SESSION_EXPIRED}
    node.sent.clear()
    node.wait_ms(200)
    assert [send.message for send in node.sent if isinstance(send.message, TxPrepare)] == []
    assert not node.replica.coordinator.busy and node.replica.scheduler.is_idle()


# --- resolve: a client demands a final outcome -----------------------------------------


def test_resolve_returns_known_outcomes_aborts_new_numbers_and_refuses_undecided_ones() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 2, 5)), Item(1, pay(3, 11, 5)))
    first_outcome = node.take_outcomes()[0]
    node.request(ResolveRequest(ALICE, [0, 1, 2], (1, 3, 1)))
    outcomes = node.take_outcomes()
    assert outcomes[0] == first_outcome and outcomes[2].status == Status.COORDINATOR_TIMEOUT
    assert node.take_refusals() == {1: Refusal.IN_DOUBT}
    node.submit(Item(2, pay(1, 2, 5)))
    assert node.take_outcomes() == {2: outcomes[2]} and node.balance(1) == 95


def test_resolve_without_a_payer_aborts_only_what_cannot_have_run_elsewhere() -> None:
    node = LeaderHarness()
    node.request(ResolveRequest(ALICE, [0, 1], only_here=(1,)))
    assert node.take_refusals() == {0: Refusal.NO_PAYER} and list(node.take_outcomes()) == [1]
    assert list(node.replica.machine.state.sessions[ALICE].outcomes) == [1]
    node.request(ResolveRequest(ALICE, [1]))  # an earlier release has stored such aborts for any caller
    assert node.take_refusals() == {1: Refusal.NO_PAYER}


def test_resolve_for_an_unknown_session_is_refused() -> None:
    node = LeaderHarness()
    node.request(ResolveRequest(BOB, [0, 4]))
    assert node.take_refusals() == dict.fromkeys((0, 4), Refusal.SESSION_EXPIRED)


def test_resolving_many_numbers_does_not_block_the_queue() -> None:
    """A single entry with all these numbers would be too large for any batch."""
    node = LeaderHarness()
    numbers = list(range(OPEN_NUMBERS_MAX))
    node.request(ResolveRequest(ALICE, numbers, (1,) * len(numbers)))
    node.wait_ms(100)
    outcomes = node.take_outcomes()
    assert sorted(outcomes) == numbers and set(statuses(outcomes).values()) == {Status.COORDINATOR_TIMEOUT}
    assert not node.replica.queue.pending
    node.request(Open(BOB))
    assert len(node.take_replies(Opened)) == 1


def test_transaction_with_only_zero_deltas_and_no_condition_is_invalid() -> None:
    node = LeaderHarness()
    version_condition = (1, Condition.VERSION_EQUALS, 0)
    node.submit(
        Item(0, (1, 0, 2, 0)),
        Item(1, (1, 0, 11, 0)),
        Item(2, (1, 0, 2, 0), version_condition),
        Item(3, (1, 5, 2, -5)),
        Item(4, (1, 0, 2, -1, 3, 1)),
    )
    node.wait_ms(100)
    assert statuses(node.take_outcomes()) == {0: Status.INVALID, 1: Status.INVALID, 2: 0, 3: 0, 4: 0}
