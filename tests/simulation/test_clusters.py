"""Several clusters under faults, and the proof that the simulation would find what breaks between them."""

from __future__ import annotations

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
from tests.simulation.test_crash_points import LEADERS, SCENARIOS

pytestmark = pytest.mark.long

STEPS = 3_000
PART = 5
DEEP_PARTS = [
    pytest.param(range(first, first + PART), id=f"from {first}", marks=pytest.mark.deep)
    for first in range(1, 61, PART)
]
FIRST_SEED: dict[Mutation, int] = {
    two_phase.acknowledged_before_it_is_chosen: 2,
    two_phase.late_prepares_run_again: 2,
    two_phase.participant_ends_it_by_the_clock: 5,
    two_phase.cut_after_the_rest: 2,
}
"""Where the search for a mutation begins: the seeds before it find nothing."""


@pytest.mark.parametrize("seeds", [pytest.param(range(1, 4), id="few"), *DEEP_PARTS])
def test_invariants_of_the_whole_bank_hold(seeds: range) -> None:
    seen: Counter[str] = Counter()
    for seed in seeds:
        world, violation = play(cross_config(seed), STEPS)
        assert violation is None, f"seed {seed}: {violation}"
        seen["committed"] += world.whole.committed
        seen["aborted"] += world.whole.aborted
        seen["audit cuts"] += world.whole.cuts
        seen["crashes"] += world.injector.crashes
        seen["elections"] += sum(checker.elections for checker in world.checkers.values())
        seen["lost conflicts"] += sum(client.conflicts for client in world.clients.values())
    assert len(seen) == 6 and all(seen.values()), seen


@pytest.mark.deep
@pytest.mark.parametrize("seed", range(1, 21))
def test_invariants_hold_with_leases_while_accounts_move(seed: int) -> None:
    """Random runs with several clusters have leases off."""
    config = cross_config(seed)
    topology = msgspec.structs.replace(config.topology, lease=True)
    habits = msgspec.structs.replace(config.habits, reads=0.6)
    leased = msgspec.structs.replace(config, topology=topology, habits=habits, move_every_us=10_000)
    assert play(leased, STEPS)[1] is None


def test_crash_all_hits_every_node_of_one_cluster() -> None:
    world = World(Config(1, topology_of(3, 12, 100, clusters=2)))
    world.injector.inject(Fault(0, "crash_all", node=5, for_us=1_000))
    assert [node.id for node in world.nodes.values() if not node.up] == [4, 5, 6]


def test_a_run_with_clusters_repeats() -> None:
    hashes = {play(cross_config(5), 1_000)[0].trace_hash for _ in range(2)}
    assert len(hashes) == 1


def crash_everywhere(name: str) -> None:
    """Runs of a scenario with a crash at each point, until one breaks something."""
    scenario = SCENARIOS[name]
    quiet = scenario.play()
    points = quiet.quiet()
    assert quiet.status == scenario.quiet
    for point in points:
        for nodes in LEADERS[scenario.clusters]:
            for back in ("led", "over"):
                scenario.play(Crash(point, nodes, back)).run()


@pytest.mark.parametrize("mutation", FOUND_BY_CRASHES, ids=lambda mutation: mutation.__name__)
def test_crashes_find_it(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    with pytest.raises(AssertionError):
        crash_everywhere(FOUND_BY_CRASHES[mutation])


@pytest.mark.parametrize("mutation", FOUND_BY_SEEDS, ids=lambda mutation: mutation.__name__)
def test_seeds_find_it(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    for seed in range(FIRST_SEED.get(mutation, 1), FOUND_BY_SEEDS[mutation] + 1):
        _, violation = play(cross_config(seed), STEPS)
        if violation is not None:
            return
    pytest.fail(f"{FOUND_BY_SEEDS[mutation]} seeds did not find: {mutation.__doc__}")


@pytest.mark.deep
@pytest.mark.parametrize("mutation", FOUND_BY_MOVES, ids=lambda mutation: mutation.__name__)
def test_seeds_with_moving_accounts_find_it(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    for seed in FOUND_BY_MOVES[mutation]:
        # As long as the command's runs: sessions make room late in a run.
        if run_seed(seed, small=False).failure is not None:
            return
    pytest.fail(f"seeds of {FOUND_BY_MOVES[mutation]} did not find: {mutation.__doc__}")


def test_a_scenario_finds_that_the_ended_commits_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """35 takes a deposed leader, another transaction that stays open and a late message: rare in seeds."""
    scenario = test_doubts.test_what_everybody_acknowledged_does_not_commit_a_second_time
    scenario()
    two_phase.ended_means_committed_again(monkeypatch)
    with pytest.raises(AssertionError):
        scenario()


def test_a_scenario_finds_that_nobody_asks(monkeypatch: pytest.MonkeyPatch) -> None:
    """20 takes a client that gives up and a decision that is lost: an attempt is taken back unasked."""
    scenario = test_participant.test_in_doubt_it_asks_every_member_every_50_ms_after_500
    scenario()
    two_phase.nobody_asks(monkeypatch)
    with pytest.raises(AssertionError):
        scenario()
