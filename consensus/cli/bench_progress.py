"""The progress of ``manage.py bench`` on stderr: lines of text, or of JSON for the site."""

from __future__ import annotations

import json

from consensus.benchmark.metrics import Latencies, RunMetrics
from consensus.benchmark.runner import Progress
from consensus.supervisor.temporary_bank import to_stderr


def print_progress(seconds: float, tally: RunMetrics, planned: int) -> None:
    """Print a line of progress. ``planned`` is the total number of operations, or 0 for a timed run."""
    of_planned = f" of {planned:,}" if planned else ""
    rate = tally.ended / max(seconds, 1e-9)
    to_stderr(f"  {seconds:5.1f} s: {tally.ended:,}{of_planned} operations, {rate:,.0f} per second")


class Documents:
    """Prints the progress as lines ``{"progress": {…}}``: totals, and latencies since the last line.

    Attributes:
        step: extra fields for each line. In a sweep (a series of runs at rising rates) they are ``step``,
            ``steps`` and ``rate``. Otherwise there are none.
    """

    def __init__(self) -> None:
        self.step: dict[str, float] = {}
        self._previous_counts: dict[int, int] = {}

    def __call__(self, seconds: float, tally: RunMetrics, of: int) -> None:
        latencies = tally.every()
        if latencies.count < sum(self._previous_counts.values()):
            self._previous_counts = {}  # another run began: the next step of a sweep
        recent = Latencies()
        recent.merge(
            {
                latency_us: count - self._previous_counts.get(latency_us, 0)
                for latency_us, count in latencies.counts.items()
            }
        )
        self._previous_counts = dict(latencies.counts)
        document = {
            "seconds": round(seconds, 2),
            "ended": tally.ended,
            "of": of,
            "succeeded": tally.committed + tally.reads.succeeded,
            "aborted": tally.aborted.total(),
            "p50_ms": latencies.quantile(0.5),
            "p99_ms": latencies.quantile(0.99),
            "recent_p50_ms": recent.quantile(0.5),
            "recent_p99_ms": recent.quantile(0.99),
            **self.step,
        }
        to_stderr(json.dumps({"progress": document}))


def next_step(on_progress: Progress, step: int, steps: int, rate: float) -> None:
    """Announce the next run of a sweep. ``rate`` is in operations per second; 0 means no limit."""
    if isinstance(on_progress, Documents):
        on_progress.step = {"step": step, "steps": steps, "rate": rate}
    else:
        pace = f"{rate:,.0f} a second" if rate else "as fast as it goes"
        to_stderr(f"step {step} of {steps}: {pace}")
