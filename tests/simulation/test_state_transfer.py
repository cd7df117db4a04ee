"""State transfer: a node that is too far behind fetches a snapshot from another node, in chunks.

The tests lose, duplicate and damage chunks, and use sources that crash or have no state to offer.
"""

from collections.abc import Callable

import pytest

from consensus.core.replica import transfer
from consensus.protocol.messages.paxos import Accept, Chosen, Commit, Heartbeat, StateChunk, StateRequest
from consensus.protocol.topology import Limits
from consensus.simulation.manual_cluster import Flight
from tests.simulation.bank import ManualClient
from tests.simulation.scripted_cluster import ScriptedCluster

SHORT_LOG_LIMITS = Limits(checkpoint_slots=5, retain_slots=0)


def leave_node_behind(cluster: ScriptedCluster, node: int, transfers: int = 12) -> ManualClient:
    """Isolate ``node``, and commit transfers until the leader has truncated slots that ``node`` lacks."""
    client = ManualClient(cluster).open(1)
    cluster.isolate(node)
    client.commit_transfers(1, transfers)
    cluster.run(50)
    assert cluster.replica(1).acceptor.log.truncated > cluster.replica(node).acceptor.log.watermark
    return client


def drop_all_after(count: int, kind: type) -> Callable[[Flight], bool]:
    """An intercept that drops every message once more than ``count`` messages of type ``kind`` were sent."""
    counted_flights: list[Flight] = []

    def should_deliver(flight: Flight) -> bool:
        if type(flight.message) is kind:
            counted_flights.append(flight)
        return len(counted_flights) <= count

    return should_deliver


def test_node_that_is_too_far_behind_installs_a_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfer, "CHUNK_STREAM_BYTES", 100)
    monkeypatch.setattr(transfer, "BLOCK_ROWS", 3)
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    leave_node_behind(cluster, 3)
    chunks: list[Flight] = []
    cluster.intercept = lambda flight: type(flight.message) is not StateChunk or chunks.append(flight) is None
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)
    assert len(chunks) > 3
    assert chunks[-1].message.last
    assert cluster.replica(3).checkpoint >= chunks[-1].message.slot


def test_transfer_survives_lost_and_duplicated_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfer, "CHUNK_STREAM_BYTES", 100)
    monkeypatch.setattr(transfer, "BLOCK_ROWS", 3)
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    leave_node_behind(cluster, 3)
    chunk_count = 0

    def duplicate_or_drop(flight: Flight) -> bool:
        """Of every three chunks, duplicate the first and drop the third."""
        nonlocal chunk_count
        if type(flight.message) is StateChunk:
            chunk_count += 1
            if chunk_count % 3 == 1:
                cluster.in_flight.append(flight)
            return chunk_count % 3 != 0
        return True

    cluster.intercept = duplicate_or_drop
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)
    assert chunk_count > 4


@pytest.mark.parametrize("chunks", [0, 1, 3])
def test_source_that_dies_is_replaced(monkeypatch: pytest.MonkeyPatch, chunks: int) -> None:
    """The source crashes before its first chunk or in mid-transfer. The node catches up without it."""
    monkeypatch.setattr(transfer, "CHUNK_STREAM_BYTES", 100)
    monkeypatch.setattr(transfer, "BLOCK_ROWS", 3)
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    leave_node_behind(cluster, 3)
    cluster.heal()
    cluster.cut(2, 3)
    cluster.intercept = drop_all_after(chunks, StateChunk)
    cluster.run(30)
    assert cluster.replica(3).transfer.active
    cluster.crash(1)
    cluster.heal()
    cluster.intercept = lambda flight: True
    cluster.run_until(
        lambda: bool(cluster.leaders) and not cluster.replica(3).transfer.active, within_ms=5_000
    )
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)


def test_two_empty_nodes_do_not_flood_each_other_with_snapshot_requests() -> None:
    cluster = ScriptedCluster(nodes=5, limits=SHORT_LOG_LIMITS)
    leave_node_behind(cluster, 4)
    for node in (4, 5):
        cluster.lose_disk(node)
        cluster.restart(node)
    cluster.heal()
    for node in (4, 5):
        for other in (1, 2, 3):
            cluster.cut(other, node)
    state_requests: list[Flight] = []
    cluster.intercept = lambda flight: (
        type(flight.message) is not StateRequest or state_requests.append(flight) is None
    )
    for node, other in ((4, 5), (5, 4)):
        # Make ``node`` believe that ``other`` has a snapshot to offer.
        cluster.arrive(Flight(other, node, Chosen(watermark=12, checkpoint=12, entries=[])))
    cluster.run(1_000)
    assert 2 <= len(state_requests) <= 2 * 11 * 4
    cluster.heal()
    cluster.run_until(lambda: not any(cluster.replica(node).acceptor.learner for node in (4, 5)))


