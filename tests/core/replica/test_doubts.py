"""How the coordinator's leader answers retrying clients, and participants that ask for a decision.

Node 1 leads the coordinator, cluster 1. Node 4 leads cluster 2, and node 7 leads cluster 3.
"""

import pytest

from consensus.core.bank.twophase_state import Unfinished
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Refusal
from consensus.protocol.messages.entries import (
    CrossItem,
    CrossPrepare,
    Item,
    PartDecide,
    PartPrepare,
    Resolve,
)
from consensus.protocol.messages.txn import (
    DecisionRow,
    PrepareRow,
    TxAck,
    TxDecision,
    TxPending,
    TxPrepare,
    TxResolve,
    TxRow,
    TxVote,
    VoteRow,
)
from consensus.protocol.types import BALLOT_NONE, TxId
from tests.core.replica.leading import ALICE, BOB, LeaderHarness, pay

LEGS = pay(1, 11, 5)
"""A transfer from cluster 1 to cluster 2."""


def query_decision(
    node: LeaderHarness, session: bytes = ALICE, number: int = 0, attempt_slot: int = 9
) -> list[Message]:
    """Cluster 2 asks for the decision on an attempt. Returns the messages that the leader sends back."""
    node.sent.clear()
    node.receive_from(4, TxResolve(2, [TxRow(session, number, attempt_slot)]))
    return [send.message for send in node.sent]


def yes_vote(attempt_slot: int) -> TxVote:
    """Cluster 2's vote for the transfer. A commit gives account 11 version 1 and a balance of 105."""
    row = VoteRow(ALICE, 0, attempt_slot, status=0, slot=3, index=0, ballot=BALLOT_NONE, states=(1, 105))
    return TxVote(2, [row])


def commit_transfer(node: LeaderHarness) -> int:
    """Submit the transfer, and commit it with a yes vote from cluster 2. Returns its attempt slot."""
    node.submit(Item(0, LEGS))
    ((_, prepared),) = node.replica.machine.state.cross.prepared.items()
    node.receive_from(4, yes_vote(prepared.attempt_slot))
    assert node.take_outcomes()[0].status == 0  # committed
    return prepared.attempt_slot


def decisions(messages: list[Message]) -> list[DecisionRow]:
    return [row for message in messages if isinstance(message, TxDecision) for row in message.rows]


def proposed_entries(node: LeaderHarness, kind: type) -> list[object]:
    accept_by_slot = {accept.slot: accept for accept in node.proposed}
    batches = [decode_batch(accept.value) for accept in accept_by_slot.values()]
    return [entry for batch in batches for entry in batch.entries if type(entry) is kind]


def sent_prepare_slots(node: LeaderHarness) -> list[int]:
    """The attempt slots in the prepare messages that the leader has sent to participants."""
    prepares = [send.message for send in node.sent if isinstance(send.message, TxPrepare)]
    return [row.attempt_slot for prepare in prepares for row in prepare.rows]


def test_query_returns_a_decision_that_is_not_acknowledged_yet() -> None:
    node = LeaderHarness()
    attempt_slot = commit_transfer(node)
    replies = query_decision(node, attempt_slot=attempt_slot)
    assert decisions(replies) == [DecisionRow(ALICE, 0, attempt_slot, commit=True)]


def test_what_everybody_acknowledged_does_not_commit_a_second_time() -> None:
    """A deposed leader's prepare reaches the participant after the transaction is finished and forgotten.

    The participant prepares it again and asks for the decision. It must be told to abort this attempt.
    """
    node = LeaderHarness()
    attempt_slot = commit_transfer(node)
    node.receive_from(4, TxAck(2, [TxRow(ALICE, 0, attempt_slot)]))
    node.wait_ms(100)
    assert not node.replica.machine.state.cross.unfinished
    replies = query_decision(node, attempt_slot=attempt_slot + 7)
    assert decisions(replies) == [DecisionRow(ALICE, 0, attempt_slot + 7, commit=False)]


def test_query_for_an_undecided_transaction_is_answered_as_pending() -> None:
    node = LeaderHarness()
    node.submit(Item(0, LEGS))
    assert [type(message) for message in query_decision(node)] == [TxPending]


def test_attempt_that_its_slot_did_not_prepare_is_aborted_and_can_be_retried() -> None:
    """The applied slot did not prepare this attempt, so neither participant nor client has to wait."""
    node = LeaderHarness()
    attempt_slot = node.replica.machine.state.slot
    replies = query_decision(node, attempt_slot=attempt_slot)
    assert decisions(replies) == [DecisionRow(ALICE, 0, attempt_slot, commit=False)]
    node.submit(Item(0, LEGS))
    assert [tx.number for tx in node.replica.machine.state.cross.prepared] == [0]
    assert proposed_entries(node, Resolve) == []


