"""Random runs of clusters with one, three and five nodes under faults, checked after every step."""

from collections import Counter

import pytest
from msgspec.structs import replace

from consensus.protocol.types import ZERO_PREFIX
from consensus.simulation.multi_cluster import FIRST_ZERO_SEED
from consensus.simulation.run import COMMITS, config_of, play, run_seed, run_seeds
from consensus.simulation.schedule import KINDS

pytestmark = pytest.mark.long

STEPS = 3_000
COMMON_EVENTS = ("cross", "migrated", "elections", "crashes", "faults")
"""Events that should occur in most runs."""
EXPECTED_EVENTS = (
    "committed",
    "aborted",
    "resolved",
    "reads",
    "slots",
    "elections",
    "state_transfers",
    "rebuilt",
    "sessions_evicted",
    "crashes",
    "writes_cut_off",
    "segments_dropped",
    "committed_in_bulks",
    "messages_lost",
    "messages_doubled",
)
"""Events that should occur at least once in a hundred runs."""


@pytest.mark.parametrize("first_seed", [1, *(pytest.param(seed, marks=pytest.mark.deep) for seed in (5, 9))])
def test_invariants_hold_while_accounts_move(first_seed: int) -> None:
    runs_with_event: Counter[str] = Counter()
    for seed in range(first_seed, first_seed + 4):
        run = run_seed(seed, STEPS)
        assert run.failure is None, run.failure
        assert run.coverage["committed"] >= COMMITS
        runs_with_event.update(name for name in COMMON_EVENTS if run.coverage[name])
    assert all(runs_with_event[name] >= 2 for name in COMMON_EVENTS), runs_with_event


@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(seed, marks=pytest.mark.deep) for seed in (2, 40, 1_001))]
)
def test_invariants_hold_under_the_sandboxs_wait_die(seed: int) -> None:
    world, violation = play(replace(config_of(seed), has_convoys=False), STEPS, commits=COMMITS)
    assert violation is None
    assert seed != 1 or any(client.conflicts for client in world.clients.values())


@pytest.mark.deep
@pytest.mark.timeout(600)
def test_a_hundred_seeds_cover_every_event_and_every_kind_of_fault() -> None:
    event_totals: Counter[str] = Counter()
    runs_with_event: Counter[str] = Counter()
    fault_totals: Counter[str] = Counter()
    for run in run_seeds(range(1, 101), jobs=2):
        assert run.failure is None, run.failure
        assert run.coverage["committed"] >= COMMITS
        event_counts = {**run.coverage, **run.seen}
        runs_with_event.update(name for name in COMMON_EVENTS if run.coverage[name])
        event_totals.update({name: event_counts[name] for name in EXPECTED_EVENTS})
        fault_totals.update(run.coverage["faults"])
    assert not [name for name in EXPECTED_EVENTS if not event_totals[name]], event_totals
    assert not [kind for kind in KINDS if not fault_totals[kind]], fault_totals
    assert all(runs_with_event[name] >= 80 for name in COMMON_EVENTS), runs_with_event


@pytest.mark.deep
def test_moves_do_not_overload_a_slow_cluster_for_ever() -> None:
    """It has one slot of two entries in flight, and was asked for a batch every few milliseconds."""
    assert run_seed(844_523_086, small=False).failure is None


@pytest.mark.deep
def test_aborts_do_not_starve_the_prepares_that_cause_them() -> None:
    assert run_seed(876_633_944, small=False).failure is None


@pytest.mark.parametrize(
    ("scenario", "seed"), [("zero-transfers", 1), ("zero-transfers", 2), ("", FIRST_ZERO_SEED + 5)]
)
def test_invariants_hold_with_zero_transfers(scenario: str, seed: int) -> None:
    world, violation = play(config_of(seed, None, scenario), STEPS, commits=COMMITS)
    assert violation is None, violation
    verdicts = [each for checker in world.checkers.values() for each in checker.bank.verdict_by_tx.items()]
    assert {tx.session.startswith(ZERO_PREFIX) for tx, verdict in verdicts if not verdict.status} == {
        True,
        False,
    }
