"""When a node that lost its disk may vote again (defect 37 in tests/defects.md).

A ``Flight`` is a message in transit. ``cluster.intercept`` sees each one, and drops it by returning False.
Node 1 is the first leader.
"""

import pytest

from consensus.protocol.messages.paxos import (
    Accept,
    Heartbeat,
    LearnerQuery,
    LearnerReply,
    Nack,
    Prepare,
    Promise,
)
from consensus.protocol.types import Ballot
from consensus.simulation.manual_cluster import Flight
from tests.simulation.bank import ManualClient
from tests.simulation.scripted_cluster import ScriptedCluster


def messages_in_flight(cluster: ScriptedCluster, kind: type) -> list[Flight]:
    return [flight for flight in cluster.in_flight if type(flight.message) is kind]


def test_learner_takes_part_in_nothing_until_it_is_rebuilt() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.lose_disk(3)
    cluster.isolate(3)
    cluster.restart(3)
    cluster.cut(1, 2)
    tx_number = client.send(1)
    cluster.run(50)
    assert cluster.replica(3).acceptor.learner
    assert tx_number not in client.status_by_number
    cluster.heal()
    cluster.run_until(lambda: not cluster.replica(3).acceptor.learner)
    cluster.run(50)
    assert cluster.replica(3).machine.state.slot == cluster.checker.chosen_to


def test_learner_adopts_the_highest_promise_of_the_others() -> None:
    cluster = ScriptedCluster()
    cluster.crash(1)
    cluster.run_until(lambda: bool(cluster.leaders))
    ballot = cluster.replica(2).acceptor.promised
    assert ballot > Ballot(1, 1)
    cluster.lose_disk(1)
    cluster.restart(1)
    cluster.run_until(lambda: not cluster.replica(1).acceptor.learner)
    assert cluster.replica(1).acceptor.promised >= ballot


def test_heartbeats_from_before_the_disk_loss_do_not_set_the_catch_up_goal() -> None:
    """Otherwise the node would vote again while it lacks a value that it had helped to choose."""
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    old_heartbeats: list[Flight] = []

    def record_heartbeat(flight: Flight) -> bool:
        if type(flight.message) is Heartbeat and flight.target == 3:
            old_heartbeats.append(flight)
        return True

    cluster.intercept = record_heartbeat
    cluster.run(400)
    cluster.intercept = lambda flight: True
    assert old_heartbeats[-1].message.confirmed >= old_heartbeats[0].message.round
    cluster.cut(1, 2)
    tx_number = client.send(1)
    cluster.run_due_events()
    assert client.status_by_number[tx_number] == 0, "status 0: committed, with the votes of nodes 1 and 3"
    cluster.lose_disk(3)
    cluster.heal()
    cluster.intercept = lambda flight: type(flight.message) in (LearnerQuery, LearnerReply)
    cluster.restart(3)
    cluster.run_due_events()
    cluster.intercept = lambda flight: 1 not in (flight.source, flight.target)
    for flight in (old_heartbeats[0], old_heartbeats[-1]):
        cluster.arrive(flight)
        cluster.run_due_events()
    cluster.crash(1)
    cluster.run(2_000)
    assert cluster.replica(3).acceptor.learner
    assert not cluster.leaders, "only nodes 1 and 3 had the value: 1 is down, and 3 lost its disk"
    cluster.intercept = lambda flight: True
    cluster.restart(1)
    cluster.run_until(lambda: bool(cluster.leaders) and not cluster.replica(3).acceptor.learner)
    assert cluster.replica(cluster.leaders[0]).machine.state.accounts[2].balance == 101


def test_learner_waits_for_a_candidate_that_holds_its_forgotten_promise() -> None:
    """Node 3 of five promises the ballot of candidate 2, and then loses its disk.

    No other node has promised that ballot. If node 3 queried only nodes 1, 4 and 5, it could vote in the old
    ballot again, while node 2 could still win with the forgotten promise.
    """
    cluster = ScriptedCluster(nodes=5)
    ManualClient(cluster).open(1)
    cluster.run(100)
    cluster.isolate(1)
    # Delay the elections of the other followers, so that node 2 becomes the candidate.
    for node in (4, 5):
        cluster.nodes[node].replica.paxos.timer.deadline_us += 10_000_000  # type: ignore[union-attr]
    cluster.nodes[3].replica.paxos.timer.deadline_us += 10_000_000  # type: ignore[union-attr]
    prepares: list[Flight] = []

    def deliver_prepares_only_to_node_3(flight: Flight) -> bool:
        if type(flight.message) is Prepare:
            prepares.append(flight)
            return flight.target == 3
        return True

    cluster.intercept = deliver_prepares_only_to_node_3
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
    cluster.arrive(next(flight for flight in prepares if flight.target == 4))
    cluster.heal()
    cluster.intercept = lambda flight: True
    cluster.run_until(lambda: not cluster.replica(3).acceptor.learner)
    assert cluster.replica(3).acceptor.promised >= Ballot(2, 2)


def test_learner_needs_an_answer_from_every_other_member_even_another_learner() -> None:
    cluster = ScriptedCluster(nodes=5)
    cluster.crash(5)
    cluster.lose_disk(4)
    cluster.restart(4)
    cluster.run(1_000)
    assert cluster.replica(4).acceptor.learner
    assert "5" in cluster.replica(4).learner.reason
    cluster.lose_disk(5)
    cluster.restart(5)
    cluster.run_until(lambda: not any(cluster.replica(node).acceptor.learner for node in (4, 5)))


