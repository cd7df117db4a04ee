"""How a starting node rebuilds its state from its journal and checkpoint."""

from consensus.core.bank.state import all_rows
from consensus.core.replica.recovery import Rebuilt, genesis, rebuild
from consensus.core.replica.replica import Replica
from consensus.core.step_io import CheckpointDone, Receive, Recovered, Wake
from consensus.protocol.codec import encode_batch
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.paxos import (
    Accept,
    Chosen,
    Heartbeat,
    LearnerQuery,
    LearnerReply,
    Prepare,
    Promise,
    SlotValue,
)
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
FIRST_BALLOT = Ballot(1, 1)
LATER_BALLOT = Ballot(2, 2)


def batch_value(stamp_us: int) -> bytes:
    """An encoded empty batch. Different timestamps give different values."""
    return encode_batch(Batch(FIRST_BALLOT, stamp_us, []))


def checkpoint_at(slot: Slot) -> list[Row]:
    state = genesis(TOPOLOGY, TOPOLOGY.clusters[0])
    state.slot = slot
    return list(all_rows(state.capture(everything=True)))


def recover(records: list[Record], rows: list[Row] | None = None, learner: bool = False) -> Rebuilt:
    recovered = Recovered(1, bootstrap=False, learner=learner, rows=rows or [], records=records)
    return rebuild(recovered, TOPOLOGY, TOPOLOGY.clusters[0])


def test_recovered_promise_is_the_highest_ballot_in_any_record() -> None:
    rebuilt = recover(
        [SegmentHead(1, FIRST_BALLOT, 0, learner=False), Promised(Ballot(5, 3)), Promised(LATER_BALLOT)]
    )
    assert rebuilt.promised == Ballot(5, 3)
    assert recover([SegmentHead(1, Ballot(7, 1), 0, learner=False)]).promised == Ballot(7, 1)
    assert recover([AcceptedValue(Ballot(6, 2), 1, batch_value(1))]).promised == Ballot(6, 2)


def test_recovered_watermark_stops_at_the_first_missing_slot() -> None:
    records = [AcceptedValue(FIRST_BALLOT, slot, batch_value(slot)) for slot in (1, 2, 4)]
    rebuilt = recover([*records, Watermark(4)])
    assert rebuilt.log.watermark == 2
    assert not rebuilt.log.get(4).chosen  # type: ignore[union-attr]


def test_watermark_inside_an_accepted_value_record_counts() -> None:
    rebuilt = recover(
        [
            AcceptedValue(FIRST_BALLOT, 1, batch_value(1)),
            AcceptedValue(FIRST_BALLOT, 2, batch_value(2), watermark=1),
        ]
    )
    assert (rebuilt.log.watermark, rebuilt.log.last) == (1, 2)


def test_chosen_value_records_advance_the_watermark_in_any_order() -> None:
    rebuilt = recover(
        [ChosenValue(FIRST_BALLOT, 2, batch_value(2)), ChosenValue(FIRST_BALLOT, 1, batch_value(1))]
    )
    assert rebuilt.log.watermark == 2


def test_checkpoint_replaces_the_log_up_to_its_slot() -> None:
    records = [AcceptedValue(FIRST_BALLOT, slot, batch_value(slot)) for slot in range(1, 8)]
    rebuilt = recover([*records, Watermark(6)], checkpoint_at(4))
    assert (rebuilt.state.slot, rebuilt.log.truncated, rebuilt.log.watermark, rebuilt.log.last) == (
        4,
        4,
        6,
        7,
    )
    assert not rebuilt.learner


def damaged_checkpoint() -> list[Row]:
    """A checkpoint at slot 4 in which the balance of account 3 is off by one."""
    return [
        Row(row.table, row.key, (row.values[0] + 1, *row.values[1:]))
        if row.table == "accounts" and row.key == 3 and row.values
        else row
        for row in checkpoint_at(4)
    ]


def test_node_with_a_damaged_checkpoint_starts_as_a_learner() -> None:
    rebuilt = recover([SegmentHead(1, LATER_BALLOT, 0, learner=False)], damaged_checkpoint())
    assert rebuilt.learner and "hash" in rebuilt.damage
    assert rebuilt.promised == LATER_BALLOT


