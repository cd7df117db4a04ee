"""Replacing a cluster member: whose messages count afterwards, and what each node stores about it."""

from typing import Any
from unittest.mock import Mock

from consensus.core.replica.replica import Replica
from consensus.core.step_io import Outputs, Persisted, Receive, Recovered, Wake
from consensus.protocol.codec import encode_batch
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.paxos import Accepted, Heartbeat, LearnerQuery, LearnerReply
from consensus.protocol.messages.records import LearnerMark, MemberLife, Record, SegmentHead
from consensus.protocol.types import Ballot
from consensus.simulation.config import topology_of
from consensus.simulation.disk import Disk
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.node import Clock, SimNode
from consensus.storage.segments import SegmentHeadState
from tests.simulation.scripted_cluster import ScriptedCluster

TOPOLOGY = topology_of(nodes=3, accounts=10, balance=100)
FIRST_BALLOT = Ballot(1, 1)


def start_replica(node: int, *records: Record, learner: bool = False) -> Replica:
    recovered = Recovered(1, bootstrap=False, learner=learner, rows=[], records=list(records))
    return Replica(node, TOPOLOGY, recovered, seed=node)


def sent_messages(outputs: Outputs, kind: type) -> list[Any]:
    """Each sent message of type ``kind``, with the journal position that must be synced before it leaves."""
    return [(send.message, send.after) for send in outputs.sends if type(send.message) is kind]


def test_life_of_a_replacement_is_persisted_before_its_query_is_answered() -> None:
    replica = start_replica(1, SegmentHead(1, FIRST_BALLOT, 0, learner=False))
    replica.step(1, Wake())
    outputs = replica.step(2, Receive(3, [LearnerQuery(nonce=7)], life=1))
    assert [append.record for append in outputs.persist] == [MemberLife(3, life=1)]
    ((reply, required_position),) = sent_messages(outputs, LearnerReply)
    assert reply.lives == {3: 1} and required_position == replica.position


def test_messages_from_earlier_lives_are_ignored() -> None:
    replica = start_replica(1, SegmentHead(1, FIRST_BALLOT, 0, learner=False, lives={3: 2}))
    replica.step(1, Wake())
    heartbeat = Heartbeat(Ballot(9, 3), 1, 0, 0, 0, ask=True)
    for life in (0, 1):
        assert not replica.step(2, Receive(3, [heartbeat], life=life)).sends
        assert replica.acceptor.leader != 3
    replica.step(3, Receive(3, [heartbeat], life=2))
    assert replica.acceptor.leader == 3


def test_accepted_messages_from_an_earlier_life_do_not_count_towards_a_majority() -> None:
    replica = start_replica(1, SegmentHead(1, FIRST_BALLOT, 0, learner=False))
    replica.paxos._lead(FIRST_BALLOT)
    replica.step(1, Receive(3, [LearnerQuery(nonce=7)], life=1))
    slot = replica.paxos.propose(encode_batch(Batch(FIRST_BALLOT, 1, [])))
    replica.step(2, Persisted(replica.position))
    replica.step(2, Receive(3, [Accepted(FIRST_BALLOT, slot)]))  # from life 0
    assert replica.acceptor.log.watermark == 0
    replica.step(3, Receive(3, [Accepted(FIRST_BALLOT, slot)], life=1))
    assert replica.acceptor.log.watermark == slot


def test_lives_survive_restarts_and_new_journal_segments() -> None:
    records = [
        SegmentHead(1, FIRST_BALLOT, 0, learner=False, lives={2: 1}),
        MemberLife(3, life=1),
        MemberLife(3, life=2),
    ]
    assert start_replica(1, *records).lives.known == {2: 1, 3: 2}
    head_state = SegmentHeadState()
    for record in records:
        head_state = head_state.after(record)
    assert head_state.head(4) == SegmentHead(4, FIRST_BALLOT, 0, learner=False, lives={2: 1, 3: 2})


def test_member_that_lost_its_disk_learns_the_lives_before_it_votes() -> None:
    replica = start_replica(1, learner=True)
    ((query, _), *_) = sent_messages(replica.step(1, Wake()), LearnerQuery)
    reply = LearnerReply(query.nonce, FIRST_BALLOT, learner=False, round=0, lives={3: 1})
    outputs = replica.step(2, Receive(2, [reply]))
    assert [append.record for append in outputs.persist] == [MemberLife(3, life=1)]
    assert replica.acceptor.learner and replica.lives.known == {3: 1}


def test_learner_that_has_itself_been_replaced_never_votes() -> None:
    replica = start_replica(1, SegmentHead(1, FIRST_BALLOT, 0, learner=True, lives={1: 1}), learner=True)
    ((query, _), *_) = sent_messages(replica.step(1, Wake()), LearnerQuery)
    for node in (2, 3):
        reply = LearnerReply(query.nonce, FIRST_BALLOT, learner=False, round=0, lives={1: 2})
        outputs = replica.step(2, Receive(node, [reply]))
        assert LearnerMark(False) not in [append.record for append in outputs.persist]
    assert "replaced" in replica.learner.reason


