"""A state taken over from another node: chunks, losses, dead and useless sources."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from consensus.core.replica import transfer
from consensus.protocol.messages.paxos import Accept, Chosen, Commit, Heartbeat, StateChunk, StateRequest
from consensus.protocol.topology import Limits
from consensus.simulation.manual_cluster import Flight, ManualCluster
from tests.simulation.bank import ManualClient

SMALL = Limits(checkpoint_slots=5, retain_slots=0)


def left_behind(cluster: ManualCluster, node: int, transfers: int = 12) -> ManualClient:
    """A cluster that went on without ``node`` and truncated what it misses."""
    client = ManualClient(cluster).open(1)
    cluster.isolate(node)
    client.transfers(1, transfers)
    cluster.run(50)
    assert cluster.replica(1).acceptor.log.floor > cluster.replica(node).acceptor.log.watermark
    return client


def no_more_than(count: int, kind: type) -> Callable[[Flight], bool]:
    seen: list[Flight] = []

    def look(flight: Flight) -> bool:
        if type(flight.message) is kind:
            seen.append(flight)
        return len(seen) <= count

    return look


def test_node_that_is_too_far_behind_takes_a_state(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfer, "CHUNK_STREAM_BYTES", 100)
    monkeypatch.setattr(transfer, "BLOCK_ROWS", 3)
    cluster = ManualCluster(limits=SMALL)
    left_behind(cluster, 3)
    chunks: list[Flight] = []
    cluster.intercept = lambda f: type(f.message) is not StateChunk or chunks.append(f) is None
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)
    assert len(chunks) > 3
    assert chunks[-1].message.last
    assert cluster.replica(3).checkpoint >= chunks[-1].message.slot


def test_lost_and_doubled_chunks_are_asked_for_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transfer, "CHUNK_STREAM_BYTES", 100)
    monkeypatch.setattr(transfer, "BLOCK_ROWS", 3)
    cluster = ManualCluster(limits=SMALL)
    left_behind(cluster, 3)
    count = [0]

    def every_third(flight: Flight) -> bool:
        if type(flight.message) is StateChunk:
            count[0] += 1
            if count[0] % 3 == 1:
                cluster.in_flight.append(flight)
            return count[0] % 3 != 0
        return True

    cluster.intercept = every_third
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)
    assert count[0] > 4


@pytest.mark.parametrize("chunks", [0, 1, 3])
def test_source_that_dies_is_replaced(monkeypatch: pytest.MonkeyPatch, chunks: int) -> None:
    """Before its first chunk or in the middle: the others go on with it."""
    monkeypatch.setattr(transfer, "CHUNK_STREAM_BYTES", 100)
    monkeypatch.setattr(transfer, "BLOCK_ROWS", 3)
    cluster = ManualCluster(limits=SMALL)
    left_behind(cluster, 3)
    cluster.heal()
    cluster.cut(2, 3)
    cluster.intercept = no_more_than(chunks, StateChunk)
    cluster.run(30)
    assert cluster.replica(3).transfer.active
    cluster.crash(1)
    cluster.heal()
    cluster.intercept = lambda flight: True
    cluster.run_until(
        lambda: bool(cluster.leaders) and not cluster.replica(3).transfer.active, within_ms=5_000
    )
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)


def test_two_nodes_with_nothing_do_not_ask_each_other_without_end() -> None:
    cluster = ManualCluster(nodes=5, limits=SMALL)
    left_behind(cluster, 4)
    for node in (4, 5):
        cluster.lose_disk(node)
        cluster.restart(node)
    cluster.heal()
    for node in (4, 5):
        for other in (1, 2, 3):
            cluster.cut(other, node)
    asked: list[Flight] = []
    cluster.intercept = lambda f: type(f.message) is not StateRequest or asked.append(f) is None
    for node, other in ((4, 5), (5, 4)):
        cluster.arrive(Flight(other, node, Chosen(12, 12, [])))
    cluster.run(1_000)
    assert 2 <= len(asked) <= 2 * 11 * 4
    cluster.heal()
    cluster.run_until(lambda: not any(cluster.replica(n).acceptor.learner for n in (4, 5)))


def test_state_that_arrives_at_a_new_leader_is_ignored() -> None:
    """Node 1 is ahead and gone; its state reaches node 3 when that already proposes those slots again."""
    cluster = ManualCluster(limits=SMALL)
    client = ManualClient(cluster).open(1)
    client.transfers(1, 2)
    cluster.intercept = lambda f: type(f.message) not in (Commit, Heartbeat) and f.target != 3
    cluster.hold(2, 1)
    for _ in range(3):
        client.send(1)
        cluster.run(3)
    cluster.deliver(2, 1)
    cluster.run(1)
    assert cluster.replica(1).acceptor.log.floor > cluster.replica(3).acceptor.log.watermark
    floor = cluster.replica(1).acceptor.log.floor
    cluster.hold(1, 3)
    cluster.intercept = lambda f: type(f.message) is not Accept
    cluster.arrive(Flight(1, 3, Chosen(floor, floor, [])))
    cluster.run_due_events()
    state = [f for f in cluster.in_flight if type(f.message) is StateChunk]
    assert len(state) == 1 and state[0].message.last and state[0].message.slot >= floor
    cluster.crash(1)
    cluster.campaign(3)
    cluster.intercept = lambda f: type(f.message) is not Accept
    cluster.run_due_events()
    assert cluster.replica(3).leader is not None and cluster.replica(3).leader.in_flight
    assert cluster.replica(3).acceptor.log.watermark < floor
    cluster.arrive(state[0])
    cluster.intercept = lambda flight: True
    cluster.heal()
    cluster.run_until(lambda: cluster.leaders == [3])
    client.transfers(3, 3)


def test_leader_does_not_begin_a_transfer() -> None:
    cluster = ManualCluster(limits=SMALL)
    ManualClient(cluster).open(1)
    cluster.arrive(Flight(2, 1, Chosen(50, 50, [])))
    assert not cluster.replica(1).transfer.active


def test_promise_is_not_lowered_by_a_state() -> None:
    cluster = ManualCluster(limits=SMALL)
    left_behind(cluster, 3)
    cluster.run(400)
    before = cluster.replica(3).acceptor.promised
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)
    assert cluster.replica(3).acceptor.promised >= before


def test_crash_between_state_and_its_checkpoint_starts_over() -> None:
    cluster = ManualCluster(limits=SMALL)
    client = left_behind(cluster, 3)
    cluster.heal()
    cluster.stuck_checkpoints.add(3)
    cluster.run_until(lambda: cluster.replica(3).acceptor.installing)
    client.transfers(1, 3)
    cluster.run(30)
    watermark = cluster.replica(3).acceptor.log.watermark
    assert watermark == cluster.checker.chosen_to
    cluster.crash(3)
    cluster.restart(3)
    assert cluster.replica(3).acceptor.log.watermark < watermark, (
        "nothing durable proves the slots in between"
    )
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)


def test_damaged_chunk_is_not_believed() -> None:
    cluster = ManualCluster(limits=SMALL)
    left_behind(cluster, 3)
    spoilt = [0]

    def spoil(flight: Flight) -> bool:
        message = flight.message
        if type(message) is StateChunk and not spoilt[0]:
            spoilt[0] += 1
            rows = bytearray(message.rows)
            rows[-3] ^= 1
            cluster.in_flight.append(
                flight._replace(message=StateChunk(message.slot, 0, message.last, bytes(rows)))
            )
            return False
        return True

    cluster.intercept = spoil
    cluster.heal()
    cluster.run_until(lambda: cluster.replica(3).machine.state.slot == cluster.checker.chosen_to)
    assert spoilt[0]


def test_chunk_that_the_source_no_longer_holds_is_refused() -> None:
    cluster = ManualCluster(limits=SMALL)
    ManualClient(cluster).open(1).transfers(1, 3)
    cluster.arrive(Flight(2, 1, StateRequest(3, 4)))
    answer = next(f.message for f in cluster.in_flight if type(f.message) is StateChunk)
    assert (answer.slot, answer.index, answer.last) == (0, 4, False)