def test_losing_a_majority_of_the_disks_stops_the_cluster_and_is_reported() -> None:
    cluster = ScriptedCluster()
    ManualClient(cluster).open(1)
    cluster.lose_disk(2)
    cluster.lose_disk(3)
    cluster.restart(2)
    cluster.restart(3)
    cluster.run(2_000)
    assert not cluster.leaders
    assert all(cluster.replica(node).acceptor.learner for node in (2, 3))
    assert "too many" in cluster.replica(2).learner.reason


def test_replies_to_a_query_from_before_a_restart_are_ignored() -> None:
    cluster = ScriptedCluster()
    replies: list[Flight] = []

    def hold_back_replies(flight: Flight) -> bool:
        if type(flight.message) is LearnerReply:
            replies.append(flight)
            return False
        return True

    cluster.intercept = hold_back_replies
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


def test_single_member_that_loses_its_disk_stays_a_learner_and_reports_why() -> None:
    cluster = ScriptedCluster(nodes=1)
    cluster.lose_disk(1)
    cluster.restart(1)
    cluster.run(1_000)
    assert cluster.replica(1).acceptor.learner and "only member" in cluster.replica(1).learner.reason


@pytest.mark.parametrize("node", [1, 2, 3])
def test_rebuilt_node_that_crashes_before_syncing_is_a_learner_again(node: int) -> None:
    cluster = ScriptedCluster()
    ManualClient(cluster).open(1)
    cluster.lose_disk(node)
    cluster.restart(node)
    cluster.run_until(lambda: bool(cluster.leaders), within_ms=5_000)
    cluster.stuck.add(node)  # its disk stops syncing
    cluster.run_until(lambda: not cluster.replica(node).acceptor.learner)
    cluster.crash(node)
    cluster.restart(node)
    assert cluster.replica(node).acceptor.learner
    cluster.heal()
    cluster.run_until(lambda: not cluster.replica(node).acceptor.learner)


def test_learner_does_not_answer_a_prepare_with_a_promise() -> None:
    cluster = ScriptedCluster()
    cluster.lose_disk(3)
    cluster.isolate(3)
    cluster.restart(3)
    cluster.heal()
    promise_count = len(messages_in_flight(cluster, Promise))
    cluster.arrive(Flight(2, 3, Prepare(Ballot(9, 2), 0)))
    assert len(messages_in_flight(cluster, Promise)) == promise_count


def test_learner_does_not_wait_for_slots_that_died_with_their_leader() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.lose_disk(3)
    cluster.restart(3)
    cluster.run(1)
    cluster.stuck.add(1)
    cluster.intercept = lambda flight: type(flight.message) is not Accept
    for _ in range(4):
        client.send(1)
        cluster.run(6)
    cluster.run_until(lambda: "catching up to slot 5" in cluster.replica(3).learner.reason)
    cluster.crash(1)
    cluster.heal()
    cluster.intercept = lambda flight: True
    cluster.restart(1)
    cluster.run_until(lambda: not cluster.replica(3).acceptor.learner, within_ms=2_000)
    assert cluster.checker.chosen_to < 5


def test_former_learner_refuses_a_late_accept_for_a_slot_that_a_later_leader_has_filled() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.intercept = lambda flight: flight.target != 3 or type(flight.message) is not Heartbeat
    cluster.lose_disk(3)
    cluster.restart(3)
    cluster.run(10)
    cluster.stuck.add(1)
    cluster.isolate(1)
    client.send(1)
    cluster.run_due_events()
    late = next(each for each in cluster.dropped if each.target == 3 and type(each.message) is Accept)
    cluster.crash(1)
    cluster.heal()
    cluster.restart(1)
    cluster.run_until(lambda: bool(cluster.leaders))
    cluster.intercept = lambda flight: True
    while cluster.replica(3).acceptor.learner:
        cluster.run(1)
    assert cluster.replica(3).acceptor.promised == late.message.ballot
    cluster.arrive(late)
    assert [flight.target for flight in messages_in_flight(cluster, Nack)] == [1]


def test_promise_does_not_count_for_a_ballot_that_is_used_again_after_a_disk_loss() -> None:
    """Node 4 promises a ballot of node 5, and both forget it."""
    cluster = ScriptedCluster(nodes=5)
    cluster.run(100)
    promises: list[Flight] = []

    def campaign_before(listener: int) -> Flight:
        def intercept(flight: Flight) -> bool:
            if isinstance(flight.message, Promise):
                promises.append(flight)
                return False
            return not isinstance(flight.message, Prepare) or flight.target == listener

        cluster.intercept = intercept
        cluster.campaign(5)
        cluster.run_due_events()
        cluster.intercept = lambda flight: True
        return promises.pop()

    forgotten = campaign_before(4)
    for step in (cluster.lose_disk, cluster.restart):
        step(4), step(5)
    cluster.run_until(lambda: not any(cluster.replica(node).acceptor.learner for node in (4, 5)))
    fresh = campaign_before(3)
    assert fresh.message.ballot == forgotten.message.ballot
    cluster.arrive(fresh)
    cluster.arrive(forgotten)
    assert set(cluster.replica(5).election.promises) == {3, 5} and cluster.replica(5).leader is None, (
        "a forgotten promise counts"
    )
