"""Tests how nodes record accesses to accounts, and how ``Traffic`` collects these records and samples them.

Nodes number accounts from 1, while samples number them from 0.
"""

import msgspec
import numpy as np
import pytest

from consensus.node import access_stats as access_module
from consensus.node.access_stats import AccessRecords, Ring
from consensus.node.operator import REPLY_BYTES_MAX
from consensus.protocol.messages.client import ReadItem
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import LEGS_MAX
from consensus.redistribution import plans
from consensus.redistribution.partitioner import traffic as traffic_module
from consensus.redistribution.partitioner.traffic import Sample, Traffic

NO_DECAY_S = 1e9
"""A half-life so long that a window includes all the traffic."""


def transfer(number: int, payer: int, payee: int) -> Item:
    return Item(number, (payer, -1, payee, 1))


def test_ring_returns_the_values_that_are_not_yet_overwritten() -> None:
    ring = Ring("I", 8)  # holds eight unsigned 32-bit integers
    ring.add(range(5))
    # ``since(position, limit)`` returns the position of the first value that it read, and the values.
    assert ring.since(0, 100) == (0, np.arange(5, dtype="<u4").tobytes())
    ring.add(range(5, 13))
    assert ring.position == 13
    assert ring.since(0, 100) == (5, np.arange(5, 13, dtype="<u4").tobytes())
    assert ring.since(7, 3) == (7, np.arange(7, 10, dtype="<u4").tobytes())
    assert ring.since(13, 100) == (13, b"")
    ring.add([-1, 1 << 32, 13])  # the first two do not fit the type, and are skipped
    assert ring.since(13, 100) == (13, np.array([13], dtype="<u4").tobytes())


def collect_records(traffic: Traffic, node: int, records: AccessRecords, limit: int = 100) -> int:
    """Add all of a node's new records to ``traffic``. Returns how many requests that took."""
    request_count = 0
    has_more = True
    while has_more:
        cursors = {"pairs": 0, "sets": 0, "reads": 0, **traffic.cursors(node)}
        has_more = traffic.add(node, records.document(**cursors, limit=limit))
        request_count += 1
    return request_count


def test_records_of_all_nodes_are_collected_exactly_once() -> None:
    first_node, second_node, traffic = AccessRecords(), AccessRecords(), Traffic(accounts=9)
    # The second argument is a timestamp. Records with an account outside 1 to 9 must be ignored.
    first_node.submitted([transfer(i, 1 + i % 3, 4) for i in range(30)], 1_000_000)
    first_node.submitted([Item(31, (1, -2, 2, 1, 9, 1)), Item(32, (1, -2, 200, 1, 9, 1))], 1_100_000)
    first_node.read([ReadItem(1, (5, 6)), ReadItem(2, (99,))], 1_200_000)
    second_node.submitted([transfer(1, 8, 9), transfer(2, 8, -9), transfer(3, 8, 77)], 1_000_000)
    assert collect_records(traffic, 1, first_node, limit=7) > 1
    collect_records(traffic, 4, second_node)
    collect_records(traffic, 1, first_node)  # a second collection must add nothing
    sample = traffic.window(first_node.started_ms, half_life_s=NO_DECAY_S)
    assert (sample.count, sample.vertices, traffic.missed) == (32, 9, 0)
    nets = [
        sorted(sample.accounts[start:end] + 1)
        for start, end in zip(sample.start[:-1], sample.start[1:], strict=True)
    ]
    assert nets.count([1, 2, 9]) == 1 and nets.count([8, 9]) == 1 and nets.count([1, 4]) == 10
    assert list(sample.reads) == [0, 0, 0, 0, 1, 1, 0, 0, 0]


def test_restarted_node_is_read_from_its_first_record() -> None:
    traffic = Traffic(accounts=9)
    before_restart, after_restart = AccessRecords(), AccessRecords()
    before_restart.submitted([transfer(i, 1, 2) for i in range(5)], 1)
    after_restart.submitted([transfer(i, 3, 4) for i in range(2)], 1)
    after_restart.started_ms = before_restart.started_ms + 1
    collect_records(traffic, 1, before_restart)
    collect_records(traffic, 1, after_restart)
    assert traffic.window(after_restart.started_ms, half_life_s=NO_DECAY_S).count == 7
    assert traffic.missed == 0


@pytest.mark.long
async def test_one_gathering_gets_as_many_large_transactions_as_transfers() -> None:
    count, last = access_module.PAIR_CAPACITY, 10**6
    traffic, records = Traffic(accounts=last), AccessRecords()
    large = Item(1, tuple(value for leg in range(LEGS_MAX) for value in (last - leg, 1)))
    records.submitted([large, transfer(2, last, 1)] * count, 1)
    records.read([ReadItem(1, (last,))] * count, 1)

    async def ask(node, name, **cursors):
        answer = records.document(
            **{"pairs": 0, "sets": 0, "reads": 0, **cursors}, limit=access_module.ROWS_MAX
        )
        assert len(msgspec.msgpack.encode(answer)) < REPLY_BYTES_MAX - 30 * access_module.MARKS_MAX
        return answer

    assert await plans.gather(traffic, 1, ask)
    sizes = np.diff(traffic.window(records.started_ms, half_life_s=0).start)
    assert ((sizes == LEGS_MAX).sum(), (sizes == 2).sum(), traffic.missed) == (count, count, 0)


