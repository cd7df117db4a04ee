"""The leader's proposal queue: the order of entries in a batch, the limits of a batch, and clearing.

In names, ``cross`` refers to the coordinator's side of a cross-cluster transaction, and ``part`` to a
participant's side. A *finish* lets the coordinator delete a decision that all participants have acknowledged.
*Control* entries are administrative ones, such as OpenSession and Resolve.
"""

import pytest

from consensus.core import proposal_queue as queue_module
from consensus.core.proposal_queue import Group, ProposalQueue
from consensus.protocol.codec import encode
from consensus.protocol.messages.entries import (
    Audit,
    Convoy,
    CrossItem,
    CrossPrepare,
    Decide,
    DecideRow,
    Entry,
    Finish,
    Item,
    Member,
    MoveInstall,
    MovePrepare,
    OpenSession,
    PartDecide,
    PartPrepare,
    Resolve,
    Transact,
)
from consensus.protocol.messages.migration import MovedAccount, MovedSession
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxRow
from consensus.protocol.topology import Limits
from tests.mutations import two_phase

ALICE, BOB = b"a" * 16, b"b" * 16
LEGS = (1, -5, 2, 5)
"""A payment of 5 from account 1 to account 2, as flattened (account, delta) pairs."""
PAYMENT_BYTES = 32 + 9 * (1 + len(LEGS))
"""The size of that payment in a batch: 32 bytes for the row, and 9 for each integer in it."""
QUEUED_AT_US = 10


def items(*numbers: int) -> list[Item]:
    return [Item(number, LEGS) for number in numbers]


def group(session: bytes, *numbers: int, settled_below: int = 0, arrived_us: int = QUEUED_AT_US) -> Group:
    return Group(session, settled_below, items(*numbers), arrived_us)


def cross_item(number: int) -> CrossItem:
    return CrossItem(number, began_us=1, legs=LEGS, homes=(1, 2))


def prepare_row(number: int) -> PrepareRow:
    return PrepareRow(BOB, number, attempt_slot=4, began_us=9, legs=(3, 5))


def take_batch(queue: ProposalQueue, now_us: int = 100) -> list[Entry]:
    entries, _ = queue.next_batch(now_us)
    return entries


def transaction_numbers(entries: list[Entry]) -> list[tuple[bytes, list[int]]]:
    """(session, transaction numbers) of each Transact entry."""
    return [
        (entry.session, [item.number for item in entry.items])
        for entry in entries
        if isinstance(entry, Transact)
    ]


def test_batch_orders_entries_by_kind_with_decisions_before_transactions() -> None:
    queue = ProposalQueue(Limits())
    queue.add_control(OpenSession(BOB))
    queue.add_finish(TxRow(ALICE, 1, 1))
    queue.add_part(2, prepare_row(1), QUEUED_AT_US)
    queue.add_cross(ALICE, 3, cross_item(7), QUEUED_AT_US)
    queue.add_transactions(group(ALICE, 0))
    queue.add_part_decide(2, DecisionRow(BOB, 0, attempt_slot=3, commit=True), QUEUED_AT_US)
    queue.add_decide(DecideRow(ALICE, 2, 0), QUEUED_AT_US)
    queue.request_audit(4)
    assert [type(entry) for entry in take_batch(queue)] == [
        Audit,
        Decide,
        PartDecide,
        Transact,
        CrossPrepare,
        PartPrepare,
        OpenSession,
        Finish,
    ]
    assert not queue.pending and not queue.queued and queue.oldest_us == 0
    assert take_batch(queue) == []


def test_consecutive_groups_of_a_session_are_merged() -> None:
    queue = ProposalQueue(Limits())
    queue.add_transactions(group(ALICE, 0, settled_below=0))
    queue.add_transactions(group(ALICE, 1, settled_below=1))
    queue.add_transactions(group(BOB, 0))
    queue.add_transactions(group(ALICE, 2))
    entries, groups = queue.next_batch(100)
    assert transaction_numbers(entries) == [(ALICE, [0, 1]), (BOB, [0]), (ALICE, [2])]
    assert [batched_group.settled_below for batched_group in groups] == [1, 0, 0]
    assert [batched_group.arrived_us for batched_group in groups] == [QUEUED_AT_US] * 3


