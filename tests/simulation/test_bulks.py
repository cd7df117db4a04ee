"""Bulks in simulated banks: at the leader, under random faults, and with planted defects."""

from __future__ import annotations

import pytest

from consensus.core.step_io import Requests
from consensus.protocol import codec
from consensus.protocol.messages.bulk import NOT_RUN, Bulk, SubmitBulk, bulk_size_max
from consensus.protocol.messages.client import Refusal, Replies, ResolveRequest, Submit
from consensus.protocol.messages.entries import Item, Transact
from consensus.protocol.topology import Limits
from consensus.protocol.types import AMOUNT_MAX
from consensus.simulation.config import topology_of
from consensus.simulation.manual_cluster import ManualCluster
from consensus.simulation.run import run_seed
from tests.mutations.bulks import MUTATIONS
from tests.mutations.cluster import Mutation
from tests.simulation.bank import SESSION, ManualClient

SEEDS = (32, 33, 35, 36, 38, 39)


def bulk(number: int, size: int = 2, to: int = 1, receiver: int = 2) -> SubmitBulk:
    return SubmitBulk(SESSION, 0, number, to, 0, [1] * size, [receiver] * size, [1] * size)


def opened(
    limits: Limits | None = None, clusters: int = 1, accounts: int = 10, balance: int = 100
) -> ManualCluster:
    cluster = ManualCluster(topology=topology_of(3, accounts, balance, limits, clusters))
    cluster.run(10)
    ManualClient(cluster).open(1)
    return cluster


def statuses(cluster: ManualCluster) -> list[tuple[int, list[int]]]:
    return [(reply.numbers[0], list(reply.outcomes[0].statuses)) for reply in cluster.replies(1, Replies)]


def test_single_transfers_pass_the_bulks_that_wait() -> None:
    cluster = opened()
    first_slot = cluster.replica(1).machine.state.slot + 1
    cluster.request(1, bulk(0, 2_000), bulk(1), bulk(4), Submit(SESSION, 0, [Item(2, (3, -1, 4, 1))]))
    cluster.wake(1)
    cluster.request(1, Submit(SESSION, 0, [Item(3, (3, -1, 4, 1))]))
    cluster.run(50)
    slots = [
        codec.decode_batch(value).entries
        for slot, value in cluster.checker.chosen.items()
        if slot >= first_slot
    ]
    assert [[type(entry) for entry in slot] for slot in slots] == [
        [Transact],
        [Bulk],
        [Transact],
        [Bulk, Bulk],
    ]


def test_bulks_are_admitted_by_size_and_leave_room_for_single_transfers() -> None:
    cluster = opened(Limits(queue_transactions=15))
    cluster.request(1, bulk(0, 60), bulk(1, 2), Submit(SESSION, 0, [Item(2, (3, -1, 4, 1))]))
    cluster.run(50)
    assert [(refusal.numbers, refusal.reason) for refusal in cluster.refusals(1)] == [
        ([1], Refusal.OVERLOADED)
    ]
    assert statuses(cluster) == [(2, []), (0, [0] * 60)]


def test_a_cluster_takes_its_first_bulk_only_once_every_node_has_the_level() -> None:
    cluster = opened()
    for number, bank_level in enumerate((2, 3, 0)):
        cluster.step(1, Requests(1, [bulk(number)], bank_level))
        cluster.run(50)
    assert [(refusal.numbers, refusal.reason) for refusal in cluster.refusals(1)] == [
        ([0], Refusal.UNSUPPORTED)
    ]
    assert statuses(cluster) == [(1, [0, 0]), (2, [0, 0])]


@pytest.mark.parametrize(
    "request_",
    [
        SubmitBulk(SESSION, 0, 0, 1, 0, [1, 2], [2], [1, 1]),
        SubmitBulk(SESSION, 0, 0, 7, 0, [1], [2], [1]),
        SubmitBulk(SESSION, 2**63, 2**63, 1, 0, [1], [2], [1]),
        SubmitBulk(b"short", 0, 0, 1, 0, [1], [2], [1]),
    ],
)
def test_a_malformed_bulk_is_refused(request_: SubmitBulk) -> None:
    cluster = opened()
    cluster.request(1, request_)
    cluster.run(50)
    assert [refusal.reason for refusal in cluster.refusals(1)] == [Refusal.UNSUPPORTED]


def test_a_bulk_whose_participant_is_down_runs_nothing_and_stays_so() -> None:
    cluster = opened(clusters=2)
    cluster.stopped |= {4, 5, 6}
    cluster.request(1, bulk(0, to=2, receiver=11))
    cluster.run(700)
    cluster.stopped.clear()
    cluster.request(1, bulk(0, to=2, receiver=11))
    cluster.run(1_000)
    assert statuses(cluster) == [(0, [NOT_RUN] * 2)] * 2
    assert cluster.replica(1).machine.state.accounts[1].balance == 100


def test_the_largest_bulks_fit_slots_and_frames() -> None:
    size = bulk_size_max(Limits().batch_bytes, is_local=False)
    cluster = opened(clusters=2, accounts=size, balance=AMOUNT_MAX)
    senders, receivers = list(range(1, size + 1)), list(range(size + 1, 2 * size + 1))
    for number in range(3):
        cluster.request(1, SubmitBulk(SESSION, 0, number, 2, 0, senders, receivers, [AMOUNT_MAX // 3] * size))
        cluster.run(20)
    cluster.request(1, ResolveRequest(SESSION, list(range(3))))
    cluster.run(20)
    assert statuses(cluster) == [(number, [0] * size) for number in range(3)] * 2
    assert max(len(codec.encode(reply)) for reply in cluster.answers[1]) < codec.CHUNK_BYTES
    assert max(map(len, cluster.checker.chosen.values())) <= Limits().batch_bytes


def test_a_bulk_that_exceeds_a_slot_is_cut() -> None:
    cluster = opened(Limits(batch_bytes=2_048))
    size = bulk_size_max(2_048, is_local=True)
    cluster.request(
        1, bulk(0, size), SubmitBulk(SESSION, 0, 1, 1, 0, [2**40] * size, [2**41] * size, [2**42] * size)
    )
    cluster.run(50)
    assert [len(codes) for _, codes in statuses(cluster)] == [size, bulk_size_max(2_048, is_local=False)]
    assert max(map(len, cluster.checker.chosen.values())) <= 2_048


@pytest.mark.long
def test_invariants_hold_with_bulks() -> None:
    for seed in SEEDS[:3]:
        run = run_seed(seed, 3_000)
        assert run.failure is None, run.failure
        assert run.seen["committed_in_bulks"]


@pytest.mark.long
@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.__name__)
def test_random_runs_detect_mutation(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    assert any(run_seed(seed, small=False).failure for seed in SEEDS), mutation.__doc__
