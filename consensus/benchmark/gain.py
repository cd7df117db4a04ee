"""Compares a run's throughput after a redistribution with that before it, and gives a confidence interval.

The error is estimated by cutting each of the two phases into a few long slices. Neighbouring moments of a run
resemble each other, so many short slices would make the interval too narrow. Even long slices cannot show how
the machine's speed differs from one phase to the next, so that is added as a further, independent error.
"""

import math
from collections.abc import Mapping, Sequence
from itertools import accumulate, pairwise
from statistics import fmean, variance
from typing import Any, Final

import msgspec

SLICES: Final = 8
STUDENTS_T: Final = 1.76
"""Student's t for a 90 % confidence interval.

It has 14 degrees of freedom, since the phases before and after the redistribution have ``SLICES`` samples
each.
"""
DRIFT: Final = 0.05
"""The assumed standard deviation of a machine's speed between phases, as a share of that speed."""
PHASES: Final = {
    "before": "Measuring before the moves: {done:,} of {of:,} transfers.",
    "planning": "Planning from those transfers, while the load goes on.",
    "moving": "Moving accounts under the load: {done:,} of {of:,}.",
    "settling": "The clients learn the new owners: {done:,} of {of:,} transfers.",
    "after": "Measuring after the moves: {done:,} of {of:,} new transfers.",
    "done": "Finishing the redistribution.",
}
STAY_MOVED: Final = "Accounts that its plan has moved stay moved, until you undo the plan."


def describe_phase(progress: Mapping[str, Any]) -> str:
    return PHASES[progress["phase"]].format_map(progress)


def without_phases(marks: Sequence[Mapping[str, Any]], redistributes: bool) -> list[Mapping[str, Any]]:
    """The marks (events on a run's timeline) without those that announce the run's own phases.

    What remains has happened to the run from outside, such as a fault.
    """
    return [mark for mark in marks if not (redistributes and mark["text"] in PHASES)]


class Phase(msgspec.Struct, frozen=True):
    """The measurements of one phase of a run: before, during or after its redistribution.

    ``failed_pct`` is the percentage of its ``transfers`` that were aborted, refused or unknown.
    """

    began_s: float
    ended_s: float
    transfers: int
    throughput_tps: float
    cross_shard_pct: float | None
    failed_pct: float


class Gain(msgspec.Struct, kw_only=True):
    """The gain of a redistribution, as stored under ``redistribute`` in a benchmark's result.

    ``ratio`` is the throughput after the redistribution divided by that before. If there is none, ``reason``
    says why. ``plan`` is the id of the redistribution, and ``during`` the phase of planning and moving.
    ``moved`` counts the moved accounts, once every phase is over.
    """

    plan: str | None = None
    moved: int | None = None
    before: Phase | None = None
    during: Phase | None = None
    after: Phase | None = None
    ratio: float | None = None
    low: float | None = None
    high: float | None = None
    reason: str = ""

    @classmethod
    def of(cls, result: Mapping[str, Any]) -> Gain | None:
        return msgspec.convert(result.get("redistribute"), cls | None)

    def compare(self, timeline: Mapping[str, Any]) -> None:
        """Set ``ratio``, the throughput after the redistribution divided by that before it.

        ``low`` and ``high`` are set to its confidence interval. An operation must have succeeded in both
        phases.
        """
        assert self.before is not None
        assert self.after is not None
        ratio = self.after.throughput_tps / self.before.throughput_tps
        slices = (_slices(timeline, phase) for phase in (self.before, self.after))
        margin = STUDENTS_T * math.sqrt(
            sum(variance(each) / SLICES / fmean(each) ** 2 + DRIFT**2 for each in slices)
        )
        self.ratio, self.low, self.high = (round(ratio * max(0, 1 + off), 2) for off in (0, -margin, margin))

    @property
    def headline(self) -> str:
        if self.ratio is None or self.low is None or self.high is None:
            return self.reason
        interval = f"{self.low:.2f} to {self.high:.2f} with 90 % confidence"
        figures = f"{self.ratio:.2f} times as fast as before ({interval})"
        doubt = " That is no clear change." if self.low <= 1 <= self.high else ""
        return f"After the redistribution, the bank was measured to be {figures}.{doubt}"

    @property
    def phases(self) -> list[tuple[str, Phase]]:
        named = (("Before", self.before), ("While planning and moving", self.during), ("After", self.after))
        return [(name, phase) for name, phase in named if phase is not None]

    def sentences(self, only_lacked_money: bool = False) -> list[str]:
        failed = "aborted for lack of money" if only_lacked_money else "not committed"
        return [
            self.headline,
            *(
                f"{name}: {phase.throughput_tps:,.0f} transfers a second for "
                f"{phase.ended_s - phase.began_s:.1f} s, {phase.cross_shard_pct or 0:.0f} % across clusters, "
                f"{phase.failed_pct:.1f} % {failed}."
                for name, phase in self.phases
            ),
        ]


def _slices(timeline: Mapping[str, Any], phase: Phase) -> Sequence[float]:
    """Cut ``phase`` into ``SLICES`` periods of equal length, and count the successful operations in each."""
    bins: list[int] = timeline["succeeded"]
    sums = [0, *accumulate(bins)]

    def succeeded_until(at_s: float) -> float:
        position = min(at_s * 1e3 / timeline["bin_ms"], len(bins))
        whole = min(int(position), len(bins) - 1)
        return float(sums[whole] + (position - whole) * bins[whole])

    slice_s = (phase.ended_s - phase.began_s) / SLICES
    edges = (succeeded_until(phase.began_s + number * slice_s) for number in range(SLICES + 1))
    return [end - start for start, end in pairwise(edges)]
