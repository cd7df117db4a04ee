"""The exhaustive search, which tries every order of events in a small cluster.

It must find no violation in the real code, and a shortest counterexample when a mutation disables a rule.
"""

from typing import Any

import pytest

from consensus.simulation.exhaustive import SCOPES, Scope, Search, State, hash_of_state
from tests.mutations import cluster as mutations
from tests.mutations.cluster import Mutation
from tests.simulation.counterexamples import assert_within_state_limit, check_counterexample

MUTATIONS_AND_SCOPES: list[tuple[Mutation, str]] = [
    (mutations.minority_decides, "quick"),
    (mutations.merged_values_are_chosen, "quick"),
    (mutations.values_of_the_quorum_ignored, "quick"),
    (mutations.commit_by_slot_alone, "quick"),
    (mutations.accepted_is_chosen, "quick"),
    (mutations.accepts_below_the_promise, "quick"),
    (mutations.promise_only_in_memory, "restarts"),
    (mutations.accepted_only_in_memory, "restarts"),
    (mutations.promise_forgotten_at_restart, "restarts"),
    (mutations.lowest_ballot_wins, "ballots"),
]


def test_state_hash_distinguishes_bits_that_are_61_positions_apart() -> None:
    """Python hashes an int modulo 2**61 - 1, so the built-in hash confuses these two states."""
    assert hash_of_state((1, 2, 3, 1 << 70 | 1 << 3, 0)) != hash_of_state((1, 2, 3, 1 << 9 | 1 << 64, 0))
    assert hash((1, 2, 3, 1 << 70 | 1 << 3, 0)) == hash((1, 2, 3, 1 << 9 | 1 << 64, 0)), (
        "no longer a collision"
    )


@pytest.mark.long
def test_nothing_that_can_happen_breaks_an_invariant() -> None:
    result = Search(SCOPES["quick"]).run()
    assert result.violation == "", result.way
    assert result.states > 5_000
    assert result.chosen > 0, "in no state had two ballots chosen a value for one slot"


@pytest.mark.long
@pytest.mark.parametrize(
    ("mutation", "scope"),
    MUTATIONS_AND_SCOPES,
    ids=[f"{scope}-{mutation.__name__}" for mutation, scope in MUTATIONS_AND_SCOPES],
)
def test_a_rule_taken_away_is_found(mutation: Mutation, scope: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The search finds a counterexample, which can be replayed up to the step before the violation."""
    mutation(monkeypatch)
    check_counterexample(scope)


@pytest.mark.deep
@pytest.mark.timeout(900)
@pytest.mark.parametrize("scope", ["order", "order-cut"])
def test_three_leaders_agree_and_keep_primary_order(scope: str) -> None:
    result = Search(SCOPES[scope]).run()
    assert result.violation == "", result.way


@pytest.mark.long
def test_a_revived_value_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    mutations.overtaken_values_are_revived(monkeypatch)
    result = Search(SCOPES["order-cut"], assert_within_state_limit).run()
    assert result.violation == "OpenSession of ballot (1, 1) is chosen in slot 2, behind ballot (2, 2)"


class RecordingSearch(Search):
    """Remembers which states of the three nodes occur together."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.node_state_combinations: set[tuple[object, ...]] = set()

    def _check(self, state: State, node: int) -> None:
        super()._check(state, node)
        self.node_state_combinations.add(
            tuple(self._node_states[local_state_id].key for local_state_id in state[:3])
        )


@pytest.mark.long
@pytest.mark.parametrize(
    "scope",
    [
        # ``asks`` is the number of slots that the first leader proposes.
        Scope("an election", asks=0, candidates=(2,)),
        Scope("two slots", asks=2, candidates=()),
        Scope("a slot and a restart", asks=1, candidates=(), restarts=1),
        Scope("an election and a restart", asks=0, candidates=(2,), restarts=1),
    ],
    ids=lambda scope: scope.name,
)
def test_state_reduction_reaches_the_same_node_states(scope: Scope) -> None:
    """A ``forgetful`` search omits the messages and votes that can have no further effect."""
    reduced_search, full_search = RecordingSearch(scope), RecordingSearch(scope, forgetful=False)
    assert reduced_search.run().violation == full_search.run().violation == ""
    assert reduced_search.node_state_combinations == full_search.node_state_combinations
    assert reduced_search.found.states < full_search.found.states


def test_a_state_may_have_any_number_of_messages() -> None:
    states = [(1, 2, 3, 1 << bit, 0) for bit in (0, 61, 1_023, 1_024, 5_000)]
    assert len(set(map(hash_of_state, states))) == len(states)
