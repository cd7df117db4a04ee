"""Seeds with storms pass, do what they promise, and detect faults in which the past speaks."""

import os
import subprocess
import sys
from collections import Counter

import pytest
from msgspec.structs import replace

from consensus.core.paxos.learner import Learner
from consensus.protocol.types import TxId
from consensus.sandbox.boards.unsafe import outcomes_stay_behind
from consensus.simulation.config import topology_of
from consensus.simulation.invariants import Violation
from consensus.simulation.multi_cluster import FIRST_STORMY_SEED, draw_run
from consensus.simulation.run import COMMITS, STEPS, config_of, play, record, run_seed
from consensus.simulation.storms import Storms
from consensus.simulation.whole_bank import Part, WholeBank, WholeBankError
from tests.mutations import cluster, recovery
from tests.simulation.stragglers import BALANCE, PAYER, Stragglers
from tests.sweeps import sweep

DEPOSALS, RECOVERIES = "deposed-leaders", "troubled-recoveries"


def first_violation(scenario: str, seeds: range) -> Violation | None:
    runs = (play(config_of(seed, None, scenario), STEPS, commits=COMMITS) for seed in seeds)
    return next((violation for _, violation in runs if violation is not None), None)


def test_half_of_the_later_seeds_have_storms() -> None:
    seeds = range(FIRST_STORMY_SEED - 2, FIRST_STORMY_SEED + 4)
    assert [bool(draw_run(seed, []).weather) for seed in seeds] == [False, False, True, False, True, False]


@pytest.mark.long
@pytest.mark.parametrize("first", sweep(range(1, 60, 6), [1]))
def test_storms_bring_back_the_past_and_the_bank_stays_safe(first: int) -> None:
    seen: Counter[str] = Counter()
    for seed in range(first, first + 3):
        for scenario in (DEPOSALS, RECOVERIES):
            run = run_seed(seed, 3_000, small=False, scenario=scenario)
            assert run.failure is None, run.failure
            seen.update(name for name, count in (run.seen | run.coverage["faults"]).items() if count)
    expected = ("isolate_leader", "old_messages", "starts_killed", "rests", "rebuilt")
    assert all(seen[name] for name in expected), seen


@pytest.mark.long
def test_a_run_with_replacements_can_be_traced(tmp_path) -> None:
    seed = next(seed for seed in range(99) if "replace" in config_of(seed, [], RECOVERIES).weather.strikes)
    assert run_seed(seed, 1_500, small=False, scenario=RECOVERIES).seen["replacements"]
    assert record(seed, tmp_path / "run.ndjson.gz", 1_500, scenario=RECOVERIES) is None


@pytest.mark.deep
@pytest.mark.parametrize("scenario", [DEPOSALS, RECOVERIES])
def test_a_seed_gives_the_same_run_in_another_process(scenario: str) -> None:
    code = (
        f"from consensus.simulation.run import run_seed as r; print(r(1, scenario={scenario!r}).trace_hash)"
    )
    environment = os.environ | {"PYTHONHASHSEED": "random"}
    output = subprocess.check_output([sys.executable, "-c", code], env=environment, text=True)
    assert output.strip() == run_seed(1, scenario=scenario).trace_hash


def a_learner_waits_for_one_more_slot(patch: pytest.MonkeyPatch) -> None:
    """Any load hides this."""
    on_heartbeat = Learner.on_heartbeat

    def with_a_later_goal(learner, message):
        on_heartbeat(learner, replace(message, last=message.last + 1))

    patch.setattr(Learner, "on_heartbeat", with_a_later_goal)


def a_learner_votes_before_its_copy_is_saved(patch: pytest.MonkeyPatch) -> None:
    vote = Learner.vote_if_caught_up

    def at_once(learner):
        installing, learner.acceptor.installing = learner.acceptor.installing, False
        vote(learner)
        learner.acceptor.installing = installing

    patch.setattr(Learner, "vote_if_caught_up", at_once)


DETECTIONS = {
    cluster.overtaken_values_are_revived: (DEPOSALS, range(1, 11), "primary order"),
    a_learner_waits_for_one_more_slot: (RECOVERIES, range(1, 11), "without faults or load"),
    recovery.the_last_segment_is_the_newest_that_exists: (RECOVERIES, range(1, 301), "goes back|forgot"),
    recovery.only_the_promise_refuses_an_accept: (RECOVERIES, range(1, 1_001), "a second value accepted"),
    recovery.a_start_does_not_record_its_checkpoint: (RECOVERIES, range(5_150, 6_000), "without its check"),
    recovery.a_learner_keeps_its_first_goal: (RECOVERIES, range(6_200, 7_500), "is a learner"),
    a_learner_votes_before_its_copy_is_saved: (RECOVERIES, range(7_100_035, 7_100_500), "a power cut"),
    outcomes_stay_behind: (DEPOSALS, range(1, 21), "would run again"),
}


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("mutation", sweep(DETECTIONS, list(DETECTIONS)[:2]))
def test_storms_detect_a_mutation(mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    scenario, seeds, finding = DETECTIONS[mutation]
    mutation(monkeypatch)
    with pytest.raises(Violation, match=finding):
        raise first_violation(scenario, seeds) or AssertionError(f"the seeds of {seeds} do not detect it")


@pytest.mark.long
def test_a_rest_outlasts_the_steps_of_its_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Storms, "_laggard", lambda storms: "n1 is stuck")
    _, violation = play(config_of(1, None, RECOVERIES), 1_500, commits=COMMITS)
    assert "without faults or load, n1 is stuck" in str(violation)


def pay_before_and_after_a_move() -> None:
    bank, legs = Stragglers(), (1, -20, 2, 20)
    bank.pay(1, legs)
    for account in (1, 2):
        bank.move(1, account, destination=2)
        bank.run(50)
    bank.pay(4, legs)
    bank.whole.at_rest(30 * BALANCE)


def test_a_transfer_that_runs_in_two_clusters_fails_although_the_total_is_right(monkeypatch) -> None:
    pay_before_and_after_a_move()
    outcomes_stay_behind(monkeypatch)
    with pytest.raises(WholeBankError, match="has run twice"):
        pay_before_and_after_a_move()


def test_a_commit_may_be_deleted_only_when_every_participant_has_it() -> None:
    whole, tx = WholeBank(topology_of(1, 10, 50, clusters=2), is_strict=True), TxId(PAYER, 1)
    legs = {1: (1, -5), 2: (11, 5)}
    for own, part in legs.items():
        whole.prepared(own, tx, Part(part, ()))
    whole.decided(1, tx, 3, True, legs)
    with pytest.raises(WholeBankError, match="before cluster 2 has it"):
        whole.finished(1, tx)
    whole.settled(2, tx, (1, 3), commit=True)
    whole.finished(1, tx)
