"""A node that lost its disk: when it may vote again (PROTOCOL, Disk; defect 37)."""

from __future__ import annotations

import pytest

from consensus.protocol.messages.paxos import Heartbeat, LearnerQuery, LearnerReply, Prepare, Promise
from consensus.protocol.types import Ballot
from consensus.simulation.manual_cluster import Flight, ManualCluster
from tests.simulation.bank import ManualClient


def names(cluster: ManualCluster, kind: type) -> list[Flight]:
    return [f for f in cluster.in_flight if type(f.message) is kind]


def test_learner_takes_part_in_nothing_until_it_is_rebuilt() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.lose_disk(3)
    cluster.isolate(3)
    cluster.restart(3)
    cluster.cut(1, 2)
    number = client.send(1)
    cluster.run(50)
    assert cluster.replica(3).acceptor.learner
    assert number not in client.done
    cluster.heal()
    cluster.run_until(lambda: not cluster.replica(3).acceptor.learner)
    cluster.run(50)
    assert cluster.replica(3).machine.state.slot == cluster.checker.chosen_to


def test_learner_adopts_the_highest_promise_of_the_others() -> None:
    cluster = ManualCluster()
    cluster.crash(1)
    cluster.run_until(lambda: bool(cluster.leaders))
    ballot = cluster.replica(2).acceptor.promised
    assert ballot > Ballot(1, 1)
    cluster.lose_disk(1)
    cluster.restart(1)
    cluster.run_until(lambda: not cluster.replica(1).acceptor.learner)
    assert cluster.replica(1).acceptor.promised >= ballot


def test_heartbeats_from_before_the_loss_do_not_say_how_far_to_catch_up() -> None:
    """Else the node votes again without a slot that it had helped to choose."""
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    old: list[Flight] = []

    def note(flight: Flight) -> bool:
        if type(flight.message) is Heartbeat and flight.target == 3:
            old.append(flight)
        return True

    cluster.intercept = note
    cluster.run(400)
    cluster.intercept = lambda flight: True
    assert old[-1].message.confirmed >= old[0].message.round
    cluster.cut(1, 2)
    number = client.send(1)
    cluster.run_due_events()
    assert client.done[number] == 0, "chosen by nodes 1 and 3"
    cluster.lose_disk(3)
    cluster.heal()
    cluster.intercept = lambda flight: type(flight.message) in (LearnerQuery, LearnerReply)
    cluster.restart(3)
    cluster.run_due_events()
    cluster.intercept = lambda flight: 1 not in (flight.source, flight.target)
    for flight in (old[0], old[-1]):
        cluster.arrive(flight)
        cluster.run_due_events()
    cluster.crash(1)
    cluster.run(2_000)
    assert cluster.replica(3).acceptor.learner
    assert not cluster.leaders, "nobody who knows the slot is up besides the learner's lost memory"
    cluster.intercept = lambda flight: True
    cluster.restart(1)
    cluster.run_until(lambda: bool(cluster.leaders) and not cluster.replica(3).acceptor.learner)
    assert cluster.replica(cluster.leaders[0]).machine.state.accounts[2].balance == 101


