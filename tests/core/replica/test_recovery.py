"""What a node makes of its journal and checkpoint when it starts."""

from __future__ import annotations

from consensus.core.bank.state import all_rows
from consensus.core.replica.recovery import Rebuilt, genesis, rebuild
from consensus.core.replica.replica import Replica
from consensus.core.step_io import CheckpointDone, Receive, Recovered, Wake
from consensus.protocol.codec import encode_batch
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.paxos import Chosen, Heartbeat, LearnerQuery, LearnerReply, SlotValue
from consensus.protocol.messages.records import (
    AcceptedValue,
    ChosenValue,
    LearnerMark,
    Promised,
    Record,
    SegmentHead,
    Watermark,
)
from consensus.protocol.messages.rows import Row
from consensus.protocol.topology import Limits
from consensus.protocol.types import Ballot, Slot
from consensus.simulation.config import topology_of

TOPOLOGY = topology_of(nodes=3, accounts=10, balance=100)
FIRST = Ballot(1, 1)
LATER = Ballot(2, 2)


def value(n: int) -> bytes:
    return encode_batch(Batch(FIRST, n, []))


def checkpoint_at(slot: Slot) -> list[Row]:
    state = genesis(TOPOLOGY, TOPOLOGY.clusters[0])
    state.slot = slot
    return list(all_rows(state.capture(everything=True)))


def recover(records: list[Record], rows: list[Row] | None = None, learner: bool = False) -> Rebuilt:
    recovered = Recovered(1, False, learner, rows or [], records)
    return rebuild(recovered, TOPOLOGY, TOPOLOGY.clusters[0])


def test_promise_is_the_highest_of_all_records() -> None:
    found = recover([SegmentHead(1, FIRST, 0, False), Promised(Ballot(5, 3)), Promised(LATER)])
    assert found.promised == Ballot(5, 3)
    assert recover([SegmentHead(1, Ballot(7, 1), 0, False)]).promised == Ballot(7, 1)
    assert recover([AcceptedValue(Ballot(6, 2), 1, value(1))]).promised == Ballot(6, 2)


def test_watermark_marks_what_is_held_without_a_gap() -> None:
    records = [AcceptedValue(FIRST, slot, value(slot)) for slot in (1, 2, 4)]
    found = recover([*records, Watermark(4)])
    assert found.log.watermark == 2
    assert not found.log.get(4).chosen  # type: ignore[union-attr]


def test_watermark_within_an_acceptance_counts() -> None:
    found = recover([AcceptedValue(FIRST, 1, value(1)), AcceptedValue(FIRST, 2, value(2), watermark=1)])
    assert (found.log.watermark, found.log.last) == (1, 2)


def test_learnt_values_are_chosen_one_by_one() -> None:
    found = recover([ChosenValue(FIRST, 2, value(2)), ChosenValue(FIRST, 1, value(1))])
    assert found.log.watermark == 2


def test_checkpoint_replaces_the_log_below_it() -> None:
    records = [AcceptedValue(FIRST, slot, value(slot)) for slot in range(1, 8)]
    found = recover([*records, Watermark(6)], checkpoint_at(4))
    assert (found.state.slot, found.log.floor, found.log.watermark, found.log.last) == (4, 4, 6, 7)
    assert not found.learner


def damaged() -> list[Row]:
    """A checkpoint in which account 3 has another balance than it had."""
    return [
        Row(row.table, row.key, (row.values[0] + 1, *row.values[1:]))
        if row.table == "accounts" and row.key == 3 and row.values
        else row
        for row in checkpoint_at(4)
    ]


def test_damaged_checkpoint_makes_a_learner() -> None:
    found = recover([SegmentHead(1, LATER, 0, False)], damaged())
    assert found.learner and "hash" in found.damage
    assert found.promised == LATER


def test_a_damaged_checkpoint_is_replaced_before_the_node_votes() -> None:
    """By one as far as the others are: the journal may begin after slots that the damaged one covered."""
    leading, goal = Ballot(3, 1), 8
    topology = topology_of(nodes=3, accounts=10, balance=100, limits=Limits(checkpoint_slots=3))
    records: list[Record] = [SegmentHead(1, LATER, 0, False)]
    replica = Replica(2, topology, Recovered(1, False, False, damaged(), records), seed=1)
    (query,) = [s.message for s in replica.step(1, Wake()).sends if isinstance(s.message, LearnerQuery)]
    for node, leads in ((1, 1), (3, 0)):
        replica.step(1, Receive(node, [LearnerReply(query.nonce, leading, False, leads)]))
    replica.step(1, Receive(1, [Heartbeat(leading, 3, 2, 0, goal, False)]))
    found: list[tuple[Slot, bool]] = []
    for slot in range(1, 16):
        # It holds the chosen values again, whoever it has them from.
        chosen = Chosen(slot, 0, [SlotValue(slot, FIRST, chosen=True, value=value(slot))])
        out = replica.step(slot, Receive(1, [chosen]))
        while out.checkpoint is not None:
            assert replica.acceptor.learner is (not found)
            found.append((out.checkpoint.slot, out.checkpoint.replace))
            out = replica.step(slot, CheckpointDone(out.checkpoint.slot))
        assert replica.acceptor.learner is (slot < goal)
    assert found == [(8, True), (11, False), (14, False)]
    # A voter that takes over a state later on is not rebuilt once more.
    position = replica.position
    replica.learner.vote_if_caught_up()
    assert replica.position == position


def test_stale_value_below_a_lost_checkpoint_is_not_taken_for_the_chosen_one() -> None:
    """The node accepted slot 1 in a ballot that lost, took over the state at slot 5, and went on."""
    stale = AcceptedValue(FIRST, 1, value(99))
    records: list[Record] = [
        stale,
        AcceptedValue(LATER, 6, value(6)),
        Watermark(5, checkpoint=5),
        AcceptedValue(LATER, 7, value(7), watermark=6),
    ]
    whole = recover(records, checkpoint_at(5))
    assert whole.log.watermark == 6 and not whole.learner
    for rows in ([], checkpoint_at(5)[:-1], checkpoint_at(4)):
        found = recover(records, rows)
        assert found.learner, "the checkpoint is gone or too old"
        held = found.log.get(1)
        assert held is None or not held.chosen
        assert found.log.watermark == found.state.slot


def test_learner_mark_holds_until_it_is_taken_back() -> None:
    assert recover([SegmentHead(1, FIRST, 0, False), LearnerMark(True)]).learner
    assert not recover([SegmentHead(1, FIRST, 0, True), LearnerMark(True), LearnerMark(False)]).learner
    assert recover([LearnerMark(False)], learner=True).learner
