"""Openings beside moves, old maps and deposed leaders, in the search and in random runs."""

import pytest
from msgspec.structs import replace

from consensus.simulation.abstract_log.scopes import SCOPES
from consensus.simulation.abstract_log.search import LogSearch
from consensus.simulation.multi_cluster import FIRST_OPENING_SEED
from consensus.simulation.run import run_seed
from tests.mutations import openings

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]
SEEDS = [seed for seed in range(FIRST_OPENING_SEED, FIRST_OPENING_SEED + 40) if seed % 5 in (1, 2)]
STEPS = 3_000


@pytest.mark.parametrize(
    "scope",
    [
        replace(SCOPES["opener-moves"], elections=0),
        pytest.param(SCOPES["newcomer-is-paid"], marks=pytest.mark.deep),
        pytest.param(SCOPES["payer-is-born"], marks=pytest.mark.deep),
    ],
    ids=lambda scope: scope.name,
)
def test_the_search_finds_nothing_in_the_real_code(scope):
    found = LogSearch(scope).run()
    assert found.violation == "", "\n".join(found.way)


@pytest.mark.parametrize(
    ("mutation", "scope", "violation"),
    [
        (openings.births_stay_behind, "opener-moves", "account 21 has 2 owners"),
        (openings.opens_while_the_last_account_moves, "opener-moves", "account 21 has 2 owners"),
        (openings.the_first_opening_asks_nobody, "newcomer-is-paid", "is unknown"),
        pytest.param(
            openings.aborts_of_unopened_payers_stay_behind,
            "payer-is-born",
            "did not commit, but it has",
            marks=pytest.mark.deep,
        ),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_the_search_finds_a_rule_taken_away(mutation, scope, violation, monkeypatch):
    mutation(monkeypatch)
    found = LogSearch(SCOPES[scope]).run()
    assert violation in found.violation, "\n".join(found.way)


@pytest.mark.parametrize("seed", SEEDS[:1])
def test_random_runs_open_accounts(seed):
    run = run_seed(seed, STEPS, small=False)
    assert run.failure is None
    assert run.seen["opened"] > 0


@pytest.mark.parametrize(
    "mutation",
    [
        openings.births_stay_behind,
        openings.any_cluster_calls_an_id_unknown,
    ],
)
def test_random_runs_find_a_rule_taken_away(mutation, monkeypatch):
    mutation(monkeypatch)
    assert any(run_seed(seed, STEPS, small=False).failure for seed in SEEDS)
