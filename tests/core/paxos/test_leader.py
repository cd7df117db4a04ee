"""The leader in isolation: proposing, counting acceptances, resending, heartbeats and stepping down.

The *watermark* is the slot up to which the log is complete and chosen. Each heartbeat starts a numbered
*round*, which is *confirmed* once a majority has acknowledged it. With the default timings, heartbeats are
25 ms apart, and a leader steps down after 200 ms without a majority.
"""

from __future__ import annotations

from itertools import pairwise

import msgspec
import pytest

from consensus.core.paxos.acceptor import Acceptor
from consensus.core.paxos.context import Context
from consensus.core.paxos.leader import HEARTBEATS_PER_ACK_REQUEST, Leader
from consensus.core.paxos.log import Log
from consensus.core.step_io import Append, Outputs, Send
from consensus.protocol.messages.paxos import Accept, Accepted, Commit, Heartbeat, HeartbeatAck, NewViewNotice
from consensus.protocol.messages.records import AcceptedValue
from consensus.protocol.topology_file import generate
from consensus.protocol.types import Ballot, Slot

B1, B2 = Ballot(1, 1), Ballot(2, 1)
MS = 1_000


def make_leader(nodes: int = 3, chosen_up_to: int = 0) -> Leader:
    """Node 1 as the leader of ballot ``B2``. Slots ``1..chosen_up_to`` are chosen."""
    ctx = Context(1, generate(1, nodes), seed=1)
    ctx.now_us = 1_000_000
    log = Log(0)
    for slot in range(1, chosen_up_to + 1):
        log.learn(slot, B1, b"chosen")
    log.advance()
    return Leader(ctx, Acceptor(ctx, log, B2, learner=False), B2)


def take_outputs(leader: Leader) -> Outputs:
    """Return and clear the messages, journal records and events produced since the last call."""
    out, leader.ctx.out = leader.ctx.out, Outputs()
    return out


def take_sends(leader: Leader, kind: type) -> list[Send]:
    return [send for send in take_outputs(leader).sends if type(send.message) is kind]


def sync_journal(leader: Leader) -> bool:
    """Report that all journal records are on disk. Returns whether the watermark advanced."""
    leader.ctx.synced = leader.ctx.position
    return leader.on_persisted()


def watermark(leader: Leader) -> Slot:
    return leader.acceptor.log.watermark


def propose_and_choose(leader: Leader, value: bytes = b"v") -> Slot:
    """Propose a value and have it chosen by nodes 1 and 2."""
    slot = leader.propose(value)
    sync_journal(leader)
    leader.on_accepted(2, Accepted(B2, slot))
    return slot


def pass_time(leader: Leader, ms: float, acking: tuple[int, ...] = ()) -> bool:
    """Run timers while the nodes in ``acking`` answer heartbeats. Returns whether the node still leads."""
    ctx = leader.ctx
    end_us = ctx.now_us + int(ms * MS)
    while leader.wake_us() <= end_us:
        ctx.now_us = max(ctx.now_us, leader.wake_us())
        if not leader.on_timer():
            return False
        for node in acking:
            leader.on_heartbeat_ack(node, HeartbeatAck(B2, leader.round, 0, 0))
    ctx.now_us = end_us
    return True


# --- proposing -------------------------------------------------------------------


def test_leader_requires_its_own_promised_ballot() -> None:
    leader = make_leader()
    for ballot in (Ballot(2, 2), Ballot(3, 1)):
        with pytest.raises(AssertionError):
            Leader(leader.ctx, leader.acceptor, ballot)


def test_proposals_get_consecutive_slots_and_are_sent_before_the_journal_is_synced() -> None:
    leader = make_leader(chosen_up_to=4)
    assert [leader.propose(b"a"), leader.propose(b"b")] == [5, 6]
    out = take_outputs(leader)
    assert out.persist == [Append(AcceptedValue(B2, 5, b"a", 4), 5), Append(AcceptedValue(B2, 6, b"b", 4), 6)]
    assert out.sends == [Send((2, 3), Accept(B2, 5, 4, b"a"), 0), Send((2, 3), Accept(B2, 6, 4, b"b"), 0)]


def test_first_proposal_follows_the_truncated_part_of_the_log() -> None:
    leader = make_leader()
    leader.acceptor.log.jump(50)
    assert Leader(leader.ctx, leader.acceptor, B2).propose(b"v") == 51