def test_snapshot_that_arrives_at_a_new_leader_is_ignored() -> None:
    """Node 1 sends a snapshot and crashes. Node 3 gets it while, as leader, it proposes the same slots."""
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    client = ManualClient(cluster).open(1)
    client.commit_transfers(1, 2)
    cluster.intercept = lambda flight: type(flight.message) not in (Commit, Heartbeat) and flight.target != 3
    cluster.hold(2, 1)
    for _ in range(3):
        client.send(1)
        cluster.run(3)
    cluster.deliver(2, 1)
    cluster.run(1)
    assert cluster.replica(1).acceptor.log.truncated > cluster.replica(3).acceptor.log.watermark
    floor = cluster.replica(1).acceptor.log.truncated
    cluster.hold(1, 3)
    cluster.intercept = lambda flight: type(flight.message) is not Accept
    cluster.arrive(Flight(1, 3, Chosen(watermark=floor, checkpoint=floor, entries=[])))
    cluster.run_due_events()
    snapshot_flights = [flight for flight in cluster.in_flight if type(flight.message) is StateChunk]
    assert (
        len(snapshot_flights) == 1
        and snapshot_flights[0].message.last
        and snapshot_flights[0].message.slot >= floor
    )
    cluster.crash(1)
    cluster.campaign(3)
    cluster.intercept = lambda flight: type(flight.message) is not Accept
    cluster.run_due_events()
    assert cluster.replica(3).leader is not None and cluster.replica(3).leader.in_flight
    assert cluster.replica(3).acceptor.log.watermark < floor
    cluster.arrive(snapshot_flights[0])
    cluster.intercept = lambda flight: True
    cluster.heal()
    cluster.run_until(lambda: cluster.leaders == [3])
    client.commit_transfers(3, 3)


def test_leader_does_not_begin_a_transfer() -> None:
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    ManualClient(cluster).open(1)
    cluster.arrive(Flight(2, 1, Chosen(watermark=50, checkpoint=50, entries=[])))
    assert not cluster.replica(1).transfer.active


def test_snapshot_does_not_lower_the_promise() -> None:
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    leave_node_behind(cluster, 3)
    cluster.run(400)
    promise_before = cluster.replica(3).acceptor.promised
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)
    assert cluster.replica(3).acceptor.promised >= promise_before


def test_crash_before_the_snapshot_is_checkpointed_restarts_the_transfer() -> None:
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    client = leave_node_behind(cluster, 3)
    cluster.heal()
    cluster.stuck_checkpoints.add(3)
    cluster.run_until(lambda: cluster.replica(3).acceptor.installing)
    client.commit_transfers(1, 3)
    cluster.run(30)
    watermark = cluster.replica(3).acceptor.log.watermark
    assert watermark == cluster.checker.chosen_to
    cluster.crash(3)
    cluster.restart(3)
    assert cluster.replica(3).acceptor.log.watermark < watermark, (
        "the snapshot never reached the disk, so the slots that it covered are missing again"
    )
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)


def test_damaged_chunk_is_rejected() -> None:
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    leave_node_behind(cluster, 3)
    damaged_count = 0

    def damage_first_chunk(flight: Flight) -> bool:
        nonlocal damaged_count
        message = flight.message
        if type(message) is StateChunk and not damaged_count:
            damaged_count += 1
            rows = bytearray(message.rows)
            rows[-3] ^= 1
            cluster.in_flight.append(
                flight._replace(message=StateChunk(message.slot, 0, message.last, bytes(rows)))
            )
            return False
        return True

    cluster.intercept = damage_first_chunk
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)
    assert damaged_count


def test_chunk_that_the_source_no_longer_holds_is_refused() -> None:
    cluster = ScriptedCluster(limits=SHORT_LOG_LIMITS)
    ManualClient(cluster).open(1).commit_transfers(1, 3)
    cluster.arrive(Flight(2, 1, StateRequest(slot=3, index=4)))
    answer = next(flight.message for flight in cluster.in_flight if type(flight.message) is StateChunk)
    assert (answer.slot, answer.index, answer.last) == (0, 4, False)  # slot 0 marks a refusal
