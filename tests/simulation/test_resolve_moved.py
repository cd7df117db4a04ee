"""Resolving a transaction whose payer has moved to another cluster.

A ``ResolveRequest`` asks for the final outcome of transactions, and aborts those that have not run. Only the
cluster that now owns the payer may answer it, wherever the transaction was submitted.
"""

from collections import Counter

import pytest

from consensus.protocol.messages.client import Refusal, ResolveRequest, Status
from consensus.simulation.run import COMMITS, play
from consensus.simulation.scenarios import scenario_config
from tests.mutations.migration import former_owners_end_it
from tests.simulation.bank import SESSION, ManualClient
from tests.simulation.test_migration import (
    DESTINATION,
    SOURCE,
    THIRD_LEADER,
    create_three_clusters,
    outcome_of,
    settle_and_check,
    start_move,
)

pytestmark = pytest.mark.long

STEPS = 3_000
RESOLVER = 99
"""The connection id of a second client, which knows only the id and the payer of a transaction."""


def test_a_former_owner_names_the_new_one_and_ends_nothing() -> None:
    """The former owner refuses to resolve transactions 5 and 6, whose payers 1 and 2 have moved away."""
    clusters = create_three_clusters()
    start_move(clusters, 1, 2)
    clusters.run_due_events()
    clusters.request(SOURCE, ResolveRequest(SESSION, [5, 6], (1, 2)), connection=RESOLVER)
    clusters.run_due_events()
    refusals = clusters.refusals(RESOLVER)
    assert [(refusal.numbers, refusal.reason) for refusal in refusals] == [
        ([5], Refusal.WRONG_OWNER),
        ([6], Refusal.WRONG_OWNER),
    ]
    assert [refusal.owners for refusal in refusals] == [(1, 2, 1), (2, 2, 1)]  # account, cluster, epoch
    late_client = ManualClient(clusters, connection=DESTINATION)
    late_client.number = 4
    assert late_client.send(DESTINATION, 1, 3, 30) == 5
    settle_and_check(clusters)
    assert outcome_of(clusters, DESTINATION, 5).status == Status.COMMITTED, (
        "the former owner did not abort it, so a late submission still runs"
    )
    clusters.request(DESTINATION, ResolveRequest(SESSION, [5, 6], (1, 2)), connection=RESOLVER)
    clusters.run_due_events()
    assert outcome_of(clusters, RESOLVER, 5).status == Status.COMMITTED
    assert outcome_of(clusters, RESOLVER, 6).status == Status.COORDINATOR_TIMEOUT


def test_outcome_follows_a_payer_that_moves_twice_and_then_returns() -> None:
    clusters = create_three_clusters()
    number = ManualClient(clusters, connection=SOURCE).send(SOURCE, 1, 3, 30)
    clusters.run_due_events()
    hops = [(SOURCE, 2), (DESTINATION, 3), (THIRD_LEADER, 1)]
    for part, (source_leader, target_cluster) in enumerate(hops):
        start_move(clusters, 1, part=part, node=source_leader, to=target_cluster)
        clusters.run_due_events()
        target_leader = clusters.topology.cluster_by_id[target_cluster].first_leader
        clusters.request(target_leader, ResolveRequest(SESSION, [number], (1,)), connection=RESOLVER + part)
        clusters.run_due_events()
        assert outcome_of(clusters, RESOLVER + part, number).status == Status.COMMITTED, target_cluster


def test_resolve_is_refused_while_the_payer_is_moving() -> None:
    clusters = create_three_clusters()
    clusters.cut(SOURCE, DESTINATION)
    start_move(clusters, 1)
    clusters.run_due_events()
    clusters.request(SOURCE, ResolveRequest(SESSION, [5], (1,)), connection=RESOLVER)
    clusters.run_due_events()
    assert [(refusal.numbers, refusal.reason) for refusal in clusters.refusals(RESOLVER)] == [
        ([5], Refusal.MIGRATING)
    ]
    settle_and_check(clusters)


# --- random runs ---------------------------------------------------------------------------------


def run_with_client_restarts(seeds: range) -> Counter[str]:
    """Run seeds in which clients restart and resolve their open transactions while accounts move."""
    event_counts: Counter[str] = Counter()
    for seed in seeds:
        world, violation = play(scenario_config("client-restarts", seed), STEPS, commits=COMMITS)
        assert violation is None, f"seed {seed}: {violation}"
        event_counts["moved"] += world.whole.moved
        event_counts["crashes"] += world.injector.crashes
        for client in world.clients.values():
            event_counts["restarts"] += client.restarts
            event_counts["resolved"] += client.resolved
    return event_counts


@pytest.mark.parametrize("seed_count", [2, pytest.param(4, marks=pytest.mark.deep)])
def test_clients_that_start_anew_are_told_what_happened(
    seed_count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Restarted clients learn the true outcomes. If a former owner may abort transactions, the runs fail."""
    event_counts = run_with_client_restarts(range(1, 1 + seed_count))
    assert len(event_counts) == 4 and all(event_counts.values()), event_counts
    former_owners_end_it(monkeypatch)
    with pytest.raises(AssertionError, match="a client received"):
        run_with_client_restarts(range(1, 5))
