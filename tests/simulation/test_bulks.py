"""Bulks in simulated banks: at the leader, under random faults, and with planted defects."""

import pytest
from msgspec.structs import replace

from consensus.core.bank import bulk_arrays
from consensus.core.replica.inspect import document
from consensus.protocol import codec
from consensus.protocol.messages.bulk import (
    ACCOUNTS_MAX,
    BULK_MAX,
    NOT_RUN,
    Bulk,
    SubmitBulk,
    SubmitPackedBulk,
)
from consensus.protocol.messages.client import Refusal, Replies, ResolveRequest, Submit
from consensus.protocol.messages.entries import Item, Transact
from consensus.protocol.messages.packed import pack
from consensus.protocol.topology import Limits
from consensus.protocol.types import AMOUNT_MAX
from consensus.simulation.config import topology_of
from consensus.simulation.run import run_seed
from tests.mutations.bulks import MUTATIONS
from tests.mutations.cluster import Mutation
from tests.simulation.bank import SESSION, ManualClient
from tests.simulation.scripted_cluster import ScriptedCluster
from tests.sweeps import sweep

SEEDS = (32, 33, 35, 36, 38, 39)


def bulk(number: int, size: int = 2, to: int = 1, receiver: int = 2) -> SubmitBulk:
    return SubmitBulk(SESSION, 0, number, to, 0).with_transfers([1] * size, [receiver] * size, [1] * size)


def packed(number: int, senders=(1, 1), receivers=(2, 2), amounts=(1, 1), accounts: int = 10):
    """``accounts`` is the number in each cluster."""
    return SubmitPackedBulk(SESSION, 0, number, 0).with_transfers(
        senders, receivers, amounts, lambda account: (account - 1) // accounts + 1
    )


def opened(
    limits: Limits | None = None, clusters: int = 1, accounts: int = 10, balance: int = 100
) -> ScriptedCluster:
    cluster = ScriptedCluster(topology=topology_of(3, accounts, balance, limits, clusters))
    cluster.run(10)
    ManualClient(cluster).open(1)
    return cluster


def statuses(cluster: ScriptedCluster) -> list[tuple[int, list[int]]]:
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


@pytest.mark.parametrize(
    "request_",
    [
        replace(bulk(0), amounts=[1]),
        replace(bulk(0), pairs=bulk(0).pairs[:-1]),
        *(replace(bulk(0), accounts=ids) for ids in ([], [1], [1, 1], [2, 1], [1, 2, 3])),
        replace(bulk(0, 1), pairs=bytes([0, 0, 2, 0])),
        bulk(0).with_transfers([1, 2], [2, 2], [1, 1]),
        replace(packed(0), packed_amounts=b""),
        replace(bulk(2**63), settled_below=2**63),
        replace(bulk(0), session=b"short"),
    ],
)
def test_a_malformed_bulk_is_refused(request_: SubmitBulk) -> None:
    cluster = opened()
    cluster.request(1, request_)
    cluster.run(50)
    assert [refusal.reason for refusal in cluster.refusals(1)] == [Refusal.UNSUPPORTED]


@pytest.mark.parametrize("request_", [bulk(0, to=7), packed(0, receivers=(2, 70))])
def test_a_bulk_for_a_cluster_not_yet_heard_of_may_be_sent_again(request_: SubmitBulk) -> None:
    cluster = opened()
    cluster.request(1, request_)
    cluster.run(50)
    assert [refusal.reason for refusal in cluster.refusals(1)] == [Refusal.UNAVAILABLE]


@pytest.mark.parametrize(
    "fields",
    [
        *({"packed_amounts": pack(row)} for row in ([], [1], [1, 0], [1, -1], [1, AMOUNT_MAX + 1])),
        *({"packed_accounts": pack(ids)} for ids in ([], [1], [1, 1], [2, 1])),
        *(
            {name: data}
            for name in ("packed_accounts", "packed_amounts")
            for data in (b"", b"\1\2\0", b"\1\2\4")
        ),
        *({"pairs": bytes([0, 0, 1, 0, *last])} for last in ([0], [0, 0, 2, 0], [1, 0, 1, 0])),
        *({"clusters": ids} for ids in ((), (1, 1), (2, 1), tuple(range(300)))),
        {"homes": b"\0\1"},
        {"packed_accounts": pack([1, 2, 3]), "homes": bytes(3)},
    ],
)
def test_loop_and_arrays_find_a_packed_bulk_malformed(fields: dict) -> None:
    request = replace(packed(0), **fields)
    assert (request.is_well_formed(), bulk_arrays.is_well_formed(request)) == (False, False)
    assert packed(0).is_well_formed()


