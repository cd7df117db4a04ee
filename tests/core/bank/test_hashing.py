"""The hash of a state depends only on its contents, not on the changes that led to them."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.core.bank.state import BankState, StateHash
from tests.core.bank.batches import apply, copy_of, cross_prepare_entry, make_machine, pay, rows_of, transact

# A StateHash combines the hashes of parts, each of which has a key and a content.
PART_KEYS = st.integers(0, 5)
CONTENTS = st.none() | st.binary(max_size=3)  # None deletes the part
QUICK_SETTINGS = settings(max_examples=60, deadline=None, derandomize=True, database=None)


def hash_from_scratch(parts: dict[int, bytes]) -> bytes:
    state_hash = StateHash()
    for key, content in parts.items():
        state_hash.put(key, content)
    return state_hash.digest()


@QUICK_SETTINGS
@given(changes=st.lists(st.tuples(PART_KEYS, CONTENTS), max_size=20))
@pytest.mark.long
def test_incremental_hash_equals_hash_from_scratch(changes: list[tuple[int, bytes | None]]) -> None:
    incremental_hash = StateHash()
    parts: dict[int, bytes] = {}
    for key, content in changes:
        incremental_hash.put(key, content)
        parts.pop(key, None)
        if content is not None:
            parts[key] = content
        assert incremental_hash.digest() == hash_from_scratch(parts)
    assert hash_from_scratch(dict(reversed(parts.items()))) == hash_from_scratch(parts), (
        "the order does not matter"
    )


def test_different_contents_give_different_hashes() -> None:
    assert hash_from_scratch({}) != hash_from_scratch({1: b"a"}) != hash_from_scratch({1: b"b"})
    assert hash_from_scratch({1: b"a"}) != hash_from_scratch({1: b"a", 2: b"a"}), (
        "equal parts do not cancel out"
    )


def test_state_hash_does_not_depend_on_how_often_it_is_computed() -> None:
    often_hashed, hashed_at_end = make_machine(), make_machine()
    for machine in (often_hashed, hashed_at_end):
        for number in range(30):
            apply(machine, transact(number, pay(1 + number % 10, 1 + (number + 3) % 10, 1 + number)))
            if number == 11:
                apply(machine, cross_prepare_entry(100, pay(5, 15, 1)))
            if machine is often_hashed:
                machine.state.digest()
    assert often_hashed.state.digest() == hashed_at_end.state.digest()
    assert often_hashed.state.digest() == copy_of(hashed_at_end).state.digest()


def test_state_restored_from_reversed_rows_has_the_same_hash() -> None:
    machine = make_machine()
    apply(machine, transact(0, pay(1, 2, 5)), cross_prepare_entry(1, pay(3, 11, 5)))
    restored_state = BankState.restore(reversed(rows_of(machine.state)))
    assert restored_state.digest() == machine.state.digest()