def test_records_overwritten_before_collection_are_counted_as_missed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(access_module, "PAIR_CAPACITY", 8)
    traffic, records = Traffic(accounts=9), AccessRecords()
    records.submitted([transfer(i, 1, 2) for i in range(20)], 1)
    collect_records(traffic, 1, records)
    assert (traffic.window(records.started_ms, half_life_s=NO_DECAY_S).count, traffic.missed) == (8, 12)


def test_old_traffic_fades_by_half_lives() -> None:
    traffic, records = Traffic(accounts=9), AccessRecords()
    records.submitted([transfer(i, 1, 2) for i in range(2_000)], 1)
    collect_records(traffic, 1, records, limit=8_192)
    now_ms = records.started_ms + 60_000
    assert 900 < traffic.window(now_ms, half_life_s=60).count < 1_100
    assert 400 < traffic.window(now_ms, half_life_s=30).count < 600
    assert traffic.recent(now_ms, span_s=50).sum() == 0
    assert list(traffic.recent(now_ms, span_s=70)[:3]) == [2_000, 2_000, 0]
    assert traffic.since(now_ms, span_s=70).count == 2_000
    assert traffic.since(now_ms, span_s=70, until_s=1).count == 2_000
    assert traffic.since(now_ms, span_s=5, until_s=70).count == traffic.since(now_ms, span_s=5).count == 0


def test_memory_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(traffic_module, "ENTRIES_MAX", 50)
    monkeypatch.setattr(traffic_module, "CHUNK", 20)
    traffic, records = Traffic(accounts=9), AccessRecords()
    for round_ in range(70):
        records.submitted([transfer(i, 1 + round_ % 8, 9) for i in range(3)], 1)
        collect_records(traffic, 1, records)
    sample = traffic.since(records.started_ms, span_s=1e6)
    assert 50 - 20 < sample.count <= 50
    assert len(traffic._sets.chunks(9)) <= 4, "the responses, of three entries each, are merged into chunks"
    assert list(sample.accounts[-6:] + 1) == [6, 9] * 3, "the newest are kept"


@pytest.mark.parametrize("payee", [4 << 32 | 3, -1])
def test_transfer_to_an_impossible_account_id_is_left_out(payee: int) -> None:
    traffic, records = Traffic(accounts=9), AccessRecords()
    records.submitted([transfer(0, 1, payee), transfer(1, 2, 3)], 1)
    collect_records(traffic, 1, records)
    sample = traffic.window(records.started_ms, half_life_s=NO_DECAY_S)
    assert list(sample.accounts + 1) == [2, 3], "the transfer must not be attributed to another account"


def test_cross_shard_share_and_load_of_a_sample() -> None:
    traffic, records = Traffic(accounts=4), AccessRecords()
    records.submitted([transfer(0, 1, 2), transfer(1, 1, 3), Item(2, (1, -2, 2, 1, 4, 1))], 1)
    records.read([ReadItem(1, (4,))], 1)
    collect_records(traffic, 1, records)
    sample = traffic.window(records.started_ms, half_life_s=NO_DECAY_S)
    part = np.array([0, 0, 1, 1], dtype=np.int32)
    assert sample.cross_shard_pct(part) == pytest.approx(200 / 3)
    assert list(sample.load(part, 2)) == [5, 3]


def test_partners_of_an_account() -> None:
    # Four transactions, with the accounts (0, 1), (1, 2), (0, 1, 3) and (2, 3).
    start = np.array([0, 2, 4, 7, 9], dtype=np.int64)
    accounts = np.array([0, 1, 1, 2, 0, 1, 3, 2, 3], dtype=np.int32)
    sample = Sample(4, start, accounts, np.zeros(4, dtype=np.int64))
    # ``partners(account, most)`` returns pairs of (partner, number of shared transactions).
    assert sample.partners(1, 9) == [(0, 2), (2, 1), (3, 1)]
    assert sample.partners(1, 1) == [(0, 2)]


def test_history_counts_accesses_by_age_and_account_range() -> None:
    traffic, records = Traffic(accounts=4), AccessRecords()
    records.submitted([transfer(0, 1, 2), transfer(1, 1, 4)], 1)
    collect_records(traffic, 1, records)
    rows = traffic.history(records.started_ms + 3_000, bucket_s=2.0, buckets=3, bins=2)
    assert rows.tolist() == [[0, 0], [3, 1], [0, 0]]


def test_traffic_of_an_account_counts_once_the_bank_is_known_to_have_it_and_until_a_reset() -> None:
    node, traffic = AccessRecords(), Traffic(accounts=9)
    node.submitted([transfer(1, 1, 2), transfer(2, 1, 12)], 1_000_000)
    collect_records(traffic, 1, node)
    windows = []
    for traffic.accounts in (9, 12, 9):
        windows.append(traffic.window(node.started_ms, 0.0))
    assert [window.transactions() for window in windows] == [[[1, 2]], [[1, 2], [1, 12]], [[1, 2]]]
    assert windows[1].among(9).transactions() == [[1, 2]]
    assert windows[0].figures(np.zeros(12, dtype=np.int32), 1)["window"] == 1
