"""The leader in isolation: proposing, counting acceptances, resending, heartbeats and stepping down.

With the default timings, heartbeats are 25 ms apart, and a leader steps down after 200 ms without a majority.
"""

from itertools import pairwise

import msgspec
import pytest

from consensus.core.paxos.paxos import Leader, Paxos
from consensus.core.paxos.timers import HEARTBEATS_PER_ACK_REQUEST, Heartbeats
from consensus.core.step_io import Append, Send
from consensus.protocol.messages.entries import Batch
from consensus.protocol.messages.paxos import Accept, Accepted, Commit, Heartbeat, HeartbeatAck
from consensus.protocol.messages.records import AcceptedValue
from consensus.protocol.topology_file import generate
from consensus.protocol.types import Ballot, Slot
from tests.core.paxos.member import make_member, sync_journal, take_outputs

B1, B2 = Ballot(1, 1), Ballot(2, 1)
MS = 1_000


def make_leader(nodes: int = 3, chosen_up_to: int = 0, lease: bool = False) -> Paxos:
    """Node 1 as the leader of ballot ``B2``, before its first heartbeat."""
    paxos = make_member(1, msgspec.structs.replace(generate(1, nodes), lease=lease), B2, chosen_up_to)
    paxos.leader = Leader(B2, chosen_up_to, Heartbeats(paxos.ctx, paxos.timer.leeway))
    return paxos


def heartbeats(paxos: Paxos) -> Heartbeats:
    assert paxos.leader is not None
    return paxos.leader.heartbeats


def take_sends(paxos: Paxos, kind: type) -> list[Send]:
    return [send for send in take_outputs(paxos).sends if type(send.message) is kind]


def tick(paxos: Paxos, is_late: bool = False) -> bool:
    """Returns whether the node still leads."""
    paxos.tick(is_late)
    return paxos.leader is not None


def confirms(paxos: Paxos, sender: int, ack: HeartbeatAck) -> bool:
    """Whether ``ack`` confirms a new round."""
    before = heartbeats(paxos).confirmed
    paxos.on_heartbeat_ack(sender, ack)
    return heartbeats(paxos).confirmed > before


def chooses(paxos: Paxos, sender: int, accepted: Accepted) -> bool:
    """Whether ``accepted`` advances the watermark."""
    before = watermark(paxos)
    paxos.on_accepted(sender, accepted)
    return watermark(paxos) > before


def watermark(paxos: Paxos) -> Slot:
    return paxos.acceptor.log.watermark


def propose_and_choose(paxos: Paxos, value: bytes = b"v") -> Slot:
    """Propose a value and have it chosen by nodes 1 and 2."""
    slot = paxos.propose(value)
    sync_journal(paxos)
    paxos.on_accepted(2, Accepted(B2, slot))
    return slot


def pass_time(paxos: Paxos, ms: float, acking: tuple[int, ...] = ()) -> bool:
    """Run timers while the nodes in ``acking`` answer heartbeats. Returns whether the node still leads."""
    ctx = paxos.ctx
    end_us = ctx.now_us + int(ms * MS)
    while paxos.wake_us() <= end_us:
        ctx.now_us = max(ctx.now_us, paxos.wake_us())
        if not tick(paxos):
            return False
        for node in acking:
            paxos.on_heartbeat_ack(node, HeartbeatAck(B2, heartbeats(paxos).round, 0, 0))
    ctx.now_us = end_us
    return True


# --- proposing -------------------------------------------------------------------


def test_leader_requires_its_own_promised_ballot() -> None:
    paxos = make_leader()
    for ballot in (Ballot(2, 2), Ballot(3, 1)):
        with pytest.raises(AssertionError):
            paxos._lead(ballot)


def test_proposals_get_consecutive_slots_and_are_sent_before_the_journal_is_synced() -> None:
    paxos = make_leader(chosen_up_to=4)
    assert [paxos.propose(b"a"), paxos.propose(b"b")] == [5, 6]
    out = take_outputs(paxos)
    assert out.persist == [Append(AcceptedValue(B2, 5, b"a", 4), 5), Append(AcceptedValue(B2, 6, b"b", 4), 6)]
    assert out.sends == [
        Send((2, 3), Accept(B2, 5, 4, b"a", True), 0),
        Send((2, 3), Accept(B2, 6, 4, b"b", True), 0),
    ]


def test_first_proposal_follows_the_truncated_part_of_the_log() -> None:
    paxos = make_leader()
    paxos.acceptor.log.jump(50)
    paxos._lead(B2)
    assert paxos.propose(b"v") == 51


