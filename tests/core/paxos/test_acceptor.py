"""The acceptor in isolation: what it promises, what it accepts, and which values it treats as chosen.

The tests build these values with positional arguments:

* ``Ballot(round, node)``, ``Prepare(ballot, watermark)`` and ``Accept(ballot, slot, watermark, value)``.
* ``Append(record, slot)``: a record for the journal. The slot is 0 if the record concerns no slot.
* ``Send(to, message, after)``: a message that waits until the journal is synced up to position ``after``.
"""

import pytest

from consensus.core.bank.state import BankState
from consensus.core.context import Context
from consensus.core.paxos.acceptor import AHEAD_SLOTS_MAX, WATERMARK_RECORD_SLOTS, Acceptor
from consensus.core.paxos.log import Log
from consensus.core.step_io import Append, Outputs, Send
from consensus.core.tracing import TRACED_MAX
from consensus.protocol import codec
from consensus.protocol.codec import CHUNK_BYTES
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.paxos import Accept, Accepted, Nack, Prepare, Promise
from consensus.protocol.messages.records import AcceptedValue, ChosenValue, Promised, Watermark
from consensus.protocol.topology_file import generate
from consensus.protocol.types import KEPT_PREFIX, Ballot

B1, B2, B3 = Ballot(1, 1), Ballot(2, 3), Ballot(3, 1)


def make_acceptor(
    promised: Ballot = B1, learner: bool = False, chosen_up_to: int = 0, truncated: int = 0
) -> Acceptor:
    """The acceptor of node 2 of three. Slots ``truncated + 1..chosen_up_to`` are chosen in ballot ``B1``."""
    log = Log(truncated)
    for slot in range(truncated + 1, chosen_up_to + 1):
        log.learn(slot, B1, b"%d" % slot)
    log.advance()
    return Acceptor(Context(2, generate(1, 3), seed=1), log, promised, learner)


def take_outputs(acceptor: Acceptor) -> Outputs:
    """Return and clear the messages, journal records and events produced since the last call."""
    out, acceptor.ctx.out = acceptor.ctx.out, Outputs()
    return out


# --- promises ----------------------------------------------------------------


def test_higher_ballot_is_promised_and_the_reply_waits_for_the_journal() -> None:
    acceptor = make_acceptor()
    acceptor.accept(B1, 1, b"v")
    take_outputs(acceptor)
    assert acceptor.on_prepare(3, Prepare(B2, 0))
    out = take_outputs(acceptor)
    assert acceptor.promised == B2
    assert out.persist == [Append(Promised(B2), 0)]
    (send,) = out.sends
    assert (send.to, send.after) == ((3,), acceptor.ctx.position) and send.after == 2
    assert isinstance(send.message, Promise) and send.message.ballot == B2


@pytest.mark.parametrize(("sender", "ballot"), [(1, B1), (1, Ballot(2, 1)), (1, B2)])
def test_prepare_with_a_lower_ballot_or_another_nodes_ballot_gets_a_nack(sender: int, ballot: Ballot) -> None:
    acceptor = make_acceptor(promised=B2)
    assert not acceptor.on_prepare(sender, Prepare(ballot, 0))
    out = take_outputs(acceptor)
    assert out.persist == [] and out.sends == [Send((sender,), Nack(B2), 0)]
    assert acceptor.promised == B2


def test_a_repeated_prepare_is_promised_again_without_a_second_record() -> None:
    acceptor = make_acceptor()
    acceptor.on_prepare(3, Prepare(B2, 0))
    first_out = take_outputs(acceptor)
    assert acceptor.on_prepare(3, Prepare(B2, 0))
    second_out = take_outputs(acceptor)
    assert second_out.persist == []
    assert second_out.sends == first_out.sends, "the second promise waits for the first record"


def test_the_promise_is_never_lowered() -> None:
    acceptor = make_acceptor(promised=B2)
    with pytest.raises(AssertionError, match="after"):
        acceptor.promise(B1)


def test_promising_a_new_ballot_forgets_the_leader() -> None:
    acceptor = make_acceptor()
    acceptor.leader = 1
    acceptor.promise(B2)
    assert acceptor.leader == 0


def test_promise_reports_accepted_values_and_the_chosen_values_that_the_candidate_lacks() -> None:
    acceptor = make_acceptor(chosen_up_to=4, truncated=1)
    acceptor.accept(B1, 5, b"five")
    acceptor.accept(B1, 7, b"seven")
    take_outputs(acceptor)
    acceptor.on_prepare(3, Prepare(B2, 2))
    (send,) = take_outputs(acceptor).sends
    promise = send.message
    assert (promise.part, promise.parts, promise.watermark, promise.checkpoint) == (0, 1, 4, 1)
    reported_values = [(value.slot, value.ballot, value.chosen, value.value) for value in promise.entries]
    assert reported_values == [
        (3, B1, True, b"3"),
        (4, B1, True, b"4"),
        (5, B1, False, b"five"),
        (7, B1, False, b"seven"),
    ]


