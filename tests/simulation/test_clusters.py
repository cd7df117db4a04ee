"""Simulated runs with several clusters keep all invariants under faults.

Other tests here apply a mutation, which disables one protocol rule. The simulation must then fail.
"""

from collections import Counter

import msgspec
import pytest

from consensus.simulation.config import Config, topology_of
from consensus.simulation.multi_cluster import cross_config
from consensus.simulation.run import play, run_seed
from consensus.simulation.schedule import Fault
from consensus.simulation.world import World
from tests.core.replica import test_doubts
from tests.core.twophase import test_participant
from tests.mutations import two_phase
from tests.mutations.cluster import Mutation
from tests.mutations.migration import FOUND_BY_MOVES
from tests.mutations.two_phase import FOUND_BY_CRASHES, FOUND_BY_SEEDS
from tests.simulation.crashing import Crash
from tests.simulation.test_crash_points import LEADERS_TO_CRASH, SCENARIOS

pytestmark = pytest.mark.long

STEPS = 3_000
SEEDS_PER_TEST = 5
DEEP_SEED_RANGES = [
    pytest.param(
        range(first_seed, first_seed + SEEDS_PER_TEST), id=f"from {first_seed}", marks=pytest.mark.deep
    )
    for first_seed in range(1, 61, SEEDS_PER_TEST)
]
FIRST_SEED: dict[Mutation, int] = {
    two_phase.acknowledged_before_it_is_chosen: 2,
    two_phase.late_prepares_run_again: 2,
    two_phase.participant_ends_it_by_the_clock: 5,
    two_phase.cut_after_the_rest: 2,
}
"""The first seed to try for each mutation. Earlier seeds do not detect it."""


@pytest.mark.parametrize("seeds", [pytest.param(range(1, 4), id="few"), *DEEP_SEED_RANGES])
def test_invariants_hold_across_clusters(seeds: range) -> None:
    event_counts: Counter[str] = Counter()
    for seed in seeds:
        world, violation = play(cross_config(seed), STEPS)
        assert violation is None, f"seed {seed}: {violation}"
        event_counts["committed"] += world.whole.committed
        event_counts["aborted"] += world.whole.aborted
        event_counts["audit cuts"] += world.whole.cuts
        event_counts["crashes"] += world.injector.crashes
        event_counts["elections"] += sum(checker.elections for checker in world.checkers.values())
    assert len(event_counts) == 5 and all(event_counts.values()), event_counts


@pytest.mark.deep
@pytest.mark.parametrize("seed", range(1, 21))
def test_invariants_hold_with_leases_while_accounts_move(seed: int) -> None:
    """The other random runs with several clusters have leases disabled, so this test enables them."""
    config = cross_config(seed)
    topology = msgspec.structs.replace(config.topology, lease=True)
    habits = msgspec.structs.replace(config.habits, reads=0.6)
    lease_config = msgspec.structs.replace(config, topology=topology, habits=habits, move_every_us=10_000)
    _, violation = play(lease_config, STEPS)
    assert violation is None


def test_crash_all_hits_every_node_of_one_cluster() -> None:
    world = World(Config(1, topology_of(3, 12, 100, clusters=2)))
    world.injector.inject(Fault(0, "crash_all", node=5, for_us=1_000))
    assert [node.id for node in world.nodes.values() if not node.up] == [4, 5, 6]


def test_run_with_several_clusters_is_deterministic() -> None:
    hashes = {play(cross_config(5), 1_000)[0].trace_hash for _ in range(2)}
    assert len(hashes) == 1


def crash_at_every_point(scenario_name: str) -> None:
    """Run the scenario with a crash at each point in turn. Raises AssertionError if a run fails."""
    scenario = SCENARIOS[scenario_name]
    crash_free_run = scenario.play()
    points = crash_free_run.run_without_crash()
    assert crash_free_run.statuses == scenario.crash_free_statuses
    for point in points:
        for nodes in LEADERS_TO_CRASH[scenario.clusters]:
            # The nodes restart once there is a new leader, or after the transactions have finished.
            for restart_time in ("led", "over"):
                scenario.play(Crash(point, nodes, restart_time)).run()


@pytest.mark.parametrize("mutation", FOUND_BY_CRASHES, ids=lambda mutation: mutation.__name__)
def test_crash_points_detect_mutation(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    with pytest.raises(AssertionError):
        crash_at_every_point(FOUND_BY_CRASHES[mutation])


@pytest.mark.parametrize("mutation", FOUND_BY_SEEDS, ids=lambda mutation: mutation.__name__)
def test_random_runs_detect_mutation(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    for seed in range(FIRST_SEED.get(mutation, 1), FOUND_BY_SEEDS[mutation] + 1):
        _, violation = play(cross_config(seed), STEPS)
        if violation is not None:
            return
    pytest.fail(f"{FOUND_BY_SEEDS[mutation]} seeds did not find: {mutation.__doc__}")


@pytest.mark.deep
@pytest.mark.parametrize("mutation", FOUND_BY_MOVES, ids=lambda mutation: mutation.__name__)
def test_runs_with_migrations_detect_mutation(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    for seed in FOUND_BY_MOVES[mutation]:
        # Use the default number of steps, because sessions are evicted only late in a run.
        if run_seed(seed, small=False).failure is not None:
            return
    pytest.fail(f"seeds of {FOUND_BY_MOVES[mutation]} did not find: {mutation.__doc__}")


def test_scenario_detects_second_commit_of_a_finished_transaction(monkeypatch: pytest.MonkeyPatch) -> None:
    """Random runs rarely trigger defect 35 of tests/defects.md.

    It needs a deposed leader, a second transaction that stays open, and a late message.
    """
    scenario = test_doubts.test_what_everybody_acknowledged_does_not_commit_a_second_time
    scenario()
    two_phase.ended_means_committed_again(monkeypatch)
    with pytest.raises(AssertionError):
        scenario()


def test_scenario_detects_participant_that_never_asks_for_the_decision(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """This form of defect 20 of tests/defects.md needs a client that gives up and a lost decision.

    Otherwise the attempt is rolled back even if the participant never asks.
    """
    scenario = test_participant.test_in_doubt_it_asks_every_member_every_50_ms_after_500
    scenario()
    two_phase.nobody_asks(monkeypatch)
    with pytest.raises(AssertionError):
        scenario()
