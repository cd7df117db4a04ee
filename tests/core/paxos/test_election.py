"""Elections as one node sees them: when it campaigns, which votes count, and what it must propose again.

The node under test is usually node 2. A ballot is ``Ballot(round, node)``. The winner's result is
``Elected(ballot, values to propose again by slot, nodes that promised)``. The *watermark* is the slot up to
which a log is complete and chosen. A *learner* is a node that lost its disk and may not vote yet.
"""

from __future__ import annotations

import pytest

from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.context import Context
from consensus.core.paxos.election import Elected, Election, Phase
from consensus.core.paxos.log import Log
from consensus.core.step_io import Append, Outputs, Send
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import Nack, Prepare, PreVote, PreVoteReply, Promise, SlotValue
from consensus.protocol.messages.records import Promised
from consensus.protocol.topology_file import generate
from consensus.protocol.types import Ballot

B1, B2 = Ballot(1, 1), Ballot(2, 2)
"""All nodes have promised ``B1`` at the start. ``B2`` is the first ballot that node 2 can propose."""
START_US = 1_000_000


def make_election(nodes: int = 3, chosen_up_to: int = 0, learner: bool = False, me: int = 2) -> Election:
    """The election state of node ``me``, which has promised ``B1``. Slots ``1..chosen_up_to`` are chosen."""
    ctx = Context(me, generate(1, nodes), seed=1)
    ctx.now_us = START_US
    log = Log(0)
    for slot in range(1, chosen_up_to + 1):
        log.learn(slot, B1, b"chosen")
    log.advance()
    return Election(ctx, Acceptor(ctx, log, B1, learner))


def take_outputs(election: Election) -> Outputs:
    """Return and clear the messages, journal records and events produced since the last call."""
    out, election.ctx.out = election.ctx.out, Outputs()
    return out


def take_messages(election: Election) -> list[Message]:
    return [send.message for send in take_outputs(election).sends]


def sync_journal(election: Election) -> Elected | None:
    """Report that all journal records are on disk. Returns the result if this wins the election."""
    election.ctx.synced = election.ctx.position
    return election.on_persisted()


def make_promise(*entries: SlotValue, watermark: int = 0, part: int = 0, parts: int = 1) -> Promise:
    return Promise(B2, part, parts, watermark, 0, list(entries))


def election_in_prepare_phase(nodes: int = 3, chosen_up_to: int = 0) -> Election:
    """Node 2 has won a majority of pre-votes, but its own promise is not on disk yet."""
    election = make_election(nodes, chosen_up_to)
    election.on_timer()
    for sender in (1, 3)[: election.ctx.majority - 1]:
        election.on_prevote_reply(sender, PreVoteReply(B2, True, B1))
    assert election.phase is Phase.PREPARE
    take_outputs(election)
    return election


# --- pre-vote ------------------------------------------------------------------


def test_pre_vote_changes_no_durable_state_at_candidate_or_voter() -> None:
    election = make_election()
    election.on_timer()
    out = take_outputs(election)
    assert out.sends == [Send((1, 3), PreVote(B2, 0), 0)] and out.persist == []
    election.on_prevote(3, PreVote(Ballot(2, 3), 0))
    out = take_outputs(election)
    assert out.sends == [Send((3,), PreVoteReply(Ballot(2, 3), True, B1), 0)] and out.persist == []
    assert election.acceptor.promised == B1


def test_pre_vote_is_refused_shortly_after_a_message_from_the_leader() -> None:
    election = make_election()
    election.on_leader_message(1)
    election.ctx.now_us += election.ctx.election_min_us - 1
    election.on_prevote(3, PreVote(Ballot(2, 3), 0))
    assert take_messages(election) == [PreVoteReply(Ballot(2, 3), False, B1)]
    election.ctx.now_us += 1
    election.on_prevote(3, PreVote(Ballot(2, 3), 0))
    assert take_messages(election) == [PreVoteReply(Ballot(2, 3), True, B1)]


