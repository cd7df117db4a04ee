"""Which outcomes a client session stores, and which transaction numbers it accepts.

A client *settles* the numbers below ``settled_below`` by confirming that it has received their outcomes.
"""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.core.bank.sessions import Session
from consensus.protocol.messages.client import Outcome
from consensus.protocol.types import OPEN_NUMBERS_MAX, Ballot


def make_outcome(number: int) -> Outcome:
    return Outcome(status=0, slot=number, index=0, ballot=Ballot(1, 1), states=(1, 99, 1, 101))


def session_with_outcomes(*numbers: int) -> Session:
    session = Session(b"s" * 16)
    session.outcomes = {number: make_outcome(number) for number in numbers}
    return session


def test_settling_drops_the_outcomes_of_lower_numbers() -> None:
    session = session_with_outcomes(0, 1, 2, 5)
    session.settle(2)
    assert sorted(session.outcomes) == [2, 5] and session.settled_below == 2
    session.settle(1)
    assert session.settled_below == 2, "settled_below never decreases"
    session.settle(10**12)
    assert not session.outcomes and session.settled_below == 10**12


@settings(max_examples=60, deadline=None, derandomize=True, database=None)
@given(numbers=st.sets(st.integers(0, 30)), bounds=st.lists(st.integers(-2, 40), max_size=5))
def test_settling_in_several_steps_equals_settling_in_one(numbers: set[int], bounds: list[int]) -> None:
    """``settle`` has one code path for a short range of numbers, and another for a long range."""
    stepwise_session, one_step_session = session_with_outcomes(*numbers), session_with_outcomes(*numbers)
    for bound in bounds:
        stepwise_session.settle(bound)
    one_step_session.settle(max(bounds, default=0))
    unsettled_numbers = {number for number in numbers if number >= max([0, *bounds])}
    assert set(stepwise_session.outcomes) == set(one_step_session.outcomes) == unsettled_numbers
    assert stepwise_session.settled_below == one_step_session.settled_below


def test_only_numbers_within_the_session_window_are_accepted() -> None:
    session = session_with_outcomes()
    session.settle(7)
    numbers = (-1, 6, 7, 6 + OPEN_NUMBERS_MAX, 7 + OPEN_NUMBERS_MAX)
    assert [number for number in numbers if session.accepts(number)] == [7, 6 + OPEN_NUMBERS_MAX]
    assert session.acceptable() == (7, 7 + OPEN_NUMBERS_MAX)
    session.opened = False
    assert not session.accepts(7) and not range(*session.acceptable())


def test_packed_outcomes_are_canonical_and_round_trip() -> None:
    session, sorted_session = session_with_outcomes(3, 1, 2), session_with_outcomes(1, 2, 3)
    assert list(session.outcomes) != list(sorted_session.outcomes)
    assert session.pack() == sorted_session.pack(), "the order in which outcomes were added does not matter"
    decoded = Session.of_columns(session.id, *session.columns())
    assert (decoded.id, decoded.settled_below, decoded.used_slot, decoded.opened) == (session.id, 0, 0, False)
    assert decoded.outcomes == session.outcomes


@pytest.mark.parametrize("is_opened", [True, False])
def test_a_checkpoint_row_records_whether_the_session_was_opened(is_opened: bool) -> None:
    session = Session(b"s" * 16, settled_below=3, used_slot=9, opened=is_opened)
    decoded = Session.of_columns(session.id, *session.columns())
    assert (decoded.settled_below, decoded.used_slot, decoded.opened) == (3, 9, is_opened)
    assert decoded.accepts(3) is is_opened and decoded.in_window(3)


@pytest.mark.parametrize("packed", [b"", b"\xc0", b"\x81\x01\x01", b"\x81\xa1a\xc0"])
def test_damaged_outcomes_are_refused(packed: bytes) -> None:
    """As MessagePack, the inputs are: no data, nil, {1: 1} and {"a": nil}."""
    with pytest.raises(msgspec.DecodeError):
        Session.of_columns(b"s" * 16, 0, 0, packed)
