"""``LatencyWatch`` computes throughput and latency from the statistics that leaders report."""

from typing import Any
from unittest.mock import Mock

import pytest

from bankweb.redistribution.latency import LatencyWatch


def interval_event(committed: int, **bucket_counts: int) -> dict[str, Any]:
    """A leader's statistics for one interval. ``b4=1`` puts one reply into bucket 4 of the histogram."""
    return {
        "k": "agg",
        "tx": {"committed": committed},
        "hist": {name[1:]: count for name, count in bucket_counts.items()},
    }


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Mock:
    clock = Mock(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr("bankweb.redistribution.latency.time", clock)
    return clock


def test_steady_load_has_one_rate_however_its_reports_are_spaced(clock: Mock) -> None:
    watch, rates = LatencyWatch(), []
    for pause_ms in (0, 1_000, 500, 500, 100, 200, 700, 200, 300, 1_000):
        clock.now += pause_ms / 1_000
        rates.append(watch.tps())
        watch.on_report(1, {}, [interval_event(pause_ms)], 0)
    assert set(rates[2:]) == {watch.tps(2.0, 1.0)} == {1_000}
    clock.now += 2.1
    assert watch.tps() == 0, "the node has fallen silent"


def test_commits_count_towards_throughput_even_without_latency_samples() -> None:
    watch = LatencyWatch()
    watch.on_report(
        1, {}, [interval_event(30, b4=1), interval_event(50), interval_event(0), {"k": "node.up"}], 0
    )
    watch.on_report(4, {}, [{"k": "agg", "tx": {"committed": 20}}, {"k": "agg", "window": 100}], 0)
    assert watch.tps(1.0) == 100.0
    assert watch.p99_ms() is None, "one sample is too few for a 99th percentile"


def test_99th_percentile_covers_the_samples_of_all_intervals() -> None:
    watch = LatencyWatch()
    watch.on_report(1, {}, [interval_event(0, b0=98), interval_event(5, b8=2)], 0)
    assert watch.p99_ms() == 0.4  # the bound of bucket 8
