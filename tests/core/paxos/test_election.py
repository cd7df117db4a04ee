"""Elections as one node sees them: when it campaigns, which votes count, and what it must propose again.

The node under test is usually node 2. A ballot is ``Ballot(round, node)``.
"""

import pytest
from msgspec.structs import replace

from consensus.core.paxos.paxos import Paxos, Phase
from consensus.core.step_io import Append, Send
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.entries import NewView, ViewSlot
from consensus.protocol.messages.paxos import (
    Accept,
    Chosen,
    Fetch,
    Heartbeat,
    Nack,
    NewViewNotice,
    Prepare,
    PreVote,
    PreVoteReply,
    Promise,
    SlotValue,
)
from consensus.protocol.messages.records import Promised
from consensus.protocol.topology_file import generate
from consensus.protocol.types import Ballot
from tests.core.paxos.member import START_US, make_member, sync_journal, take_outputs

B1, B2 = Ballot(1, 1), Ballot(2, 2)
"""All nodes have promised ``B1`` at the start. ``B2`` is the first ballot that node 2 can propose."""
NONCE = make_member(2, generate(1, 3), B1).ctx.first_nonce
"""That of node 2's Prepare."""


def make_election(nodes: int = 3, chosen_up_to: int = 0, learner: bool = False, me: int = 2) -> Paxos:
    """Node ``me``, which has promised ``B1``."""
    return make_member(me, generate(1, nodes), B1, chosen_up_to, learner)


def take_messages(paxos: Paxos) -> list[Message]:
    return [send.message for send in take_outputs(paxos).sends]


def won(paxos: Paxos) -> tuple[dict[int, bytes], list[int]] | None:
    """If the node leads: the values that it has proposed before its NewView entry, and who promised."""
    if paxos.leader is None:
        return None
    out = take_outputs(paxos)
    accepts = [send.message for send in out.sends if type(send.message) is Accept]
    assert {accept.ballot for accept in accepts} <= {B2}
    (quorum,) = [event.fields["quorum"] for event in out.events if event.kind == "paxos.leader"]
    return {accept.slot: accept.value for accept in accepts if accept.slot < paxos.leader.view_slot}, quorum


def make_promise(*entries: SlotValue, watermark: int = 0, part: int = 0, parts: int = 1) -> Promise:
    return Promise(B2, part, parts, watermark, 0, list(entries), nonce=NONCE)


def election_in_prepare_phase(nodes: int = 3, chosen_up_to: int = 0) -> Paxos:
    """Node 2 has won a majority of pre-votes, but its own promise is not on disk yet."""
    paxos = make_election(nodes, chosen_up_to)
    paxos.campaign()
    for sender in (1, 3)[: paxos.ctx.quorums.promises - 1]:
        paxos.on_prevote_reply(sender, PreVoteReply(B2, True, B1))
    assert paxos.election.phase is Phase.PREPARE
    take_outputs(paxos)
    return paxos


# --- pre-vote ------------------------------------------------------------------


def test_pre_vote_changes_no_durable_state_at_candidate_or_voter() -> None:
    paxos = make_election()
    paxos.campaign()
    out = take_outputs(paxos)
    assert out.sends == [Send((1, 3), PreVote(B2, 0), 0)] and out.persist == []
    paxos.on_prevote(3, PreVote(Ballot(2, 3), 0))
    out = take_outputs(paxos)
    assert out.sends == [Send((3,), PreVoteReply(Ballot(2, 3), True, B1), 0)] and out.persist == []
    assert paxos.acceptor.promised == B1


def test_pre_vote_is_refused_shortly_after_a_message_from_the_leader() -> None:
    paxos = make_election()
    paxos.timer.on_leader_message(1)
    paxos.ctx.now_us += paxos.ctx.election_min_us - 1
    paxos.on_prevote(3, PreVote(Ballot(2, 3), 0))
    assert take_messages(paxos) == [PreVoteReply(Ballot(2, 3), False, B1)]
    paxos.ctx.now_us += 1
    paxos.on_prevote(3, PreVote(Ballot(2, 3), 0))
    assert take_messages(paxos) == [PreVoteReply(Ballot(2, 3), True, B1)]


