"""Timeouts grow with the delays that are observed, and shrink again."""

from __future__ import annotations

from consensus.core.paxos.patience import DELAY_FACTOR, EXTENSION_TIMEOUTS_MAX, WINDOW_US, Patience

ELECTION_US = 200_000


def test_nothing_is_added_on_a_quiet_machine() -> None:
    patience = Patience(ELECTION_US)
    assert patience.extra_us(5) == 0
    patience.note(10, 0)
    patience.note(10, -3_000)
    assert patience.extra_us(20) == 0


def test_the_greatest_delay_counts_for_one_to_two_spans() -> None:
    patience = Patience(ELECTION_US)
    patience.note(0, 20_000)
    patience.note(WINDOW_US - 2, 50_000)
    patience.note(WINDOW_US - 1, 30_000)
    assert patience.extra_us(WINDOW_US - 1) == DELAY_FACTOR * 50_000
    assert patience.extra_us(2 * WINDOW_US - 1) == DELAY_FACTOR * 50_000
    patience.note(2 * WINDOW_US - 1, 10_000)
    assert patience.extra_us(2 * WINDOW_US) == DELAY_FACTOR * 10_000
    assert patience.extra_us(3 * WINDOW_US) == 0


def test_a_delay_is_forgotten_over_a_long_silence() -> None:
    patience = Patience(ELECTION_US)
    patience.note(0, 20_000)
    assert patience.extra_us(10 * WINDOW_US) == 0
    patience.note(11 * WINDOW_US + 1, 5_000)
    assert patience.extra_us(11 * WINDOW_US + 2) == DELAY_FACTOR * 5_000


def test_an_outage_does_not_count_and_the_sum_is_bounded() -> None:
    patience = Patience(ELECTION_US)
    patience.note(0, EXTENSION_TIMEOUTS_MAX * ELECTION_US + 1)
    assert patience.extra_us(1) == 0
    patience.note(2, EXTENSION_TIMEOUTS_MAX * ELECTION_US)
    assert patience.extra_us(3) == EXTENSION_TIMEOUTS_MAX * ELECTION_US