@pytest.mark.parametrize("batch_bytes", [2_048, Limits().batch_bytes])
@pytest.mark.long
def test_a_packed_bulk_is_cut_so_that_its_decision_fits_a_slot(batch_bytes: int) -> None:
    size = batch_bytes // 24
    cluster = opened(Limits(batch_bytes=batch_bytes), clusters=3, accounts=size, balance=2**48)
    cluster.request(1, packed(0, [1] * 2 * size, range(size + 1, 3 * size + 1), [2**32] * 2 * size, size))
    cluster.run(50)
    cluster.request(1, ResolveRequest(SESSION, [0]))
    cluster.run(20)
    (first,), (resolved,) = [reply.outcomes for reply in cluster.replies(1, Replies)]
    assert size < len(first.statuses) == first.statuses.count(0) < 2 * size
    assert resolved == first
    assert max(map(len, cluster.checker.chosen.values())) <= batch_bytes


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


def wide(number, first_sender=1, first_receiver=201):
    senders, receivers = (range(first, first + 70) for first in (first_sender, first_receiver))
    return packed(number, senders, receivers, [1] * 70, accounts=200)


@pytest.mark.parametrize("second", [wide(1), wide(1, 101, 270)], ids=["all shared", "one receiver shared"])
def test_a_wide_bulk_is_proposed_with_the_decision_of_the_one_before(second):
    cluster = opened(clusters=2, accounts=200)
    cluster.hold(4, 1)
    cluster.request(1, wide(0), second)
    cluster.run(5)
    cluster.deliver(4, 1)
    cluster.wake(1)
    in_flight = cluster.replica(1).leader.in_flight.values()
    assert [type(proposal.batch.entries[0]).__name__ for proposal in in_flight] == ["Decide", "PackedBulk"]
    cluster.heal()
    cluster.run(20)
    assert statuses(cluster) == [(0, [0] * 70), (1, [0] * 70)]


def test_a_bulks_prepare_is_sent_after_the_decision_that_frees_its_accounts():
    cluster = opened(clusters=2, accounts=200)
    cluster.stopped.add(3)
    cluster.hold(4, 1)
    cluster.request(1, wide(0), wide(1))
    cluster.run(5)
    cluster.stuck.add(1)  # so that one sync of the leader chooses both slots
    cluster.hold(1, 4)
    cluster.deliver(4, 1)
    cluster.run(1)
    cluster.sync(1)
    sent = [flight.message for flight in cluster.in_flight if (flight.source, flight.target) == (1, 4)]
    assert [type(message).__name__ for message in sent] == ["TxDecision", "TxPrepare"]


@pytest.mark.parametrize(("first_receiver", "waits"), [(401, False), (370, True)])
def test_a_missing_vote_holds_up_the_queue_only_for_its_cluster_and_not_for_long(first_receiver, waits):
    cluster = opened(clusters=3, accounts=200)
    cluster.stopped |= {4, 5, 6}
    cluster.request(1, wide(0), wide(1, 101, first_receiver), packed(2, [199], [200], [1], accounts=200))
    cluster.run(5)
    assert (statuses(cluster) == []) == waits
    cluster.run(2 * cluster.topology.timings.lock_wait_ms)
    assert (2, [0]) in statuses(cluster)


@pytest.mark.long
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
    assert len(outcome.statuses) <= BULK_MAX and len(outcome.states) <= 2 * ACCOUNTS_MAX
    assert max(map(len, cluster.checker.chosen.values())) <= batch_bytes


def test_the_log_shows_the_transfers_of_a_bulk() -> None:
    shown = document(Bulk(SESSION, 0, 0, 1, 0).with_transfers([9, 4], [4, 7], [1, 2]))
    assert (shown["senders"], shown["receivers"], shown["amounts"]) == ([9, 4], [4, 7], [1, 2])


@pytest.mark.long
@pytest.mark.parametrize("seed", sweep(SEEDS[:3], SEEDS[:1]))
def test_invariants_hold_with_bulks(seed: int) -> None:
    run = run_seed(seed, 3_000)
    assert run.failure is None, run.failure
    assert run.seen["committed_in_bulks"]


@pytest.mark.long
@pytest.mark.parametrize("mutation", sweep(MUTATIONS, MUTATIONS[:1]), ids=lambda mutation: mutation.__name__)
def test_random_runs_detect_mutation(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    assert any(run_seed(seed, small=False).failure for seed in reversed(SEEDS)), mutation.__doc__
