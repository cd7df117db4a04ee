"""The log of one node: single operations, and its invariants under random sequences of operations.

``jump(slot)`` moves
the log forward to a snapshot of the state at that slot.
"""

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from consensus.core.paxos.log import Log
from consensus.protocol.types import Ballot

B1, B2, B3 = Ballot(1, 1), Ballot(2, 3), Ballot(3, 1)


def chosen_log(last_slot: int, value: bytes = b"four") -> Log:
    """A log in which slots 1 to ``last_slot`` are chosen. The default value is four bytes long."""
    log = Log(0)
    for slot in range(1, last_slot + 1):
        log.learn(slot, B1, value)
    log.advance()
    return log


def test_watermark_advances_over_chosen_slots_and_stops_at_a_gap() -> None:
    log = Log(0)
    log.learn(1, B1, b"a")
    log.accept(2, B1, b"b")
    log.learn(4, B1, b"d")
    assert log.advance() and log.watermark == 1
    assert not log.advance()
    log.learn(2, B1, b"b")
    assert log.advance() and log.watermark == 2
    log.learn(3, B1, b"c")
    assert log.advance() and log.watermark == 4


def test_higher_ballot_replaces_an_accepted_value() -> None:
    log = Log(0)
    log.accept(1, B1, b"old")
    log.accept(1, B2, b"newer")
    entry = log.get(1)
    assert entry is not None and (entry.ballot, entry.value, entry.chosen) == (B2, b"newer", False)


def test_a_second_chosen_value_stops_the_node() -> None:
    log = Log(0)
    assert log.learn(1, B1, b"one")
    assert not log.learn(1, B2, b"one"), "the slot is already chosen"
    with pytest.raises(AssertionError, match="slot 1: two values chosen"):
        log.learn(1, B2, b"other")


def test_accepting_a_different_value_for_a_chosen_slot_stops_the_node() -> None:
    log = Log(0)
    log.learn(1, B1, b"one")
    log.accept(1, B2, b"one")
    entry = log.get(1)
    assert entry is not None and entry.chosen and entry.ballot == B2
    log.accept(1, B1, b"one")
    assert entry.ballot == B2, "the highest ballot is kept"
    with pytest.raises(AssertionError, match="second value"):
        log.accept(1, B3, b"other")


def test_learned_value_replaces_an_accepted_value() -> None:
    log = Log(0)
    log.accept(1, B3, b"accepted")
    assert log.learn(1, B2, b"chosen")
    entry = log.get(1)
    assert entry is not None and (entry.ballot, entry.value, entry.chosen) == (B2, b"chosen", True)


def test_truncate_drops_slots_up_to_the_floor_and_never_lowers_the_floor() -> None:
    log = chosen_log(5)
    log.truncate(3)
    assert [log.get(slot) is None for slot in range(1, 6)] == [True, True, True, False, False]
    assert (log.truncated, log.watermark, log.last) == (3, 5, 5)
    log.truncate(1)
    assert log.truncated == 3
    assert not log.learn(3, B1, b"late"), "a truncated slot is not learned"
    with pytest.raises(AssertionError, match="truncated"):
        log.accept(3, B1, b"late")


def test_jump_truncates_to_the_snapshot_and_advances_over_later_chosen_slots() -> None:
    log = chosen_log(2)
    log.accept(8, B1, b"kept")
    log.learn(11, B1, b"next")
    log.learn(13, B1, b"later")
    log.jump(10)
    assert (log.truncated, log.watermark, log.last) == (10, 11, 13)
    assert [slot for slot in range(15) if log.get(slot) is not None] == [11, 13]
    with pytest.raises(AssertionError, match="older than the watermark"):
        log.jump(11)


def test_jump_beyond_all_entries_also_moves_the_last_slot() -> None:
    log = chosen_log(2)
    log.jump(10)
    assert (log.truncated, log.watermark, log.last) == (10, 10, 10)


def test_gap_ends_before_the_next_chosen_slot() -> None:
    log = chosen_log(2)
    log.accept(4, B1, b"accepted")
    log.learn(6, B1, b"chosen")
    assert log.gap_end_from(3, 9) == 5
    assert log.gap_end_from(3, 4) == 4
    assert log.gap_end_from(7, 9) == 9