def test_batch_limits_its_transactions_and_splits_groups() -> None:
    queue = ProposalQueue(Limits(batch_transactions=3))
    queue.add_transactions(group(ALICE, 0, 1, settled_below=4))
    queue.add_transactions(group(BOB, *range(5)))
    assert queue.full and queue.queued == 7
    first_batch, groups = queue.next_batch(50)
    assert transaction_numbers(first_batch) == [(ALICE, [0, 1]), (BOB, [0])]
    assert [[item.number for item in batched_group.items] for batched_group in groups] == [[0, 1], [0]]
    assert queue.queued == 4 and queue.full and queue.oldest_us == 50
    assert transaction_numbers(take_batch(queue)) == [(BOB, [1, 2, 3])]
    assert not queue.full
    assert transaction_numbers(take_batch(queue)) == [(BOB, [4])]


def test_batch_limits_its_bytes() -> None:
    queue = ProposalQueue(Limits(batch_bytes=2 * PAYMENT_BYTES + 1))
    queue.add_transactions(group(ALICE, 0, 1, 2))
    assert transaction_numbers(take_batch(queue)) == [(ALICE, [0, 1])]
    assert transaction_numbers(take_batch(queue)) == [(ALICE, [2])]


def test_decisions_count_toward_the_limit_and_come_first() -> None:
    queue = ProposalQueue(Limits(batch_transactions=4))
    queue.add_transactions(group(ALICE, 0, 1))
    for number in range(3):
        queue.add_decide(DecideRow(BOB, number, 0), QUEUED_AT_US)
    queue.add_part(2, prepare_row(9), QUEUED_AT_US)
    decide, transact = take_batch(queue)
    assert isinstance(decide, Decide) and [row.number for row in decide.rows] == [0, 1, 2]
    assert transaction_numbers([transact]) == [(ALICE, [0])]
    assert [type(entry) for entry in take_batch(queue)] == [Transact, PartPrepare]


def test_prepares_are_grouped_by_session_and_by_coordinator() -> None:
    queue = ProposalQueue(Limits())
    for session, number, settled_below in ((ALICE, 1, 0), (BOB, 1, 2), (ALICE, 2, 1)):
        queue.add_cross(session, settled_below, cross_item(number), QUEUED_AT_US)
    for coordinator, number in ((2, 1), (3, 1), (2, 2)):
        queue.add_part(coordinator, prepare_row(number), QUEUED_AT_US)
        queue.add_part_decide(
            coordinator, DecisionRow(BOB, number, attempt_slot=4, commit=True), QUEUED_AT_US
        )
    queue.note_finished_below(2, 7)
    queue.note_finished_below(2, 5)
    entries = take_batch(queue)
    cross_prepares = [
        (entry.session, entry.settled_below, len(entry.items))
        for entry in entries
        if isinstance(entry, CrossPrepare)
    ]
    assert cross_prepares == [(ALICE, 1, 2), (BOB, 2, 1)]
    for entry_type in (PartPrepare, PartDecide):
        part_entries = [
            (entry.coordinator, entry.finished_below, len(entry.rows))
            for entry in entries
            if isinstance(entry, entry_type)
        ]
        assert part_entries == [(2, 7, 2), (3, 0, 1)], "entries carry the highest finished_below"


def test_finishes_wait_for_other_work() -> None:
    queue = ProposalQueue(Limits())
    queue.add_finish(TxRow(ALICE, 1, 1))
    assert not queue.pending and queue.finish_count == 1
    queue.add_transactions(group(ALICE, 0))
    assert [type(entry) for entry in take_batch(queue)] == [Transact, Finish]
    assert queue.finish_count == 0


def test_audit_gets_a_slot_and_only_the_highest_number_is_proposed() -> None:
    queue = ProposalQueue(Limits())
    queue.request_audit(3)
    queue.request_audit(2)
    assert queue.pending
    assert take_batch(queue) == [Audit(3)]
    assert not queue.pending


def test_control_entries_are_bounded_in_number_and_size() -> None:
    queue = ProposalQueue(Limits())
    for number in range(queue_module.CONTROL_MAX):
        assert queue.add_control(OpenSession(number.to_bytes(16)))
    assert not queue.add_control(OpenSession(ALICE))
    assert queue.control_count == queue_module.CONTROL_MAX
    queue.clear()
    # A Resolve entry counts as 3 integers, plus 3 for each transaction. This one fills a batch.
    resolve_count_max = (Limits().batch_bytes - 32) // 9 // 3 - 1
    assert queue.add_control(Resolve(ALICE, list(range(resolve_count_max))))
    assert queue.add_control(OpenSession(ALICE))
    assert [type(entry) for entry in take_batch(queue)] == [Resolve]
    assert [type(entry) for entry in take_batch(queue)] == [OpenSession]


