"""When a replica captures its state: for a checkpoint, or for a backup."""

import pytest

from consensus.core.replica.replica import Replica
from consensus.core.replica.snapshot import IDLE_TIMEOUT_US, Snapshot
from consensus.core.step_io import CheckpointDone, Receive, Recovered
from consensus.protocol.codec import encode_batch
from consensus.protocol.messages.entries import Audit, Batch
from consensus.protocol.messages.paxos import Chosen, Commit, Fetch, SlotValue, StateRequest
from consensus.protocol.topology import Limits
from consensus.protocol.types import Ballot
from consensus.simulation.config import topology_of
from tests.core.bank.batches import apply, make_machine

BALLOT = Ballot(1, 1)
NO_OP = encode_batch(Batch(BALLOT, 0, []))


def follower(**limits):
    topology = topology_of(3, 10, 100, Limits(**limits))
    return Replica(2, topology, Recovered(1, bootstrap=True, learner=False), seed=1)


def hear(replica, *messages):
    return replica.step(1, Receive(1, list(messages)))


def learn(replica, *slots):
    return hear(replica, Chosen(slots[-1], 0, [SlotValue(slot, BALLOT, True, NO_OP) for slot in slots]))


@pytest.mark.parametrize("limit", [{"checkpoint_slots": 200}, {"checkpoint_bytes": 200 * len(NO_OP)}])
def test_checkpoints_of_the_changes_come_at_either_limit_and_free_the_journal(limit):
    replica, written = follower(**limit), []
    for slot in range(1, 402):
        if capture := learn(replica, slot).checkpoint:
            out = replica.step(1, CheckpointDone(slot))
            written.append((out.truncate_to, capture.replace))
    assert written == [(200, False), (400, False)] and replica.checkpoint == 400


def test_state_that_arrives_during_a_checkpoint_is_written_whole_before_the_journal_relies_on_it():
    replica, peer = follower(checkpoint_slots=2), follower()
    learn(peer, 1, 2, 3, 4, 5)
    assert learn(replica, 1, 2).checkpoint
    sends = hear(replica, Commit(BALLOT, 7), Chosen(7, 4, []), Chosen(7, 4, [])).sends
    assert [send.message for send in sends] == [Fetch(3, 7), StateRequest(0, 0)]
    out = hear(replica, hear(peer, StateRequest(0, 0)).sends[0].message)
    assert [send.message for send in out.sends] == [Fetch(6, 7)] and not out.checkpoint
    out = replica.step(1, CheckpointDone(2))
    assert (out.checkpoint.slot, out.checkpoint.replace, out.persist, out.truncate_to) == (5, True, [], 0)
    assert replica.step(1, CheckpointDone(5)).persist
    assert not learn(replica, 6, 7).checkpoint.replace


@pytest.mark.parametrize(
    ("last_cut", "slots", "is_readable"),
    [
        (4, [(IDLE_TIMEOUT_US, 0), (IDLE_TIMEOUT_US, 5), (2 * IDLE_TIMEOUT_US, 0)], True),
        (4, [(IDLE_TIMEOUT_US + 1, 0), (IDLE_TIMEOUT_US + 1, 5)], False),
        (4, [(0, 5), (IDLE_TIMEOUT_US + 1, 0)], False),
        (3, [(0, 4)], False),
        (5, [(0, 6)], False),
    ],
)
def test_backup_gets_a_state_only_from_before_its_cut_and_unless_it_has_idled(last_cut, slots, is_readable):
    machine, snapshot = make_machine(1), Snapshot()
    apply(machine, Audit(last_cut))
    snapshot.expect(5, 100)
    for after_us, cut in slots:
        snapshot.before_slot(machine.state, Batch(BALLOT, 0, [Audit(cut)] if cut else []), 100 + after_us)
    assert bool(snapshot.chunk(0, 0)) == is_readable
    assert snapshot.number == (5 if is_readable or last_cut < 4 else 0)
    snapshot.expect(6, 0)
    assert snapshot.chunk(0, 0) is None