def test_a_proposal_keeps_its_batch_and_work_for_the_host() -> None:
    paxos, batch = make_leader(), Batch(B2, 0, [])
    proposal = paxos.leader.in_flight[paxos.propose(b"v", batch, work="mine")]
    assert (proposal.batch, proposal.work) == (batch, "mine")


# --- counting acceptances ---------------------------------------------------------------


def test_a_majority_of_the_configured_members_chooses_a_slot() -> None:
    paxos = make_leader(nodes=5)
    slot = paxos.propose(b"v")
    sync_journal(paxos)
    assert not chooses(paxos, 2, Accepted(B2, slot))
    assert watermark(paxos) == 0
    assert chooses(paxos, 3, Accepted(B2, slot))
    assert watermark(paxos) == slot


def test_own_acceptance_counts_only_when_it_is_on_disk() -> None:
    paxos = make_leader()
    first_slot, second_slot = paxos.propose(b"a"), paxos.propose(b"b")
    for slot in (first_slot, second_slot):
        assert not chooses(paxos, 2, Accepted(B2, slot))
    paxos.ctx.synced = 1
    paxos.on_persisted()
    assert watermark(paxos) == first_slot
    paxos.ctx.synced = 2
    paxos.on_persisted()
    assert watermark(paxos) == second_slot


def test_majority_of_followers_chooses_a_slot_before_the_leader_has_synced() -> None:
    paxos = make_leader()
    slot = paxos.propose(b"v")
    paxos.on_accepted(2, Accepted(B2, slot))
    assert chooses(paxos, 3, Accepted(B2, slot)) and watermark(paxos) == slot


def test_single_member_chooses_a_slot_once_it_is_on_disk() -> None:
    paxos = make_leader(nodes=1)
    slot = paxos.propose(b"v")
    assert take_outputs(paxos).sends == []
    sync_journal(paxos)
    assert watermark(paxos) == slot


def test_an_acceptance_sent_twice_counts_once() -> None:
    paxos = make_leader(nodes=5)
    slot = paxos.propose(b"v")
    sync_journal(paxos)
    for _ in range(3):
        assert not chooses(paxos, 2, Accepted(B2, slot))


def test_acceptances_of_another_ballot_or_from_a_non_member_are_ignored() -> None:
    paxos = make_leader()
    slot = paxos.propose(b"v")
    sync_journal(paxos)
    assert not chooses(paxos, 2, Accepted(B1, slot))
    assert not chooses(paxos, 7, Accepted(B2, slot))
    assert not chooses(paxos, 2, Accepted(B2, slot + 1)), "nothing was proposed there"


def test_watermark_advances_only_when_all_earlier_slots_are_chosen() -> None:
    paxos = make_leader()
    first_slot, second_slot = paxos.propose(b"a"), paxos.propose(b"b")
    sync_journal(paxos)
    assert not chooses(paxos, 2, Accepted(B2, second_slot))
    assert chooses(paxos, 2, Accepted(B2, first_slot)) and watermark(paxos) == second_slot
    assert paxos.ctx.counters["proposals_made"] == paxos.ctx.counters["proposals_accepted"] == 2


# --- announcing chosen slots ------------------------------------------------------------


def test_next_accept_carries_the_watermark_so_no_commit_is_sent() -> None:
    paxos = make_leader()
    slot = propose_and_choose(paxos)
    take_outputs(paxos)
    paxos.propose(b"next")
    (send,) = take_sends(paxos, Accept)
    assert send.message.watermark == slot
    pass_time(paxos, 20)
    assert take_sends(paxos, Commit) == []


def test_idle_leader_sends_a_commit_after_the_commit_delay() -> None:
    paxos = make_leader()
    pass_time(paxos, 1)
    slot = propose_and_choose(paxos)
    take_outputs(paxos)
    pass_time(paxos, 14.999)  # the commit delay is 15 ms
    assert take_outputs(paxos).sends == []
    pass_time(paxos, 0.001)
    assert take_outputs(paxos).sends == [Send((2, 3), Commit(B2, slot), 0)]
    pass_time(paxos, 5)
    assert take_sends(paxos, Commit) == [], "the Commit is sent only once"


def test_heartbeat_carries_the_watermark_so_no_commit_is_sent() -> None:
    paxos = make_leader()
    slot = propose_and_choose(paxos)
    paxos.propose(b"open")
    take_outputs(paxos)
    paxos.on_accepted(2, Accepted(B2, slot + 1))
    sync_journal(paxos)
    paxos.beat()
    (send,) = take_sends(paxos, Heartbeat)
    assert (send.message.watermark, send.message.last) == (slot + 1, slot + 1)
    pass_time(paxos, 20)
    assert take_sends(paxos, Commit) == []


