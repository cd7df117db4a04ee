"""Defects seen in systems of this kind, by their number in docs/testing.md: one small scenario each.

Those of one cluster. 37 (a node that lost its disk) is in tests/core/paxos/test_learner.py. The checker of
the cluster looks at every step besides what is asserted here.
"""

from __future__ import annotations

import pytest

from consensus.protocol.messages.client import (
    Level,
    Read,
    ReadItem,
    ReadRefused,
    ReadReplies,
    Refusal,
    Refused,
    ResolveRequest,
    Status,
    Submit,
)
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.paxos import (
    Accept,
    Accepted,
    Chosen,
    Commit,
    Fetch,
    Heartbeat,
    HeartbeatAck,
    Nack,
    NewViewNotice,
    Prepare,
    Promise,
)
from consensus.protocol.topology import Limits
from consensus.protocol.types import Ballot
from consensus.simulation.manual_cluster import Flight, ManualCluster
from tests.simulation.bank import SESSION, ManualClient

FIRST = Ballot(1, 1)
SECOND = Ballot(2, 2)


def sent(cluster: ManualCluster, kind: type, source: int) -> list[Flight]:
    return [f for f in cluster.in_flight if type(f.message) is kind and f.source == source]


def read(cluster: ManualCluster, node: int, request: int, account: int = 2, connection: int = 9) -> None:
    item = ReadItem(request, (account,), Level.LINEARIZABLE)
    cluster.request(node, Read([item]), connection=connection)


def values(cluster: ManualCluster, connection: int = 9) -> dict[int, tuple[int, ...]]:
    """(version, balance) by request, of all reads answered on ``connection``."""
    return {r.request: r.values for m in cluster.replies(connection, ReadReplies) for r in m.results}


def elect(cluster: ManualCluster, node: int) -> None:
    """Have ``node`` campaign and win."""
    cluster.campaign(node)
    cluster.run_due_events()
    assert cluster.replica(node).leader is not None


# --- promises ----------------------------------------------------------------------------


@pytest.mark.parametrize("way", ["crash", "fail"])
def test_01_02_promise_survives(way: str) -> None:
    """A promised acceptor is killed, or failed and recovered; then the old leader proposes."""
    cluster = ManualCluster()
    ManualClient(cluster).open(1)
    cluster.hold(1, 3)
    ManualClient(cluster, session=b"s" * 16, connection=2).open(1)
    cluster.arrive(Flight(2, 3, Prepare(SECOND, 0)))
    cluster.sync(3)
    assert sent(cluster, Promise, 3)
    if way == "crash":
        cluster.crash(3)
        cluster.restart(3)
    else:
        cluster.fail(3)
        cluster.recover(3)
    assert cluster.replica(3).acceptor.promised == SECOND
    cluster.deliver(1, 3)
    cluster.sync(3)
    assert not sent(cluster, Accepted, 3)
    assert sent(cluster, Nack, 3)


def test_03_no_accept_slips_in_while_the_promise_is_being_stored() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.hold(1, 3)
    client.send(1)
    cluster.run_due_events()
    cluster.stuck.add(3)
    cluster.arrive(Flight(2, 3, Prepare(SECOND, 0)))
    assert not sent(cluster, Promise, 3), "not before it is on the disk"
    cluster.deliver(1, 3)
    cluster.stuck.clear()
    cluster.sync(3)
    assert not sent(cluster, Accepted, 3)
    promise = sent(cluster, Promise, 3)[0].message
    assert [value.slot for value in promise.entries] == [1], "slot 2 came after the promise"


# --- what is chosen ----------------------------------------------------------------------


def test_04_majority_is_of_the_configured_members() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.crash(2)
    cluster.crash(3)
    number = client.send(1)
    cluster.run(2_000)
    assert number not in client.done
    assert not cluster.leaders, "a leader without a majority steps down"


def test_05_values_of_a_new_view_are_not_chosen_before_a_majority_accepts_them() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.cut(1, 3)
    cluster.hold(2, 1)
    cluster.stuck.add(1)
    number = client.send(1)
    cluster.run_due_events()
    cluster.crash(1)
    assert cluster.replica(2).acceptor.log.last == 2
    cluster.intercept = lambda f: type(f.message) is not Accept
    elect(cluster, 2)
    cluster.run(40)
    assert cluster.replica(2).acceptor.log.watermark == 1
    assert not cluster.leaders
    cluster.request(2, Submit(SESSION, number, [client.items[number]]))
    cluster.run(20)
    assert number not in client.done
    cluster.intercept = lambda flight: True
    cluster.run(200)
    assert client.done[number] == Status.COMMITTED


