"""Checks what each read consistency level guarantees while links are cut and leaders change.

All scenarios read account 2. Its balance is 101 after the setup, and 102 after one more transfer.
"""

from collections.abc import Callable

import pytest

from consensus.core.paxos.acceptor import Acceptor
from consensus.protocol.messages.client import Level, Read, ReadItem, ReadRefused, ReadReplies, Refusal
from consensus.protocol.messages.paxos import IndexReply
from consensus.simulation.client_requests import Habits
from consensus.simulation.config import Config, draw_config, topology_of
from consensus.simulation.run import play
from tests.mutations import cluster as mutations
from tests.simulation.bank import ManualClient
from tests.simulation.scripted_cluster import ScriptedCluster

READ_CONNECTION = 9


class Reader:
    """Reads account 2. ``bound_ms`` is the maximum age for BOUNDED, ``versions`` the minimum for RYW."""

    def __init__(self, cluster: ScriptedCluster) -> None:
        self.cluster = cluster
        self.last_request = 0

    def send_read(self, node: int, level: Level, bound_ms: int = 0, versions: tuple[int, ...] = ()) -> int:
        """Send a read to ``node``, and return its request id."""
        self.last_request += 1
        item = ReadItem(self.last_request, (2,), level, bound_ms, versions)
        self.cluster.request(node, Read([item]), connection=READ_CONNECTION)
        return self.last_request

    def read(self, node: int, level: Level, bound_ms: int = 0, versions: tuple[int, ...] = ()) -> int | None:
        """Send a read and return the balance, or None if no answer comes without time passing."""
        request = self.send_read(node, level, bound_ms, versions)
        self.cluster.run_due_events()
        return self.balance(request)

    def balance(self, request: int) -> int | None:
        replies = self.cluster.replies(READ_CONNECTION, ReadReplies)
        # ``values`` is (version, balance).
        balances = {result.request: result.values[1] for reply in replies for result in reply.results}
        return balances.get(request)

    def refusal(self, request: int) -> int | None:
        replies = self.cluster.replies(READ_CONNECTION, ReadRefused)
        return {number: reply.reason for reply in replies for number in reply.requests}.get(request)


def start_cluster(nodes: int = 3, lease: bool = False) -> tuple[ScriptedCluster, ManualClient, Reader]:
    """Start a cluster, replicate one transfer to account 2, and let heartbeats run for 200 ms."""
    cluster = ScriptedCluster(topology=topology_of(nodes, accounts=10, balance=100, lease=lease))
    cluster.run_due_events()
    client = ManualClient(cluster).open(1)
    client.commit_transfers(1, 1)
    cluster.run(200)
    return cluster, client, Reader(cluster)


def partition(cluster: ScriptedCluster, side: tuple[int, ...]) -> None:
    """Cut all links between the nodes in ``side`` and the other nodes."""
    for node in side:
        for other in cluster.nodes:
            if other not in side:
                cluster.cut(node, other)


def elect_and_transfer(cluster: ScriptedCluster, leader: int) -> None:
    """Elect ``leader`` on its side of the partition, and commit one transfer there."""
    cluster.campaign(leader)
    cluster.run_due_events()
    assert leader in cluster.leaders
    client = ManualClient(cluster, b"another session2", connection=2).open(leader)
    client.commit_transfers(leader, 1)


def test_every_level_is_answered_by_a_follower() -> None:
    _, _, reader = start_cluster()
    assert [reader.read(2, level, 1_000, (1,)) for level in Level] == [101] * 5


# --- linearizable ------------------------------------------------------------------------


def test_a_follower_beside_a_leader_of_the_past_answers_no_linearizable_read() -> None:
    """Node 2 is partitioned off together with node 1, a deposed leader."""
    cluster, _, reader = start_cluster(nodes=5)
    partition(cluster, (1, 2))
    elect_and_transfer(cluster, 3)
    assert reader.read(3, Level.LINEARIZABLE) == 102
    request = reader.send_read(2, Level.LINEARIZABLE)
    cluster.run_due_events()
    assert 1 in cluster.leaders, "node 1 does not know yet that it is deposed"
    assert reader.balance(request) is None
    cluster.heal()
    cluster.run(300)
    assert reader.balance(request) == 102