# --- resending --------------------------------------------------------------------------


def test_accept_is_resent_only_to_nodes_that_have_not_answered() -> None:
    paxos = make_leader(nodes=5)
    slot = paxos.propose(b"v")
    paxos.on_accepted(3, Accepted(B2, slot))
    take_outputs(paxos)
    pass_time(paxos, 49, acking=(2, 3))  # the resend interval is 50 ms
    assert take_sends(paxos, Accept) == []
    pass_time(paxos, 30, acking=(2, 3))
    assert take_sends(paxos, Accept) == [Send((2, 4, 5), Accept(B2, slot, 0, b"v", True), 0)]


def test_accept_is_not_resent_once_applied_or_answered_by_all() -> None:
    paxos = make_leader()
    answered_slot, applied_slot = paxos.propose(b"a"), paxos.propose(b"b")
    for node in (2, 3):
        paxos.on_accepted(node, Accepted(B2, answered_slot))
    del paxos.leader.in_flight[applied_slot]
    take_outputs(paxos)
    pass_time(paxos, 200, acking=(2, 3))
    assert take_sends(paxos, Accept) == []


# --- stepping down -------------------------------------------------------------------------


def test_leader_steps_down_after_an_election_timeout_without_a_majority() -> None:
    paxos = make_leader(nodes=5)
    assert pass_time(paxos, 190, acking=(2,))
    assert not pass_time(paxos, 40, acking=(2,))
    assert {"name": "majority_lost"} in [event.fields for event in take_outputs(paxos).events]


def test_leader_with_a_bare_majority_does_not_step_down() -> None:
    paxos = make_leader(nodes=5)
    assert pass_time(paxos, 2_000, acking=(2, 3))


def test_acceptance_also_shows_that_a_follower_is_alive() -> None:
    paxos = make_leader()
    pass_time(paxos, 190)
    paxos.on_accepted(2, Accepted(B2, 1))
    assert pass_time(paxos, 150)


def test_a_leader_whose_disk_stalls_steps_down() -> None:
    """Defect 31 in tests/defects.md: it would keep sending heartbeats although it cannot sync its journal."""
    paxos = make_leader()
    paxos.propose(b"v")
    assert pass_time(paxos, 190, acking=(2, 3))
    assert not pass_time(paxos, 40, acking=(2, 3))
    assert {"name": "disk_stalled"} in [event.fields for event in take_outputs(paxos).events]


def test_a_leader_whose_disk_is_merely_slow_stays_until_it_stalls() -> None:
    paxos = make_leader()
    for sync_ms in (150, 300):  # a proposal may have to wait for the sync before its own
        paxos.propose(b"v")
        assert pass_time(paxos, sync_ms, acking=(2, 3))
        sync_journal(paxos)
    paxos.propose(b"v")
    assert not pass_time(paxos, 850, acking=(2, 3))


def test_leader_whose_disk_keeps_up_does_not_step_down() -> None:
    paxos = make_leader()
    for _ in range(8):
        paxos.propose(b"v")
        sync_journal(paxos)
        assert pass_time(paxos, 60, acking=(2, 3))