@pytest.mark.parametrize("session", [ALICE, BOB], ids=["open", "unknown"])
def test_query_for_a_future_slot_is_pending_until_the_log_reaches_it(session: bytes) -> None:
    """A deposed leader gave the attempt a slot that this log has not reached.

    The query stays pending even for an unknown session, because another leader may have opened that session.
    """
    node = LeaderHarness()
    attempt_slot = node.replica.machine.state.slot + 3
    node.followers_reply = False
    replies = query_decision(node, session, attempt_slot=attempt_slot)
    assert [type(message) for message in replies] == [TxPending]
    node.followers_reply = True
    query_count = 1
    while not (decision_rows := decisions(query_decision(node, session, attempt_slot=attempt_slot))):
        node.wait_ms(50)
        query_count += 1
    assert decision_rows == [DecisionRow(session, 0, attempt_slot, commit=False)]
    assert query_count <= 4, "each query advances an idle log by one slot"
    node.submit(Item(0, LEGS))
    assert [tx.number for tx in node.replica.machine.state.cross.prepared] == [0]


def test_cluster_that_was_not_a_participant_is_told_to_abort() -> None:
    node = LeaderHarness()
    attempt_slot = commit_transfer(node)
    node.sent.clear()
    node.receive_from(7, TxResolve(3, [TxRow(ALICE, 0, attempt_slot)]))
    replies = [send.message for send in node.sent]
    assert decisions(replies) == [DecisionRow(ALICE, 0, attempt_slot, commit=False)]


def test_refused_prepare_entry_is_aborted_at_the_participants_immediately() -> None:
    """The leader has already sent the prepare to the participant when its own log entry is refused.

    The entry is refused because the decision on an earlier attempt is still unacknowledged.
    """
    node = LeaderHarness()
    node.followers_reply = False
    node.submit(Item(0, LEGS))
    (attempt_slot,) = sent_prepare_slots(node)
    earlier_decision = Unfinished(attempt_slot=1, commit=False, participants=(2,))
    node.replica.machine.state.cross.store_unfinished(TxId(ALICE, 0), earlier_decision)
    node.followers_reply = True
    node.sent.clear()
    node.wait_ms(60)
    assert node.take_refusals() == {0: Refusal.MIGRATING}
    sent_messages = [send.message for send in node.sent]
    assert DecisionRow(ALICE, 0, attempt_slot, commit=False) in decisions(sent_messages)


def test_payers_new_cluster_refuses_a_retry_until_the_earlier_attempt_is_decided() -> None:
    """Cluster 1 has prepared an attempt as a participant, and now gets the retry as the payer's new owner.

    Only cluster 2, the coordinator of that attempt, may decide it.
    """
    node = LeaderHarness()
    node.propose(PartPrepare(2, 0, [PrepareRow(ALICE, 0, attempt_slot=9, began_us=5, legs=(2, 5))]))
    node.submit(Item(0, LEGS))
    assert node.take_refusals() == {0: Refusal.MIGRATING}
    assert node.balance(1) == 100
    node.propose(PartDecide(2, 0, [DecisionRow(ALICE, 0, attempt_slot=9, commit=False)]))
    node.submit(Item(0, LEGS))
    assert node.replica.machine.state.cross.prepared[TxId(ALICE, 0)].coordinates


def test_query_for_an_already_settled_number_is_answered_with_abort() -> None:
    node = LeaderHarness()
    node.submit(Item(5, pay(1, 2, 1)), settled_below=5)
    assert decisions(query_decision(node)) == [DecisionRow(ALICE, 0, attempt_slot=9, commit=False)]


def test_transaction_prepared_by_an_earlier_leader_is_not_proposed_again() -> None:
    """The client retries at the new leader, and gets the decision on the attempt that is already prepared."""
    node = LeaderHarness()
    node.propose(CrossPrepare(ALICE, 0, [CrossItem(0, began_us=5, legs=LEGS, homes=(1, 2))]))
    node.replica.coordinator.adopt()
    prepare_count = len(proposed_entries(node, CrossPrepare))
    node.sent.clear()
    node.submit(Item(0, LEGS))
    assert not node.replica.scheduler.waiters
    ((_, prepared),) = node.replica.machine.state.cross.prepared.items()
    node.receive_from(4, yes_vote(prepared.attempt_slot))
    assert node.take_outcomes()[0].status == 0  # committed
    node.wait_ms(200)
    assert len(proposed_entries(node, CrossPrepare)) == prepare_count
    requested_slots = sent_prepare_slots(node)
    assert set(requested_slots) <= {prepared.attempt_slot}
