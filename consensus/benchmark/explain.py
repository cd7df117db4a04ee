"""Explains a benchmark result in sentences derived from the run's own measurements.

The first sentence compares the requested load with what the bank achieved. The others describe factors that
affected the results. The tables ``FIRST`` (for the first sentence) and ``FURTHER`` (for the others) pair each
sentence with the condition for using it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final, NamedTuple

from consensus.trace.narrate import SENTENCES

SHORTFALL_MAX: Final = 0.05
"""The bank counts as overloaded if it misses the requested rate by more than this share."""
ABORT_SHARE_MIN: Final = 0.01
"""The smallest share of aborts that is reported."""
SATURATED_SHARE: Final = 0.9
"""The machine limits a run if its cores are busy for more than this share of the time."""
PAUSE_S: Final = 0.5
"""The shortest period without a success that is reported as a pause."""
PAUSE_OPERATIONS: Final = 10
"""A period without a success counts as a pause if at least this many operations were expected in it."""
SHORT_S: Final = 1.0
OPERATIONS_MIN: Final = 100
"""A run with fewer operations than this, or shorter than ``SHORT_S``, is reported as unreliable."""


class Figures:
    """The values used in the sentences; ``result`` is the output of ``bench --json`` from any release."""

    def __init__(self, result: Mapping[str, Any]) -> None:
        self.result = result
        self.parameters: Mapping[str, Any] = result.get("parameters") or {}
        self.latency_ms: Mapping[str, float | None] = result.get("latency_ms") or {}
        self.aborts: Mapping[str, int] = result.get("aborted") or {}
        self.refusals: Mapping[str, int] = result.get("refused") or {}
        self.replay: Mapping[str, Any] = result.get("replay") or {}
        self.committed = int(result.get("committed") or 0)
        self.reads = int(result.get("reads") or 0)
        self.unknown = int(result.get("unknown") or 0)
        self.aborted = sum(self.aborts.values())
        self.refused = sum(self.refusals.values())
        self.answered = self.committed + self.reads + self.aborted
        self.ended = self.answered + self.unknown + self.refused
        self.duration_s = float(result.get("duration_s") or 0)
        self.clients = int(self.parameters.get("clients") or 0)
        self.replayed = bool(self.parameters.get("replay"))
        self.requested_rate = 0.0 if self.replayed else float(self.parameters.get("rate") or 0)
        """The requested operations per second, or 0 if no rate was set."""
        self.achieved_rate = self.answered / self.duration_s if self.duration_s else 0.0
        """The achieved rate, in answered operations per second."""

    @property
    def audit_passed(self) -> bool:
        """Whether the final audit found nothing wrong. A check that was skipped (None) counts as passed."""
        return self.result.get("conserved") is not False and self.result.get("replicas_agree") is not False

    @property
    def fell_behind(self) -> bool:
        """Whether the achieved rate is below the requested rate by more than random variation."""
        # Three standard deviations of a Poisson count, relative to the count.
        noise = 3 / math.sqrt(max(1, self.answered))
        rate_min = self.requested_rate * (1 - max(SHORTFALL_MAX, noise))
        return self.requested_rate > 0 and self.achieved_rate < rate_min

    @property
    def planned_s(self) -> float:
        """The time that a replay takes if the bank keeps up."""
        return float(self.replay.get("length_s") or 0) / float(self.replay.get("speed") or 1)

    @property
    def replay_was_late(self) -> bool:
        """Whether a replay took longer than planned, by more than 10 % plus one second."""
        return "length_s" in self.replay and self.duration_s > 1.1 * self.planned_s + 1

    @cached_property
    def pause(self) -> tuple[float, float]:
        """The longest time without a success: its beginning and its length, in seconds."""
        timeline = self.result.get("timeline") or {}
        bin_s = float(timeline.get("bin_ms") or 0) / 1e3
        succeeded: Sequence[int] = timeline.get("succeeded") or ()
        longest = (0.0, 0.0)
        for begin, end in _runs_of_zeros(succeeded):
            length_s = min(end * bin_s, self.duration_s) - begin * bin_s
            if length_s > longest[1]:
                longest = (begin * bin_s, length_s)
        return longest

    @property
    def has_pause(self) -> bool:
        _, length_s = self.pause
        return not self.replayed and length_s >= PAUSE_S and length_s * self.achieved_rate >= PAUSE_OPERATIONS

    @property
    def busy(self) -> float:
        """The share of the machine's CPU time that was used, or 0 if it was not measured."""
        return float(self.result.get("machine_busy") or 0)

    @property
    def generator_was_bottleneck(self) -> bool:
        """Whether the load generator, not the bank, may have limited the throughput."""
        return bool((self.result.get("generators") or {}).get("bottleneck"))

    @property
    def best_sweep_row(self) -> Mapping[str, Any] | None:
        """The result for the highest rate that the bank sustained in a sweep (runs at rising rates)."""
        best = None
        for row in self.result.get("sweep") or ():
            if row["throughput_tps"] < row["rate"] * (1 - 2 * SHORTFALL_MAX):
                break
            best = row
        return best

    def words(self) -> dict[str, str]:
        """The formatted value of every placeholder in the sentences."""
        transfers = self.aborted + self.committed
        generator_cpu_shares = (self.result.get("generators") or {}).get("processor_share") or [0]
        pause_at_s, pause_length_s = self.pause
        sweep_row = self.best_sweep_row or {}
        return {
            "asked": number(self.requested_rate),
            "done": number(self.achieved_rate),
            "operations": self._operations_label,
            "clients": "1 client" if self.clients == 1 else f"{self.clients:,} clients",
            "p50": format_latency(self.latency_ms.get("p50")),
            "p99": format_latency(self.latency_ms.get("p99")),
            # Little's law: latency = operations in flight / throughput.
            "service_time": format_latency(
                1e3 * self.clients / self.achieved_rate if self.achieved_rate else None
            ),
            "duration": seconds(self.duration_s),
            "ended": f"{self.ended:,}",
            "planned": seconds(self.planned_s),
            "transfers": f"{int(self.replay.get('transfers') or self.ended):,}",
            "committed": f"{self.committed:,}",
            "aborted": f"{self.aborted:,}",
            "aborted_share": percent(self.aborted / transfers if transfers else 0),
            "aborts": _format_reasons(self.aborts),
            "unknown": f"{self.unknown:,}",
            "refused": f"{self.refused:,}",
            "refusals": _format_reasons(self.refusals),
            "pause": seconds(pause_length_s),
            "pause_at": seconds(pause_at_s),
            "busy": percent(self.busy),
            "generator": percent(max(generator_cpu_shares)),
            "sweep_rate": number(float(sweep_row.get("rate") or 0)),
            "sweep_p99": format_latency(sweep_row.get("p99")),
        }

    @property
    def _operations_label(self) -> str:
        if not self.reads:
            return "transfers"
        return "transfers and reads" if self.committed + self.aborted else "reads"


