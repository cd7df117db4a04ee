"""Seeds pass, repeat exactly, and detect each mutation."""

import itertools
import os
import re
import subprocess
import sys
import time
import traceback
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.mutations import disks, history, recovery, rerouting, restarts, scheduler, two_phase, users
from tests.sweeps import sweep
from tests.virtual.bank import Setup
from tests.virtual.books import Books
from tests.virtual.faults import TROUBLES
from tests.virtual.plan import FIRST_TROUBLED_SEED, draw_plan
from tests.virtual.world import run_seed

SEEDS_MAX = 300


@pytest.mark.long
@pytest.mark.parametrize("seed", sweep(range(1, 16), [1, 6, 7]))  # 6 has restores, and 7 a long queue
def test_the_answers_explain_the_bank(seed):
    assert run_seed(seed).counters["transactions_committed"]


def test_an_unanswered_transfer_is_not_taken_for_an_evicted_bulk_of_the_same_amount():
    books = Books(Setup().topology())
    books.new_payment([(1, 2, 5)]).result = SimpleNamespace(statuses=["unknown"])
    books.saw("read", time.monotonic_ns(), {1: (1, 95), 2: (1, 105)})
    books.new_single("after the read", [(1, -5), (2, 5)])
    books.check_history()
    books.payments.clear()
    with pytest.raises(AssertionError):
        books.check_history()


def seeds_with(is_wanted, first=1):
    return (seed for seed in range(first, first + SEEDS_MAX) if is_wanted(draw_plan(seed)))


@pytest.mark.long
@pytest.mark.parametrize("kind", sweep(TROUBLES, ["lag", "damage"]))
def test_the_answers_explain_a_troubled_bank(kind):
    seed = next(seeds_with(lambda plan: plan.faults == (kind,) and plan.has_resolver, FIRST_TROUBLED_SEED))
    seen = run_seed(seed).seen
    assert seen[f"fault {kind}"] and seen["second opinion committed"]


@pytest.mark.long
def test_a_seed_gives_the_same_history_in_another_process():
    seed = next(
        seed
        for seed in itertools.count(1_556)  # the earlier ones of this kind take up to four times as long
        if len((plan := draw_plan(seed)).faults) > 3
        and all((plan.tellers, plan.payers, plan.moves, plan.backups))
    )
    output = subprocess.check_output(
        [sys.executable, "-m", "tests.virtual", "--seeds", str(seed), "--digests"],
        cwd=Path(__file__).parents[2],
        env=os.environ | {"PYTHONHASHSEED": "random"},
        text=True,
    )
    assert f"seed {seed}: {run_seed(seed).digest}" in output


def has_a_dead_coordinator(plan):
    return "dead_coordinator" in plan.faults


def restarts_among_checkpoints(plan):
    return {"kill", "kill_cluster"} & set(plan.faults) and plan.setup.limits["checkpoint_slots"] < 99


