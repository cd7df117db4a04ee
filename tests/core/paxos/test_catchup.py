"""Catch-up: how a node fetches missing chosen values, and how it answers the fetches of other members.

``Fetch(first, last)`` requests a range of slots, and ``Chosen(watermark, truncated, values)`` is the answer.
"""

from consensus.core.context import Context
from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.log import Log
from consensus.core.paxos.paxos import FETCH_SLOTS_MAX, Catchup
from consensus.core.step_io import Outputs, Send
from consensus.protocol import codec
from consensus.protocol.codec import CHUNK_BYTES
from consensus.protocol.messages.paxos import Chosen, Commit, Fetch, SlotValue
from consensus.protocol.topology_file import generate
from consensus.protocol.types import Ballot
from tests.core.paxos.member import make_member, take_outputs

B1, B2 = Ballot(1, 1), Ballot(2, 3)


def make_catchup(chosen_up_to: int = 0, truncated: int = 0, value: bytes = b"v") -> Catchup:
    """The catch-up of node 2 of four, with chosen values in slots ``truncated + 1..chosen_up_to``."""
    log = Log(0)
    for slot in range(1, chosen_up_to + 1):
        log.learn(slot, B1, value)
    log.advance()
    log.truncate(truncated)
    ctx = Context(2, generate(1, 4), seed=1)
    ctx.now_us = 1_000_000
    return Catchup(ctx, Acceptor(ctx, log, B1, learner=False))


def take_sends(catchup: Catchup) -> list[Send]:
    """Return and clear the messages sent since the last call."""
    out, catchup.ctx.out = catchup.ctx.out, Outputs()
    return out.sends


def chosen_values(*slots: int, value: bytes = b"v") -> list[SlotValue]:
    return [SlotValue(slot, B1, True, value) for slot in slots]


# --- fetching ---------------------------------------------------------------------------


def test_lagging_node_fetches_the_missing_slots_from_the_given_member() -> None:
    catchup = make_catchup(chosen_up_to=2)
    catchup.fetch_up_to(9, 3)  # up to slot 9, from node 3
    assert take_sends(catchup) == [Send((3,), Fetch(3, 9), 0)]
    assert catchup.retry_us == catchup.ctx.now_us + catchup.ctx.resend_us


def test_only_one_fetch_is_outstanding_at_a_time() -> None:
    catchup = make_catchup()
    catchup.fetch_up_to(5, 3)
    catchup.fetch_up_to(8, 4)
    catchup.fetch_up_to(7, 4)
    assert take_sends(catchup) == [Send((3,), Fetch(1, 5), 0)]
    assert (catchup.target, catchup.source) == (8, 3), "the highest target is kept for the next fetch"


def test_slots_already_in_the_log_are_not_fetched() -> None:
    catchup = make_catchup(chosen_up_to=5)
    catchup.fetch_up_to(5, 3)
    assert take_sends(catchup) == [] and not catchup.retry_us


def test_fetch_stops_before_the_next_chosen_slot_and_has_a_size_limit() -> None:
    catchup = make_catchup()
    catchup.acceptor.log.learn(4, B1, b"known")
    catchup.fetch_up_to(9, 3)
    assert take_sends(catchup)[0].message == Fetch(1, 3)
    catchup = make_catchup()
    catchup.fetch_up_to(10 * FETCH_SLOTS_MAX, 3)
    assert take_sends(catchup)[0].message == Fetch(1, FETCH_SLOTS_MAX)


def test_unanswered_fetch_is_retried_with_the_other_members_in_turn() -> None:
    catchup = make_catchup()
    catchup.fetch_up_to(5, 3)
    sources = []
    for _ in range(4):
        catchup.ctx.now_us = catchup.retry_us
        catchup.on_timer()
        sources.append(catchup.source)
    assert sources == [4, 1, 3, 4]
    assert [send.to for send in take_sends(catchup)] == [(3,), (4,), (1,), (3,), (4,)]
    assert catchup.retry_us == catchup.ctx.now_us + catchup.ctx.resend_us


def test_each_answer_triggers_the_next_fetch_until_the_target_is_reached() -> None:
    catchup = make_catchup()
    catchup.fetch_up_to(4, 3)
    take_sends(catchup)
    assert catchup.on_chosen(3, Chosen(4, 0, chosen_values(1, 2)))
    assert take_sends(catchup) == [Send((3,), Fetch(3, 4), 0)]
    assert catchup.on_chosen(3, Chosen(4, 0, chosen_values(3, 4)))
    assert take_sends(catchup) == [] and not catchup.retry_us
    assert catchup.acceptor.log.watermark == 4


def test_late_answer_from_another_member_is_used_but_triggers_no_fetch() -> None:
    catchup = make_catchup()
    catchup.fetch_up_to(4, 3)
    take_sends(catchup)
    assert catchup.on_chosen(1, Chosen(4, 0, chosen_values(1, 2)))
    assert catchup.acceptor.log.watermark == 2 and take_sends(catchup) == [] and catchup.retry_us


