"""Builds the time series of a running benchmark from its reports of progress, and marks events on it."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import msgspec

from bankweb.benchmarks.models import Benchmark
from bankweb.benchmarks.schemas import BenchmarkMark, MarkKind

MEASUREMENTS_MAX: Final = 2_000
"""The number of earlier measurements that a run keeps when a new one is added."""
MARKS_MAX: Final = 200
INTERVAL_MIN_S: Final = 0.3
"""The shortest time between two reports from which a rate is computed."""


class _Totals(NamedTuple):
    seconds: float = 0.0
    succeeded: int = 0
    aborted: int = 0


class Course:
    """Writes ``course``, ``aborts`` and ``marks`` of ``row``.

    A sweep has several steps. Each counts its time and its operations from 0, and continues the time axis.
    """

    def __init__(self, row: Benchmark) -> None:
        self._row = row
        self._step = 1
        self._earlier_steps_s = 0.0
        self._point_began = self._point_ended = _Totals()
        self._began_at = 0.0
        """The UNIX time at which the step began to measure."""
        self._unplaced: deque[tuple[float, MarkKind, str]] = deque(maxlen=MARKS_MAX)

    def add(self, progress: Mapping[str, Any]) -> None:
        if progress.get("step", 1) != self._step:
            self._step = progress["step"]
            self._earlier_steps_s += self._point_ended.seconds
            self._point_began = self._point_ended = _Totals()
        row = self._row
        totals = _Totals(progress["seconds"], progress["succeeded"], progress["aborted"])
        latencies = [progress["recent_p50_ms"], progress["recent_p99_ms"]]
        points, aborts = row.course[-MEASUREMENTS_MAX:], row.aborts[-MEASUREMENTS_MAX:]
        if self._point_ended.seconds and totals.seconds - self._point_ended.seconds < INTERVAL_MIN_S:
            # The latest point grows instead, so that the points together count every operation.
            latencies = points.pop()[2:]
            aborts.pop()
        else:
            self._point_began = self._point_ended
        self._point_ended, self._began_at = totals, progress["began"]
        interval_s, *counts = (now - then for now, then in zip(totals, self._point_began, strict=True))
        succeeded, aborted = (round(count / interval_s, 1) if interval_s > 0 else 0.0 for count in counts)
        row.course = [*points, [round(self._earlier_steps_s + totals.seconds, 2), succeeded, *latencies]]
        row.aborts = [*aborts, aborted]
        self._place_marks()

    def mark(self, at: float, kind: MarkKind, text: str) -> None:
        """``at`` is a UNIX time. What happens before measuring begins is marked at its beginning."""
        self._unplaced.append((at, kind, text))
        self._place_marks()

    def _place_marks(self) -> None:
        measured_until = self._began_at + self._point_ended.seconds
        for event in [event for event in self._unplaced if event[0] <= measured_until]:
            self._unplaced.remove(event)
            at, kind, text = event
            mark = BenchmarkMark(round(self._earlier_steps_s + max(0.0, at - self._began_at), 2), kind, text)
            marks = [*self._row.marks, msgspec.to_builtins(mark)]
            self._row.marks = sorted(marks, key=lambda each: each["seconds"])[:MARKS_MAX]
