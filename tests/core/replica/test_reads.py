"""When a replica answers, delays or refuses a read, at each consistency level.

Node 1, the node under test, starts as the leader of nodes 1–3. Node 4 leads cluster 2.
"""

import pytest

from consensus.core.context import Context
from consensus.core.paxos.reads import ReadIndex
from consensus.core.replica import reads as reads_module
from consensus.protocol.messages.client import (
    Leads,
    Level,
    Read,
    ReadItem,
    ReadRefused,
    ReadReplies,
    ReadResult,
    Refusal,
    Status,
    WhoLeads,
)
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.paxos import Heartbeat, HeartbeatAck, IndexQuery, IndexReply
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxDecision, TxPrepare
from tests.core.replica.leading import BOB, LATER_BALLOT, LeaderHarness, pay

STRONG_LEVELS = [Level.LINEARIZABLE, Level.LEASE, Level.BOUNDED]


def read(
    node: LeaderHarness, *accounts: int, level: int = 0, request: int = 1, versions: tuple[int, ...] = ()
) -> None:
    node.request(Read([ReadItem(request, accounts, level, 0, versions)]))


def take_read_values(node: LeaderHarness) -> dict[int, tuple[int, ...]]:
    """Remove and return the results by request id. Each is a flat tuple of (version, balance) pairs."""
    replies = node.take_replies(ReadReplies)
    return {result.request: result.values for reply in replies for result in reply.results}


def take_read_refusals(node: LeaderHarness) -> dict[int, int]:
    """Remove the refusals of reads, and return their reasons by request id."""
    return {request: reply.reason for reply in node.take_replies(ReadRefused) for request in reply.requests}


def prepare(node: LeaderHarness, account: int, delta: int) -> None:
    """Prepare a change of ``account`` for a transaction that cluster 2 coordinates."""
    row = PrepareRow(BOB, number=900, attempt_slot=5, began_us=100, legs=(account, delta))
    node.receive_from(4, TxPrepare(2, 0, [row]))


def decide(node: LeaderHarness, commit: bool) -> None:
    """Deliver the decision of cluster 2 on the transaction from :func:`prepare`."""
    node.receive_from(4, TxDecision(2, 0, [DecisionRow(BOB, number=900, attempt_slot=5, commit=commit)]))


# --- levels ----------------------------------------------------------------------------


@pytest.mark.parametrize("level", list(Level))
def test_every_level_reads_committed_balances(level: Level) -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 2, 30)))
    node.request(Read([ReadItem(5, (2, 1, 3), level)]))
    (reply,) = node.take_replies(ReadReplies)
    assert reply.results == [ReadResult(5, node.replica.machine.state.slot, (1, 130, 1, 70, 0, 100))]


@pytest.mark.parametrize("level", STRONG_LEVELS)
def test_strong_reads_wait_for_a_round_that_starts_after_they_arrive(level: Level) -> None:
    node = LeaderHarness()
    node.followers_reply = False
    read(node, 1, level=level)
    assert take_read_values(node) == {}
    leader = node.replica.leader
    assert leader is not None
    node.receive_from(2, HeartbeatAck(leader.ballot, leader.heartbeats.round - 1, 0, 0))
    assert take_read_values(node) == {}, "an earlier round does not count"
    node.receive_from(2, HeartbeatAck(LATER_BALLOT, leader.heartbeats.round, 0, 0))
    node.receive_from(5, HeartbeatAck(leader.ballot, leader.heartbeats.round, 0, 0))
    assert take_read_values(node) == {}, "acks in another ballot or from another cluster do not count"
    node.receive_from(2, HeartbeatAck(leader.ballot, leader.heartbeats.round, 0, 0))
    assert take_read_values(node) == {1: (0, 100)}


def test_reads_that_arrive_during_a_round_join_the_next_round() -> None:
    node = LeaderHarness()
    node.followers_reply = False
    read(node, 1, request=1)
    leader = node.replica.leader
    assert leader is not None
    first_round = leader.heartbeats.round
    read(node, 2, request=2)
    read(node, 3, request=3)
    assert leader.heartbeats.round == first_round
    node.receive_from(3, HeartbeatAck(leader.ballot, first_round, 0, 0))
    assert set(take_read_values(node)) == {1} and leader.heartbeats.round == first_round + 1
    node.receive_from(2, HeartbeatAck(leader.ballot, leader.heartbeats.round, 0, 0))
    assert set(take_read_values(node)) == {2, 3}


