"""One small single-cluster scenario per known defect. The numbers are those of tests/defects.md.

Defect 37 (a node that lost its disk votes) is in tests/core/paxos/test_learner.py. In addition to the
assertions here, the cluster checks its invariants at every step. Accounts start with a balance of 100.
"""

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
from consensus.simulation.manual_cluster import Flight
from tests.simulation.bank import SESSION, ManualClient
from tests.simulation.scripted_cluster import ScriptedCluster

FIRST_BALLOT = Ballot(1, 1)
SECOND_BALLOT = Ballot(2, 2)


def in_flight_from(cluster: ScriptedCluster, kind: type, source: int) -> list[Flight]:
    return [f for f in cluster.in_flight if type(f.message) is kind and f.source == source]


def send_read(
    cluster: ScriptedCluster, node: int, request: int, account: int = 2, connection: int = 9
) -> None:
    item = ReadItem(request, (account,), Level.LINEARIZABLE)
    cluster.request(node, Read([item]), connection=connection)


def read_results(cluster: ScriptedCluster, connection: int = 9) -> dict[int, tuple[int, ...]]:
    """The (version, balance) of every read answered on ``connection``, by request id."""
    return {r.request: r.values for m in cluster.replies(connection, ReadReplies) for r in m.results}


def elect(cluster: ScriptedCluster, node: int) -> None:
    """Have ``node`` campaign and win."""
    cluster.campaign(node)
    cluster.run_due_events()
    assert cluster.replica(node).leader is not None


# --- promises ----------------------------------------------------------------------------


@pytest.mark.parametrize("failure", ["crash", "fail"])
def test_01_02_promise_survives(failure: str) -> None:
    """An acceptor promises, then crashes or freezes ("fail"). Once back, it rejects the old leader."""
    cluster = ScriptedCluster()
    ManualClient(cluster).open(1)
    cluster.hold(1, 3)  # delays the messages from node 1 to node 3
    ManualClient(cluster, session=b"s" * 16, connection=2).open(1)
    cluster.arrive(Flight(2, 3, Prepare(SECOND_BALLOT, 0)))
    cluster.sync(3)
    assert in_flight_from(cluster, Promise, 3)
    if failure == "crash":
        cluster.crash(3)
        cluster.restart(3)
    else:
        cluster.fail(3)
        cluster.recover(3)
    assert cluster.replica(3).acceptor.promised == SECOND_BALLOT
    cluster.deliver(1, 3)
    cluster.sync(3)
    assert not in_flight_from(cluster, Accepted, 3)
    assert in_flight_from(cluster, Nack, 3)


def test_03_no_accept_slips_in_while_the_promise_is_being_stored() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.hold(1, 3)
    client.send(1)
    cluster.run_due_events()
    cluster.stuck.add(3)  # its disk stops syncing
    cluster.arrive(Flight(2, 3, Prepare(SECOND_BALLOT, 0)))
    assert not in_flight_from(cluster, Promise, 3), "the promise is not on disk yet"
    cluster.deliver(1, 3)
    cluster.stuck.clear()
    cluster.sync(3)
    assert not in_flight_from(cluster, Accepted, 3)
    promise = in_flight_from(cluster, Promise, 3)[0].message
    assert [value.slot for value in promise.entries] == [1], "slot 2 came after the promise"


# --- what is chosen ----------------------------------------------------------------------


def test_04_majority_is_of_the_configured_members() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.crash(2)
    cluster.crash(3)
    number = client.send(1)
    cluster.run(2_000)
    assert number not in client.status_by_number
    assert not cluster.leaders, "a leader without a majority steps down"


def test_05_values_of_a_new_view_are_not_chosen_before_a_majority_accepts_them() -> None:
    cluster = ScriptedCluster()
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
    assert number not in client.status_by_number
    cluster.intercept = lambda flight: True
    cluster.run(200)
    assert client.status_by_number[number] == Status.COMMITTED


def test_06_commit_does_not_make_a_value_of_another_ballot_chosen() -> None:
    """Node 3 accepted v1 for slot 2, but v2 is chosen. It misses the Accept for v2 and gets the Commit."""
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.cut(1, 2)
    cluster.stuck.add(1)
    cluster.hold(3, 1)
    client.send(1, amount=5)
    cluster.run_due_events()
    cluster.crash(1)
    cluster.heal()
    cluster.restart(1)
    assert cluster.replica(3).acceptor.log.get(2).ballot == FIRST_BALLOT
    cluster.isolate(3)
    elect(cluster, 2)
    cluster.run(60)
    second_number = client.send(2, amount=7)
    cluster.run(30)
    assert client.status_by_number[second_number] == Status.COMMITTED
    cluster.heal()
    cluster.intercept = lambda f: f.target != 3 or type(f.message) in (Commit, Heartbeat)
    cluster.run(60)
    assert cluster.replica(3).acceptor.log.watermark == 1, "node 3 must fetch slot 2"
    cluster.intercept = lambda flight: True
    cluster.run(200)
    assert cluster.replica(3).machine.state.accounts[2].balance == 107