def test_new_view_notice_names_the_slots_to_be_proposed_again() -> None:
    leader = make_leader(chosen_up_to=3)
    leader.announce(4, 7)
    assert take_outputs(leader).sends == [Send((2, 3), NewViewNotice(B2, 3, 4, 7), 0)]


def test_pop_proposal_returns_the_attached_work_only_once() -> None:
    leader = make_leader()
    slot = leader.propose(b"v", work="mine")
    proposal = leader.pop_proposal(slot)
    assert proposal is not None and proposal.work == "mine"
    assert leader.pop_proposal(slot) is None


# --- counting acceptances ---------------------------------------------------------------


def test_a_majority_of_the_configured_members_chooses_a_slot() -> None:
    leader = make_leader(nodes=5)
    slot = leader.propose(b"v")
    sync_journal(leader)
    assert not leader.on_accepted(2, Accepted(B2, slot))
    assert watermark(leader) == 0
    assert leader.on_accepted(3, Accepted(B2, slot))
    assert watermark(leader) == slot


def test_own_acceptance_counts_only_when_it_is_on_disk() -> None:
    leader = make_leader()
    first_slot, second_slot = leader.propose(b"a"), leader.propose(b"b")
    for slot in (first_slot, second_slot):
        assert not leader.on_accepted(2, Accepted(B2, slot))
    leader.ctx.synced = 1
    assert leader.on_persisted() and watermark(leader) == first_slot
    leader.ctx.synced = 2
    assert leader.on_persisted() and watermark(leader) == second_slot


def test_majority_of_followers_chooses_a_slot_before_the_leader_has_synced() -> None:
    leader = make_leader()
    slot = leader.propose(b"v")
    leader.on_accepted(2, Accepted(B2, slot))
    assert leader.on_accepted(3, Accepted(B2, slot)) and watermark(leader) == slot


def test_single_member_chooses_a_slot_once_it_is_on_disk() -> None:
    leader = make_leader(nodes=1)
    slot = leader.propose(b"v")
    assert take_outputs(leader).sends == []
    assert sync_journal(leader) and watermark(leader) == slot


def test_an_acceptance_sent_twice_counts_once() -> None:
    leader = make_leader(nodes=5)
    slot = leader.propose(b"v")
    sync_journal(leader)
    for _ in range(3):
        assert not leader.on_accepted(2, Accepted(B2, slot))


def test_acceptances_of_another_ballot_or_from_a_non_member_are_ignored() -> None:
    leader = make_leader()
    slot = leader.propose(b"v")
    sync_journal(leader)
    assert not leader.on_accepted(2, Accepted(B1, slot))
    assert not leader.on_accepted(7, Accepted(B2, slot))
    assert not leader.on_accepted(2, Accepted(B2, slot + 1)), "nothing was proposed there"


def test_watermark_advances_only_when_all_earlier_slots_are_chosen() -> None:
    leader = make_leader()
    first_slot, second_slot = leader.propose(b"a"), leader.propose(b"b")
    sync_journal(leader)
    assert not leader.on_accepted(2, Accepted(B2, second_slot))
    assert leader.on_accepted(2, Accepted(B2, first_slot)) and watermark(leader) == second_slot
    assert leader.ctx.counters["proposals_made"] == leader.ctx.counters["proposals_accepted"] == 2


# --- announcing chosen slots ------------------------------------------------------------


def test_next_accept_carries_the_watermark_so_no_commit_is_sent() -> None:
    leader = make_leader()
    slot = propose_and_choose(leader)
    take_outputs(leader)
    leader.propose(b"next")
    (send,) = take_sends(leader, Accept)
    assert send.message.watermark == slot
    pass_time(leader, 20)
    assert take_sends(leader, Commit) == []


def test_idle_leader_sends_a_commit_after_the_commit_delay() -> None:
    leader = make_leader()
    pass_time(leader, 1)
    slot = propose_and_choose(leader)
    take_outputs(leader)
    pass_time(leader, 14.999)  # the commit delay is 15 ms
    assert take_outputs(leader).sends == []
    pass_time(leader, 0.001)
    assert take_outputs(leader).sends == [Send((2, 3), Commit(B2, slot), 0)]
    pass_time(leader, 5)
    assert take_sends(leader, Commit) == [], "the Commit is sent only once"


