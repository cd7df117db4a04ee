"""A violation can be replayed up to the step before it, so that a user can make the last move by hand.

This works for counterexamples of the exhaustive search and for failed random runs.
"""

from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from consensus.sandbox.boards.commit_search import NAME as COMMIT_SCOPE
from consensus.sandbox.boards.commit_search import CommitSearch
from consensus.sandbox.boards.failed_run import FailedRun, SteppedWorld, failed_run, play_run
from consensus.sandbox.boards.rules import BOARD_RULES, RULES
from consensus.sandbox.boards.view import View
from consensus.simulation.exhaustive import SCOPES
from consensus.simulation.run import run_seed
from tests.mutations import cluster as mutations
from tests.sandbox.test_board import offered
from tests.simulation.counterexamples import check_counterexample

pytestmark = pytest.mark.long

SCOPE_BY_RULE = {
    **{rule: COMMIT_SCOPE for rule, details in RULES.items() if details.is_two_phase_commit},
    "promise-on-disk": "restarts",
    "accepted-on-disk": "restarts",
    "highest-ballot": "ballots",
}
SEARCHABLE_RULES = [rule for rule in BOARD_RULES if rule != "once"]
"""The rule "once" (a retry runs only once) is left out, because the search has no client that retries."""


@pytest.mark.parametrize("rule", SEARCHABLE_RULES)
def test_counterexample_of_a_disabled_rule_opens_one_step_before_the_violation(rule: str) -> None:
    check_counterexample(SCOPE_BY_RULE.get(rule, "quick"), rule)


def test_no_order_of_events_breaks_a_payment_between_two_clusters() -> None:
    result = CommitSearch().run()
    assert result.violation == "", result.way
    assert result.states > 500


# --- failed runs -------------------------------------------------------------------------


def open_run(run: FailedRun, *moves: str) -> View:
    """Replay ``run`` up to the event before its violation, then make ``moves``."""
    return play_run(run, lambda: list(moves))


def test_a_run_that_release_0_12_has_stored_keeps_its_scheduler() -> None:
    stored = [FailedRun(seed, steps=1, event=1, invariant="", schedule=[]) for seed in (1, 32)]
    assert [run.config().has_convoys for run in stored] == [False, True]
    assert msgspec.structs.replace(stored[0], has_convoys=True).config().has_convoys


def find_failing_run(first_seed: int, steps: int, **options: Any) -> FailedRun:
    """The first failing run from seed ``first_seed`` on."""
    for seed in range(first_seed, first_seed + 20):
        failure = run_seed(seed, steps, **options).failure
        if failure is not None:
            return failed_run(failure)
    raise AssertionError("no run fails")


def check_opens_before_violation(run: FailedRun) -> None:
    view_before = open_run(run)
    assert (view_before.end, view_before.turns) == ("", [])
    assert view_before.run is not None
    assert view_before.run.event == run.event - 1
    view_after = open_run(run, view_before.run.next)
    assert view_after.end == "broken"
    assert view_after.reason.startswith(f"{run.invariant}: ")
    assert open_run(run).hash == view_before.hash


def test_a_run_opens_one_event_before_it_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    mutations.accepted_only_in_memory(monkeypatch)
    run = find_failing_run(first_seed=1, steps=1_500)
    check_opens_before_violation(run)
    monkeypatch.undo()
    view_before = open_run(run)
    assert view_before.run is not None
    assert open_run(run, view_before.run.next).end == "", "without the mutation, the same move is harmless"


@pytest.mark.deep
def test_liveness_failure_opens_one_event_before_it_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """Here no particular event breaks an invariant. The run fails because it does not settle in time."""
    mutations.lost_accepts_stay_lost(monkeypatch)
    run = find_failing_run(first_seed=1, steps=500, small=False)
    assert run.invariant == "liveness"
    check_opens_before_violation(run)


def test_user_can_choose_other_moves_than_the_failing_one(monkeypatch: pytest.MonkeyPatch) -> None:
    mutations.accepted_only_in_memory(monkeypatch)
    run = find_failing_run(first_seed=1, steps=1_500)
    view = open_run(run)
    assert view.run is not None
    moves: list[str] = []
    for _ in range(8):
        assert view.run is not None
        possible_moves = [move for move in offered(view) if not move.startswith("restart")]
        other_move = next(move for move in possible_moves if move != view.run.next)
        moves.append(other_move)
        view = open_run(run, *moves)
        assert [turn.move for turn in view.turns] == moves
        if view.end:
            break
    assert open_run(run, *moves).hash == view.hash
    view_after_restart = open_run(run, "restart 1")
    assert view_after_restart.end == ""
    assert view_after_restart.hash != open_run(run).hash
    impossible_view = open_run(run, "deliver 1-2 Nothing")
    assert (impossible_view.end, impossible_view.reason) == (
        "impossible",
        "“deliver 1-2 Nothing” cannot happen now.",
    )


def test_commit_scope_name_differs_from_the_other_scope_names() -> None:
    assert COMMIT_SCOPE not in SCOPES


def test_internal_error_is_not_reported_as_an_impossible_move(monkeypatch: pytest.MonkeyPatch) -> None:
    run = FailedRun(seed=1, steps=100, event=1, invariant="", schedule=[])
    assert open_run(run, "deliver 1-2 Nothing").end == "impossible"
    monkeypatch.setattr(SteppedWorld, "run", Mock(side_effect=KeyError("a defect")))
    with pytest.raises(KeyError, match="a defect"):
        open_run(run)
