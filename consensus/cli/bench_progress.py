"""Prints the progress of ``manage.py bench`` on stderr, as text for people or as JSON for the Django site."""

from __future__ import annotations

import json

from consensus.benchmark.metrics import Latencies, RunMetrics
from consensus.benchmark.runner import Progress
from consensus.supervisor.temporary_bank import to_stderr


def print_progress(seconds: float, tally: RunMetrics, planned: int) -> None:
    """Print a line of progress.

    ``tally`` holds the metrics so far; ``tally.ended`` counts the completed operations. ``planned`` is the
    total number of operations, or 0 for a run of fixed duration.
    """
    planned_text = f" of {planned:,}" if planned else ""
    rate = tally.finished_count / max(seconds, 1e-9)
    to_stderr(
        f"  {seconds:5.1f} s: {tally.finished_count:,}{planned_text} operations, {rate:,.0f} per second"
    )


class JsonProgressPrinter:
    """A progress callback that prints one JSON document per line: ``{"progress": {…}}``.

    Most fields cover the whole run so far. The ``recent_`` latencies cover the time since the previous line.

    Attributes:
        step: extra fields for each line. In a sweep (a series of runs at rising rates) they are ``step``,
            ``steps`` and ``rate``. Otherwise there are none.
    """

    def __init__(self) -> None:
        self.step: dict[str, float] = {}
        self._previous_histogram: dict[int, int] = {}

    def __call__(self, seconds: float, tally: RunMetrics, of: int) -> None:
        """Print a line. ``of`` is the total number of operations, or 0 for a run of fixed duration."""
        latencies = tally.all_latencies()  # the latencies of all kinds of operations together
        if latencies.count < sum(self._previous_histogram.values()):
            # The count has dropped, so the next run of a sweep has begun.
            self._previous_histogram = {}
        recent_latencies = Latencies()
        recent_latencies.merge(
            {
                latency_us: count - self._previous_histogram.get(latency_us, 0)
                for latency_us, count in latencies.counts.items()
            }
        )
        self._previous_histogram = dict(latencies.counts)
        document = {
            "seconds": round(seconds, 2),
            "ended": tally.finished_count,
            "of": of,
            "succeeded": tally.committed + tally.reads.succeeded,
            "aborted": tally.aborted.total(),
            "p50_ms": latencies.quantile(0.5),
            "p99_ms": latencies.quantile(0.99),
            "recent_p50_ms": recent_latencies.quantile(0.5),
            "recent_p99_ms": recent_latencies.quantile(0.99),
            **self.step,
        }
        to_stderr(json.dumps({"progress": document}))


def next_step(on_progress: Progress, step: int, steps: int, rate: float) -> None:
    """Announce the next run of a sweep. ``rate`` is in operations per second; 0 means no limit."""
    if isinstance(on_progress, JsonProgressPrinter):
        on_progress.step = {"step": step, "steps": steps, "rate": rate}
    else:
        rate_text = f"{rate:,.0f} a second" if rate else "as fast as it goes"
        to_stderr(f"step {step} of {steps}: {rate_text}")