def test_eventual_read_needs_no_reply_from_followers() -> None:
    node = LeaderHarness()
    node.followers_reply = False
    read(node, 1, level=Level.EVENTUAL)
    assert take_read_values(node) == {1: (0, 100)}


def test_read_your_writes_is_answered_if_the_requested_versions_are_applied() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 2, 30)))
    node.followers_reply = False
    read(node, 1, 2, level=Level.RYW, versions=(1, 1))
    assert take_read_values(node) == {1: (1, 70, 1, 130)}
    read(node, 1, 2, level=Level.RYW, versions=(1, 2))
    assert take_read_values(node) == {} and take_read_refusals(node) == {}, (
        "a missing version makes the leader wait for a round"
    )
    node.followers_reply = True
    node.wait_ms(200)
    assert (take_read_values(node), take_read_refusals(node)) == ({}, {1: Refusal.VERSION_UNKNOWN}), (
        "the account never had that version"
    )


def test_read_your_writes_waits_for_a_pending_decision() -> None:
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    read(node, 1, level=Level.RYW, versions=(1,))
    read(node, 1, level=Level.RYW, request=2, versions=(2,))
    node.wait_ms(100)
    assert (take_read_values(node), take_read_refusals(node)) == ({}, {})
    decide(node, commit=True)
    node.wait_ms(100)
    assert take_read_values(node) == {1: (1, 105)}
    assert take_read_refusals(node) == {2: Refusal.VERSION_UNKNOWN}


def test_deposed_leader_answers_only_the_weak_levels() -> None:
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 2, 30)))
    node.depose()
    node.take_replies(ReadReplies)
    for request, level in enumerate(Level):
        read(node, 1, level=level, request=request, versions=(1,))
    read(node, 1, level=Level.RYW, request=9, versions=(2,))
    assert take_read_values(node) == {int(Level.RYW): (1, 70), int(Level.EVENTUAL): (1, 70)}
    assert take_read_refusals(node) == dict.fromkeys([*map(int, STRONG_LEVELS), 9], Refusal.NOT_LEADER)


# --- at a follower -----------------------------------------------------------------------


def make_follower() -> LeaderHarness:
    """Make node 1 a follower of node 2. It cannot tell yet how stale its state is."""
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 2, 30)))
    node.depose()
    node.receive_from(2, Heartbeat(LATER_BALLOT, 1, 0, 0, 0, ask=False))
    node.replies.clear()
    node.sent.clear()
    return node


def take_query_nonces(node: LeaderHarness) -> list[int]:
    """Clear the sent messages, and return the nonces of the index queries among them (all to node 2)."""
    query_sends = [send for send in node.sent if isinstance(send.message, IndexQuery)]
    node.sent.clear()
    assert all(send.to == (2,) and not send.after for send in query_sends)
    return [send.message.nonce for send in query_sends]  # type: ignore[attr-defined]


def test_follower_has_one_index_query_in_flight_at_a_time() -> None:
    node = make_follower()
    read(node, 1, request=1)
    (first_nonce,) = take_query_nonces(node)
    read(node, 2, request=2)
    read(node, 3, request=3, level=Level.LEASE)
    assert take_query_nonces(node) == []
    node.receive_from(2, IndexReply(first_nonce + 7, 0))
    assert take_read_values(node) == {}, "a reply with another nonce is ignored"
    node.receive_from(2, IndexReply(first_nonce, 0))
    assert take_read_values(node) == {1: (1, 70)}
    (second_nonce,) = take_query_nonces(node)
    node.receive_from(2, IndexReply(first_nonce, 0))
    assert take_read_values(node) == {}, "a duplicate of the first reply is ignored"
    node.receive_from(2, IndexReply(second_nonce, 0))
    assert set(take_read_values(node)) == {2, 3} and not node.replica.reads.pending


def test_follower_refuses_a_read_if_it_does_not_reach_the_index_in_time() -> None:
    node = make_follower()
    read(node, 1)
    slot = node.replica.machine.state.slot
    node.receive_from(2, IndexReply(*take_query_nonces(node), slot + 1))
    assert take_read_values(node) == {}
    node.wait_ms(500)
    assert take_read_refusals(node) == {1: Refusal.UNAVAILABLE} and not node.replica.reads.pending


