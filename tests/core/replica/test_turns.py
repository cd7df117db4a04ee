"""A replica handles all inputs from one turn of its node's event loop together, as an ``InputGroup``."""

from consensus.core.step_io import Freeze, InputGroup, Requests, Wake
from consensus.protocol.messages.client import Replies, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.paxos import Accept
from tests.core.replica.leading import ALICE, BOB, CONNECTION, LeaderHarness, pay


def transfer_request(session: bytes, amount: int) -> Requests:
    """Account 1, which holds 100, pays account 2."""
    return Requests(CONNECTION, [Submit(session, 0, [Item(0, pay(1, 2, amount))])])


def watch_proposals(node: LeaderHarness) -> list[Accept]:
    """Return an empty list that will collect the leader's proposals from now on."""
    node.proposed.clear()
    return node.proposed


def take_statuses(node: LeaderHarness) -> dict[bytes, list[int]]:
    """The statuses of the answered transactions, by session. Status 0 means committed."""
    return {
        reply.session: [outcome.status for outcome in reply.outcomes] for reply in node.take_replies(Replies)
    }


def test_grouped_requests_share_one_slot_and_run_in_order() -> None:
    node = LeaderHarness(sessions=(ALICE, BOB))
    accepts = watch_proposals(node)
    node.feed(InputGroup([transfer_request(ALICE, 70), transfer_request(BOB, 70)]))
    assert len({accept.slot for accept in accepts}) == 1
    statuses = take_statuses(node)
    assert statuses[ALICE] == [0] and statuses[BOB] != [0], "the balance covers only the first transfer"


def test_grouped_requests_are_proposed_without_waiting_for_a_wake() -> None:
    node = LeaderHarness()
    accepts = watch_proposals(node)
    node.replica.step(node.now_us, transfer_request(ALICE, 1))
    assert node.replica.wake_at_us <= node.now_us and not accepts  # an ungrouped request needs a Wake
    node = LeaderHarness()
    outputs = node.replica.step(node.now_us, InputGroup([transfer_request(ALICE, 1)]))
    assert any(isinstance(send.message, Accept) for send in outputs.sends)
    assert node.replica.wake_at_us > node.now_us


def test_node_frozen_within_a_group_queues_only_the_earlier_requests() -> None:
    """``Freeze`` simulates a failure: the node keeps its state, but ignores messages and timers."""
    node = LeaderHarness(sessions=(ALICE, BOB))
    accepts = watch_proposals(node)
    node.feed(InputGroup([transfer_request(ALICE, 1), Freeze(), transfer_request(BOB, 1)]))
    node.feed(Wake())
    assert not accepts, "a frozen node proposes nothing"
    assert node.replica.queue.queued == 1