def test_answer_that_closes_no_gap_leaves_the_watermark_unchanged() -> None:
    catchup = make_catchup(chosen_up_to=3)
    assert not catchup.on_chosen(3, Chosen(9, 0, chosen_values(2, 3)))
    assert not catchup.on_chosen(3, Chosen(9, 0, chosen_values(7)))
    assert catchup.acceptor.log.watermark == 3


def test_fetch_is_not_retried_once_the_values_arrive_another_way() -> None:
    catchup = make_catchup()
    catchup.fetch_up_to(2, 3)
    catchup.acceptor.learn(1, B1, b"v")
    catchup.acceptor.log.advance()
    catchup.stop_if_caught_up()
    assert catchup.retry_us, "slot 2 is still missing"
    catchup.acceptor.learn(2, B1, b"v")
    catchup.acceptor.log.advance()
    catchup.stop_if_caught_up()
    assert not catchup.retry_us


# --- answering ----------------------------------------------------------------------


def test_answer_contains_only_chosen_values() -> None:
    """Defect 7 in tests/defects.md: a value that is merely accepted might never be chosen."""
    catchup = make_catchup(chosen_up_to=3)
    catchup.acceptor.log.accept(4, B2, b"accepted")
    catchup.acceptor.log.accept(5, B2, b"accepted")
    catchup.on_fetch(4, Fetch(2, 5))
    assert take_sends(catchup) == [Send((4,), Chosen(3, 0, chosen_values(2, 3)), 0)]


def test_answer_contains_only_the_requested_slots() -> None:
    catchup = make_catchup(chosen_up_to=9)
    catchup.on_fetch(4, Fetch(3, 5))
    assert take_sends(catchup)[0].message.entries == chosen_values(3, 4, 5)


def test_answer_fits_in_one_frame_unless_a_single_value_is_too_large() -> None:
    catchup = make_catchup(chosen_up_to=20, value=b"x" * 10_000)
    catchup.on_fetch(4, Fetch(1, 20))
    answer = take_sends(catchup)[0].message
    assert 1 < len(answer.entries) < 20
    assert CHUNK_BYTES // 2 < len(codec.encode(answer)) <= CHUNK_BYTES
    catchup = make_catchup(chosen_up_to=3, value=b"x" * 2 * CHUNK_BYTES)
    catchup.on_fetch(4, Fetch(1, 3))
    assert [value.slot for value in take_sends(catchup)[0].message.entries] == [1]


def test_an_answer_holds_a_bounded_number_of_slots() -> None:
    catchup = make_catchup(chosen_up_to=FETCH_SLOTS_MAX + 50, value=b"")
    catchup.on_fetch(4, Fetch(1, FETCH_SLOTS_MAX + 50))
    assert len(take_sends(catchup)[0].message.entries) == FETCH_SLOTS_MAX


def test_fetch_of_truncated_slots_returns_the_floor_and_no_values() -> None:
    catchup = make_catchup(chosen_up_to=9, truncated=5)
    catchup.on_fetch(4, Fetch(5, 9))
    catchup.on_fetch(4, Fetch(6, 9))
    assert [send.message for send in take_sends(catchup)] == [
        Chosen(9, 5, []),
        Chosen(9, 5, chosen_values(6, 7, 8, 9)),
    ]


def test_source_that_truncated_the_missing_slots_makes_a_state_transfer_necessary() -> None:
    catchup = make_catchup(chosen_up_to=2)
    catchup.fetch_up_to(90, 3)
    take_sends(catchup)
    assert not catchup.on_chosen(4, Chosen(90, 40, []))
    assert catchup.needs_state_transfer and catchup.source == 4 and not catchup.retry_us
    catchup.fetch_up_to(95, 3)
    assert take_sends(catchup) == [], "a node that needs a state transfer sends no fetch"
    catchup.stop()
    assert (catchup.target, catchup.retry_us, catchup.needs_state_transfer) == (0, 0, False)


def test_empty_answer_from_a_member_that_is_not_ahead_is_ignored() -> None:
    catchup = make_catchup(chosen_up_to=8)
    catchup.fetch_up_to(9, 3)
    catchup.on_chosen(3, Chosen(6, 5, []))
    assert not catchup.needs_state_transfer and catchup.retry_us


def test_former_leader_fetches_although_a_late_answer_has_reached_it_in_its_term() -> None:
    paxos = make_member(1, generate(1, 3), B1)
    paxos.start(is_new_bank=True, grace_us=0)
    paxos.on_chosen(2, Chosen(watermark=9, checkpoint=5, entries=[]))
    take_outputs(paxos)
    paxos.on_commit(3, Commit(B2, 9))
    assert [send.message for send in take_outputs(paxos).sends] == [Fetch(1, 9)], "it never catches up"
