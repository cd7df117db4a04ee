"""An audit cut comes before every later entry of its leader, whichever slots the next leader finds."""

from consensus.core.step_io import Cut
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.client import Submit
from consensus.protocol.messages.entries import Audit, Item
from consensus.protocol.topology import Limits
from tests.core.replica.leading import ALICE, LeaderHarness, pay


def pay_in_a_new_slot(leader, number):
    slots = len(leader.proposed)
    leader.request(Submit(ALICE, 0, [Item(number, pay(1, 2, 1))]))
    assert len(leader.proposed) == slots + 1
    return decode_batch(leader.proposed[-1].value).entries


def test_each_slot_repeats_a_cut_that_is_not_applied_yet():
    leader = LeaderHarness(Limits(batch_transactions=1))
    leader.feed(Cut(4))
    assert Audit(4) not in pay_in_a_new_slot(leader, 0)
    leader.followers_reply = False
    leader.feed(Cut(5))
    assert [pay_in_a_new_slot(leader, number)[0] for number in (1, 2)] == [Audit(5)] * 2