def test_candidate_that_still_counts_a_lost_promise_cannot_be_overlooked() -> None:
    """Node 2 of five has the promise of 3 for a ballot that nobody else has heard of when 3 loses its disk.

    Were 3 to ask the other three only, it could vote in the old ballot, and 2 still win with that promise.
    """
    cluster = ManualCluster(nodes=5)
    ManualClient(cluster).open(1)
    cluster.run(100)
    cluster.isolate(1)
    for node in (4, 5):
        cluster.nodes[node].replica.election.deadline_us += 10_000_000  # type: ignore[union-attr]
    cluster.nodes[3].replica.election.deadline_us += 10_000_000  # type: ignore[union-attr]
    prepares: list[Flight] = []

    def only_three(flight: Flight) -> bool:
        if type(flight.message) is Prepare:
            prepares.append(flight)
            return flight.target == 3
        return True

    cluster.intercept = only_three
    cluster.run_until(lambda: bool(prepares), within_ms=390)
    cluster.run_due_events()
    assert cluster.replica(3).acceptor.promised == Ballot(2, 2)
    cluster.heal()
    for node in (1, 3, 4, 5):
        cluster.cut(2, node)
    cluster.lose_disk(3)
    cluster.restart(3)
    cluster.run(1_000)
    assert cluster.leaders == [1]
    assert cluster.replica(3).acceptor.learner
    cluster.arrive(next(f for f in prepares if f.target == 4))
    cluster.heal()
    cluster.intercept = lambda flight: True
    cluster.run_until(lambda: not cluster.replica(3).acceptor.learner)
    assert cluster.replica(3).acceptor.promised >= Ballot(2, 2)


def test_every_other_member_is_asked_however_damaged() -> None:
    cluster = ManualCluster(nodes=5)
    cluster.crash(5)
    cluster.lose_disk(4)
    cluster.restart(4)
    cluster.run(1_000)
    assert cluster.replica(4).acceptor.learner
    assert "5" in cluster.replica(4).learner.reason
    cluster.lose_disk(5)
    cluster.restart(5)
    cluster.run_until(lambda: not any(cluster.replica(n).acceptor.learner for n in (4, 5)))


def test_too_many_losses_are_said_and_stop_the_cluster() -> None:
    cluster = ManualCluster()
    ManualClient(cluster).open(1)
    cluster.lose_disk(2)
    cluster.lose_disk(3)
    cluster.restart(2)
    cluster.restart(3)
    cluster.run(2_000)
    assert not cluster.leaders
    assert all(cluster.replica(n).acceptor.learner for n in (2, 3))
    assert "too many" in cluster.replica(2).learner.reason


def test_answers_to_an_earlier_process_are_not_counted() -> None:
    cluster = ManualCluster()
    replies: list[Flight] = []

    def keep(flight: Flight) -> bool:
        if type(flight.message) is LearnerReply:
            replies.append(flight)
            return False
        return True

    cluster.intercept = keep
    cluster.lose_disk(3)
    cluster.restart(3)
    cluster.run_due_events()
    assert len(replies) == 2
    cluster.crash(3)
    cluster.isolate(3)
    cluster.restart(3)
    for flight in replies:
        cluster.arrive(flight)
    assert cluster.replica(3).acceptor.promised == Ballot(0, 0)


def test_only_member_that_loses_its_disk_says_so() -> None:
    cluster = ManualCluster(nodes=1)
    cluster.lose_disk(1)
    cluster.restart(1)
    cluster.run(1_000)
    assert cluster.replica(1).acceptor.learner and "only member" in cluster.replica(1).learner.reason


@pytest.mark.parametrize("node", [1, 2, 3])
def test_rebuilt_node_that_crashes_before_the_mark_is_synced_is_a_learner_again(node: int) -> None:
    cluster = ManualCluster()
    ManualClient(cluster).open(1)
    cluster.lose_disk(node)
    cluster.restart(node)
    cluster.run_until(lambda: bool(cluster.leaders), within_ms=5_000)
    cluster.stuck.add(node)
    cluster.run_until(lambda: not cluster.replica(node).acceptor.learner)
    cluster.crash(node)
    cluster.restart(node)
    assert cluster.replica(node).acceptor.learner
    cluster.heal()
    cluster.run_until(lambda: not cluster.replica(node).acceptor.learner)


def test_promise_waits_for_the_learner() -> None:
    """A candidate gets nothing from a learner, whatever it asks."""
    cluster = ManualCluster()
    cluster.lose_disk(3)
    cluster.isolate(3)
    cluster.restart(3)
    cluster.heal()
    before = len(names(cluster, Promise))
    cluster.arrive(Flight(2, 3, Prepare(Ballot(9, 2), 0)))
    assert len(names(cluster, Promise)) == before