def test_07_gap_repair_tells_chosen_values_only() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.hold(2, 1)
    cluster.hold(3, 1)
    client.send(1)
    cluster.run_due_events()
    assert cluster.replica(2).acceptor.log.last == 2
    cluster.arrive(Flight(3, 2, Fetch(1, 2)))
    answers = in_flight_from(cluster, Chosen, 2)
    assert [value.slot for value in answers[-1].message.entries] == [1]


def test_08_gaps_of_followers_are_filled() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.cut(1, 2)
    cluster.cut(1, 3)
    number = client.send(1)
    cluster.run(300)
    cluster.heal()
    cluster.run_until(lambda: bool(cluster.leaders))
    leader = cluster.leaders[0]
    client.resubmit(leader, number)
    cluster.run(300)
    assert client.status_by_number[number] == Status.COMMITTED
    assert {cluster.replica(n).machine.state.slot for n in cluster.nodes} == {cluster.checker.chosen_to}


def test_09_10_restart_of_all_after_a_checkpoint_loses_nothing() -> None:
    cluster = ScriptedCluster(limits=Limits(checkpoint_slots=4, retain_slots=0))
    client = ManualClient(cluster).open(1)
    client.commit_transfers(1, 12)
    cluster.run(20)
    last_chosen_slot = cluster.checker.chosen_to
    assert all(0 < cluster.replica(n).checkpoint < last_chosen_slot for n in cluster.nodes)
    for node in cluster.nodes:
        cluster.crash(node)
    for node in cluster.nodes:
        cluster.restart(node)
    cluster.run_until(lambda: bool(cluster.leaders))
    client.commit_transfers(cluster.leaders[0], 2)
    assert cluster.checker.chosen_to > last_chosen_slot
    cluster.run(100)
    assert [cluster.replica(n).machine.state.accounts[1].balance for n in cluster.nodes] == [86] * 3


def test_11_no_slot_is_used_again_in_another_ballot() -> None:
    """The leader has a batch waiting for its slot when a higher ballot takes over."""
    cluster = ScriptedCluster(limits=Limits(window_slots=1))
    client = ManualClient(cluster).open(1)
    cluster.cut(1, 2)
    cluster.cut(1, 3)
    in_flight_number = client.send(1, amount=5)
    cluster.run_due_events()
    queued_number = client.send(1, amount=6)
    cluster.run_due_events()
    assert cluster.replica(1).queue.pending
    cluster.arrive(Flight(2, 1, Prepare(SECOND_BALLOT, 1)))
    cluster.run_due_events()
    cluster.run(30)
    accepts = [f.message for f in cluster.dropped if type(f.message) is Accept]
    assert {m.ballot for m in accepts} == {FIRST_BALLOT}
    assert [m.numbers for m in cluster.refusals(1)] == [[queued_number]], (
        "only the queued transfer is refused; the one in flight is left to the next leader"
    )
    assert in_flight_number not in client.status_by_number


# --- reads ---------------------------------------------------------------------------------


def test_12_partitioned_leader_serves_no_stale_read() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.run(30)
    cluster.isolate(1)
    elect(cluster, 2)
    cluster.run(10)
    number = client.send(2, amount=9)
    cluster.run(10)
    assert client.status_by_number[number] == Status.COMMITTED
    assert cluster.leaders == [1, 2], "node 1 does not know yet that it is deposed"
    send_read(cluster, 1, request=1)
    send_read(cluster, 2, request=2)
    cluster.run(20)
    assert read_results(cluster) == {2: (1, 109)}
    cluster.run(1_000)
    assert 1 not in read_results(cluster)
    assert [m.reason for m in cluster.replies(9, ReadRefused)] == [Refusal.NOT_LEADER]


def test_13_dead_leader_is_replaced_under_reads_alone() -> None:
    cluster = ScriptedCluster()
    ManualClient(cluster).open(1)
    send_read(cluster, 1, request=1)
    cluster.run_due_events()
    assert 1 in read_results(cluster)
    cluster.crash(1)
    for request in range(2, 60):
        for node in (2, 3):
            send_read(cluster, node, request)
        cluster.run(10)
    assert cluster.leaders in ([2], [3])
    assert 59 in read_results(cluster)