def test_a_candidate_does_not_promise_its_own_ballot_while_a_lease_relies_on_it() -> None:
    paxos = make_member(2, replace(generate(1, 3), lease=True), B1, 0, False)
    paxos.acceptor.defer_promises()
    for waited_us, promised in ((paxos.ctx.election_min_us - 1, B1), (1, B2)):
        paxos.ctx.now_us += waited_us
        paxos.campaign()
        paxos.on_prevote_reply(3, PreVoteReply(B2, True, B1))
        assert paxos.acceptor.promised == promised


def test_late_heartbeats_extend_the_election_timeout() -> None:
    paxos = make_election()
    ctx = paxos.ctx
    paxos.timer.on_leader_message(1)
    normal_timeout_us = paxos.timer.deadline_us - ctx.now_us
    ctx.now_us += ctx.heartbeat_us
    paxos.timer.on_leader_message(1)
    assert paxos.timer.deadline_us - ctx.now_us == normal_timeout_us
    ctx.now_us += ctx.heartbeat_us + 40_000
    paxos.timer.on_leader_message(1)
    assert paxos.timer.deadline_us - ctx.now_us == normal_timeout_us + 80_000, "extended by twice the delay"
    ctx.now_us += ctx.heartbeat_us + 90_000
    paxos.timer.on_leader_message(3)  # the gap before a new leader's first message does not count as a delay
    assert paxos.timer.deadline_us - ctx.now_us == normal_timeout_us + 80_000


def test_election_timeout_counts_from_the_arrival_of_a_buffered_heartbeat() -> None:
    paxos = make_election()
    ctx = paxos.ctx
    paxos.timer.on_leader_message(1)
    first_deadline_us = paxos.timer.deadline_us
    ctx.now_us += 3 * ctx.heartbeat_us
    for intervals_buffered in (2, 1, 0):
        ctx.buffered_us = intervals_buffered * ctx.heartbeat_us
        paxos.timer.on_leader_message(1)
        assert paxos.timer.deadline_us == first_deadline_us + (3 - intervals_buffered) * ctx.heartbeat_us


def test_pre_vote_not_above_the_promise_is_refused_with_the_promised_ballot() -> None:
    paxos = make_election()
    paxos.acceptor.promised = Ballot(4, 3)
    paxos.on_prevote(1, PreVote(Ballot(4, 1), 0))
    paxos.on_prevote(3, PreVote(Ballot(4, 3), 0))
    assert take_messages(paxos) == [
        PreVoteReply(Ballot(4, 1), False, Ballot(4, 3)),
        PreVoteReply(Ballot(4, 3), False, Ballot(4, 3)),
    ]


def test_candidate_promises_its_ballot_only_after_a_majority_of_pre_votes() -> None:
    paxos = make_election(nodes=5)
    paxos.campaign()
    take_outputs(paxos)
    paxos.on_prevote_reply(1, PreVoteReply(B2, True, B1))
    paxos.on_prevote_reply(1, PreVoteReply(B2, True, B1))
    paxos.on_prevote_reply(4, PreVoteReply(B2, False, B1))
    paxos.on_prevote_reply(5, PreVoteReply(Ballot(1, 2), True, B1))
    assert take_outputs(paxos).persist == [] and paxos.acceptor.promised == B1
    paxos.on_prevote_reply(3, PreVoteReply(B2, True, B1))
    out = take_outputs(paxos)
    assert out.persist == [Append(Promised(B2), 0)]
    assert out.sends == [Send((1, 3, 4, 5), Prepare(B2, 0, paxos.ctx.first_nonce), 1)], (
        "sent after the promise is synced"
    )