def test_a_follower_that_was_told_the_index_waits_until_it_has_applied_it() -> None:
    """The follower receives the read index, but not yet the log entries up to that index."""
    cluster, client, reader = start_cluster()
    cluster.hold(1, 2)
    client.send(1)
    cluster.run_due_events()
    request = reader.send_read(2, Level.LINEARIZABLE)
    cluster.run_due_events()
    for flight in [f for f in cluster.in_flight if isinstance(f.message, IndexReply)]:
        cluster.in_flight.remove(flight)
        cluster.arrive(flight)
    assert reader.balance(request) is None
    cluster.heal()
    cluster.run(100)
    assert reader.balance(request) == 102


def test_follower_retries_its_read_index_request_and_finally_refuses_the_read() -> None:
    cluster, _, reader = start_cluster()
    cluster.cut(2, 1)
    dropped_request = reader.send_read(2, Level.LINEARIZABLE)
    cluster.run_due_events()
    cluster.heal()
    cluster.run(60)
    assert reader.balance(dropped_request) == 101
    cluster.cut(2, 1)
    request = reader.send_read(2, Level.LINEARIZABLE)
    cluster.run(499)
    assert reader.refusal(request) is None
    cluster.run(1)
    assert reader.refusal(request) == Refusal.UNAVAILABLE
    assert not cluster.replica(2).reads.pending


# --- bounded -----------------------------------------------------------------------------


def test_a_follower_cut_off_answers_bounded_reads_until_it_may_be_too_old() -> None:
    cluster, _, reader = start_cluster(nodes=5)
    partition(cluster, (2,))
    elect_and_transfer(cluster, 3)
    assert reader.read(2, Level.BOUNDED, 300) == 101, "it heard from the leader less than 300 ms ago"
    cluster.run(301)
    request = reader.send_read(2, Level.BOUNDED, 300)
    assert reader.balance(request) is None and reader.refusal(request) == Refusal.NOT_LEADER


def test_heartbeats_that_were_under_way_for_long_do_not_make_a_state_new() -> None:
    """The age of a follower's state counts from when a heartbeat was sent, not from when it arrived."""
    cluster, _, reader = start_cluster(nodes=5)
    for source in (1, 3, 4, 5):
        cluster.hold(source, 2)
    cluster.run(100)
    cluster.cut(2, 1)
    partition(cluster, (1,))
    elect_and_transfer(cluster, 3)
    cluster.pass_time(400)
    cluster.deliver(1, 2)  # everything that node 1 sent as leader arrives only now
    assert reader.read(2, Level.BOUNDED, 200) is None


def test_a_leader_cut_off_answers_no_bounded_read_that_may_be_too_old() -> None:
    cluster, _, reader = start_cluster()
    partition(cluster, (1,))
    elect_and_transfer(cluster, 2)
    cluster.pass_time(110)
    assert 1 in cluster.leaders
    assert reader.read(1, Level.BOUNDED, 100) is None


# --- read your writes (RYW) --------------------------------------------------------------


def test_a_follower_that_lacks_the_version_waits_a_moment_for_it() -> None:
    cluster, client, reader = start_cluster()
    cluster.hold(1, 2)
    client.send(1)
    cluster.run_due_events()
    request = reader.send_read(2, Level.RYW, versions=(2,))
    assert (reader.balance(request), reader.refusal(request)) == (None, None)
    cluster.deliver(1, 2)
    cluster.heal()
    cluster.run(10)
    assert reader.balance(request) == 102
    future_version_request = reader.send_read(2, Level.RYW, versions=(9,))
    cluster.run(25)
    assert reader.refusal(future_version_request) == Refusal.NOT_LEADER


# --- lease -------------------------------------------------------------------------------


def test_a_lease_needs_no_round_and_ends_before_another_can_lead() -> None:
    """A lease read needs no heartbeat round, and the lease expires before another node can lead."""
    cluster, _, reader = start_cluster(lease=True)
    partition(cluster, (1,))
    assert reader.read(1, Level.LEASE) == 101
    cluster.campaign(2)
    cluster.run(40)
    assert 2 not in cluster.leaders, "node 3 acknowledged a heartbeat of node 1 less than 100 ms ago"
    cluster.stopped.add(1)
    cluster.run(400)
    (leader,) = [node for node in cluster.leaders if node != 1]
    ManualClient(cluster, b"another session2", connection=2).open(leader).commit_transfers(leader, 1)
    assert 1 in cluster.leaders, "node 1 was paused, so it has not stepped down"
    assert reader.balance(reader.send_read(1, Level.LEASE)) is None, "its clock says that the lease is over"