def test_a_damaged_checkpoint_is_replaced_before_the_node_votes() -> None:
    """The node writes a new checkpoint once it has caught up with the other members.

    The journal alone is not enough, because it may lack slots that the damaged checkpoint covered.
    """
    leader_ballot, catch_up_slot = Ballot(3, 1), 8
    topology = topology_of(nodes=3, accounts=10, balance=100, limits=Limits(checkpoint_slots=3))
    records: list[Record] = [SegmentHead(1, LATER_BALLOT, 0, learner=False)]
    recovered = Recovered(1, bootstrap=False, learner=False, rows=damaged_checkpoint(), records=records)
    replica = Replica(2, topology, recovered, seed=1)
    (query,) = [
        send.message for send in replica.step(1, Wake()).sends if isinstance(send.message, LearnerQuery)
    ]
    for node, heartbeat_round in ((1, 1), (3, 0)):  # only the leader, node 1, reports a round
        reply = LearnerReply(query.nonce, leader_ballot, learner=False, round=heartbeat_round)
        replica.step(1, Receive(node, [reply]))
    replica.step(1, Receive(1, [Heartbeat(leader_ballot, 3, 2, 0, last=catch_up_slot, ask=False)]))
    checkpoints: list[tuple[Slot, bool]] = []  # (slot, whether it holds the whole state)
    for slot in range(1, 16):
        # The node catches up by receiving the chosen values one slot at a time.
        chosen = Chosen(slot, 0, [SlotValue(slot, FIRST_BALLOT, chosen=True, value=batch_value(slot))])
        outputs = replica.step(slot, Receive(1, [chosen]))
        while outputs.checkpoint is not None:
            assert replica.acceptor.learner is (not checkpoints)
            checkpoints.append((outputs.checkpoint.slot, outputs.checkpoint.replace))
            outputs = replica.step(slot, CheckpointDone(outputs.checkpoint.slot))
        assert replica.acceptor.learner is (slot < catch_up_slot)
    assert checkpoints == [(8, True), (11, False), (14, False)]
    # The node is a voter now. If it catches up again later, that adds nothing to its journal.
    position = replica.position
    replica.learner.vote_if_caught_up()
    assert replica.position == position


def test_stale_value_below_a_lost_checkpoint_is_not_treated_as_chosen() -> None:
    """The node accepted a value for slot 1 that was never chosen. It then got a peer's state at slot 5."""
    stale_record = AcceptedValue(FIRST_BALLOT, 1, batch_value(99))
    records: list[Record] = [
        stale_record,
        AcceptedValue(LATER_BALLOT, 6, batch_value(6)),
        Watermark(5, checkpoint=5),
        AcceptedValue(LATER_BALLOT, 7, batch_value(7), watermark=6),
    ]
    intact = recover(records, checkpoint_at(5))
    assert intact.log.watermark == 6 and not intact.learner
    for rows in ([], checkpoint_at(5)[:-1], checkpoint_at(4)):
        rebuilt = recover(records, rows)
        assert rebuilt.learner, "the checkpoint is gone or too old"
        first_slot = rebuilt.log.get(1)
        assert first_slot is None or not first_slot.chosen
        assert rebuilt.log.watermark == rebuilt.state.slot


def test_node_stays_a_learner_until_the_learner_mark_is_cleared() -> None:
    assert recover([SegmentHead(1, FIRST_BALLOT, 0, learner=False), LearnerMark(True)]).learner
    assert not recover(
        [SegmentHead(1, FIRST_BALLOT, 0, learner=True), LearnerMark(True), LearnerMark(False)]
    ).learner
    assert recover([LearnerMark(False)], learner=True).learner


def test_node_votes_while_it_replays_its_journal_and_campaigns_only_afterwards() -> None:
    last = 5_000
    records = [AcceptedValue(FIRST_BALLOT, slot, batch_value(slot)) for slot in range(1, last + 1)]
    recovered = Recovered(1, bootstrap=False, learner=False, records=[*records, Watermark(last)])
    replica = Replica(3, TOPOLOGY, recovered, seed=1)
    for now_us in range(0, 500_000, 10_000):
        assert not replica.step(now_us, Wake()).sends
    (answer,) = replica.step(500_000, Receive(2, [Prepare(LATER_BALLOT, last)])).sends
    assert isinstance(answer.message, Promise) and replica.applied < last
    for now_us in range(500_000, 1_100_000, 10_000):
        replica.step(now_us, Wake())
    assert replica.applied == last and replica.ctx.counters["elections_started"]


def test_stale_value_is_not_chosen_if_a_crash_has_left_the_checkpoint_ahead_of_the_journal() -> None:
    """The crash has taken the record of a state transfer, or that of the chosen value of slot 1."""
    records: list[Record] = [AcceptedValue(FIRST_BALLOT, 1, batch_value(99))]
    replica = Replica(1, TOPOLOGY, Recovered(1, False, False, checkpoint_at(5), records), seed=1)
    outputs = replica.step(1, Receive(2, [Accept(LATER_BALLOT, 6, 5, batch_value(6))]))
    records += [append.record for append in outputs.persist]
    assert not recover(records, checkpoint_at(5)).learner
    without_checkpoint = recover(records)
    assert without_checkpoint.log.watermark == 0, "the value of slot 1 was never chosen"
    assert without_checkpoint.learner