def test_repeated_control_entry_is_queued_once() -> None:
    """Clients retry every 40 ms. If each retry added an entry, a slow log would never catch up."""
    queue = ProposalQueue(Limits())
    for _ in range(100):
        assert queue.add_control(OpenSession(ALICE)) and queue.add_control(Resolve(ALICE, [3], (7,)))
    assert queue.has_control(OpenSession(ALICE)) and not queue.has_control(OpenSession(BOB))
    assert take_batch(queue) == [OpenSession(ALICE), Resolve(ALICE, [3], (7,))]
    assert not queue.pending and not queue.has_control(OpenSession(ALICE))
    assert queue.add_control(OpenSession(ALICE)) and queue.control_count == 1, (
        "the entry can be queued again, because its first proposal may have been lost"
    )


def test_oldest_us_is_the_first_arrival_or_the_time_of_the_last_batch() -> None:
    queue = ProposalQueue(Limits(batch_transactions=1))
    queue.add_transactions(group(ALICE, 0, arrived_us=20))
    queue.add_transactions(group(BOB, 0, arrived_us=30))
    assert queue.oldest_us == 20
    take_batch(queue, now_us=40)
    assert queue.oldest_us == 40


def test_clear_returns_only_client_transactions() -> None:
    queue = ProposalQueue(Limits(batch_transactions=2))
    queue.add_transactions(group(ALICE, 0, 1, 2))
    queue.add_cross(BOB, 0, cross_item(7), QUEUED_AT_US)
    queue.add_part(2, prepare_row(1), QUEUED_AT_US)
    queue.add_decide(DecideRow(ALICE, 9, 0), QUEUED_AT_US)
    queue.add_part_decide(2, DecisionRow(BOB, 2, attempt_slot=4, commit=True), QUEUED_AT_US)
    queue.add_control(OpenSession(BOB))
    queue.add_finish(TxRow(ALICE, 1, 1))
    queue.note_finished_below(2, 9)
    queue.request_audit(4)
    take_batch(queue)  # the two decisions fill this batch
    assert queue.clear() == [(ALICE, [0, 1, 2]), (BOB, [7])]
    assert not queue.pending and queue.queued == queue.finish_count == queue.oldest_us == 0
    assert take_batch(queue) == []
    queue.add_part(2, prepare_row(1), QUEUED_AT_US)
    (entry,) = take_batch(queue)
    assert isinstance(entry, PartPrepare) and entry.finished_below == 0, "clearing also drops finished_below"


def test_transactions_cannot_starve_prepares_and_control_entries() -> None:
    queue = ProposalQueue(Limits())
    queue.add_transactions(group(ALICE, *range(5_000)))
    queue.add_cross(BOB, 0, cross_item(7), QUEUED_AT_US)
    queue.add_part(2, prepare_row(1), QUEUED_AT_US)
    queue.add_control(OpenSession(BOB))
    entry_types = [type(entry) for entry in take_batch(queue)]
    assert entry_types == [Transact, CrossPrepare, PartPrepare, OpenSession]
    assert [len(numbers) for _, numbers in transaction_numbers(take_batch(queue))] == [512], (
        "no room is reserved when only transactions are queued"
    )


def test_longest_prepare_fits_into_the_smallest_batch_along_with_transactions() -> None:
    queue = ProposalQueue(Limits(batch_transactions=2, batch_bytes=2_048))
    queue.add_transactions(group(ALICE, *range(100)))
    legs = tuple(range(32))
    queue.add_cross(
        BOB,
        0,
        CrossItem(7, began_us=1, legs=legs, homes=tuple(range(16)), conditions=tuple(range(48))),
        QUEUED_AT_US,
    )
    assert [type(entry) for entry in take_batch(queue)] == [Transact, CrossPrepare]