def test_unanswered_index_query_is_repeated_with_the_same_nonce() -> None:
    node = make_follower()
    read(node, 1)
    (nonce,) = take_query_nonces(node)
    node.wait_ms(49)
    assert take_query_nonces(node) == []
    node.wait_ms(1)
    assert take_query_nonces(node) == [nonce]


def test_each_restart_of_a_node_begins_with_a_different_nonce() -> None:
    first_nonces = {Context(1, LeaderHarness().topology, seed).first_nonce for seed in range(200)}
    assert len(first_nonces) == 200 and all(0 < nonce < 1 << 62 for nonce in first_nonces)


@pytest.mark.parametrize(("requested_ms", "expected_ms"), [(0, 500), (80, 80), (10**9, 60_000)])
def test_read_waits_as_long_as_the_client_requests(requested_ms: int, expected_ms: int) -> None:
    """A request for 0 ms gets the default wait, and a very long wait is capped."""
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    node.request(Read([ReadItem(1, (1,), wait_ms=requested_ms)]))
    node.wait_ms(expected_ms - 1)
    assert take_read_refusals(node) == {}
    node.wait_ms(1)
    assert take_read_refusals(node) == {1: Refusal.IN_DOUBT} and not node.replica.reads.pending


def test_follower_also_waits_for_the_decision_on_a_read_in_doubt() -> None:
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    node.depose()
    node.receive_from(2, Heartbeat(LATER_BALLOT, 1, 0, 0, 0, ask=False))
    read(node, 1, request=7)
    node.sent = [send for send in node.sent if isinstance(send.message, IndexQuery)]
    node.receive_from(2, IndexReply(*take_query_nonces(node), 0))
    assert take_read_values(node) == {}
    node.wait_ms(500)
    assert take_read_refusals(node) == {7: Refusal.IN_DOUBT}


def test_repeated_read_in_doubt_is_answered_once() -> None:
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    for _ in range(5):
        read(node, 1)
    decide(node, commit=True)
    assert [len(reply.results) for reply in node.take_replies(ReadReplies)] == [1]


def test_leader_answers_an_index_query_after_a_round_that_starts_later() -> None:
    node = LeaderHarness()
    node.followers_reply = False
    node.receive_from(2, IndexQuery(nonce=5))
    node.receive_from(2, IndexQuery(nonce=5))
    leader = node.replica.leader
    assert leader is not None
    node.receive_from(3, HeartbeatAck(leader.ballot, leader.heartbeats.round - 1, 0, 0))
    assert not [send for send in node.sent if isinstance(send.message, IndexReply)]
    node.receive_from(3, HeartbeatAck(leader.ballot, leader.heartbeats.round, 0, 0))
    watermark = node.replica.acceptor.log.watermark
    (reply,) = [send for send in node.sent if isinstance(send.message, IndexReply)]
    assert (reply.to, reply.message) == ((2,), IndexReply(5, watermark))
    assert not node.replica.reads.pending


def test_index_queries_and_reads_in_doubt_count_towards_the_waiting_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(reads_module, "READS_WAITING_MAX", 2)
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    read(node, 1, request=1)
    node.followers_reply = False
    node.receive_from(2, IndexQuery(nonce=5))
    node.receive_from(3, IndexQuery(nonce=6))
    read(node, 2, request=2)
    assert take_read_refusals(node) == {2: Refusal.OVERLOADED}


# --- refusals --------------------------------------------------------------------------


@pytest.mark.parametrize("level", list(Level))
def test_reads_of_foreign_or_nonexistent_accounts_are_refused(level: Level) -> None:
    node = LeaderHarness()
    account_lists = [(1, 11), (31,), (0,), (-1,), (1,)]  # 11 belongs to cluster 2; 31, 0 and -1 do not exist
    items = [ReadItem(request, accounts, level) for request, accounts in enumerate(account_lists)]
    node.request(Read(items))
    unknown_account = -Status.UNKNOWN_ACCOUNT  # a refusal reports a Status as a negative reason
    assert take_read_refusals(node) == {
        0: Refusal.WRONG_OWNER,
        1: unknown_account,
        2: unknown_account,
        3: unknown_account,
    }
    assert set(take_read_values(node)) == {4}