def test_33_acknowledgements_of_earlier_rounds_confirm_no_later_read() -> None:
    cluster = ScriptedCluster()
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
    send_read(cluster, 1, request=1)
    cluster.run_due_events()
    for flight in acks:
        cluster.arrive(flight)
    cluster.run_due_events()
    assert read_results(cluster) == {}


# --- sessions ------------------------------------------------------------------------------


def test_14_retry_after_failover_runs_once() -> None:
    cluster = ScriptedCluster()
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
        client.resubmit(2, number)
        cluster.run(5)
    assert client.status_by_number == {number: Status.COMMITTED}
    assert cluster.replica(2).machine.state.accounts[2].balance == 130


def test_15_later_number_that_ends_first_does_not_swallow_an_earlier_one() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    client.items = {1: Item(1, (1, -5, 2, 5)), 2: Item(2, (1, -7, 2, 7))}  # (account, amount) pairs
    client.number = 2
    client.resubmit(1, 2)
    cluster.run_due_events()
    assert client.status_by_number == {2: Status.COMMITTED}
    client.resubmit(1, 1)
    cluster.run_due_events()
    assert client.status_by_number == {1: Status.COMMITTED, 2: Status.COMMITTED}
    assert cluster.replica(1).machine.state.accounts[2].balance == 112


def test_16_replicas_agree_however_late_they_apply() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.stopped.add(3)
    client.commit_transfers(1, 5)
    cluster.run(700)
    cluster.heal()
    cluster.run(500)
    assert len({cluster.replica(n).machine.state.digest() for n in cluster.nodes}) == 1
    assert cluster.replica(3).machine.state.slot == cluster.checker.chosen_to


def test_17_unknown_is_made_final_and_stays_what_it_was() -> None:
    """The client gives up, but its transfer still commits. Every later resolve reports that outcome."""
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.hold(2, 1)
    cluster.hold(3, 1)
    number = client.send(1, amount=5)
    cluster.run_due_events()
    cluster.request(1, ResolveRequest(SESSION, [number, number + 1]))
    cluster.run_due_events()
    assert [m.reason for m in cluster.refusals(1)] == [Refusal.IN_DOUBT]
    assert number not in client.status_by_number
    cluster.heal()
    cluster.run(50)
    for _ in range(2):
        cluster.request(1, ResolveRequest(SESSION, [number, number + 1]))
        cluster.run_due_events()
    assert client.status_by_number == {number: Status.COMMITTED, number + 1: Status.COORDINATOR_TIMEOUT}
    client.items[number + 1] = Item(number + 1, (1, -5, 2, 5))
    client.resubmit(1, number + 1)
    cluster.run_due_events()
    assert client.status_by_number[number + 1] == Status.COORDINATOR_TIMEOUT
    assert cluster.replica(1).machine.state.accounts[2].balance == 105


@pytest.mark.parametrize(
    "legs",
    [(1, 5, 2, -5, 3), (1, -5, 1, 5), (1, -5, 2, 6), (1, -(10**16), 2, 10**16), (1, 0), ()],
)
def test_18_amounts_that_make_no_sense_change_nothing(legs: tuple[int, ...]) -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    client.items[1] = Item(1, legs)
    client.number = 1
    client.resubmit(1, 1)
    cluster.run_due_events()
    assert client.status_by_number == {1: Status.INVALID}
    assert {a.balance for a in cluster.replica(1).machine.state.accounts.values()} == {100}


def test_36_refusal_is_not_remembered() -> None:
    cluster = ScriptedCluster(limits=Limits(queue_transactions=1, window_slots=1))
    client = ManualClient(cluster).open(1)
    cluster.hold(2, 1)
    cluster.hold(3, 1)
    numbers = [client.send(1) for _ in range(4)]
    cluster.run_due_events()
    overloaded = {n for m in cluster.replies(1, Refused) if m.reason == Refusal.OVERLOADED for n in m.numbers}
    assert overloaded
    cluster.heal()
    for _ in range(4):
        cluster.run(60)
        for number in numbers:
            client.resubmit(1, number)
    cluster.run(60)
    assert client.status_by_number == dict.fromkeys(numbers, Status.COMMITTED)


# --- disks ---------------------------------------------------------------------------------


def test_30_flipped_bit_makes_a_learner_that_is_rebuilt() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    client.commit_transfers(1, 5)
    cluster.crash(3)
    assert cluster.nodes[3].disk.flip_bit()
    cluster.checker.lost(3)
    cluster.restart(3)
    assert cluster.replica(3).acceptor.learner
    cluster.run_until(lambda: not cluster.replica(3).acceptor.learner)
    assert cluster.replica(3).machine.state.slot == cluster.checker.chosen_to


