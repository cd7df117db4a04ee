"""Messages that must not win a member's vote or allegiance."""

import pytest

from consensus.protocol.messages import paxos as m
from consensus.protocol.types import Ballot
from consensus.simulation.config import topology_of
from tests.core.paxos.member import make_member, sync_journal, take_outputs

FIRST, SECOND = Ballot(1, 1), Ballot(2, 2)


@pytest.mark.parametrize(
    "message",
    [
        m.Prepare(SECOND, 0),
        m.Accept(SECOND, 1, 1, b"x"),
        m.Commit(SECOND, 1),
        m.Heartbeat(SECOND, 1, 0, 1, 1),
    ],
)
def test_only_the_owner_of_a_ballot_can_speak_in_it(message):
    member = make_member(3, topology_of(3, 10, 100), FIRST)
    for sender, promised in [(1, FIRST), (2, SECOND)]:
        member.handlers[type(message)](sender, message)
        assert member.acceptor.promised == promised and bool(take_outputs(member).sends) == (sender == 2)


@pytest.mark.parametrize("early_us", [1, 0])
def test_restarted_member_supports_no_candidate_while_a_leader_may_hold_a_lease(early_us):
    member = make_member(3, topology_of(3, 10, 100, lease=True), FIRST)
    member.start(is_new_bank=False, grace_us=0)
    assert member.acceptor.no_promise_before_us > member.ctx.now_us + member.ctx.lease_us
    member.ctx.now_us = member.acceptor.no_promise_before_us - early_us
    member.on_prevote(2, m.PreVote(SECOND, 0))
    assert take_outputs(member).sends[0].message.granted == (not early_us)
    member.on_prepare(2, m.Prepare(SECOND, 0))
    assert member.acceptor.promised == (FIRST if early_us else SECOND)


def test_patience_with_a_slow_leader_ends_only_when_that_leader_campaigns_anew():
    member = make_member(3, topology_of(3, 10, 100), FIRST)
    for _ in range(2):
        member.ctx.now_us += member.ctx.heartbeat_us + 40_000
        member.on_commit(1, m.Commit(FIRST, 0))
    for ballot, extra_us in [(FIRST, 80_000), (SECOND, 80_000), (Ballot(2, 1), 0)]:
        member.on_prevote(ballot.node, m.PreVote(ballot, 0))
        assert member.wake_us() == member.ctx.now_us + member.timer.timeout_us + extra_us


def test_candidate_leads_only_with_its_own_promise_on_disk():
    member = make_member(2, topology_of(3, 10, 100), FIRST)
    member.campaign()
    member.on_prevote_reply(1, m.PreVoteReply(SECOND, True, FIRST))
    for sender in (1, 3):
        member.on_promise(sender, m.Promise(SECOND, 0, 1, 0, 0, [], nonce=member.ctx.first_nonce))
    assert member.leader is None
    sync_journal(member)
    assert member.leader and member.ctx.counters["elections_won"] == 1