def test_06_commit_does_not_make_a_value_of_another_ballot_chosen() -> None:
    """Node 3 accepted v1 for slot 2; the chosen value is v2; its Accept got lost; then comes the Commit."""
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.cut(1, 2)
    cluster.stuck.add(1)
    cluster.hold(3, 1)
    client.send(1, amount=5)
    cluster.run_due_events()
    cluster.crash(1)
    cluster.heal()
    cluster.restart(1)
    assert cluster.replica(3).acceptor.log.get(2).ballot == FIRST
    cluster.isolate(3)
    elect(cluster, 2)
    cluster.run(60)
    other = client.send(2, amount=7)
    cluster.run(30)
    assert client.done[other] == Status.COMMITTED
    cluster.heal()
    cluster.intercept = lambda f: f.target != 3 or type(f.message) in (Commit, Heartbeat)
    cluster.run(60)
    assert cluster.replica(3).acceptor.log.watermark == 1, "it has to ask for slot 2"
    cluster.intercept = lambda flight: True
    cluster.run(200)
    assert cluster.replica(3).machine.state.accounts[2].balance == 107


def test_07_gap_repair_tells_chosen_values_only() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.hold(2, 1)
    cluster.hold(3, 1)
    client.send(1)
    cluster.run_due_events()
    assert cluster.replica(2).acceptor.log.last == 2
    cluster.arrive(Flight(3, 2, Fetch(1, 2)))
    answer = sent(cluster, Chosen, 2)
    answer = [f for f in cluster.in_flight if type(f.message) is Chosen] or answer
    assert [value.slot for value in answer[-1].message.entries] == [1]


def test_08_gaps_of_followers_are_filled() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.cut(1, 2)
    cluster.cut(1, 3)
    number = client.send(1)
    cluster.run(300)
    cluster.heal()
    cluster.run_until(lambda: bool(cluster.leaders))
    leader = cluster.leaders[0]
    client.again(leader, number)
    cluster.run(300)
    assert client.done[number] == Status.COMMITTED
    assert {cluster.replica(n).machine.state.slot for n in cluster.nodes} == {cluster.checker.chosen_to}


def test_09_10_restart_of_all_after_a_checkpoint_loses_nothing() -> None:
    cluster = ManualCluster(limits=Limits(checkpoint_slots=4, retain_slots=0))
    client = ManualClient(cluster).open(1)
    client.transfers(1, 12)
    cluster.run(20)
    last = cluster.checker.chosen_to
    assert all(0 < cluster.replica(n).checkpoint < last for n in cluster.nodes)
    for node in cluster.nodes:
        cluster.crash(node)
    for node in cluster.nodes:
        cluster.restart(node)
    cluster.run_until(lambda: bool(cluster.leaders))
    client.transfers(cluster.leaders[0], 2)
    assert cluster.checker.chosen_to > last
    cluster.run(100)
    assert [cluster.replica(n).machine.state.accounts[1].balance for n in cluster.nodes] == [86] * 3


def test_11_no_slot_is_used_again_in_another_ballot() -> None:
    """The leader has a batch waiting for its slot when a higher ballot takes over."""
    cluster = ManualCluster(limits=Limits(window_slots=1))
    client = ManualClient(cluster).open(1)
    cluster.cut(1, 2)
    cluster.cut(1, 3)
    first = client.send(1, amount=5)
    cluster.run_due_events()
    waiting = client.send(1, amount=6)
    cluster.run_due_events()
    assert cluster.replica(1).queue.pending
    cluster.arrive(Flight(2, 1, Prepare(SECOND, 1)))
    cluster.run_due_events()
    cluster.run(30)
    proposed = [f.message for f in cluster.dropped if type(f.message) is Accept]
    assert {m.ballot for m in proposed} == {FIRST}
    assert [m.numbers for m in cluster.refusals(1)] == [[waiting]], (
        "the one in flight is left to the next leader"
    )
    assert first not in client.done


# --- reads ---------------------------------------------------------------------------------


def test_12_partitioned_leader_serves_no_stale_read() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.run(30)
    cluster.isolate(1)
    elect(cluster, 2)
    cluster.run(10)
    number = client.send(2, amount=9)
    cluster.run(10)
    assert client.done[number] == Status.COMMITTED
    assert cluster.leaders == [1, 2], "the old one does not know yet"
    read(cluster, 1, request=1)
    read(cluster, 2, request=2)
    cluster.run(20)
    assert values(cluster) == {2: (1, 109)}
    cluster.run(1_000)
    assert 1 not in values(cluster)
    assert [m.reason for m in cluster.replies(9, ReadRefused)] == [Refusal.NOT_LEADER]


def test_13_dead_leader_is_replaced_under_reads_alone() -> None:
    cluster = ManualCluster()
    ManualClient(cluster).open(1)
    read(cluster, 1, request=1)
    cluster.run_due_events()
    assert 1 in values(cluster)
    cluster.crash(1)
    for request in range(2, 60):
        for node in (2, 3):
            read(cluster, node, request)
        cluster.run(10)
    assert cluster.leaders in ([2], [3])
    assert 59 in values(cluster)


