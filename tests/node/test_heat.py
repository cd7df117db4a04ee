"""How a node counts the uses of accounts for the heat map.

For each time window, the node reports two fields. ``heat`` has the number of uses in each bin (a range of
account ids). ``topk`` lists the most used accounts as [account, uses].
"""

from collections import Counter
from pathlib import Path
from types import SimpleNamespace

import pytest

from consensus.client.bank import BankClient
from consensus.node.access_stats import (
    MARK_INTERVAL_US,
    PAIR_CAPACITY,
    TOP_ACCOUNT_COUNT,
    AccessRecords,
    Heat,
)
from consensus.node.runtime import Node
from consensus.protocol.messages.bulk import NOT_RUN, Bulk
from consensus.protocol.messages.client import Outcome, ReadItem, Refusal, Refused, Replies, Status
from consensus.protocol.messages.entries import Item
from consensus.trace.events import HEAT_WINDOW_US, heat_bins
from tests.node.cluster import SECRET, Bank, topology

HALF_WINDOW_US = HEAT_WINDOW_US // 2


class FakeNode:
    """The usage counters of a node with ``accounts`` accounts. A window has just begun."""

    def __init__(self, accounts: int = 9_000) -> None:
        self.access = AccessRecords()
        self.heat = Heat(lambda: self.access, accounts)
        self.now_us = 5 * HEAT_WINDOW_US
        assert self.heat.collect(self.now_us, ending=False) is None

    def transfer(self, *accounts: int) -> None:
        legs = [value for account in accounts for value in (account, 0)]
        self.access.submitted([Item(1, tuple(legs))], self.now_us)

    def read(self, *accounts: int) -> None:
        self.access.read([ReadItem(1, accounts)], self.now_us)

    def collect_after(self, elapsed_us: int, *, ending: bool = False) -> dict[str, object] | None:
        """Advance the clock and collect the window's report, if any. ``ending`` closes the window early."""
        self.now_us += elapsed_us
        return self.heat.collect(self.now_us, ending)


def test_a_transfer_counts_once_however_often_it_is_sent() -> None:
    def outcome(status: int, statuses: bytes = b"") -> Outcome:
        return Outcome(status, 1, 0, (1, 1), (), statuses=statuses)

    access = AccessRecords()
    first, second, third, fourth = (Item(number, (number, -1, 9, 1)) for number in range(1, 5))
    access.expect(7, b"s", [first, second, third, fourth, first])
    access.answered(7, Refused(b"s", [2], Refusal.WRONG_OWNER), 0)
    statuses = (Status.COMMITTED, Status.LOCK_TIMEOUT, Status.INSUFFICIENT_FUNDS)
    for _ in range(2):
        access.answered(7, Replies(b"s", [1, 3, 4], list(map(outcome, statuses))), 0)
    access.expect(7, b"s", [Bulk(b"s", 0, 5, 1, 0).with_transfers([5, 6, 7], [9, 9, 9], [1, 1, 1])])
    access.answered(7, Replies(b"s", [5], [outcome(0, bytes([NOT_RUN, 0]))]), 0)
    uses: Counter[int] = Counter()
    access.count(uses, (0, 0, 0))
    assert uses == {1: 1, 4: 1, 6: 1, 9: 3}


@pytest.mark.long
@pytest.mark.parametrize("is_bulk", [False, True])
async def test_a_leader_does_not_count_a_retry_that_it_answers_from_the_stored_outcome(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_bulk: bool
) -> None:
    answers, send_replies = [], Node.reply

    def lose_the_first_answer(node, replies, now_us):
        for reply in replies:
            if type(reply.message) is Replies:
                answers.append(reply)
            with monkeypatch.context() as patch:
                if answers and reply is answers[0]:
                    patch.setitem(node._clients, reply.connection, SimpleNamespace(send=lambda data: None))
                send_replies(node, [reply], now_us)

    monkeypatch.setattr(Node, "reply", lose_the_first_answer)
    bank = Bank(topology(), tmp_path)
    bank.start()
    try:
        await bank.leader()
        async with BankClient(bank.topology, SECRET) as client:
            await (client.transfer_many([1], [2], [1]) if is_bulk else client.transfer(1, 2, 1))
        assert len(answers) > 1
        assert sum(each.node.access.position[0] for each in bank.nodes.values()) == 1
    finally:
        await bank.close()