class Sentence(NamedTuple):
    """``text`` is used when ``applies`` is true; its placeholders are keys of :meth:`Figures.words`."""

    applies: Callable[[Figures], bool]
    text: str


FIRST: Final = (
    Sentence(
        lambda run: not run.audit_passed,
        "The final check failed: money was not conserved, or replicas differ. This run is not valid.",
    ),
    Sentence(
        lambda run: run.result.get("balances_right") is False,
        "The final check failed: the balances do not match the answers. This run is not valid.",
    ),
    Sentence(lambda run: not run.answered, "No operation completed in {duration}."),
    Sentence(
        lambda run: run.replayed and run.replay_was_late,
        "The {transfers} transfers of the file were scheduled over {planned}, but took {duration}: "
        "the queue grew, so most of the latency is time spent in the queue.",
    ),
    Sentence(
        lambda run: run.replayed,
        "The {transfers} transfers of the file began on schedule: "
        "half of them took {p50} or less, 99 of 100 at most {p99}.",
    ),
    Sentence(
        lambda run: run.fell_behind,
        "{asked} {operations} a second were asked for, {done} were answered: the queue grew, "
        "so most of the latency is time spent in the queue. Without queueing, one took about {service_time}.",
    ),
    Sentence(
        lambda run: run.requested_rate > 0,
        "{asked} {operations} a second were asked for, and the bank kept up: "
        "half of them took {p50} or less, 99 of 100 at most {p99}.",
    ),
    Sentence(
        lambda run: True,
        "{clients} sent {operations} one after the other, as fast as answers came: {done} were answered each "
        "second, half of them in {p50} or less, 99 of 100 in at most {p99}.",
    ),
)
"""Sentences that compare the load with its outcome; only the first that applies is used."""

