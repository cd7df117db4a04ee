"""A leader whose queues are full refuses in a way that lets the client try again."""

from consensus.core import proposal_queue
from consensus.core.replica.bulk_queue import QUEUE_FACTOR
from consensus.core.scheduler import scheduler as scheduling
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.bulk import SubmitBulk
from consensus.protocol.messages.client import Open, Refusal, Refused, ResolveRequest, Status
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.txn import PrepareRow, TxPrepare
from consensus.protocol.topology import Limits
from tests.core.replica.leading import ALICE, BOB, LeaderHarness, pay


def bulk(number, payers):
    return SubmitBulk(ALICE, 0, number, 1, 0).with_transfers(payers, [10] * len(payers), [1] * len(payers))


def test_open_and_resolve_that_cannot_be_logged_are_refused(monkeypatch):
    node = LeaderHarness()
    monkeypatch.setattr(proposal_queue, "CONTROL_MAX", 0)
    node.request(Open(BOB), ResolveRequest(ALICE, [3], (1,)))
    refusals = [(each.reason, each.numbers) for each in node.take_replies(Refused)]
    assert refusals == [(Refusal.OVERLOADED, []), (Refusal.IN_DOUBT, [3])]


def test_transfers_that_wait_for_a_lock_count_towards_the_backlog():
    node = LeaderHarness(Limits(queue_transactions=2, batch_transactions=2))
    for number, receiver in enumerate((11, 2, 2, 2)):
        node.submit(Item(number, pay(1, receiver, 1)))
    assert node.take_refusals() == {3: Refusal.OVERLOADED}


def test_small_bulks_share_a_slot_and_give_their_room_in_the_queue_back():
    node = LeaderHarness(Limits(queue_transactions=5, batch_transactions=5))
    node.request(bulk(0, [2] * 6 * QUEUE_FACTOR))  # an empty queue takes any size
    for first in (1, 3, 5):
        node.request(*[bulk(first + n, [1] * 2 * QUEUE_FACTOR) for n in range(3)])
        assert node.take_refusals() == {first + 2: Refusal.OVERLOADED}
        assert len(decode_batch(node.proposed[-1].value).entries) == 2


def test_bulk_waits_for_a_lock_only_if_many_of_its_transfers_meet_it_and_not_for_ever():
    node = LeaderHarness()
    node.submit(Item(0, pay(1, 11, 1)))
    node.request(bulk(1, [2] * 7 + [1]), bulk(2, [2] * 6 + [1]))
    for ms, answered in [(0, [1]), (99, []), (1, [2])]:
        node.wait_ms(ms)
        assert list(node.take_outcomes()) == answered


def test_full_lock_queues_leave_nobody_without_an_answer(monkeypatch):
    node, turns = LeaderHarness(), []
    monkeypatch.setattr(scheduling, "WAITERS_MAX", 0)
    node.submit(Item(0, pay(1, 11, 1)), Item(1, pay(1, 2, 1)))
    assert node.take_refusals() == {1: Refusal.OVERLOADED}
    node.receive_from(4, TxPrepare(2, 1, [PrepareRow(BOB, 0, 5, 1, (1, 1))]))
    assert [vote.status for vote in node.sent[-1].message.rows] == [Status.LOCK_TIMEOUT]
    node.replica.scheduler.take_turn((BOB, -1), 1, lambda: turns.append(1))
    assert turns == [1]
