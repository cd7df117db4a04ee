"""Each mutation of ``tests/mutations/recovery.py`` makes a directed test fail, and for the right reason."""

import tempfile
from functools import partial
from pathlib import Path

import pytest

from consensus.backups.backup_file import BackupError
from consensus.storage.errors import FolderOutdated
from tests.core.paxos import test_catchup, test_learner
from tests.core.replica import test_lives, test_primary_order, test_recovery, test_transfer
from tests.mutations import recovery, seals
from tests.storage import test_repair
from tests.virtual import test_cluster_list as listing
from tests.virtual import test_lagging_members as lagging
from tests.virtual import test_late_resets as resets
from tests.virtual import test_minorities as minorities
from tests.virtual import test_seal_choices as choices
from tests.virtual import test_seals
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
        recovery.followers_wait_for_a_leader_that_is_a_learner,
        partial(
            resets.test_a_first_leader_that_has_missed_the_seal_is_not_waited_for, hold_s=0, is_learner=True
        ),
        "wait for a learner",
    ),
    (
        recovery.a_term_above_the_ballot_overtakes,
        test_primary_order.test_a_term_above_the_candidates_ballot_overtakes_nothing_whatever_the_origin_says,
        "may be lost",
    ),
    (
        recovery.a_learner_ignores_a_hold,
        resets.test_a_learner_is_held_once_it_votes,
        "may campaign",
    ),
    (
        recovery.a_hold_outlasts_its_leaders_disk,
        partial(
            resets.test_a_first_leader_that_has_missed_the_seal_is_not_waited_for, hold_s=60, is_learner=True
        ),
        "wait for a learner",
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
        seals.any_node_speaks_for_its_cluster,
        test_seals.test_a_reset_that_reaches_a_minority_is_refused_and_changes_nothing,
        "a minority has reset",
    ),
    (
        seals.a_sealed_node_goes_on,
        test_seals.test_an_interrupted_restore_erases_nothing_that_was_acknowledged_after_it,
        "acknowledges a transfer",
    ),
    (
        seals.a_late_seal_needs_no_ticket,
        test_seals.test_the_late_commands_of_a_restore_do_nothing_after_a_reset,
        "erased a transfer",
    ),
    (
        seals.a_number_overlooks_seals,
        test_seals.test_a_node_of_an_interrupted_restore_follows_a_later_reset,
        "two commands begin",
    ),
    (
        seals.a_node_votes_without_the_seal,
        test_seals.test_a_node_that_has_lost_its_seal_and_upload_does_not_vote_with_the_initial_balances,
        "the initial balances",
    ),
    (
        seals.a_late_seal_needs_no_ticket,
        test_seals.test_a_late_seal_does_not_let_a_node_vote_again_that_has_lost_its_disk,
        "its earlier votes",
    ),
    (
        seals.seals_are_only_in_memory,
        test_seals.test_an_interrupted_restore_erases_nothing_that_was_acknowledged_after_it,
        "broken the seal",
    ),
    (
        seals.an_acknowledged_seal_counts,
        test_seals.test_a_seal_that_was_lost_with_its_disk_does_not_count,
        "a majority serves",
    ),
    (
        seals.a_seal_carries_no_lives,
        test_seals.test_a_replaced_node_makes_no_quorum_with_one_that_knows_its_successor_only_from_a_seal,
        "DID NOT RAISE",
    ),
    *(
        (seals.a_node_of_any_shape_is_sealed, test, "DID NOT RAISE")
        for test in (
            test_seals.test_a_reset_refuses_a_topology_with_other_members,
            test_seals.test_a_reset_makes_no_voter_of_an_empty_node_with_another_topology,
            test_seals.test_a_restore_makes_no_voter_of_an_empty_node_with_another_topology,
        )
    ),
    (
        seals.only_data_fix_the_shape,
        test_seals.test_an_empty_node_that_is_sealed_does_not_start_with_another_topology,
        "DID NOT RAISE",
    ),
    (
        seals.a_node_does_not_tell_of_leases,
        test_seals.test_a_leader_that_has_missed_a_reset_has_no_lease_when_it_returns,
        "a stale read",
    ),
    (
        seals.a_latecomer_is_a_learner,
        partial(minorities.test_a_missed_reset_and_a_lost_disk_do_not_stop_the_bank, late=3, lost=1),
        "stays stopped",
    ),
    (
        seals.a_latecomer_has_a_head_start,
        minorities.test_a_node_that_has_missed_a_restore_shows_no_initial_balance,
        "never had",
    ),
    (
        seals.a_welcome_tells_no_lives,
        minorities.test_a_node_that_has_missed_a_reset_learns_who_was_replaced_before_it_votes,
        "would count",
    ),
    (
        seals.only_unsealed_nodes_withdraw_a_seal,
        minorities.test_a_leftover_seal_and_a_lost_disk_do_not_stop_the_bank,
        "stays stopped",
    ),
    (
        seals.a_command_begins_without_a_vote,
        choices.test_a_replaced_host_that_had_begun_erases_nothing_when_it_returns,
        "has erased",
    ),
    (seals.a_vote_needs_no_ticket, choices.test_a_withdrawal_outlives_every_disk, "has accepted"),
    (
        seals.a_welcome_tells_no_withdrawals,
        choices.test_a_node_that_was_down_learns_the_withdrawal_from_its_peers,
        "stays sealed",
    ),
    (
        seals.a_learner_overlooks_withdrawals,
        partial(choices.test_a_learner_knows_the_withdrawals_before_it_votes_again, restarts=False),
        "has forgotten",
    ),
    (
        seals.a_stored_change_counts,
        listing.test_no_cluster_begins_before_its_addition_counts_and_a_reset_may_drop_it,
        "DID NOT RAISE",
    ),
    (seals.a_change_spares_the_ticket, listing.test_a_change_ends_the_tickets_of_a_reset, "DID NOT RAISE"),
    (
        seals.a_sealed_node_stores_changes,
        listing.test_a_sealed_node_stores_no_change_until_it_is_freed,
        "2, 2, 2",
    ),
]


@pytest.mark.long
@pytest.mark.parametrize(
    ("mutation", "test", "finding"), DETECTIONS, ids=[row[0].__name__ for row in DETECTIONS]
)
def test_a_directed_test_detects_a_mutation(mutation, test, finding, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises((AssertionError, BackupError, FolderOutdated, pytest.fail.Exception), match=finding):
        test()