def test_pre_vote_reply_after_the_campaign_is_ignored() -> None:
    paxos = make_election()
    paxos.campaign()
    paxos.on_heartbeat(1, Heartbeat(B1, 1, 0, 0, 0, ask=False))
    take_outputs(paxos)
    paxos.on_prevote_reply(1, PreVoteReply(B2, True, B1))
    assert take_outputs(paxos).persist == [] and paxos.election.phase is Phase.IDLE


def test_candidate_gives_up_after_promising_a_higher_ballot() -> None:
    paxos = make_election()
    paxos.campaign()
    paxos.acceptor.promise(Ballot(2, 3))
    take_outputs(paxos)
    paxos.on_prevote_reply(1, PreVoteReply(B2, True, B1))
    out = take_outputs(paxos)
    assert out.persist == [] and out.sends == [] and paxos.election.phase is Phase.IDLE


def test_a_learner_neither_campaigns_nor_pre_votes() -> None:
    paxos = make_election(learner=True)
    paxos.on_prevote(3, PreVote(Ballot(2, 3), 0))
    assert take_messages(paxos) == []
    with pytest.raises(AssertionError):
        paxos.campaign()


# --- prepare ---------------------------------------------------------------------


def test_own_promise_counts_only_when_it_is_on_disk() -> None:
    paxos = election_in_prepare_phase()
    paxos.on_promise(1, make_promise())
    paxos.on_persisted()
    assert won(paxos) is None, "nothing is synced yet"
    sync_journal(paxos)
    assert won(paxos) == ({}, [1, 2])


def test_winning_needs_a_majority_of_the_configured_members() -> None:
    paxos = election_in_prepare_phase(nodes=5)
    sync_journal(paxos)
    paxos.on_promise(1, make_promise())
    paxos.on_promise(1, make_promise())
    assert won(paxos) is None, "one member counts once"
    paxos.on_promise(3, make_promise())
    assert won(paxos) == ({}, [1, 2, 3])


def test_promises_of_another_ballot_or_after_the_election_do_not_count() -> None:
    paxos = election_in_prepare_phase()
    sync_journal(paxos)
    paxos.on_promise(1, Promise(Ballot(1, 2), 0, 1, 0, 0, [], nonce=NONCE))
    paxos.resume()
    paxos.on_promise(1, make_promise())
    assert won(paxos) is None


def test_promise_counts_only_when_all_its_parts_have_arrived() -> None:
    first_value, second_value = SlotValue(1, B1, False, b"a"), SlotValue(2, B1, False, b"b")
    paxos = election_in_prepare_phase()
    sync_journal(paxos)
    paxos.on_promise(1, make_promise(second_value, part=1, parts=2))
    paxos.on_promise(1, make_promise(second_value, part=1, parts=2))
    paxos.on_promise(1, make_promise(part=2, parts=2))  # there is no such part
    assert won(paxos) is None
    paxos.on_promise(1, make_promise(first_value, part=0, parts=2))
    assert won(paxos) == ({1: b"a", 2: b"b"}, [1, 2])


def test_parts_of_two_answers_to_one_prepare_are_never_combined() -> None:
    """A duplicated Prepare is answered twice, and the two answers may put a slot into different parts.

    The last argument of ``Promise`` (11 or 12) identifies the answer to which a part belongs.
    """
    paxos = election_in_prepare_phase()
    sync_journal(paxos)
    first_value, second_value = SlotValue(1, B1, False, b"one"), SlotValue(2, B1, False, b"two")
    paxos.on_promise(3, Promise(B2, 0, 2, 0, 0, [first_value], 11, NONCE))
    paxos.on_promise(3, Promise(B2, 1, 2, 0, 0, [], 12, NONCE))
    assert won(paxos) is None
    paxos.on_promise(3, Promise(B2, 1, 2, 0, 0, [second_value], 11, NONCE))
    assert won(paxos) == ({1: b"one", 2: b"two"}, [2, 3])