def test_reads_beyond_the_waiting_limit_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reads_module, "READS_WAITING_MAX", 2)
    node = LeaderHarness()
    node.followers_reply = False
    node.request(Read([ReadItem(n, (1,)) for n in range(2)]))
    node.request(Read([ReadItem(2, (1,)), ReadItem(3, (1,), Level.EVENTUAL)]))
    assert take_read_refusals(node) == {2: Refusal.OVERLOADED} and set(take_read_values(node)) == {3}
    node.followers_reply = True
    node.wait_ms(200)
    assert set(take_read_values(node)) == {0, 1}
    read(node, 1, request=4)
    assert set(take_read_values(node)) == {4}


# --- in doubt --------------------------------------------------------------------------


@pytest.mark.parametrize(("commit", "expected"), [(True, (1, 105)), (False, (0, 100))])
def test_strong_read_waits_for_the_decision(commit: bool, expected: tuple[int, int]) -> None:
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    read(node, 2, 1)
    read(node, 3, request=2)
    assert take_read_values(node) == {2: (0, 100)}, "only the read of the prepared account waits"
    decide(node, commit)
    assert take_read_values(node) == {1: (0, 100, *expected)}


@pytest.mark.parametrize("level", [Level.RYW, Level.EVENTUAL])
def test_weak_read_returns_the_committed_balance_of_a_prepared_account(level: Level) -> None:
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    read(node, 1, level=level)
    assert take_read_values(node) == {1: (0, 100)}


def test_read_at_the_coordinator_does_not_wait_for_the_decision() -> None:
    """Nobody learns of a commit before the coordinator's log has it, so the old balance is still correct."""
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 11, 5)))
    assert 1 in node.replica.machine.state.cross.locks
    read(node, 1)
    assert take_read_values(node) == {1: (0, 100)}


def test_read_in_doubt_is_refused_after_its_timeout() -> None:
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    read(node, 1)
    node.wait_ms(499)
    assert take_read_values(node) == {} and take_read_refusals(node) == {}
    node.wait_ms(150)  # long enough for the next round to be confirmed
    assert take_read_refusals(node) == {1: Refusal.IN_DOUBT} and not node.replica.reads.pending
    decide(node, commit=True)
    assert take_read_values(node) == {}


# --- losing leadership ---------------------------------------------------------------------


def test_deposed_leader_refuses_all_waiting_reads() -> None:
    node = LeaderHarness()
    prepare(node, account=1, delta=5)
    read(node, 1, request=1)  # in doubt
    node.followers_reply = False
    read(node, 2, request=2)  # waits for the current round
    read(node, 3, request=3)  # waits for the next round
    node.depose()
    assert take_read_refusals(node) == dict.fromkeys((1, 2, 3), Refusal.NOT_LEADER)
    assert not node.replica.reads.pending
    decide(node, commit=True)
    assert take_read_values(node) == {}


def test_clients_are_told_the_leader_on_request_and_when_it_changes() -> None:
    node = LeaderHarness()
    node.take_replies(Leads)
    node.request(WhoLeads())
    assert [(leads.cluster, leads.leader) for leads in node.take_replies(Leads)] == [(1, 1)]
    node.depose()
    assert [leads.leader for leads in node.take_replies(Leads)] == [0]  # 0: no known leader
    node.request(WhoLeads())
    assert [(leads.ballot, leads.leader) for leads in node.take_replies(Leads)] == [(LATER_BALLOT, 0)]


# --- the ReadIndex class ---------------------------------------------------------------------


def test_read_is_ready_once_its_round_is_confirmed_and_its_slot_is_applied() -> None:
    """The letters stand for reads. Each is added with the slot that must be applied before its answer."""
    index = ReadIndex()
    index.add(5, "a")
    index.add(7, "b")
    index.start(3)  # round 3 begins
    index.add(7, "c")
    assert len(index) == 3 and index.round_open
    assert index.ready(confirmed=2, applied=9) == [] and index.ready(confirmed=3, applied=6) == []
    assert index.ready(confirmed=4, applied=7) == ["a", "b"]
    assert index.ready(confirmed=9, applied=9) == [], "read c has not joined a round yet"
    index.start(10)
    index.start(11)
    index.add(8, "d")
    assert index.drain() == ["c", "d"] and len(index) == 0 and not index.round_open