def test_heartbeat_carries_the_watermark_so_no_commit_is_sent() -> None:
    leader = make_leader()
    slot = propose_and_choose(leader)
    leader.propose(b"open")
    take_outputs(leader)
    leader.on_accepted(2, Accepted(B2, slot + 1))
    sync_journal(leader)
    leader.beat()
    (send,) = take_sends(leader, Heartbeat)
    assert (send.message.watermark, send.message.last) == (slot + 1, slot + 1)
    pass_time(leader, 20)
    assert take_sends(leader, Commit) == []


# --- resending --------------------------------------------------------------------------


def test_accept_is_resent_only_to_nodes_that_have_not_answered() -> None:
    leader = make_leader(nodes=5)
    slot = leader.propose(b"v")
    leader.on_accepted(3, Accepted(B2, slot))
    take_outputs(leader)
    pass_time(leader, 49, acking=(2, 3))  # the resend interval is 50 ms
    assert take_sends(leader, Accept) == []
    pass_time(leader, 30, acking=(2, 3))
    assert take_sends(leader, Accept) == [Send((2, 4, 5), Accept(B2, slot, 0, b"v"), 0)]


def test_accept_is_not_resent_once_applied_or_answered_by_all() -> None:
    leader = make_leader()
    answered_slot, applied_slot = leader.propose(b"a"), leader.propose(b"b")
    for node in (2, 3):
        leader.on_accepted(node, Accepted(B2, answered_slot))
    leader.pop_proposal(applied_slot)
    take_outputs(leader)
    pass_time(leader, 200, acking=(2, 3))
    assert take_sends(leader, Accept) == []


# --- stepping down -------------------------------------------------------------------------


def test_leader_steps_down_after_an_election_timeout_without_a_majority() -> None:
    leader = make_leader(nodes=5)
    assert pass_time(leader, 190, acking=(2,))
    assert not pass_time(leader, 40, acking=(2,))
    assert take_outputs(leader).events[-1].fields == {"name": "majority_lost"}


def test_leader_with_a_bare_majority_does_not_step_down() -> None:
    leader = make_leader(nodes=5)
    assert pass_time(leader, 2_000, acking=(2, 3))


def test_acceptance_also_shows_that_a_follower_is_alive() -> None:
    leader = make_leader()
    pass_time(leader, 190)
    leader.on_accepted(2, Accepted(B2, 1))
    assert pass_time(leader, 150)


def test_a_leader_whose_disk_stalls_steps_down() -> None:
    """Defect 31 in docs/testing.md: it would keep sending heartbeats although it cannot sync its journal."""
    leader = make_leader()
    leader.propose(b"v")
    assert pass_time(leader, 190, acking=(2, 3))
    assert not pass_time(leader, 40, acking=(2, 3))
    assert take_outputs(leader).events[-1].fields == {"name": "disk_stalled"}


def test_leader_whose_disk_keeps_up_does_not_step_down() -> None:
    leader = make_leader()
    for _ in range(8):
        leader.propose(b"v")
        sync_journal(leader)
        assert pass_time(leader, 60, acking=(2, 3))