def test_the_only_member_wins_when_its_promise_is_on_disk() -> None:
    paxos = make_election(nodes=1, me=1)
    paxos.campaign()
    assert won(paxos) is None
    sync_journal(paxos)
    assert won(paxos) == ({}, [1]) and paxos.acceptor.promised == Ballot(2, 1)


# --- values that the new leader proposes again ------------------------------------------


def test_for_each_slot_the_value_of_the_highest_ballot_wins_and_a_gap_gets_a_no_op() -> None:
    paxos = election_in_prepare_phase(nodes=5)
    paxos.log.accept(1, Ballot(1, 1), b"own")
    sync_journal(paxos)
    low_value = SlotValue(1, Ballot(1, 3), False, b"low")
    high_value = SlotValue(1, Ballot(1, 4), False, b"high")
    uncontested_value = SlotValue(3, Ballot(1, 3), False, b"only")
    paxos.on_promise(4, make_promise(high_value))
    paxos.on_promise(3, make_promise(low_value, uncontested_value))
    values, quorum = won(paxos)
    assert decode_batch(values.pop(2)).entries == []
    assert (values, quorum) == ({1: b"high", 3: b"only"}, [2, 3, 4])
    assert paxos.log.watermark == 0, "none is chosen before a majority accepts it in the new ballot"


def test_new_view_names_the_slots_that_are_proposed_again() -> None:
    paxos = election_in_prepare_phase(chosen_up_to=3)
    sync_journal(paxos)
    paxos.on_promise(1, make_promise(SlotValue(5, B1, False, b"tail"), watermark=3))
    messages = take_messages(paxos)
    assert NewViewNotice(B2, 3, 4, 5) in messages
    assert messages[-1].slot == paxos.leader.view_slot == 6
    view_slots = [ViewSlot(4, Ballot(0, 0), 0), ViewSlot(5, B1, len(b"tail"))]
    assert decode_batch(messages[-1].value).entries == [NewView(B2, 3, view_slots, 0)]


def test_value_accepted_by_the_candidate_competes_with_reported_values() -> None:
    paxos = election_in_prepare_phase()
    paxos.log.accept(1, Ballot(1, 3), b"own")
    sync_journal(paxos)
    paxos.on_promise(1, make_promise(SlotValue(1, B1, False, b"lower")))
    assert won(paxos) == ({1: b"own"}, [1, 2])


@pytest.mark.parametrize("chosen_first", [True, False])
def test_a_chosen_value_beats_any_ballot(chosen_first: bool) -> None:
    """Slot 1 is left empty, so that the watermark does not advance when slot 2 is learned as chosen."""
    chosen_value = SlotValue(2, B1, True, b"chosen")
    accepted_value = SlotValue(2, Ballot(1, 5), False, b"accepted")
    paxos = election_in_prepare_phase(nodes=5)
    sync_journal(paxos)
    reports = [(1, chosen_value), (3, accepted_value)]
    for sender, value in reports if chosen_first else reversed(reports):
        paxos.on_promise(sender, make_promise(value))
    values, quorum = won(paxos)
    assert (values[2], quorum) == (b"chosen", [1, 2, 3])
    entry = paxos.log.get(2)
    assert entry is not None and entry.chosen


def test_chosen_values_in_promises_are_learned_and_not_proposed_again() -> None:
    paxos = election_in_prepare_phase()
    sync_journal(paxos)
    entries = [SlotValue(slot, B1, True, b"v") for slot in (1, 2)]
    paxos.on_promise(1, make_promise(*entries, SlotValue(3, B1, False, b"tail"), watermark=2))
    assert won(paxos) == ({3: b"tail"}, [1, 2])
    assert paxos.log.watermark == 2