def test_late_heartbeats_extend_the_election_timeout() -> None:
    election = make_election()
    ctx = election.ctx
    election.on_leader_message(1)
    normal_timeout_us = election.deadline_us - ctx.now_us
    ctx.now_us += ctx.heartbeat_us
    election.on_leader_message(1)
    assert election.deadline_us - ctx.now_us == normal_timeout_us
    ctx.now_us += ctx.heartbeat_us + 40_000
    election.on_leader_message(1)
    assert election.deadline_us - ctx.now_us == normal_timeout_us + 80_000, "extended by twice the delay"
    ctx.now_us += ctx.heartbeat_us + 90_000
    election.on_leader_message(3)  # the gap before a new leader's first message does not count as a delay
    assert election.deadline_us - ctx.now_us == normal_timeout_us + 80_000


def test_election_timeout_counts_from_the_arrival_of_a_buffered_heartbeat() -> None:
    election = make_election()
    ctx = election.ctx
    election.on_leader_message(1)
    first_deadline_us = election.deadline_us
    ctx.now_us += 3 * ctx.heartbeat_us
    for intervals_buffered in (2, 1, 0):
        ctx.buffered_us = intervals_buffered * ctx.heartbeat_us
        election.on_leader_message(1)
        assert election.deadline_us == first_deadline_us + (3 - intervals_buffered) * ctx.heartbeat_us


def test_pre_vote_not_above_the_promise_is_refused_with_the_promised_ballot() -> None:
    election = make_election()
    election.acceptor.promised = Ballot(4, 3)
    election.on_prevote(1, PreVote(Ballot(4, 1), 0))
    election.on_prevote(3, PreVote(Ballot(4, 3), 0))
    assert take_messages(election) == [
        PreVoteReply(Ballot(4, 1), False, Ballot(4, 3)),
        PreVoteReply(Ballot(4, 3), False, Ballot(4, 3)),
    ]


def test_candidate_promises_its_ballot_only_after_a_majority_of_pre_votes() -> None:
    election = make_election(nodes=5)
    election.on_timer()
    take_outputs(election)
    election.on_prevote_reply(1, PreVoteReply(B2, True, B1))
    election.on_prevote_reply(1, PreVoteReply(B2, True, B1))
    election.on_prevote_reply(4, PreVoteReply(B2, False, B1))
    election.on_prevote_reply(5, PreVoteReply(Ballot(1, 2), True, B1))
    assert take_outputs(election).persist == [] and election.acceptor.promised == B1
    election.on_prevote_reply(3, PreVoteReply(B2, True, B1))
    out = take_outputs(election)
    assert out.persist == [Append(Promised(B2), 0)]
    assert out.sends == [Send((1, 3, 4, 5), Prepare(B2, 0), 1)], "sent after the promise is synced"


def test_pre_vote_reply_after_the_campaign_is_ignored() -> None:
    election = make_election()
    election.on_timer()
    election.on_leader_message(1)
    take_outputs(election)
    assert election.on_prevote_reply(1, PreVoteReply(B2, True, B1)) is None
    assert take_outputs(election).persist == [] and election.phase is Phase.IDLE


def test_candidate_gives_up_after_promising_a_higher_ballot() -> None:
    election = make_election()
    election.on_timer()
    election.acceptor.promise(Ballot(2, 3))
    take_outputs(election)
    election.on_prevote_reply(1, PreVoteReply(B2, True, B1))
    out = take_outputs(election)
    assert out.persist == [] and out.sends == [] and election.phase is Phase.IDLE


def test_a_learner_neither_campaigns_nor_pre_votes() -> None:
    election = make_election(learner=True)
    election.on_prevote(3, PreVote(Ballot(2, 3), 0))
    assert take_messages(election) == []
    with pytest.raises(AssertionError):
        election.on_timer()


# --- prepare ---------------------------------------------------------------------


def test_own_promise_counts_only_when_it_is_on_disk() -> None:
    election = election_in_prepare_phase()
    assert election.on_promise(1, make_promise()) is None
    assert election.on_persisted() is None, "nothing is synced yet"
    assert sync_journal(election) == Elected(B2, {}, (1, 2))