@pytest.mark.parametrize(
    ("slots_max", "bytes_max", "truncated"),
    [(100, 10_000, 2), (3, 10_000, 7), (100, 12, 7), (100, 11, 8), (0, 10_000, 10), (100, 3, 10)],
)
def test_floor_after_a_checkpoint_respects_the_slot_and_byte_limits(
    slots_max: int, bytes_max: int, truncated: int
) -> None:
    log = chosen_log(12)
    log.truncate(2)
    assert log.truncation_point(10, slots_max, bytes_max) == truncated


# A Hypothesis state machine that compares the log with a simple model. Each slot has a fixed value,
# ``fate(slot)``, and no other value is ever chosen for it.
class AnyHistory(RuleBasedStateMachine):
    """One value per slot is ever chosen; the log hears of it in any order, with truncations and jumps."""

    def __init__(self) -> None:
        super().__init__()
        self.log = Log(0)
        self.held: dict[int, tuple[bytes, bool]] = {}  # the model: (value, is chosen) by slot
        self.before = (0, 0, 0)  # (truncated, watermark, last slot) at the previous step

    @staticmethod
    def fate(slot: int) -> bytes:
        """The value that is chosen for ``slot``."""
        return b"x" * (slot % 5) + b"%d" % slot

    @rule(slot=st.integers(1, 30), ballot=st.integers(1, 3), other=st.booleans())
    def accept(self, slot: int, ballot: int, other: bool) -> None:
        if slot <= self.log.truncated:
            return
        chosen = self.held.get(slot, (b"", False))[1]
        # ``other`` selects a value that will never be chosen. A chosen slot may not accept such a value.
        value = b"another" if other and not chosen else self.fate(slot)
        self.log.accept(slot, Ballot(ballot, 1), value)
        self.held[slot] = (value, chosen)

    @rule(slot=st.integers(1, 30), ballot=st.integers(1, 3))
    def learn(self, slot: int, ballot: int) -> None:
        # ``news``: whether the log has yet to learn this slot.
        news = slot > self.log.truncated and not self.held.get(slot, (b"", False))[1]
        assert self.log.learn(slot, Ballot(ballot, 1), self.fate(slot)) == news
        if news:
            self.held[slot] = (self.fate(slot), True)

    @rule()
    def advance(self) -> None:
        before = self.log.watermark
        assert self.log.advance() == (self.log.watermark > before)
        # The slot after the watermark is not chosen.
        assert not self.held.get(self.log.watermark + 1, (b"", False))[1]

    @precondition(lambda self: self.log.watermark > self.log.truncated)
    @rule(data=st.data())
    def truncate(self, data: st.DataObject) -> None:
        self.log.truncate(data.draw(st.integers(0, self.log.watermark)))
        self.held = {slot: held for slot, held in self.held.items() if slot > self.log.truncated}

    @rule(beyond=st.integers(1, 8))
    def jump(self, beyond: int) -> None:
        self.log.jump(self.log.watermark + beyond)
        self.held = {slot: held for slot, held in self.held.items() if slot > self.log.truncated}

    @invariant()
    def every_slot_up_to_the_watermark_is_held_and_chosen(self) -> None:
        for slot in range(self.log.truncated + 1, self.log.watermark + 1):
            entry = self.log.get(slot)
            assert entry is not None and entry.chosen and entry.value == self.fate(slot)

    @invariant()
    def nothing_else_is_held(self) -> None:
        log = self.log
        held = {s: (e.value, e.chosen) for s in range(log.last + 3) if (e := log.get(s)) is not None}
        assert held == self.held

    @invariant()
    def truncated_watermark_and_last_never_go_back(self) -> None:
        now = (self.log.truncated, self.log.watermark, self.log.last)
        assert now[0] <= now[1] <= now[2]
        assert all(new >= old for new, old in zip(now, self.before, strict=True))
        self.before = now


AnyHistory.TestCase.settings = settings(
    max_examples=25, stateful_step_count=30, deadline=None, derandomize=True, database=None
)
TestAnyHistory = AnyHistory.TestCase