def test_candidate_behind_its_quorum_catches_up_before_it_leads() -> None:
    """Defect 34 in tests/defects.md: else it proposes no-ops for slots chosen and truncated elsewhere."""
    paxos = election_in_prepare_phase()
    sync_journal(paxos)
    paxos.on_promise(3, make_promise(SlotValue(4, B1, False, b"tail"), watermark=3))
    assert paxos.election.phase is Phase.RECOVER
    assert take_outputs(paxos).sends == [Send((3,), Fetch(1, 3), 0)]
    paxos.ctx.now_us += 50_000
    paxos.on_chosen(3, Chosen(3, 0, [SlotValue(slot, B1, True, b"v") for slot in (1, 2)]))
    assert won(paxos) is None
    assert paxos.timer.deadline_us >= paxos.ctx.now_us + paxos.ctx.election_min_us, "progress gains time"
    paxos.on_chosen(3, Chosen(3, 0, [SlotValue(3, B1, True, b"v")]))
    assert won(paxos) == ({4: b"tail"}, [2, 3])
    paxos.on_progress()
    assert paxos.election.phase is Phase.IDLE and take_messages(paxos) == [], "an election is won once"


# --- losing and waiting ------------------------------------------------------------------


def test_nack_cancels_the_campaign_and_raises_the_next_ballot() -> None:
    paxos = election_in_prepare_phase()
    paxos.on_nack(3, Nack(Ballot(7, 3)))
    assert paxos.election.phase is Phase.IDLE
    assert paxos.timer.deadline_us >= paxos.ctx.now_us + paxos.ctx.election_min_us
    paxos.campaign()
    assert take_messages(paxos) == [PreVote(Ballot(8, 2), 0)]


def test_nack_for_an_earlier_campaign_is_ignored() -> None:
    paxos = election_in_prepare_phase()
    paxos.on_nack(3, Nack(B1))
    assert paxos.election.phase is Phase.PREPARE


def test_next_ballot_is_higher_than_every_ballot_seen_in_a_refusal() -> None:
    paxos = make_election()
    paxos.campaign()
    paxos.on_prevote_reply(3, PreVoteReply(B2, False, Ballot(5, 3)))
    take_outputs(paxos)
    paxos.campaign()
    assert take_messages(paxos) == [PreVote(Ballot(6, 2), 0)]
    paxos.on_nack(1, Nack(Ballot(9, 1)))
    paxos.campaign()
    assert take_messages(paxos) == [PreVote(Ballot(10, 2), 0)]


def test_message_from_a_leader_cancels_the_campaign_and_restarts_the_timer() -> None:
    paxos = election_in_prepare_phase()
    paxos.ctx.now_us += 30_000
    paxos.on_heartbeat(3, Heartbeat(Ballot(2, 3), 1, 0, 0, 0, ask=False))
    assert paxos.election.phase is Phase.IDLE and paxos.timer.leader_seen_us == paxos.ctx.now_us
    wait_us = paxos.timer.deadline_us - paxos.ctx.now_us
    assert paxos.ctx.election_min_us <= wait_us < paxos.ctx.election_max_us


def test_restart_timer_draws_a_new_timeout_and_adds_the_extra_time() -> None:
    paxos = make_election()
    waits_us = []
    for _ in range(8):
        paxos.timer.restart(extra_us=1_000_000)
        waits_us.append(paxos.timer.deadline_us - START_US - 1_000_000)
    assert len(set(waits_us)) > 1
    assert all(paxos.ctx.election_min_us <= wait_us < paxos.ctx.election_max_us for wait_us in waits_us)


def test_campaign_forgets_the_leader_and_increments_the_counter() -> None:
    paxos = make_election()
    paxos.acceptor.leader = 1
    paxos.campaign()
    assert paxos.acceptor.leader == 0
    assert paxos.ctx.counters["elections_started"] == 1
    assert paxos.timer.deadline_us > paxos.ctx.now_us, "a retry is scheduled in case nobody answers"
