"""``LatencyWatch`` computes throughput and latency from the statistics that leaders report."""

from __future__ import annotations

from typing import Any

from bankweb.redistribution.latency import LatencyWatch


def interval_event(committed: int, **bucket_counts: int) -> dict[str, Any]:
    """A leader's statistics for one interval. ``b4=1`` puts one reply into bucket 4 of the histogram."""
    return {
        "k": "agg",
        "tx": {"committed": committed},
        "hist": {name[1:]: count for name, count in bucket_counts.items()},
    }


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