@pytest.mark.parametrize("rows", [1, 2, 8])
def test_no_kind_starves_while_every_kind_could_fill_each_batch(rows: int) -> None:
    queue, batches = ProposalQueue(Limits(batch_transactions=rows)), []
    for batch in range(60):
        for number in range(batch * rows, (batch + 1) * rows):
            queue.add_part_decide(2, DecisionRow(BOB, number, attempt_slot=3, commit=False), QUEUED_AT_US)
            queue.add_transactions(group(ALICE, number))
            queue.add_cross(ALICE, 0, cross_item(number), QUEUED_AT_US)
            queue.add_part(2, prepare_row(number), QUEUED_AT_US)
            queue.add_control(OpenSession(number.to_bytes(16)))
        batches.append({type(entry) for entry in take_batch(queue)})
    for start in range(48):
        kinds = set().union(*batches[start : start + 12])
        assert kinds == {PartDecide, Transact, CrossPrepare, PartPrepare, OpenSession}
    assert batches.count({PartDecide}) >= 30


BIG = 1 << 62
WIDE = (BIG,) * 24
CONVOY = Convoy(
    BOB, 0, [CrossItem(BIG, BIG, WIDE, (1, 2) * 6)], (Member(ALICE, BIG, BIG, BIG),) * 6, ((2,),) * 6
)


def add_convoy(queue, number):
    queue.add_cross(ALICE, 0, cross_item(number), 1)
    queue.replace_by_convoy((ALICE, 0, cross_item(number)), CONVOY)


@pytest.mark.parametrize(
    "add",
    [
        add_convoy,
        lambda queue, n: queue.add_transactions(Group(ALICE, 0, [Item(n, WIDE, WIDE)], 1)),
        lambda queue, n: queue.add_cross(ALICE, 0, CrossItem(n, BIG, WIDE, (1, 2) * 6, WIDE), 1),
        lambda queue, n: queue.add_part(2, PrepareRow(BOB, n, BIG, BIG, WIDE, WIDE), 1),
        lambda queue, n: queue.add_decide(DecideRow(BOB, n, 0, WIDE, WIDE), 1),
        lambda queue, n: queue.add_part_decide(2, DecisionRow(BOB, n, BIG, True), 1),
        lambda queue, n: queue.add_finish(TxRow(BOB, n, BIG)),
        lambda queue, n: queue.add_control(Resolve(BOB, [n] * 24, WIDE)),
        lambda queue, n: queue.add_control(MovePrepare(BOB, n, 2, WIDE)),
        lambda queue, n: queue.add_control(MoveInstall(2, n, [MovedAccount(*WIDE[:4])] * 9, [])),
        lambda queue, n: queue.add_control(MoveInstall(2, n, [], [MovedSession(BOB, BIG, bytes(400))])),
    ],
)
def test_widest_rows_of_each_kind_keep_a_batch_within_its_bytes_and_are_cleared_without_a_trace(add):
    limits = Limits(batch_bytes=4096)
    queue = ProposalQueue(limits)
    queue.request_audit(1)
    for number in range(150):
        add(queue, BIG + number)
    assert limits.batch_bytes // 3 < sum(map(len, map(encode, take_batch(queue)))) <= limits.batch_bytes
    queue.clear()
    assert vars(queue) == vars(ProposalQueue(limits))


def test_clear_returns_the_members_of_a_convoy():
    queue = ProposalQueue(Limits())
    add_convoy(queue, 0)
    assert queue.clear() == [(ALICE, [BIG])] * 6


@pytest.mark.parametrize("limits", [Limits(batch_transactions=30), Limits(batch_bytes=3_000)])
def test_decisions_do_not_pile_up_while_every_batch_is_full(limits: Limits) -> None:
    """A client keeps 200 transfers open. Each applied row queues the next one of its transfer."""
    queue, decided = ProposalQueue(limits), 0
    for number in range(200):
        queue.add_cross(ALICE, 0, cross_item(number), QUEUED_AT_US)
    for _ in range(300):
        for entry in take_batch(queue):
            for item in entry.items if isinstance(entry, CrossPrepare) else ():
                queue.add_decide(DecideRow(ALICE, item.number, 0), QUEUED_AT_US)
            for row in entry.rows if isinstance(entry, Decide) else ():
                queue.add_finish(TxRow(ALICE, row.number, 1))
                queue.add_cross(ALICE, 0, cross_item(row.number + 200), QUEUED_AT_US)
                decided += 1
        assert queue.finish_count <= 60, "decisions pile up"
    assert decided > 2_900


def test_they_would_if_finishes_got_only_what_is_left(monkeypatch: pytest.MonkeyPatch) -> None:
    two_phase.finishes_get_what_is_left(monkeypatch)
    with pytest.raises(AssertionError, match="pile up"):
        test_decisions_do_not_pile_up_while_every_batch_is_full(Limits(batch_transactions=30))
