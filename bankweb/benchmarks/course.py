"""Builds the time series of a running benchmark from its reports of progress, and marks events on it."""

from collections import deque
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import msgspec

from bankweb.benchmarks.models import Benchmark
from bankweb.benchmarks.schemas import BenchmarkMark, MarkKind

MEASUREMENTS_MAX: Final = 2_000
"""The most earlier points that a run's time series keeps when a point is added. The oldest are dropped."""
MARKS_MAX: Final = 200
INTERVAL_MIN_S: Final = 0.3
"""The shortest time between two reports from which a rate is computed."""


class Totals(NamedTuple):
    """The counts in a benchmark's report of progress, or the difference between two such reports."""

    seconds: float = 0.0
    succeeded: int = 0
    aborted: int = 0
    refused: int = 0
    unknown: int = 0
    intra: int = 0
    cross: int = 0

    @classmethod
    def of(cls, progress: Mapping[str, Any]) -> Totals:
        return cls(*(progress[name] for name in cls._fields))

    def since(self, earlier: Totals) -> Totals:
        return Totals(*(now - then for now, then in zip(self, earlier, strict=True)))  # type: ignore[arg-type]

    def per_second(self, count: int) -> float:
        return round(count / self.seconds, 1) if self.seconds > 0 else 0.0

    @property
    def ended(self) -> int:
        return self.succeeded + self.aborted + self.refused + self.unknown

    @property
    def across_pct(self) -> float | None:
        return round(100 * self.cross / (self.intra + self.cross), 1) if self.intra + self.cross else None


class Course:
    """Appends each progress report of a benchmark to the time series in its database ``row``.

    The series are the row's fields ``course`` (rate and latency), ``aborts``, ``refusals`` and ``across``.
    Events such as faults go into ``marks``.

    A sweep repeats the load at several rates, in steps. Each step counts its time and its operations from 0,
    and this class joins the steps on one time axis.
    """

    def __init__(self, row: Benchmark) -> None:
        self._row = row
        self._step = 1
        self._earlier_steps_s = 0.0
        self._point_began = self._point_ended = Totals()
        self._began_at = 0.0
        """The UNIX time at which the step began to measure."""
        self._unplaced: deque[tuple[float, MarkKind, str]] = deque(maxlen=MARKS_MAX)

    def add(self, progress: Mapping[str, Any]) -> None:
        if progress.get("step", 1) != self._step:
            self._step = progress["step"]
            self._earlier_steps_s += self._point_ended.seconds
            self._point_began = self._point_ended = Totals()
        row, totals = self._row, Totals.of(progress)
        latencies = [progress["recent_p50_ms"], progress["recent_p99_ms"]]
        kept = slice(-MEASUREMENTS_MAX, None)
        if self._point_ended.seconds and totals.seconds - self._point_ended.seconds < INTERVAL_MIN_S:
            # The latest point grows instead, so that the points together count every operation.
            latencies, kept = row.course[-1][2:], slice(-MEASUREMENTS_MAX, -1)
        else:
            self._point_began = self._point_ended
        self._point_ended, self._began_at = totals, progress["began"]
        point, at_s = totals.since(self._point_began), round(self._earlier_steps_s + totals.seconds, 2)
        row.course = [*row.course[kept], [at_s, point.per_second(point.succeeded), *latencies]]
        row.aborts = [*row.aborts[kept], point.per_second(point.aborted)]
        row.refusals = [*row.refusals[kept], point.per_second(point.refused + point.unknown)]
        row.across = [*row.across[kept], point.across_pct]
        self._place_marks()

    def mark(self, at: float, kind: MarkKind, text: str) -> None:
        """Mark an event, such as a fault, on the time series at the UNIX time ``at``.

        An event from before the measuring began is marked at the start of the series.
        """
        self._unplaced.append((at, kind, text))
        self._place_marks()

    def unmark(self, at: float, text: str) -> None:
        unplaced = [event for event in self._unplaced if (event[0], event[2]) != (at, text)]
        self._unplaced = deque(unplaced, maxlen=MARKS_MAX)
        placed = round(self._seconds_at(at), 2), text
        self._row.marks = [each for each in self._row.marks if (each["seconds"], each["text"]) != placed]

    def _seconds_at(self, at: float) -> float:
        return self._earlier_steps_s + max(0.0, at - self._began_at)

    def _place_marks(self) -> None:
        measured_until = self._began_at + self._point_ended.seconds
        for event in [event for event in self._unplaced if event[0] <= measured_until]:
            self._unplaced.remove(event)
            at, kind, text = event
            self.mark_second(self._seconds_at(at), kind, text)

    def mark_second(self, seconds: float, kind: MarkKind, text: str) -> None:
        marks = [*self._row.marks, msgspec.to_builtins(BenchmarkMark(round(seconds, 2), kind, text))]
        self._row.marks = sorted(marks, key=lambda each: each["seconds"])[:MARKS_MAX]
