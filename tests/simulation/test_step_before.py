"""Counterexamples of the exhaustive search and failed runs, opened one step before the violation."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

import pytest

from consensus.simulation import liveness
from consensus.simulation.exhaustive import SCOPES
from consensus.simulation.run import run_seed
from consensus.simulation.stepping.commit_search import NAME, CommitSearch
from consensus.simulation.stepping.failed_run import FailedRun, SteppedWorld, failed_run, play_run
from consensus.simulation.stepping.rules import RULES
from consensus.simulation.stepping.view import View
from tests.mutations import cluster as mutations
from tests.simulation.counterexamples import check_counterexample

pytestmark = pytest.mark.long

SCOPE = {
    **{rule: NAME for rule, about in RULES.items() if about.is_two_phase_commit},
    "promise-on-disk": "restarts",
    "accepted-on-disk": "restarts",
    "highest-ballot": "ballots",
}
SEARCHED = [rule for rule in RULES if rule != "once"]
"""The exhaustive search has no client that asks twice."""


@pytest.mark.parametrize("rule", SEARCHED)
def test_a_search_without_a_rule_opens_a_step_before_it_breaks(rule: str) -> None:
    check_counterexample(SCOPE.get(rule, "quick"), rule)


def test_no_order_of_events_breaks_a_payment_between_two_clusters() -> None:
    found = CommitSearch().run()
    assert found.violation == "", found.way
    assert found.states > 500


# --- failed runs -------------------------------------------------------------------------


def opened(run: FailedRun, *moves: str) -> View:
    return play_run(run, lambda: list(moves))


def fails(first: int, steps: int, **options: Any) -> FailedRun:
    """The first failing run from seed ``first`` on."""
    for seed in range(first, first + 20):
        failure = run_seed(seed, steps, **options).failure
        if failure is not None:
            return failed_run(failure)
    raise AssertionError("no run fails")


def check_run(run: FailedRun) -> None:
    before = opened(run)
    assert (before.end, before.turns) == ("", [])
    assert before.run is not None
    assert before.run.event == run.event - 1
    after = opened(run, before.run.next)
    assert after.end == "broken"
    assert after.reason.startswith(f"{run.invariant}: ")
    assert opened(run).hash == before.hash


def test_a_run_opens_one_event_before_it_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    mutations.accepted_only_in_memory(monkeypatch)
    run = fails(1, 1_500)
    check_run(run)
    monkeypatch.undo()
    before = opened(run)
    assert before.run is not None
    assert opened(run, before.run.next).end == "", "the defect is mended"


def test_so_does_a_run_that_does_not_come_to_rest(monkeypatch: pytest.MonkeyPatch) -> None:
    """No event breaks the invariant there: the time is up."""
    mutations.lost_accepts_stay_lost(monkeypatch)
    # The run is played four times to its deadline; a few virtual seconds are as good a deadline as minutes.
    monkeypatch.setattr(liveness, "RECOVER_US", 3_000_000)
    monkeypatch.setattr(liveness, "SETTLE_US", 3_000_000)
    run = fails(1, 500, small=False)
    assert run.invariant == "liveness"
    check_run(run)


def test_other_events_may_come_first(monkeypatch: pytest.MonkeyPatch) -> None:
    mutations.accepted_only_in_memory(monkeypatch)
    run = fails(1, 1_500)
    view = opened(run)
    assert view.run is not None
    moves: list[str] = []
    for _ in range(8):
        assert view.run is not None
        possible = [message.name for message in view.messages] + [m for n in view.nodes for m in n.moves]
        other = next(move for move in [*possible, *view.run.others] if move != view.run.next)
        moves.append(other)
        view = opened(run, *moves)
        assert [turn.move for turn in view.turns] == moves
        if view.end:
            break
    assert opened(run, *moves).hash == view.hash
    crashed = opened(run, "restart 1")
    assert crashed.end == ""
    assert crashed.hash != opened(run).hash
    impossible = opened(run, "deliver 1-2 Nothing")
    assert (impossible.end, impossible.reason) == ("impossible", "“deliver 1-2 Nothing” cannot happen now.")


def test_scopes_have_names_of_their_own() -> None:
    assert NAME not in SCOPES


def test_a_defect_is_not_taken_for_an_impossible_move(monkeypatch: pytest.MonkeyPatch) -> None:
    run = FailedRun(seed=1, steps=100, event=1, invariant="", schedule=[])
    assert opened(run, "deliver 1-2 Nothing").end == "impossible"
    monkeypatch.setattr(SteppedWorld, "run", Mock(side_effect=KeyError("a defect")))
    with pytest.raises(KeyError, match="a defect"):
        opened(run)