def test_promise_to_a_candidate_that_is_ahead_still_reports_accepted_values() -> None:
    acceptor = make_acceptor(chosen_up_to=2)
    acceptor.accept(B1, 9, b"nine")
    assert [value.slot for value in acceptor.promise_parts(6)[0].entries] == [9]


def test_promise_is_split_into_frames_without_losing_accepted_values() -> None:
    acceptor = make_acceptor(chosen_up_to=0)
    for slot in range(1, 41):
        acceptor.accept(B1, slot, b"x" * (48_000 if slot % 10 == 0 else 4_000))
    parts = acceptor.promise_parts(0)
    assert len(parts) > 1
    assert [(part.part, part.parts) for part in parts] == [(n, len(parts)) for n in range(len(parts))]
    assert all(len(codec.encode(part)) <= CHUNK_BYTES for part in parts)
    assert [value.slot for part in parts for value in part.entries] == list(range(1, 41))


def test_promise_limits_chosen_values_to_one_frame_but_reports_all_accepted_values() -> None:
    acceptor = make_acceptor()
    for slot in range(1, 6):
        acceptor.log.learn(slot, B1, b"x" * (CHUNK_BYTES // 2))
    acceptor.log.advance()
    acceptor.accept(B1, 6, b"y" * (CHUNK_BYTES // 2))
    slots = [value.slot for part in acceptor.promise_parts(0) for value in part.entries]
    assert slots == [1, 2, 6]


# --- acceptances -----------------------------------------------------------------


def test_accepted_reply_waits_until_its_record_is_on_disk() -> None:
    acceptor = make_acceptor(chosen_up_to=3)
    assert acceptor.on_accept(1, Accept(B1, 4, 3, b"v"))
    out = take_outputs(acceptor)
    assert out.persist == [Append(AcceptedValue(B1, 4, b"v", 3), 4)]
    assert out.sends == [Send((1,), Accepted(B1, 4), acceptor.ctx.position)] and acceptor.ctx.position == 1


def test_an_acceptance_implies_the_promise_of_its_ballot() -> None:
    acceptor = make_acceptor()
    acceptor.on_accept(3, Accept(B2, 1, 0, b"v"))
    assert acceptor.promised == B2
    take_outputs(acceptor)
    assert not acceptor.on_prepare(1, Prepare(Ballot(2, 1), 0))


def test_accept_with_a_ballot_below_the_promise_gets_a_nack() -> None:
    acceptor = make_acceptor(promised=B2)
    assert not acceptor.on_accept(1, Accept(B1, 1, 0, b"v"))
    out = take_outputs(acceptor)
    assert out.persist == [] and out.sends == [Send((1,), Nack(B2), 0)]
    assert acceptor.log.get(1) is None


def test_repeated_accept_is_acknowledged_again_without_a_second_record() -> None:
    acceptor = make_acceptor()
    message = Accept(B1, 1, 0, b"v")
    acceptor.on_accept(1, message)
    first_out = take_outputs(acceptor)
    acceptor.on_accept(1, message)
    second_out = take_outputs(acceptor)
    assert second_out.persist == [] and second_out.sends == first_out.sends


def test_slot_accepted_again_under_a_higher_ballot_gets_a_new_record() -> None:
    acceptor = make_acceptor()
    acceptor.on_accept(1, Accept(B1, 1, 0, b"old"))
    take_outputs(acceptor)
    acceptor.on_accept(3, Accept(B2, 1, 0, b"new"))
    assert take_outputs(acceptor).persist == [Append(AcceptedValue(B2, 1, b"new", 0), 1)]
    entry = acceptor.log.get(1)
    assert entry is not None and (entry.ballot, entry.value) == (B2, b"new")


def test_two_values_for_one_slot_in_one_ballot_stop_the_node() -> None:
    acceptor = make_acceptor()
    acceptor.on_accept(1, Accept(B1, 1, 0, b"one"))
    with pytest.raises(AssertionError, match="two values"):
        acceptor.on_accept(1, Accept(B1, 1, 0, b"other"))


def test_accept_for_a_truncated_slot_is_acknowledged_but_not_stored() -> None:
    acceptor = make_acceptor(truncated=5)
    assert acceptor.on_accept(3, Accept(B2, 5, 0, b"5"))
    out = take_outputs(acceptor)
    assert out.persist == [Append(Promised(B2), 0)], "the ballot is still promised"
    assert out.sends == [Send((3,), Accepted(B2, 5), 1)]
    assert acceptor.log.get(5) is None


def test_a_slot_too_far_ahead_is_neither_accepted_nor_acknowledged() -> None:
    acceptor = make_acceptor(chosen_up_to=2)
    assert acceptor.on_accept(1, Accept(B1, 3 + AHEAD_SLOTS_MAX, 2, b"v"))
    out = take_outputs(acceptor)
    assert out.persist == [] and out.sends == []
    acceptor.on_accept(1, Accept(B1, 2 + AHEAD_SLOTS_MAX, 2, b"v"))
    assert len(take_outputs(acceptor).sends) == 1


def test_a_proposal_too_far_ahead_binds_the_node_to_its_ballot() -> None:
    """Defect 45 in tests/defects.md: the old leader's Accept arrives after the node has learned the slot."""
    acceptor = make_acceptor()
    assert acceptor.on_accept(3, Accept(B2, 1 + AHEAD_SLOTS_MAX, 1, b"later"))
    assert take_outputs(acceptor).persist == [Append(Promised(B2), 0)]
    acceptor.learn(1, B2, b"chosen")
    acceptor.log.advance()
    take_outputs(acceptor)
    assert not acceptor.on_accept(1, Accept(B1, 1, 0, b"stale"))
    assert take_outputs(acceptor).sends == [Send((1,), Nack(B2), 0)]


# --- chosen values ----------------------------------------------------------------------


def test_watermark_marks_as_chosen_only_values_accepted_in_its_ballot() -> None:
    """Defect 6 in tests/defects.md: the new leader's Accept for slot 2 is lost.

    If the acceptor ignored the ballot of the watermark, it would treat the stale value in slot 2 as chosen.
    """
    acceptor = make_acceptor()
    acceptor.on_accept(1, Accept(B1, 1, 0, b"v1"))
    acceptor.on_accept(1, Accept(B1, 2, 0, b"stale"))
    acceptor.on_accept(3, Accept(B2, 1, 0, b"v1"))
    acceptor.on_accept(3, Accept(B2, 3, 0, b"v3"))
    assert not acceptor.on_watermark(B2, 3)
    entry = acceptor.log.get(2)
    assert acceptor.log.watermark == 1 and entry is not None and not entry.chosen
    acceptor.learn(2, B2, b"v2")
    assert acceptor.on_watermark(B2, 3)
    assert acceptor.log.watermark == 3 and acceptor.log.get(2).value == b"v2"


def test_a_watermark_covers_no_slot_above_it() -> None:
    acceptor = make_acceptor()
    for slot in (1, 2, 3):
        acceptor.on_accept(1, Accept(B1, slot, 0, b"v"))
    assert acceptor.on_watermark(B1, 2)
    assert acceptor.log.watermark == 2 and not acceptor.log.get(3).chosen


def test_learned_value_is_recorded_once_and_only_above_the_watermark() -> None:
    acceptor = make_acceptor(chosen_up_to=2)
    acceptor.learn(2, B1, b"2")
    assert take_outputs(acceptor).persist == []
    acceptor.learn(4, B2, b"four")
    acceptor.learn(4, B2, b"four")
    assert take_outputs(acceptor).persist == [Append(ChosenValue(B2, 4, b"four"), 4)]


def test_watermark_record_is_written_only_after_many_slots() -> None:
    acceptor = make_acceptor()
    for slot in range(1, WATERMARK_RECORD_SLOTS):
        acceptor.log.learn(slot, B1, b"v")
    assert acceptor.advance() and take_outputs(acceptor).persist == []
    acceptor.log.learn(WATERMARK_RECORD_SLOTS, B1, b"v")
    acceptor.advance()
    assert take_outputs(acceptor).persist == [Append(Watermark(WATERMARK_RECORD_SLOTS, 0), 0)]
    acceptor.record_watermark()
    assert take_outputs(acceptor).persist == [], "this watermark is already recorded"


def test_durable_watermark_does_not_advance_during_snapshot_installation() -> None:
    """Until the snapshot is on disk, recovery must not treat accepted values in its slots as chosen."""
    acceptor = make_acceptor(chosen_up_to=2)
    acceptor.installing = True
    acceptor.log.jump(999)
    acceptor.log.learn(1_000, B1, b"v")
    assert acceptor.advance() and acceptor.durable_watermark == 2
    acceptor.accept(B1, 1_001, b"v")
    assert take_outputs(acceptor).persist == [Append(AcceptedValue(B1, 1_001, b"v", 2), 1_001)]
    acceptor.installing = False
    acceptor.on_watermark(B1, 1_001)
    assert acceptor.durable_watermark == 1_001


# --- learners: nodes that lost their disk and may not vote yet --------------------------


def test_learner_neither_promises_nor_accepts() -> None:
    acceptor = make_acceptor(learner=True)
    assert not acceptor.on_prepare(3, Prepare(B2, 0))
    assert acceptor.on_accept(3, Accept(B2, 1, 0, b"v"))
    out = take_outputs(acceptor)
    assert out.sends == [] and out.persist == []
    assert acceptor.promised == B1 and acceptor.promise_parts(0)[0].entries == []
    with pytest.raises(AssertionError):
        acceptor.accept(B2, 1, b"v")


def test_watermark_makes_a_learner_record_the_proposals_of_that_ballot_as_chosen() -> None:
    acceptor = make_acceptor(learner=True)
    acceptor.on_accept(1, Accept(B1, 1, 0, b"one"))
    acceptor.on_accept(1, Accept(B1, 2, 0, b"stale"))
    acceptor.on_accept(3, Accept(B2, 3, 0, b"three"))
    acceptor.on_watermark(B1, 1)
    assert take_outputs(acceptor).persist == [Append(ChosenValue(B1, 1, b"one"), 1)]
    assert 1 not in acceptor.proposed, "a chosen value leaves the buffer of proposals"
    assert not acceptor.on_watermark(B2, 3)
    assert acceptor.log.watermark == 1


def test_learner_buffers_a_bounded_number_of_proposals() -> None:
    acceptor = make_acceptor(learner=True)
    for slot in range(1, AHEAD_SLOTS_MAX + 10):
        acceptor.on_accept(1, Accept(B1, slot, 0, b""))
    assert len(acceptor.proposed) == AHEAD_SLOTS_MAX


# --- trace events -----------------------------------------------------------------------


def take_events(acceptor: Acceptor) -> list[tuple[str, int, object]]:
    """The trace events since the last call, each as (kind without "paxos.", slot, ``keep`` field)."""
    events = take_outputs(acceptor).events
    return [(event.kind[len("paxos.") :], event.fields["s"], event.fields.get("keep")) for event in events]


def is_traced_when_applied(acceptor: Acceptor, slot: int) -> bool:
    take_outputs(acceptor)
    acceptor.ctx.trace.applied(BankState.genesis(1, 1, 1, 0), slot, Batch(B1, 0, []), [], {})
    return take_events(acceptor) == [("applied", slot, None)]


def test_only_slots_flagged_as_traced_emit_events_when_not_all_slots_are_traced() -> None:
    acceptor = make_acceptor()
    acceptor.ctx.trace.level, acceptor.ctx.trace.all_slots = 1, False
    acceptor.on_accept(1, Accept(B1, 1, 0, b"v"))
    acceptor.on_watermark(B1, 1)
    assert take_events(acceptor) == [] and not is_traced_when_applied(acceptor, 1)
    acceptor.on_accept(1, Accept(B1, 2, 1, b"v", traced=True))
    # A value that contains KEPT_PREFIX is always traced, and its event gets the ``keep`` field.
    acceptor.on_accept(1, Accept(B1, 3, 1, b"v" + KEPT_PREFIX, traced=True))
    acceptor.on_watermark(B1, 3)
    assert take_events(acceptor) == [("accepted", 2, None), ("accepted", 3, True), ("chosen", 3, None)]
    assert [is_traced_when_applied(acceptor, slot) for slot in (2, 3, 3, 4)] == [True, True, False, False]
    acceptor.on_accept(1, Accept(B1, 4, 3, b"v"))
    acceptor.on_watermark(B1, 4)
    assert take_events(acceptor) == []


def test_every_slot_emits_events_when_all_slots_are_traced() -> None:
    acceptor = make_acceptor()
    acceptor.ctx.trace.level = 1
    acceptor.on_accept(1, Accept(B1, 1, 0, b"v"))
    acceptor.on_watermark(B1, 1)
    assert take_events(acceptor) == [("accepted", 1, None), ("chosen", 1, None)]


def test_traced_slots_that_are_never_applied_are_forgotten() -> None:
    acceptor = make_acceptor()
    for slot in range(1, TRACED_MAX + 2):
        acceptor.accept(B1, slot, b"v", traced=True)
    assert not is_traced_when_applied(acceptor, 1) and is_traced_when_applied(acceptor, TRACED_MAX + 1)
