"""The exhaustive search over an abstract log: the real code passes, and each rule taken away is found."""

import json
from contextlib import redirect_stdout
from io import StringIO
from typing import Any

import pytest
from django.core.management import call_command
from msgspec.structs import replace

from consensus.core.bank import convoy
from consensus.core.twophase.coordinator import Coordinator
from consensus.core.twophase.participant import Participant
from consensus.simulation.abstract_log.scopes import SCOPES, Scope
from consensus.simulation.abstract_log.search import LogSearch
from consensus.simulation.abstract_log.world import union
from tests.mutations import bulks, convoys, migration, retiring, two_phase
from tests.mutations.cluster import Mutation

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]  # a search takes minutes on a busy machine
DEEP = pytest.mark.deep
SMALLEST = replace(SCOPES["one-transfer"], window=1, elections=0, timeouts=0)


@pytest.mark.parametrize(
    "scope",
    [
        SCOPES["one-transfer"],
        replace(SCOPES["convoy"], elections=0),
        SCOPES["overdraft"],
        replace(SCOPES["payouts"], ahead=0, elections=1),
        pytest.param(SCOPES["giving-way"], marks=DEEP),
        replace(SCOPES["bulk"], timeouts=0),
        *[SCOPES[name] for name in ("both-retire", "forgetful-retires")],
    ],
    ids=lambda scope: scope.name,
)
def test_the_real_code_passes(scope: Scope) -> None:
    found = LogSearch(scope).run()
    assert found.violation == "", "\n".join(found.way)


def test_the_command_searches_a_scope() -> None:
    with redirect_stdout(StringIO()) as stdout, pytest.raises(SystemExit, match="0"):
        call_command("simulate", exhaustive="two-transfers", json=True)
    found = json.loads(stdout.getvalue())
    assert (found["scope"], found["violation"]) == ("two-transfers", "")
    assert found["states"] > 10_000


def test_the_command_tells_the_steps_of_a_finding(monkeypatch: pytest.MonkeyPatch) -> None:
    two_phase.late_copies_are_committed(monkeypatch)
    with redirect_stdout(StringIO()) as stdout, pytest.raises(SystemExit, match="1"):
        call_command("simulate", exhaustive="two-transfers")
    verdict, *steps = stdout.getvalue().splitlines()
    assert "has run twice" in verdict
    assert len(steps) < 20
    assert any("a deposed leader of cluster 1 gets the request" in step for step in steps)
    assert "cluster 2 gets the decision" in steps[-1]


def a_convoy_stores_no_outcomes(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(convoy, "tells_outcome", lambda session, number, status: False)


def case(mutation: Mutation, scope: str, violation: str, *marks: pytest.MarkDecorator) -> Any:
    return pytest.param(mutation, scope, violation, marks=marks, id=mutation.__name__)


@pytest.mark.parametrize(
    ("mutation", "scope", "violation"),
    [
        case(two_phase.late_copies_are_committed, "two-transfers", "has run twice"),
        case(two_phase.ended_means_committed_again, "two-transfers", "has run twice"),
        case(two_phase.any_record_acknowledges, "two-transfers", "an audit counts 19,9"),
        case(two_phase.a_vote_is_for_whatever_was_asked, "three-legs", "is not even prepared"),
        case(two_phase.a_commit_counts_in_every_cluster, "receiver-returns", "an audit counts 30,001"),
        case(two_phase.abort_keeps_the_deltas, "two-transfers", "an audit counts 20,0"),
        case(migration.former_owners_end_it, "payer-moves", "the client is told"),
        case(migration.unknown_batches_are_rolled_back, "receiver-returns", "has 0 owners"),
        case(migration.forgotten_batches_arrive_again, "away-and-back", "has two owners"),
        case(bulks.an_aborted_bulk_keeps_its_statuses, "bulk", "the client is told"),
        case(a_convoy_stores_no_outcomes, "convoy", "the client is told"),
        case(convoys.participants_check_each_member_alone, "overdraft", "is overdrawn"),
        case(retiring.it_closes_with_a_prepared_transaction, "receiver-retires", "has prepared"),
        case(retiring.it_closes_before_its_commits_are_acknowledged, "payer-retires", "an audit counts"),
        case(retiring.it_closes_with_a_reservation, "late-batch", "an audit counts 19,000"),
        case(retiring.a_closed_cluster_reserves, "both-retire", "no cluster that serves"),
        case(retiring.a_closed_cluster_stores_outcomes, "two-resumes", "have both won"),
        case(retiring.only_outcomes_of_payers_are_inherited, "bulk-retires", "the client is told"),
        case(retiring.an_heir_trusts_its_own_session, "forgetful-retires", "the client is told"),
        case(retiring.a_batch_for_a_retired_cluster_is_in_flight, "late-batch", "an audit counts"),
        case(bulks.a_bulk_runs_again, "bulk", "is not even prepared", DEEP),
        case(migration.flips_before_it_is_installed, "three-legs", "has 0 owners", DEEP),
        case(migration.installed_confirms_the_own_copy, "away-and-back", "has run twice", DEEP),
        case(two_phase.acknowledged_commits_are_forgotten, "held-back", "an audit counts", DEEP),
    ],
)
def test_a_rule_taken_away_is_found(
    mutation: Mutation, scope: str, violation: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    mutation(monkeypatch)
    found = LogSearch(SCOPES[scope]).run()
    assert violation in found.violation, "\n".join(found.way)


@pytest.mark.deep
@pytest.mark.parametrize(("timeouts", "entry"), [(0, "finish"), (1, "decision")])
def test_without_primary_order_a_revived_entry_loses_money(timeouts: int, entry: str) -> None:
    found = LogSearch(replace(SCOPES["receiver-moves"], revives=True, timeouts=timeouts)).run()
    assert f"elects a new leader, which recovers {entry}" in found.way[-1], "\n".join(found.way)


def test_a_bank_that_commits_nothing_does_not_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Coordinator, "on_votes", lambda self, message: None)
    assert "in no state" in LogSearch(SMALLEST).run().violation


def test_an_exception_of_the_core_is_a_finding(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Participant, "on_decision", lambda self, message: {}["row"])
    found = LogSearch(SMALLEST).run()
    assert "KeyError('row')" in found.violation
    assert "gets the decision" in found.way[-1]


def test_the_skipped_states_add_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    search, checked = LogSearch(SMALLEST), set()
    monkeypatch.setattr(search, "_violation_in", lambda state: checked.add(state) or "")
    search.run()
    world = search.world
    stack = [world.first_state()]
    every_state = set(stack)
    while stack:
        state = stack.pop()
        fresh = {world.after(state, step) for step in world.steps(state)} - every_state
        every_state |= fresh
        stack += fresh
    assert len(checked) < len(every_state)
    assert {state.leaders for state in checked} == {state.leaders for state in every_state}
    assert union(state.network for state in checked) == union(state.network for state in every_state)
