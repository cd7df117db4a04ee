"""A hundred clients compete for four accounts in two clusters. Every client must make timely progress."""

import pytest

from consensus.simulation.client_requests import Habits
from consensus.simulation.config import Config, topology_of
from consensus.simulation.run import settle
from consensus.simulation.world import World

pytestmark = [pytest.mark.long, pytest.mark.deep]

HABITS = Habits(
    window=1,
    tick_min_us=1_000,
    tick_max_us=3_000,
    retry_us=300_000,
    deadline_us=3_000_000,
    reads=0,
    odd=0,
    hot_accounts=2,
    cross=1,
    insists=1,
    back_off_us=150_000,
)
"""Each client has one transfer open at a time, always to the other cluster.

A transfer that loses a lock conflict is always retried (``insists``), and keeps the age of its first attempt.
"""


def test_hot_accounts_commit_and_nobody_starves() -> None:
    topology = topology_of(3, accounts=2, balance=1_000_000, clusters=2)
    world = World(Config(seed=1, topology=topology, habits=HABITS, clients=50, hash_every=1_000))
    world.run_for(10_000_000)
    clients = list(world.clients.values())
    assert len(clients) == 100
    commit_count = sum(client.committed for client in clients)
    attempt_count = commit_count + sum(client.aborted for client in clients)
    assert commit_count >= 0.3 * attempt_count, f"{commit_count} of {attempt_count} attempts"
    assert min(client.cross_cluster_commits for client in clients) >= 10, "a client starved"
    unfinished_waits_us = [
        world.now_us - item.began_us for client in clients for item in client.unfinished_items
    ]
    slowest_us = max([*unfinished_waits_us, *(client.slowest_us for client in clients)])
    assert slowest_us <= HABITS.deadline_us, "a transfer took too long, counting all of its retries"
    settle(world)