def test_replacement_waits_until_every_member_has_recorded_its_life() -> None:
    replica = start_replica(1, SegmentHead(1, FIRST_BALLOT, 0, learner=True, lives={1: 1}), learner=True)
    ((query, _), *_) = sent_messages(replica.step(1, Wake()), LearnerQuery)
    reply = LearnerReply(query.nonce, Ballot(5, 2), learner=False, round=0, lives={1: 1})
    replica.step(2, Receive(2, [reply]))
    replica.step(2, Receive(3, [LearnerReply(query.nonce, FIRST_BALLOT, learner=False)]))
    assert "n3 has yet to learn" in replica.learner.reason and replica.acceptor.promised == FIRST_BALLOT
    reply = LearnerReply(query.nonce, FIRST_BALLOT, learner=False, round=0, lives={1: 1})
    replica.step(2, Receive(3, [reply]))
    answer_round(replica, {2: 0, 3: 0})
    assert replica.acceptor.promised == Ballot(5, 2)


REPLACEMENT = 15


class ReplacingFive(ScriptedCluster):
    """Node 5 runs on beside its replacement. A member sends to the replacement once it knows that life."""

    def __init__(self) -> None:
        super().__init__(nodes=5)
        disk = Disk(seed=REPLACEMENT, node=5, segment_bytes=16_384)
        disk.wipe(life=1)
        self.nodes[REPLACEMENT] = SimNode(2, 5, self.topology, disk, Clock(), Mock())
        self.nodes[REPLACEMENT].boot()

    def _send(self, flight: Flight) -> None:
        is_redirected = flight.target == 5 and 5 in self.replica(flight.source).lives.known
        super()._send(flight._replace(target=REPLACEMENT) if is_redirected else flight)

    def arrive(self, flight: Flight) -> None:
        sender, life = (5, 1) if flight.source == REPLACEMENT else (flight.source, 0)
        self.step(flight.target, Receive(sender, [flight.message], life=life))

    def let_replacement_reach(self, *members: int) -> None:
        self.intercept = lambda flight: flight.source != REPLACEMENT or flight.target in members
        self.run(500)


def test_replacement_does_not_count_the_answer_of_a_member_that_has_since_lost_its_disk() -> None:
    cluster = ReplacingFive()
    cluster.let_replacement_reach(4)
    cluster.lose_disk(4)
    cluster.restart(4)
    cluster.let_replacement_reach()
    assert not cluster.replica(4).acceptor.learner and not cluster.replica(4).lives.known
    cluster.let_replacement_reach(1, 2, 3)
    assert cluster.replica(REPLACEMENT).acceptor.learner, "node 4 would still count the old node 5"
    cluster.let_replacement_reach(1, 2, 3, 4)
    assert not cluster.replica(REPLACEMENT).acceptor.learner
    assert all(cluster.replica(node).lives.known == {5: 1} for node in (1, 2, 3, 4))


def answer_round(replica: Replica, processes: dict[int, int], learners: tuple[int, ...] = ()) -> None:
    nonce = replica.learner._nonce
    for node, process in processes.items():
        reply = LearnerReply(nonce, Ballot(5, 2), node in learners, 0, replica.lives.known, process)
        replica.step(2, Receive(node, [reply]))


def test_replacement_asks_until_two_rounds_are_answered_by_the_same_processes() -> None:
    replica = start_replica(1, SegmentHead(1, FIRST_BALLOT, 0, learner=True, lives={1: 1}), learner=True)
    for processes in ({2: 20, 3: 30}, {2: 21, 3: 30}, {2: 21, 3: 31}):
        answer_round(replica, processes)
        assert replica.acceptor.promised == FIRST_BALLOT
    answer_round(replica, {2: 21, 3: 31})
    assert replica.acceptor.promised == Ballot(5, 2)


def test_learner_does_not_take_the_answer_of_a_replaced_node_for_that_of_its_replacement() -> None:
    """Only the replacement may know of a ballot that the learner has promised it and forgotten."""
    replica = start_replica(1, learner=True)
    ((query, _), *_) = sent_messages(replica.step(1, Wake()), LearnerQuery)
    replica.step(2, Receive(3, [LearnerReply(query.nonce, FIRST_BALLOT, learner=False)]))
    replica.step(2, Receive(2, [LearnerReply(query.nonce, FIRST_BALLOT, learner=False, lives={3: 1})]))
    reply = LearnerReply(query.nonce, Ballot(7, 3), learner=False, lives={3: 1})
    replica.step(2, Receive(3, [reply], life=1))
    assert replica.acceptor.promised == Ballot(7, 3), "the promise is forgotten"
