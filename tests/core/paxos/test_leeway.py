"""Timeouts are extended when messages arrive late, and return to normal when the delays stop.

``note(now_us, late_us)`` records a delay, and ``extra_us(now_us)`` returns the time to add to a timeout.
"""

from consensus.core.paxos.timers import DELAY_FACTOR, EXTENSION_TIMEOUTS_MAX, WINDOW_US, Leeway

ELECTION_TIMEOUT_US = 200_000


def test_timeouts_are_not_extended_without_delays() -> None:
    leeway = Leeway(ELECTION_TIMEOUT_US)
    assert leeway.extra_us(5) == 0
    leeway.note(10, 0)
    leeway.note(10, -3_000)
    assert leeway.extra_us(20) == 0


def test_longest_delay_counts_in_its_window_and_the_next() -> None:
    leeway = Leeway(ELECTION_TIMEOUT_US)
    leeway.note(0, 20_000)
    leeway.note(WINDOW_US - 2, 50_000)
    leeway.note(WINDOW_US - 1, 30_000)
    assert leeway.extra_us(WINDOW_US - 1) == DELAY_FACTOR * 50_000
    assert leeway.extra_us(2 * WINDOW_US - 1) == DELAY_FACTOR * 50_000
    leeway.note(2 * WINDOW_US - 1, 10_000)
    assert leeway.extra_us(2 * WINDOW_US) == DELAY_FACTOR * 10_000
    assert leeway.extra_us(3 * WINDOW_US) == 0


def test_delay_is_forgotten_after_a_long_time_without_calls() -> None:
    leeway = Leeway(ELECTION_TIMEOUT_US)
    leeway.note(0, 20_000)
    assert leeway.extra_us(10 * WINDOW_US) == 0
    leeway.note(11 * WINDOW_US + 1, 5_000)
    assert leeway.extra_us(11 * WINDOW_US + 2) == DELAY_FACTOR * 5_000


def test_delay_above_the_cap_is_ignored_and_the_extra_time_is_capped() -> None:
    leeway = Leeway(ELECTION_TIMEOUT_US)
    leeway.note(0, EXTENSION_TIMEOUTS_MAX * ELECTION_TIMEOUT_US + 1)
    assert leeway.extra_us(1) == 0
    leeway.note(2, EXTENSION_TIMEOUTS_MAX * ELECTION_TIMEOUT_US)
    assert leeway.extra_us(3) == EXTENSION_TIMEOUTS_MAX * ELECTION_TIMEOUT_US
