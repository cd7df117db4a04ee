"""A follower whose election timer fires late."""

from consensus.protocol.messages.paxos import Heartbeat, PreVote
from consensus.protocol.topology_file import generate
from consensus.protocol.types import Ballot
from tests.core.paxos.member import make_member, take_outputs

BALLOT = Ballot(1, 1)


def campaigns(paxos, late_ms=30, **options):
    paxos.ctx.now_us = max(paxos.ctx.now_us, paxos.timer.deadline_us) + 1_000 * late_ms
    paxos.tick(is_late=late_ms > 25, **options)
    return any(type(send.message) is PreVote for send in take_outputs(paxos).sends)


def test_a_follower_that_is_always_late_skips_only_one_campaign():
    paxos = make_member(2, generate(1, 3), BALLOT)
    assert [campaigns(paxos) for _ in range(4)] == [False, True, True, True]


def test_no_number_of_suspends_makes_it_campaign_against_a_leader_that_it_hears_in_between():
    paxos = make_member(2, generate(1, 3), BALLOT)
    for round in range(1, 5):
        paxos.on_heartbeat(1, Heartbeat(BALLOT, round, 0, 0, 0, False, ()))
        assert not campaigns(paxos, late_ms=60_000)


def test_a_node_does_not_campaign_while_it_replays_its_log():
    paxos = make_member(2, generate(1, 3), BALLOT)
    assert not any(campaigns(paxos, late_ms, is_replaying=True) for late_ms in (0, 30, 30))
    assert campaigns(paxos, late_ms=0)