def test_bulks_and_single_transfers_are_recorded_in_their_order() -> None:
    mixed, one_by_one = AccessRecords(), AccessRecords()
    for sender in range(1, 50):
        item = Item(1, (sender, -1, 99, 1))
        one_by_one.submitted([item], 0)
        if sender % 20:
            mixed.submitted_bulk(Bulk(b"", 0, 1, 1, 0).with_transfers([sender], [99], [1]), 0)
        else:
            mixed.submitted([item], 0)
    assert mixed.document(0, 0, 0, 99)["pairs"] == one_by_one.document(0, 0, 0, 99)["pairs"]


def test_a_bulk_is_recorded_like_its_transfers() -> None:
    in_bulks, one_by_one = AccessRecords(), AccessRecords()
    senders, receivers = list(range(1, 50_001)), list(range(2, 50_002))
    items = [Item(1, (sender, -1, sender + 1, 1)) for sender in senders]
    bulk = Bulk(b"", 0, 1, 1, 0).with_transfers(senders, receivers, [])
    for _ in range(PAIR_CAPACITY // len(senders) + 1):  # so that the ring wraps around
        in_bulks.submitted_bulk(bulk, 0)
        one_by_one.submitted(items, 0)
    pair = bulk.pairs[:4]
    for accounts, pairs in ([-1, 1], pair), ([1, 2**32], pair), ([1], pair), ([1, 2], pair[:3]), ([1], b""):
        in_bulks.submitted_bulk(Bulk(b"", 0, 1, 1, 0, accounts, pairs, [1]), 0)
    assert (
        in_bulks.document(0, 0, 0, PAIR_CAPACITY)["pairs"]
        == one_by_one.document(0, 0, 0, PAIR_CAPACITY)["pairs"]
    )


def test_each_use_of_an_account_is_counted_once_in_its_bin_and_window() -> None:
    node = FakeNode()
    node.transfer(1, 100)  # each bin covers 100 accounts
    assert node.collect_after(HALF_WINDOW_US) is None
    node.transfer(101, 102, 9_000)
    node.read(1)
    assert node.collect_after(HALF_WINDOW_US) == {
        "heat": {"0": 3, "1": 2, "89": 1},
        "topk": [[1, 2], [100, 1], [101, 1], [102, 1], [9_000, 1]],
    }
    assert node.collect_after(HEAT_WINDOW_US) is None
    node.transfer(1, 2)
    assert node.collect_after(HEAT_WINDOW_US) == {"heat": {"0": 2}, "topk": [[1, 1], [2, 1]]}


def test_window_is_reported_early_when_traffic_ends() -> None:
    node = FakeNode()
    node.transfer(1, 2)
    report = node.collect_after(1, ending=True)
    assert report is not None and report["heat"] == {"0": 2}
    assert node.collect_after(1, ending=True) is None


def test_nonexistent_accounts_are_not_counted() -> None:
    node = FakeNode(accounts=9)
    assert heat_bins(9) == 9
    node.transfer(0, 10)
    assert node.collect_after(HEAT_WINDOW_US) is None
    node.transfer(9, 10)
    assert node.collect_after(HEAT_WINDOW_US) == {"heat": {"8": 1}, "topk": [[9, 1]]}


def test_topk_lists_the_most_used_accounts_in_order() -> None:
    node = FakeNode()
    for account in range(1, 3 * TOP_ACCOUNT_COUNT):
        for _ in range(account):
            node.read(account)
    report = node.collect_after(HEAT_WINDOW_US)
    assert report is not None
    assert report["topk"] == [
        [account, account] for account in range(3 * TOP_ACCOUNT_COUNT - 1, 2 * TOP_ACCOUNT_COUNT - 1, -1)
    ]


def test_restart_discards_earlier_uses() -> None:
    node = FakeNode()
    node.transfer(1, 2)
    node.heat.restart()
    assert node.collect_after(HEAT_WINDOW_US) is None


def test_counting_starts_over_after_a_reset_of_the_bank() -> None:
    node = FakeNode()
    node.transfer(1, 2)
    node.access = AccessRecords()
    node.transfer(3, 4)
    assert node.collect_after(HEAT_WINDOW_US) == {"heat": {"0": 2}, "topk": [[3, 1], [4, 1]]}


def test_reply_to_the_planner_has_only_the_marks_that_date_its_entries() -> None:
    records = AccessRecords()
    for number in range(100):
        records.submitted([Item(number, (1, -1, 2, 1))] * 2, number * MARK_INTERVAL_US)
    reply = records.document(pairs=195, sets=0, reads=0, limit=100)
    assert [pairs for _, pairs, _, _ in reply["marks"]] == [194, 196, 198]