# The filters only save time: they skip the seeds that lack the load in question.
DETECTIONS = {
    scheduler.a_freed_account_wakes_nobody: (
        "standstill:",
        lambda plan: not (plan.faults or plan.payers or plan.moves),
    ),
    users.a_read_waits_for_every_later_lock: ("Error: read", lambda plan: not (plan.faults or plan.tellers)),
    users.evicted_bids_are_opened_again: (
        "paid_twice:|Error: a second resume",
        lambda plan: plan.evicts and plan.payers,
    ),
    scheduler.a_reservation_counts_as_a_lock: ("aborts have no cause", has_a_dead_coordinator),
    scheduler.members_fail_with_their_convoys: ("aborts have no cause", has_a_dead_coordinator),
    scheduler.each_waiter_walks_along_its_line: ("a step reads waiters", lambda plan: plan.rush),
    scheduler.nothing_is_reserved: ("the oldest waiter is passed", lambda plan: plan.rush),
    restarts.outcomes_are_released_before_they_are_saved: (
        "on a healthy bank: session_expired",
        lambda plan: plan.has_bad_saves and plan.payers and not plan.evicts,
    ),
    restarts.a_batch_is_sent_before_it_is_saved: (
        "the mover's report is wrong|accounts did not move",
        lambda plan: plan.has_bad_saves and plan.moves,
    ),
    restarts.a_restore_decides_anew: (
        "the answers do not explain",
        lambda plan: plan.backups and plan.tellers,
    ),
    restarts.a_checkpoint_forgets_who_is_in_a_convoy: (
        "replicas differ in slot",
        lambda plan: plan.tellers and plan.faults and not plan.backups,
    ),
    rerouting.a_rerouted_payment_gets_a_new_id: (
        "went from version|the answers do not explain|the history has what did not commit",
        lambda plan: "dead_former_owner" in plan.faults and plan.tellers,
    ),
    rerouting.a_bulk_is_sent_again_to_another_cluster: (
        "went from version|the answers do not explain",
        lambda plan: "dead_former_owner" in plan.faults and plan.payers,
    ),
    rerouting.a_rerouted_payment_counts_as_never_sent: (
        "went from version|the answers do not explain|the history has what did not commit",
        lambda plan: plan.new_owner_dies and plan.tellers,
    ),
    restarts.unsent_messages_get_the_new_incarnation: (
        "has outlived incarnation|stays .* on a healthy bank|the answers do not explain",
        lambda plan: plan.restores_past_unsent_frames,
    ),
    two_phase.one_number_serves_all_participants: (
        "still remembers",
        lambda plan: "dead_former_owner" in plan.faults and plan.setup.clusters > 2,
    ),
    disks.a_file_is_renamed_without_a_sync: ("is damaged", lambda plan: "kill" in plan.faults),
    disks.a_new_name_is_not_synced: ("has lost|the history lacks", lambda plan: "kill" in plan.faults),
    disks.backups_and_positions_are_not_synced: ("PositionError|BackupError", lambda plan: plan.backups),
    history.balances_are_wrong_from_the_fifth_leg_on: ("a wrong balance", lambda plan: plan.legs_max > 4),
    history.a_restart_notes_a_transfer_twice: ("is noted twice", restarts_among_checkpoints),
    history.a_prepared_bulk_is_noted_as_committed: ("has what did not commit", lambda plan: plan.payers),
    history.a_checkpoint_does_not_wait_for_the_history: ("the history lacks", restarts_among_checkpoints),
    history.gaps_are_never_filled: ("the histories of cluster", restarts_among_checkpoints),
    history.a_file_claims_too_high_a_version: (
        "Gap",
        lambda plan: plan.setup.limits["checkpoint_slots"] < 99,
    ),
}
DETECTIONS_AMONG_TROUBLES = {
    recovery.any_leader_numbers_a_cut: ("the old cut|stale_backup", lambda plan: "lag" in plan.faults),
    recovery.a_damaged_checkpoint_is_set_aside_at_once: (
        "has overlooked a loss",
        lambda plan: "damage" in plan.faults,
    ),
}


@pytest.mark.deep
@pytest.mark.timeout(600)
@pytest.mark.parametrize("mutation", DETECTIONS | DETECTIONS_AMONG_TROUBLES)
def test_seeds_detect_a_mutation(mutation):
    finding, is_wanted = (DETECTIONS | DETECTIONS_AMONG_TROUBLES)[mutation]
    for seed in seeds_with(is_wanted, 1 if mutation in DETECTIONS else 5_000):
        try:
            with pytest.MonkeyPatch.context() as patch:
                mutation(patch)
                run_seed(seed)
        except Exception:  # the report must show the expected finding
            report = traceback.format_exc()
            break
    else:
        pytest.fail(f"{SEEDS_MAX} seeds do not detect it")
    assert re.search(finding, report) and f"python -m tests.virtual --seeds {seed}" in report
    run_seed(seed)
    print(f"seed {seed} detects {mutation.__name__}")
