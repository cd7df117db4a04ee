"""Counts the outcomes and latencies of a benchmark's operations, in bounded memory."""

import math
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import Any, Final

from consensus.client.results import ABORTED, COMMITTED, UNKNOWN, ReadValues, TxResult
from consensus.percentiles import rank

BIN_S: Final = 0.1
_PERCENTILES: Final = (("p50", 50.0), ("p95", 95.0), ("p99", 99.0), ("p999", 99.9))
PLOTTED_PERCENTILES: Final = (
    *map(float, range(0, 90, 5)), *map(float, range(90, 99)),
    99.0, 99.5, 99.9, 99.95, 99.99, 100.0,
)  # fmt: skip


class Latencies:
    """Latencies of one kind of operation.

    They are counted in a dict with one entry per microsecond value. Recording each latency in an HDR
    histogram would cost more than all the other work that the client does for a transfer.
    """

    def __init__(self) -> None:
        self._counts: dict[int, int] = {}
        self._taken: Counter[int] = Counter()
        """How often each latency had occurred up to the last call of :meth:`take_recent`.

        Later latencies are counted in ``_counts``.
        """
        self._taken_count = 0

    def add(self, latency_ms: float) -> None:
        latency_us = int(latency_ms * 1e3)
        self._counts[latency_us] = self._counts.get(latency_us, 0) + 1

    def merge(self, counts: dict[int, int]) -> None:
        for latency_us, count in counts.items():
            self._counts[latency_us] = self._counts.get(latency_us, 0) + count

    def take_recent(self) -> dict[int, int]:
        """Return how often each latency has occurred since the last call.

        The latencies still count in the whole run's percentiles. A call does not get slower as the run goes
        on.
        """
        recent, self._counts = self._counts, {}
        self._taken.update(recent)
        self._taken_count += sum(recent.values())
        return recent

    @property
    def counts(self) -> dict[int, int]:
        return self._taken + Counter(self._counts) if self._taken else self._counts

    @property
    def count(self) -> int:
        return self._taken_count + sum(self._counts.values())

    def quantile(self, share: float) -> float | None:
        return self.percentiles([100 * share])[0] if self.count else None

    def percentiles(self, wanted: Sequence[float]) -> list[float]:
        """Return the latency in ms at each percentile in ``wanted``, which must be in ascending order.

        Each result is an observed latency. A histogram would return the upper bound of a
        bucket instead, and that bound could exceed the highest observed latency.
        """
        counts, total = self.counts, self.count
        assert total
        ascending_us = iter(sorted(latency_us for latency_us, count in counts.items() if count))
        latency_us, cumulative_count, values_ms = 0, 0, []
        for percentile in wanted:
            wanted_rank = rank(total, percentile)
            while cumulative_count < wanted_rank:
                latency_us = next(ascending_us)
                cumulative_count += counts[latency_us]
            values_ms.append(latency_us / 1e3)
        return values_ms

    def report(self) -> dict[str, float | None]:
        total = self.count
        if not total:
            return {"mean": None, **{name: None for name, _ in _PERCENTILES}, "max": None}
        mean_ms = sum(latency_us * count for latency_us, count in self.counts.items()) / total / 1e3
        *values_ms, max_ms = self.percentiles([*(percentile for _, percentile in _PERCENTILES), 100.0])
        ms_by_percentile = dict(zip((name for name, _ in _PERCENTILES), values_ms, strict=True))
        return {"mean": round(mean_ms, 3), **ms_by_percentile, "max": max_ms}


class KindMetrics:
    """The counts of one kind of operation. Failed ones are in the latencies, but not in the throughput.

    ``failed`` is kept only for the operations of a mixed workload, such as SmallBank's ``send_payment``.
    """

    def __init__(self) -> None:
        self.succeeded = 0
        self.failed = 0
        self.latency = Latencies()

    def report(self, rate: float) -> dict[str, Any]:
        """Throughput and latencies. ``rate`` is 1 divided by the measured duration in seconds."""
        return {"throughput_tps": round(self.succeeded * rate, 1), "latency_ms": self.latency.report()}

    def add(self, other: KindMetrics) -> None:
        self.succeeded += other.succeeded
        self.failed += other.failed
        self.latency.merge(other.latency.counts)


