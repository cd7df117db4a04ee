"""Each mutation of ``tests/mutations/recovery.py`` makes a directed test fail, and for the right reason."""

import tempfile
from functools import partial
from pathlib import Path

import pytest

from consensus.storage.errors import FolderOutdated
from consensus.supervisor.backup_file import BackupError
from tests.core.paxos import test_catchup, test_learner
from tests.core.replica import test_lives, test_primary_order, test_recovery, test_transfer
from tests.mutations import recovery
from tests.storage import test_repair
from tests.virtual import test_lagging_members as lagging
from tests.virtual import test_late_resets as resets
from tests.virtual import test_new_incarnations as incarnations
from tests.virtual.bank import MEMORY_FOLDER


def repair(loss):
    with tempfile.TemporaryDirectory(dir=MEMORY_FOLDER) as folder:
        test_repair.test_a_repair_that_is_killed_at_any_step_leaves_a_learner(Path(folder), loss, False)


def lose_a_life():
    with tempfile.TemporaryDirectory(dir=MEMORY_FOLDER) as folder:
        test_repair.test_a_replacement_that_loses_its_first_record_keeps_its_life(Path(folder))


DETECTIONS = [
    (
        recovery.the_last_segment_is_the_newest_that_exists,
        partial(repair, test_repair.damage_the_last_segment),
        "a voter after a kill",
    ),
    (
        recovery.the_last_segment_is_the_newest_that_exists,
        partial(repair, test_repair.lose_the_last_segment),
        "a voter after a kill",
    ),
    (
        recovery.a_damaged_checkpoint_is_set_aside_at_once,
        partial(repair, test_repair.damage_the_checkpoint),
        "a voter after a kill",
    ),
    (
        recovery.a_start_does_not_record_its_checkpoint,
        test_recovery.test_stale_value_is_not_chosen_if_a_crash_has_left_the_checkpoint_ahead_of_the_journal,
        "never chosen",
    ),
    (
        recovery.a_learner_keeps_its_first_goal,
        test_learner.test_learner_does_not_wait_for_slots_that_died_with_their_leader,
        "within 2000 ms",
    ),
    (
        recovery.only_the_promise_refuses_an_accept,
        test_learner.test_former_learner_refuses_a_late_accept_for_a_slot_that_a_later_leader_has_filled,
        "a second value accepted",
    ),
    (
        recovery.a_leader_reads_answers_to_its_old_fetches,
        test_catchup.test_former_leader_fetches_although_a_late_answer_has_reached_it_in_its_term,
        "never catches up",
    ),
    (
        recovery.one_round_of_answers_is_enough,
        test_lives.test_replacement_does_not_count_the_answer_of_a_member_that_has_since_lost_its_disk,
        "still count the old node",
    ),
    (
        recovery.a_replaced_node_answers_for_its_replacement,
        test_lives.test_learner_does_not_take_the_answer_of_a_replaced_node_for_that_of_its_replacement,
        "promise is forgotten",
    ),
    (
        recovery.a_reset_makes_a_learner_vote,
        resets.test_a_late_reset_does_not_erase_the_votes_of_a_node_that_has_lost_its_disk,
        "spent twice",
    ),
    (
        recovery.a_reset_makes_a_learner_vote,
        partial(resets.test_a_replacement_does_not_vote_beside_the_old_node_after, is_restore=True),
        "spent twice",
    ),
    (
        recovery.any_leader_numbers_a_cut,
        partial(
            lagging.test_a_member_that_is_cut_off_does_not_date_the_cut, node=1, look=lagging.audited_balance
        ),
        "an old cut",
    ),
    (
        recovery.one_node_captures_a_backup,
        partial(
            lagging.test_a_member_that_is_cut_off_does_not_date_the_cut, node=2, look=lagging.saved_balance
        ),
        "no longer has the state",
    ),
    (
        recovery.a_promise_to_any_process_counts,
        test_learner.test_promise_does_not_count_for_a_ballot_that_is_used_again_after_a_disk_loss,
        "a forgotten promise counts",
    ),
    (
        recovery.a_reset_mends_a_cluster_that_has_chosen_values,
        partial(
            test_lives.test_a_reset_mends_a_lost_majority_only_if_nothing_is_chosen,
            test_lives.FIRST_BALLOT,
            0,
            0,
            2,
            False,
        ),
        "may be lost",
    ),
    (
        recovery.a_reset_that_comes_after_a_peer_is_ignored,
        resets.test_a_reset_mends_learners_that_have_followed_their_peer_already,
        "stay learners",
    ),
    (
        recovery.a_reset_takes_every_first_leader_for_a_voter,
        partial(resets.test_the_first_leader_leads_after_a_reset_that_found_it_a_learner, hold_s=0),
        "another node leads",
    ),
    (
        recovery.followers_wait_for_a_leader_that_is_a_learner,
        partial(resets.test_the_first_leader_leads_after_a_reset_that_found_it_a_learner, hold_s=0),
        "wait for a learner",
    ),
    (
        recovery.a_term_above_the_ballot_overtakes,
        test_primary_order.test_a_term_above_the_candidates_ballot_overtakes_nothing_whatever_the_origin_says,
        "may be lost",
    ),
    (
        recovery.a_reset_does_not_wait_for_learners,
        resets.test_a_former_learner_votes_and_is_held_when_a_reset_returns,
        "does not vote yet",
    ),
    (
        recovery.a_learner_ignores_a_hold,
        resets.test_a_former_learner_votes_and_is_held_when_a_reset_returns,
        "may campaign",
    ),
    (
        recovery.a_hold_outlasts_its_leaders_disk,
        partial(resets.test_a_hold_does_not_keep_a_learner_as_the_first_leader, losers=(1,)),
        "nobody is elected",
    ),
    (
        recovery.a_journal_without_a_record_of_its_last_segment_is_old,
        partial(repair, test_repair.lose_the_last_segment_and_its_record),
        "a voter after a kill",
    ),
    (
        recovery.a_backup_needs_every_source,
        lagging.test_a_backup_outlives_a_source_that_dies_before_it_is_asked,
        "no backup",
    ),
    (
        recovery.a_first_leader_proposes_at_once,
        incarnations.test_a_first_leader_proposes_nothing_until_a_majority_has_answered_its_process,
        "may be used again",
    ),
    (
        recovery.any_acknowledgement_answers_a_roll_call,
        incarnations.test_a_first_leader_proposes_nothing_until_a_majority_has_answered_its_process,
        "a lost process counts",
    ),
    (
        recovery.a_learner_among_five_asks_once,
        incarnations.test_a_learner_does_not_return_to_an_incarnation_that_a_majority_has_left,
        "votes in the former",
    ),
    (
        recovery.init_asks_once,
        incarnations.test_init_does_not_take_a_node_for_new_that_has_voted_since_the_others_answered,
        "vote as a new node",
    ),
    (
        recovery.a_later_upload_counts_as_none,
        partial(
            resets.test_the_late_reset_of_a_restore_does_not_bring_the_initial_balances,
            has_later_upload=(2, 3),
        ),
        "taken for a reset",
    ),
    (
        recovery.the_file_first_has_no_checksum,
        partial(repair, test_repair.flip_a_bit_of_the_number_in_first),
        "a voter after a kill",
    ),
    (
        recovery.a_segment_may_have_any_size,
        partial(repair, test_repair.cut_an_earlier_segment_between_two_records),
        "a voter after a kill",
    ),
    (recovery.only_the_journal_knows_a_nodes_life, lose_a_life, "the node that was replaced"),
    (
        recovery.every_first_request_captures_the_state,
        test_transfer.test_a_large_state_is_not_captured_again_for_a_receiver_that_gave_up_waiting,
        "captured again",
    ),
    (
        recovery.a_receiver_never_waits_longer,
        partial(test_transfer.test_a_receiver_behind_a_slow_link_gets_the_state, 120),
        "comes too late",
    ),
    (
        recovery.an_added_node_follows_any_cluster,
        incarnations.test_init_forms_an_added_cluster_after_it_was_killed_between_two_members,
        "begun alone",
    ),
    (
        recovery.commands_overlook_uploads,
        resets.test_a_reset_does_not_take_the_number_of_an_upload,
        "begins with the upload",
    ),
    (
        recovery.commands_overlook_uploads,
        resets.test_a_restore_outnumbers_an_interrupted_one_whose_clock_was_ahead,
        "undoes the restore",
    ),
]


@pytest.mark.long
@pytest.mark.parametrize(
    ("mutation", "test", "finding"), DETECTIONS, ids=[row[0].__name__ for row in DETECTIONS]
)
def test_a_directed_test_detects_a_mutation(mutation, test, finding, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises((AssertionError, BackupError, FolderOutdated), match=finding):
        test()