FURTHER: Final = (
    Sentence(
        lambda run: run.aborted >= ABORT_SHARE_MIN * max(1, run.committed + run.aborted),
        "{aborted} transfers ({aborted_share}) moved no money: {aborts}.",
    ),
    Sentence(lambda run: run.refused > 0, "{refused} were refused: {refusals}."),
    Sentence(
        lambda run: run.unknown > 0,
        "{unknown} transfers got no answer in time. The bank ran each of them once or not at all, "
        "and the check of all balances covers them.",
    ),
    Sentence(
        lambda run: run.has_pause,
        "Nothing succeeded for {pause}, {pause_at} after the load began: "
        "the usual causes are a failed leader and a machine that stalled.",
    ),
    Sentence(
        lambda run: run.generator_was_bottleneck,
        "The load generator used {generator} of a core: the bank may be able to do more than it was sent.",
    ),
    Sentence(
        lambda run: run.busy >= SATURATED_SHARE,
        "The machine was saturated ({busy} of its processor time was used): "
        "on a faster one, or without other programs, the figures are better.",
    ),
    Sentence(
        lambda run: run.ended > 0 and (run.duration_s < SHORT_S or run.ended < OPERATIONS_MIN),
        "{ended} operations in {duration} are too few for reliable figures. Run the load for longer.",
    ),
    Sentence(
        lambda run: run.best_sweep_row is not None,
        "At rising rates it kept up with {sweep_rate} a second, where 99 of 100 took at most {sweep_p99}.",
    ),
)
"""Sentences about other factors that affected the results; all that apply are used."""


def explained(result: Mapping[str, Any]) -> list[str]:
    """Explain a result in sentences, the most important first."""
    figures = Figures(result)
    first = next(sentence for sentence in FIRST if sentence.applies(figures))
    further = [sentence for sentence in FURTHER if sentence.applies(figures)]
    placeholders = figures.words()
    sentences = [sentence.text.format_map(placeholders) for sentence in (first, *further)]
    return [*sentences, *result.get("notes", ())]


def cut_short(status: str, progress: Mapping[str, Any]) -> str:
    """Explain a run without a result; its ``status`` is ``cancelled`` or ``failed``."""
    opening = "It was cancelled" if status == "cancelled" else "It failed"
    if not progress:
        return f"{opening} before anything was measured."
    ended, length_s = int(progress["ended"]), float(progress["seconds"])
    rate = number(ended / length_s if length_s else 0)
    return (
        f"{opening} after {seconds(length_s)} of measuring: {ended:,} operations had ended, {rate} a second. "
        "Money and replicas were not checked."
    )


def _runs_of_zeros(counts: Sequence[int]) -> Iterator[tuple[int, int]]:
    """Yield the start and end index of each run of zeros. This is fast if there are few zeros."""
    end = 0
    while True:
        try:
            begin = counts.index(0, end)
        except ValueError:
            return
        end = next((at for at in range(begin, len(counts)) if counts[at]), len(counts))
        yield begin, end


# The limits in the functions below are the values from which a number is rounded up to the next format:
# 9.95 to 10, 999.5 ms to 1 s, 119.5 s to 2 min, and 7,170 s to 2 h.


def number(value: float) -> str:
    """Format a number with one decimal below ten and with none from ten on: 4.5 or 1,234."""
    return f"{value:,.0f}" if value >= 9.95 or value == round(value) else f"{value:.1f}"


def percent(share: float) -> str:
    return f"{100 * share:.0f} %" if share >= 0.0995 else f"{100 * share:.1f} %"


def format_latency(ms: float | None) -> str:
    """A latency with its unit: 0.85 ms, 12 ms, 41 s."""
    if ms is None:
        return "–"
    if ms < 9.95:
        return f"{ms:.2g} ms"
    if ms < 999.5:
        return f"{ms:.0f} ms"
    return seconds(ms / 1e3)


def seconds(value: float) -> str:
    """Format a duration: 0.4 s, 12 s, 27 min."""
    if value < 119.5:
        return f"{value:.0f} s" if value >= 9.95 or value == round(value) else f"{value:.1f} s"
    return f"{value / 60:.0f} min" if value < 7_170 else f"{value / 3600:.1f} h"


def _format_reasons(counts: Mapping[str, int]) -> str:
    """The reasons why transfers failed, the most frequent first."""
    labels: Mapping[str, str] = SENTENCES["words"]
    rows = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
    return ", ".join(f"{labels.get(name, name.replace('_', ' '))} ({count:,})" for name, count in rows)