def test_33_acknowledgements_of_earlier_rounds_confirm_no_later_read() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    acks: list[Flight] = []
    cluster.intercept = lambda f: type(f.message) is not HeartbeatAck or acks.append(f) is None
    cluster.run(200)
    cluster.intercept = lambda flight: True
    cluster.isolate(1)
    elect(cluster, 3)
    cluster.run(5)
    client.send(3)
    cluster.run_due_events()
    read(cluster, 1, request=1)
    cluster.run_due_events()
    for flight in acks:
        cluster.arrive(flight)
    cluster.run_due_events()
    assert values(cluster) == {}


# --- sessions ------------------------------------------------------------------------------


def test_14_retry_after_failover_runs_once() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    number = client.send(1, amount=30)
    cluster.sync(1)
    cluster.deliver(1, 2)
    cluster.sync(2)
    cluster.run(4)
    cluster.crash(1)
    cluster.answers[1].clear()
    elect(cluster, 2)
    cluster.run(50)
    for _ in range(3):
        client.again(2, number)
        cluster.run(5)
    assert client.done == {number: Status.COMMITTED}
    assert cluster.replica(2).machine.state.accounts[2].balance == 130


def test_15_later_number_that_ends_first_does_not_swallow_an_earlier_one() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    client.items = {1: Item(1, (1, -5, 2, 5)), 2: Item(2, (1, -7, 2, 7))}
    client.number = 2
    client.again(1, 2)
    cluster.run_due_events()
    assert client.done == {2: Status.COMMITTED}
    client.again(1, 1)
    cluster.run_due_events()
    assert client.done == {1: Status.COMMITTED, 2: Status.COMMITTED}
    assert cluster.replica(1).machine.state.accounts[2].balance == 112


def test_16_replicas_agree_however_late_they_apply() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.stopped.add(3)
    client.transfers(1, 5)
    cluster.run(700)
    cluster.heal()
    cluster.run(500)
    assert len({cluster.replica(n).machine.state.digest() for n in cluster.nodes}) == 1
    assert cluster.replica(3).machine.state.slot == cluster.checker.chosen_to


def test_17_unknown_is_made_final_and_stays_what_it_was() -> None:
    """The client gave up; the slot commits all the same; resolve tells how it ended, time and again."""
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.hold(2, 1)
    cluster.hold(3, 1)
    number = client.send(1, amount=5)
    cluster.run_due_events()
    cluster.request(1, ResolveRequest(SESSION, [number, number + 1]))
    cluster.run_due_events()
    assert [m.reason for m in cluster.refusals(1)] == [Refusal.IN_DOUBT]
    assert number not in client.done
    cluster.heal()
    cluster.run(50)
    for _ in range(2):
        cluster.request(1, ResolveRequest(SESSION, [number, number + 1]))
        cluster.run_due_events()
    assert client.done == {number: Status.COMMITTED, number + 1: Status.COORDINATOR_TIMEOUT}
    client.items[number + 1] = Item(number + 1, (1, -5, 2, 5))
    client.again(1, number + 1)
    cluster.run_due_events()
    assert client.done[number + 1] == Status.COORDINATOR_TIMEOUT
    assert cluster.replica(1).machine.state.accounts[2].balance == 105


@pytest.mark.parametrize(
    "legs",
    [(1, 5, 2, -5, 3), (1, -5, 1, 5), (1, -5, 2, 6), (1, -(10**16), 2, 10**16), (1, 0), ()],
)
def test_18_amounts_that_make_no_sense_change_nothing(legs: tuple[int, ...]) -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    client.items[1] = Item(1, legs)
    client.number = 1
    client.again(1, 1)
    cluster.run_due_events()
    assert client.done == {1: Status.INVALID}
    assert {a.balance for a in cluster.replica(1).machine.state.accounts.values()} == {100}


def test_36_refusal_is_not_remembered() -> None:
    cluster = ManualCluster(limits=Limits(queue_transactions=1, window_slots=1))
    client = ManualClient(cluster).open(1)
    cluster.hold(2, 1)
    cluster.hold(3, 1)
    numbers = [client.send(1) for _ in range(4)]
    cluster.run_due_events()
    refused = {n for m in cluster.replies(1, Refused) if m.reason == Refusal.OVERLOADED for n in m.numbers}
    assert refused
    cluster.heal()
    for _ in range(4):
        cluster.run(60)
        for number in numbers:
            client.again(1, number)
    cluster.run(60)
    assert client.done == dict.fromkeys(numbers, Status.COMMITTED)


# --- disks ---------------------------------------------------------------------------------