def pass_time_with_reads(leader: Leader, ms: int) -> bool:
    """Like ``pass_time``, but a read starts a round every 10 ms, and node 2 acknowledges each round."""
    for _ in range(ms // 10):
        leader.ctx.now_us += 10 * MS
        if leader.wake_us() <= leader.ctx.now_us and not leader.on_timer():
            return False
        leader.on_heartbeat_ack(2, HeartbeatAck(B2, leader.beat(), 0, 0, 0))
    return True


def test_reads_do_not_delay_resending() -> None:
    leader = make_leader()
    slot = leader.propose(b"v")
    take_sends(leader, Accept)
    assert pass_time_with_reads(leader, 100)
    assert {send.message.slot for send in take_sends(leader, Accept)} == {slot}  # type: ignore[attr-defined]


def test_leader_whose_disk_stalls_steps_down_even_while_serving_reads() -> None:
    leader = make_leader()
    leader.propose(b"v")
    assert not pass_time_with_reads(leader, 400)
    assert {"name": "disk_stalled"} in [event.fields for event in take_outputs(leader).events]


def test_leader_does_not_step_down_when_its_timers_restart_after_a_pause() -> None:
    leader = make_leader()
    leader.ctx.now_us += 5_000 * MS
    leader.restart_timers()
    take_outputs(leader)
    assert leader.on_timer()
    assert len(take_sends(leader, Heartbeat)) == 1, "a heartbeat is due immediately"


# --- heartbeat rounds and their timing --------------------------------------------------


def test_a_round_is_confirmed_by_a_majority_of_the_members() -> None:
    leader = make_leader(nodes=5)
    first_round, second_round = leader.beat(), leader.beat()
    assert not leader.on_heartbeat_ack(2, HeartbeatAck(B2, second_round, 0, 0))
    assert not leader.on_heartbeat_ack(2, HeartbeatAck(B2, second_round, 0, 0)), "one member counts once"
    assert leader.on_heartbeat_ack(3, HeartbeatAck(B2, first_round, 0, 0))
    assert leader.confirmed == first_round
    assert leader.on_heartbeat_ack(4, HeartbeatAck(B2, second_round, 0, 0))
    assert leader.confirmed == second_round
    assert not leader.on_heartbeat_ack(5, HeartbeatAck(B2, first_round, 0, 0))
    assert leader.confirmed == second_round, "the confirmed round never decreases"


@pytest.mark.parametrize(("sender", "ballot", "offset"), [(2, B1, 0), (9, B2, 0), (2, B2, 1)])
def test_ack_with_wrong_sender_ballot_or_round_is_ignored(sender: int, ballot: Ballot, offset: int) -> None:
    leader = make_leader()
    round_number = leader.beat()
    assert not leader.on_heartbeat_ack(sender, HeartbeatAck(ballot, round_number + offset, 0, 0))
    assert leader.confirmed == 0


def test_heartbeats_echo_the_newest_marks() -> None:
    leader = make_leader()
    first_round, second_round = leader.beat(), leader.beat()
    leader.on_heartbeat_ack(3, HeartbeatAck(B2, second_round, 0, 0, mark=71))
    leader.on_heartbeat_ack(3, HeartbeatAck(B2, first_round, 0, 0, mark=70))  # an older sequence number
    leader.on_heartbeat_ack(2, HeartbeatAck(B1, second_round, 0, 0, mark=80))
    take_outputs(leader)
    leader.beat()
    (send,) = take_sends(leader, Heartbeat)
    assert send.message.echoes == (0, 0, 71)  # type: ignore[attr-defined]


def test_no_marks_are_echoed_before_the_new_view_entry_is_chosen() -> None:
    """Until the first entry of this term is chosen, older chosen values may lie above the watermark."""
    leader = make_leader(chosen_up_to=3)
    leader.view_slot = leader.propose(b"view")
    round_number = leader.beat()
    leader.on_heartbeat_ack(3, HeartbeatAck(B2, round_number, 0, 0, mark=71))
    take_outputs(leader)
    leader.beat()
    (send,) = take_sends(leader, Heartbeat)
    assert send.message.echoes == ()  # type: ignore[attr-defined]
    sync_journal(leader)
    leader.on_accepted(2, Accepted(B2, leader.view_slot))
    leader.beat()
    (send,) = take_sends(leader, Heartbeat)
    assert send.message.echoes == (0, 0, 71)  # type: ignore[attr-defined]


def test_age_of_the_state_counts_from_the_sending_of_a_confirmed_round() -> None:
    leader = make_leader(chosen_up_to=3)
    assert not leader.within(1 << 40, applied=99)
    round_number = leader.beat()
    leader.ctx.now_us += 30 * MS
    leader.beat()
    leader.on_heartbeat_ack(3, HeartbeatAck(B2, round_number, 0, 0))
    leader.ctx.now_us += 10 * MS
    assert leader.within(40 * MS + 1, applied=3)
    assert not leader.within(40 * MS, applied=3) and not leader.within(99 * MS, applied=2)
    assert leader.lease_until_us == 0, "leases are off"


def test_lease_counts_from_the_heartbeat_and_is_shorter_than_the_minimum_election_timeout() -> None:
    topology = msgspec.structs.replace(generate(1, 3), lease=True)
    ctx = Context(1, topology, seed=1)
    ctx.now_us = 1_000_000
    leader = Leader(ctx, Acceptor(ctx, Log(0), B2, learner=False), B2)
    round_number = leader.beat()
    assert leader.lease_until_us == 0
    ctx.now_us += 20 * MS
    leader.on_heartbeat_ack(3, HeartbeatAck(B2, round_number, 0, 0))
    assert leader.lease_until_us == 1_000_000 + 60 * MS, "the minimum election timeout is 100 ms"
    ctx.now_us = leader.next_heartbeat_us
    take_outputs(leader)
    leader.on_timer()
    assert all(send.message.ask for send in take_sends(leader, Heartbeat))  # type: ignore[attr-defined]


def test_heartbeat_carries_the_last_confirmed_round() -> None:
    leader = make_leader()
    round_number = leader.beat()
    leader.on_heartbeat_ack(3, HeartbeatAck(B2, round_number, watermark=8, applied=7))
    assert (leader.peers[3].watermark, leader.peers[3].applied) == (8, 7)
    take_outputs(leader)
    leader.beat()
    heartbeat = Heartbeat(B2, round_number + 1, round_number, 0, 0, True, (0, 0, 0))
    assert take_outputs(leader).sends == [Send((2, 3), heartbeat, 0)]


def test_the_only_member_confirms_its_own_rounds() -> None:
    leader = make_leader(nodes=1)
    assert leader.beat() == leader.confirmed == 1


def test_every_third_heartbeat_requests_acknowledgements() -> None:
    leader = make_leader()
    ask_flags: list[bool] = []
    while len(ask_flags) < 3 * HEARTBEATS_PER_ACK_REQUEST:
        pass_time(leader, 25)
        for send in take_sends(leader, Heartbeat):
            ask_flags.append(send.message.ask)
            if send.message.ask:
                for node in (2, 3):
                    leader.on_heartbeat_ack(node, HeartbeatAck(B2, send.message.round, 0, 0))
    assert HEARTBEATS_PER_ACK_REQUEST == 3
    assert ask_flags[:9] == [True, False, False] * 3


def test_heartbeats_that_request_acknowledgements_continue_during_proposals() -> None:
    leader = make_leader()
    ask_times_ms: list[float] = []
    for _ in range(30):
        pass_time(leader, 10, acking=(2, 3))
        propose_and_choose(leader)
        ask_times_ms += [leader.ctx.now_us / MS for s in take_sends(leader, Heartbeat) if s.message.ask]  # type: ignore[attr-defined]
    assert all(70 <= end - start <= 80 for start, end in pairwise(ask_times_ms)) and len(ask_times_ms) >= 4


def test_proposals_replace_the_heartbeats_that_request_no_acknowledgement() -> None:
    leader = make_leader()
    for _ in range(30):
        pass_time(leader, 10, acking=(2, 3))
        propose_and_choose(leader)
    assert {send.message.ask for send in take_sends(leader, Heartbeat)} == {True}


def test_heartbeat_follows_a_proposal_within_one_heartbeat_interval() -> None:
    leader = make_leader()
    pass_time(leader, 10, acking=(2, 3))
    propose_and_choose(leader)
    take_outputs(leader)
    pass_time(leader, 14, acking=(2, 3))
    assert take_sends(leader, Heartbeat) == []
    pass_time(leader, 11, acking=(2, 3))
    assert len(take_sends(leader, Heartbeat)) == 1


def test_first_leader_gives_the_other_members_a_grace_period_to_start() -> None:
    leader = make_leader()
    leader.wait_for_others(3_000 * MS)
    assert pass_time(leader, 3_190)
    assert not pass_time(leader, 40)


def test_grace_period_is_over_once_the_other_members_have_answered() -> None:
    leader = make_leader()
    leader.wait_for_others(3_000 * MS)
    assert pass_time(leader, 100, acking=(2, 3))
    assert not pass_time(leader, 300)


def test_late_timer_defers_the_step_down_only_once() -> None:
    leader = make_leader()
    pass_time(leader, 10, acking=(2, 3))
    leader.ctx.now_us += 1_000 * MS
    assert leader.on_timer(is_late=True)
    leader.ctx.now_us += 25 * MS
    assert not leader.on_timer(is_late=True)


def test_late_acknowledgements_extend_the_step_down_timeout() -> None:
    leader = make_leader()
    for _ in range(3):
        pass_time(leader, 150)
        leader.on_heartbeat_ack(2, HeartbeatAck(B2, leader.round, 0, 0))
    assert pass_time(leader, 290), "the 200 ms timeout is extended by twice the delay of 50 ms"
    assert not pass_time(leader, 40)


def test_leader_without_answers_requests_acknowledgements_with_every_heartbeat() -> None:
    leader = make_leader()
    pass_time(leader, 190)
    ask_flags = [send.message.ask for send in take_sends(leader, Heartbeat)]
    assert ask_flags[-3:] == [True, True, True]
