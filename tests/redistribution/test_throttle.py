"""The pace of moves follows the latency of transfers."""

from collections.abc import Callable

from consensus.redistribution.mover import ACCOUNTS_MAX, PAUSE_MAX_S, PAUSE_MIN_S, Throttle


def paces(p99_ms_at: Callable[[Throttle], float], rounds: int) -> list[tuple[int, float]]:
    """The size of batches and the pause in each round, from a baseline of 25 ms."""
    p99_ms = 25.0
    throttle = Throttle(lambda: p99_ms)
    seen = []
    for _ in range(rounds):
        p99_ms = p99_ms_at(throttle)
        throttle.adjust()
        seen.append((throttle.size, throttle.pause_s))
    return seen


def test_latency_that_the_slowest_pace_does_not_lower_stops_holding_the_moves_back():
    seen = paces(lambda _: 400.0, 40)
    assert seen.count((1, PAUSE_MAX_S)) == 3
    assert seen[-1] == (ACCOUNTS_MAX, PAUSE_MIN_S)


def test_latency_that_large_batches_cause_keeps_them_small():
    seen = paces(lambda throttle: 400.0 if throttle.size > 8 else 25.0, 200)
    assert max(size for size, _ in seen) <= 12


def test_the_first_latency_is_the_baseline_and_a_round_without_transfers_changes_nothing():
    throttle = Throttle(iter([None, 10, None, 21, 21, 20]).__next__)
    for expected in [(16, 1), (16, 1), (8, 2), (4, 4), (8, 2)]:
        throttle.adjust()
        assert (throttle.size, throttle.pause_s / PAUSE_MIN_S) == expected