def test_30_torn_write_is_cut_and_the_node_goes_on() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    client.commit_transfers(1, 3)
    torn_count = 0
    for _ in range(12):
        cluster.stuck.add(3)
        for _ in range(6):
            client.commit_transfers(1, 1)
        torn_before = cluster.nodes[3].disk.crashes_torn
        cluster.nodes[3].disk.start_write()
        cluster.crash(3)
        torn_count += cluster.nodes[3].disk.crashes_torn - torn_before
        cluster.heal()
        cluster.restart(3)
        assert not cluster.replica(3).acceptor.learner
        cluster.run(100)
        assert cluster.replica(3).machine.state.slot == cluster.checker.chosen_to
    assert torn_count


def test_31_leader_with_a_stuck_disk_makes_room() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    cluster.stuck.add(1)
    number = client.send(1)
    cluster.run(100)
    assert client.status_by_number[number] == Status.COMMITTED, "two other disks make a majority"
    cluster.run(700)
    assert cluster.leaders in ([2], [3])
    client.commit_transfers(cluster.leaders[0], 2)


def test_32_node_that_hears_nothing_deposes_nobody() -> None:
    cluster = ScriptedCluster()
    client = ManualClient(cluster).open(1)
    for other_node in (1, 2):
        cluster.cut(other_node, 3, both=False)
    for _ in range(20):
        client.commit_transfers(1, 1)
        cluster.run(100)
    assert cluster.leaders == [1]
    assert cluster.replica(1).leader.ballot == FIRST_BALLOT


# --- views and truncation --------------------------------------------------------------------


def test_34_candidate_that_is_behind_fills_no_chosen_slot() -> None:
    """The other nodes have truncated the slots that node 3 lacks. It leads only after a state transfer."""
    cluster = ScriptedCluster(limits=Limits(checkpoint_slots=4, retain_slots=0))
    client = ManualClient(cluster).open(1)
    cluster.isolate(3)
    client.commit_transfers(1, 11)
    cluster.run(30)
    floor = cluster.replica(2).acceptor.log.truncated
    cluster.heal()
    notices: list[tuple[int, int]] = []  # (sender, watermark)

    def record_notice(flight: Flight) -> bool:
        if type(flight.message) is NewViewNotice:
            notices.append((flight.source, flight.message.watermark))
        return flight.source != 1

    cluster.intercept = record_notice
    cluster.campaign(3)
    cluster.run_due_events()
    cluster.run_until(lambda: bool(notices))
    assert notices[0][0] == 3 and notices[0][1] >= floor
    cluster.intercept = lambda flight: True
    cluster.run_until(lambda: cluster.leaders == [3])
    assert cluster.replica(3).machine.state.accounts[1].balance == 89


def test_40_truncation_keeps_the_promise_and_slots_that_are_not_chosen() -> None:
    cluster = ScriptedCluster(limits=Limits(checkpoint_slots=4, retain_slots=0), segment_bytes=1_024)
    client = ManualClient(cluster).open(1)
    cluster.run(5)
    client.commit_transfers(1, 12)
    cluster.run(30)
    cluster.arrive(Flight(2, 3, Prepare(Ballot(7, 2), 0)))
    cluster.run_due_events()
    cluster.run(1_000)
    leader = cluster.leaders[0]
    client.commit_transfers(leader, 12)
    cluster.run(30)
    assert all(node.disk.segments_dropped for node in cluster.nodes.values())
    cluster.stuck_checkpoints |= set(cluster.nodes)
    while not all(node.capture for node in cluster.nodes.values()):
        client.commit_transfers(leader, 1)
        cluster.run(10)
    cluster.intercept = lambda f: type(f.message) is not Accepted
    for _ in range(8):
        client.send(leader)
        cluster.run(4)
    cluster.stuck_checkpoints.clear()
    cluster.run(4)
    promises = {n: cluster.replica(n).acceptor.promised for n in cluster.nodes}
    last_slots = {n: cluster.replica(n).acceptor.log.last for n in cluster.nodes}
    assert set(last_slots.values()) == {cluster.checker.chosen_to}
    assert all(cluster.replica(n).acceptor.log.watermark < last_slots[n] - 4 for n in cluster.nodes)
    for node in cluster.nodes:
        cluster.crash(node)
        cluster.restart(node)
        acceptor = cluster.replica(node).acceptor
        assert not acceptor.learner
        assert (acceptor.promised, acceptor.log.last) == (promises[node], last_slots[node])