class RunMetrics:
    """The results of the operations that finished in the measured window.

    A transfer is counted once, under the outcome of its last attempt. Its earlier attempts are counted in
    ``retried``. ``started_s`` is on the monotonic clock, and 0 until the window has started.
    """

    def __init__(self) -> None:
        self.unknown = 0
        self.aborted: Counter[str] = Counter()
        self.refused: Counter[str] = Counter()
        self.retried: Counter[str] = Counter()
        self.intra = KindMetrics()
        self.cross = KindMetrics()
        self.reads = KindMetrics()
        self.reads_refused = 0
        self.operations: defaultdict[str, KindMetrics] = defaultdict(KindMetrics)
        self.outcomes = {COMMITTED: Latencies(), ABORTED: Latencies()}
        self.bins: Counter[int] = Counter()
        """The timeline: the number of successes in each interval of ``BIN_S``."""
        self.started_s = 0.0

    def start(self, now_s: float) -> None:
        self.started_s = now_s

    @property
    def committed(self) -> int:
        return self.intra.succeeded + self.cross.succeeded

    @property
    def succeeded(self) -> int:
        return self.committed + self.reads.succeeded

    @property
    def finished_count(self) -> int:
        return self.succeeded + self.unknown + self.aborted.total() + self.refused.total()

    def record_retry(self, result: TxResult) -> None:
        self.retried[str(result.reason)] += 1

    def record_transfer(self, result: TxResult, latency_ms: float) -> None:
        outcome = result.outcome
        kind = self.cross if len(result.clusters) > 1 else self.intra
        if outcome == COMMITTED:
            kind.succeeded += 1
            self._count_in_timeline()
        elif outcome == ABORTED:
            self.aborted[str(result.reason)] += 1
        elif outcome == UNKNOWN:
            self.unknown += 1
            return
        else:
            self.refused[str(result.reason)] += 1
            return
        kind.latency.add(latency_ms)
        self.outcomes[outcome].add(latency_ms)

    def record_many(self, status: str, count: int, is_cross: bool, latency_ms: float) -> None:
        kind = self.cross if is_cross else self.intra
        if status == UNKNOWN:
            self.unknown += count
            return
        if status == "not_run":
            self.refused[status] += count
            return
        if status == COMMITTED:
            kind.succeeded += count
            self._count_in_timeline(count)
        else:
            self.aborted[status] += count
        for latencies in (kind.latency, self.outcomes[COMMITTED if status == COMMITTED else ABORTED]):
            latencies.merge({int(latency_ms * 1e3): count})

    def record_read(self, values: ReadValues, latency_ms: float) -> None:
        if values.outcome != "ok":
            self.refused[str(values.reason)] += 1
            self.reads_refused += 1
            return
        self.reads.succeeded += 1
        self.reads.latency.add(latency_ms)
        self._count_in_timeline()

    def record_operation(self, kind: str, succeeded: bool, latency_ms: float) -> None:
        """Count an operation of a mixed workload by kind. Callers also count it as a read or transfer."""
        metrics = self.operations[kind]
        if succeeded:
            metrics.succeeded += 1
        else:
            metrics.failed += 1
        metrics.latency.add(latency_ms)

    def add(self, other: RunMetrics) -> None:
        """Add another process's counts for the same window, keeping the earlier start time."""
        start_times = [at_s for at_s in (self.started_s, other.started_s) if at_s]  # 0 means not started
        self.started_s = min(start_times, default=0.0)
        self.unknown += other.unknown
        self.reads_refused += other.reads_refused
        self.aborted.update(other.aborted)
        self.refused.update(other.refused)
        self.retried.update(other.retried)
        self.bins.update(other.bins)
        for name, kind in other._kinds().items():
            self._kinds()[name].add(kind)
        for name, kind in other.operations.items():
            self.operations[name].add(kind)
        for name, latencies in other.outcomes.items():
            self.outcomes[name].merge(latencies.counts)

    def _kinds(self) -> dict[str, KindMetrics]:
        return {"intra": self.intra, "cross": self.cross, "read": self.reads}

    def _count_in_timeline(self, count: int = 1) -> None:
        self.bins[int((time.monotonic() - self.started_s) / BIN_S)] += count

    def latency(self) -> dict[str, float | None]:
        return self.all_latencies().report()

    def all_latencies(self) -> Latencies:
        merged = Latencies()
        for kind in self._kinds().values():
            merged.merge(kind.latency.counts)
        return merged

    def report(self, duration_s: float) -> dict[str, Any]:
        """The results of a run that lasted ``duration_s``.

        Aborted transfers are included in the latencies, but not in the throughput.
        """
        inverse_duration = 1 / duration_s if duration_s > 0 else 0.0
        transfers = self.finished_count - self.reads.succeeded - self.reads_refused
        answered = self.intra.latency.count + self.cross.latency.count
        return {
            "throughput_tps": round(self.succeeded * inverse_duration, 1),
            "cross_shard_pct": round(100 * self.cross.latency.count / answered, 2) if answered else None,
            "committed": self.committed,
            "reads": self.reads.succeeded,
            "aborted": dict(self.aborted),
            "refused": dict(self.refused),
            "unknown": self.unknown,
            "transfers": transfers,
            "attempts": transfers + self.retried.total(),
            "retried": dict(self.retried),
            "duration_s": round(duration_s, 3),
            "latency_ms": self.latency(),
            "distribution": self.distribution(),
            "by_kind": {name: kind.report(inverse_duration) for name, kind in self._kinds().items()},
            "by_operation": {
                name: kind.report(inverse_duration) | {"succeeded": kind.succeeded, "failed": kind.failed}
                for name, kind in sorted(self.operations.items())
            },
            "by_outcome": {name: latencies.report() for name, latencies in self.outcomes.items()},
            "timeline": self.timeline(duration_s),
        }

    def distribution(self) -> list[list[float]]:
        """The points for a plot of the latency distribution, each as ``[percentile, latency in ms]``."""
        latencies = self.all_latencies()
        if not latencies.count:
            return []
        values_ms = latencies.percentiles(PLOTTED_PERCENTILES)
        return [[percentile, ms] for percentile, ms in zip(PLOTTED_PERCENTILES, values_ms, strict=True)]

    def timeline(self, duration_s: float) -> dict[str, Any]:
        """Successful operations in each bin of the window; the last bin may be shorter."""
        bin_count = max(1, math.ceil(duration_s / BIN_S))
        return {"bin_ms": round(BIN_S * 1e3), "succeeded": [self.bins[i] for i in range(bin_count)]}
