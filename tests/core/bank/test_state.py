"""Converting a cluster's state to checkpoint rows and back, and rejecting damaged rows.

A *capture* is a snapshot of the state at one slot. Its rows can be read in chunks while the state continues
to change. An incremental capture (``everything=False``) holds only what changed since the last checkpoint.
"""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.core.bank.machine import Machine
from consensus.core.bank.state import BankState, StateError, all_rows
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import (
    Audit,
    Decide,
    DecideRow,
    EvictSessions,
    Finish,
    MoveFlip,
    MoveInstall,
    MovePrepare,
    MoveReserve,
    NewView,
    OpenSession,
    PartDecide,
    PartPrepare,
    ViewSlot,
)
from consensus.protocol.messages.migration import MovedAccount
from consensus.protocol.messages.rows import TABLES, Row, decode_rows, encode_rows
from consensus.protocol.messages.txn import DecisionRow, PrepareRow, TxRow
from consensus.protocol.types import Ballot
from tests.core.bank.batches import (
    ALICE,
    BALLOT,
    BOB,
    apply,
    cross_prepare_entry,
    make_machine,
    pay,
    rows_of,
    transact,
)

ALL_TABLES = {*TABLES}


def populated_machine() -> Machine:
    """A machine whose state has a row in every table."""
    machine = make_machine()
    apply(machine, NewView(BALLOT, 0, [ViewSlot(1, BALLOT, 9)], 0), Audit(3))
    apply(machine, transact(0, pay(1, 2, 5)), transact(0, pay(3, 4, 500), session=BOB))
    apply(machine, cross_prepare_entry(1, pay(5, 15, 5)), cross_prepare_entry(2, pay(6, 16, 5)))
    apply(machine, Decide([DecideRow(ALICE, 2, Status.COMMITTED)]))
    apply(machine, PartPrepare(2, 4, [PrepareRow(BOB, 7, 9, 1, (7, 5, 8, 0))]))
    apply(machine, PartDecide(3, 2, [DecisionRow(BOB, 8, 6, False)]))
    apply(machine, MovePrepare(b"p" * 16, 0, 3, (9,)), MoveFlip(1))
    apply(machine, MovePrepare(b"p" * 16, 1, 3, (10,)))
    apply(machine, MoveReserve(2, 4, 3))
    apply(machine, MoveInstall(2, 4, [MovedAccount(19, 100, 0, 0)], []))
    return machine


def merge_checkpoints(checkpoints: list[list[Row]]) -> list[Row]:
    """The rows that a database holds after these checkpoints are written in order."""
    row_by_key: dict[tuple[str, object], Row] = {}
    for rows in checkpoints:
        for row in rows:
            if row.values is None:  # a deletion
                row_by_key.pop((row.table, row.key), None)
            else:
                row_by_key[row.table, row.key] = row
    return list(row_by_key.values())


def encoded_row_set(rows: list[Row]) -> set[bytes]:
    return {encode_rows([row]) for row in rows}


# --- rows ------------------------------------------------------------------------------


def test_restoring_from_rows_reproduces_the_state() -> None:
    machine = populated_machine()
    rows = rows_of(machine.state)
    assert {row.table for row in rows} == ALL_TABLES, "the state of this test has a row in every table"
    restored = BankState.restore(decode_rows(encode_rows(rows)))
    assert restored.digest() == machine.state.digest()
    assert encoded_row_set(rows_of(restored)) == encoded_row_set(rows)
    assert list(restored.sessions) == list(machine.state.sessions), "the eviction order is preserved"
    assert restored.cross.locks == machine.state.cross.locks


def test_a_restored_state_has_no_changes_to_checkpoint() -> None:
    restored = BankState.restore(rows_of(populated_machine().state))
    assert {row.table for row in all_rows(restored.capture(everything=False))} == {"meta"}


@pytest.mark.parametrize("level", [0, 7])
def test_the_state_hash_covers_every_row(level: int) -> None:
    """If any one row is changed or removed, the state cannot be restored."""
    state = populated_machine().state
    state.level = level
    rows = rows_of(state)
    for i, row in enumerate(rows):
        if row.key == "origin" and not level:  # release 0.2 has no such row, so its absence means "not known"
            assert not BankState.restore(rows[:i] + rows[i + 1 :]).origin.complete
        else:
            with pytest.raises(StateError):
                BankState.restore(rows[:i] + rows[i + 1 :])
        assert row.values is not None
        for j, value in enumerate(row.values):
            changed_value = value + {int: 1, bytes: b"2", str: "2"}[type(value)]
            damaged_row = Row(row.table, row.key, (*row.values[:j], changed_value, *row.values[j + 1 :]))
            with pytest.raises(StateError):
                BankState.restore([*rows[:i], damaged_row, *rows[i + 1 :]])


