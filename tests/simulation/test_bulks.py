"""Bulks in simulated banks: at the leader, under random faults, and with planted defects."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from consensus.core.replica.inspect import document
from consensus.core.step_io import Requests
from consensus.protocol import codec
from consensus.protocol.messages.bulk import ACCOUNTS_MAX, BULK_MAX, NOT_RUN, Bulk, SubmitBulk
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
    return SubmitBulk(SESSION, 0, number, to, 0).with_transfers([1] * size, [receiver] * size, [1] * size)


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
        replace(bulk(0), amounts=[1]),
        replace(bulk(0), pairs=bulk(0).pairs[:-1]),
        *(replace(bulk(0), accounts=ids) for ids in ([], [1], [1, 1], [2, 1], [1, 2, 3])),
        replace(bulk(0, 1), pairs=bytes([0, 0, 2, 0])),
        bulk(0).with_transfers([1, 2], [2, 2], [1, 1]),
        bulk(0, to=7),
        replace(bulk(2**63), settled_below=2**63),
        replace(bulk(0), session=b"short"),
    ],
)
def test_a_malformed_bulk_is_refused(request_: SubmitBulk) -> None:
    cluster = opened()
    cluster.request(1, request_)
    cluster.run(50)
    assert [refusal.reason for refusal in cluster.refusals(1)] == [Refusal.UNSUPPORTED]


@pytest.mark.parametrize("amount", [0, -1, AMOUNT_MAX + 1])
def test_a_bulk_with_a_bad_amount_does_not_decode(amount: int) -> None:
    assert codec.decode_frame(codec.frame(0, [codec.encode(bulk(0))], 1)) == (0, [bulk(0)])
    with pytest.raises(codec.CodecError):
        codec.decode_frame(codec.frame(0, [codec.encode(replace(bulk(0), amounts=[1, amount]))], 1))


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
    size = 1_361
    cluster = opened(clusters=2, accounts=size, balance=AMOUNT_MAX)
    senders, receivers = list(range(1, size + 1)), list(range(size + 1, 2 * size + 1))
    for number in range(3):
        request = bulk(number, to=2).with_transfers(senders, receivers, [AMOUNT_MAX // 3] * size)
        assert 0.999 < request.fullness(Limits().batch_bytes, is_local=False) <= 1
        cluster.request(1, request)
        cluster.run(20)
    cluster.request(1, ResolveRequest(SESSION, list(range(3))))
    cluster.run(20)
    assert statuses(cluster) == [(number, [0] * size) for number in range(3)] * 2
    assert max(len(codec.encode(reply)) for reply in cluster.answers[1]) < codec.CHUNK_BYTES
    assert max(map(len, cluster.checker.chosen.values())) <= Limits().batch_bytes


@pytest.mark.parametrize(
    ("batch_bytes", "columns"),
    [
        (2_048, ([1] * 500, [2] * 500, [1] * 500)),
        (2_048, (range(2**40, 2**40 + 90), range(2**41, 2**41 + 90), [2**42] * 90)),
        (2**17, ([1] * 9_000, [2] * 9_000, [1] * 9_000)),
        (2**17, (range(1, 3_100), range(3_101, 6_200), [1] * 3_099)),
    ],
    ids=["bytes", "large integers", "transfers", "accounts"],
)
def test_a_bulk_that_exceeds_a_limit_is_cut(batch_bytes: int, columns: tuple[list[int], ...]) -> None:
    cluster = opened(Limits(batch_bytes=batch_bytes), accounts=6_200)
    cluster.request(1, bulk(0).with_transfers(*columns))
    cluster.run(50)
    ((outcome,),) = [reply.outcomes for reply in cluster.replies(1, Replies)]
    assert len(columns[0]) // 2 < len(outcome.statuses) < len(columns[0])
    assert len(outcome.statuses) <= BULK_MAX and len(outcome.legs) <= 2 * ACCOUNTS_MAX
    assert max(map(len, cluster.checker.chosen.values())) <= batch_bytes


def test_the_log_shows_the_transfers_of_a_bulk() -> None:
    shown = document(Bulk(SESSION, 0, 0, 1, 0).with_transfers([9, 4], [4, 7], [1, 2]))
    assert (shown["senders"], shown["receivers"], shown["amounts"]) == ([9, 4], [4, 7], [1, 2])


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