@pytest.mark.parametrize("restarted", [False, True])
def test_nobody_promises_while_a_lease_may_hold(restarted: bool) -> None:
    cluster, _, reader = start_cluster(lease=True)
    partition(cluster, (1,))
    if restarted:
        for node in (2, 3):
            cluster.crash(node)
            cluster.restart(node)
        cluster.run_due_events()
    cluster.campaign(2)
    cluster.run_due_events()
    if 2 in cluster.leaders:
        ManualClient(cluster, b"another session2", connection=2).open(2).commit_transfers(2, 1)
    balance = reader.read(1, Level.LEASE)
    assert balance == (102 if 2 in cluster.leaders else 101)


def test_lease_read_needs_a_heartbeat_round_when_leases_are_disabled() -> None:
    cluster, _, reader = start_cluster()
    partition(cluster, (1,))
    elect_and_transfer(cluster, 2)
    assert reader.read(1, Level.LEASE) is None


# --- across clusters, under faults ---------------------------------------------------------


def read_heavy_config(seed: int) -> Config:
    """Two clusters with cross-cluster transfers, leases, clock drift, and many reads at all levels."""
    random_config = draw_config(seed)
    has_three_nodes = len(random_config.topology.clusters[0].members) == 3
    return Config(
        seed=seed,
        topology=topology_of(3, accounts=6, balance=1_000, clusters=2, lease=True),
        profile=random_config.profile,
        habits=Habits(
            window=6, reads=0.8, cross=0.5, hot_accounts=4, stray_reads=0.5, retry_us=60_000, odd=0.0
        ),
        schedule=random_config.schedule if has_three_nodes else [],
        drift_ppm=5_000,
        sync_us=random_config.sync_us,
    )


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [1, 2, 3, *(pytest.param(seed, marks=pytest.mark.deep) for seed in (4, 5, 6))]
)
def test_every_level_keeps_its_guarantee_across_clusters(seed: int) -> None:
    _, violation = play(read_heavy_config(seed), 4_000)
    assert violation is None


def test_random_runs_detect_reads_that_ignore_pending_decisions(monkeypatch: pytest.MonkeyPatch) -> None:
    mutations.decisions_are_not_waited_for(monkeypatch)
    assert any(play(read_heavy_config(seed), 4_000)[1] is not None for seed in range(1, 13))


# --- mutations -----------------------------------------------------------------------------


def no_binding(patch: pytest.MonkeyPatch) -> None:
    """Mutation: an acceptor promises a new ballot although the old leader's lease may still hold."""
    patch.setattr(Acceptor, "defer_promises", lambda self: None)


@pytest.mark.parametrize(
    ("mutation", "scenario"),
    [
        (
            mutations.indexes_without_a_round,
            test_a_follower_beside_a_leader_of_the_past_answers_no_linearizable_read,
        ),
        (
            mutations.indexes_are_not_waited_for,
            test_a_follower_that_was_told_the_index_waits_until_it_has_applied_it,
        ),
        (
            mutations.ages_are_not_checked,
            test_a_follower_cut_off_answers_bounded_reads_until_it_may_be_too_old,
        ),
        (
            mutations.ages_count_from_arrival,
            test_heartbeats_that_were_under_way_for_long_do_not_make_a_state_new,
        ),
        (mutations.leases_do_not_end, test_a_lease_needs_no_round_and_ends_before_another_can_lead),
        (mutations.versions_are_not_waited_for, test_a_follower_that_lacks_the_version_waits_a_moment_for_it),
        (no_binding, lambda: test_nobody_promises_while_a_lease_may_hold(restarted=False)),
        (no_binding, lambda: test_nobody_promises_while_a_lease_may_hold(restarted=True)),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_scenario_detects_mutation(
    mutation: Callable[[pytest.MonkeyPatch], None],
    scenario: Callable[[], None],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    mutation(monkeypatch)
    with pytest.raises(AssertionError):
        scenario()