def test_rows_that_do_not_belong_to_the_state_are_refused() -> None:
    rows = rows_of(populated_machine().state)
    extra_rows = [
        Row("accounts", 99, (100, 0, 0)),
        Row("sessions", b"x" * 16, (0, 0, b"\x80")),
        Row("undo", 10, (bytes(24), 5)),
        Row("finished", bytes(24), (2, 99, 1)),
        Row("accounts", 1, None),
        Row("nowhere", 1, (1,)),
    ]
    for row in extra_rows:
        with pytest.raises(StateError):
            BankState.restore([*rows, row])


@pytest.mark.parametrize("value", [None, -1, 2**63, 2**64 - 1, "x", b"x", 1.5, True, [1], {}])
@pytest.mark.parametrize("table", sorted(TABLES))
def test_values_of_the_wrong_type_or_range_are_refused(table: str, value: object) -> None:
    """``value`` replaces the key of a row, and then each of its columns in turn."""
    rows = rows_of(populated_machine().state)
    i, row = next((i, row) for i, row in enumerate(rows) if row.table == table)
    assert row.values is not None
    damaged_values = [(*row.values[:j], value, *row.values[j + 1 :]) for j in range(len(row.values))]
    damaged_rows = [
        Row(table, value, row.values),
        *[Row(table, row.key, values) for values in damaged_values],
    ]
    for damaged_row in damaged_rows:
        with pytest.raises(StateError):
            BankState.restore([*rows[:i], damaged_row, *rows[i + 1 :]])


def test_a_number_out_of_range_inside_a_prepared_transaction_is_refused() -> None:
    machine = populated_machine()
    rows = rows_of(machine.state)
    i, row = next((i, row) for i, row in enumerate(rows) if row.table == "prepared")
    assert row.values is not None
    body = msgspec.msgpack.decode(row.values[3])  # the last column holds the encoded transaction
    body[1] = -1
    damaged_row = Row("prepared", row.key, (*row.values[:3], msgspec.msgpack.encode(body)))
    with pytest.raises(StateError):
        BankState.restore([*rows[:i], damaged_row, *rows[i + 1 :]])


@settings(max_examples=150, deadline=None, derandomize=True, database=None)
@given(data=st.data())
def test_a_flipped_bit_never_restores_a_different_state(data: st.DataObject) -> None:
    damaged_bytes = bytearray(ENCODED_ROWS)
    position = data.draw(st.integers(0, len(ENCODED_ROWS) - 1))
    damaged_bytes[position] ^= 1 << data.draw(st.integers(0, 7))
    try:
        restored = BankState.restore(decode_rows(bytes(damaged_bytes)))
    except ValueError:
        return
    assert encoded_row_set(rows_of(restored)) == encoded_row_set(decode_rows(ENCODED_ROWS)), (
        "the damage is accepted only if the bytes still encode the same rows"
    )


ENCODED_ROWS = encode_rows(rows_of(populated_machine().state))


# --- captures ------------------------------------------------------------------------------


def apply_mixed_workload(machine: Machine, round_number: int) -> None:
    """Apply a few slots. Over successive rounds, they add, change and delete rows in many tables."""
    base = 10 * round_number  # keeps the transaction numbers and attempt slots of the rounds apart
    apply(machine, transact(base, pay(1 + round_number % 10, 1 + (round_number + 1) % 10, 1)))
    apply(machine, cross_prepare_entry(base + 1, pay(9, 15, 1)))
    apply(machine, PartPrepare(2, base, [PrepareRow(BOB, base, base + 1, 1, (10, 1))]))
    if round_number % 2:  # odd rounds commit both prepared transactions, and even rounds abort them
        apply(machine, Decide([DecideRow(ALICE, base + 1, Status.COMMITTED)]))
        apply(machine, PartDecide(2, base, [DecisionRow(BOB, base, base + 1, True)]))
        apply(machine, OpenSession(bytes([round_number]) * 16))
    else:
        apply(machine, Decide([DecideRow(ALICE, base + 1, Status.LOCK_CONFLICT)]))
        apply(machine, PartDecide(2, base, [DecisionRow(BOB, base, base + 1, False)]))
        apply(machine, Finish([TxRow(ALICE, base + 1, 0), TxRow(ALICE, base - 9, 0)]))
        apply(machine, EvictSessions([bytes([round_number - 1]) * 16]))
    if round_number % 3 == 0:
        apply(machine, NewView(Ballot(round_number + 2, 1), machine.state.slot, [], 0), Audit(round_number))


