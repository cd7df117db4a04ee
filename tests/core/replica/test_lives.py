"""A member that was replaced: whose messages count, and what each node remembers of it."""

from __future__ import annotations

from typing import Any

from consensus.core.replica.replica import Replica
from consensus.core.step_io import Outputs, Persisted, Receive, Recovered, Wake
from consensus.protocol.codec import encode_batch
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.paxos import Accepted, Heartbeat, LearnerQuery, LearnerReply
from consensus.protocol.messages.records import LearnerMark, MemberLife, Record, SegmentHead
from consensus.protocol.types import Ballot
from consensus.simulation.config import topology_of
from consensus.storage.segments import SegmentHeadState

TOPOLOGY = topology_of(nodes=3, accounts=10, balance=100)
FIRST = Ballot(1, 1)


def member(node: int, *records: Record, learner: bool = False) -> Replica:
    return Replica(node, TOPOLOGY, Recovered(1, False, learner, [], list(records)), seed=node)


def sent(out: Outputs, kind: type) -> list[Any]:
    return [(send.message, send.after) for send in out.sends if type(send.message) is kind]


def test_the_life_of_a_replacement_is_on_disk_before_it_is_answered() -> None:
    replica = member(1, SegmentHead(1, FIRST, 0, False))
    replica.step(1, Wake())
    out = replica.step(2, Receive(3, [LearnerQuery(7)], life=1))
    assert [one.record for one in out.persist] == [MemberLife(3, 1)]
    ((reply, after),) = sent(out, LearnerReply)
    assert reply.lives == {3: 1} and after == replica.position


def test_what_the_replaced_node_says_no_longer_counts() -> None:
    replica = member(1, SegmentHead(1, FIRST, 0, False, {3: 2}))
    replica.step(1, Wake())
    for life in (0, 1):
        assert not replica.step(2, Receive(3, [Heartbeat(Ballot(9, 3), 1, 0, 0, 0, True)], life=life)).sends
        assert replica.acceptor.leader != 3
    replica.step(3, Receive(3, [Heartbeat(Ballot(9, 3), 1, 0, 0, 0, True)], life=2))
    assert replica.acceptor.leader == 3


def test_votes_of_the_replaced_node_choose_nothing() -> None:
    replica = member(1, SegmentHead(1, FIRST, 0, False))
    leader = replica._lead(FIRST)
    replica.step(1, Receive(3, [LearnerQuery(7)], life=1))
    slot = leader.propose(encode_batch(Batch(FIRST, 1, [])), traced=False)
    replica.step(2, Persisted(replica.position))
    replica.step(2, Receive(3, [Accepted(FIRST, slot)]))
    assert replica.acceptor.log.watermark == 0
    replica.step(3, Receive(3, [Accepted(FIRST, slot)], life=1))
    assert replica.acceptor.log.watermark == slot


def test_lives_outlast_restarts_and_segments() -> None:
    records = [SegmentHead(1, FIRST, 0, False, {2: 1}), MemberLife(3, 1), MemberLife(3, 2)]
    assert member(1, *records).lives.known == {2: 1, 3: 2}
    tracked = SegmentHeadState()
    for record in records:
        tracked = tracked.after(record)
    assert tracked.head(4) == SegmentHead(4, FIRST, 0, False, {2: 1, 3: 2})


def test_a_member_that_lost_its_disk_learns_the_lives_before_it_votes() -> None:
    replica = member(1, learner=True)
    ((query, _), *_) = sent(replica.step(1, Wake()), LearnerQuery)
    out = replica.step(2, Receive(2, [LearnerReply(query.nonce, FIRST, False, 0, {3: 1})]))
    assert [one.record for one in out.persist] == [MemberLife(3, 1)]
    assert replica.acceptor.learner and replica.lives.known == {3: 1}


def test_a_learner_that_was_replaced_itself_never_votes() -> None:
    replica = member(1, SegmentHead(1, FIRST, 0, True, {1: 1}), learner=True)
    ((query, _), *_) = sent(replica.step(1, Wake()), LearnerQuery)
    for node in (2, 3):
        out = replica.step(2, Receive(node, [LearnerReply(query.nonce, FIRST, False, 0, {1: 2})]))
        assert LearnerMark(False) not in [one.record for one in out.persist]
    assert "replaced" in replica.learner.reason


def test_a_replacement_waits_for_members_of_the_first_release() -> None:
    """Their answers name no lives, because they record none."""
    replica = member(1, SegmentHead(1, FIRST, 0, True, {1: 1}), learner=True)
    ((query, _), *_) = sent(replica.step(1, Wake()), LearnerQuery)
    replica.step(2, Receive(2, [LearnerReply(query.nonce, Ballot(5, 2), False, 0, {1: 1})]))
    replica.step(2, Receive(3, [LearnerReply(query.nonce, FIRST, False)]))
    assert "n3 runs a release" in replica.learner.reason and replica.acceptor.promised == FIRST
    replica.step(3, Receive(3, [LearnerReply(query.nonce, FIRST, False, 0, {1: 1})]))
    assert replica.acceptor.promised == Ballot(5, 2)