def test_30_flipped_bit_makes_a_learner_that_is_rebuilt() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    client.transfers(1, 5)
    cluster.crash(3)
    assert cluster.nodes[3].disk.flip_bit()
    cluster.checker.lost(3)
    cluster.restart(3)
    assert cluster.replica(3).acceptor.learner
    cluster.run_until(lambda: not cluster.replica(3).acceptor.learner)
    assert cluster.replica(3).machine.state.slot == cluster.checker.chosen_to


def test_30_torn_write_is_cut_and_the_node_goes_on() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    client.transfers(1, 3)
    torn = 0
    for _ in range(12):
        cluster.stuck.add(3)
        for _ in range(6):
            client.transfers(1, 1)
        before = cluster.nodes[3].disk.crashes_torn
        cluster.nodes[3].disk.start_write()
        cluster.crash(3)
        torn += cluster.nodes[3].disk.crashes_torn - before
        cluster.heal()
        cluster.restart(3)
        assert not cluster.replica(3).acceptor.learner
        cluster.run(100)
        assert cluster.replica(3).machine.state.slot == cluster.checker.chosen_to
    assert torn


def test_31_leader_with_a_stuck_disk_makes_room() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    cluster.stuck.add(1)
    number = client.send(1)
    cluster.run(100)
    assert client.done[number] == Status.COMMITTED, "two other disks make a majority"
    cluster.run(700)
    assert cluster.leaders in ([2], [3])
    client.transfers(cluster.leaders[0], 2)


def test_32_node_that_hears_nothing_deposes_nobody() -> None:
    cluster = ManualCluster()
    client = ManualClient(cluster).open(1)
    for other in (1, 2):
        cluster.cut(other, 3, both=False)
    for _ in range(20):
        client.transfers(1, 1)
        cluster.run(100)
    assert cluster.leaders == [1]
    assert cluster.replica(1).leader.ballot == FIRST


# --- views and truncation --------------------------------------------------------------------


def test_34_candidate_that_is_behind_fills_no_chosen_slot() -> None:
    """The others have truncated what it misses; it leads only after it took their state."""
    cluster = ManualCluster(limits=Limits(checkpoint_slots=4, retain_slots=0))
    client = ManualClient(cluster).open(1)
    cluster.isolate(3)
    client.transfers(1, 11)
    cluster.run(30)
    floor = cluster.replica(2).acceptor.log.floor
    cluster.heal()
    cluster.intercept = lambda f: f.source != 1
    notices: list[tuple[int, int]] = []

    def note(flight: Flight) -> bool:
        if type(flight.message) is NewViewNotice:
            notices.append((flight.source, flight.message.watermark))
        return flight.source != 1

    cluster.intercept = note
    cluster.campaign(3)
    cluster.run_due_events()
    cluster.run_until(lambda: bool(notices))
    assert notices[0][0] == 3 and notices[0][1] >= floor
    cluster.intercept = lambda flight: True
    cluster.run_until(lambda: cluster.leaders == [3])
    assert cluster.replica(3).machine.state.accounts[1].balance == 89


def test_40_truncation_keeps_the_promise_and_slots_that_are_not_chosen() -> None:
    cluster = ManualCluster(limits=Limits(checkpoint_slots=4, retain_slots=0), segment_bytes=1_024)
    client = ManualClient(cluster).open(1)
    cluster.run(5)
    client.transfers(1, 12)
    cluster.run(30)
    cluster.arrive(Flight(2, 3, Prepare(Ballot(7, 2), 0)))
    cluster.run_due_events()
    cluster.run(1_000)
    leader = cluster.leaders[0]
    client.transfers(leader, 12)
    cluster.run(30)
    assert all(node.disk.segments_dropped for node in cluster.nodes.values())
    cluster.stuck_checkpoints |= set(cluster.nodes)
    while not all(node.capture for node in cluster.nodes.values()):
        client.transfers(leader, 1)
        cluster.run(10)
    cluster.intercept = lambda f: type(f.message) is not Accepted
    for _ in range(8):
        client.send(leader)
        cluster.run(4)
    cluster.stuck_checkpoints.clear()
    cluster.run(4)
    promised = {n: cluster.replica(n).acceptor.promised for n in cluster.nodes}
    held = {n: cluster.replica(n).acceptor.log.last for n in cluster.nodes}
    assert set(held.values()) == {cluster.checker.chosen_to}
    assert all(cluster.replica(n).acceptor.log.watermark < held[n] - 4 for n in cluster.nodes)
    for node in cluster.nodes:
        cluster.crash(node)
        cluster.restart(node)
        acceptor = cluster.replica(node).acceptor
        assert not acceptor.learner
        assert (acceptor.promised, acceptor.log.last) == (promised[node], held[node])