def test_winning_needs_a_majority_of_the_configured_members() -> None:
    election = election_in_prepare_phase(nodes=5)
    assert sync_journal(election) is None
    assert election.on_promise(1, make_promise()) is None
    assert election.on_promise(1, make_promise()) is None, "one member counts once"
    assert election.on_promise(3, make_promise()) == Elected(B2, {}, (1, 2, 3))


def test_promises_of_another_ballot_or_after_the_election_do_not_count() -> None:
    election = election_in_prepare_phase()
    sync_journal(election)
    assert election.on_promise(1, Promise(Ballot(1, 2), 0, 1, 0, 0, [])) is None
    election.restart_timer()
    assert election.on_promise(1, make_promise()) is None


def test_promise_counts_only_when_all_its_parts_have_arrived() -> None:
    first_value, second_value = SlotValue(1, B1, False, b"a"), SlotValue(2, B1, False, b"b")
    election = election_in_prepare_phase()
    sync_journal(election)
    assert election.on_promise(1, make_promise(second_value, part=1, parts=2)) is None
    assert election.on_promise(1, make_promise(second_value, part=1, parts=2)) is None
    assert election.on_promise(1, make_promise(part=2, parts=2)) is None, "there is no such part"
    elected = election.on_promise(1, make_promise(first_value, part=0, parts=2))
    assert elected == Elected(B2, {1: first_value, 2: second_value}, (1, 2))


def test_parts_of_two_answers_to_one_prepare_are_never_combined() -> None:
    """A duplicated Prepare is answered twice, and the two answers may put a slot into different parts.

    The last argument of ``Promise`` (11 or 12) identifies the answer to which a part belongs.
    """
    election = election_in_prepare_phase()
    assert sync_journal(election) is None
    first_value, second_value = SlotValue(1, B1, False, b"one"), SlotValue(2, B1, False, b"two")
    assert election.on_promise(3, Promise(B2, 0, 2, 0, 0, [first_value], 11)) is None
    assert election.on_promise(3, Promise(B2, 1, 2, 0, 0, [], 12)) is None
    elected = election.on_promise(3, Promise(B2, 1, 2, 0, 0, [second_value], 11))
    assert elected is not None and sorted(elected.values) == [1, 2]


def test_the_only_member_wins_when_its_promise_is_on_disk() -> None:
    election = make_election(nodes=1, me=1)
    assert election.on_timer() is None
    assert sync_journal(election) == Elected(Ballot(2, 1), {}, (1,))


# --- values that the new leader proposes again ------------------------------------------


def test_for_each_slot_the_value_of_the_highest_ballot_wins() -> None:
    election = election_in_prepare_phase(nodes=5)
    election.acceptor.log.accept(1, Ballot(1, 1), b"own")
    sync_journal(election)
    low_value = SlotValue(1, Ballot(1, 3), False, b"low")
    high_value = SlotValue(1, Ballot(1, 4), False, b"high")
    uncontested_value = SlotValue(3, Ballot(1, 3), False, b"only")
    election.on_promise(4, make_promise(high_value))
    elected = election.on_promise(3, make_promise(low_value, uncontested_value))
    assert elected == Elected(B2, {1: high_value, 3: uncontested_value}, (2, 3, 4))


def test_value_accepted_by_the_candidate_competes_with_reported_values() -> None:
    election = election_in_prepare_phase()
    election.acceptor.log.accept(1, Ballot(1, 3), b"own")
    sync_journal(election)
    elected = election.on_promise(1, make_promise(SlotValue(1, B1, False, b"lower")))
    assert elected is not None and elected.values[1].value == b"own"


@pytest.mark.parametrize("chosen_first", [True, False])
def test_a_chosen_value_beats_any_ballot(chosen_first: bool) -> None:
    """Slot 1 is left empty, so that the watermark does not advance when slot 2 is learned as chosen."""
    chosen_value = SlotValue(2, B1, True, b"chosen")
    accepted_value = SlotValue(2, Ballot(1, 5), False, b"accepted")
    election = election_in_prepare_phase(nodes=5)
    sync_journal(election)
    reports = [(1, chosen_value), (3, accepted_value)]
    if not chosen_first:
        reports.reverse()
    elected = [election.on_promise(sender, make_promise(value)) for sender, value in reports][-1]
    assert elected == Elected(B2, {2: chosen_value}, (1, 2, 3))
    entry = election.acceptor.log.get(2)
    assert entry is not None and entry.chosen


