"""A transaction is made final by the cluster that owns its payer, wherever it was submitted."""

from __future__ import annotations

from collections import Counter

import pytest

from consensus.protocol.messages.client import Refusal, ResolveRequest, Status
from consensus.simulation.run import COMMITS, play
from consensus.simulation.scenarios import scenario_config
from tests.mutations.migration import former_owners_end_it
from tests.simulation.bank import SESSION, ManualClient
from tests.simulation.test_migration import DESTINATION, SOURCE, at_rest, move, outcome_of, stage_of

pytestmark = pytest.mark.long

STEPS = 3_000
STRANGER = 99
"""Connection of another client, which has the transaction's id and payer only."""


def test_a_former_owner_names_the_new_one_and_ends_nothing() -> None:
    cluster = stage_of()
    move(cluster, 1, 2)
    cluster.run_due_events()
    cluster.request(SOURCE, ResolveRequest(SESSION, [5, 6], (1, 2)), connection=STRANGER)
    cluster.run_due_events()
    refused = cluster.refusals(STRANGER)
    assert [(r.numbers, r.reason) for r in refused] == [
        ([5], Refusal.WRONG_OWNER),
        ([6], Refusal.WRONG_OWNER),
    ]
    assert [r.owners for r in refused] == [(1, 2, 1), (2, 2, 1)]
    late = ManualClient(cluster, connection=DESTINATION)
    late.number = 4
    assert late.send(DESTINATION, 1, 3, 30) == 5
    at_rest(cluster)
    assert outcome_of(cluster, DESTINATION, 5).status == Status.COMMITTED, "a copy that comes late still runs"
    cluster.request(DESTINATION, ResolveRequest(SESSION, [5, 6], (1, 2)), connection=STRANGER)
    cluster.run_due_events()
    assert outcome_of(cluster, STRANGER, 5).status == Status.COMMITTED
    assert outcome_of(cluster, STRANGER, 6).status == Status.COORDINATOR_TIMEOUT


def test_an_outcome_goes_with_a_payer_that_moves_twice_and_comes_back() -> None:
    cluster = stage_of()
    paid = ManualClient(cluster, connection=SOURCE).send(SOURCE, 1, 3, 30)
    cluster.run_due_events()
    for part, (node, to) in enumerate([(SOURCE, 2), (DESTINATION, 3), (7, 1)]):
        move(cluster, 1, part=part, node=node, to=to)
        cluster.run_due_events()
        leader = cluster.topology.cluster_by_id[to].first_leader
        cluster.request(leader, ResolveRequest(SESSION, [paid], (1,)), connection=STRANGER + part)
        cluster.run_due_events()
        assert outcome_of(cluster, STRANGER + part, paid).status == Status.COMMITTED, to


def test_a_payer_that_is_moving_is_asked_about_again_later() -> None:
    cluster = stage_of()
    cluster.cut(SOURCE, DESTINATION)
    move(cluster, 1)
    cluster.run_due_events()
    cluster.request(SOURCE, ResolveRequest(SESSION, [5], (1,)), connection=STRANGER)
    cluster.run_due_events()
    assert [(r.numbers, r.reason) for r in cluster.refusals(STRANGER)] == [([5], Refusal.MIGRATING)]
    at_rest(cluster)


# --- random runs ---------------------------------------------------------------------------------


def restarts(seeds: range) -> Counter[str]:
    """Runs in which clients end and others ask about what they left open, while accounts move."""
    seen: Counter[str] = Counter()
    for seed in seeds:
        world, violation = play(scenario_config("client-restarts", seed), STEPS, commits=COMMITS)
        assert violation is None, f"seed {seed}: {violation}"
        seen["moved"] += world.whole.moved
        seen["crashes"] += world.injector.crashes
        for client in world.clients.values():
            seen["restarts"] += client.restarts
            seen["resolved"] += client.resolved
    return seen


@pytest.mark.parametrize("seeds", [2, pytest.param(4, marks=pytest.mark.deep)])
def test_clients_that_start_anew_are_told_what_happened(seeds: int, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = restarts(range(1, 1 + seeds))
    assert len(seen) == 4 and all(seen.values()), seen
    former_owners_end_it(monkeypatch)
    with pytest.raises(AssertionError, match="a client received"):
        restarts(range(1, 5))