def pass_time_with_reads(paxos: Paxos, ms: int) -> bool:
    """Like ``pass_time``, but a read starts a round every 10 ms, and node 2 acknowledges each round."""
    for _ in range(ms // 10):
        paxos.ctx.now_us += 10 * MS
        if paxos.wake_us() <= paxos.ctx.now_us and not tick(paxos):
            return False
        paxos.on_heartbeat_ack(2, HeartbeatAck(B2, paxos.beat(), 0, 0, 0))
    return True


def test_reads_do_not_delay_resending() -> None:
    paxos = make_leader()
    slot = paxos.propose(b"v")
    take_sends(paxos, Accept)
    assert pass_time_with_reads(paxos, 100)
    assert {send.message.slot for send in take_sends(paxos, Accept)} == {slot}  # type: ignore[attr-defined]


def test_leader_whose_disk_stalls_steps_down_even_while_serving_reads() -> None:
    paxos = make_leader()
    paxos.propose(b"v")
    assert not pass_time_with_reads(paxos, 400)
    assert {"name": "disk_stalled"} in [event.fields for event in take_outputs(paxos).events]


def test_leader_does_not_step_down_when_its_timers_restart_after_a_pause() -> None:
    paxos = make_leader()
    paxos.ctx.now_us += 5_000 * MS
    paxos.resume()
    take_outputs(paxos)
    assert tick(paxos)
    assert len(take_sends(paxos, Heartbeat)) == 1, "a heartbeat is due immediately"


# --- heartbeat rounds and their timing --------------------------------------------------


def test_a_round_is_confirmed_by_a_majority_of_the_members() -> None:
    paxos = make_leader(nodes=5)
    first_round, second_round = paxos.beat(), paxos.beat()
    assert not confirms(paxos, 2, HeartbeatAck(B2, second_round, 0, 0))
    assert not confirms(paxos, 2, HeartbeatAck(B2, second_round, 0, 0)), "one member counts once"
    assert confirms(paxos, 3, HeartbeatAck(B2, first_round, 0, 0))
    assert heartbeats(paxos).confirmed == first_round
    assert confirms(paxos, 4, HeartbeatAck(B2, second_round, 0, 0))
    assert heartbeats(paxos).confirmed == second_round
    assert not confirms(paxos, 5, HeartbeatAck(B2, first_round, 0, 0))
    assert heartbeats(paxos).confirmed == second_round, "the confirmed round never decreases"


@pytest.mark.parametrize(("sender", "ballot", "offset"), [(2, B1, 0), (9, B2, 0), (2, B2, 1)])
def test_ack_with_wrong_sender_ballot_or_round_is_ignored(sender: int, ballot: Ballot, offset: int) -> None:
    paxos = make_leader()
    round_number = paxos.beat()
    assert not confirms(paxos, sender, HeartbeatAck(ballot, round_number + offset, 0, 0))
    assert heartbeats(paxos).confirmed == 0


def test_heartbeats_echo_the_newest_marks() -> None:
    paxos = make_leader()
    first_round, second_round = paxos.beat(), paxos.beat()
    paxos.on_heartbeat_ack(3, HeartbeatAck(B2, second_round, 0, 0, mark=71))
    paxos.on_heartbeat_ack(3, HeartbeatAck(B2, first_round, 0, 0, mark=70))  # an older sequence number
    paxos.on_heartbeat_ack(2, HeartbeatAck(B1, second_round, 0, 0, mark=80))
    take_outputs(paxos)
    paxos.beat()
    (send,) = take_sends(paxos, Heartbeat)
    assert send.message.echoes == (0, 0, 71)  # type: ignore[attr-defined]


def test_no_marks_are_echoed_before_the_new_view_entry_is_chosen() -> None:
    """Until the first entry of this term is chosen, older chosen values may lie above the watermark."""
    paxos = make_leader(chosen_up_to=3)
    paxos.leader.view_slot = paxos.propose(b"view")
    round_number = paxos.beat()
    paxos.on_heartbeat_ack(3, HeartbeatAck(B2, round_number, 0, 0, mark=71))
    take_outputs(paxos)
    paxos.beat()
    (send,) = take_sends(paxos, Heartbeat)
    assert send.message.echoes == ()  # type: ignore[attr-defined]
    sync_journal(paxos)
    paxos.on_accepted(2, Accepted(B2, paxos.leader.view_slot))
    paxos.beat()
    (send,) = take_sends(paxos, Heartbeat)
    assert send.message.echoes == (0, 0, 71)  # type: ignore[attr-defined]


def test_age_of_the_state_counts_from_the_sending_of_a_confirmed_round() -> None:
    paxos = make_leader(chosen_up_to=3)
    assert not heartbeats(paxos).within(1 << 40, applied=99)
    round_number = paxos.beat()
    paxos.ctx.now_us += 30 * MS
    paxos.beat()
    paxos.on_heartbeat_ack(3, HeartbeatAck(B2, round_number, 0, 0))
    paxos.ctx.now_us += 10 * MS
    assert heartbeats(paxos).within(40 * MS + 1, applied=3)
    assert not heartbeats(paxos).within(40 * MS, applied=3) and not heartbeats(paxos).within(
        99 * MS, applied=2
    )
    assert heartbeats(paxos).lease_until_us == 0, "leases are off"


def test_lease_counts_from_the_heartbeat_and_is_shorter_than_the_minimum_election_timeout() -> None:
    paxos = make_leader(lease=True)
    ctx = paxos.ctx
    round_number = paxos.beat()
    assert heartbeats(paxos).lease_until_us == 0
    ctx.now_us += 20 * MS
    paxos.on_heartbeat_ack(3, HeartbeatAck(B2, round_number, 0, 0))
    assert heartbeats(paxos).lease_until_us == 1_000_000 + 60 * MS, "the minimum election timeout is 100 ms"
    ctx.now_us = heartbeats(paxos).due_us
    take_outputs(paxos)
    tick(paxos)
    assert all(send.message.ask for send in take_sends(paxos, Heartbeat))  # type: ignore[attr-defined]


def test_heartbeat_carries_the_last_confirmed_round() -> None:
    paxos = make_leader()
    round_number = paxos.beat()
    paxos.on_heartbeat_ack(3, HeartbeatAck(B2, round_number, watermark=8, applied=7))
    take_outputs(paxos)
    paxos.beat()
    heartbeat = Heartbeat(B2, round_number + 1, round_number, 0, 0, True, (0, 0, 0))
    assert take_outputs(paxos).sends == [Send((2, 3), heartbeat, 0)]


def test_the_only_member_confirms_its_own_rounds() -> None:
    paxos = make_leader(nodes=1)
    assert paxos.beat() == heartbeats(paxos).confirmed == 1


def test_every_third_heartbeat_requests_acknowledgements() -> None:
    paxos = make_leader()
    ask_flags: list[bool] = []
    while len(ask_flags) < 3 * HEARTBEATS_PER_ACK_REQUEST:
        pass_time(paxos, 25)
        for send in take_sends(paxos, Heartbeat):
            ask_flags.append(send.message.ask)
            if send.message.ask:
                for node in (2, 3):
                    paxos.on_heartbeat_ack(node, HeartbeatAck(B2, send.message.round, 0, 0))
    assert HEARTBEATS_PER_ACK_REQUEST == 3
    assert ask_flags[:9] == [True, False, False] * 3


def test_heartbeats_that_request_acknowledgements_continue_during_proposals() -> None:
    paxos = make_leader()
    ask_times_ms: list[float] = []
    for _ in range(30):
        pass_time(paxos, 10, acking=(2, 3))
        propose_and_choose(paxos)
        ask_times_ms += [paxos.ctx.now_us / MS for s in take_sends(paxos, Heartbeat) if s.message.ask]  # type: ignore[attr-defined]
    assert all(70 <= end - start <= 80 for start, end in pairwise(ask_times_ms)) and len(ask_times_ms) >= 4


def test_proposals_replace_the_heartbeats_that_request_no_acknowledgement() -> None:
    paxos = make_leader()
    for _ in range(30):
        pass_time(paxos, 10, acking=(2, 3))
        propose_and_choose(paxos)
    assert {send.message.ask for send in take_sends(paxos, Heartbeat)} == {True}


def test_heartbeat_follows_a_proposal_within_one_heartbeat_interval() -> None:
    paxos = make_leader()
    pass_time(paxos, 10, acking=(2, 3))
    propose_and_choose(paxos)
    take_outputs(paxos)
    pass_time(paxos, 14, acking=(2, 3))
    assert take_sends(paxos, Heartbeat) == []
    pass_time(paxos, 11, acking=(2, 3))
    assert len(take_sends(paxos, Heartbeat)) == 1


def test_first_leader_gives_the_other_members_a_grace_period_to_start() -> None:
    paxos = make_leader()
    heartbeats(paxos).wait_for_others(3_000 * MS)
    assert pass_time(paxos, 3_190)
    assert not pass_time(paxos, 40)


def test_grace_period_is_over_once_the_other_members_have_answered() -> None:
    paxos = make_leader()
    heartbeats(paxos).wait_for_others(3_000 * MS)
    assert pass_time(paxos, 100, acking=(2, 3))
    assert not pass_time(paxos, 300)


def test_late_timer_defers_the_step_down_only_once() -> None:
    paxos = make_leader()
    pass_time(paxos, 10, acking=(2, 3))
    paxos.ctx.now_us += 1_000 * MS
    assert tick(paxos, is_late=True)
    paxos.ctx.now_us += 25 * MS
    assert not tick(paxos, is_late=True)


def test_late_acknowledgements_extend_the_step_down_timeout() -> None:
    paxos = make_leader()
    for _ in range(3):
        pass_time(paxos, 150)
        paxos.on_heartbeat_ack(2, HeartbeatAck(B2, heartbeats(paxos).round, 0, 0))
    assert pass_time(paxos, 290), "the 200 ms timeout is extended by twice the delay of 50 ms"
    assert not pass_time(paxos, 40)


def test_leader_without_answers_requests_acknowledgements_with_every_heartbeat() -> None:
    paxos = make_leader()
    pass_time(paxos, 190)
    ask_flags = [send.message.ask for send in take_sends(paxos, Heartbeat)]
    assert ask_flags[-3:] == [True, True, True]