def test_chosen_values_in_promises_are_learned_and_not_proposed_again() -> None:
    election = election_in_prepare_phase()
    sync_journal(election)
    entries = [SlotValue(slot, B1, True, b"v") for slot in (1, 2)]
    unchosen_value = SlotValue(3, B1, False, b"tail")
    elected = election.on_promise(1, make_promise(*entries, unchosen_value, watermark=2))
    assert elected == Elected(B2, {3: unchosen_value}, (1, 2))
    assert election.acceptor.log.watermark == 2


def test_candidate_behind_its_quorum_catches_up_before_it_leads() -> None:
    """Defect 34 in docs/testing.md: otherwise it proposes no-ops for slots chosen and truncated elsewhere."""
    election = election_in_prepare_phase()
    sync_journal(election)
    unchosen_value = SlotValue(4, B1, False, b"tail")
    assert election.on_promise(3, make_promise(unchosen_value, watermark=3)) is None
    assert (election.phase, election.target, election.source) == (Phase.RECOVER, 3, 3)
    log = election.acceptor.log
    for slot in (1, 2):
        log.learn(slot, B1, b"v")
    log.advance()
    election.ctx.now_us += 50_000
    assert election.on_progress() is None
    # Progress restarts the election timer.
    assert election.deadline_us >= election.ctx.now_us + election.ctx.election_min_us
    log.learn(3, B1, b"v")
    log.advance()
    assert election.on_progress() == Elected(B2, {4: unchosen_value}, (2, 3))
    assert election.phase is Phase.IDLE and election.on_progress() is None, "an election is won once"


# --- losing and waiting ------------------------------------------------------------------


def test_nack_cancels_the_campaign_and_raises_the_next_ballot() -> None:
    election = election_in_prepare_phase()
    election.on_nack(Nack(Ballot(7, 3)))
    assert election.phase is Phase.IDLE
    assert election.deadline_us >= election.ctx.now_us + election.ctx.election_min_us
    election.on_timer()
    assert take_messages(election) == [PreVote(Ballot(8, 2), 0)]


def test_nack_for_an_earlier_campaign_is_ignored() -> None:
    election = election_in_prepare_phase()
    election.on_nack(Nack(B1))
    assert election.phase is Phase.PREPARE


def test_next_ballot_is_higher_than_every_ballot_seen_in_a_refusal() -> None:
    election = make_election()
    election.on_timer()
    election.on_prevote_reply(3, PreVoteReply(B2, False, Ballot(5, 3)))
    take_outputs(election)
    election.on_timer()
    assert take_messages(election) == [PreVote(Ballot(6, 2), 0)]
    election.note_ballot(Ballot(9, 1))
    election.on_timer()
    assert take_messages(election) == [PreVote(Ballot(10, 2), 0)]


def test_message_from_a_leader_cancels_the_campaign_and_restarts_the_timer() -> None:
    election = election_in_prepare_phase()
    election.ctx.now_us += 30_000
    election.on_leader_message(1)
    assert election.phase is Phase.IDLE and election.leader_seen_us == election.ctx.now_us
    wait_us = election.deadline_us - election.ctx.now_us
    assert election.ctx.election_min_us <= wait_us < election.ctx.election_max_us


def test_restart_timer_draws_a_new_timeout_and_adds_the_extra_time() -> None:
    election = make_election()
    waits_us = []
    for _ in range(8):
        election.restart_timer(extra_us=1_000_000)
        waits_us.append(election.deadline_us - START_US - 1_000_000)
    assert len(set(waits_us)) > 1
    assert all(election.ctx.election_min_us <= wait_us < election.ctx.election_max_us for wait_us in waits_us)


def test_campaign_forgets_the_leader_and_increments_the_counter() -> None:
    election = make_election()
    election.acceptor.leader = 1
    election.on_timer()
    assert election.acceptor.leader == 0
    assert election.ctx.counters["elections_started"] == 1
    assert election.deadline_us > election.ctx.now_us, "a retry is scheduled in case nobody answers"
