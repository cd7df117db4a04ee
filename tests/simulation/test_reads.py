"""Reads at each level while links are cut and leaders change: what each promises, and the rules for it."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from consensus.core.paxos.acceptor import Acceptor
from consensus.protocol.messages.client import Level, Read, ReadItem, ReadRefused, ReadReplies, Refusal
from consensus.protocol.messages.paxos import IndexReply
from consensus.simulation.client_requests import Habits
from consensus.simulation.config import Config, draw_config, topology_of
from consensus.simulation.manual_cluster import ManualCluster
from consensus.simulation.run import play
from tests.mutations import cluster as mutations
from tests.simulation.bank import ManualClient

READER = 9
"""The connection that reads."""


class Reader:
    def __init__(self, cluster: ManualCluster) -> None:
        self.cluster = cluster
        self.requests = 0

    def ask(self, node: int, level: Level, bound: int = 0, versions: tuple[int, ...] = ()) -> int:
        """Ask ``node`` for account 2; returns the number of the question."""
        self.requests += 1
        item = ReadItem(self.requests, (2,), level, bound, versions)
        self.cluster.request(node, Read([item]), connection=READER)
        return self.requests

    def read(self, node: int, level: Level, bound: int = 0, versions: tuple[int, ...] = ()) -> int | None:
        """The balance, None if there is no answer at this moment."""
        request = self.ask(node, level, bound, versions)
        self.cluster.run_due_events()
        return self.balance(request)

    def balance(self, request: int) -> int | None:
        replies = self.cluster.replies(READER, ReadReplies)
        return {r.request: r.values[1] for reply in replies for r in reply.results}.get(request)

    def refusal(self, request: int) -> int | None:
        replies = self.cluster.replies(READER, ReadRefused)
        return {number: reply.reason for reply in replies for number in reply.requests}.get(request)


def started(nodes: int = 3, lease: bool = False) -> tuple[ManualCluster, ManualClient, Reader]:
    """A bank with one transfer to account 2, known everywhere, and heartbeats for a while."""
    cluster = ManualCluster(topology=topology_of(nodes, accounts=10, balance=100, lease=lease))
    cluster.run_due_events()
    client = ManualClient(cluster).open(1)
    client.transfers(1, 1)
    cluster.run(200)
    return cluster, client, Reader(cluster)


def apart(cluster: ManualCluster, left: tuple[int, ...]) -> None:
    for node in left:
        for other in cluster.nodes:
            if other not in left:
                cluster.cut(node, other)


def other_side_moves_on(cluster: ManualCluster, leader: int) -> None:
    """The nodes that ``leader`` reaches elect it and run a transfer; nobody else hears of it."""
    cluster.campaign(leader)
    cluster.run_due_events()
    assert leader in cluster.leaders
    client = ManualClient(cluster, b"another session2", connection=2).open(leader)
    client.transfers(leader, 1)


def test_every_level_is_answered_by_a_follower() -> None:
    _, _, reader = started()
    assert [reader.read(2, level, 1_000, (1,)) for level in Level] == [101] * 5


# --- linearizable ------------------------------------------------------------------------


def test_a_follower_beside_a_leader_of_the_past_answers_no_linearizable_read() -> None:
    cluster, _, reader = started(nodes=5)
    apart(cluster, (1, 2))
    other_side_moves_on(cluster, 3)
    assert reader.read(3, Level.LINEARIZABLE) == 102
    asked = reader.ask(2, Level.LINEARIZABLE)
    cluster.run_due_events()
    assert 1 in cluster.leaders, "n1 does not know yet"
    assert reader.balance(asked) is None
    cluster.heal()
    cluster.run(300)
    assert reader.balance(asked) == 102


def test_a_follower_that_was_told_the_index_waits_until_it_has_applied_it() -> None:
    cluster, client, reader = started()
    cluster.hold(1, 2)
    client.send(1)
    cluster.run_due_events()
    asked = reader.ask(2, Level.LINEARIZABLE)
    cluster.run_due_events()
    for flight in [f for f in cluster.in_flight if isinstance(f.message, IndexReply)]:
        cluster.in_flight.remove(flight)
        cluster.arrive(flight)
    assert reader.balance(asked) is None
    cluster.heal()
    cluster.run(100)
    assert reader.balance(asked) == 102


def test_a_question_is_asked_again_and_given_up_in_the_end() -> None:
    cluster, _, reader = started()
    cluster.cut(2, 1)
    lost = reader.ask(2, Level.LINEARIZABLE)
    cluster.run_due_events()
    cluster.heal()
    cluster.run(60)
    assert reader.balance(lost) == 101
    cluster.cut(2, 1)
    request = reader.ask(2, Level.LINEARIZABLE)
    cluster.run(499)
    assert reader.refusal(request) is None
    cluster.run(1)
    assert reader.refusal(request) == Refusal.UNAVAILABLE
    assert not cluster.replica(2).reads.pending


# --- bounded -----------------------------------------------------------------------------


def test_a_follower_cut_off_answers_bounded_reads_until_it_may_be_too_old() -> None:
    cluster, _, reader = started(nodes=5)
    apart(cluster, (2,))
    other_side_moves_on(cluster, 3)
    assert reader.read(2, Level.BOUNDED, 300) == 101, "heard less than 300 ms ago"
    cluster.run(301)
    request = reader.ask(2, Level.BOUNDED, 300)
    assert reader.balance(request) is None and reader.refusal(request) == Refusal.NOT_LEADER


def test_heartbeats_that_were_under_way_for_long_do_not_make_a_state_new() -> None:
    cluster, _, reader = started(nodes=5)
    for source in (1, 3, 4, 5):
        cluster.hold(source, 2)
    cluster.run(100)
    cluster.cut(2, 1)
    apart(cluster, (1,))
    other_side_moves_on(cluster, 3)
    cluster.pass_time(400)
    cluster.deliver(1, 2)  # all that n1 sent while it led, now
    assert reader.read(2, Level.BOUNDED, 200) is None


def test_a_leader_cut_off_answers_no_bounded_read_that_may_be_too_old() -> None:
    cluster, _, reader = started()
    apart(cluster, (1,))
    other_side_moves_on(cluster, 2)
    cluster.pass_time(110)
    assert 1 in cluster.leaders
    assert reader.read(1, Level.BOUNDED, 100) is None


# --- ryw ---------------------------------------------------------------------------------


def test_a_follower_that_lacks_the_version_waits_a_moment_for_it() -> None:
    cluster, client, reader = started()
    cluster.hold(1, 2)
    client.send(1)
    cluster.run_due_events()
    request = reader.ask(2, Level.RYW, versions=(2,))
    assert (reader.balance(request), reader.refusal(request)) == (None, None)
    cluster.deliver(1, 2)
    cluster.heal()
    cluster.run(10)
    assert reader.balance(request) == 102
    late = reader.ask(2, Level.RYW, versions=(9,))
    cluster.run(25)
    assert reader.refusal(late) == Refusal.NOT_LEADER


# --- lease -------------------------------------------------------------------------------


def test_a_lease_needs_no_round_and_ends_before_another_can_lead() -> None:
    cluster, _, reader = started(lease=True)
    apart(cluster, (1,))
    assert reader.read(1, Level.LEASE) == 101
    cluster.campaign(2)
    cluster.run(40)
    assert 2 not in cluster.leaders, "n3 has acknowledged n1's round less than 100 ms ago"
    cluster.stopped.add(1)
    cluster.run(400)
    (leader,) = [node for node in cluster.leaders if node != 1]
    ManualClient(cluster, b"another session2", connection=2).open(leader).transfers(leader, 1)
    assert 1 in cluster.leaders, "its process stood still"
    assert reader.balance(reader.ask(1, Level.LEASE)) is None, "its clock says that the lease is over"


@pytest.mark.parametrize("restarted", [False, True])
def test_nobody_promises_while_a_lease_may_hold(restarted: bool) -> None:
    cluster, _, reader = started(lease=True)
    apart(cluster, (1,))
    if restarted:
        for node in (2, 3):
            cluster.crash(node)
            cluster.restart(node)
        cluster.run_due_events()
    cluster.campaign(2)
    cluster.run_due_events()
    if 2 in cluster.leaders:
        ManualClient(cluster, b"another session2", connection=2).open(2).transfers(2, 1)
    balance = reader.read(1, Level.LEASE)
    assert balance == (102 if 2 in cluster.leaders else 101)


def test_without_leases_a_lease_read_takes_a_round() -> None:
    cluster, _, reader = started()
    apart(cluster, (1,))
    other_side_moves_on(cluster, 2)
    assert reader.read(1, Level.LEASE) is None


# --- across clusters, under faults ---------------------------------------------------------


def many_reads(seed: int) -> Config:
    """Two clusters, most transfers between them, reads of every level anywhere, leases, clocks that drift."""
    drawn = draw_config(seed)
    of_three = len(drawn.topology.clusters[0].members) == 3
    return Config(
        seed=seed,
        topology=topology_of(3, accounts=6, balance=1_000, clusters=2, lease=True),
        profile=drawn.profile,
        habits=Habits(
            window=6, reads=0.8, cross=0.5, hot_accounts=4, stray_reads=0.5, retry_us=60_000, odd=0.0
        ),
        schedule=drawn.schedule if of_three else [],
        drift_ppm=5_000,
        sync_us=drawn.sync_us,
    )


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 2, 3, *(pytest.param(n, marks=pytest.mark.deep) for n in (4, 5, 6))])
def test_every_level_keeps_its_promise_across_clusters(seed: int) -> None:
    _, violation = play(many_reads(seed), 4_000)
    assert violation is None


def test_reads_that_do_not_wait_for_decisions_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    mutations.decisions_are_not_waited_for(monkeypatch)
    assert any(play(many_reads(seed), 4_000)[1] is not None for seed in range(1, 13))


# --- the tests can fail --------------------------------------------------------------------


def no_binding(patch: pytest.MonkeyPatch) -> None:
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
def test_without_its_rule_the_scenario_fails(
    mutation: Callable[[pytest.MonkeyPatch], None],
    scenario: Callable[[], None],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    mutation(monkeypatch)
    with pytest.raises(AssertionError):
        scenario()