@pytest.mark.parametrize("chunk_size", [1, 3, 7, 1_000])
def test_a_capture_holds_the_state_at_its_slot_despite_later_changes(chunk_size: int) -> None:
    machine = populated_machine()
    expected_rows = encoded_row_set(rows_of(machine.state))
    capture = machine.state.capture(everything=True)
    assert capture.slot == machine.state.slot and capture.replace
    captured_rows: list[Row] = []
    round_number = 1
    while rows := capture.take(chunk_size):
        assert len(rows) <= chunk_size
        captured_rows += rows
        apply_mixed_workload(machine, round_number)
        round_number += 1
    assert encoded_row_set(captured_rows) == expected_rows and len(captured_rows) == len(expected_rows)
    assert BankState.restore(captured_rows).digest() == capture.state_hash


def test_captures_do_not_disturb_each_other() -> None:
    machine = populated_machine()
    first_capture = machine.state.capture(everything=True)
    first_hash = BankState.restore(rows_of(machine.state)).digest()
    apply_mixed_workload(machine, 1)
    second_capture = machine.state.capture(everything=True)
    second_hash = machine.state.digest()
    apply_mixed_workload(machine, 2)
    assert BankState.restore(list(all_rows(second_capture))).digest() == second_hash
    apply_mixed_workload(machine, 3)
    assert BankState.restore(list(all_rows(first_capture))).digest() == first_hash


def test_a_closed_capture_returns_no_rows_and_can_be_closed_again() -> None:
    machine = populated_machine()
    capture = machine.state.capture(everything=True)
    capture.close()
    assert capture.take(10) == []
    capture.close()


@settings(max_examples=25, deadline=None, derandomize=True, database=None)
@given(
    rounds=st.lists(st.booleans(), min_size=1, max_size=8),
    chunk_size=st.integers(1, 12),
    has_concurrent_writes=st.booleans(),
)
def test_incremental_captures_add_up_to_the_whole_state(
    rounds: list[bool], chunk_size: int, has_concurrent_writes: bool
) -> None:
    """``rounds`` says, for each round of the workload, whether a checkpoint follows it."""
    machine = populated_machine()
    checkpoints = [rows_of(machine.state)]
    first_capture = machine.state.capture(everything=False)
    checkpoints.append(list(all_rows(first_capture)))
    for round_number, is_checkpoint_due in enumerate([*rounds, True], start=1):
        apply_mixed_workload(machine, round_number)
        if not is_checkpoint_due:
            continue
        expected_rows = encoded_row_set(rows_of(machine.state))
        capture = machine.state.capture(everything=False)
        assert not capture.replace
        rows = list(capture.take(chunk_size)) if has_concurrent_writes else []
        if has_concurrent_writes:
            apply_mixed_workload(machine, round_number + 50)
        while chunk := capture.take(chunk_size):
            rows += chunk
        checkpoints.append(rows)
        stored_rows = merge_checkpoints(checkpoints)
        assert encoded_row_set(stored_rows) == expected_rows
        assert BankState.restore(stored_rows).digest() == capture.state_hash


def test_an_incremental_capture_holds_only_what_changed() -> None:
    machine = populated_machine()
    list(all_rows(machine.state.capture(everything=False)))
    apply(machine, transact(3, pay(1, 2, 1)))
    rows = list(all_rows(machine.state.capture(everything=False)))
    assert {(row.table, row.key) for row in rows if row.table != "meta"} == {
        ("accounts", 1),
        ("accounts", 2),
        ("sessions", ALICE),
    }


def test_views_dropped_from_the_history_are_deleted_from_the_checkpoint() -> None:
    machine = make_machine()
    checkpoints = [rows_of(machine.state)]
    for view_count in (998, 5, 4, 2_500, 3):  # the state keeps the last 1,000 views
        for _ in range(view_count):
            apply(machine, NewView(Ballot(machine.state.slot, 1), machine.state.slot, [], 0))
        checkpoints.append(list(all_rows(machine.state.capture(everything=False))))
        stored_rows = merge_checkpoints(checkpoints)
        assert encoded_row_set(stored_rows) == encoded_row_set(rows_of(machine.state))
        checkpoints = [stored_rows]
